//! Frames from other nodes, and the connections to them.

use crate::shard::context::ShardContext;
use crate::shard::group::Group;
use crate::shard::links::address::PeerId;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use crate::storage::record::{self, RecordView};
use margay_raft::AppendEntries;
use margay_types::ProcessLife;
use margay_wire::frame::{AnyKind, Frame};
use margay_wire::peer::{Envelope, PeerFrame, StreamWord};
use smallvec::SmallVec;

impl<S: Seams> Shard<S> {
    /// A connection to a peer is established. It concerns the groups that live on exactly that shard of the other node.
    pub fn on_peer_up(&mut self, peer: PeerId, life: ProcessLife) {
        self.wake_groups_with(peer);
        self.context.peers.on_up(peer, self.context.alarms.tick());
        // Nothing about a group may leave before its stamp.
        self.send_stamps_to(peer);
        self.send_space(Some(peer));
        self.send_places(peer);
        self.send_table(peer);
        self.membership.doubt_leaders();
        for (id, group) in self.groups.iter_mut() {
            if self.context.peers.peer_of(peer.node, id) == peer {
                group.on_peer_up(&mut self.context, peer.node, life);
            }
        }
    }

    /// The connection to a peer is closed.
    pub fn on_peer_down(&mut self, peer: PeerId) {
        self.wake_groups_with(peer);
        self.context.peers.on_down(peer);
    }

    /// A frame from a peer arrived. One that is malformed, or that peers do not send, is ignored.
    pub fn on_peer_frame(&mut self, peer: PeerId, frame: &Frame<'_, impl Copy + Into<AnyKind>>) {
        let Ok(frame) = PeerFrame::decode(&frame.any()) else {
            return;
        };
        match frame {
            PeerFrame::Append(envelope, append, records) => {
                self.on_peer_append(peer, envelope, &append, records);
            }
            PeerFrame::Messages(messages) => {
                let mut messages = messages.map_while(Result::ok).peekable();
                while let Some((envelope, message)) = messages.next() {
                    if let Some((next, _)) = messages.peek() {
                        self.prefetch_for_step(next.group);
                    }
                    let Some(group) = self.groups.get_mut(&envelope.group) else {
                        continue;
                    };
                    if group.accepts(&envelope, peer.node)
                        && self.context.peers.peer_of(peer.node, envelope.group) == peer
                    {
                        let from = envelope.from;
                        let from = group.counted_as(from);
                        group.on_message(&mut self.context, from, message);
                        self.go_on_if_many();
                    } else if group.must_ask(&envelope, peer.node) {
                        self.ask_for_stamp(peer, envelope.group);
                    } else if envelope.to > group.replica.number()
                        && group.stamps.is_same(peer.node)
                    {
                        self.repairs.on_outdated(envelope.group);
                    }
                }
            }
            PeerFrame::Chains(body) => self.on_chains(peer, body),
            PeerFrame::Room(body) => self.on_peer_space(peer, body),
            PeerFrame::Rest(body) => self.on_peer_beat(peer, body),
            PeerFrame::Invitation(body) => self.on_invitation(peer, body),
            PeerFrame::Stamps(body) => self.on_peer_stamps(peer, body),
            PeerFrame::History(body) => self.on_peer_history(peer, body),
            PeerFrame::Stream(word) => self.on_peer_stream(peer, &word),
            PeerFrame::Pleas(body) => self.on_replacement_requests(peer, body),
            PeerFrame::Nodes(body) => self.on_node_word(peer, body),
            PeerFrame::Places(body) => self.on_places(body),
            PeerFrame::Steps(body) => self.on_peer_step_word(peer.node, body),
            PeerFrame::Removals(body) => self.on_removal_word(peer, body),
            PeerFrame::Lineage(body) => self.on_lineage(peer, body),
            PeerFrame::Missing(body) => self.on_missing(peer, body),
            PeerFrame::Kept(body) => self.on_kept_word(peer, body),
            PeerFrame::Audit(body) => self.on_peer_audit(body),
            // Clippy names a frame that has no arm.
            _ => {}
        }
    }

    /// The group that an envelope is for, if it came on the connection of that group and the replica accepts it.
    #[inline]
    pub(crate) fn receiver_of(
        &mut self,
        peer: PeerId,
        envelope: &Envelope,
    ) -> Option<(&mut Group, &mut ShardContext<S>)> {
        let group = self.groups.get_mut(&envelope.group)?.as_mut();
        let is_its_way = self.context.peers.peer_of(peer.node, envelope.group) == peer;
        (is_its_way && group.accepts(envelope, peer.node)).then_some((group, &mut self.context))
    }

    fn on_peer_stream(&mut self, peer: PeerId, word: &StreamWord<'_>) {
        let id = word.envelope.group;
        if let Some(group) = self.groups.get_mut(&id)
            && group.accepts(&word.envelope, peer.node)
            && self.context.peers.peer_of(peer.node, id) == peer
        {
            group.on_stream(&mut self.context, word);
        }
    }

    fn on_peer_append(
        &mut self,
        peer: PeerId,
        envelope: Envelope,
        append: &AppendEntries,
        records: &[u8],
    ) {
        // The group's memory arrives while the records are checked.
        self.prefetch_for_append(envelope.group);
        let Some(records) = checked_records(records, append.last.since(append.previous.index))
        else {
            return;
        };
        let Some((group, context)) = self.receiver_of(peer, &envelope) else {
            return;
        };
        if records
            .iter()
            .all(|record| record.group() == envelope.group)
        {
            group.on_append(context, envelope.from, append, &records);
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
