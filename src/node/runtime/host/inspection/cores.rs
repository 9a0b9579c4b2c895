//! Reads information about CPU cores from `/sys` and `/proc`: their idle states, the network interrupts that they
//! handle, and their NUMA nodes.

use crate::runtime::host::devices::network_cards;
use crate::runtime::host::root::HostRoot;

/// Returns the path of the file `name` in the sysfs folder of a core.
pub(super) fn core_file(core: usize, name: &str) -> String {
    format!("/sys/devices/system/cpu/cpu{core}/{name}")
}

/// Returns the path of the file that holds the frequency governor of a core.
pub(super) fn governor_file(core: usize) -> String {
    core_file(core, "cpufreq/scaling_governor")
}

/// Returns the enabled idle states of `cores`. Each state is a pair: the path of its `disable` file, and its wake-up
/// latency in microseconds.
pub(super) fn idle_states(root: &HostRoot, cores: &[usize]) -> Result<Vec<(String, u64)>, String> {
    let mut states = Vec::new();
    for core in cores {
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

/// Returns the `/proc/irq` folders of the network interrupts that are routed to any of `cores`.
///
/// Disk interrupts are not examined. NVMe has one queue for each core, and the interrupt of such a queue cannot be
/// moved to another core.
pub(super) fn network_interrupts(root: &HostRoot, cores: &[usize]) -> Result<Vec<String>, String> {
    let mut found = Vec::new();
    for card in network_cards(root)? {
        let bus_device = root.ancestor_with(&card, "msi_irqs")?;
        for number in root.names(&format!("{bus_device}/msi_irqs"))? {
            // Skip an interrupt without a folder: the driver has reserved it, but never used it. If all of `/proc/irq`
            // is hidden, do not skip, so that the read below fails.
            let folder = format!("/proc/irq/{number}");
            if root.exists("/proc/irq/default_smp_affinity") && !root.exists(&folder) {
                continue;
            }
            let targets = root.list(&format!("{folder}/effective_affinity_list"))?;
            if targets.iter().any(|it| cores.contains(it)) && !found.contains(&folder) {
                found.push(folder);
            }
        }
    }
    Ok(found)
}

/// Returns whether all `cores` are on the same NUMA node as `device`, which is a path in sysfs.
pub(super) fn is_numa_local(
    root: &HostRoot,
    cores: &[usize],
    device: &str,
) -> Result<bool, String> {
    if root.list("/sys/devices/system/node/online")?.len() == 1 {
        return Ok(true);
    }
    let bus_device = root.ancestor_with(device, "numa_node")?;
    let node = root.number(&format!("{bus_device}/numa_node"));
    let node = node.map_err(|_| format!("{bus_device} names no NUMA node"))?;
    let local_cores = root.list(&format!("/sys/devices/system/node/node{node}/cpulist"))?;
    Ok(cores.iter().all(|core| local_cores.contains(core)))
}
