//! Lists the membership changes that are in progress, and explains why any of them is stuck. `margay change list` and
//! `margay health` show the result.
//!
//! A change has no record of its own. It is derived from the list of nodes and the *placements*, which group 0 (the
//! metadata group) stores. A placement holds a group's *wanted* members, which it should have, and the *actual* members
//! that it last reported.
//!
//! A change is identified by its `Cause`, such as the leave of one node, and can involve many groups. Two causes need
//! an explanation:
//!
//! * `Refill`: groups get members that they lack, or return to their earlier members after a cancelled change.
//! * `Survey`: group 0 asks the groups for their members, after an upgrade or a forced recovery. Until a group has
//!   answered, its placement is not *confirmed*.

use super::automatic::{actual_differs, busy_nodes, group_members, system_members};
use super::growth;
use super::layout::{Constraint, Layout, Liveness};
use super::mirror::PlacementMirror;
use super::room::Room;
use super::step_queue::StepQueue;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::placement::Placement;
use margay_wire::admin::{Cause, Change, Members, NodeState, Obstacle};
use std::collections::BTreeMap;

/// Returns all changes that are in progress, including those that the leader of group 0 is about to plan.
pub(super) fn changes(mirror: &PlacementMirror, layout: &Layout, steps: &StepQueue) -> Vec<Change> {
    let mut by_cause: BTreeMap<Cause, Change> = BTreeMap::new();
    let mut add_group = |cause: Cause, group: GroupId, obstacle: Option<Obstacle>| {
        let change = by_cause.entry(cause.clone());
        let change = change.or_insert_with(|| Change::new(cause));
        change.left_count += 1;
        if let Some((done_bytes, left_bytes)) = steps.filling(group) {
            change.filling_count += 1;
            change.done_bytes += done_bytes;
            change.left_bytes += left_bytes;
        }
        if let Some(obstacle) = obstacle {
            change.stuck_count += 1;
            if matches!(change.stuck, None | Some((_, Obstacle::NoNode))) {
                change.stuck = Some((group, obstacle));
            }
        }
    };
    let unlimited = layout.clone().with_room(Room::default());
    for placement in mirror.user_groups() {
        let mut causes = causes(mirror, layout, placement);
        if let Some(obstacle) = room_obstacle(mirror, layout, &unlimited, placement) {
            causes.retain(|it| *it != Cause::Refill);
            add_group(Cause::Refill, placement.group, Some(obstacle));
        }
        for cause in causes {
            let obstacle = obstacle(mirror, layout, placement, &cause);
            let obstacle = obstacle.or_else(|| steps.obstacle(placement.group).cloned());
            add_group(cause, placement.group, obstacle);
        }
    }
    let (mut stuck_joins, mut unblocked_leaves) = (Vec::new(), Vec::new());
    for (cause, node) in group_0_causes(mirror, layout, steps) {
        let down = node
            .filter(|it| !layout.is_reachable(*it))
            .map(Obstacle::Down);
        let obstacle = down.or_else(|| steps.obstacle(GroupId::SYSTEM).cloned());
        if obstacle.is_none() && matches!(cause, Cause::Leave(_)) {
            unblocked_leaves.push(cause.clone());
        }
        if node.is_some_and(|it| layout.state(it) == Some(NodeState::Joining)) {
            stuck_joins.extend(obstacle.clone().map(|it| (cause.clone(), it)));
        }
        add_group(cause, GroupId::SYSTEM, obstacle);
    }
    // A joining or replacement node gets its replica of group 0 before any other replica. If group 0 is stuck, count
    // all groups of the change as stuck.
    for (cause, obstacle) in stuck_joins {
        by_cause.entry(cause).and_modify(|it| {
            it.stuck_count = it.left_count;
            it.stuck = Some((GroupId::SYSTEM, obstacle));
        });
    }
    // A leaving node gives up its replica of group 0 last. If all other groups of the change are stuck, count group 0
    // as stuck too.
    for cause in unblocked_leaves {
        let change = by_cause
            .get_mut(&cause)
            .filter(|it| it.stuck.is_some() && it.stuck_count + 1 == it.left_count);
        change.into_iter().for_each(|it| it.stuck_count += 1);
    }
    by_cause.into_values().collect()
}

