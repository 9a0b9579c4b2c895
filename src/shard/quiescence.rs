//! Idle groups cost nothing: one beat between two shards replaces the heartbeats of all their resting groups.
//!
//! ```text
//!   leader    no append for a second, all members up to date ── Rest ──> followers check the same, and rest
//!   shards    ── beat ──>  <── beat ──        at the heartbeat interval, once for all resting groups
//!   waking    on any input, or after three missed beats; the last beat counts as the last message of the group
//! ```
//!
//! If a replica rests although it should not, it only notices changes late; see `rest` in the core. So a lost or
//! crossing message costs at most the time after which beats count as missed.

use crate::limits::{REST_AFTER_TICKS, REST_SILENCE_TICKS};
use crate::shard::context::Means;
use crate::shard::group::Hosted;
use crate::shard::links::address::PeerId;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use margay_types::{Index, NodeId, ReplicaNumber, Rules};
use margay_wire::peer::{RestSays, RestWord, rest};

/// Whether a replica rests, and since when it has been idle.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rest {
    is_resting: bool,
    /// The last entry, and the tick in which it was first seen as the last.
    calm: (Index, u64),
}

impl Rest {
    pub(crate) fn is_resting(&self) -> bool {
        self.is_resting
    }
}

impl Hosted {
    /// Lets the group rest, if it may, instead of sending the heartbeat that is due. Returns whether it rests.
    pub(crate) fn try_rest<S: Seams>(&mut self, means: &mut Means<S>) -> bool {
        let (tick, last) = (means.alarms.tick(), self.replica.last_index());
        if self.rest.calm.0 != last {
            self.rest.calm = (last, tick);
        }
        let is_long_calm = tick - self.rest.calm.1 >= REST_AFTER_TICKS;
        if !is_long_calm || means.versions.rules() == Rules::FIRST || !self.replica.may_rest() {
            return false;
        }
        let nodes: Vec<NodeId> = self.relied_on().map(|(_, node)| node).collect();
        let is_due = self.is_settled() && !self.is_busy(means);
        let group = self.group();
        if !is_due || !means.peers.rely_on(&nodes, group, tick) {
            return false;
        }
        self.tell_rest(means, RestSays::Rest);
        self.rest.is_resting = true;
        true
    }

    /// Does the shard have work for this group that no message triggers?
    fn is_busy<S: Seams>(&self, means: &Means<S>) -> bool {
        self.needs_upkeep(means) || self.on_agenda().sends() || self.on_agenda().applies()
    }

    /// The members whose beats replace their messages. A leader relies on all other members, and a follower on its
    /// leader.
    fn relied_on(&self) -> impl Iterator<Item = (ReplicaNumber, NodeId)> {
        let (own, leader) = (self.replica.number(), self.replica.leader());
        let members = self.replica.configuration().members();
        let others = members.filter(move |member| {
            member.number != own && (leader == Some(own) || leader == Some(member.number))
        });
        others.map(|member| (member.number, member.node))
    }

    fn tell_rest<S: Seams>(&self, means: &mut Means<S>, says: RestSays) {
        for (to, node) in self.relied_on() {
            let word = RestWord {
                envelope: self.routing().envelope(to),
                term: self.replica.term(),
                last: self.replica.last_index(),
                says,
            };
            means.peers.send_rest(node, word, &mut means.outbox);
        }
    }

    /// Wakes the replica because of an input or missed beats. It continues as if the last beat had been a message from
    /// each member that it relies on.
    pub(crate) fn wake<S: Seams>(&mut self, means: &mut Means<S>) {
        let (tick, group) = (means.alarms.tick(), self.group());
        let heard = self.relied_on();
        let heard = heard.filter_map(|(_, node)| means.peers.beat_of(node, group));
        let heard_tick = heard.min().unwrap_or(tick);
        self.count_ticks_from(heard_tick);
        self.rest = Rest {
            is_resting: false,
            calm: (self.replica.last_index(), tick),
        };
        self.replica.on_rested();
        self.tell_rest(means, RestSays::Wake);
        // The end of the turn sets the alarm.
        self.will_send(means);
    }

    /// Another member sent a message about resting.
    fn on_rest_word<S: Seams>(&mut self, means: &mut Means<S>, word: RestWord, node: NodeId) {
        let (tick, group) = (means.alarms.tick(), self.group());
        if word.says == RestSays::Wake {
            return self.catch_up(means);
        }
        if self.rest.is_resting {
            return;
        }
        self.catch_up(means);
        let from = word.envelope.from;
        let is_same_here = self.replica.may_rest_under(from, word.term, word.last);
        if is_same_here && !self.is_busy(means) && means.peers.rely_on(&[node], group, tick) {
            self.rest.is_resting = true;
            self.clear_alarm();
        } else {
            self.tell_rest(means, RestSays::Wake);
        }
    }
}

impl<S: Seams> Shard<S> {
    /// Sends a beat to all peers, and wakes the groups that rely on a peer that has gone silent.
    pub(crate) fn beat(&mut self) {
        if !self.means.alarms.is_beat() || self.means.versions.rules() == Rules::FIRST {
            return;
        }
        let means = &mut self.means;
        means.peers.beat(self.space.has_room(), &mut means.outbox);
        let tick = means.alarms.tick();
        for peer in means
            .peers
            .take_silent(tick.saturating_sub(REST_SILENCE_TICKS))
        {
            self.wake_groups_with(peer);
        }
    }

    /// Wakes the resting groups that rely on this peer.
    pub(crate) fn wake_groups_with(&mut self, peer: PeerId) {
        for (group, hosted) in self.groups.iter_mut() {
            let relies = hosted.rest.is_resting
                && hosted.relied_on().any(|(_, node)| node == peer.node)
                && self.means.peers.peer_of(peer.node, group) == peer;
            if relies {
                hosted.catch_up(&mut self.means);
            }
        }
    }

    /// A beat of a peer arrived. It may carry words about single groups.
    pub(crate) fn on_peer_rest(&mut self, peer: PeerId, body: &[u8]) {
        let tick = self.means.alarms.tick();
        self.means.peers.on_beat(peer, tick);
        let Ok(words) = rest(body) else { return };
        for word in words {
            let group = word.envelope.group;
            if let Some(hosted) = self.groups.get_mut(&group)
                && hosted.accepts(&word.envelope, peer.node)
                && self.means.peers.peer_of(peer.node, group) == peer
            {
                hosted.on_rest_word(&mut self.means, word, peer.node);
            }
        }
    }
}
