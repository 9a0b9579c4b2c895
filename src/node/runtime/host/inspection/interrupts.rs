//! Chooses the cores that should handle the interrupts of a node's network cards.
//!
//! An interrupt on the core of a shard (a per-core thread of the node) pauses that shard. An interrupt on a sibling
//! hyperthread slows the shard down. So interrupts belong on physical cores without a shard, preferably on the card's
//! NUMA node. The siblings are used only if no such core is available.
//!
//! The daemon irqbalance redistributes interrupts every few seconds, so it must be told which cores to avoid. That list
//! replaces the daemon's own, and therefore includes the cores that are isolated or that the administrator has banned.
//!
//! Disk interrupts are not moved. NVMe has one queue for each core, and the kernel does not let the interrupt of such a
//! queue move to another core.

use super::cards::NetworkCard;
use super::cores::{self, CPUS, core_list_text, cores_of_numa_node, numa_node_of};
use crate::runtime::host::placement::parse_core_list;
use crate::runtime::host::root::HostRoot;

/// The files in which distributions keep the environment variables of irqbalance.
const IRQBALANCE_SETTINGS: [&str; 2] = ["/etc/default/irqbalance", "/etc/sysconfig/irqbalance"];
/// The variable that lists the cores that irqbalance avoids. Older versions know only `BANNED_MASK`.
const BANNED_LIST: &str = "IRQBALANCE_BANNED_CPULIST";
/// Like `BANNED_LIST`, but a hexadecimal mask. It takes precedence if both are set.
const BANNED_MASK: &str = "IRQBALANCE_BANNED_CPUS";
/// The number of cores in each comma-separated group of such a mask.
const MASK_GROUP_BITS: usize = 32;

/// The division of a host's cores into those that handle network interrupts and those that should not.
#[derive(Debug)]
#[non_exhaustive]
pub struct InterruptPlan<'a> {
    root: &'a HostRoot,
    /// The network interfaces on which the node is reached.
    interfaces: &'a [String],
    /// The cores of the shards. Also their siblings, unless the interrupts need those.
    protected: Vec<usize>,
    /// The cores that may handle interrupts, in ascending order. Empty if there are none.
    targets: Vec<usize>,
    /// All other online cores, in ascending order.
    banned: Vec<usize>,
}

impl<'a> InterruptPlan<'a> {
    /// Divides the cores of a host whose shards run on `shard_cores`.
    ///
    /// Fails if the kernel does not show which cores are online.
    pub(super) fn new(
        root: &'a HostRoot,
        shard_cores: &[usize],
        interfaces: &'a [String],
    ) -> Result<Self, String> {
        let online = cores::online_cores(root)?;
        let restricted = restricted_cores(root);
        let targets_without = |protected: &[usize]| -> Vec<usize> {
            let is_free = |core: &usize| !protected.contains(core) && !restricted.contains(core);
            online.iter().copied().filter(is_free).collect()
        };
        let mut protected = shard_cores.to_vec();
        for core in shard_cores {
            protected.extend(cores::sibling_threads(root, *core).unwrap_or_default());
        }
        if targets_without(&protected).is_empty() {
            protected = shard_cores.to_vec();
        }
        let targets = targets_without(&protected);
        let banned = online.into_iter().filter(|it| !targets.contains(it));
        Ok(Self {
            root,
            interfaces,
            protected,
            banned: banned.collect(),
            targets,
        })
    }

    /// Returns the number of network interrupts that currently go to a protected core.
    ///
    /// On x86 without interrupt remapping, the kernel moves an interrupt only when it next fires. An idle interrupt
    /// that waits for such a move is not counted, or the check would still fail after its fix.
    pub(super) fn misplaced_count(&self) -> Result<usize, String> {
        let root = self.root;
        let mut count = 0;
        for (folder, _) in self.interrupts()? {
            let current = root.list(&format!("{folder}/effective_affinity_list"))?;
            count += usize::from(self.has_protected(&current) && self.allows_protected(&folder));
        }
        Ok(count)
    }

    /// Returns the writes that move the network interrupts, as pairs of a kernel file and its new value.
    ///
    /// An interrupt is included if its affinity allows a protected core, even if the kernel has chosen another core for
    /// now. An affinity that allows no protected core is left as it is.
    #[must_use]
    pub fn writes(&self) -> Vec<(String, String)> {
        let mut writes = Vec::new();
        for (folder, numa_node) in self.interrupts().unwrap_or_default() {
            if !self.targets.is_empty() && self.allows_protected(&folder) {
                let cores = core_list_text(&self.targets_near(numa_node));
                writes.push((format!("{folder}/smp_affinity_list"), cores));
            }
        }
        writes
    }