/// Returns the causes for which the members of group 0 are changing. A cause is paired with a node if the change can
/// proceed only while that node is reachable.
fn group_0_causes(
    mirror: &PlacementMirror,
    layout: &Layout,
    steps: &StepQueue,
) -> Vec<(Cause, Option<NodeId>)> {
    let Some(system) = mirror.get(GroupId::SYSTEM) else {
        return Vec::new();
    };
    let cause_of = |(node, state)| {
        let mut rows = mirror.rows().iter();
        let is_new = !rows.any(|row| row.node == node && row.is_gone());
        let needs_new_replica = system.wanted.renew.contains(&node);
        Some(match state {
            NodeState::Joining if is_new => (Cause::Join(node), Some(node)),
            NodeState::Joining => (Cause::Replace(node), Some(node)),
            NodeState::Leaving => (Cause::Leave(node), Some(node)),
            NodeState::Gone if system.actual.nodes().any(|it| it == node) => {
                (Cause::Remove(node), None)
            }
            _ if needs_new_replica => (Cause::Replace(node), Some(node)),
            NodeState::Active | NodeState::Draining | NodeState::Gone | _ => return None,
        })
    };
    let mut causes: Vec<_> = layout.nodes().filter_map(cause_of).collect();
    let next = system_members(system, layout, &busy_nodes(mirror, steps));
    let actual = system.actual.members();
    let gains_voter = next.voters.iter().any(|it| !actual.voters.contains(it));
    if gains_voter || (causes.is_empty() && (system.wanted.is_open || next != actual)) {
        causes.push((Cause::Refill, None));
    }
    causes
}

/// Returns whether `members` has fewer voters than `counts.0`, or fewer passive (non-voting) members than `counts.1`.
fn lacks_members(members: &Members, counts: (u16, u16)) -> bool {
    members.voters.len() < counts.0.into() || members.passive.len() < counts.1.into()
}

/// Returns whether a group with a confirmed placement has fewer voters than it should have. A voter counts as missing
/// if its node has been taken out of the cluster.
///
/// While a change raises the wanted number of voters, the comparison uses the number from before that change.
pub(super) fn lacks_voter(mirror: &PlacementMirror, placement: &Placement) -> bool {
    let wanted = &placement.wanted;
    let earlier_count = wanted.undo.as_ref().map_or(u16::MAX, |(.., it)| it.0);
    let is_in_cluster = |node: NodeId| {
        mirror
            .rows()
            .iter()
            .any(|it| it.node == node && !it.is_gone())
    };
    let voters = placement
        .actual
        .voters
        .iter()
        .filter(|it| is_in_cluster(it.1));
    mirror.is_confirmed(placement) && voters.count() < wanted.counts.0.min(earlier_count).into()
}

/// Returns whether a node has been taken out of the cluster. Such a node can still be a wanted member of a group, if no
/// other node can take over its replica.
fn is_gone(layout: &Layout, node: NodeId) -> bool {
    layout.state(node) == Some(NodeState::Gone)
}

/// Returns the causes of the changes that a group has not finished.
fn causes(mirror: &PlacementMirror, layout: &Layout, placement: &Placement) -> Vec<Cause> {
    let wanted = &placement.wanted;
    let renewed = wanted.renew.iter().filter(|it| !is_gone(layout, **it));
    let mut causes: Vec<Cause> = renewed.copied().map(Cause::Replace).collect();
    causes.extend(wanted.undo.iter().map(|(cause, ..)| cause.clone()));
    for node in wanted.members.nodes().chain(placement.actual.nodes()) {
        let is_dead = layout.liveness(node) == Liveness::Dead;
        causes.extend(match layout.state(node) {
            Some(NodeState::Leaving) => Some(Cause::Leave(node)),
            Some(NodeState::Gone) => Some(Cause::Remove(node)),
            Some(_) | None => (is_dead && !wanted.members.has(node)).then_some(Cause::Dead(node)),
        });
    }
    if !mirror.is_confirmed(placement) {
        causes.push(Cause::Survey);
    } else if lacks_members(&wanted.members, wanted.counts)
        || growth::next_growth(mirror, layout, placement).is_some()
        || (causes.is_empty() && (wanted.is_open || actual_differs(placement)))
    {
        causes.push(Cause::Refill);
    }
    causes.sort_unstable();
    causes.dedup();
    causes
}

