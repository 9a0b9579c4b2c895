//! Asks what all nodes have of a group. Each node is asked, because the group may have no leader that knows it.

use super::nodes;
use super::steps::{Runner, ask_with_retries, rules_needed};
use crate::cluster::{endpoint_failure, in_parallel, require_known_group};
use margay_engine::admin::recovery::{GroupSurvivors, KeptEntryStatus, LostEntries};
use margay_engine::codes::Failure;
use margay_types::{GroupId, NodeId, Stamp};
use margay_wire::admin::{
    KeptRequest, RecoverStep, RecoveryAction, RecoveryAnswer, RemainsState, ReplicaRecovered,
    Survivor,
};
use std::collections::BTreeMap;

/// Groups that are asked about, or recovered, at the same time.
pub(super) const GROUPS_AT_ONCE: usize = 16;

/// Asks about a group that the operator named.
///
/// # Errors
/// As for [`of`], and if there is no such group.
pub(super) fn named(group: GroupId, runner: &Runner<'_>) -> Result<GroupSurvivors, Failure> {
    let survivors = of(group, runner)?;
    if let Some(map) = runner
        .nodes
        .map
        .as_ref()
        .filter(|_| survivors.replicas.is_empty())
    {
        require_known_group(group, map)?;
    }
    Ok(survivors)
}

/// All groups that need an operator's decision.
///
/// # Errors
/// As for [`of`].
pub(super) fn all_stuck(runner: &Runner<'_>) -> Result<Vec<GroupSurvivors>, Failure> {
    let groups = nodes::groups(runner.nodes, runner.deadline())?.into_iter();
    let unled: Vec<GroupId> = groups.filter(|(_, led)| !led).map(|(id, _)| id).collect();
    let mut all_survivors = all_of(&unled, runner)?;
    // Replicas that group 0 does not know are no group.
    all_survivors.retain(|it| it.is_stuck() && !it.is_unknown());
    Ok(all_survivors)
}

/// Asks about these groups.
///
/// # Errors
/// As for [`named`].
pub(super) fn all_of(
    groups: &[GroupId],
    runner: &Runner<'_>,
) -> Result<Vec<GroupSurvivors>, Failure> {
    let chunks = groups.chunks(GROUPS_AT_ONCE);
    let all_survivors = chunks.flat_map(|it| in_parallel(it, |group| named(*group, runner)));
    all_survivors.collect()
}

/// Asks all nodes. There may be no replica of the group left.
///
/// # Errors
/// If the cluster goes by rules without recoveries, or a node that ran a moment ago cannot say what it has.
fn of(group: GroupId, runner: &Runner<'_>) -> Result<GroupSurvivors, Failure> {
    let inspect = RecoveryAction::Step(RecoverStep::Look);
    let up: Vec<&String> = runner.nodes.up.values().collect();
    let answers = in_parallel(&up, |at| runner.ask(at, group, Stamp::default(), inspect));
    let mut replicas = Vec::new();
    for answer in answers {
        let answer = answer.map_err(|error| endpoint_failure(error).with("group", group))?;
        if let RecoveryAnswer::Step(ReplicaRecovered::RulesNeeded(rules)) = answer {
            return Err(rules_needed(rules));
        }
        if let RecoveryAnswer::Found(survivor) = answer {
            replicas.push(*survivor);
        }
    }
    let mut survivors = GroupSurvivors::new(group, replicas, runner.nodes);
    if group != GroupId::SYSTEM {
        let current: Vec<&Survivor> = survivors.current().collect();
        survivors.lost_entries = lost_entries(group, &current, runner)?;
    }
    Ok(survivors)
}

/// Asks these replicas what they have lost, and then what they have of that.
///
/// # Errors
/// If a node that ran a moment ago does not answer.
fn lost_entries(
    group: GroupId,
    replicas: &[&Survivor],
    runner: &Runner<'_>,
) -> Result<LostEntries, Failure> {
    let mut sought = Vec::new();
    // What is lost may change between the two rounds. Then it is asked again.
    loop {
        let request = KeptRequest::new(group, sought.clone());
        let reports = in_parallel(replicas, |it| ask_replica(it, &request, runner));
        let reports = reports.into_iter().collect::<Result<BTreeMap<_, _>, _>>()?;
        let lost = reports.values().flat_map(|it| &it.lost);
        if lost.clone().next().is_none() {
            return Ok(LostEntries::default());
        }
        if lost.clone().all(|it| sought.binary_search(it).is_ok()) {
            return Ok(LostEntries(reports));
        }
        sought.extend(lost);
        sought.sort_unstable();
        sought.dedup();
    }
}

fn ask_replica(
    replica: &Survivor,
    request: &KeptRequest,
    runner: &Runner<'_>,
) -> Result<(NodeId, KeptEntryStatus), Failure> {
    let remains = &replica.remains;
    if remains.state == RemainsState::Damaged {
        return Ok((remains.node, KeptEntryStatus::default()));
    }
    let address = runner
        .nodes
        .up
        .get(&remains.node)
        .map_or("", String::as_str);
    let reply = match ask_with_retries(address, request, runner.deadline()) {
        Ok(report) => KeptEntryStatus::from(report),
        // It is too old to keep entries, or its replica has just ended.
        Err(error) if error.refusal().is_some() => KeptEntryStatus::default(),
        Err(error) => return Err(endpoint_failure(error).with("group", request.group)),
    };
    Ok((remains.node, reply))
}
