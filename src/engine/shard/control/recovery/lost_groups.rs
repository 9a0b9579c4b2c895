//! Restarts groups that have lost all their replicas. This is part of a *forced recovery*, with which an operator lets
//! a cluster continue after a loss of quorum.
//!
//! The operator gives up the group's data, so that the rest of its keyspace (a set of groups) stays usable. The group
//! restarts empty on one node, and the restart is added to its *history* (its list of forced recoveries). Group 0, the
//! metadata group, then adds the other replicas.
//!
//! If group 0 itself has lost the entries that created groups, `skip_group_ids` keeps their ids from being reused.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::control::SystemGroup;
use crate::shard::control::recovery::promised_ballot::PromisedBallot;
use crate::shard::parts::{Environment, Requester};
use crate::shard::stored::NewReplica;
use margay_machine::Settings;
use margay_types::{GroupId, History, Index};
use margay_wire::admin::placement::PlacementsRead;
use margay_wire::admin::system::{Creations, InitialSettings};
use margay_wire::admin::{GroupsCountOn, RecoveryAnswer, RecoveryRestart};
use margay_wire::refusal::Refusal;

/// Plans the restart of the lost group `id` on this node, and returns the description of its new, empty replica. `run`
/// identifies the operator's recovery attempt. Returns `Ok(Err(answer))` if the group cannot restart, for example
/// because an attempt with a higher number (ballot) has taken over.
pub(crate) fn plan_restart<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    promise: &mut PromisedBallot,
    RecoveryRestart(run, id): RecoveryRestart,
) -> Result<Result<NewReplica, RecoveryAnswer>, Refusal> {
    if let Some(greater) = promise.observe_run(system.context, run)? {
        return Ok(Err(RecoveryAnswer::Outvoted(greater)));
    }
    let creations = system.ask(&Creations { above: Index::ZERO })?.creations;
    let creation = creations.into_iter().find(|creation| creation.group == id);
    let creation = creation.ok_or(Refusal::UnknownGroup)?;
    let Some(history) = reported_history(system, id)?.and(run.ballot, Index::ZERO) else {
        return Ok(Err(RecoveryAnswer::HistoryFull));
    };
    let stamp = system.context.inventory.stamp_of(id);
    if !system.context.inventory.has_census() {
        let retry_after_ms = NOT_READY_RETRY_MS;
        return Err(Refusal::NotReady { retry_after_ms });
    }
    let (node, incarnation) = (system.context.node, system.context.facts.incarnation);
    let recoveries = u32::try_from(history.recoveries().len()).unwrap_or(u32::MAX);
    let mut new_replica = NewReplica::of_restart(&creation, node, incarnation, history);
    new_replica.stamp(stamp);
    let keyspace = creation.keyspace;
    let settings = system.ask(&InitialSettings { keyspace })?;
    // The group's log indexes start over, but its serial numbers, such as fencing tokens, must keep growing. The high
    // part of those numbers is the *era*, so raise it. Add two for each known recovery: one for that recovery, and one
    // in case the group had another that it never reported to group 0.
    let initial = settings.as_deref().and_then(Settings::decode);
    let in_new_era =
        initial.map(|it| it.encode_in_era(it.era().saturating_add(recoveries.saturating_mul(2))));
    new_replica.set_settings(&in_new_era.or(settings));
    Ok(Ok(new_replica))
}

/// Returns the history that a group last reported to group 0.
fn reported_history<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    id: GroupId,
) -> Result<History, Refusal> {
    let mut placements = system.ask(&PlacementsRead::of(vec![id]))?.placements;
    let placement = placements.pop().ok_or(Refusal::UnknownGroup)?;
    Ok(placement.actual.revision.history)
}

/// Proposes that group 0 skip some group ids. Used after a forced recovery of group 0, because the entries that were
/// lost may have assigned those ids.
pub(crate) fn skip_group_ids<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    to: Requester,
    request: GroupsCountOn,
) -> Result<(), Refusal> {
    system.require_leader()?;
    if request.0 != system.context.cluster {
        return Err(Refusal::BadRequest);
    }
    system.propose(Some(to), &request)
}
