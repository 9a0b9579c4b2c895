//! Plans the membership changes that the cluster makes by itself when nodes join, leave or die.
//!
//! Group 0 (the metadata or *system* group) stores a `Placement` for each group. The file uses these terms:
//!
//! * The *wanted* members are the nodes on which the group should have replicas.
//! * The *actual* members are those that the group last reported.
//! * Members are voters or *passive* (non-voting). `counts` is the pair (desired voters, desired passive members).
//! * A change is *open* until the group reports that it has the wanted members.
//! * A *forced recovery* restarts a group that has lost its quorum, and may lose recent changes. A `Ballot` identifies
//!   such a recovery.
//! * A placement is *confirmed* if its wanted members are known to be newer than the last forced recovery of group 0,
//!   and than that of the group itself. `Wanted::made_for` records the two ballots for this comparison.
//! * A *step* is a message that asks a group to change its members.
//!
//! The functions here only compute new wanted members. The leader of group 0 writes them, and `step_queue` then sends
//! the steps.

use super::layout::{Layout, Liveness};
use super::mirror::PlacementMirror;
use super::step_queue::StepQueue;
use margay_types::{Ballot, GroupId, NodeId};
use margay_wire::admin::placement::{Actual, Placement, Wanted};
use margay_wire::admin::{Cause, Members, NodeState};
use std::collections::BTreeSet;

/// The usual maximum number of voters in group 0. More voters would make the group slower, and hardly safer.
const SYSTEM_VOTERS: u16 = 5;

/// Returns the maximum number of voters in group 0. A cluster that was formed with more than `SYSTEM_VOTERS` nodes
/// keeps that many voters.
pub(super) fn system_voters_max(founder_count: u16) -> u16 {
    founder_count.max(SYSTEM_VOTERS)
}

/// Returns a confirmed `Wanted` record whose members are the group's actual members. Learners that pass `is_member`
/// fill any vacancies among the voters. Used when the stored record (`known`) may be out of date. The counts are raised
/// if necessary and never lowered, so the group loses no voter and no passive member as a result.
///
/// `ballot` identifies the last forced recovery of group 0.
pub(super) fn adopt_actual(
    known: &Wanted,
    actual: &Actual,
    ballot: Ballot,
    is_member: impl Fn(NodeId) -> bool,
) -> Wanted {
    let mut members = actual.members();
    for learner in &actual.learners {
        let has_vacancy = members.voters.len() < usize::from(known.counts.0);
        if has_vacancy && is_member(*learner) && !members.voters.contains(learner) {
            members.voters.push(*learner);
        }
    }
    let count = |nodes: &[NodeId]| u16::try_from(nodes.len()).unwrap_or(u16::MAX);
    let mut wanted = known.clone();
    wanted.members = Members::new(members.voters, members.passive);
    wanted.counts.0 = known.counts.0.max(count(&wanted.members.voters));
    wanted.counts.1 = known.counts.1.max(count(&wanted.members.passive));
    wanted.renew.retain(|node| wanted.members.has(*node));
    wanted.made_for = Some((ballot, actual.rank().0));
    // The group may still be following a step from before a forced recovery. In that case, open the change: this causes
    // a new step, which supersedes the old one.
    wanted.is_open = known.is_open || known.made_for.is_some() || ballot != Ballot::default();
    wanted.undo = None;
    wanted
}

/// Returns the group's `Wanted` record with `members` as an open change. With a `cause`, the record also remembers the
/// earlier members, so that the change can be undone. If it already remembers some, those are kept.
pub(super) fn wanted_with(placement: &Placement, members: Members, cause: Option<Cause>) -> Wanted {
    let mut wanted = placement.wanted.clone();
    if let Some(cause) = cause {
        let before = (cause, wanted.members.clone(), wanted.counts);
        wanted.undo.get_or_insert(before);
    }
    // `renew` lists the nodes whose replica was lost with their data directory. An actual member stays listed even if
    // it is no longer wanted, because it may become wanted again.
    let is_actual = |node: NodeId| placement.actual.nodes().any(|it| it == node);
    wanted
        .renew
        .retain(|node| members.has(*node) || is_actual(*node));
    (wanted.members, wanted.is_open) = (members, true);
    wanted
}

