//! Keeps a replica from accepting messages of a different Raft group that has the same group id.
//!
//! Group 0, which stores the cluster's metadata, assigns the ids. In a *forced recovery*, an operator lets a group
//! continue without its quorum, which may lose entries. If group 0 loses entries that way, it may assign an id a second
//! time.
//!
//! Each group therefore also has a *stamp*, which distinguishes groups with the same id. A replica ignores a peer until
//! their stamps match. Stamps are exchanged on two main occasions:
//!
//! * When a connection is established, both sides send the stamps of their common groups.
//! * When a replica starts, it sends its stamp and asks the peers for theirs. The peers that have the group respond.
//!
//! A group is *recovered* if it has itself had a forced recovery. Such a group also sends its *history*, the list of
//! its forced recoveries. Its replicas accept messages only from replicas with the same history; see `forced_recovery`.
//!
//! A group that the first releases created has the stamp 0. Unless it was recovered, such a group trusts a peer until
//! the peer reports a mismatch.

use crate::limits::STAMPS_PER_FRAME_MAX;
use crate::shard::parts::{Environment, Notice, Outbox, PeerId};
use crate::shard::replica::{Group, Groups, ShardContext};
use crate::shard::stored::identity::Identity;
use crate::shard::stored::recovery::DamagedGroup;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, History, NodeId, Stamp};
use margay_wire::peer::{
    Envelope, HistoryMessage, StampMessage, history, stamps, write_history, write_stamps,
};
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// The stamp and history of a replica's group, and what other nodes have reported as theirs.
#[derive(Debug)]
pub(crate) struct PeerStamps {
    /// The stamp of this replica's group.
    own: Stamp,
    /// The number that identifies this replica's history. It is 0 if no forced recovery is recorded.
    history: u32,
    /// The nodes that have reported the same stamp and the same history.
    matching: SmallVec<NodeId, 4>,
    /// The nodes that have reported a different stamp or a different history, each with its stamp.
    mismatches: Vec<(NodeId, Stamp)>,
    /// Whether the replica is set aside (quarantined) because group 0 does not know its group. It then exchanges no
    /// Raft messages.
    is_aside: bool,
}

impl PeerStamps {
    /// Creates the state for a replica that has not heard from any node yet.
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
            matching: SmallVec::new(),
            mismatches: Vec::new(),
            is_aside: false,
        }
    }

    /// Returns the stamp of this replica's group.
    pub(crate) fn stamp(&self) -> Stamp {
        self.own
    }

    /// Returns whether this replica may accept messages from `node`. The node must have reported a matching stamp and
    /// history. As an exception, a group with the stamp 0 that was never recovered trusts each node that has not
    /// reported a mismatch. A replica that is set aside trusts no node.
    pub(crate) fn is_trusted(&self, node: NodeId) -> bool {
        if mutant::is(Mutant::StampsIgnored) {
            return true;
        }
        !self.is_aside
            && if self.own == Stamp::new(0) && self.history == 0 {
                self.mismatches.iter().all(|(other, _)| *other != node)
            } else {
                self.matching.contains(&node)
            }
    }

    /// Returns whether `node` is neither trusted nor known to have a mismatch.
    fn is_unreported(&self, node: NodeId) -> bool {
        !self.is_trusted(node) && self.mismatches.iter().all(|(other, _)| *other != node)
    }

    /// Called when this replica adopts a new history, after a forced recovery. Forgets all reports, because they were
    /// compared with the old history.
    pub(crate) fn on_recovered(&mut self, history: u32) {
        self.history = history;
        self.matching.clear();
        self.mismatches.clear();
    }

    /// Records the stamp and history that `node` has reported. Returns whether this is a newly found mismatch.
    fn on_reported(&mut self, node: NodeId, stamp: Stamp, history: u32) -> bool {
        let known = self
            .mismatches
            .iter()
            .find(|(other, _)| *other == node)
            .copied();
        self.forget(node);
        if (stamp, history) == (self.own, self.history) {
            self.matching.push(node);
            return false;
        }
        self.mismatches.push((node, stamp));
        known != Some((node, stamp))
    }

    /// Forgets what `node` has reported. This is necessary after a reconnection, because the node may have come back
    /// with a different disk.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.matching.retain(|known| *known != node);
        self.mismatches.retain(|(known, _)| *known != node);
    }

    /// Returns the nodes that have a different group with this id, each with that group's stamp. Nodes that differ only
    /// in their history are left out.
    pub(crate) fn mismatches(&self) -> impl Iterator<Item = &(NodeId, Stamp)> {
        self.mismatches
            .iter()
            .filter(|(_, stamp)| *stamp != self.own)
    }

    /// Quarantines the replica, because group 0 knows no group with this id and stamp.
    pub(crate) fn set_aside(&mut self) {
        self.is_aside = true;
    }

    /// Returns whether the replica is quarantined, because group 0 knows no group with this id and stamp.
    pub(crate) fn is_aside(&self) -> bool {
        self.is_aside
    }
}

impl Group {
    /// Returns whether the replica is set aside (quarantined), because group 0 does not know its group.
    pub(crate) fn is_set_aside(&self) -> bool {
        self.stamps.is_aside
    }

    /// Called when a message from `node` was not accepted. Returns whether the node must be asked for its stamp, which
    /// is so in two cases:
    ///
    /// * The node has not reported a stamp yet.
    /// * This group was recovered, and the message is addressed to this replica's number. The node has reported a
    ///   mismatch, but may have got a new replica since then.
    pub(crate) fn must_ask_stamp(&self, envelope: &Envelope, node: NodeId) -> bool {
        let stamps = &self.stamps;
        let may_be_new_replica = envelope.to == self.replica.number() && stamps.history != 0;
        stamps.is_unreported(node) || may_be_new_replica && !stamps.is_trusted(node)
    }

