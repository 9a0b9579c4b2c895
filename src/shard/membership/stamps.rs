//! Two histories of group 0 may have given the same number to different groups. So peers tell each other the stamps of
//! the groups that they share, before any other message about them, and a replica never takes a message that is meant
//! for another group with the same number.
//!
//! ```text
//!   connected   stamps of all common groups ──>        <── stamps of all common groups
//!   created        stamp, asks ──>                        <── stamp, if the peer has the group already
//! ```

use crate::limits::STAMPS_PER_FRAME_MAX;
use crate::shard::group::Group;
use crate::shard::health::News;
use crate::shard::links::address::PeerId;
use crate::shard::links::outbox::Outbox;
use crate::shard::links::seams::Seams;
use crate::shard::membership::identity::Identity;
use crate::shard::shard::Shard;
#[cfg(feature = "mutants")]
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, NodeId, Rules, Stamp};
use margay_wire::peer::{StampWord, stamps, write_stamps};
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// What the other nodes say about the group of this replica.
#[derive(Debug)]
pub(crate) struct PeerStamps {
    own: Stamp,
    /// The nodes that have the same group by this number.
    same: SmallVec<[NodeId; 4]>,
    /// The nodes that have another group by this number, with its stamp.
    others: Vec<(NodeId, Stamp)>,
    /// Whether group 0 knows no such group. The replica then takes part in nothing.
    is_aside: bool,
}

impl PeerStamps {
    /// Nobody has told anything yet.
    pub(crate) fn of(identity: &Identity) -> Self {
        Self::new(identity.description.stamp)
    }

    fn new(own: Stamp) -> Self {
        Self {
            own,
            same: SmallVec::new(),
            others: Vec::new(),
            is_aside: false,
        }
    }

    /// The stamp of this replica's group.
    pub(crate) fn stamp(&self) -> Stamp {
        self.own
    }

    /// Whether messages of a node are for this group. The node must have told its stamp first, unless the group is
    /// older than stamps.
    pub(crate) fn is_same(&self, node: NodeId) -> bool {
        #[cfg(feature = "mutants")]
        if mutant::is(Mutant::StampsIgnored) {
            return true;
        }
        !self.is_aside
            && if self.own == Stamp::new(0) {
                self.others.iter().all(|(other, _)| *other != node)
            } else {
                self.same.contains(&node)
            }
    }

    /// Whether a node has yet to tell the stamp of its group.
    pub(crate) fn is_untold(&self, node: NodeId) -> bool {
        !self.is_same(node) && self.others.iter().all(|(other, _)| *other != node)
    }

    /// A node told the stamp of its group. Returns whether that is another group than this one, and was not known.
    pub(crate) fn on_told(&mut self, node: NodeId, stamp: Stamp) -> bool {
        let known = self
            .others
            .iter()
            .find(|(other, _)| *other == node)
            .copied();
        self.forget(node);
        if stamp == self.own {
            self.same.push(node);
            return false;
        }
        self.others.push((node, stamp));
        known != Some((node, stamp))
    }

    /// A node may come back with another disk.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.same.retain(|known| *known != node);
        self.others.retain(|(known, _)| *known != node);
    }

    /// The nodes that have another group by this number, with its stamp.
    pub(crate) fn others(&self) -> &[(NodeId, Stamp)] {
        &self.others
    }

    /// Group 0 knows no group with this number and stamp.
    pub(crate) fn set_aside(&mut self) {
        self.is_aside = true;
    }

    /// Whether group 0 knows no group with this number and stamp.
    pub(crate) fn is_aside(&self) -> bool {
        self.is_aside
    }
}

impl Group {
    /// Does group 0 know no such group? The replica then takes part in nothing.
    pub(crate) fn is_set_aside(&self) -> bool {
        self.stamps.is_aside
    }
}

impl<S: Seams> Shard<S> {
    /// A peer is connected: tells it the stamps of the groups that this shard shares with it.
    pub(crate) fn send_stamps_to(&mut self, peer: PeerId) {
        let is_known = self.rules() >= Rules::HEALING;
        let mut words = Vec::new();
        for (id, group) in self.groups.iter_mut() {
            let stamp = group.stamps.stamp();
            // Groups without a stamp are compared only if the peer may know a group that has one.
            let is_compared = id != GroupId::SYSTEM && (is_known || stamp != Stamp::new(0));
            if is_compared
                && has_member_at(group, peer.node)
                && self.context.peers.peer_of(peer.node, id) == peer
            {
                words.push(word(group, false));
            }
        }
        self.send_stamps(peer, &words);
    }

