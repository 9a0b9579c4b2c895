//! What the kernel says about cores: their files, their idle states, and the interrupts that they take.

use crate::runtime::host::devices::network_cards;
use crate::runtime::host::root::HostRoot;

/// A file in the folder of a core.
pub(super) fn core_file(core: usize, name: &str) -> String {
    format!("/sys/devices/system/cpu/cpu{core}/{name}")
}

/// The file with the frequency governor of a core.
pub(super) fn governor_file(core: usize) -> String {
    core_file(core, "cpufreq/scaling_governor")
}

/// The idle states that these cores may enter: the file that disables each, and the microseconds that waking takes.
pub(super) fn idle_states(root: &HostRoot, cores: &[usize]) -> Result<Vec<(String, u64)>, String> {
    let mut states = Vec::new();
    for core in cores {
        let folder = core_file(*core, "cpuidle");
        for name in root.names(&folder)? {
            let switch = format!("{folder}/{name}/disable");
            if name.starts_with("state") && root.number(&switch)? == 0 {
                states.push((switch, root.number(&format!("{folder}/{name}/latency"))?));
            }
        }
    }
    Ok(states)
}

/// The folders of the network's interrupts that go to one of these cores. Those of disks do not count: NVMe has a queue
/// for each core, whose interrupt cannot be moved.
pub(super) fn network_interrupts(root: &HostRoot, cores: &[usize]) -> Result<Vec<String>, String> {
    let mut found = Vec::new();
    for card in network_cards(root)? {
        let slot = root.ancestor_with(&card, "msi_irqs")?;
        for number in root.names(&format!("{slot}/msi_irqs"))? {
            // An interrupt that the driver reserved and never used has no folder.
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

/// Are all these cores on the NUMA node of a device?
pub(super) fn is_numa_local(
    root: &HostRoot,
    cores: &[usize],
    device: &str,
) -> Result<bool, String> {
    if root.list("/sys/devices/system/node/online")?.len() == 1 {
        return Ok(true);
    }
    let slot = root.ancestor_with(device, "numa_node")?;
    let node = root.number(&format!("{slot}/numa_node"));
    let node = node.map_err(|_| format!("{slot} names no NUMA node"))?;
    let near = root.list(&format!("/sys/devices/system/node/node{node}/cpulist"))?;
    Ok(cores.iter().all(|core| near.contains(core)))
}
