//! Finds the devices through which the kernel reaches a disk, and their I/O schedulers.
//!
//! An NVMe drive that can have several controllers gets a virtual disk such as `nvme0n1`, even if only one controller
//! is connected (native multipath). That disk has neither a NUMA node nor an I/O scheduler. Both belong to its *paths*,
//! which are hidden disks such as `nvme0c1n1`, one below each controller.

use crate::runtime::host::root::HostRoot;

/// Returns the sysfs folders of the paths of `disk`. A disk without multipath is its own only path.
pub(super) fn paths(root: &HostRoot, disk: &str) -> Result<Vec<String>, String> {
    let multipath = disk
        .rsplit_once('/')
        .filter(|_| disk.contains("/nvme-subsystem/"));
    let Some((subsystem, name)) = multipath else {
        return Ok(vec![disk.to_owned()]);
    };
    let namespace = format!("n{}", name.rsplit('n').next().unwrap_or_default());
    let mut paths = Vec::new();
    for controller in root.names(subsystem)? {
        let number = controller.strip_prefix("nvme");
        if number.is_some_and(|it| it.parse::<u32>().is_ok()) {
            let folder = format!("{subsystem}/{controller}");
            for path in root.names(&folder)? {
                if path.starts_with("nvme") && path.ends_with(&namespace) {
                    paths.push(root.ancestor_with(&format!("{folder}/{path}"), "queue")?);
                }
            }
        }
    }
    if paths.is_empty() {
        return Err(format!("{disk} has no controller"));
    }
    Ok(paths)
}

/// Returns the file that selects the I/O scheduler of a path. Returns `None` if the driver takes requests without a
/// scheduler, as that of persistent memory does.
pub(super) fn scheduler_file(root: &HostRoot, path: &str) -> Option<String> {
    Some(format!("{path}/queue/scheduler")).filter(|file| root.exists(file))
}

/// Returns the I/O scheduler of a path. The kernel lists all schedulers, and puts the active one in brackets.
pub(super) fn scheduler(root: &HostRoot, path: &str) -> Result<String, String> {
    let Some(file) = scheduler_file(root, path) else {
        return Ok("none".to_owned());
    };
    let all = root.text(&file)?;
    Ok(all.split(['[', ']']).nth(1).unwrap_or(&all).to_owned())
}
