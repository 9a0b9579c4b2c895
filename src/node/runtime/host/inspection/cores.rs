//! Reads information about CPU cores from `/sys`: their frequency governors, idle states, sibling threads, isolation
//! and NUMA nodes.
//!
//! As in `--cores`, a *core* is one of the kernel's numbered CPUs, which is a hardware thread. The hardware threads of
//! one *physical core* are *siblings*.

use crate::runtime::host::root::HostRoot;

pub(super) const CPUS: &str = "/sys/devices/system/cpu";
pub(super) const CONTROL_GROUPS: &str = "/sys/fs/cgroup";
const NUMA_NODES: &str = "/sys/devices/system/node";

/// Returns the path of the file `name` in the sysfs folder of a core.
fn core_file(core: usize, name: &str) -> String {
    format!("{CPUS}/cpu{core}/{name}")
}

/// Returns whether the kernel shows `core`, but has no driver for `feature`. If the core's folder is hidden too, as in
/// some containers, nothing is known about the driver, and the result is false.
fn lacks_driver(root: &HostRoot, core: usize, feature: &str) -> bool {
    root.exists(&core_file(core, "topology")) && !root.exists(&core_file(core, feature))
}

/// Returns the path of the file that holds the frequency governor of a core. Returns `None` if the kernel does not
/// control the core's frequency.
pub(super) fn governor_file(root: &HostRoot, core: usize) -> Option<String> {
    (!lacks_driver(root, core, "cpufreq")).then(|| core_file(core, "cpufreq/scaling_governor"))
}

/// Returns the enabled idle states of `cores`. Each state is a pair: the path of its `disable` file, and its wake-up
/// latency in microseconds. A core without a cpuidle driver has none.
pub(super) fn idle_states(root: &HostRoot, cores: &[usize]) -> Result<Vec<(String, u64)>, String> {
    let mut states = Vec::new();
    for core in cores {
        if lacks_driver(root, *core, "cpuidle") {
            continue;
        }
        let folder = core_file(*core, "cpuidle");
        for name in root.names(&folder)? {
            let disable_file = format!("{folder}/{name}/disable");
            if name.starts_with("state") && root.number(&disable_file)? == 0 {
                states.push((
                    disable_file,
                    root.number(&format!("{folder}/{name}/latency"))?,
                ));
            }
        }
    }
    Ok(states)
}

pub(super) fn online_cores(root: &HostRoot) -> Result<Vec<usize>, String> {
    root.list(&format!("{CPUS}/online"))
}

/// Returns `core` and its siblings, in ascending order.
pub(super) fn sibling_threads(root: &HostRoot, core: usize) -> Result<Vec<usize>, String> {
    root.list(&core_file(core, "topology/thread_siblings_list"))
}

/// Returns the cores that the scheduler does not balance: those in `isolcpus=`, and those of isolated cpuset
/// partitions.
pub(super) fn isolated_cores(root: &HostRoot) -> Result<Vec<usize>, String> {
    let mut isolated = root.list(&format!("{CPUS}/isolated"))?;
    // Newer kernels list the cores of all isolated partitions in one file.
    let listed = root.list(&format!("{CONTROL_GROUPS}/cpuset.cpus.isolated"));
    isolated.extend(listed.unwrap_or_else(|_| search_isolated_partitions(root)));
    Ok(isolated)
}

/// Returns the cores of the isolated cpuset partitions on a kernel that does not list them. On such a kernel, the
/// parent of a partition is a partition too, so other control groups need not be searched.
fn search_isolated_partitions(root: &HostRoot) -> Vec<usize> {
    let mut isolated = Vec::new();
    let mut partitions = vec![CONTROL_GROUPS.to_owned()];
    while let Some(parent) = partitions.pop() {
        for name in root.names(&parent).unwrap_or_default() {
            let group = format!("{parent}/{name}");
            let kind = root.text(&format!("{group}/cpuset.cpus.partition"));
            if kind.as_deref() == Ok("isolated") {
                let cores = root.list(&format!("{group}/cpuset.cpus.effective"));
                isolated.extend(cores.unwrap_or_default());
            }
            if matches!(kind.as_deref(), Ok("isolated" | "root")) {
                partitions.push(group);
            }
        }
    }
    isolated
}

/// Returns the numbers of the host's NUMA nodes.
pub(super) fn numa_nodes(root: &HostRoot) -> Result<Vec<usize>, String> {
    root.list(&format!("{NUMA_NODES}/online"))
}

pub(super) fn cores_of_numa_node(root: &HostRoot, node: usize) -> Result<Vec<usize>, String> {
    root.list(&format!("{NUMA_NODES}/node{node}/cpulist"))
}

/// Returns the NUMA node of `device`, which is a path in sysfs.
pub(super) fn numa_node_of(root: &HostRoot, device: &str) -> Result<usize, String> {
    let bus_device = root.ancestor_with(device, "numa_node")?;
    let node = root.text(&format!("{bus_device}/numa_node"))?.parse();
    node.map_err(|_| format!("{bus_device} names no NUMA node"))
}

/// Returns whether each of `cores` is on the same NUMA node as at least one of `devices`, which are paths in sysfs.
pub(super) fn is_numa_local(
    root: &HostRoot,
    cores: &[usize],
    devices: &[String],
) -> Result<bool, String> {
    if numa_nodes(root)?.len() == 1 {
        return Ok(true);
    }
    let mut local_cores = Vec::new();
    for device in devices {
        local_cores.extend(cores_of_numa_node(root, numa_node_of(root, device)?)?);
    }
    Ok(cores.iter().all(|core| local_cores.contains(core)))
}

/// Formats ascending core numbers in the notation of the kernel and of `--cores`, such as `0-3,8`.
#[must_use]
pub fn core_list_text(cores: &[usize]) -> String {
    assert!(cores.is_sorted_by(|a, b| a < b), "{cores:?} must ascend");
    let ranges = cores.chunk_by(|a, b| a + 1 == *b).map(|range| match range {
        [first, .., last] => format!("{first}-{last}"),
        single => single.iter().map(usize::to_string).collect(),
    });
    ranges.collect::<Vec<_>>().join(",")
}
