//! Plans the membership changes that operators order: moving a replica, altering a keyspace's number of replicas,
//! rebalancing, cancelling a change, and letting a node leave.
//!
//! A plan lists the new *wanted* members of the affected groups: the nodes on which each should have replicas. Nothing
//! is written here. The module `requests` proposes the plan to group 0 (the metadata group), or shows it to the
//! operator as a dry run. The plan for a leave is only a forecast: the module `automatic` makes those moves.
//!
//! A group's *placement* is its record in group 0, with its wanted members and the *actual* members that it last
//! reported. After a forced recovery, or an upgrade from a version without placements, the record may be stale. It is
//! *confirmed* once the group has reported its members again.

use super::automatic::{
    fill_vacancies, group_members, must_move, system_members, undo_change, wanted_with,
    with_replaced,
};
use super::growth::is_growing;
use super::layout::{Constraint, Layout, Liveness};
use super::mirror::PlacementMirror;
use margay_raft::configuration::VOTERS_MAX;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::placement::{Placement, Wanted};
use margay_wire::admin::{Cause, ChangeRefusal, Members, NodeState};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of passive (non-voting) members of a group. The limit keeps the cluster map, which clients
/// download, small.
/// Test: `an_alteration_that_cannot_be_is_refused`.
const PASSIVE_MAX: usize = 7;
/// The maximum number of passes that a rebalancing makes over all groups. The last passes find very few moves.
const PASSES_MAX: usize = 6;

/// The groups that an order changes, each with its new wanted members, or the reason why the order is refused.
pub(super) type Plan = Result<Vec<(GroupId, Wanted)>, ChangeRefusal>;

