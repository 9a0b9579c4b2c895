//! Finds the file systems and disks that a node uses, by reading `/proc` and `/sys`.
//!
//! A disk is identified by the path of its folder in sysfs.

use super::root::{HostRoot, parse_error};
use margay_engine::storage::segment::log_directory;
use rustix::fs::{Mode, OFlags, open, stat};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

/// A mounted file system.
pub(super) struct Mount {
    /// The path of the mount point.
    point: String,
    /// The major and minor number of the file system's device, such as `259:1`.
    device: String,
    /// The type of the file system, such as `ext4`.
    pub(super) file_system: String,
    /// The options of the file system, separated by commas.
    options: String,
}

impl Mount {
    /// Returns the mount that contains `directory`. The path must be absolute and free of symbolic links.
    pub(super) fn of(root: &HostRoot, directory: &Path) -> Result<Self, String> {
        let path = "/proc/self/mountinfo";
        let text = root.text(path)?;
        // Prefer the mount id, because matching by path could select a mount that a later mount hides.
        let id = mount_id(root, directory);
        let line_with_id = text
            .lines()
            .find(|it| it.split(' ').next() == id.as_deref());
        if let Some(mount) = line_with_id.and_then(Self::parse) {
            return Ok(mount);
        }
        let mounts = text.lines().filter_map(Self::parse);
        let enclosing = mounts.filter(|mount| directory.starts_with(&mount.point));
        // Of several mounts at the same point, `max_by_key` returns the last, which hides the others.
        enclosing
            .max_by_key(|mount| mount.point.len())
            .ok_or_else(|| parse_error(path))
    }

    /// Returns the mount of the real host that contains `directory`. The path may be relative or contain links.
    pub(super) fn containing(directory: &Path) -> Option<Self> {
        Self::of(&HostRoot::real(), &directory.canonicalize().ok()?).ok()
    }

    /// Returns whether a program outside this kernel serves the file system, as with FUSE. The kernel then cannot know
    /// which other mounts show the same files.
    fn is_served_by_process(&self) -> bool {
        let kind = self.file_system.split('.').next().unwrap_or_default();
        ["fuse", "fuseblk", "virtiofs", "9p", "vboxsf"].contains(&kind)
    }

    /// Returns the mount's device number if file locks apply only within this mount. Such a lock may not exclude a
    /// process that reaches the same files through another mount. Returns `None` for other mounts.
    pub(super) fn device_if_lock_is_per_mount(self) -> Option<String> {
        // NFS shows its option `nolock` as `local_lock=all`. `nobrl` is an option of SMB.
        let options = ["local_lock=all", "local_lock=flock", "nobrl"];
        let is_per_mount =
            self.is_served_by_process() || options.iter().any(|it| self.has_option(it));
        is_per_mount.then_some(self.device)
    }

    /// Returns the reason if direct I/O would not give its usual guarantees on this mount, even if the file system
    /// accepts `O_DIRECT`. For example, a FUSE server need not make a write durable unless a sync follows.
    ///
    /// The messages mention *scrubs*, which read stored data again in order to detect damage on the disk.
    pub(super) fn direct_io_problem(&self) -> Option<String> {
        let scrub_caveat = "scrubs may read its cache instead of the disk";
        if self.is_served_by_process() {
            let kind = &self.file_system;
            return Some(format!(
                "{kind} is as durable as its server makes a sync, and {scrub_caveat}"
            ));
        }
        if self.file_system == "zfs" {
            return Some(format!("zfs buffers small writes, and {scrub_caveat}"));
        }
        self.has_option("data=journal")
            .then(|| "it is mounted with data=journal".to_owned())
    }

    /// Returns the sysfs folders of the disks that hold the data. For a logical volume or a RAID, these are its member
    /// disks. Fails for major device number 0, which means that the file system names no block device.
    pub(super) fn disks(&self, root: &HostRoot) -> Result<Vec<String>, String> {
        if self.device.starts_with("0:") {
            return Err(format!("{} names no block device", self.file_system));
        }
        member_disks(root, &format!("/sys/dev/block/{}", self.device))
    }

    pub(super) fn has_option(&self, option: &str) -> bool {
        self.options.split(',').any(|it| it == option)
    }

    /// Returns whether a mount option keeps a sync from flushing the disk's cache. `volatile` and `fsync=volatile` are
    /// options of overlayfs.
    pub(super) fn omits_flushes(&self) -> bool {
        let options = [
            "nobarrier",
            "barrier=0",
            "fsync_mode=nobarrier",
            "volatile",
            "fsync=volatile",
        ];
        options.iter().any(|option| self.has_option(option))
    }

