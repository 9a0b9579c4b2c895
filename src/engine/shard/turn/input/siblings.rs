//! Handles messages from *siblings* (the other shards of this node), and routes each client request to the shard that
//! has its group.
//!
//! Shards share no state, and a client may be connected to any of them. A request for a group on another shard is
//! forwarded, and the response returns the same way:
//!
//! ```text
//!   client ──> shard a (has the socket) ── Frame ──> shard b (has the group)
//!                 ^──────────────────── Answer ──────────┘
//! ```
//!
//! A client can avoid the detour by connecting to the right shard. It finds that shard in the *cluster map*, which
//! lists where the groups are.
//!
//! A request is forwarded at most once, because any shard can compute its destination from the frame. A request about
//! the whole cluster goes to shard 0. Other requests name a group, or an *attachment*, which binds a session to the
//! connection. An attachment's number encodes the shard that has the session.

use super::forwarding::STEP_MESSAGE_BYTES;
use crate::shard::control::{SystemGroup, nodes, timeouts, upgrade};
use crate::shard::parts::requests::requester_kind::DecodedRequest;
use crate::shard::parts::{ConnectionId, Environment, Outbox, SiblingMessage, SiblingPayload};
use crate::shard::replica::versions;
use crate::shard::turn::shard::Shard;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, ShardId};
use margay_wire::admin::OperatorRequest;
use margay_wire::client::{
    Attachment as AttachmentNumber, ClientRequest, KeepAlive, KeepAliveItem, keep_alive,
};
use margay_wire::frame::{Frame, FrameKind, header};
use margay_wire::refusal::Refusal;
use margay_wire::splitter::Splitter;
use std::collections::BTreeMap;

/// The shard that a frame belongs to.
enum OwningShard {
    /// This shard.
    Here,
    /// Another shard.
    At(ShardId),
    /// The frame is a keep-alive, and some of its sessions are on other shards. The map has the keep-alive's items, one
    /// for each session, grouped by shard.
    Several(BTreeMap<ShardId, Vec<KeepAliveItem>>),
}

impl<S: Environment> Shard<S> {
    /// Handles a message from another shard of this node.
    pub fn on_sibling_message(&mut self, from: ShardId, message: SiblingMessage) {
        use SiblingPayload as Payload;
        let (groups, context) = (&mut self.groups, &mut self.context);
        match message.0 {
            Payload::Ready => {
                self.siblings.ready.insert(from);
                self.map_fallback.on_copy_acknowledged(from, Index::ZERO);
            }
            Payload::Frame { connection, bytes } => {
                self.siblings.consumed.entry(from).or_default().requests += bytes.len();
                self.on_forwarded_frames(connection, &bytes);
            }
            // Flow control: the sibling has handled this many of the bytes that this shard sent to it.
            Payload::Consumed(consumed) => {
                self.siblings.unacked_bytes.release(from, consumed.requests);
                context.outbox.on_answers_consumed(from, consumed.answers);
            }
            Payload::Origin(connection, origin) => context.origins.on_open(connection, *origin),
            Payload::Disconnected(connection) => {
                context.origins.on_closed(connection);
                context.attachments.on_closed(connection);
            }
            Payload::Answer { connection, bytes } => {
                self.siblings.consumed.entry(from).or_default().answers += bytes.len();
                context.send_client(connection, &bytes);
            }
            Payload::Close(connection) => context.outbox.close(connection),
            Payload::Membership { manifest, nodes } => {
                nodes::on_membership(context, &mut self.manifest, *manifest, nodes)
            }
            Payload::ReplicasHeld { revision, count } => {
                self.leaving.on_replica_count(from, revision, count)
            }
            Payload::Versions(new) => versions::adopt(groups, context, new),
            Payload::Policies(policies) => context.policies = policies,
            Payload::LargestStates(largest) => context.memory.on_largest_states(from, largest),
            Payload::DiskRollback => context.rollback.on_rollback_reported_by_sibling(),
            // A disk rollback may have erased the replicas that the metadata group created up to this index.
            Payload::ReplicasMaybeErased(up_to) => context.rollback.doubt_up_to(up_to),
            Payload::Access(table) => self.access.enforce(context, table),
            Payload::Audit(record) => self.audit.record(context, *record),
            Payload::Timing(order) => timeouts::apply_settings(groups, context, order),
            Payload::TimingChanged(change) => {
                self.timeouts.on_completed(&context.timing, from, change)
            }
            Payload::RaiseFormat(wanted) => upgrade::on_format_wanted(context, wanted),
            Payload::FormatRaised(written) => {
                context.format.on_written(written);
            }
            Payload::Census(census, last_group) => self.adopt_census(census, last_group),
            Payload::Create(replicas) => self.on_create(replicas),
            Payload::CreateEmpty(new_replica) => self.create_empty(*new_replica),
            Payload::CreationsLogged(groups) => self.on_logged(&groups),
            Payload::CreationsRecorded(groups) => self.on_recorded(&groups),
            Payload::MembershipStep(node, message) => {
                self.siblings.consumed.entry(from).or_default().requests += STEP_MESSAGE_BYTES;
                self.on_sibling_step_message(node, *message);
            }
            Payload::MapCopy(copy) => self.map_fallback.on_map_copy(context, copy),
            Payload::MapCopied(version) => self.map_fallback.on_copy_acknowledged(from, version),
            Payload::Ping => context.send_sibling(from, SiblingMessage(Payload::Pong)),
            Payload::Pong => self.map_fallback.on_pong(context, &mut self.siblings),
            Payload::GatherRequest { gather_id, query } => {
                let part = Box::new(self.local_part(&query));
                let message = Payload::GatherResponse { gather_id, part };
                self.context.send_sibling(from, SiblingMessage(message));
            }
            Payload::GatherResponse { gather_id, part } => {
                self.on_gather_response(gather_id, from, *part)
            }
        }
    }

