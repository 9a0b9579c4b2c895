//! Lets idle Raft groups *quiesce*, which means that they stop sending Raft heartbeats.
//!
//! With many groups, heartbeats alone would keep a shard busy. So two shards on different nodes exchange one *shard
//! heartbeat* per heartbeat interval. It replaces the heartbeats of all their quiescent groups.
//!
//! 1. A leader quiesces if it has appended nothing for a second, and its members are up to date. It announces this with
//!    the message `QuiescenceBody::Quiesce`.
//! 2. Each follower checks that it has the leader's log and no pending work. It then quiesces too, or else replies
//!    `QuiescenceBody::Wake`.
//! 3. A replica wakes when it gets work, such as a Raft message or a command. It also wakes when the shard heartbeats
//!    have been missing for 3/5 of an election timeout. It treats the last shard heartbeat as the last message of the
//!    group.
//!
//! Raft's safety does not depend on quiescence. A replica may be quiescent by mistake, for example if a `Wake` is lost.
//! It then only notices changes late; see `src/raft/leadership/quiescence.rs`.

use crate::limits::QUIESCE_AFTER_TICKS;
use crate::shard::parts::{Environment, PeerId};
use crate::shard::replica::pressure::space::SpaceStatus;
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_raft::Member;
use margay_types::{GroupId, Index, NodeId, ReplicaNumber};
use margay_wire::peer::{QuiescenceBody, QuiescenceMessage, quiescence_messages};

/// Whether a replica is quiescent, and since when it has been idle.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Quiescence {
    is_quiescent: bool,
    /// The index of the last entry, and the tick since which nothing is known to have been appended. Waking also resets
    /// the tick.
    idle_since: (Index, u64),
}

impl Quiescence {
    pub(crate) fn is_quiescent(&self) -> bool {
        self.is_quiescent
    }
}

impl<S: Environment> ShardContext<S> {
    /// If each of `nodes` has sent a shard heartbeat recently, registers that `group` relies on those heartbeats, and
    /// returns `true`.
    fn try_rely_on(&mut self, nodes: &[NodeId], group: GroupId) -> bool {
        let silence_ticks = self.timing.quiescence_timeout_ticks();
        let since_tick = (self.alarms.tick() + 1).saturating_sub(silence_ticks);
        self.peers.try_rely_on(nodes, group, since_tick)
    }
}

impl Group {
    /// Lets the group quiesce if the conditions are met. Called when a heartbeat is due, before it is sent. Returns
    /// whether the group is now quiescent.
    pub(crate) fn try_quiesce<S: Environment>(&mut self, context: &mut ShardContext<S>) -> bool {
        let (tick, last) = (context.alarms.tick(), self.replica.last_index());
        if self.quiescence.idle_since.0 != last {
            self.quiescence.idle_since = (last, tick);
        }
        let is_long_idle = tick - self.quiescence.idle_since.1 >= QUIESCE_AFTER_TICKS;
        if !is_long_idle || !self.replica.can_quiesce() {
            return false;
        }
        let nodes: Vec<NodeId> = self.relied_on().map(|(_, node)| node).collect();
        let group = self.id();
        // A silent passive (non-voting) member prevents quiescence while its node is connected, because nothing would
        // wake the group for that member later. If the node is disconnected, its reconnection wakes the group.
        let is_silent_but_connected = |it: Member| {
            self.replica.is_absent_passive(it.number) && context.peers.is_up(it.node, group)
        };
        let is_idle = self.is_steady_without_backup()
            && !self.is_busy(context)
            && !self
                .replica
                .configuration()
                .members()
                .any(is_silent_but_connected);
        if !is_idle || !context.try_rely_on(&nodes, group) {
            return false;
        }
        self.send_quiescence(context, QuiescenceBody::Quiesce);
        self.quiescence.is_quiescent = true;
        true
    }

