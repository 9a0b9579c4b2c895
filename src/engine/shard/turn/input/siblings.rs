//! The other shards of this node: messages between them, and requests that hop from one to another.
//!
//! ```text
//!   client ──> shard a (has the socket) ── Frame ──> shard b (has the group)
//!                 ^──────────────────── Answer ──────────┘
//! ```
//!
//! A client that knows the map sends to the right shard, and nothing hops. Other clients are served, too, with at most
//! one hop: a frame names its group or an attachment, and the number of an attachment tells which shard issued it.
//!
//! Shards share nothing. Shard 0 has group 0 and the node's manifest, and sends to the others what they need from
//! these.

use super::hops::STEP_WORD_BYTES;
use crate::shard::control::{SystemGroup, nodes, timeouts, upgrade};
use crate::shard::parts::requests::askers::Asked;
use crate::shard::parts::{ConnectionId, Outbox, Seams, SiblingMessage, Word};
use crate::shard::replica::versions;
use crate::shard::turn::shard::Shard;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, ShardId};
use margay_wire::admin::OperatorRequest;
use margay_wire::client::{
    Attachment as AttachmentNumber, ClientRequest, KeepAlive, KeepAliveItem, keep_alive,
};
use margay_wire::frame::{AnyFrame, AnyKind, header};
use margay_wire::refusal::Refusal;
use margay_wire::splitter::Splitter;
use std::collections::BTreeMap;

/// The shard that a frame belongs to.
enum Home {
    /// This shard.
    Here,
    /// Another shard.
    At(ShardId),
    /// Several shards, with the items for each.
    Spread(BTreeMap<ShardId, Vec<KeepAliveItem>>),
}

impl<S: Seams> Shard<S> {
    /// A message from another shard of this node arrived.
    pub fn on_sibling_message(&mut self, from: ShardId, message: SiblingMessage) {
        let (groups, context) = (&mut self.groups, &mut self.context);
        match message.0 {
            Word::Ready => {
                self.siblings.ready.insert(from);
                self.stand_in.on_copied(from, Index::ZERO);
            }
            Word::Frame { connection, bytes } => {
                self.siblings.taken.entry(from).or_default().requests += bytes.len();
                self.on_hopped(connection, &bytes);
            }
            Word::Taken(taken) => {
                self.siblings.requests.on_taken(from, taken.requests);
                context.outbox.on_answers_taken(from, taken.answers);
            }
            Word::Origin(connection, origin) => context.origins.on_open(connection, *origin),
            Word::Gone(connection) => {
                context.origins.on_closed(connection);
                context.attachments.on_closed(connection);
            }
            Word::Answer { connection, bytes } => {
                self.siblings.taken.entry(from).or_default().answers += bytes.len();
                context.send_client(connection, &bytes);
            }
            Word::Close(connection) => context.outbox.close(connection),
            Word::Membership { manifest, nodes } => {
                nodes::on_membership(context, &mut self.manifest, *manifest, nodes)
            }
            Word::Held { revision, count } => self.leaving.on_held(from, revision, count),
            Word::Versions(versions) => versions::follow(
                groups,
                context,
                &self.space,
                self.repairs.damaged(),
                versions,
            ),
            Word::Policies(policies) => context.policies = policies,
            Word::LargestStates(largest) => context.memory.on_largest_states(from, largest),
            Word::OlderDisk => context.older_disk.on_proof_of_sibling(),
            Word::CreationsDoubted(up_to) => context.older_disk.doubt_up_to(up_to),
            Word::Access(table) => self.access.follow(context, table),
            Word::Audit(record) => self.audit.record(context, *record),
            Word::Timing(order) => timeouts::on_order(groups, context, order),
            Word::TimingChanged(change) => self.timeouts.on_changed(&context.timing, from, change),
            Word::RaiseFormat(wanted) => upgrade::on_format_wanted(context, wanted),
            Word::FormatRaised(written) => {
                context.format.on_written(written);
            }
            Word::Census(census, last_group) => self.follow_census(census, last_group),
            Word::Create(births) => self.on_create(births),
            Word::CreateEmpty(new_replica) => self.create_empty(*new_replica),
            Word::Logged(groups) => self.on_logged(&groups),
            Word::Recorded(groups) => self.on_recorded(&groups),
            Word::Step(node, word) => {
                self.siblings.taken.entry(from).or_default().requests += STEP_WORD_BYTES;
                self.on_sibling_step_word(node, *word);
            }
            Word::MapCopy(copy) => self.stand_in.on_map_copy(context, copy),
            Word::MapCopied(version) => self.stand_in.on_copied(from, version),
            Word::Knock => context.send_sibling(from, SiblingMessage(Word::Present)),
            Word::Present => self.stand_in.on_first_present(context, &mut self.siblings),
            Word::Asked { survey, question } => {
                let part = Box::new(self.part_of(&question));
                let word = Word::Told { survey, part };
                self.context.send_sibling(from, SiblingMessage(word));
            }
            Word::Told { survey, part } => self.on_told(survey, from, *part),
        }
    }

