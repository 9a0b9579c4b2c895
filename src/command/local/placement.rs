//! Determines where the shards of a node run, or why they cannot. A start and a check of the settings use the same
//! code.

use crate::codes::{Code, Failure};
use crate::command::terminal::counted;
use crate::config::Cores;
use crate::runtime::ShardPlacement;

/// Why the configured cores do not fit this machine or this directory.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Misplaced {
    pub(crate) code: Code,
    pub(crate) reason: String,
    pub(crate) remedy: String,
}

impl Misplaced {
    fn new(code: Code, reason: String, remedy: impl Into<String>) -> Self {
        let remedy = remedy.into();
        Self {
            code,
            reason,
            remedy,
        }
    }

    /// The error with which a start ends.
    pub(crate) fn failure(self, cores: &Cores) -> Failure {
        Failure::new(self.code)
            .with("setting", "shards.cores")
            .with("value", cores)
            .with("reason", self.reason)
            .remedy(self.remedy)
    }
}

/// The placement of each shard. A shard on a core that this process may not use would wait forever. With another number
/// of shards than before, groups would be searched in the wrong logs.
///
/// # Errors
/// The core or the number that is wrong.
pub(crate) fn placements(
    cores: &Cores,
    allowed: &[usize],
    made_for: Option<usize>,
) -> Result<Vec<ShardPlacement>, Misplaced> {
    let list = match cores {
        Cores::Anywhere(count) => {
            demand_count(*count, made_for)?;
            return Ok(vec![ShardPlacement::Anywhere; *count]);
        }
        Cores::Auto => {
            let count = made_for.unwrap_or(allowed.len()).min(SHARDS_MAX);
            allowed.get(..count).unwrap_or(allowed)
        }
        Cores::List(list) => list,
    };
    if let Some(core) = list.iter().find(|core| !allowed.contains(core)) {
        let reason = format!("this process may not use core {core}");
        let remedy = match list.len() {
            // The user may have written `2` for two shards.
            1 => format!(
                "for {} on any cores: anywhere:{count}; taskset -p shows the allowed cores",
                counted((*core).max(1), "shard"),
                count = (*core).max(1)
            ),
            _ => "taskset -p shows the allowed cores; cpusets and CPUAffinity= restrict them"
                .to_owned(),
        };
        return Err(Misplaced::new(Code::ValueRefused, reason, remedy));
    }
    demand_count(list.len(), made_for)?;
    Ok(list.iter().copied().map(ShardPlacement::Core).collect())
}

/// Most shards of a node.
const SHARDS_MAX: usize = crate::limits::SHARDS_MAX as usize;

fn demand_count(count: usize, made_for: Option<usize>) -> Result<(), Misplaced> {
    if count == 0 || count > SHARDS_MAX {
        let reason = format!("a node has 1 to {SHARDS_MAX} shards");
        return Err(Misplaced::new(
            Code::ValueRefused,
            reason,
            "name fewer cores",
        ));
    }
    match made_for {
        Some(made_for) if made_for != count => {
            let verb = if count == 1 {
                "shard was"
            } else {
                "shards were"
            };
            let reason = format!("{count} {verb} requested, but the directory has {made_for}");
            let remedy = format!(
                "name {}, or anywhere:{made_for}: a directory keeps its number of shards",
                counted(made_for, "core")
            );
            Err(Misplaced::new(Code::OtherShardCount, reason, remedy))
        }
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_is_placed_on_each_core_that_is_named_or_allowed() {
        let allowed = [1, 2];
        let placed = placements(&Cores::List(vec![2]), &allowed, None);
        assert_eq!(placed, Ok(vec![ShardPlacement::Core(2)]));
        let auto = placements(&Cores::Auto, &allowed, None);
        assert_eq!(auto, Ok([1, 2].map(ShardPlacement::Core).to_vec()));
        let anywhere = placements(&Cores::Anywhere(3), &allowed, None);
        assert_eq!(anywhere, Ok(vec![ShardPlacement::Anywhere; 3]));
    }

    #[test]
    fn a_later_start_has_as_many_shards_as_the_first_one() {
        let allowed = [1, 2];
        let auto = placements(&Cores::Auto, &allowed, Some(1));
        assert_eq!(auto, Ok(vec![ShardPlacement::Core(1)]));
        for cores in [
            Cores::List(vec![1]),
            Cores::Anywhere(3),
            Cores::List(vec![1, 2]),
        ] {
            let made_for = if cores == Cores::List(vec![1, 2]) {
                1
            } else {
                2
            };
            let refused = placements(&cores, &allowed, Some(made_for));
            let misplaced = refused.expect_err("another number");
            assert_eq!(misplaced.code, Code::OtherShardCount);
        }
        let refused = placements(&Cores::Auto, &[1], Some(2));
        let misplaced = refused.expect_err("too few cores are left");
        let failure = misplaced.failure(&Cores::Auto).to_string();
        assert!(failure.contains("anywhere:2"), "{failure}");
    }

    #[test]
    fn more_shards_than_a_node_can_have_are_refused() {
        let refused = placements(&Cores::Anywhere(SHARDS_MAX + 1), &[0, 1], None);
        let misplaced = refused.expect_err("too many shards");
        assert_eq!(misplaced.code, Code::ValueRefused);
    }

    #[test]
    fn a_core_that_the_process_may_not_use_is_refused() {
        let refused = placements(&Cores::List(vec![7]), &[0, 1], None);
        let misplaced = refused.expect_err("core 7 is not allowed");
        assert_eq!(misplaced.code, Code::ValueRefused);
        assert!(misplaced.reason.contains("core 7"), "{misplaced:?}");
    }
}
