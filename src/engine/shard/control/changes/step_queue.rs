//! Schedules the *steps* that the leader of group 0 (the metadata group) sends to the leader of each group, group 0
//! included. A step is a message that asks a group to change to its *wanted* members, and to report its progress. A
//! *query step* only asks for a report of the current members.
//!
//! New replicas must be *filled*, which means copying the group's data to them. Changing all groups at once would
//! overload the nodes, so this queue limits the number of parallel steps for each node.
//!
//! A group first *waits* in the queue of one node. Its step becomes *active* when the limits allow it, and ends when
//! the group is done. A group that makes no progress for five seconds is *stuck*. It returns to the end of the queue,
//! so that it does not block other groups.
//!
//! One step is enough for a group's leader to carry out the whole change. An active step is still repeated: the message
//! may be lost, the leader may change, and each answer reports the progress.

use super::PlacementDriver;
use super::layout::Layout;
use super::listing::step_obstacle;
use super::mirror::PlacementMirror;
use crate::shard::parts::Environment;
use crate::shard::replica::ShardContext;
use margay_types::{GroupId, Index, NodeId, Revision};
use margay_wire::admin::placement::Placement;
use margay_wire::admin::{NodeState, Obstacle};
use margay_wire::peer::{Hold, Report, Step, Wishes};
use std::collections::{BTreeMap, VecDeque};

/// The maximum number of active steps that put load on one node (see `loaded_nodes`). Further groups wait. The step of
/// group 0 is exempt from the limits per node.
/// Test: `each_node_has_a_bounded_number_of_steps`.
pub(super) const STEPS_PER_NODE_MAX: usize = 64;
/// The maximum number of steps that start for one node in one call of `StepQueue::start`. `LEFT_BYTES_PER_SHARD_MAX`
/// does not restrain new steps, because the sizes of their replicas are not known yet.
const STARTS_PER_NODE_MAX: usize = 16;
/// The maximum number of active query steps in the whole cluster. They need a limit of their own, because a repeated
/// query step may go to all nodes.
/// Test: `active_query_steps_are_bounded`.
const QUERY_STEPS_MAX: usize = 256;
/// The limit on the bytes that a node's active steps still have to copy, for each shard of the node. No further step
/// starts for a node that has reached its limit. Each shard receives and decodes its own groups, so with a fixed limit,
/// one large group would leave all other shards idle.
/// Test: `a_node_fills_as_many_large_groups_as_it_has_shards`.
const LEFT_BYTES_PER_SHARD_MAX: u64 = 256 << 20;
/// The time after which a step is repeated.
const REPEAT_TICKS: u64 = 50;
/// The time without progress after which a group counts as stuck.
const STUCK_TICKS: u64 = 500;

/// The number of times that the filling of a new replica may start over without penalty. After more restarts, copied
/// bytes count as progress only when they exceed the highest count so far.
/// Test: `a_fill_that_keeps_restarting_makes_no_progress`.
const RESTARTS_MAX: u32 = 2;

/// The progress of filling a group's new replicas. It is kept when a stuck group is queued again, and reset when the
/// group reports a newer configuration.
#[derive(Debug, Default)]
struct FillProgress {
    done_bytes: u64,
    done_bytes_max: u64,
    restart_count: u32,
}

impl FillProgress {
    /// Records that the new replicas have received `done_bytes`. Returns whether that counts as progress.
    fn advance(&mut self, done_bytes: u64) -> bool {
        self.restart_count += u32::from(done_bytes < self.done_bytes);
        let threshold_bytes = match self.restart_count > RESTARTS_MAX {
            true => self.done_bytes_max,
            false => self.done_bytes,
        };
        (self.done_bytes, self.done_bytes_max) = (done_bytes, done_bytes.max(self.done_bytes_max));
        done_bytes > threshold_bytes
    }
}

/// The state of the step that is in progress for one group.
#[derive(Debug)]
struct ActiveStep {
    /// The index of the entry in group 0 that set the wanted members. `None` for a query step.
    wanted_index: Option<Index>,
    /// The nodes that this step puts load on, for the per-node limits.
    nodes: Vec<NodeId>,
    leader: Option<NodeId>,
    /// The revision of the group's newest known configuration. Group 0 may not have recorded it yet.
    expected: Revision,
    /// The tick at which the step was last sent. `None` if it is due at once.
    sent_tick: Option<u64>,
    /// The tick of the last progress: the start of the step, a newer configuration, or more bytes copied.
    progress_tick: u64,
    /// The tick at which the group's leader last reported.
    answered_tick: Option<u64>,
    /// The reason why the group's leader is holding the change back, from its last report.
    hold: Option<Hold>,
    /// The bytes that the group's new replicas have received, and the bytes that they still lack.
    filling: Option<(u64, u64)>,
}

