//! Peers tell each other the stamps of the groups that they share, before any other message about them. So a replica
//! never takes a message that is meant for another group with the same number.
//!
//! ```text
//!   connected   stamps of all common groups ──>        <── stamps of all common groups
//!   born        stamp, asks ──>                        <── stamp, if the peer has the group already
//! ```

use crate::limits::STAMPS_PER_FRAME_MAX;
use crate::shard::group::hosted::Hosted;
use crate::shard::links::address::PeerId;
use crate::shard::links::outbox::Outbox;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use crate::shard::watch::news::News;
use margay_types::{GroupId, NodeId, Rules, Stamp};
use margay_wire::peer::{StampWord, stamps, write_stamps};
use std::collections::BTreeMap;

impl<S: Seams> Shard<S> {
    /// A peer is connected: tells it the stamps of the groups that this shard shares with it.
    pub(crate) fn tell_stamps(&mut self, peer: PeerId) {
        let is_known = self.rules() >= Rules::HEALING;
        let mut words = Vec::new();
        for (group, hosted) in self.groups.iter_mut() {
            let stamp = hosted.kin.stamp();
            // Groups without a stamp are compared only if the peer may know a group that has one.
            let is_compared = group != GroupId::SYSTEM && (is_known || stamp != Stamp::new(0));
            if is_compared
                && has_member_at(hosted, peer.node)
                && self.means.peers.peer_of(peer.node, group) == peer
            {
                words.push(word(hosted, false));
            }
        }
        self.send_stamps(peer, &words);
    }

    /// The rules by which stamps are compared are in force.
    pub(crate) fn tell_all_stamps(&mut self) {
        if self.rules() >= Rules::HEALING {
            for peer in self.means.peers.connected() {
                self.tell_stamps(peer);
            }
        }
    }

    /// Replicas were born: tells the peers of their groups the stamps, and asks for theirs.
    pub(crate) fn ask_for_stamps(&mut self, groups: &[GroupId]) {
        let mut words: BTreeMap<PeerId, Vec<StampWord>> = BTreeMap::new();
        for group in groups {
            let Some(hosted) = self.groups.get(group) else {
                continue;
            };
            if hosted.kin.stamp() == Stamp::new(0) {
                continue;
            }
            for member in hosted.replica.configuration().members() {
                let peer = self.means.peers.peer_of(member.node, *group);
                let words = words.entry(peer).or_default();
                words.push(word(hosted, true));
            }
        }
        for (peer, words) in words {
            self.send_stamps(peer, &words);
        }
    }

    fn send_stamps(&mut self, peer: PeerId, words: &[StampWord]) {
        if self.means.peers.offer_of(peer.node) < Some(Rules::HEALING) {
            return;
        }
        for words in words.chunks(STAMPS_PER_FRAME_MAX) {
            let mut frame = Vec::new();
            write_stamps(&mut frame, words);
            self.means.outbox.send_peer(peer, &frame);
        }
    }

    /// A peer told the stamps of groups that it has.
    pub(crate) fn on_peer_stamps(&mut self, peer: PeerId, body: &[u8]) {
        let Ok(told) = stamps(body) else { return };
        let mut answers = Vec::new();
        for told in told {
            let Some(hosted) = self.groups.get_mut(&told.group) else {
                continue;
            };
            let is_its_way = self.means.peers.peer_of(peer.node, told.group) == peer;
            if told.group == GroupId::SYSTEM || !is_its_way {
                continue;
            }
            let is_news = hosted.kin.on_told(peer.node, told.stamp);
            if is_news {
                let own = hosted.kin.stamp();
                let news = News::of_other_group(told.group, own, (peer.node, told.stamp));
                self.means.news.tell(news);
            }
            if told.asks || is_news {
                answers.push(word(hosted, false));
            }
        }
        self.send_stamps(peer, &answers);
    }
}

fn word(hosted: &Hosted, asks: bool) -> StampWord {
    StampWord {
        group: hosted.group(),
        stamp: hosted.kin.stamp(),
        asks,
    }
}

fn has_member_at(hosted: &Hosted, node: NodeId) -> bool {
    let mut members = hosted.replica.configuration().members();
    members.any(|member| member.node == node)
}
