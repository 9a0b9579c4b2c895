//! Two histories of group 0 may have given the same number to different groups. So peers tell each other the stamps of
//! the groups that they share, before any other message about them, and a replica never takes a message that is meant
//! for another group with the same number. A group that was recovered tells its history with its stamp, and takes
//! messages only from the same history: see `forced_recovery`.
//!
//! ```text
//!   connected   stamps of all common groups ──>        <── stamps of all common groups
//!   created        stamp, asks ──>                        <── stamp, if the peer has the group already
//! ```

use crate::limits::STAMPS_PER_FRAME_MAX;
use crate::shard::parts::{Environment, Notice, Outbox, PeerId};
use crate::shard::replica::{Group, Groups, ShardContext};
use crate::shard::stored::identity::Identity;
use crate::shard::stored::recovery::DamagedGroup;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, History, NodeId, Rules, Stamp};
use margay_wire::peer::{
    Envelope, HistoryWord, StampWord, history, stamps, write_history, write_stamps,
};
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// What the other nodes say about the group of this replica.
#[derive(Debug)]
pub(crate) struct PeerStamps {
    own: Stamp,
    /// The number of the history of this replica.
    history: u32,
    /// The nodes that have the same group by this number, in the same history.
    same: SmallVec<[NodeId; 4]>,
    /// The nodes that have another group by this number, or another history of it, with the stamp.
    others: Vec<(NodeId, Stamp)>,
    /// Whether group 0 knows no such group. The replica then takes part in nothing.
    is_aside: bool,
}

impl PeerStamps {
    /// Nobody has told anything yet.
    pub(crate) fn of(identity: &Identity) -> Self {
        let history = History::number_of(identity.created().recovery_number);
        Self {
            history,
            ..Self::new(identity.description().stamp)
        }
    }