/// Returns a `Wanted` record that restores the members and counts from before the current change. Returns `None` if no
/// change can be undone.
pub(super) fn undo_change(placement: &Placement) -> Option<Wanted> {
    let (_, members, counts) = placement.wanted.undo.as_ref()?;
    let mut wanted = wanted_with(placement, members.clone(), None);
    (wanted.counts, wanted.undo) = (*counts, None);
    Some(wanted)
}

/// Returns whether the members that the group last reported differ from the wanted members.
pub(super) fn actual_differs(placement: &Placement) -> bool {
    let (wanted, actual) = (&placement.wanted.members, &placement.actual);
    actual.members() != *wanted || actual.learners.iter().any(|it| !wanted.has(*it))
}

/// Returns the groups that need a change of members, each with its new record. Updates `layout` to count the new
/// members. Skips unconfirmed placements.
///
/// A group needs a change if its wanted members must change. It also needs one if no change is open, yet its actual
/// members differ from the wanted ones.
pub(super) fn plan_all(
    mirror: &PlacementMirror,
    layout: &mut Layout,
    steps: &StepQueue,
) -> Vec<(GroupId, Wanted)> {
    let mut changes = Vec::new();
    for placement in mirror.all().filter(|it| mirror.is_confirmed(it)) {
        let (group, before) = (placement.group, &placement.wanted.members);
        // If the operator has cancelled a node's leave, undo the move that it caused in this group.
        if let Some((Cause::Leave(node), ..)) = placement.wanted.undo
            && matches!(
                layout.state(node),
                Some(NodeState::Active | NodeState::Draining)
            )
            && let Some(wanted) = undo_change(placement)
        {
            layout.shift_members(group, before, &wanted.members);
            changes.push((group, wanted));
            continue;
        }
        let (after, leaving) = if group == GroupId::SYSTEM {
            let busy = busy_nodes(mirror, steps);
            (system_members(placement, layout, &busy), None)
        } else {
            let after = group_members(placement, layout);
            let is_leaving = |node: &NodeId| layout.state(*node) == Some(NodeState::Leaving);
            let leaving = before.nodes().filter(is_leaving).find(|it| !after.has(*it));
            (after, leaving)
        };
        if after != *before || (!placement.wanted.is_open && actual_differs(placement)) {
            layout.shift_members(group, before, &after);
            changes.push((
                group,
                wanted_with(placement, after, leaving.map(Cause::Leave)),
            ));
        }
    }
    changes
}

/// Returns the nodes that may have a replica of any group other than group 0. Returns all nodes while an unconfirmed
/// group is still expected to report its members, because its replicas could be anywhere.
pub(super) fn busy_nodes(mirror: &PlacementMirror, steps: &StepQueue) -> BTreeSet<NodeId> {
    let mut nodes = BTreeSet::new();
    let mut is_unknown = false;
    for placement in mirror.user_groups() {
        nodes.extend(placement.wanted.members.nodes());
        nodes.extend(placement.actual.nodes());
        is_unknown |= !mirror.is_confirmed(placement) && steps.obstacle(placement.group).is_none();
    }
    let all = mirror.rows().iter().map(|row| row.node);
    nodes.extend(all.filter(|_| is_unknown));
    nodes
}

/// Returns whether the group should move its wanted replica away from `node`.
///
/// The replica must always move if the node is leaving or dead. A *tentative* replica must also move if the node is
/// `Away` (down for a while), or if a `Constraint` excludes the node from this group. A replica is tentative until its
/// node is an actual member, unless the group's change is a `Move` that an operator ordered.
pub(super) fn must_move(placement: &Placement, layout: &Layout, node: NodeId) -> bool {
    let undo = placement.wanted.undo.as_ref();
    let is_ordered_move = undo.is_some_and(|(cause, ..)| matches!(cause, Cause::Move(_)));
    let is_tentative = || !is_ordered_move && !placement.actual.members().has(node);
    layout.state(node) == Some(NodeState::Leaving)
        || (layout.constraint(placement.group, node).is_some() && is_tentative())
        || match layout.liveness(node) {
            Liveness::Dead => true,
            Liveness::Away => is_tentative(),
            Liveness::Live | Liveness::Full | Liveness::Down => false,
        }
}

