//! Proposes a value for `--cores`, the cores on which a node runs its *shards* (per-core threads, each with a log).
//!
//! A node's first start fixes its number of shards, so the choice is hard to correct. The default `auto` considers
//! neither NUMA nodes nor network cards. The proposal follows these rules:
//!
//! * Each shard gets a physical core, whose other hardware threads stay idle.
//! * Some physical cores stay *spare*: they get no shard, and serve interrupts and helper threads. The spare cores are
//!   taken from the NUMA nodes in turn, beginning with that of the network card.
//! * If fewer shards are wanted than cores remain, the shards prefer the NUMA node of the card.
//! * If the administrator has isolated some cores, the shards get those.

use super::cards::NetworkCard;
use super::cores::{self, core_list_text};
use super::host::InspectedHost;
use crate::runtime::host::placement::HostCores;
use crate::runtime::host::root::HostRoot;
use margay_engine::limits::SHARDS_MAX;

/// One in this many physical cores stays spare. The number of spare cores is rounded up.
const CORES_PER_SPARE_CORE: usize = 8;
/// A host with fewer physical cores keeps none spare, because that would cost it at least a third of its shards.
const CORES_FOR_SPARE_MIN: usize = 4;

/// The constraint on the number of shards in a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShardCount {
    /// Only the cores limit the number.
    Free,
    /// The free disk space or the limit of open files allows no more than this number.
    AtMost(usize),
    /// The data directory already has this number of shards.
    Fixed(usize),
}

/// The cores that are proposed for a node's shards, with the reasons.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CoreProposal {
    /// One core for each shard, in ascending order. Empty if the shards should not be pinned.
    pub cores: Vec<usize>,
    /// All hardware threads of the physical cores without a shard, in ascending order.
    pub spare_cores: Vec<usize>,
    /// An alternative to `cores` that lies entirely on the NUMA node of the network card. `None` if `cores` already
    /// does, if the card's NUMA node is unknown, or if the number of shards is fixed.
    pub local_cores: Option<Vec<usize>>,
    /// The explanations for the operator.
    pub reasons: Vec<String>,
}

/// A physical core on which the node may run.
#[derive(Clone, Debug)]
struct PhysicalCore {
    /// All hardware threads, in ascending order.
    threads: Vec<usize>,
    /// The hardware threads that the node may use. The list is never empty, and isolated threads come first.
    usable_threads: Vec<usize>,
    numa_node: usize,
    /// Whether a network card of the node is on the same NUMA node.
    is_local: bool,
    is_isolated: bool,
}

impl CoreProposal {
    /// Proposes cores for a node on `host`. `process` describes the cores and the CPU time that the node may use.
    ///
    /// # Errors
    /// Fails if the kernel does not show the topology of the cores.
    pub fn new(
        host: &InspectedHost,
        process: &HostCores,
        count: ShardCount,
    ) -> Result<Self, String> {
        if process.quota < process.allowed.len() {
            return Ok(Self::unpinned(
                "under a CPU quota, other programs share the cores, so no shard is pinned"
                    .to_owned(),
            ));
        }
        let cards = cards_with_numa_node(host);
        let physical = physical_cores(&host.root, process, &cards)?;
        let thread_count: usize = physical.iter().map(|it| it.usable_threads.len()).sum();
        let shard_count = shard_count(&physical, count);
        if shard_count > thread_count {
            return Ok(Self::unpinned(format!(
                "the data directory has {shard_count} shards, which is more than the node has cores"
            )));
        }
        let cores = choose(&physical, shard_count);
        let has_shard = |core: &&PhysicalCore| core.threads.iter().any(|it| cores.contains(it));
        let spare = physical.iter().filter(|core| !has_shard(core));
        let mut spare_cores: Vec<usize> = spare.flat_map(|it| it.threads.clone()).collect();
        spare_cores.sort_unstable();
        let is_split = physical.iter().filter(has_shard).any(|it| !it.is_local);
        let mut proposal = Self {
            local_cores: is_split.then(|| choose_local(&physical, count)).flatten(),
            cores,
            spare_cores,
            reasons: Vec::new(),
        };
        proposal
            .reasons
            .push(count_reason(&physical, count, shard_count));
        proposal.reasons.push(proposal.spare_reason());
        proposal
            .reasons
            .extend(proposal.numa_reason(&cards, is_split));
        Ok(proposal)
    }

