//! Assigns the shards of a node to CPU cores according to the setting `shards.cores`, or explains why that is
//! impossible. A starting node and `margay check` both use this code.
//!
//! A *shard* is a worker thread with its own log. A node's first start creates the logs, and the number of shards
//! cannot change afterwards. The parameter `fixed_count` is that number, or `None` before the first start.

use crate::terminal::counted;
use margay_engine::codes::{Code, Failure};
use margay_node::config::Cores;
use margay_node::runtime::{HostCores, ShardPlacement, physical_core};
use std::collections::BTreeSet;

/// The reason why the configured cores do not fit this host or this data directory.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PlacementError {
    pub(crate) code: Code,
    pub(crate) reason: String,
    pub(crate) remedy: String,
}

impl PlacementError {
    fn new(code: Code, reason: String, remedy: impl Into<String>) -> Self {
        let remedy = remedy.into();
        Self {
            code,
            reason,
            remedy,
        }
    }

    /// Converts the error into a `Failure` for the user. `cores` is the value of the setting.
    pub(crate) fn into_failure(self, cores: &Cores) -> Failure {
        Failure::new(self.code)
            .with("setting", "shards.cores")
            .with("value", cores)
            .with("reason", self.reason)
            .remedy(self.remedy)
    }
}

/// Returns the placement of each shard.
///
/// # Errors
/// Fails in these cases:
///
/// * A listed core is not available to this process. A shard on that core would wait forever.
/// * The number of shards is out of range.
/// * The number of shards differs from `fixed_count`. The node would then look for its Raft groups in the wrong logs.
pub(crate) fn placements(
    cores: &Cores,
    host: &HostCores,
    fixed_count: Option<usize>,
) -> Result<Vec<ShardPlacement>, PlacementError> {
    let list = match cores {
        Cores::Anywhere(count) => {
            check_shard_count(*count, fixed_count)?;
            return Ok(vec![ShardPlacement::Anywhere; *count]);
        }
        Cores::Auto => return auto_placements(host, fixed_count, physical_core),
        Cores::List(list) => list,
    };
    if let Some(core) = list.iter().find(|core| !(host.can_pin)(**core)) {
        let reason = format!("this process may not use core {core}");
        let remedy = match list.len() {
            // The user may have written `2` to get two shards, but it means core number 2.
            1 => format!(
                "for {} on any cores: anywhere:{count}; lscpu -e shows the cores",
                counted((*core).max(1), "shard"),
                count = (*core).max(1)
            ),
            _ => "lscpu -e shows the cores that are online; cpusets and AllowedCPUs= restrict them"
                .to_owned(),
        };
        return Err(PlacementError::new(Code::ValueRefused, reason, remedy));
    }
    check_shard_count(list.len(), fixed_count)?;
    Ok(list.iter().copied().map(ShardPlacement::Core).collect())
}

/// Returns the placements for `auto`. By default there is one shard for each physical core, except for the cores left
/// to helper threads. A CPU quota and `SHARDS_MAX` can lower that number. `core_of` maps a hardware thread to its
/// physical core.
///
/// If `fixed_count` is set, it gives the number of shards instead. Two shards are pinned to the same physical core only
/// if there are more shards than physical cores.
fn auto_placements(
    host: &HostCores,
    fixed_count: Option<usize>,
    core_of: fn(usize) -> usize,
) -> Result<Vec<ShardPlacement>, PlacementError> {
    let mut cores = BTreeSet::new();
    let (first_threads, sibling_threads): (Vec<usize>, Vec<usize>) = host
        .allowed
        .iter()
        .partition(|it| cores.insert(core_of(**it)));
    let usable = first_threads.len().min(host.quota);
    let count = fixed_count.unwrap_or((usable - usable / CORES_PER_HELPER_CORE).min(SHARDS_MAX));
    check_shard_count(count, fixed_count)?;
    // Do not pin if there are more shards than hardware threads. Do not pin under a CPU quota either: other containers
    // share the cores, and each would pin its shards to the same ones.
    if count > host.allowed.len() || host.quota < host.allowed.len() {
        return Ok(vec![ShardPlacement::Anywhere; count]);
    }
    Ok(first_threads
        .into_iter()
        .chain(sibling_threads)
        .take(count)
        .map(ShardPlacement::Core)
        .collect())
}