/// Chooses a node outside `taken` for one more replica. Prefers a node that already has a replica of the group, because
/// no data has to be copied there. Otherwise it prefers a node that shares no zone (failure domain) with `others`.
pub(super) fn choose_target(
    placement: &Placement,
    layout: &Layout,
    taken: &Members,
    others: &[NodeId],
) -> Option<NodeId> {
    let mut known = placement.actual.nodes();
    let known = known.find(|node| !taken.has(*node) && layout.can_take(*node, placement.group));
    known.or_else(|| layout.choose(placement.group, taken, others))
}

/// Returns the members that a group other than group 0 should have. Changes nothing if the group has no reachable
/// quorum.
///
/// In general, a replica stays wanted on its node until another node can take it. Free nodes may be scarce, so they are
/// assigned in this order:
///
/// 1. To replace voters that must move and are dead or not yet created.
/// 2. To add missing voters.
/// 3. To replace the other members that must move, such as a working replica on a leaving node.
/// 4. To add missing passive members.
pub(super) fn group_members(placement: &Placement, layout: &Layout) -> Members {
    let (wanted, actual) = (&placement.wanted, placement.actual.members());
    let mut members = wanted.members.clone();
    if !layout.has_quorum(&actual.voters) {
        return members;
    }
    let to_move = wanted.members.nodes();
    let to_move = to_move.filter(|node| must_move(placement, layout, *node));
    let (lost, working): (Vec<_>, Vec<_>) = to_move.partition(|node| {
        let works = actual.has(*node) && layout.liveness(*node) != Liveness::Dead;
        wanted.members.voters.contains(node) && !works
    });
    for node in lost {
        members = with_substitute(placement, layout, members, node);
    }
    while members.voters.len() < usize::from(wanted.counts.0)
        && let new = choose_target(placement, layout, &members, &members.voters)
        && let Some(node) = new.or_else(|| substitute_voter(placement, layout, &members))
    {
        members.voters.push(node);
        members.passive.retain(|it| *it != node);
    }
    for node in working {
        members = with_substitute(placement, layout, members, node);
    }
    fill_vacancies(placement, layout, members, wanted.counts)
}

/// Returns `members` with another node in place of `node`. If no substitute is found, `node` usually stays.
fn with_substitute(
    placement: &Placement,
    layout: &Layout,
    members: Members,
    node: NodeId,
) -> Members {
    let mut others = members.voters.clone();
    others.retain(|other| *other != node);
    let is_dead_voter = members.voters.contains(&node) && layout.liveness(node) == Liveness::Dead;
    let new = choose_target(placement, layout, &members, &others)
        .or_else(|| substitute_voter(placement, layout, &members).filter(|_| is_dead_voter));
    // Drop the node even without a substitute if it has no replica yet and will never accept one. Otherwise the group
    // would wait for the replica, and a leaving node would wait for the group.
    let accepts_no_replica = layout.is_gone(node) || layout.state(node) == Some(NodeState::Leaving);
    let is_unfillable = accepts_no_replica && !placement.actual.members().has(node);
    match new.is_some() || (is_unfillable && !others.is_empty()) {
        true => with_replaced(&members, node, new),
        false => members,
    }
}

/// Returns an actual member that can fill a vacancy among the voters, for use when no node can take a new replica.
/// Prefers a voter that was about to be removed to a passive member.
fn substitute_voter(placement: &Placement, layout: &Layout, members: &Members) -> Option<NodeId> {
    let actual = placement.actual.members();
    actual.nodes().find(|node| {
        !members.voters.contains(node)
            && !placement.wanted.renew.contains(node)
            && layout.is_reachable(*node)
            && layout.constraint(placement.group, *node).is_none()
    })
}

/// Returns `members` with `new` in the role of `old`. If `new` is `None`, `old` is only removed.
pub(super) fn with_replaced(members: &Members, old: NodeId, new: Option<NodeId>) -> Members {
    let replace = |nodes: &[NodeId]| {
        let replace = |node: &NodeId| if *node == old { new } else { Some(*node) };
        nodes.iter().filter_map(replace).collect()
    };
    Members::new(replace(&members.voters), replace(&members.passive))
}

