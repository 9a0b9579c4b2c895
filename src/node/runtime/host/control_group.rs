//! The limit of memory that the control groups of this process set, in either version.

use super::root::HostRoot;
use std::path::Path;

/// The lowest limit from the group of this process upwards. `None` if there is none, or none that can be seen.
pub(super) fn memory_bytes_max(root: &HostRoot) -> Option<u64> {
    let groups = root.text("/proc/self/cgroup").ok()?;
    let limits = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (top, files): (&str, &[&str]) = match controllers {
            // Above `memory.high`, the kernel slows a process until it misses its heartbeats.
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|it| it == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        // A container may have its own group at the top. No limit is `max`, which is not a number.
        let limit = |folder: &Path| {
            let read = |file: &&str| {
                root.number(&format!("{top}{}/{file}", folder.display()))
                    .ok()
            };
            files.iter().filter_map(read).min()
        };
        Path::new(group).ancestors().filter_map(limit).min()
    });
    limits.min()
}
