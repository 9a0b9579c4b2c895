//! Collects facts about the host for a report: its kernel, cores and processor, and the disk that holds a directory.

use procfs::process::MountInfo;
use procfs::{CpuInfo, Current};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};

/// A description of the host on which `loadgen` runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Host {
    /// The release of the kernel.
    pub(crate) kernel: String,
    /// How many cores this process may use.
    pub(crate) cores: usize,
    /// The model of the processor.
    pub(crate) cpu: String,
    /// The disk under test. In a run, it holds the data of the server nodes that `loadgen` started. In the hardware
    /// benchmark `loadgen floor`, it holds the measured directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) disk: Option<Disk>,
    /// Whether the processor reports a hypervisor, which means that the host is a virtual machine. Only x86 processors
    /// have that flag.
    #[serde(rename = "virtual")]
    pub(crate) is_virtual: bool,
}

/// A description of the disk that holds a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Disk {
    /// The path of the directory.
    pub(crate) path: String,
    /// The type of the file system.
    pub(crate) file_system: String,
    /// The mode of the write cache, as the kernel reports it: `write back` or `write through`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) write_cache: Option<String>,
    /// Whether the disk supports writes with forced unit access (FUA).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fua: Option<bool>,
}

impl Host {
    /// Collects the facts about this host, and about the disk that holds `directory`.
    pub(crate) fn of(directory: Option<&Path>) -> Self {
        let cpuinfo = CpuInfo::current().ok();
        let model = cpuinfo.as_ref().and_then(|it| it.model_name(0));
        let flags = cpuinfo.as_ref().and_then(|it| it.flags(0));
        let uname = rustix::system::uname();
        Self {
            kernel: uname.release().to_string_lossy().into_owned(),
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            cpu: model.unwrap_or("unknown").to_owned(),
            disk: directory.map(Disk::containing),
            is_virtual: flags.is_some_and(|it| it.contains(&"hypervisor")),
        }
    }
}

impl Disk {
    fn containing(directory: &Path) -> Self {
        let path = fs::canonicalize(directory).unwrap_or_else(|_| directory.to_owned());
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let mount = mount_of(&mounts, &path);
        let queue = mount.as_ref().and_then(|mount| queue_dir_of(&mount.majmin));
        let read = |name: &str| {
            let text = fs::read_to_string(queue.as_ref()?.join(name)).ok()?;
            Some(text.trim().to_owned())
        };
        Self {
            path: path.display().to_string(),
            file_system: mount.map_or_else(|| "unknown".to_owned(), |mount| mount.fs_type),
            write_cache: read("write_cache"),
            fua: read("fua").map(|text| text == "1"),
        }
    }

    /// Describes the write cache in words.
    pub(crate) fn cache_text(&self) -> String {
        let cache = self.write_cache.as_deref().unwrap_or("unknown");
        match self.fua {
            Some(true) => format!("write cache: {cache}, FUA"),
            Some(false) => format!("write cache: {cache}, no FUA"),
            None => format!("write cache: {cache}"),
        }
    }
}

/// Returns the mount that contains `path`. `mounts` is the text of `/proc/self/mountinfo`. The longest matching mount
/// point wins, and among equal ones the last.
fn mount_of(mounts: &str, path: &Path) -> Option<MountInfo> {
    let candidates = mounts
        .lines()
        .flat_map(MountInfo::from_line)
        .filter(|mount| path.starts_with(&mount.mount_point));
    candidates.max_by_key(|mount| mount.mount_point.components().count())
}

/// Returns the sysfs directory with the queue settings of the block device `major:minor`. For a partition, returns that
/// of the whole disk.
fn queue_dir_of(device: &str) -> Option<PathBuf> {
    let device_dir = fs::canonicalize(format!("/sys/dev/block/{device}")).ok()?;
    device_dir
        .ancestors()
        .take(2)
        .map(|level| level.join("queue"))
        .find(|queue| queue.is_dir())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "\
21 1 254:0 / / rw,relatime - ext4 /dev/root rw
35 21 0:30 / /tmp rw shared:5 - tmpfs tmpfs rw
36 21 254:1 / /data/fast rw master:1 shared:7 - xfs /dev/vdb rw";

    #[test]
    fn the_longest_matching_mount_point_wins() {
        for (path, device, file_system) in [
            ("/data/fast/n1", "254:1", "xfs"),
            ("/data/faster", "254:0", "ext4"),
            ("/tmp/margay-1", "0:30", "tmpfs"),
        ] {
            let mount = mount_of(MOUNTS, Path::new(path)).expect("the root is above all");
            assert_eq!(
                (mount.majmin.as_str(), mount.fs_type.as_str()),
                (device, file_system)
            );
        }
    }

    #[test]
    fn the_cache_text_shows_the_known_settings() {
        let disk = Disk {
            write_cache: Some("write back".to_owned()),
            fua: Some(false),
            ..Disk::default()
        };
        assert_eq!(disk.cache_text(), "write cache: write back, no FUA");
        assert_eq!(Disk::default().cache_text(), "write cache: unknown");
    }
}