/// Returns a warning in these cases, in which the node can start but will be slower than expected:
///
/// * With `auto`, there are more shards than usable cores.
/// * With a list of cores, there are more shards than the CPU quota has cores.
/// * `auto` leaves isolated cores (`isolcpus`) unused.
/// * The process may run only on isolated cores.
pub(crate) fn contention_warning(
    cores: &Cores,
    host: &HostCores,
    shard_count: usize,
) -> Option<String> {
    let usable = match cores {
        Cores::Auto => host.allowed.len().min(host.quota),
        // A list may name cores that are not in `allowed`, so only the quota limits its shards.
        Cores::List(_) => host.quota,
        Cores::Anywhere(_) => shard_count,
    };
    if shard_count > usable {
        return Some(format!(
            "{shard_count} shards share the time of {}",
            counted(usable, "core")
        ));
    }
    let unused = host
        .isolated
        .iter()
        .filter(|core| !host.allowed.contains(core) && (host.can_pin)(**core));
    if *cores == Cores::Auto
        && let count @ 1.. = unused.count()
    {
        return Some(format!(
            "`auto` leaves {} unused: name them in --cores",
            counted(count, "isolated core")
        ));
    }
    let has_only_isolated = host.allowed.iter().all(|core| host.isolated.contains(core));
    has_only_isolated.then(|| {
        "the process has only isolated cores, so all helper threads share one with a shard"
            .to_owned()
    })
}

/// `auto` leaves one core in every eight without a shard, for helper threads such as those that write checkpoints.
const CORES_PER_HELPER_CORE: usize = 8;

/// The maximum number of shards of a node.
const SHARDS_MAX: usize = margay_engine::limits::SHARDS_MAX as usize;

