//! Reads the memory limit that control groups (cgroup v1 or v2) impose on this process.

use super::root::HostRoot;
use std::path::Path;

/// Returns the lowest memory limit of this process's control group and its ancestors. Returns `None` if no limit is
/// visible. An unlimited group of cgroup v2 shows no limit, but an unlimited group of cgroup v1 shows a huge number.
pub(super) fn memory_bytes_max(root: &HostRoot) -> Option<u64> {
    let groups = root.text("/proc/self/cgroup").ok()?;
    let limits = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (mount_point, files): (&str, &[&str]) = match controllers {
            // An empty list of controllers means cgroup v2. Its `memory.high` counts as a limit too: above that value,
            // the kernel slows the process down so much that it misses heartbeats.
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|it| it == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        // Returns the lowest limit of one group. Missing files are skipped, and so is the value `max` (unlimited),
        // which is not a number.
        //
        // It is called for all ancestors including the root, because a container may have its own group mounted there.
        let limit_of = |folder: &Path| {
            let read = |file: &&str| {
                root.number(&format!("{mount_point}{}/{file}", folder.display()))
                    .ok()
            };
            files.iter().filter_map(read).min()
        };
        Path::new(group).ancestors().filter_map(limit_of).min()
    });
    limits.min()
}