    /// A frame arrived through another shard.
    fn on_hopped(&mut self, connection: ConnectionId, bytes: &[u8]) {
        self.siblings.hopped_requests += 1;
        if !self.context.attachments.is_open(connection) {
            self.context.attachments.on_open(connection);
        }
        for frame in Splitter::default().split_any(bytes).flatten() {
            self.take_client_frame(connection, &frame, Asked::decode(&frame));
        }
    }

    /// A client of this shard disconnected. Informs the shards that received its frames.
    pub(crate) fn on_hopper_gone(&mut self, connection: ConnectionId) {
        self.stand_in.on_closed(connection);
        for shard in self.siblings.hopped.remove(&connection).unwrap_or_default() {
            self.context
                .send_sibling(shard, SiblingMessage(Word::Gone(connection)));
        }
    }

    /// Sends a frame to the shard that it belongs to. Returns whether that is a different one.
    ///
    /// # Errors
    /// If that shard cannot accept it now.
    pub(crate) fn hop(
        &mut self,
        connection: ConnectionId,
        frame: &AnyFrame<'_>,
        asked: &Asked<'_>,
    ) -> Result<bool, Refusal> {
        if self.context.facts.shard_count == 1 {
            return Ok(false);
        }
        match self.home_of_frame(frame.kind, asked) {
            Home::Here => Ok(false),
            Home::At(shard) => {
                let mut bytes = header(frame.kind, frame.request, frame.body.len()).to_vec();
                bytes.extend_from_slice(frame.body);
                if !self
                    .stand_in
                    .hold_for_first(&mut self.context, connection, frame, &bytes)
                {
                    self.siblings
                        .hop_to(&mut self.context, shard, connection, bytes)?;
                }
                Ok(true)
            }
            Home::Spread(items) => {
                let mut refused = None;
                for (shard, items) in items {
                    let mut bytes = Vec::new();
                    KeepAlive::write(&mut bytes, frame.request, items.into_iter());
                    if shard == self.context.facts.shard {
                        for part in Splitter::default().split_any(&bytes).flatten() {
                            self.take_client_frame(connection, &part, Asked::decode(&part));
                        }
                    } else if let Err(refusal) =
                        self.siblings
                            .hop_to(&mut self.context, shard, connection, bytes)
                    {
                        // If one shard accepts nothing, the sessions on the other shards must still be kept alive.
                        refused.get_or_insert(refusal);
                    }
                }
                refused.map_or(Ok(true), Err)
            }
        }
    }

    /// The shard that a frame belongs to. A malformed one is refused here, unless its kind says where it belongs.
    fn home_of_frame(&self, kind: AnyKind, asked: &Asked<'_>) -> Home {
        let shard = match asked {
            Asked::Client(ClientRequest::KeepAlive(items)) => {
                return self.home_of_keep_alive(items);
            }
            Asked::Client(request) => match request.attachment() {
                Some(number) => self.home_of_attachment(number),
                None => request.group().map(|group| self.context.home_of(group)),
            },
            Asked::Operator(request) => Some(self.context.home_of(request.group())),
            Asked::Malformed => OperatorRequest::is_for_cluster(kind).then_some(ShardId::FIRST),
        };
        match shard {
            Some(shard) if shard != self.context.facts.shard => Home::At(shard),
            Some(_) | None => Home::Here,
        }
    }

    /// Each shard starts with its own number and counts attachments in steps of the number of shards. See
    /// `attachments`.
    fn home_of_attachment(&self, number: AttachmentNumber) -> Option<ShardId> {
        let shard = number.0 % u32::from(self.context.facts.shard_count);
        let shard = if mutant::is(Mutant::AttachmentHomeWrong) {
            (shard + 1) % u32::from(self.context.facts.shard_count)
        } else {
            shard
        };
        u16::try_from(shard).ok().map(ShardId::new)
    }

    fn home_of_keep_alive(&self, body: &[u8]) -> Home {
        let mut spread: BTreeMap<ShardId, Vec<KeepAliveItem>> = BTreeMap::new();
        for item in keep_alive(body) {
            let Ok(item) = item else { return Home::Here };
            if let Some(shard) = self.home_of_attachment(item.attachment) {
                spread.entry(shard).or_default().push(item);
            }
        }
        let own = self.context.facts.shard;
        match spread.keys().all(|shard| *shard == own) {
            true => Home::Here,
            false => Home::Spread(spread),
        }
    }

    /// Periodic: shard 0 renews the copies of the map. The other shards answer what it has kept waiting.
    pub(crate) fn tend_stand_in(&mut self) {
        // While group 0 cannot tell the map, the siblings keep the one that they have.
        let _ = self
            .stand_in
            .copy_map(&mut SystemGroup::of(&mut self.groups, &mut self.context));
        if let Some(copy) = self.stand_in.copy_if_overdue(self.context.alarms.tick()) {
            for (to, bytes) in self.stand_in.take_held() {
                for frame in Splitter::default().split_any(&bytes).flatten() {
                    self.take_client_frame(to.connection, &frame, Asked::decode(&frame));
                }
            }
            self.stand_in.answer_from(&mut self.context, &copy);
        }
    }
}