/// Returns the obstacle, if any, that would keep the group from changing its members if it were asked now. Examples are
/// a lost quorum, and a new voter whose node is down or full.
pub(super) fn step_obstacle(layout: &Layout, placement: &Placement) -> Option<Obstacle> {
    let (wanted, actual) = (&placement.wanted, placement.actual.members());
    if !layout.has_quorum(&actual.voters) {
        return Some(Obstacle::NoQuorum);
    }
    let new = wanted.members.voters.iter().filter(|it| !actual.has(**it));
    let mut needed = new.copied().chain(wanted.renewed());
    if let Some(node) = needed.find(|it| !layout.is_reachable(*it)) {
        return Some(Obstacle::Down(node));
    }
    let voters = wanted.members.voters.iter();
    let mut future_voters = voters.filter(|it| !actual.voters.contains(it));
    let is_full = |node: &&NodeId| layout.liveness(**node) == Liveness::Full;
    if let Some(node) = future_voters.clone().find(is_full) {
        return Some(Obstacle::Held(format!("node {node} has no room")));
    }
    let (node, constraint) =
        future_voters.find_map(|it| Some((it, layout.constraint(placement.group, *it)?)))?;
    Some(Obstacle::Held(match constraint {
        Constraint::Machine(name, version) => {
            format!("the binary of node {node} lacks version {version} of machine {name}")
        }
        Constraint::Slot => format!(
            "a shard of node {node} can hold no more groups; those that have moved away from it still count"
        ),
    }))
}

/// Returns why a group cannot finish the change `cause`, as far as that is visible without asking the group.
fn obstacle(
    mirror: &PlacementMirror,
    layout: &Layout,
    placement: &Placement,
    cause: &Cause,
) -> Option<Obstacle> {
    if !mirror.is_confirmed(placement) {
        return None;
    }
    // A replica that takes the place of a lost one on the same node cannot be withdrawn, so it waits for room.
    let lacks_room = |node| {
        let resource = layout
            .room()
            .exhausted_resource(placement.group, node)?
            .name();
        Some(Obstacle::Held(format!(
            "node {node} lacks the {resource} for its new replica"
        )))
    };
    let obstacle = step_obstacle(layout, placement);
    obstacle
        .filter(|it| !matches!(it, Obstacle::Down(node) if is_gone(layout, *node)))
        .or_else(|| placement.wanted.renewed().find_map(lacks_room))
        .or_else(|| {
            let lacks_node = if let Cause::Leave(node) | Cause::Remove(node) = cause {
                group_members(placement, layout).has(*node)
            } else {
                let is_short = |next: &Members| lacks_members(next, placement.wanted.counts);
                *cause == Cause::Refill
                    && !placement.wanted.is_open
                    && group_members(placement, layout) == placement.wanted.members
                    && is_short(&placement.wanted.members)
            };
            lacks_node.then_some(Obstacle::NoNode)
        })
}

/// Returns an obstacle if the group would get a new replica in the layout `unlimited`, but gets none in `layout`,
/// because the nodes lack room.
fn room_obstacle(
    mirror: &PlacementMirror,
    layout: &Layout,
    unlimited: &Layout,
    placement: &Placement,
) -> Option<Obstacle> {
    if placement.wanted.is_open || !mirror.is_confirmed(placement) {
        return None;
    }
    let new_nodes = |layout: &Layout| {
        let grown = growth::next_growth(mirror, layout, placement)
            .unwrap_or_default()
            .1;
        let mut nodes: Vec<NodeId> = group_members(placement, layout).nodes().collect();
        nodes.extend(grown.nodes());
        nodes.retain(|it| !placement.wanted.members.has(*it));
        nodes
    };
    let shortage = |node| Some((node, layout.room().shortage(placement.group, node)?));
    let (node, (resource, needed_bytes, free_bytes)) =
        new_nodes(unlimited).into_iter().find_map(shortage)?;
    new_nodes(layout).is_empty().then(|| {
        Obstacle::Held(format!(
            "node {node} has no room for a replica: that would need about {} MiB of {}, and {} MiB are free",
            needed_bytes.div_ceil(1 << 20),
            resource.name(),
            free_bytes >> 20
        ))
    })
}