    /// Handles a client's frame that a sibling has forwarded to this shard.
    fn on_forwarded_frames(&mut self, connection: ConnectionId, bytes: &[u8]) {
        self.siblings.forwarded_requests += 1;
        if !self.context.attachments.is_open(connection) {
            self.context.attachments.on_open(connection);
        }
        for frame in Splitter::default().split(bytes).flatten() {
            self.dispatch_client_frame(connection, &frame, DecodedRequest::decode(&frame));
        }
    }

    /// Reports a closed client connection to the siblings to which its frames were forwarded. Also drops its requests
    /// that wait in `map_fallback`.
    pub(crate) fn report_closed_to_siblings(&mut self, connection: ConnectionId) {
        self.map_fallback.on_closed(connection);
        for shard in self
            .siblings
            .forwarded_to
            .remove(&connection)
            .unwrap_or_default()
        {
            self.context.send_sibling(
                shard,
                SiblingMessage(SiblingPayload::Disconnected(connection)),
            );
        }
    }

    /// Forwards a frame if it belongs to another shard. Returns `false` if the caller must handle the frame itself.
    ///
    /// A keep-alive for sessions on several shards is split, and this shard's part is handled here. `map_fallback` may
    /// hold a frame for shard 0 until that shard has answered a ping.
    ///
    /// # Errors
    /// Fails if a shard that the frame belongs to is not ready or is overloaded.
    pub(crate) fn forward_if_remote(
        &mut self,
        connection: ConnectionId,
        frame: &Frame<'_>,
        decoded: &DecodedRequest<'_>,
    ) -> Result<bool, Refusal> {
        if self.context.facts.shard_count == 1 {
            return Ok(false);
        }
        match self.owner_of_frame(frame.kind, decoded) {
            OwningShard::Here => Ok(false),
            OwningShard::At(shard) => {
                let mut bytes = header(frame.kind, frame.request, frame.body.len()).to_vec();
                bytes.extend_from_slice(frame.body);
                if !self
                    .map_fallback
                    .hold_and_ping(&mut self.context, connection, frame, &bytes)
                {
                    self.siblings
                        .forward_to(&mut self.context, shard, connection, bytes)?;
                }
                Ok(true)
            }
            OwningShard::Several(items) => {
                let mut first_refusal = None;
                for (shard, items) in items {
                    let mut bytes = Vec::new();
                    KeepAlive::write(&mut bytes, frame.request, items.into_iter());
                    if shard == self.context.facts.shard {
                        for part in Splitter::default().split(&bytes).flatten() {
                            self.dispatch_client_frame(
                                connection,
                                &part,
                                DecodedRequest::decode(&part),
                            );
                        }
                    } else if let Err(refusal) =
                        self.siblings
                            .forward_to(&mut self.context, shard, connection, bytes)
                    {
                        // Continue after a refusal, because the sessions on the other shards must still be kept alive.
                        first_refusal.get_or_insert(refusal);
                    }
                }
                first_refusal.map_or(Ok(true), Err)
            }
        }
    }

