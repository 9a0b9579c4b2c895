//! Safety checks before a forced recovery *gives up* lost nodes, which bars them from ever returning with their data.
//!
//! Giving up a node affects every group with a replica on it, not only the groups that are being recovered. These
//! checks therefore verify that no surviving node is still connected to the node, and that no other group depends on
//! it.
//!
//! A node is *silent* if it does not answer this command.

use super::steps::{PAUSE, Runner};
use super::survivors;
use crate::cluster::{LossPolicy, ask_pooled, retry};
use crate::terminal::{Console, refused};
use margay_client::operator::Deadline;
use margay_engine::admin::recovery::{Choice, GroupSurvivors};
use margay_engine::codes::Failure;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::QuorumsRequest;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long to wait for the surviving nodes to stop reporting a connection to a lost node. A node that has just failed
/// still counts as connected for a few seconds.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(4);

/// Checks that no surviving node is connected to any of the `lost` nodes. A connection that lasts beyond
/// `SILENCE_TIMEOUT` shows that the supposedly lost node is still running, although this command cannot reach it.
///
/// # Errors
/// Fails with the name of a node that is still running.
pub(super) fn require_disconnected(lost: &[NodeId], runner: &Runner<'_>) -> Result<(), Failure> {
    let (nodes, poll) = (runner.nodes, || find_connected(lost, runner));
    let Some((survivor, heard)) = retry(
        Deadline::after(SILENCE_TIMEOUT),
        PAUSE,
        poll,
        Option::is_some,
    ) else {
        return Ok(());
    };
    Err(refused::node(nodes.name(heard))
        .because(format!("it is not lost: {} hears it", nodes.name(survivor)))
        .remedy("run this command on a host that reaches it, or stop it for good"))
}

/// Warns if a surviving node is still connected to a silent node of these groups. `recover plan` treats such a node as
/// down, although it may be running.
pub(super) fn warn_if_connected(
    all_survivors: &[GroupSurvivors],
    runner: &Runner<'_>,
    console: &Console,
) {
    let silent: BTreeSet<NodeId> = all_survivors
        .iter()
        .flat_map(|it| &it.silent)
        .copied()
        .collect();
    if !silent.is_empty()
        && let Some((survivor, heard)) = find_connected(&Vec::from_iter(silent), runner)
    {
        let (survivor, heard) = (runner.nodes.name(survivor), runner.nodes.name(heard));
        let caveat = "unless that has failed just now, only this host cannot reach it, and this plan is wrong";
        console.warn(&format!("{survivor} still hears {heard}: {caveat}"));
    }
}

/// Looks for a surviving node that is connected to one of the `silent` nodes. Returns the surviving node and the silent
/// node, in that order.
fn find_connected(silent: &[NodeId], runner: &Runner<'_>) -> Option<(NodeId, NodeId)> {
    runner.nodes.up.iter().find_map(|(survivor, address)| {
        let heard = ask_pooled(address, &QuorumsRequest, runner.deadline())
            .ok()?
            .heard;
        Some((*survivor, *silent.iter().find(|it| heard.contains(it))?))
    })
}

/// Checks that giving up the `lost` nodes harms no group other than those in `recovered`, which must be sorted by group
/// id.
///
/// A group is harmed if it has a member on a lost node and cannot continue without a forced recovery. Groups that are
/// still waiting for a restore from a backup are exempt.
///
/// # Errors
/// Fails with a list of the harmed groups, unless `policy` accepts their loss.
pub(super) fn require_no_other_loss(
    lost: &[NodeId],
    recovered: &[GroupSurvivors],
    runner: &Runner<'_>,
    policy: LossPolicy<'_>,
) -> Result<(), Failure> {
    let nodes = runner.nodes;
    let needs_lost = |survivors: &GroupSurvivors| {
        let map_entries = nodes
            .map
            .iter()
            .filter_map(|map| map.group(survivors.group));
        let mut members = map_entries
            .flat_map(|it| &it.members)
            .chain(&survivors.silent);
        members.any(|it| lost.contains(it))
    };
    let is_outside_run = |survivors: &GroupSurvivors| {
        recovered
            .binary_search_by_key(&survivors.group, |it| it.group)
            .is_err()
    };
    let stuck = survivors::collect_stuck(runner)?.into_iter();
    let stuck = stuck.filter(|it| is_outside_run(it) && needs_lost(it) && !it.awaits_restore());
    let with_keyspace = |survivors: GroupSurvivors| {
        (
            survivors.group,
            nodes.keyspace_of(survivors.group).unwrap_or_default(),
        )
    };
    let at_risk: Vec<(GroupId, String)> = stuck.map(with_keyspace).collect();

    let groups = at_risk
        .iter()
        .map(|(group, keyspace)| (*group, keyspace.as_str()));
    let remedy = "or recover them in the same run: --all, and --empty for those without a replica";
    policy
        .check(&nodes.labels(lost), groups)
        .map_err(|it| it.remedy(remedy))
}

/// Warns of the groups that may lose acknowledged writes in this recovery, and names the nodes that may have had those
/// writes.
pub(super) fn warn_of_losses(
    recovered: &[GroupSurvivors],
    choices: &[Choice],
    runner: &Runner<'_>,
    console: &Console,
) -> Result<(), Failure> {
    let nodes = runner.nodes;
    let (mut holders, mut groups) = (BTreeSet::new(), Vec::new());
    for (survivors, choice) in recovered
        .iter()
        .zip(choices)
        .filter(|(survivors, _)| survivors.is_stuck())
    {
        let (Choice::Keep(node, _) | Choice::Empty(node)) = choice else {
            continue;
        };
        let maybe_ahead = survivors.may_have_newer_writes(*node);
        if !maybe_ahead.is_empty() {
            holders.extend(maybe_ahead);
            groups.push((
                survivors.group,
                nodes.keyspace_of(survivors.group).unwrap_or_default(),
            ));
        }
    }
    let groups = groups
        .iter()
        .map(|(group, keyspace)| (*group, keyspace.as_str()));
    // Warn, but do not fail: an operator who runs `recover apply` accepts this loss.
    let policy = LossPolicy {
        console,
        is_accepted: true,
    };
    policy.check(&nodes.labels(&Vec::from_iter(holders)), groups)
}