    /// Asserts that `stamps` has the replica's real stamp and history, and that no node is listed as both matching and
    /// mismatching.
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
                .mismatches
                .iter()
                .all(|(node, _)| !stamps.matching.contains(node)),
            "a node has both the same group as {group} and another one: {stamps:?}"
        );
    }
}

/// Sends `peer` the stamps of the groups that this shard shares with it. Called when the peer connects.
pub(crate) fn send_stamps_to<S: Environment>(
    groups: &Groups,
    context: &mut ShardContext<S>,
    damaged: &[DamagedGroup],
    peer: PeerId,
) {
    let shared = groups.iter().filter(|(id, group)| {
        let is_compared = *id != GroupId::SYSTEM;
        // A recovered group is announced even to nodes without a member, because any node may still have a replica from
        // an earlier history.
        (is_compared && has_member_at(group, peer.node) || group.stamps.history != 0)
            && context.peers.peer_of(peer.node, *id) == peer
    });
    let shared: Vec<GroupId> = shared.map(|(id, _)| id).collect();
    send_stamps(groups, context, damaged, peer, &shared, false);
}

/// Called when the replicas in `ids` have been created or started. Sends their stamps to the nodes of their members,
/// and asks for the stamps of those nodes. Skips groups that have the stamp 0 and were never recovered.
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

/// Sends the stamp of `group` to one peer, and asks for the peer's stamp.
///
/// A new replica may need this to reach its leader. It knows only the group's initial members, so `ask_for_stamps`
/// misses a leader that joined later.
pub(crate) fn ask_for_stamp<S: Environment>(
    groups: &Groups,
    context: &mut ShardContext<S>,
    damaged: &[DamagedGroup],
    peer: PeerId,
    group: GroupId,
) {
    send_stamps(groups, context, damaged, peer, &[group], true);
}

/// Sends `peer` the stamps of the groups `ids`, with the history for each recovered group. If `asks` is set, the peer
/// is asked to respond with its own stamps.
fn send_stamps<S: Environment>(
    groups: &Groups,
    context: &mut ShardContext<S>,
    damaged: &[DamagedGroup],
    peer: PeerId,
    ids: &[GroupId],
    asks: bool,
) {
    let (mut stamps, mut frames) = (Vec::new(), Vec::new());
    for id in ids {
        match groups.get(id) {
            Some(group) if group.stamps.history != 0 => {
                let _ = write_history(&mut frames, &history_message(group, asks));
            }
            Some(group) => stamps.push((*id, group.stamps.stamp())),
            // The group has no running replica here. If it has a damaged replica, send that replica's stamp (the second
            // part of its `origin`). The leader of a recovered group then responds with its history.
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
            .map(|&(group, stamp)| StampMessage { group, stamp, asks });
        write_stamps(&mut frames, &stamps.collect::<Vec<_>>());
    }
    if !frames.is_empty() {
        context.outbox.send_peer(peer, &frames);
    }
}

/// Handles stamps that a peer has sent without a history. For the groups that run on this shard, responds with the
/// local stamp if the peer asks for it, or if a new mismatch is found.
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
    let to_answer: Vec<GroupId> = reported.map(|reported| reported.group).collect();
    send_stamps(groups, context, damaged, peer, &to_answer, false);
}

/// Handles the stamp and history that a peer has sent for a recovered group. Returns the decoded message, so that the
/// caller can compare the histories. Returns `None` in these cases:
///
/// * The message is malformed.
/// * It came on a different connection than the one that carries this group's messages.
/// * It is about a different group with the same id.
pub(crate) fn on_peer_history<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    damaged: &[DamagedGroup],
    peer: PeerId,
    body: &[u8],
) -> Option<HistoryMessage> {
    let reported = history(body).ok()?;
    let (group, stamp, asks) = (reported.group, reported.stamp, reported.asks);
    if on_stamp(
        groups,
        context,
        peer,
        StampMessage { group, stamp, asks },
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

/// Records one stamp that a peer has reported, and logs a newly found conflict of stamps. Returns whether the peer must
/// be sent the local stamp in response.
fn on_stamp<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    reported: StampMessage,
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
        let notice = Notice::of_stamp_mismatch(reported.group, own, (peer.node, reported.stamp));
        context.notices.push(notice);
    }
    reported.asks || is_new_mismatch
}

fn history_message(group: &Group, asks: bool) -> HistoryMessage {
    let mut message = HistoryMessage::default();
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
    fn a_stamped_group_trusts_only_nodes_with_the_same_stamp() {
        let mut stamps = PeerStamps::new(Stamp::new(7));
        assert!(!stamps.is_trusted(ONE) && stamps.is_unreported(ONE));
        assert!(!stamps.on_reported(ONE, Stamp::new(7), 0));
        assert!(stamps.on_reported(TWO, Stamp::new(8), 0));
        assert!(!stamps.on_reported(TWO, Stamp::new(8), 0), "it is known");
        assert!(stamps.is_trusted(ONE) && !stamps.is_trusted(TWO));
        assert_eq!(
            stamps.mismatches().collect::<Vec<_>>(),
            [&(TWO, Stamp::new(8))]
        );
        stamps.forget(ONE);
        assert!(!stamps.is_trusted(ONE));
    }

    #[test]
    fn an_unstamped_group_trusts_a_node_until_a_mismatch() {
        let mut stamps = PeerStamps::new(Stamp::new(0));
        assert!(stamps.is_trusted(ONE));
        assert!(stamps.on_reported(ONE, Stamp::new(7), 0));
        assert!(!stamps.is_trusted(ONE) && stamps.is_trusted(TWO));
        stamps.set_aside();
        assert!(!stamps.is_trusted(TWO));
    }
}