/// Checks that `count` is within the limits, and equals `fixed_count` if that is set.
fn check_shard_count(count: usize, fixed_count: Option<usize>) -> Result<(), PlacementError> {
    if count == 0 || count > SHARDS_MAX {
        let reason = format!("a node has 1 to {SHARDS_MAX} shards");
        return Err(PlacementError::new(
            Code::ValueRefused,
            reason,
            "name fewer cores",
        ));
    }
    match fixed_count {
        Some(fixed_count) if fixed_count != count => {
            let shards_were = if count == 1 {
                "shard was"
            } else {
                "shards were"
            };
            let reason =
                format!("{count} {shards_were} requested, but the directory has {fixed_count}");
            let remedy = format!(
                "name {}, or anywhere:{fixed_count}: a directory keeps its number of shards",
                counted(fixed_count, "core")
            );
            Err(PlacementError::new(Code::OtherShardCount, reason, remedy))
        }
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Like `super::placements`, but treats each hardware thread as a physical core, whatever the test host has.
    fn placements(
        cores: &Cores,
        host: &HostCores,
        fixed_count: Option<usize>,
    ) -> Result<Vec<ShardPlacement>, PlacementError> {
        match cores {
            Cores::Auto => auto_placements(host, fixed_count, |thread| thread),
            Cores::List(_) | Cores::Anywhere(_) => super::placements(cores, host, fixed_count),
        }
    }

    /// Returns a host with 7 cores. `allowed` is the affinity mask of the process.
    fn host(allowed: &[usize]) -> HostCores {
        HostCores {
            allowed: allowed.to_vec(),
            quota: allowed.len().max(7),
            isolated: Vec::new(),
            can_pin: |core| core < 7,
        }
    }

    #[test]
    fn auto_leaves_one_core_in_eight_unless_the_directory_has_a_shard_for_it() {
        for (cores, fixed_count, shards) in [
            (7, None, 7),
            (8, None, 7),
            (32, None, 28),
            (32, Some(32), 32),
        ] {
            let host = host(&Vec::from_iter(0..cores));
            let pinned = (0..shards).map(ShardPlacement::Core).collect();
            assert_eq!(placements(&Cores::Auto, &host, fixed_count), Ok(pinned));
            assert_eq!(contention_warning(&Cores::Auto, &host, shards), None);
        }
    }

    #[test]
    fn auto_takes_one_thread_of_each_core_before_any_second_one() {
        let host = host(&Vec::from_iter(0..8));
        let pinned =
            |cores: &[usize]| Ok(cores.iter().copied().map(ShardPlacement::Core).collect());
        assert_eq!(
            auto_placements(&host, None, |it| it % 4),
            pinned(&[0, 1, 2, 3])
        );
        assert_eq!(
            auto_placements(&host, None, |it| it & !1),
            pinned(&[0, 2, 4, 6])
        );
        assert_eq!(
            auto_placements(&host, Some(5), |it| it & !1),
            pinned(&[0, 2, 4, 6, 1])
        );
    }

    #[test]
    fn auto_warns_of_unused_isolated_cores() {
        let mut host = host(&[0, 1]);
        host.isolated = vec![5, 6, 7];
        let told = contention_warning(&Cores::Auto, &host, 2).unwrap();
        assert!(told.contains("2 isolated cores"), "{told}");
    }

    #[test]
    fn a_quota_limits_new_directories_and_pins_nothing() {
        let mut host = host(&Vec::from_iter(0..64));
        host.quota = 2;
        for (fixed_count, shards) in [(None, 2), (Some(64), 64)] {
            let placed = placements(&Cores::Auto, &host, fixed_count);
            assert_eq!(placed, Ok(vec![ShardPlacement::Anywhere; shards]));
            assert_eq!(
                contention_warning(&Cores::Auto, &host, shards).is_some(),
                shards > 2
            );
        }
    }

    #[test]
    fn warns_of_a_quota_that_is_too_small_for_the_shards_on_isolated_cores() {
        let (mut host, cores) = (host(&[0, 1]), Cores::List(vec![2, 3, 4, 5]));
        assert_eq!(contention_warning(&cores, &host, 4), None);
        host.quota = 3;
        let warning = contention_warning(&cores, &host, 4).unwrap();
        assert_eq!(warning, "4 shards share the time of 3 cores");
    }

    #[test]
    fn warns_if_the_process_has_only_isolated_cores() {
        let cores = Cores::List(vec![1, 2]);
        for (allowed, is_crowded) in [(&[0][..], false), (&[1, 2], true)] {
            let mut host = host(allowed);
            host.isolated = vec![1, 2];
            assert_eq!(
                placements(&cores, &host, None),
                Ok([1, 2].map(ShardPlacement::Core).to_vec())
            );
            assert_eq!(contention_warning(&cores, &host, 2).is_some(), is_crowded);
        }
    }

    #[test]
    fn a_shard_is_placed_on_each_core_that_is_named_or_allowed() {
        let allowed = host(&[1, 2]);
        let placed = placements(&Cores::List(vec![2]), &allowed, None);
        assert_eq!(placed, Ok(vec![ShardPlacement::Core(2)]));
        let auto = placements(&Cores::Auto, &allowed, None);
        assert_eq!(auto, Ok([1, 2].map(ShardPlacement::Core).to_vec()));
        let anywhere = placements(&Cores::Anywhere(3), &allowed, None);
        assert_eq!(anywhere, Ok(vec![ShardPlacement::Anywhere; 3]));
    }

    #[test]
    fn a_later_start_has_as_many_shards_as_the_first_one() {
        let allowed = host(&[1, 2]);
        let auto = placements(&Cores::Auto, &allowed, Some(1));
        assert_eq!(auto, Ok(vec![ShardPlacement::Core(1)]));
        for cores in [
            Cores::List(vec![1]),
            Cores::Anywhere(3),
            Cores::List(vec![1, 2]),
        ] {
            let fixed_count = if cores == Cores::List(vec![1, 2]) {
                1
            } else {
                2
            };
            let refused = placements(&cores, &allowed, Some(fixed_count));
            let misplaced = refused.expect_err("another number");
            assert_eq!(misplaced.code, Code::OtherShardCount);
        }
        let too_few_cores = placements(&Cores::Auto, &host(&[1]), Some(2));
        assert_eq!(too_few_cores, Ok(vec![ShardPlacement::Anywhere; 2]));
    }

    #[test]
    fn more_shards_than_a_node_can_have_are_refused() {
        let refused = placements(&Cores::Anywhere(SHARDS_MAX + 1), &host(&[0, 1]), None);
        let misplaced = refused.expect_err("too many shards");
        assert_eq!(misplaced.code, Code::ValueRefused);
    }

    #[test]
    fn a_core_that_the_process_may_not_use_is_refused() {
        let refused = placements(&Cores::List(vec![7]), &host(&[0, 1]), None);
        let misplaced = refused.expect_err("core 7 is not allowed");
        assert_eq!(misplaced.code, Code::ValueRefused);
        assert!(misplaced.reason.contains("core 7"), "{misplaced:?}");
    }
}