/// The groups that have an active step, or that wait for one.
#[derive(Debug, Default)]
pub(super) struct StepQueue {
    /// The waiting groups. Each group except group 0 is queued under the first node that `loaded_nodes` returns for it,
    /// so that `start` can skip the whole queue of a busy node.
    waiting: BTreeMap<NodeId, VecDeque<GroupId>>,
    active: BTreeMap<GroupId, ActiveStep>,
    fills: BTreeMap<GroupId, FillProgress>,
    /// For each stuck group, the tick at which it was last found stuck, and the reason.
    stuck: BTreeMap<GroupId, (u64, Obstacle)>,
    /// Whether `stuck` has changed since the queues were last rebuilt.
    is_changed: bool,
}

/// Returns the step that a group needs, as a value for `ActiveStep::wanted_index`: `Some(Some(index))` for a change of
/// members, `Some(None)` for a query step, and `None` if the group needs no step.
fn needed_step(mirror: &PlacementMirror, placement: &Placement) -> Option<Option<Index>> {
    if !mirror.is_confirmed(placement) {
        return Some(None);
    }
    (placement.wanted.is_open).then_some(Some(placement.wanted.at))
}

/// Returns the nodes that a group's step puts load on: first those that gain a replica, then those that lose one. If
/// there are none, returns one voter, chosen by the group id.
fn loaded_nodes(placement: &Placement) -> Vec<NodeId> {
    let (wanted, actual) = (&placement.wanted, placement.actual.members());
    let mut nodes: Vec<NodeId> = wanted.renewed().collect();
    nodes.extend(wanted.members.nodes().filter(|it| !actual.has(*it)));
    nodes.extend(actual.nodes().filter(|it| !wanted.members.has(*it)));
    if nodes.is_empty() {
        let voter_index = placement.group.number() as usize % actual.voters.len().max(1);
        nodes.extend(actual.voters.get(voter_index));
    }
    nodes
}

/// Returns the number of bytes left to copy at which no further step starts for `node`.
fn left_bytes_max(mirror: &PlacementMirror, node: NodeId) -> u64 {
    let row = mirror.rows().iter().find(|it| it.node == node);
    LEFT_BYTES_PER_SHARD_MAX * u64::from(row.map_or(1, |it| it.shards.max(1)))
}