    /// Returns the environment variables that keep irqbalance to the cores that may handle interrupts, each as
    /// `NAME=VALUE`. Returns `None` if there is no such core.
    #[must_use]
    pub fn irqbalance_variables(&self) -> Option<[String; 2]> {
        (!self.targets.is_empty()).then(|| {
            [
                format!("{BANNED_LIST}={}", core_list_text(&self.banned)),
                format!("{BANNED_MASK}={}", mask_text(&self.banned)),
            ]
        })
    }

    /// Returns the `/proc/irq` folder of each interrupt of the node's cards, with the card's NUMA node if that is
    /// known.
    fn interrupts(&self) -> Result<Vec<(String, Option<usize>)>, String> {
        let root = self.root;
        let mut found = Vec::new();
        for card in NetworkCard::below(root, self.interfaces)? {
            let numa_node = numa_node_of(root, &card.device).ok();
            found.extend(card.interrupts(root)?.into_iter().map(|it| (it, numa_node)));
        }
        // The ports of one card can share its interrupts.
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }

    /// Returns whether the affinity of the interrupt in `folder` allows a protected core, or cannot be read.
    fn allows_protected(&self, folder: &str) -> bool {
        let allowed = self.root.list(&format!("{folder}/smp_affinity_list"));
        allowed.map_or(true, |cores| self.has_protected(&cores))
    }

    fn has_protected(&self, cores: &[usize]) -> bool {
        cores.iter().any(|core| self.protected.contains(core))
    }

    /// Returns the targets on `numa_node`, or all targets if that NUMA node has none.
    fn targets_near(&self, numa_node: Option<usize>) -> Vec<usize> {
        let local = numa_node.and_then(|it| cores_of_numa_node(self.root, it).ok());
        let mut local = local.unwrap_or_default();
        local.retain(|core| self.targets.contains(core));
        match local.is_empty() {
            true => self.targets.clone(),
            false => local,
        }
    }
}

/// Returns the cores that the administrator keeps free of interrupts: the isolated and the tickless ones, and those
/// that are banned in the settings of irqbalance.
fn restricted_cores(root: &HostRoot) -> Vec<usize> {
    let mut restricted = cores::isolated_cores(root).unwrap_or_default();
    restricted.extend(root.list(&format!("{CPUS}/nohz_full")).unwrap_or_default());
    for file in IRQBALANCE_SETTINGS {
        let text = root.text(file).unwrap_or_default();
        for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
            let value = value.trim().trim_matches(['"', '\'']);
            let banned = match name.trim() {
                BANNED_LIST => parse_core_list(value),
                BANNED_MASK => parse_mask(value),
                _ => None,
            };
            restricted.extend(banned.unwrap_or_default());
        }
    }
    restricted
}

/// Parses a mask such as `1,000000f0`. The group with the highest cores comes first.
fn parse_mask(text: &str) -> Option<Vec<usize>> {
    let mut cores = Vec::new();
    for (position, group) in text.rsplit(',').enumerate() {
        let bits = u64::from_str_radix(group, 16).ok()?;
        let set_bits = (0..u64::BITS as usize).filter(|bit| bits >> bit & 1 == 1);
        cores.extend(set_bits.map(|bit| position * MASK_GROUP_BITS + bit));
    }
    Some(cores)
}

fn mask_text(cores: &[usize]) -> String {
    let highest = cores.iter().max().copied().unwrap_or(0);
    let mut groups = vec![0_u32; highest / MASK_GROUP_BITS + 1];
    for core in cores {
        groups[core / MASK_GROUP_BITS] |= 1 << (core % MASK_GROUP_BITS);
    }
    let texts = groups.iter().rev().map(|bits| format!("{bits:08x}"));
    texts.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mask_has_a_group_for_each_32_cores() {
        for (cores, text) in [
            (vec![1, 4], "00000012"),
            (vec![0, 31, 32, 95], "80000000,00000001,80000001"),
        ] {
            assert_eq!(mask_text(&cores), text);
            assert_eq!(parse_mask(text), Some(cores));
        }
        assert_eq!(parse_mask(""), None);
    }
}
