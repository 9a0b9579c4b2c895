//! Routes the messages about membership changes between the leader of group 0 and the leaders of other groups.
//!
//! Group 0, the cluster's metadata group, decides which members each group should have. Its leader sends a *step*
//! (`Step`), which asks a group's leader to work towards those members. The group's leader answers with a `Report` of
//! its current configuration, which group 0 acknowledges with `Noted`.
//!
//! All these are *step messages* (`StepMessage`). Between nodes, they always travel from shard 0 to shard 0:
//!
//! ```text
//!   shard 0 of group 0's leader <──> shard 0 of the member's node <──> the shard that has the group
//! ```
//!
//! Any message may be lost. The leader of group 0 repeats its steps, and the leader of a group repeats its reports.

use crate::shard::control::SystemGroup;
use crate::shard::parts::Environment;
use crate::shard::replica::{Groups, ShardContext};
use crate::shard::turn::shard::Shard;
use margay_types::{GroupId, NodeId, ShardId};
use margay_wire::peer::{Hint, Step, StepMessage, step_message, write_step_message};

impl<S: Environment> Shard<S> {
    /// Sends the step messages that were queued in this turn (iteration of the event loop).
    ///
    /// A message addressed to this node is handled at once, and may queue a response. The response is sent in the next
    /// turn. Otherwise a local exchange could keep the turn from ending.
    #[inline]
    pub(crate) fn flush_steps(&mut self) {
        if let Some(outgoing) = self.context.steps.take_outgoing() {
            for (to, message) in outgoing {
                self.route_step_message(to, message);
            }
        }
    }

    /// Passes a message on towards the node `to`. `None` stands for the node of the leader of group 0.
    fn route_step_message(&mut self, to: Option<NodeId>, message: StepMessage) {
        if self.context.facts.shard != ShardId::FIRST {
            return self.siblings.forward_step_message(
                &mut self.context,
                ShardId::FIRST,
                to,
                message,
            );
        }
        let system = self.groups.get(&GroupId::SYSTEM);
        let Some(node) = to.or_else(|| system?.routing().leader_node()) else {
            return;
        };
        if node == self.context.node {
            return self.on_step_message(node, message);
        }
        let mut frame = Vec::new();
        if write_step_message(&mut frame, &message).is_ok() {
            let context = &mut self.context;
            let peer = context.peers.peer_of(node, GroupId::SYSTEM);
            context.peers.send_frame(peer, &frame, &mut context.outbox);
        }
    }

    /// Handles a message from another node. Only shard 0 accepts it.
    pub(crate) fn on_peer_step_message(&mut self, from: NodeId, body: &[u8]) {
        if let Ok(message) = step_message(body)
            && self.context.facts.shard == ShardId::FIRST
        {
            self.on_step_message(from, message);
        }
    }

    /// Handles a message from another shard of this node. On shard 0, the message is outgoing, and `node` is its
    /// destination. On any other shard, the message is incoming, and `node` is its sender.
    pub(crate) fn on_sibling_step_message(&mut self, node: Option<NodeId>, message: StepMessage) {
        match node.filter(|_| self.context.facts.shard != ShardId::FIRST) {
            Some(from) => self.on_step_message(from, message),
            None => self.context.steps.queue_message(node, message),
        }
    }

    /// Handles a message that the node `from` has sent to this node, or passes it to the shard that has its group.
    fn on_step_message(&mut self, from: NodeId, message: StepMessage) {
        match message {
            StepMessage::Step(Step { group, .. }) | StepMessage::Noted(group, _)
                if self.context.owning_shard(group) != self.context.facts.shard =>
            {
                let owner = self.context.owning_shard(group);
                self.siblings
                    .forward_step_message(&mut self.context, owner, Some(from), message);
            }
            StepMessage::Step(step) => {
                deliver_step(&mut self.groups, &mut self.context, from, step)
            }
            StepMessage::Noted(id, actual) => {
                // Ignore the acknowledgement if the group has two conflicting histories, and this replica may have
                // entries that the other history lacks. Group 0 may still switch to the other history. Such a conflict
                // can arise when an operator forces a group to continue without its quorum.
                if !self
                    .histories
                    .is_retained_after_conflict(&self.groups, &self.context, id)
                    && let Some(group) = self.groups.get_mut(&id)
                {
                    group.on_report_acknowledged(&actual);
                }
            }
            StepMessage::Report(report)
                if self.changes.on_group_report(
                    &mut SystemGroup::of(&mut self.groups, &mut self.context),
                    &report,
                ) =>
            {
                let noted = StepMessage::Noted(report.group, report.actual);
                self.context.steps.queue_message(Some(from), noted);
            }
            StepMessage::Hint(hint) => self.changes.on_group_hint(&mut self.context, from, hint),
            StepMessage::NoSlot(group) => self.changes.on_no_slot(&self.context, from, group),
            StepMessage::RoomWanted => {
                let is_first = self.context.facts.shard == ShardId::FIRST;
                for shard in self.context.siblings().filter(|_| is_first) {
                    let (context, message) = (&mut self.context, StepMessage::RoomWanted);
                    self.siblings
                        .forward_step_message(context, shard, Some(from), message);
                }
                self.membership.room.on_request(&self.context, from);
            }
            StepMessage::Room(report) => self.changes.on_room_report(from, report),
            StepMessage::Report(_) => {}
            // The enum is non-exhaustive, so this arm is required. Clippy warns if it matches a known message.
            _ => {}
        }
    }
}

/// Advances the membership changes that were recently requested or have just progressed. Such a change is *hurried* for
/// a short time: it is advanced on every tick, and not only by the periodic housekeeping. A small group can thus move
/// to other nodes within a few round trips.
pub(crate) fn hurry_changes<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    for (id, until_tick) in context.steps.take_hurried() {
        if let Some(group) = groups.get_mut(&id)
            && group.poll_change(context)
            && context.alarms.tick() < until_tick
        {
            context.steps.keep_hurrying(id, until_tick);
        }
    }
}

/// Passes a step to its group if the local replica is the leader. Otherwise answers with a `Hint`, which names the
/// leader if the local replica knows it.
fn deliver_step<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    from: NodeId,
    step: Step,
) {
    let group = groups.get_mut(&step.group);
    let group = group.filter(|it| it.stamps.stamp() == step.stamp && !it.is_set_aside());
    match group {
        Some(group) if group.is_leading() => {
            group.advance_ticks(context);
            group.on_placement_request(context, from, step.wishes);
        }
        other @ (Some(_) | None) => {
            let leader = other.and_then(|group| group.routing().leader_node());
            let hint = StepMessage::Hint(Hint::new(step.group, leader));
            context.steps.queue_message(Some(from), hint);
        }
    }
}
