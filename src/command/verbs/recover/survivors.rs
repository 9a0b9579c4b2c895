//! Collects the surviving replicas of groups, as the input of a forced recovery. Every reachable node is asked, because
//! the group may have no leader that could report on its members.

use super::nodes;
use super::steps::{Runner, ask_with_retries, old_rules_failure};
use crate::cluster::{endpoint_failure, in_parallel, require_known_group};
use margay_engine::admin::recovery::{GroupSurvivors, KeptEntryStatus, LostEntries};
use margay_engine::codes::Failure;
use margay_types::{GroupId, NodeId, Stamp};
use margay_wire::admin::{
    KeptRequest, RecoverStep, RecoveryAction, RecoveryAnswer, ReplicaCondition, ReplicaRecovered,
    Survivor,
};
use std::collections::BTreeMap;

/// The maximum number of groups that are queried or recovered in parallel.
pub(super) const GROUPS_AT_ONCE: usize = 16;

/// Collects the surviving replicas of a group, and checks that the group exists.
///
/// # Errors
/// Fails if [`collect`] fails, or if the group has no surviving replica and is missing from the cluster's list of
/// groups.
pub(super) fn collect_existing(
    group: GroupId,
    runner: &Runner<'_>,
) -> Result<GroupSurvivors, Failure> {
    let survivors = collect(group, runner)?;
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

/// Finds the *stuck* groups, which cannot continue without a forced recovery, and collects their surviving replicas.
/// Groups with a reachable leader are skipped.
///
/// # Errors
/// Fails if the groups cannot be listed, or if [`collect`] fails for a group.
pub(super) fn collect_stuck(runner: &Runner<'_>) -> Result<Vec<GroupSurvivors>, Failure> {
    let groups = nodes::groups(runner.nodes, runner.deadline())?.into_iter();
    let leaderless: Vec<GroupId> = groups.filter(|(_, led)| !led).map(|(id, _)| id).collect();
    let mut all_survivors = collect_each(&leaderless, runner)?;
    // Ignore leftover replicas of groups that group 0 (the metadata group) does not know.
    all_survivors.retain(|it| it.is_stuck() && !it.is_unknown());
    Ok(all_survivors)
}

/// Collects the surviving replicas of each of `groups`.
///
/// # Errors
/// Fails if [`collect_existing`] fails for any of the groups.
pub(super) fn collect_each(
    groups: &[GroupId],
    runner: &Runner<'_>,
) -> Result<Vec<GroupSurvivors>, Failure> {
    let chunks = groups.chunks(GROUPS_AT_ONCE);
    let all_survivors =
        chunks.flat_map(|it| in_parallel(it, |group| collect_existing(*group, runner)));
    all_survivors.collect()
}

/// Asks all reachable nodes for their replica of `group`. The result may contain no replica.
///
/// # Errors
/// Fails if the cluster's feature version (its *rules*) is too old for recoveries. Also fails if a node that was
/// reachable a moment ago cannot report its replica.
fn collect(group: GroupId, runner: &Runner<'_>) -> Result<GroupSurvivors, Failure> {
    let inspect = RecoveryAction::Step(RecoverStep::Look);
    let up: Vec<&String> = runner.nodes.up.values().collect();
    let answers = in_parallel(&up, |at| runner.ask(at, group, Stamp::default(), inspect));
    let mut replicas = Vec::new();
    for answer in answers {
        let answer = answer.map_err(|error| endpoint_failure(error).with("group", group))?;
        if let RecoveryAnswer::Step(ReplicaRecovered::RulesNeeded(rules)) = answer {
            return Err(old_rules_failure(rules));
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

/// Finds out which *kept entries* each replica has lost, and which other replicas still have them. A kept entry is a
/// log entry that the state machine retains as part of its state.
///
/// # Errors
/// Fails if a node that was reachable a moment ago does not answer.
fn lost_entries(
    group: GroupId,
    replicas: &[&Survivor],
    runner: &Runner<'_>,
) -> Result<LostEntries, Failure> {
    let mut sought = Vec::new();
    // A reply lists the entries that the replica has lost, and says which of the `sought` entries it has. Repeat until
    // `sought` includes every entry that is reported as lost.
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

/// Asks one replica about its kept entries. The status is empty if the replica is damaged, or if its node refuses the
/// request.
fn ask_replica(
    replica: &Survivor,
    request: &KeptRequest,
    runner: &Runner<'_>,
) -> Result<(NodeId, KeptEntryStatus), Failure> {
    let remains = &replica.remains;
    if remains.state == ReplicaCondition::Damaged {
        return Ok((remains.node, KeptEntryStatus::default()));
    }
    let address = runner
        .nodes
        .up
        .get(&remains.node)
        .map_or("", String::as_str);
    let reply = match ask_with_retries(address, request, runner.deadline()) {
        Ok(report) => KeptEntryStatus::from(report),
        // For example, the node's version is too old to have kept entries, or its replica has just been removed.
        Err(error) if error.refusal().is_some() => KeptEntryStatus::default(),
        Err(error) => return Err(endpoint_failure(error).with("group", request.group)),
    };
    Ok((remains.node, reply))
}
