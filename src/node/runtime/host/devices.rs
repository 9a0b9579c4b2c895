//! Finds the devices that a node uses: the disks below its directory, and the network cards.

use super::root::{HostRoot, format_error};
use margay_engine::storage::segment::log_directory;
use rustix::fs::{Mode, OFlags, open, stat};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

/// A mounted file system.
pub(super) struct Mount {
    point: String,
    /// The number of its device, such as `259:1`.
    device: String,
    pub(super) file_system: String,
    /// The options of the file system, with commas between them.
    options: String,
}

impl Mount {
    /// The file system of a directory, whose path is absolute and has no links.
    pub(super) fn of(root: &HostRoot, directory: &Path) -> Result<Self, String> {
        let path = "/proc/self/mountinfo";
        let text = root.text(path)?;
        // Paths alone would also find a mount that a later one hides.
        let id = mount_id(root, directory);
        let own = text
            .lines()
            .find(|it| it.split(' ').next() == id.as_deref());
        if let Some(mount) = own.and_then(Self::parse) {
            return Ok(mount);
        }
        let mounts = text.lines().filter_map(Self::parse);
        let above = mounts.filter(|mount| directory.starts_with(&mount.point));
        // Of several at one point this takes the last, which hides the others.
        above
            .max_by_key(|mount| mount.point.len())
            .ok_or_else(|| format_error(path))
    }

    /// The file system of any directory of this host.
    pub(super) fn containing(directory: &Path) -> Option<Self> {
        Self::of(&HostRoot::real(), &directory.canonicalize().ok()?).ok()
    }

    /// Does a program serve it? Then the kernel cannot know which other mounts show the same files.
    fn is_served_by_process(&self) -> bool {
        let kind = self.file_system.split('.').next().unwrap_or_default();
        ["fuse", "fuseblk", "virtiofs", "9p", "vboxsf"].contains(&kind)
    }

    /// Its device, if a lock here may not keep out a process that has the same files through another mount.
    pub(super) fn lock_scope(self) -> Option<String> {
        // NFS shows `nolock` as the first of these. The last one is of SMB.
        let options = ["local_lock=all", "local_lock=flock", "nobrl"];
        let is_confined =
            self.is_served_by_process() || options.iter().any(|it| self.has_option(it));
        is_confined.then_some(self.device)
    }

    /// Why direct I/O would not do here what it says, even if the file system accepts it. A FUSE server, for one, need
    /// not make a write durable unless a sync follows.
    pub(super) fn direct_io_problem(&self) -> Option<String> {
        let cache = "scrubs may read its cache instead of the disk";
        if self.is_served_by_process() {
            let kind = &self.file_system;
            return Some(format!(
                "{kind} is as durable as its server makes a sync, and {cache}"
            ));
        }
        if self.file_system == "zfs" {
            return Some(format!("zfs buffers small writes, and {cache}"));
        }
        self.has_option("data=journal")
            .then(|| "it is mounted with data=journal".to_owned())
    }

    /// The folders of the disks that hold the data: for a logical volume or a RAID, those that it is made of.
    pub(super) fn disks(&self, root: &HostRoot) -> Result<Vec<String>, String> {
        if self.device.starts_with("0:") {
            return Err(format!("{} names no block device", self.file_system));
        }
        member_disks(root, &format!("/sys/dev/block/{}", self.device))
    }

    pub(super) fn has_option(&self, option: &str) -> bool {
        self.options.split(',').any(|it| it == option)
    }

    /// Is it mounted so that a sync does not empty the cache of the disk? The last two are options of overlays.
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

    /// Is all or a part of it in memory: the file system itself, a disk below it, or the file of a loop device?
    pub(super) fn is_in_memory(&self, root: &HostRoot) -> bool {
        let is_of_memory = |mount: &Self| {
            ["tmpfs", "ramfs", "devtmpfs", "rootfs"].contains(&mount.file_system.as_str())
        };
        let is_disk_of_memory = |disk: &String| {
            let file = root.text(&format!("{disk}/loop/backing_file"));
            let backing = file.and_then(|file| Self::of(root, Path::new(&file)));
            has_name_prefix(disk, &["ram", "zram"])
                || backing.is_ok_and(|backing| is_of_memory(&backing))
        };
        is_of_memory(self)
            || self
                .disks(root)
                .is_ok_and(|disks| disks.iter().any(is_disk_of_memory))
    }

    /// Are all disks below it known, and none of them virtual by its name?
    pub(super) fn is_on_real_disks(&self, root: &HostRoot) -> bool {
        let is_virtual =
            |disk: &String| has_name_prefix(disk, &["vd", "xvd", "loop", "dm-", "ram", "zram"]);
        self.disks(root)
            .is_ok_and(|disks| !disks.iter().any(is_virtual))
    }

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

/// Returns the folders of the disks at the bottom of the block device that `link` leads to. A plain disk is its own
/// only member.
pub(super) fn member_disks(root: &HostRoot, link: &str) -> Result<Vec<String>, String> {
    let mut disks = Vec::new();
    let mut links = vec![link.to_owned()];
    while let Some(link) = links.pop() {
        let disk = root.ancestor_with(&link, "queue")?;
        let parts = root.names(&format!("{disk}/slaves"))?;
        links.extend(parts.iter().map(|part| format!("{disk}/slaves/{part}")));
        if parts.is_empty() && !disks.contains(&disk) {
            disks.push(disk);
        }
    }
    Ok(disks)
}

/// Returns the folders of the logs that a data directory has.
pub(super) fn log_folders(data: &Path) -> impl Iterator<Item = PathBuf> {
    (0..)
        .map(|id| log_directory(data, id))
        .take_while(|it| it.is_dir())
}

/// Returns one folder on each file system that a node writes to, beginning with the data directory. The folder of a log
/// can be a mount point, or a link to another drive.
pub(super) fn file_systems(data: &Path) -> Vec<PathBuf> {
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

fn mount_id(root: &HostRoot, path: &Path) -> Option<String> {
    let opened = open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?;
    let details = format!("/proc/self/fdinfo/{}", opened.as_raw_fd());
    root.row(&details, "mnt_id:").ok()?.pop()
}

/// Does the name of the disk with this folder begin with one of these?
fn has_name_prefix(disk: &str, prefixes: &[&str]) -> bool {
    let name = disk.rsplit('/').next().unwrap_or(disk);
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// The I/O scheduler of a disk. The kernel lists all, with the one in use in brackets.
pub(super) fn scheduler(root: &HostRoot, disk: &str) -> Result<String, String> {
    let all = root.text(&format!("{disk}/queue/scheduler"))?;
    Ok(all.split(['[', ']']).nth(1).unwrap_or(&all).to_owned())
}

/// The links to the network cards that are not down. Bridges, bonds and the loopback have no device.
pub(super) fn network_cards(root: &HostRoot) -> Result<Vec<String>, String> {
    let mut cards = Vec::new();
    for name in root.names("/sys/class/net")? {
        let card = format!("/sys/class/net/{name}/device");
        if root.exists(&card) && root.text(&format!("/sys/class/net/{name}/operstate"))? != "down" {
            cards.push(card);
        }
    }
    if cards.is_empty() {
        return Err("/sys/class/net has no network card that is up".to_owned());
    }
    Ok(cards)
}