    /// Returns the shard that a frame belongs to. A malformed frame is refused on this shard, except that a malformed
    /// request about the whole cluster goes to shard 0.
    fn owner_of_frame(&self, kind: FrameKind, decoded: &DecodedRequest<'_>) -> OwningShard {
        let shard = match decoded {
            DecodedRequest::Client(ClientRequest::KeepAlive(items)) => {
                return self.owner_of_keep_alive(items);
            }
            DecodedRequest::Client(request) => match request.attachment() {
                Some(number) => self.owner_of_attachment(number),
                None => request
                    .group()
                    .map(|group| self.context.owning_shard(group)),
            },
            DecodedRequest::Operator(request) => Some(self.context.owning_shard(request.group())),
            DecodedRequest::Malformed => {
                OperatorRequest::is_for_cluster(kind).then_some(ShardId::FIRST)
            }
        };
        match shard {
            Some(shard) if shard != self.context.facts.shard => OwningShard::At(shard),
            Some(_) | None => OwningShard::Here,
        }
    }

    /// Returns the shard that issued an attachment number. A shard only issues numbers that equal its own shard number
    /// modulo the number of shards.
    fn owner_of_attachment(&self, number: AttachmentNumber) -> Option<ShardId> {
        let shard = number.0 % u32::from(self.context.facts.shard_count);
        let shard = if mutant::is(Mutant::AttachmentHomeWrong) {
            (shard + 1) % u32::from(self.context.facts.shard_count)
        } else {
            shard
        };
        u16::try_from(shard).ok().map(ShardId::new)
    }

    fn owner_of_keep_alive(&self, body: &[u8]) -> OwningShard {
        let mut by_shard: BTreeMap<ShardId, Vec<KeepAliveItem>> = BTreeMap::new();
        for item in keep_alive(body) {
            let Ok(item) = item else {
                return OwningShard::Here;
            };
            if let Some(shard) = self.owner_of_attachment(item.attachment) {
                by_shard.entry(shard).or_default().push(item);
            }
        }
        let own_shard = self.context.facts.shard;
        match by_shard.keys().all(|shard| *shard == own_shard) {
            true => OwningShard::Here,
            false => OwningShard::Several(by_shard),
        }
    }

    /// Keeps the cluster map available while shard 0 hangs (see `map_fallback`). Called periodically.
    ///
    /// Shard 0 sends fresh copies of the map to the other shards. Each other shard checks whether shard 0 has left its
    /// ping unanswered for too long. If so, the shard handles its held requests itself, using its copy of the map.
    pub(crate) fn maintain_map_fallback(&mut self) {
        // If the map is not available now, the siblings keep their current copies.
        let _ = self
            .map_fallback
            .send_map_copies(&mut SystemGroup::of(&mut self.groups, &mut self.context));
        if let Some(copy) = self
            .map_fallback
            .copy_if_overdue(self.context.alarms.tick())
        {
            for (to, bytes) in self.map_fallback.take_held() {
                for frame in Splitter::default().split(&bytes).flatten() {
                    self.dispatch_client_frame(
                        to.connection,
                        &frame,
                        DecodedRequest::decode(&frame),
                    );
                }
            }
            self.map_fallback.answer_from(&mut self.context, &copy);
        }
    }
}