    fn new(own: Stamp) -> Self {
        Self {
            own,
            history: 0,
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
    /// older than stamps and was never recovered.
    pub(crate) fn is_same(&self, node: NodeId) -> bool {
        if mutant::is(Mutant::StampsIgnored) {
            return true;
        }
        !self.is_aside
            && if self.own == Stamp::new(0) && self.history == 0 {
                self.others.iter().all(|(other, _)| *other != node)
            } else {
                self.same.contains(&node)
            }
    }

    /// Whether a node has yet to tell the stamp of its group.
    fn is_unreported(&self, node: NodeId) -> bool {
        !self.is_same(node) && self.others.iter().all(|(other, _)| *other != node)
    }

    /// This replica has taken over. All others belong to another history.
    pub(crate) fn on_recovered(&mut self, history: u32) {
        self.history = history;
        self.same.clear();
        self.others.clear();
    }

    /// A node told the stamp and the history of its group. Returns whether they differ, and that was not known.
    fn on_reported(&mut self, node: NodeId, stamp: Stamp, history: u32) -> bool {
        let known = self
            .others
            .iter()
            .find(|(other, _)| *other == node)
            .copied();
        self.forget(node);
        if (stamp, history) == (self.own, self.history) {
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
    pub(crate) fn others(&self) -> impl Iterator<Item = &(NodeId, Stamp)> {
        self.others.iter().filter(|(_, stamp)| *stamp != self.own)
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

    /// Must a node whose message was not accepted be asked what it has? If it knows the number of this replica, it may
    /// have another replica than when it told that.
    pub(crate) fn must_ask(&self, envelope: &Envelope, node: NodeId) -> bool {
        let stamps = &self.stamps;
        let is_for_this = envelope.to == self.replica.number() && stamps.history != 0;
        stamps.is_unreported(node) || is_for_this && !stamps.is_same(node)
    }

    /// The replica tells peers its own stamp and history, and has one opinion of each peer.
    pub(crate) fn check_stamps(&self) {
        let (group, stamps) = (self.id(), &self.stamps);
        assert!(
            stamps.own == self.identity.description().stamp,
            "group {group} tells another stamp than its own: {stamps:?}"
        );
        assert!(
            stamps.history == self.history_number(),
            "group {group} tells another history than its own: {stamps:?}"
        );
        assert!(
            stamps
                .others
                .iter()
                .all(|(node, _)| !stamps.same.contains(node)),
            "a node has both the same group as {group} and another one: {stamps:?}"
        );
    }
}

/// A peer is connected: tells it the stamps of the groups that this shard shares with it.
pub(crate) fn send_stamps_to<S: Environment>(
    groups: &Groups,
    context: &mut ShardContext<S>,
    damaged: &[DamagedGroup],
    peer: PeerId,
) {
    let is_known = context.rules() >= Rules::HEALING;
    let shared = groups.iter().filter(|(id, group)| {
        // Groups without a stamp are compared only if the peer may know a group that has one.
        let is_compared =
            *id != GroupId::SYSTEM && (is_known || group.stamps.stamp() != Stamp::new(0));
        // Any node may have a replica of an earlier history.
        (is_compared && has_member_at(group, peer.node) || group.stamps.history != 0)
            && context.peers.peer_of(peer.node, *id) == peer
    });
    let shared: Vec<GroupId> = shared.map(|(id, _)| id).collect();
    send_stamps(groups, context, damaged, peer, &shared, false);
}

/// The rules by which stamps are compared are in force.
pub(crate) fn send_all_stamps<S: Environment>(
    groups: &Groups,
    context: &mut ShardContext<S>,
    damaged: &[DamagedGroup],
) {
    if context.rules() >= Rules::HEALING {
        for peer in context.peers.connected() {
            send_stamps_to(groups, context, damaged, peer);
        }
    }
}

/// Replicas were created: tells the peers of their groups the stamps, and asks for theirs.
pub(crate) fn ask_for_stamps<S: Environment>(
    groups: &Groups,
    context: &mut ShardContext<S>,
    damaged: &[DamagedGroup],
    ids: &[GroupId],
) {
    let mut by_peer: BTreeMap<PeerId, Vec<GroupId>> = BTreeMap::new();
    for id in ids {
        let Some(group) = groups.get(id) else {
            continue;
        };
        if group.stamps.stamp() == Stamp::new(0) && group.stamps.history == 0 {
            continue;
        }
        for member in group.replica.configuration().members() {
            let peer = context.peers.peer_of(member.node, *id);
            by_peer.entry(peer).or_default().push(*id);
        }
    }
    for (peer, ids) in by_peer {
        send_stamps(groups, context, damaged, peer, &ids, true);
    }
}

/// Asks one peer. A new replica knows only the first members, and its leader may be none of them.
pub(crate) fn ask_for_stamp<S: Environment>(
    groups: &Groups,
    context: &mut ShardContext<S>,
    damaged: &[DamagedGroup],
    peer: PeerId,
    group: GroupId,
) {
    send_stamps(groups, context, damaged, peer, &[group], true);
}

fn send_stamps<S: Environment>(
    groups: &Groups,
    context: &mut ShardContext<S>,
    damaged: &[DamagedGroup],
    peer: PeerId,
    ids: &[GroupId],
    asks: bool,
) {
    if context.peers.offer_of(peer.node) < Some(Rules::HEALING) {
        return;
    }
    let (mut stamps, mut frames) = (Vec::new(), Vec::new());
    for id in ids {
        match groups.get(id) {
            Some(group) if group.stamps.history != 0 => {
                let _ = write_history(&mut frames, &history_message(group, asks));
            }
            Some(group) => stamps.push((*id, group.stamps.stamp())),
            // A damaged replica asks for the history of a leader that would replace it.
            None => {
                let origin = damaged
                    .iter()
                    .find(|it| it.group == *id)
                    .and_then(|damaged| damaged.origin);
                stamps.push((*id, origin.unwrap_or_default().1));
            }
        }
    }
    for stamps in stamps.chunks(STAMPS_PER_FRAME_MAX) {
        let stamps = stamps
            .iter()
            .map(|&(group, stamp)| StampWord { group, stamp, asks });
        write_stamps(&mut frames, &stamps.collect::<Vec<_>>());
    }
    if !frames.is_empty() {
        context.outbox.send_peer(peer, &frames);
    }
}

/// A peer told the stamps of groups that it has, and that were never recovered.
pub(crate) fn on_peer_stamps<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    damaged: &[DamagedGroup],
    peer: PeerId,
    body: &[u8],
) {
    let Ok(reported) = stamps(body) else { return };
    let reported = reported
        .filter(|reported| on_stamp(groups, context, peer, *reported, History::FIRST.number()));
    let answered: Vec<GroupId> = reported.map(|reported| reported.group).collect();
    send_stamps(groups, context, damaged, peer, &answered, false);
}

/// A peer told the stamp and the history of a group that was recovered. Returns its word if it means the same
/// group as this shard, so that the histories can be compared.
pub(crate) fn on_peer_history<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    damaged: &[DamagedGroup],
    peer: PeerId,
    body: &[u8],
) -> Option<HistoryWord> {
    let reported = history(body).ok()?;
    let (group, stamp, asks) = (reported.group, reported.stamp, reported.asks);
    if on_stamp(
        groups,
        context,
        peer,
        StampWord { group, stamp, asks },
        reported.number,
    ) {
        send_stamps(groups, context, damaged, peer, &[group], false);
    }
    let own = match groups.get(&group) {
        Some(own) => Some(own.stamps.stamp()),
        None => damaged
            .iter()
            .find(|it| it.group == group)
            .and_then(|it| Some(it.origin?.1)),
    };
    let is_right_connection = context.peers.peer_of(peer.node, group) == peer;
    (is_right_connection && own.is_none_or(|own| own == stamp)).then_some(reported)
}

/// Returns whether the peer gets an answer.
fn on_stamp<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    reported: StampWord,
    history: u32,
) -> bool {
    let is_right_connection = context.peers.peer_of(peer.node, reported.group) == peer;
    let Some(group) = groups
        .get_mut(&reported.group)
        .filter(|_| is_right_connection)
    else {
        return false;
    };
    let is_new_mismatch = group.stamps.on_reported(peer.node, reported.stamp, history);
    let own = group.stamps.stamp();
    if is_new_mismatch && own != reported.stamp {
        let notice = Notice::of_other_group(reported.group, own, (peer.node, reported.stamp));
        context.notices.push(notice);
    }
    reported.asks || is_new_mismatch
}

fn history_message(group: &Group, asks: bool) -> HistoryWord {
    let mut message = HistoryWord::default();
    message.group = group.id();
    message.stamp = group.stamps.stamp();
    message.asks = asks;
    message.number = group.stamps.history;
    message.history = group.history().clone();
    message.lineage = group.replica.lineage().encode();
    message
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
        assert!(!stamps.is_same(ONE) && stamps.is_unreported(ONE));
        assert!(!stamps.on_reported(ONE, Stamp::new(7), 0));
        assert!(stamps.on_reported(TWO, Stamp::new(8), 0));
        assert!(!stamps.on_reported(TWO, Stamp::new(8), 0), "it is known");
        assert!(stamps.is_same(ONE) && !stamps.is_same(TWO));
        assert_eq!(stamps.others().collect::<Vec<_>>(), [&(TWO, Stamp::new(8))]);
        stamps.forget(ONE);
        assert!(!stamps.is_same(ONE));
    }

    #[test]
    fn a_group_older_than_stamps_hears_everybody_but_another_group() {
        let mut stamps = PeerStamps::new(Stamp::new(0));
        assert!(stamps.is_same(ONE));
        assert!(stamps.on_reported(ONE, Stamp::new(7), 0));
        assert!(!stamps.is_same(ONE) && stamps.is_same(TWO));
        stamps.set_aside();
        assert!(!stamps.is_same(TWO));
    }
}
