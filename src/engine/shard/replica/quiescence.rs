//! Idle groups cost nothing: one beat between two shards replaces the heartbeats of all their quiescent groups.
//!
//! ```text
//!   leader    no append for a second, all members up to date ── Rest ──> followers check the same, and quiesce
//!   shards    ── beat ──>  <── beat ──        at the heartbeat interval, once for all quiescent groups
//!   waking    on any input, or after three missed beats; the last beat counts as the last message of the group
//! ```
//!
//! If a replica is quiescent although it should not be, it only notices changes late; see
//! `src/raft/leadership/quiescence.rs`. So a lost or crossing message costs at most the time after which beats count as
//! missed.

use crate::limits::QUIESCE_AFTER_TICKS;
use crate::shard::parts::{Environment, PeerId};
use crate::shard::replica::pressure::space::SpaceStatus;
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_raft::Member;
use margay_types::{GroupId, Index, NodeId, ReplicaNumber, Rules};
use margay_wire::peer::{RestSays, RestWord, rest};

/// Whether a replica is quiescent, and since when it has been idle.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Quiescence {
    is_quiescent: bool,
    /// The last entry, and the tick in which it was first seen as the last.
    idle_since: (Index, u64),
}

impl Quiescence {
    pub(crate) fn is_quiescent(&self) -> bool {
        self.is_quiescent
    }
}

impl<S: Environment> ShardContext<S> {
    /// Relies on the beats of these nodes for a group, if all were heard recently. Returns whether it does.
    fn rely_on(&mut self, nodes: &[NodeId], group: GroupId) -> bool {
        let silence_ticks = self.timing.quiescence_timeout_ticks();
        let since_tick = (self.alarms.tick() + 1).saturating_sub(silence_ticks);
        self.peers.rely_on(nodes, group, since_tick)
    }
}

impl Group {
    /// Lets the group quiesce, if it may, instead of sending the heartbeat that is due. Returns whether it does.
    pub(crate) fn try_quiesce<S: Environment>(&mut self, context: &mut ShardContext<S>) -> bool {
        let (tick, last) = (context.alarms.tick(), self.replica.last_index());
        if self.quiescence.idle_since.0 != last {
            self.quiescence.idle_since = (last, tick);
        }
        let is_long_idle = tick - self.quiescence.idle_since.1 >= QUIESCE_AFTER_TICKS;
        if !is_long_idle || context.versions.rules() == Rules::FIRST || !self.replica.can_quiesce()
        {
            return false;
        }
        let nodes: Vec<NodeId> = self.relied_on().map(|(_, node)| node).collect();
        let group = self.id();
        // Only a new connection wakes the group for a member that it rests without.
        let is_missed = |it: Member| {
            self.replica.is_absent_passive(it.number) && context.peers.is_up(it.node, group)
        };
        let is_due = self.is_settled()
            && !self.is_busy(context)
            && !self.replica.configuration().members().any(is_missed);
        if !is_due || !context.rely_on(&nodes, group) {
            return false;
        }
        self.send_quiescence(context, RestSays::Rest);
        self.quiescence.is_quiescent = true;
        true
    }

    /// Does the shard have work for this group that no message triggers?
    fn is_busy<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        self.needs_housekeeping(context)
            || self.ready_flags().sends()
            || self.ready_flags().applies()
    }

    /// The members whose beats replace their messages. A leader relies on all other members but absent passive ones,
    /// and a follower on its leader.
    fn relied_on(&self) -> impl Iterator<Item = (ReplicaNumber, NodeId)> {
        let (own, leader) = (self.replica.number(), self.replica.leader());
        let members = self.replica.configuration().members();
        let others = members.filter(move |member| {
            member.number != own && (leader == Some(own) || leader == Some(member.number))
        });
        let others = others.filter(|member| !self.replica.is_absent_passive(member.number));
        others.map(|member| (member.number, member.node))
    }

    fn send_quiescence<S: Environment>(&self, context: &mut ShardContext<S>, kind: RestSays) {
        for (to, node) in self.relied_on() {
            self.send_quiescence_to(context, to, node, kind);
        }
    }

    fn send_quiescence_to<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        node: NodeId,
        kind: RestSays,
    ) {
        let message = RestWord {
            envelope: self.routing().envelope(to),
            term: self.replica.term(),
            last: self.replica.last_index(),
            says: kind,
        };
        context
            .peers
            .send_quiescence(node, message, &mut context.outbox);
    }

    /// Wakes the replica because of an input or missed beats. It continues as if the last beat had been a message from
    /// each member that it relies on.
    pub(crate) fn wake<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (tick, group) = (context.alarms.tick(), self.id());
        let heard = self.relied_on();
        let heard = heard.filter_map(|(_, node)| context.peers.last_shard_heartbeat(node, group));
        let heard_tick = heard.min().unwrap_or(tick);
        self.count_ticks_from(heard_tick);
        self.quiescence = Quiescence {
            is_quiescent: false,
            idle_since: (self.replica.last_index(), tick),
        };
        self.replica.on_quiescence_ended();
        self.send_quiescence(context, RestSays::Wake);
        // The end of the turn sets the alarm.
        self.schedule_send(context);
    }

    /// Another member sent a message about quiescence.
    fn on_quiescence_message<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        message: RestWord,
        node: NodeId,
    ) {
        if message.says == RestSays::Wake {
            return self.advance_ticks(context);
        }
        if self.quiescence.is_quiescent {
            return;
        }
        self.advance_ticks(context);
        let from = message.envelope.from;
        let is_same_here = self
            .replica
            .can_quiesce_under(from, message.term, message.last);
        if is_same_here && !self.is_busy(context) && context.rely_on(&[node], self.id()) {
            self.quiescence.is_quiescent = true;
            self.clear_alarm();
        } else {
            // It may know no leader, as just after it was fenced.
            self.send_quiescence_to(context, from, node, RestSays::Wake);
        }
    }
}

/// Sends a beat to all peers, and wakes the groups that rely on a peer that has gone silent.
pub(crate) fn send_shard_heartbeats<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    space: &SpaceStatus,
) {
    if !context.alarms.is_heartbeat_tick() || context.versions.rules() == Rules::FIRST {
        return;
    }
    context
        .peers
        .send_shard_heartbeats(space.takes_commands(), &mut context.outbox);
    let tick = context.alarms.tick();
    for peer in context
        .peers
        .take_silent(tick.saturating_sub(context.timing.quiescence_timeout_ticks()))
    {
        wake_groups_with(groups, context, peer);
    }
}

/// Wakes the quiescent groups that rely on this peer.
pub(crate) fn wake_groups_with<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
) {
    for (id, group) in groups.iter_mut() {
        let relies = group.quiescence.is_quiescent
            && group.relied_on().any(|(_, node)| node == peer.node)
            && context.peers.peer_of(peer.node, id) == peer;
        if relies {
            group.advance_ticks(context);
        }
    }
}

/// A beat of a peer arrived. It may carry messages about individual groups.
pub(crate) fn on_shard_heartbeat<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    body: &[u8],
) {
    let tick = context.alarms.tick();
    context.peers.on_shard_heartbeat(peer, tick);
    let Ok(messages) = rest(body) else { return };
    for message in messages {
        let id = message.envelope.group;
        if let Some(group) = groups.get_mut(&id)
            && group.accepts(&message.envelope, peer.node)
            && context.peers.peer_of(peer.node, id) == peer
        {
            group.on_quiescence_message(context, message, peer.node);
        }
    }
}
