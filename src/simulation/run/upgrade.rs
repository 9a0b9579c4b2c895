//! Checks that a node does not report an upgrade as complete too early.
//!
//! An upgrade raises the *rules* (the cluster version) of each group. This check upgrades a single node with four
//! shards, and polls it as `margay upgrade finalize` does. As soon as the node reports that no group is behind, the
//! check counts the replicas that still have older rules.

use crate::plan::options::RunOptions;
use crate::plan::rules_plan::RulesPlan;
use crate::run::setup::make_world;
use crate::run::terminal::{Terminal, run_script};
use crate::trace::{Trace, Verbosity};
use margay_types::Rules;
use margay_wire::admin::UpgradeRequest;
use std::cell::RefCell;

/// The virtual time by which the upgrade must be complete.
const DEADLINE_NS: u64 = 20_000_000_000;

/// Upgrades the simulated cluster that `seed` determines. Returns how many replicas still have older rules (an older
/// cluster version) when the node first reports that no group is behind. The correct number is 0.
///
/// Returns `None` if the seed is unsuitable: its cluster starts with the newest rules, or is upgraded anyway.
///
/// # Errors
/// Fails if a checker finds a violation, if a request fails, or if the upgrade does not finish in time.
pub fn count_stale_replicas_after_upgrade(seed: u64) -> Result<Option<usize>, String> {
    let options = RunOptions {
        node_count: Some(1),
        shard_count: Some(4),
        has_faults: false,
        ..RunOptions::of_seed(seed, 1_000)
    };
    if RulesPlan::draw(&options) != RulesPlan::Fixed(Rules::FIRST) {
        return Ok(None);
    }
    let mut world = make_world(&options, Trace::new(Verbosity::Quiet));
    while world.offered.is_empty() {
        world.step(u64::MAX)?;
    }
    world.rules_plan = RulesPlan::Raised(world.now_ns);
    world.rules_plan.plan(&mut world.operator);

    let world = RefCell::new(world);
    let terminal = Terminal::new(&world, 0);
    let polling = async {
        while terminal.now_ns() < DEADLINE_NS {
            let answer = terminal.ask(&[0], &UpgradeRequest::default()).await?;
            let is_raised = answer.rules_in_force == Rules::NEWEST;
            if is_raised && answer.groups_behind == 0 {
                let world = world.borrow();
                // A machine that has stopped applies nothing, so the node does not wait for it to be raised.
                let running = world.nodes[0]
                    .replicas()
                    .filter(|it| it.host.stopped().is_none());
                let behind = running.filter(|replica| {
                    world.offered.iter().any(|it| it.0 == replica.group)
                        && replica.host.rules() < Rules::NEWEST
                });
                return Ok(Some(behind.count()));
            }
        }
        Err("the raise does not end".to_owned())
    };
    run_script(&world, polling, |world| world.step(u64::MAX))
}