/// Checks that a group can start a new change. Fails with `Busy` in two cases:
///
/// * The group's placement is not confirmed. The refusal then names `Cause::Survey`, the wait for the group's report.
/// * The group is in the middle of a change that recorded its cause in `undo`, and that cause is not `allowed_cause`.
fn require_not_busy(
    mirror: &PlacementMirror,
    placement: &Placement,
    allowed_cause: Option<&Cause>,
) -> Result<(), ChangeRefusal> {
    match &placement.wanted.undo {
        _ if !mirror.is_confirmed(placement) => Err(ChangeRefusal::Busy(Cause::Survey)),
        Some((cause, ..)) if Some(cause) != allowed_cause => {
            Err(ChangeRefusal::Busy(cause.clone()))
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks that a quorum is reachable both among the group's actual voters and among the voters in `after`.
fn require_quorum(
    placement: &Placement,
    layout: &Layout,
    after: &Members,
) -> Result<(), ChangeRefusal> {
    if layout.has_quorum(&placement.actual.members().voters) && layout.has_quorum(&after.voters) {
        return Ok(());
    }
    Err(ChangeRefusal::NoQuorum(placement.group))
}

/// Plans to move one replica of `group` to another node. The plan is empty if that move is already wanted or done.
pub(super) fn move_replica(
    mirror: &PlacementMirror,
    layout: &Layout,
    group: GroupId,
    from: NodeId,
    to: NodeId,
) -> Plan {
    let placement = mirror.get(group).ok_or(ChangeRefusal::NoSuchGroup(group))?;
    let members = &placement.wanted.members;
    if group == GroupId::SYSTEM {
        return Err(ChangeRefusal::SystemGroup);
    }
    if from == to {
        let text = "a replica cannot move to the node that has it";
        return Err(ChangeRefusal::Invalid(text.to_owned()));
    }
    match (members.has(from), members.has(to)) {
        _ if !mirror.is_confirmed(placement) => return Err(ChangeRefusal::Busy(Cause::Survey)),
        (false, true) => return Ok(Vec::new()),
        (false, false) => return Err(ChangeRefusal::NoReplica(group, from)),
        (true, true) => return Err(ChangeRefusal::HasReplica(group, to)),
        (true, false) => require_not_busy(mirror, placement, None)?,
    }
    match layout.state(to) {
        None | Some(NodeState::Gone) => return Err(ChangeRefusal::NoSuchNode(to)),
        Some(_) if !layout.is_reachable(to) => return Err(ChangeRefusal::Down(to)),
        Some(NodeState::Joining) => return Err(ChangeRefusal::Busy(Cause::Join(to))),
        Some(state) if state != NodeState::Active => return Err(ChangeRefusal::NotActive(to)),
        Some(_) => {}
    }
    if let Some(Constraint::Machine(name, version)) = layout.constraint(group, to) {
        return Err(ChangeRefusal::LacksMachine(to, name.clone(), *version));
    }
    if !layout.can_take(to, group) {
        return Err(ChangeRefusal::Full(to));
    }
    let after = with_replaced(members, from, Some(to));
    require_quorum(placement, layout, &after)?;
    let cause = Cause::Move(group);
    Ok(vec![(group, wanted_with(placement, after, Some(cause)))])
}

/// Plans to give the groups of a keyspace new numbers of voters (`replicas`) and of passive members. `None` leaves a
/// number unchanged.
pub(super) fn alter(
    mirror: &PlacementMirror,
    layout: &mut Layout,
    keyspace: &str,
    groups: &[GroupId],
    replicas: Option<u16>,
    passive: Option<u16>,
) -> Plan {
    if replicas.is_some_and(|it| !(1..=VOTERS_MAX).contains(&usize::from(it)))
        || passive.is_some_and(|it| usize::from(it) > PASSIVE_MAX)
    {
        return Err(ChangeRefusal::Invalid(format!(
            "a group has 1 to {VOTERS_MAX} replicas that vote, and 0 to {PASSIVE_MAX} passive ones"
        )));
    }
    let (cause, mut plan) = (Cause::Alter(keyspace.to_owned()), Vec::new());
    for placement in groups.iter().filter_map(|group| mirror.get(*group)) {
        let current = placement.wanted.counts;
        let counts = (replicas.unwrap_or(current.0), passive.unwrap_or(current.1));
        // A group may already be gaining voters automatically, under `Cause::Refill` (see `growth`). This order then
        // takes over that change, so that the operator can wait for it or cancel it.
        let is_growing = is_growing(placement);
        if counts == current && mirror.is_confirmed(placement) && !is_growing {
            continue;
        }
        let allowed_cause = if is_growing { &Cause::Refill } else { &cause };
        require_not_busy(mirror, placement, Some(allowed_cause))?;
        let after = resized(placement, layout, counts);
        if (after.voters.len(), after.passive.len()) != (counts.0.into(), counts.1.into()) {
            return Err(ChangeRefusal::NoNode(placement.group));
        }
        require_quorum(placement, layout, &after)?;
        layout.shift_members(placement.group, &placement.wanted.members, &after);
        let mut wanted = wanted_with(placement, after, Some(cause.clone()));
        wanted.counts = counts;
        wanted
            .undo
            .iter_mut()
            .for_each(|undo| undo.0 = cause.clone());
        plan.push((placement.group, wanted));
    }
    Ok(plan)
}

/// Returns the members that a group should have for the new `counts` of voters and passive members. The least suitable
/// members are dropped first.
///
/// To save copying a replica, a healthy surplus voter fills a vacancy among the passive members. Likewise, a healthy
/// surplus passive member fills a vacancy among the voters.
fn resized(placement: &Placement, layout: &Layout, counts: (u16, u16)) -> Members {
    let actual = placement.actual.members();
    let is_unsuitable = |node| layout.constraint(placement.group, node).is_some();
    let shrink = |nodes: &mut Vec<NodeId>, count: u16| {
        let mut spare = Vec::new();
        while nodes.len() > usize::from(count) {
            let worst = nodes.iter().copied().max_by_key(|node| {
                let is_draining = layout.state(*node) == Some(NodeState::Draining);
                let unfitness = (is_unsuitable(*node), layout.liveness(*node), is_draining);
                let badness = (must_move(placement, layout, *node), unfitness);
                let cost = layout.cost(*node, placement.group, nodes);
                (badness, !actual.has(*node), cost)
            });
            nodes.retain(|node| Some(*node) != worst);
            let is_fit =
                |it: &NodeId| layout.liveness(*it) == Liveness::Live && !is_unsuitable(*it);
            spare.extend(worst.filter(|it| is_fit(it) && !must_move(placement, layout, *it)));
        }
        spare
    };
    let mut members = placement.wanted.members.clone();
    let demoted = shrink(&mut members.voters, counts.0);
    let promoted = shrink(&mut members.passive, counts.1);
    members.voters.extend(promoted);
    members.voters.truncate(counts.0.into());
    members.passive.extend(demoted);
    members.passive.truncate(counts.1.into());
    fill_vacancies(placement, layout, members, counts)
}

/// Returns whether a rebalancing may change a group: its placement is confirmed, no change is in progress, and all its
/// wanted members are reachable.
pub(super) fn is_stable(mirror: &PlacementMirror, layout: &Layout, placement: &Placement) -> bool {
    let mut nodes = placement.wanted.members.nodes();
    mirror.is_confirmed(placement)
        && !placement.wanted.is_open
        && nodes.all(|node| layout.is_reachable(node))
}

/// Plans moves that spread the replicas over more zones, or that even out the load of the shards. A *shard* is one
/// core's share of a node's replicas. Group 0 is left alone, and so are the groups that fail `is_stable`.
pub(super) fn rebalance(mirror: &PlacementMirror, layout: &mut Layout) -> Vec<(GroupId, Wanted)> {
    let stable = mirror
        .user_groups()
        .filter(|it| is_stable(mirror, layout, it));
    let stable: Vec<&Placement> = stable.collect();
    let mut moved: BTreeMap<GroupId, Members> = BTreeMap::new();
    for _ in 0..PASSES_MAX {
        let mut is_balanced = true;
        for Placement { group, wanted, .. } in stable.iter().copied() {
            let before = moved.get(group).unwrap_or(&wanted.members);
            if let Some(after) = improve_by_one_move(layout, *group, before) {
                layout.shift_members(*group, before, &after);
                moved.insert(*group, after);
                is_balanced = false;
            }
        }
        if is_balanced {
            break;
        }
    }
    let plan = stable.into_iter().filter_map(|it| {
        let after = moved.remove(&it.group)?;
        let is_moved = after != it.wanted.members;
        is_moved.then(|| (it.group, wanted_with(it, after, Some(Cause::Rebalance))))
    });
    plan.collect()
}

/// Returns the group's members after moving one replica to a node where it costs less, or `None` if there is no such
/// move. The cost is higher in a zone that has other voters of the group, and on a loaded shard. The most costly
/// replica is tried first.
fn improve_by_one_move(layout: &Layout, group: GroupId, members: &Members) -> Option<Members> {
    let cost = |node| (layout.cost(node, group, &members.voters), node);
    let mut costs: Vec<_> = members.nodes().map(cost).collect();
    costs.sort_unstable();
    costs.into_iter().rev().find_map(|(cost, from)| {
        let mut others = members.voters.clone();
        others.retain(|other| *other != from);
        let to = layout.choose(group, members, &others)?;
        (layout.cost_if_added(to, group, &others) < cost)
            .then(|| with_replaced(members, from, Some(to)))
    })
}

/// Plans to cancel the change `cause`. Each group that has not finished that change returns to its earlier members.
/// Groups with an unconfirmed placement are skipped.
pub(super) fn cancel(mirror: &PlacementMirror, cause: &Cause) -> Plan {
    use Cause::{Alter, Leave, Move, Rebalance};
    if !matches!(cause, Move(_) | Alter(_) | Rebalance | Leave(_)) {
        return Err(ChangeRefusal::NotCancellable(cause.clone()));
    }
    let plan = mirror.user_groups().filter_map(|placement| {
        let (current, ..) = placement.wanted.undo.as_ref()?;
        let wanted =
            undo_change(placement).filter(|_| current == cause && mirror.is_confirmed(placement));
        Some((placement.group, wanted?))
    });
    Ok(plan.collect())
}

/// Plans the moves that let `node` leave the cluster. Refuses if, for example, the node is down, a group would lack a
/// reachable quorum, or no other node can take one of the replicas.
pub(super) fn leave(mirror: &PlacementMirror, layout: &mut Layout, node: NodeId) -> Plan {
    match layout.state(node) {
        None => return Err(ChangeRefusal::NoSuchNode(node)),
        Some(NodeState::Leaving | NodeState::Gone) => return Ok(Vec::new()),
        Some(_) if layout.liveness(node) >= Liveness::Down => {
            return Err(ChangeRefusal::Down(node));
        }
        Some(_) => layout.suppose_leaving(node),
    }
    // Refuse if no other node is active or draining.
    if layout.first_member_candidates().next().is_none() {
        return Err(ChangeRefusal::LastNode);
    }
    let mut plan = Vec::new();
    for placement in mirror.all().filter(|it| it.wanted.members.has(node)) {
        let (group, before) = (placement.group, &placement.wanted.members);
        let after = if group == GroupId::SYSTEM {
            let after = system_members(placement, layout, &BTreeSet::new());
            if after.voters.contains(&node) {
                return Err(ChangeRefusal::NoNode(group));
            }
            with_replaced(&after, node, None)
        } else {
            group_members(placement, layout)
        };
        require_quorum(placement, layout, &after)?;
        // Refuse if any leaving node would remain a member, not only `node`. Two leaving nodes may compete for the only
        // node that can take a replica.
        let is_leaving = |it: NodeId| layout.state(it) == Some(NodeState::Leaving);
        let loses_replica = after.nodes().count() < before.nodes().count();
        if group != GroupId::SYSTEM && (loses_replica || after.nodes().any(is_leaving)) {
            return Err(ChangeRefusal::NoNode(group));
        }
        layout.shift_members(group, before, &after);
        plan.push((group, wanted_with(placement, after, None)));
    }
    Ok(plan)
}

#[cfg(test)]
#[path = "orders_tests.rs"]
mod tests;