/// Adds voters and passive members until `counts` is reached, or until no node can take another replica.
pub(super) fn fill_vacancies(
    placement: &Placement,
    layout: &Layout,
    mut members: Members,
    counts: (u16, u16),
) -> Members {
    while members.voters.len() < usize::from(counts.0)
        && let Some(node) = choose_target(placement, layout, &members, &members.voters)
    {
        members.voters.push(node);
    }
    while members.passive.len() < usize::from(counts.1)
        && let all = members.nodes().collect::<Vec<_>>()
        && let Some(node) = choose_target(placement, layout, &members, &all)
    {
        members.passive.push(node);
    }
    Members::new(members.voters, members.passive)
}

/// Returns the members that group 0 should have. Each node is meant to be a member, but only some vote.
///
/// * A new node begins as a passive member, once it is reachable.
/// * A leaving node gives up its vote when it is no longer in `busy`, the set of nodes that may still have replicas of
///   other groups.
/// * A dead voter is replaced if another node can vote. A live voter is replaced if that spreads the voters better over
///   the zones.
/// * Finally, voters become passive if that lets the group survive the loss of any one zone.
pub(super) fn system_members(
    system: &Placement,
    layout: &Layout,
    busy: &BTreeSet<NodeId>,
) -> Members {
    let (wanted, actual) = (&system.wanted.members, system.actual.members());
    let mut all: Vec<NodeId> = wanted.nodes().collect();
    let new = layout.nodes().filter(|(node, state)| {
        *state != NodeState::Leaving && layout.is_reachable(*node) && !wanted.has(*node)
    });
    all.extend(new.map(|(node, _)| node));
    all.retain(|node| !layout.is_gone(*node));
    let mut voters = wanted.voters.clone();
    voters.retain(|node| {
        let has_drained = layout.state(*node) == Some(NodeState::Leaving) && !busy.contains(node);
        let is_missing = !actual.voters.contains(node) && layout.liveness(*node) >= Liveness::Away;
        !layout.is_gone(*node) && !has_drained && !is_missing
    });
    let candidate = |voters: &[NodeId], others: &[NodeId]| {
        let can_vote = |node: &NodeId| {
            let is_active = layout.state(*node) == Some(NodeState::Active);
            is_active && layout.is_reachable(*node) && actual.has(*node) && !voters.contains(node)
        };
        let eligible = all.iter().copied().filter(can_vote);
        eligible.min_by_key(|node| (layout.same_zone_count(*node, others), *node))
    };
    while voters.len() < usize::from(system.wanted.counts.0)
        && let Some(node) = candidate(&voters, &voters)
    {
        voters.push(node);
    }
    for at in (0..voters.len()).rev() {
        let mut others = voters.clone();
        let old = others.remove(at);
        let is_better = |new: &NodeId| {
            layout.liveness(old) == Liveness::Dead
                || layout.same_zone_count(*new, &others) < layout.same_zone_count(old, &others)
        };
        voters[at] = candidate(&voters, &others).filter(is_better).unwrap_or(old);
    }
    if voters.is_empty() {
        return wanted.clone();
    }
    Members::new(
        zone_tolerant_subset(layout, &voters, wanted, &actual).unwrap_or(voters),
        all,
    )
}

/// Returns the largest subset of `voters` that keeps a majority after the loss of any one zone, or `None` if there is
/// no such subset.
///
/// Removes one voter at a time from the most crowded zone, unreachable voters first. Keeping a wanted voter has
/// priority over keeping an actual voter. The actual voters lag behind the wanted ones, so the opposite priority would
/// undo a change that is in progress.
fn zone_tolerant_subset(
    layout: &Layout,
    voters: &[NodeId],
    wanted: &Members,
    actual: &Members,
) -> Option<Vec<NodeId>> {
    let mut voters = voters.to_vec();
    loop {
        let in_zone = |node: NodeId| layout.same_zone_count(node, &voters) + 1;
        let removal_rank = |node: &NodeId| {
            (
                in_zone(*node),
                !layout.is_reachable(*node),
                // A node that is out of space cannot become a voter, so remove it early unless it already votes.
                layout.liveness(*node) == Liveness::Full && !actual.voters.contains(node),
                !wanted.voters.contains(node),
                !actual.voters.contains(node),
                *node,
            )
        };
        let to_remove = voters.iter().copied().max_by_key(removal_rank)?;
        if 2 * in_zone(to_remove) < voters.len() {
            return Some(voters);
        }
        voters.retain(|it| *it != to_remove);
    }
}

#[cfg(test)]
#[path = "automatic_tests.rs"]
mod tests;