    /// Returns the proposed value of `--cores`.
    #[must_use]
    pub fn value(&self) -> String {
        match self.cores.is_empty() {
            true => "auto".to_owned(),
            false => core_list_text(&self.cores),
        }
    }

    fn unpinned(reason: String) -> Self {
        Self {
            cores: Vec::new(),
            spare_cores: Vec::new(),
            local_cores: None,
            reasons: vec![reason],
        }
    }

    fn spare_reason(&self) -> String {
        match core_list_text(&self.spare_cores).as_str() {
            "" => {
                "there are too few cores to leave one to interrupts and helper threads".to_owned()
            }
            list => format!("whole cores are left to interrupts and helper threads: {list}"),
        }
    }

    /// Explains the effect of the cards' NUMA nodes. `is_split` says whether any shard is on a NUMA node without a
    /// card.
    fn numa_reason(&self, cards: &[(String, usize)], is_split: bool) -> Option<String> {
        let (names, mut nodes): (Vec<String>, Vec<usize>) = cards.iter().cloned().unzip();
        if names.is_empty() {
            return None;
        }
        nodes.sort_unstable();
        nodes.dedup();
        let (names, nodes) = (names.join(", "), core_list_text(&nodes));
        let places = format!("the network ({names}) is on NUMA node {nodes}");
        Some(match (&self.local_cores, is_split) {
            (Some(local), _) => format!(
                "{places}; for fewer shards that are all there: --cores {}",
                core_list_text(local)
            ),
            (None, true) => format!("{places}, but not all shards can be there"),
            (None, false) => format!("{places}, and so are the shards"),
        })
    }
}

/// Returns the name and the NUMA node of each network card of the node. Returns none if the host has one NUMA node.
fn cards_with_numa_node(host: &InspectedHost) -> Vec<(String, usize)> {
    let root = &host.root;
    if cores::numa_nodes(root).unwrap_or_default().len() < 2 {
        return Vec::new();
    }
    let cards = NetworkCard::below(root, &host.interfaces).unwrap_or_default();
    let with_node = |it: NetworkCard| Some((it.name, cores::numa_node_of(root, &it.device).ok()?));
    cards.into_iter().filter_map(with_node).collect()
}

/// Returns the physical cores that the process may use, ordered by their first hardware thread.
fn physical_cores(
    root: &HostRoot,
    process: &HostCores,
    cards: &[(String, usize)],
) -> Result<Vec<PhysicalCore>, String> {
    let isolated = cores::isolated_cores(root).unwrap_or_default();
    // A shard can pin itself to an isolated core outside of the process's affinity.
    let is_usable = |core: &usize| {
        process.allowed.contains(core) || (isolated.contains(core) && (process.can_pin)(*core))
    };
    let mut numa_nodes = Vec::new();
    for node in cores::numa_nodes(root).unwrap_or_default() {
        numa_nodes.push((node, cores::cores_of_numa_node(root, node)?));
    }
    let mut physical: Vec<PhysicalCore> = Vec::new();
    for core in cores::online_cores(root)? {
        if physical.iter().any(|it| it.threads.contains(&core)) {
            continue;
        }
        let threads = cores::sibling_threads(root, core)?;
        let mut usable_threads: Vec<usize> = threads.iter().copied().filter(is_usable).collect();
        usable_threads.sort_by_key(|it| !isolated.contains(it));
        let Some(first_thread) = usable_threads.first() else {
            continue;
        };
        let numa_node = numa_nodes.iter().find(|(_, cores)| cores.contains(&core));
        let numa_node = numa_node.map_or(0, |(node, _)| *node);
        physical.push(PhysicalCore {
            is_isolated: isolated.contains(first_thread),
            is_local: cards.iter().any(|(_, node)| *node == numa_node),
            threads,
            usable_threads,
            numa_node,
        });
    }
    if physical.is_empty() {
        return Err(format!("{} shows no core of this process", cores::CPUS));
    }
    Ok(physical)
}

