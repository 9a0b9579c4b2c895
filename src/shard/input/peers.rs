//! Frames from other nodes, and the connections to them.

use crate::shard::links::address::PeerId;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use crate::storage::record::{self, RecordView};
use margay_types::ProcessLife;
use margay_wire::admin::MapNode;
use margay_wire::frame::{Frame, FrameKind};
use margay_wire::peer;
use smallvec::SmallVec;

impl<S: Seams> Shard<S> {
    /// Sets the nodes of the cluster. The shard keeps connections to all others.
    pub(crate) fn set_nodes(&mut self, mut nodes: Vec<MapNode>) {
        let means = &mut self.means;
        nodes.retain(|node| node.node != means.node);
        let own = (self.facts.shard, self.facts.shard_count);
        means.peers.set_nodes(&nodes, own, &mut means.outbox);
    }

    /// A connection to a peer is established. It concerns the groups that live on exactly that shard of the other node.
    pub fn on_peer_up(&mut self, peer: PeerId, life: ProcessLife) {
        self.wake_groups_with(peer);
        self.means.peers.on_up(peer);
        // Nothing about a group may leave before its stamp.
        self.tell_stamps(peer);
        self.tell_room(Some(peer));
        self.tell_places(peer);
        for (group, hosted) in self.groups.iter_mut() {
            if self.means.peers.peer_of(peer.node, group) != peer {
                continue;
            }
            hosted.kin.forget(peer.node);
            let numbers: Vec<_> = hosted
                .replica
                .configuration()
                .members()
                .filter(|member| member.node == peer.node)
                .map(|member| member.number)
                .collect();
            hosted.on_followers_back(&numbers, self.means.now_ns);
            hosted.tell_chain_again(&mut self.means, peer.node);
            let is_new_life = hosted.peer_lives.insert(peer.node, life) != Some(life);
            for number in numbers {
                if is_new_life {
                    hosted.on_new_life(&mut self.means, number);
                }
                hosted.on_connected(&mut self.means, number);
            }
        }
    }

    /// The connection to a peer is closed.
    pub fn on_peer_down(&mut self, peer: PeerId) {
        self.wake_groups_with(peer);
        self.means.peers.on_down(peer);
    }

    /// A frame from a peer arrived.
    pub fn on_peer_frame(&mut self, peer: PeerId, frame: &Frame<'_>) {
        match frame.kind {
            FrameKind::PeerAppend => self.on_peer_append(peer, frame.body),
            FrameKind::PeerMessages => {
                for message in peer::messages(frame.body) {
                    let Ok((envelope, message)) = message else {
                        return;
                    };
                    let Some(hosted) = self.groups.get_mut(&envelope.group) else {
                        continue;
                    };
                    if hosted.accepts(&envelope, peer.node)
                        && self.means.peers.peer_of(peer.node, envelope.group) == peer
                    {
                        let from = envelope.from;
                        #[cfg(feature = "mutants")]
                        let from = hosted.counted_as(from);
                        hosted.on_message(&mut self.means, from, message);
                        self.go_on_if_many();
                    } else if hosted.kin.is_untold(peer.node) {
                        self.ask_for_stamps(&[envelope.group]);
                    } else if envelope.to > hosted.replica.number() && hosted.kin.is_same(peer.node)
                    {
                        self.mendings.outdated.insert(envelope.group);
                    }
                }
            }
            FrameKind::PeerChains => self.on_chains(peer, frame.body),
            FrameKind::PeerRoom => self.on_peer_room(peer, frame.body),
            FrameKind::PeerRest => self.on_peer_rest(peer, frame.body),
            FrameKind::PeerInvitation => self.on_invitation(peer, frame.body),
            FrameKind::PeerStamps => self.on_peer_stamps(peer, frame.body),
            FrameKind::PeerStream => self.on_peer_stream(peer, frame.body),
            FrameKind::PeerPleas => self.on_pleas(peer, frame.body),
            FrameKind::PeerPlaces => self.on_places(frame.body),
            FrameKind::PeerMissing => self.on_missing(peer, frame.body),
            // Peers send no other kinds of frames.
            FrameKind::Open
            | FrameKind::Attach
            | FrameKind::Command
            | FrameKind::Query
            | FrameKind::KeepAlive
            | FrameKind::Listen
            | FrameKind::LooseCommand
            | FrameKind::GroupSkip
            | FrameKind::Close
            | FrameKind::Map
            | FrameKind::Response
            | FrameKind::Event
            | FrameKind::NodeInfo
            | FrameKind::Bootstrap
            | FrameKind::KeyspaceCreate
            | FrameKind::KeyspaceList
            | FrameKind::Status
            | FrameKind::Chain
            | FrameKind::Upgrade
            | FrameKind::GroupMembers
            | FrameKind::KeyspaceDelete
            | FrameKind::NodeReplace
            | FrameKind::ReplicaRecover => {}
        }
    }

    fn on_peer_stream(&mut self, peer: PeerId, body: &[u8]) {
        let Ok(word) = peer::stream(body) else { return };
        let group = word.envelope.group;
        if let Some(hosted) = self.groups.get_mut(&group)
            && hosted.accepts(&word.envelope, peer.node)
            && self.means.peers.peer_of(peer.node, group) == peer
        {
            hosted.on_stream(&mut self.means, &word);
        }
    }

    fn on_peer_append(&mut self, peer: PeerId, body: &[u8]) {
        let Ok((envelope, append, records)) = peer::append(body) else {
            return;
        };
        let Some(hosted) = self.groups.get_mut(&envelope.group) else {
            return;
        };
        let is_its_way = self.means.peers.peer_of(peer.node, envelope.group) == peer;
        if !is_its_way || !hosted.accepts(&envelope, peer.node) {
            return;
        }
        let Some(records) = checked_records(records, append.last.since(append.previous.index))
        else {
            return;
        };
        if records
            .iter()
            .all(|record| record.group() == envelope.group)
        {
            hosted.on_append(&mut self.means, envelope.from, &append, &records);
            self.go_on_if_many();
        }
    }
}

/// The records of an append that announces `count` of them; `None` if one is damaged.
fn checked_records(bytes: &[u8], count: u64) -> Option<SmallVec<[RecordView<'_>; 1]>> {
    let count_max = bytes.len() / record::RECORD_HEADER_BYTES;
    let count = usize::try_from(count).map_or(count_max, |count| count.min(count_max));
    let mut records = SmallVec::with_capacity(count);
    for record in record::records(bytes) {
        records.push(record.ok()?);
    }
    Some(records)
}