    /// The rules by which stamps are compared are in force.
    pub(crate) fn send_all_stamps(&mut self) {
        if self.rules() >= Rules::HEALING {
            for peer in self.context.peers.connected() {
                self.send_stamps_to(peer);
            }
        }
    }

    /// Replicas were created: tells the peers of their groups the stamps, and asks for theirs.
    pub(crate) fn ask_for_stamps(&mut self, groups: &[GroupId]) {
        let mut words: BTreeMap<PeerId, Vec<StampWord>> = BTreeMap::new();
        for id in groups {
            let Some(group) = self.groups.get(id) else {
                continue;
            };
            if group.stamps.stamp() == Stamp::new(0) {
                continue;
            }
            for member in group.replica.configuration().members() {
                let peer = self.context.peers.peer_of(member.node, *id);
                let words = words.entry(peer).or_default();
                words.push(word(group, true));
            }
        }
        for (peer, words) in words {
            self.send_stamps(peer, &words);
        }
    }

    fn send_stamps(&mut self, peer: PeerId, words: &[StampWord]) {
        if self.context.peers.offer_of(peer.node) < Some(Rules::HEALING) {
            return;
        }
        for words in words.chunks(STAMPS_PER_FRAME_MAX) {
            let mut frame = Vec::new();
            write_stamps(&mut frame, words);
            self.context.outbox.send_peer(peer, &frame);
        }
    }

    /// A peer told the stamps of groups that it has.
    pub(crate) fn on_peer_stamps(&mut self, peer: PeerId, body: &[u8]) {
        let Ok(told) = stamps(body) else { return };
        let mut answers = Vec::new();
        for told in told {
            let Some(group) = self.groups.get_mut(&told.group) else {
                continue;
            };
            let is_its_way = self.context.peers.peer_of(peer.node, told.group) == peer;
            if told.group == GroupId::SYSTEM || !is_its_way {
                continue;
            }
            let is_news = group.stamps.on_told(peer.node, told.stamp);
            if is_news {
                let own = group.stamps.stamp();
                let news = News::of_other_group(told.group, own, (peer.node, told.stamp));
                self.context.news.tell(news);
            }
            if told.asks || is_news {
                answers.push(word(group, false));
            }
        }
        self.send_stamps(peer, &answers);
    }
}

fn word(group: &Group, asks: bool) -> StampWord {
    StampWord {
        group: group.id(),
        stamp: group.stamps.stamp(),
        asks,
    }
}

fn has_member_at(group: &Group, node: NodeId) -> bool {
    let mut members = group.replica.configuration().members();
    members.any(|member| member.node == node)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: NodeId = NodeId::new(1);
    const TWO: NodeId = NodeId::new(2);

    #[test]
    fn a_stamped_group_hears_only_who_told_the_same_stamp() {
        let mut stamps = PeerStamps::new(Stamp::new(7));
        assert!(!stamps.is_same(ONE) && stamps.is_untold(ONE));
        assert!(!stamps.on_told(ONE, Stamp::new(7)));
        assert!(stamps.on_told(TWO, Stamp::new(8)));
        assert!(!stamps.on_told(TWO, Stamp::new(8)), "it is known");
        assert!(stamps.is_same(ONE) && !stamps.is_same(TWO));
        assert_eq!(stamps.others(), [(TWO, Stamp::new(8))]);
        stamps.forget(ONE);
        assert!(!stamps.is_same(ONE));
    }

    #[test]
    fn a_group_older_than_stamps_hears_everybody_but_another_group() {
        let mut stamps = PeerStamps::new(Stamp::new(0));
        assert!(stamps.is_same(ONE));
        assert!(stamps.on_told(ONE, Stamp::new(7)));
        assert!(!stamps.is_same(ONE) && stamps.is_same(TWO));
        stamps.set_aside();
        assert!(!stamps.is_same(TWO));
    }
}