/// Returns the number of isolated cores if only some of `physical` are isolated. If all are, isolation does not say
/// which cores are meant for shards, and the result is `None`.
fn isolated_count(physical: &[PhysicalCore]) -> Option<usize> {
    let count = physical.iter().filter(|it| it.is_isolated).count();
    (1..physical.len()).contains(&count).then_some(count)
}

fn shard_count(physical: &[PhysicalCore], count: ShardCount) -> usize {
    let spare_count = match physical.len() {
        ..CORES_FOR_SPARE_MIN => 0,
        count => count.div_ceil(CORES_PER_SPARE_CORE),
    };
    let by_cores = isolated_count(physical).unwrap_or(physical.len() - spare_count);
    let by_cores = by_cores.min(SHARDS_MAX as usize);
    match count {
        ShardCount::Free => by_cores,
        ShardCount::AtMost(limit) => by_cores.min(limit),
        ShardCount::Fixed(count) => count,
    }
}

/// Explains the number of shards.
fn count_reason(physical: &[PhysicalCore], count: ShardCount, shard_count: usize) -> String {
    let physical_count = physical.len();
    let placement = match isolated_count(physical) {
        _ if shard_count > physical_count => {
            format!("{shard_count} shards share {physical_count} physical cores")
        }
        Some(isolated_count) if shard_count <= isolated_count => {
            format!("one shard each on {shard_count} of {isolated_count} isolated physical cores")
        }
        _ => format!("one shard each on {shard_count} of {physical_count} physical cores"),
    };
    match count {
        ShardCount::Fixed(_) => format!("{placement}; the data directory has fixed that number"),
        ShardCount::AtMost(limit) if limit == shard_count => {
            format!("{placement}; the disk space or the limit of open files allows no more")
        }
        ShardCount::AtMost(_) | ShardCount::Free => {
            format!("{placement}; the first start fixes that number")
        }
    }
}

/// Returns the cores for `shard_count` shards, in ascending order. Sibling threads are used only if there are more
/// shards than physical cores.
fn choose(physical: &[PhysicalCore], shard_count: usize) -> Vec<usize> {
    // Rank each core within its NUMA node, so that sorting by rank takes from the NUMA nodes in turn. Low numbers are
    // given up first, because the kernel keeps some of its own work on core 0.
    let rank = |core: &PhysicalCore| {
        let peers = physical.iter().filter(|it| it.numa_node == core.numa_node);
        peers.filter(|it| it.threads < core.threads).count()
    };
    let mut ordered: Vec<&PhysicalCore> = physical.iter().collect();
    ordered.sort_by_cached_key(|it| (it.is_isolated, rank(it), !it.is_local));
    let unisolated_count = physical.len() - isolated_count(physical).unwrap_or(0);
    let unneeded_count = physical.len().saturating_sub(shard_count);
    let spare_count = physical
        .len()
        .div_ceil(CORES_PER_SPARE_CORE)
        .min(unneeded_count)
        .min(unisolated_count);
    let mut candidates = ordered.split_off(spare_count);
    candidates.sort_by_key(|it| {
        let is_core_zero = it.threads.contains(&0);
        (!it.is_isolated, !it.is_local, it.numa_node, is_core_zero)
    });
    let first_threads = candidates
        .iter()
        .flat_map(|it| it.usable_threads.iter().take(1));
    let siblings = candidates
        .iter()
        .flat_map(|it| it.usable_threads.iter().skip(1));
    let mut cores: Vec<usize> = first_threads
        .chain(siblings)
        .take(shard_count)
        .copied()
        .collect();
    assert_eq!(cores.len(), shard_count, "each shard gets a core");
    cores.sort_unstable();
    cores
}

/// Returns the cores for a node that uses only the NUMA nodes of its network cards. Returns `None` if there are no such
/// cores, or if the number of shards cannot change.
fn choose_local(physical: &[PhysicalCore], count: ShardCount) -> Option<Vec<usize>> {
    let local: Vec<PhysicalCore> = physical.iter().filter(|it| it.is_local).cloned().collect();
    if local.is_empty() || matches!(count, ShardCount::Fixed(_)) {
        return None;
    }
    // The interrupts need a core beside the card even if that NUMA node has few cores.
    let shard_count = shard_count(&local, count).min((local.len() - 1).max(1));
    Some(choose(&local, shard_count))
}