impl StepQueue {
    #[cfg(test)]
    pub(super) fn with_stuck_group(group: GroupId, obstacle: Obstacle) -> Self {
        Self {
            stuck: BTreeMap::from([(group, (0, obstacle))]),
            ..Self::default()
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.active.is_empty() && self.waiting.is_empty()
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    pub(super) fn obstacle(&self, group: GroupId) -> Option<&Obstacle> {
        self.stuck.get(&group).map(|(_, obstacle)| obstacle)
    }

    /// Returns the bytes that the new replicas of a group have received, and the bytes that they still lack.
    pub(super) fn filling(&self, group: GroupId) -> Option<(u64, u64)> {
        self.active.get(&group)?.filling
    }

    /// Rebuilds the queues from the groups that need a step, with the stuck groups last. Forgets the active steps of
    /// the groups that are left out.
    ///
    /// A group whose change of members cannot be carried out at present is left out, unless it is group 0.
    pub(super) fn rebuild_queues(&mut self, mirror: &PlacementMirror, layout: &Layout) {
        let is_due = |it: &Placement| match needed_step(mirror, it) {
            Some(Some(_)) if it.group != GroupId::SYSTEM => {
                // Wait for a joining node, because it creates no other replica until it has its replica of group 0.
                let is_joining = |node| layout.state(node) == Some(NodeState::Joining);
                step_obstacle(layout, it).is_none() && !it.wanted.renewed().any(is_joining)
            }
            need => need.is_some(),
        };
        let is_still_due = |group: &GroupId| mirror.get(*group).is_some_and(is_due);
        self.active.retain(|group, _| is_still_due(group));
        self.stuck.retain(|group, _| is_still_due(group));
        self.fills.retain(|group, _| is_still_due(group));
        let mut due: Vec<&Placement> = mirror.all().filter(|it| is_due(it)).collect();
        due.sort_by_key(|it| self.stuck.get(&it.group).map(|(tick, _)| *tick));
        self.waiting.clear();
        self.is_changed = false;
        due.into_iter().for_each(|it| self.queue(it));
    }

    fn queue(&mut self, placement: &Placement) {
        let first = loaded_nodes(placement).first().copied();
        // Group 0 has a queue of its own, under the default node id.
        let node_queue = first.filter(|_| placement.group != GroupId::SYSTEM);
        let node_queue = self
            .waiting
            .entry(node_queue.unwrap_or_default())
            .or_default();
        node_queue.push_back(placement.group);
    }

    /// Ends the active steps that are outdated or stuck. Stuck groups are queued again.
    pub(super) fn end_stale_steps(&mut self, mirror: &PlacementMirror, tick: u64) {
        let mut to_requeue = Vec::new();
        self.active.retain(|group, active_step| {
            let Some(placement) = mirror.get(*group) else {
                return false;
            };
            let is_stuck = tick >= active_step.progress_tick + STUCK_TICKS;
            if is_stuck {
                self.stuck
                    .insert(*group, (tick, active_step.obstacle(tick)));
                self.is_changed = true;
                to_requeue.push(placement);
            }
            !is_stuck && needed_step(mirror, placement) == Some(active_step.wanted_index)
        });
        to_requeue.into_iter().for_each(|it| self.queue(it));
    }

    /// Starts waiting steps, within the limits. The queues are served round-robin. If a limit holds back the first
    /// group of a queue, the rest of that queue waits too.
    pub(super) fn start(&mut self, mirror: &PlacementMirror, tick: u64) {
        let mut loads: BTreeMap<NodeId, (usize, usize, u64)> = BTreeMap::new();
        for active_step in self.active.values() {
            for node in &active_step.nodes {
                let (count, started, left_bytes) = loads.entry(*node).or_default();
                *count += 1;
                *started += usize::from(
                    active_step.sent_tick == Some(tick) && active_step.leader.is_none(),
                );
                *left_bytes += active_step.filling.map_or(0, |(_, left)| left);
            }
        }
        let mut query_count = self
            .active
            .values()
            .filter(|it| it.wanted_index.is_none())
            .count();
        let mut node_queues: VecDeque<_> = self.waiting.values_mut().collect();
        while let Some(node_queue) = node_queues.pop_front() {
            let Some(group) = node_queue.front().copied() else {
                continue;
            };
            let placement = mirror
                .get(group)
                .filter(|_| !self.active.contains_key(&group));
            if let Some((placement, wanted_index)) =
                placement.and_then(|it| Some((it, needed_step(mirror, it)?)))
            {
                let mut nodes = loaded_nodes(placement);
                nodes.retain(|_| group != GroupId::SYSTEM);
                let is_full = |node: &NodeId| {
                    loads.get(node).is_some_and(|(count, started, left_bytes)| {
                        *count >= STEPS_PER_NODE_MAX
                            || *started >= STARTS_PER_NODE_MAX
                            || *left_bytes >= left_bytes_max(mirror, *node)
                    })
                };
                if nodes.iter().any(is_full)
                    || (wanted_index.is_none() && query_count >= QUERY_STEPS_MAX)
                {
                    continue;
                }
                query_count += usize::from(wanted_index.is_none());
                for node in &nodes {
                    let (count, started, _) = loads.entry(*node).or_default();
                    (*count, *started) = (*count + 1, *started + 1);
                }
                let active_step = ActiveStep::new(placement, wanted_index, nodes, tick);
                self.active.insert(group, active_step);
            }
            node_queue.pop_front();
            node_queues.push_back(node_queue);
        }
        self.waiting.retain(|_, node_queue| !node_queue.is_empty());
    }

    /// Returns the steps that must be sent or repeated at `tick`, each with its recipient, and marks them as sent.
    pub(super) fn take_due(&mut self, mirror: &PlacementMirror, tick: u64) -> Vec<(NodeId, Step)> {
        let mut due = Vec::new();
        for (group, active_step) in &mut self.active {
            if active_step
                .sent_tick
                .is_none_or(|it| tick >= it + REPEAT_TICKS)
                && let Some(placement) = mirror.get(*group)
            {
                let step = active_step.step(mirror, placement);
                let nodes = active_step.mark_sent(mirror, placement, tick);
                due.extend(nodes.into_iter().map(|node| (node, step.clone())));
            }
        }
        due
    }

    /// Records the leader of a group that has an active step. If that leader differs from the recorded one, normally
    /// returns the step, which the caller must send to it at once.
    pub(super) fn on_leader(
        &mut self,
        mirror: &PlacementMirror,
        group: GroupId,
        leader: NodeId,
        tick: u64,
    ) -> Option<Step> {
        let (active_step, placement) = (self.active.get_mut(&group)?, mirror.get(group)?);
        let is_new = active_step.leader.replace(leader) != Some(leader);
        // Two nodes may briefly name each other as the leader. If a step was already sent in this tick, leave the next
        // one to `take_due`, so that the step does not bounce between them.
        let was_just_sent = active_step.sent_tick == Some(tick);
        if is_new && was_just_sent {
            active_step.sent_tick = None;
        }
        let is_due = is_new
            && !was_just_sent
            && needed_step(mirror, placement) == Some(active_step.wanted_index);
        is_due.then(|| {
            active_step.sent_tick = Some(tick);
            active_step.step(mirror, placement)
        })
    }

    /// Forgets the step of a group that has finished it.
    pub(super) fn on_done(&mut self, group: GroupId) {
        self.active.remove(&group);
        self.fills.remove(&group);
        self.is_changed |= self.stuck.remove(&group).is_some();
    }

    /// Updates a group's active step with the progress, or the obstacle, that its leader reports.
    pub(super) fn on_report(&mut self, report: &Report, tick: u64) {
        let Some(active_step) = self.active.get_mut(&report.group) else {
            return;
        };
        let has_new_config = report.actual > active_step.expected;
        if has_new_config {
            active_step.expected = report.actual.clone();
            self.fills.remove(&report.group);
            if report.hold == Some(Hold::Unexpected) {
                active_step.sent_tick = None;
            }
        }
        let bytes = report
            .learners
            .iter()
            .map(|it| (it.done_bytes, it.left_bytes));
        let filling = bytes.reduce(|sum, it| (sum.0 + it.0, sum.1 + it.1));
        let fill = self.fills.entry(report.group).or_default();
        let has_copied_more = filling.is_some_and(|(done_bytes, _)| fill.advance(done_bytes));
        (active_step.filling, active_step.hold) = (filling, report.hold);
        active_step.answered_tick = Some(tick);
        if has_new_config || (has_copied_more && report.hold.is_none()) {
            active_step.progress_tick = tick;
            self.is_changed |= self.stuck.remove(&report.group).is_some();
        }
    }
}

impl ActiveStep {
    fn new(
        placement: &Placement,
        wanted_index: Option<Index>,
        nodes: Vec<NodeId>,
        tick: u64,
    ) -> Self {
        Self {
            wanted_index,
            nodes,
            leader: None,
            expected: placement.actual.revision.clone(),
            sent_tick: None,
            progress_tick: tick,
            answered_tick: None,
            hold: None,
            filling: None,
        }
    }

    /// Returns the reason why this step makes no progress.
    fn obstacle(&self, tick: u64) -> Obstacle {
        let has_answered = self
            .answered_tick
            .is_some_and(|it| tick < it + STUCK_TICKS / 2);
        let reason = match (self.hold, self.filling) {
            (Some(hold), _) => hold.to_string(),
            (None, _) if !has_answered => return Obstacle::NoLeader,
            (None, Some(_)) => "its new replica does not get ready".to_owned(),
            (None, None) => "its leader answers, but cannot take the next step".to_owned(),
        };
        Obstacle::Held(reason)
    }

    fn step(&self, mirror: &PlacementMirror, placement: &Placement) -> Step {
        let change_request = self.wanted_index.map(|wanted_index| {
            let (wanted, wanted_at) = (
                &placement.wanted,
                Revision::new(mirror.history(), wanted_index),
            );
            let voters = wanted.members.voters.clone();
            let mut change_request = Wishes::new(wanted_at, self.expected.clone(), voters);
            change_request.passive.clone_from(&wanted.members.passive);
            change_request.renew = wanted.renewed().collect();
            change_request
        });
        Step::new(placement.group, placement.stamp, change_request)
    }

    /// Marks the step as sent, and returns its recipients:
    ///
    /// * If the leader is known, and its last answer (or else the start of the step) is recent: only that leader.
    /// * Otherwise, for a first attempt: the group's actual voters.
    /// * Otherwise, for a repetition: the actual and the wanted voters. A repeated query step goes to all nodes,
    ///   because the recorded members may be stale.
    fn mark_sent(
        &mut self,
        mirror: &PlacementMirror,
        placement: &Placement,
        tick: u64,
    ) -> Vec<NodeId> {
        let is_repeat = self.sent_tick.replace(tick).is_some();
        let has_answered =
            tick < self.answered_tick.unwrap_or(self.progress_tick) + 2 * REPEAT_TICKS;
        if let Some(leader) = self.leader.filter(|_| has_answered) {
            return vec![leader];
        }
        let mut nodes: Vec<NodeId> = placement.actual.members().voters;
        if is_repeat {
            nodes.extend(&placement.wanted.members.voters);
            let members = mirror.rows().iter().filter(|row| !row.is_gone());
            nodes.extend(
                members
                    .filter(|_| self.wanted_index.is_none())
                    .map(|row| row.node),
            );
        }
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}

impl PlacementDriver {
    /// Ends outdated and stuck steps, starts steps for waiting groups, and sends the steps that are due.
    pub(super) fn dispatch_steps<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (steps, tick) = (&mut self.steps, context.alarms.tick());
        if steps.is_idle() {
            return;
        }
        steps.end_stale_steps(&self.mirror, tick);
        steps.start(&self.mirror, tick);
        for (node, step) in steps.take_due(&self.mirror, tick) {
            context.send_step(node, step);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{Sample, nodes};
    use super::*;
    use margay_wire::peer::Filling;

    #[test]
    fn a_learner_that_answers_is_stuck_until_it_fills() {
        let mut sample = Sample::new(4, 1);
        sample.add_group(&nodes(&[1, 2, 3]));
        sample.set_state(3, NodeState::Leaving);
        sample.plan();
        let ((mirror, layout), mut steps) = (sample.mirror_and_layout(), StepQueue::default());
        steps.rebuild_queues(&mirror, &layout);
        let mut report = Report::default();
        (report.group, report.learners) = (GroupId::new(1), vec![Filling::default()]);
        for tick in 0..2 * STUCK_TICKS {
            steps.end_stale_steps(&mirror, tick);
            steps.start(&mirror, tick);
            steps.on_report(&report, tick);
            let is_held = matches!(steps.obstacle(report.group), Some(Obstacle::Held(_)));
            assert_eq!(is_held, tick >= STUCK_TICKS);
        }
        report.learners[0].done_bytes = 1;
        steps.on_report(&report, 2 * STUCK_TICKS);
        assert_eq!(steps.obstacle(report.group), None);
    }

    #[test]
    fn a_node_fills_as_many_large_groups_as_it_has_shards() {
        let active_count = |shards| {
            let mut sample = Sample::new(4, shards);
            (0..100).for_each(|_| sample.add_group(&nodes(&[1, 2, 3])));
            sample.set_state(3, NodeState::Leaving);
            sample.plan();
            let ((mirror, layout), mut steps) = (sample.mirror_and_layout(), StepQueue::default());
            steps.rebuild_queues(&mirror, &layout);
            let mut report = Report::default();
            report.learners = vec![Filling::default()];
            report.learners[0].left_bytes = LEFT_BYTES_PER_SHARD_MAX;
            for tick in 0..10 {
                steps.start(&mirror, tick);
                steps.active.remove(&GroupId::SYSTEM);
                for group in 1..=100 {
                    report.group = GroupId::new(group);
                    steps.on_report(&report, tick);
                }
            }
            steps.active.len()
        };
        assert_eq!(
            [1, 32, 128].map(active_count),
            [STARTS_PER_NODE_MAX, 32, STEPS_PER_NODE_MAX]
        );
    }

    #[test]
    fn a_fill_that_keeps_restarting_makes_no_progress() {
        let mut fill = FillProgress::default();
        let rounds = [(); 5].map(|()| [0, 5, 9].map(|bytes| fill.advance(bytes)).contains(&true));
        assert_eq!(rounds, [true, true, true, false, false]);
        assert!(fill.advance(10));
    }

    #[test]
    fn active_query_steps_are_bounded() {
        let mut sample = Sample::new(9, 1);
        sample.create_groups(900, 1).unwrap();
        for placement in &mut sample.placements[1..] {
            placement.wanted.made_for = None;
        }
        let ((mirror, layout), mut steps) = (sample.mirror_and_layout(), StepQueue::default());
        steps.rebuild_queues(&mirror, &layout);
        (0..10).for_each(|tick| steps.start(&mirror, tick));
        assert_eq!(steps.active.len(), QUERY_STEPS_MAX);
    }
}
