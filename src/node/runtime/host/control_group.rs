//! Reads the memory limit that control groups (cgroup v1 or v2) impose on this process.

use super::root::HostRoot;
use std::path::Path;

/// Returns the lowest memory limit of this process's control group and its ancestors. Returns `None` if no limit is set
/// or visible. Under cgroup v1, a group without a limit yields a huge number instead.
pub(super) fn memory_bytes_max(root: &HostRoot) -> Option<u64> {
    let groups = root.text("/proc/self/cgroup").ok()?;
    let limits = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (top, files): (&str, &[&str]) = match controllers {
            // `memory.high` counts as a limit too: above it, the kernel throttles the process until it misses
            // heartbeats.
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|it| it == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        // In a container, the process's own group may be mounted at the root, which is the last ancestor. An unlimited
        // group of cgroup v2 has the value `max`, which is skipped because it is not a number.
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
