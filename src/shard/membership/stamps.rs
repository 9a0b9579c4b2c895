//! Two histories of group 0 may have given the same number to different groups. So peers tell each other the stamps of
//! the groups that they share, before any other message about them, and a replica never takes a message that is meant
//! for another group with the same number.
//!
//! ```text
//!   connected   stamps of all common groups ──>        <── stamps of all common groups
//!   born        stamp, asks ──>                        <── stamp, if the peer has the group already
//! ```

use crate::limits::STAMPS_PER_FRAME_MAX;
use crate::shard::group::Hosted;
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
pub(crate) struct Kin {
    own: Stamp,
    /// The nodes that have the same group by this number.
    same: SmallVec<[NodeId; 4]>,
    /// The nodes that have another group by this number, with its stamp.
    others: Vec<(NodeId, Stamp)>,
    /// Whether group 0 knows no such group. The replica then takes part in nothing.
    is_aside: bool,
}

impl Kin {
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

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: NodeId = NodeId::new(1);
    const TWO: NodeId = NodeId::new(2);

    #[test]
    fn a_stamped_group_hears_only_who_told_the_same_stamp() {
        let mut kin = Kin::new(Stamp::new(7));
        assert!(!kin.is_same(ONE) && kin.is_untold(ONE));
        assert!(!kin.on_told(ONE, Stamp::new(7)));
        assert!(kin.on_told(TWO, Stamp::new(8)));
        assert!(!kin.on_told(TWO, Stamp::new(8)), "it is known");
        assert!(kin.is_same(ONE) && !kin.is_same(TWO));
        assert_eq!(kin.others(), [(TWO, Stamp::new(8))]);
        kin.forget(ONE);
        assert!(!kin.is_same(ONE));
    }

    #[test]
    fn a_group_older_than_stamps_hears_everybody_but_another_group() {
        let mut kin = Kin::new(Stamp::new(0));
        assert!(kin.is_same(ONE));
        assert!(kin.on_told(ONE, Stamp::new(7)));
        assert!(!kin.is_same(ONE) && kin.is_same(TWO));
        kin.set_aside();
        assert!(!kin.is_same(TWO));
    }
}