    /// Returns whether the shard has work for this group that no message triggers.
    fn is_busy<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        self.needs_housekeeping(context)
            || self.ready_flags().sends()
            || self.ready_flags().applies()
    }

    /// Returns the members whose shard heartbeats stand in for their Raft messages. A leader relies on all other
    /// members, except passive members that do not respond. A follower relies on its leader.
    fn relied_on(&self) -> impl Iterator<Item = (ReplicaNumber, NodeId)> {
        let (own, leader) = (self.replica.number(), self.replica.leader());
        let members = self.replica.configuration().members();
        let others = members.filter(move |member| {
            member.number != own && (leader == Some(own) || leader == Some(member.number))
        });
        let others = others.filter(|member| !self.replica.is_absent_passive(member.number));
        others.map(|member| (member.number, member.node))
    }

    /// Sends `Quiesce` or `Wake` to each member that this replica relies on.
    fn send_quiescence<S: Environment>(&self, context: &mut ShardContext<S>, kind: QuiescenceBody) {
        for (to, node) in self.relied_on() {
            self.send_quiescence_to(context, to, node, kind);
        }
    }

    fn send_quiescence_to<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        node: NodeId,
        kind: QuiescenceBody,
    ) {
        let message = QuiescenceMessage {
            envelope: self.routing().envelope(to),
            term: self.replica.term(),
            last: self.replica.last_index(),
            content: kind,
        };
        context
            .peers
            .send_quiescence(node, message, &mut context.outbox);
    }

    /// Ends quiescence. The replica continues as if the last shard heartbeat had been a message from each member that
    /// it relies on.
    ///
    /// `advance_ticks` calls this function for a quiescent group, so the other functions here wake a group with
    /// `advance_ticks`.
    pub(crate) fn wake<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (tick, group) = (context.alarms.tick(), self.id());
        let heard = self.relied_on();
        let heard = heard.filter_map(|(_, node)| context.peers.last_shard_heartbeat(node, group));
        let oldest_tick = heard.min().unwrap_or(tick);
        self.skip_ticks_until(oldest_tick);
        self.quiescence = Quiescence {
            is_quiescent: false,
            idle_since: (self.replica.last_index(), tick),
        };
        self.replica.on_quiescence_ended();
        self.send_quiescence(context, QuiescenceBody::Wake);
        // Schedule a send, because sending also sets the alarm for the group's next Raft timeout.
        self.schedule_send(context);
    }

    /// Handles another member's request to quiesce or to wake up.
    fn on_quiescence_message<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        message: QuiescenceMessage,
        node: NodeId,
    ) {
        if message.content == QuiescenceBody::Wake {
            return self.advance_ticks(context);
        }
        if self.quiescence.is_quiescent {
            return;
        }
        self.advance_ticks(context);
        let from = message.envelope.from;
        let matches_leader = self
            .replica
            .can_quiesce_as_follower(from, message.term, message.last);
        if matches_leader && !self.is_busy(context) && context.try_rely_on(&[node], self.id()) {
            self.quiescence.is_quiescent = true;
            self.clear_alarm();
        } else {
            // Reply to the sender directly. `send_quiescence` would reach no member if this replica knows no leader.
            self.send_quiescence_to(context, from, node, QuiescenceBody::Wake);
        }
    }
}

/// Sends a shard heartbeat to all peers if one is due, and wakes the groups that rely on a peer whose shard heartbeats
/// have stopped.
pub(crate) fn send_shard_heartbeats<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    space: &SpaceStatus,
) {
    if !context.alarms.is_heartbeat_tick() {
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
        wake_groups_relying_on(groups, context, peer);
    }
}

/// Wakes the quiescent groups that rely on this peer.
pub(crate) fn wake_groups_relying_on<S: Environment>(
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

/// Handles a peer's shard heartbeat. Its body may also carry `Quiesce` and `Wake` messages for individual groups, which
/// `quiescence_messages` decodes.
pub(crate) fn on_shard_heartbeat<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    body: &[u8],
) {
    let tick = context.alarms.tick();
    context.peers.on_shard_heartbeat(peer, tick);
    let Ok(messages) = quiescence_messages(body) else {
        return;
    };
    for message in messages {
        let id = message.envelope.group;
        if let Some(group) = groups.get_mut(&id)
            && group.accept_message(&message.envelope, peer.node)
            && context.peers.peer_of(peer.node, id) == peer
        {
            group.on_quiescence_message(context, message, peer.node);
        }
    }
}