    /// Returns whether any of the data is stored only in memory. That is the case for:
    ///
    /// * a file system such as tmpfs;
    /// * a RAM disk;
    /// * a loop device whose backing file is on a file system such as tmpfs.
    pub(super) fn is_in_memory(&self, root: &HostRoot) -> bool {
        let is_memory_fs = |mount: &Self| {
            ["tmpfs", "ramfs", "devtmpfs", "rootfs"].contains(&mount.file_system.as_str())
        };
        let is_memory_disk = |disk: &String| {
            let file = root.text(&format!("{disk}/loop/backing_file"));
            let backing = file.and_then(|file| Self::of(root, Path::new(&file)));
            has_name_prefix(disk, &["ram", "zram"])
                || backing.is_ok_and(|backing| is_memory_fs(&backing))
        };
        is_memory_fs(self)
            || self
                .disks(root)
                .is_ok_and(|disks| disks.iter().any(is_memory_disk))
    }

    /// Returns whether the disks below this file system could be determined, and none has the name of a virtual device.
    pub(super) fn is_on_real_disks(&self, root: &HostRoot) -> bool {
        let is_virtual =
            |disk: &String| has_name_prefix(disk, &["vd", "xvd", "loop", "dm-", "ram", "zram"]);
        self.disks(root)
            .is_ok_and(|disks| !disks.iter().any(is_virtual))
    }

    /// Parses a line of `/proc/self/mountinfo`. The kernel escapes some characters of the mount point in octal.
    fn parse(line: &str) -> Option<Self> {
        let (mount, kind) = line.split_once(" - ")?;
        let mut point = mount.split(' ').nth(4)?.to_owned();
        for (escape, character) in [
            (r"\040", " "),
            (r"\011", "\t"),
            (r"\012", "\n"),
            (r"\134", r"\"),
        ] {
            point = point.replace(escape, character);
        }
        Some(Self {
            point,
            device: mount.split(' ').nth(2)?.to_owned(),
            file_system: kind.split(' ').next()?.to_owned(),
            options: kind.rsplit(' ').next()?.to_owned(),
        })
    }
}

/// Returns the sysfs folders of the lowest-level disks below a block device. `link` is the device's symbolic link in
/// sysfs. For a plain disk, the result is that disk.
pub(super) fn member_disks(root: &HostRoot, link: &str) -> Result<Vec<String>, String> {
    let mut disks = Vec::new();
    let mut links = vec![link.to_owned()];
    while let Some(link) = links.pop() {
        let disk = root.ancestor_with(&link, "queue")?;
        let members = root.names(&format!("{disk}/slaves"))?;
        links.extend(members.iter().map(|part| format!("{disk}/slaves/{part}")));
        if members.is_empty() && !disks.contains(&disk) {
            disks.push(disk);
        }
    }
    Ok(disks)
}

/// Returns the log folders in the data directory `data`, in the order of their ids, up to the first missing folder.
pub(super) fn log_folders(data: &Path) -> impl Iterator<Item = PathBuf> {
    (0..)
        .map(|id| log_directory(data, id))
        .take_while(|it| it.is_dir())
}

/// Returns one folder on each file system that a node writes to, beginning with the data directory `data`. There can be
/// several file systems, because a log folder can be a mount point or a link to another drive.
pub(super) fn folder_per_file_system(data: &Path) -> Vec<PathBuf> {
    let device = |folder: &Path| stat(folder).ok().map(|it| it.st_dev);
    let (mut folders, mut devices) = (vec![data.to_owned()], vec![device(data)]);
    for log in log_folders(data) {
        let device = device(&log);
        if !devices.contains(&device) {
            devices.push(device);
            folders.push(log);
        }
    }
    folders
}

/// Returns the kernel's id of the mount that contains `path`. This id is the first field of a line in `mountinfo`.
fn mount_id(root: &HostRoot, path: &Path) -> Option<String> {
    let opened = open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?;
    let fdinfo_path = format!("/proc/self/fdinfo/{}", opened.as_raw_fd());
    root.row(&fdinfo_path, "mnt_id:").ok()?.pop()
}

/// Returns whether the name of a disk, given by its sysfs folder, begins with one of `prefixes`.
fn has_name_prefix(disk: &str, prefixes: &[&str]) -> bool {
    let name = disk.rsplit('/').next().unwrap_or(disk);
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}
