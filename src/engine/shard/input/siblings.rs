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

use crate::limits::{NOT_READY_RETRY_MS, OVERLOADED_RETRY_MS};
use crate::shard::links::address::ConnectionId;
use crate::shard::links::message::{SiblingMessage, Word};
use crate::shard::links::outbox::Outbox;
use crate::shard::links::seams::Seams;
use crate::shard::requests::askers::Asked;
use crate::shard::shard::Shard;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, NodeId, ShardId};
use margay_wire::admin::OperatorRequest;
use margay_wire::client::{
    Attachment as AttachmentNumber, ClientRequest, KeepAlive, KeepAliveItem, keep_alive,
};
use margay_wire::frame::{AnyFrame, AnyKind, header};
use margay_wire::peer::StepWord;
use margay_wire::refusal::Refusal;
use margay_wire::splitter::Splitter;
use std::collections::BTreeMap;

/// What a word about members counts for between shards.
const STEP_WORD_BYTES: usize = 256;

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
    /// The shard of this node that a group belongs to.
    pub(crate) fn home_of(&self, group: GroupId) -> ShardId {
        group.shard(self.facts.shard_count)
    }

    /// All other shards of this node.
    pub(crate) fn siblings(&self) -> impl Iterator<Item = ShardId> + use<S> {
        let own = self.facts.shard;
        (0..self.facts.shard_count)
            .map(ShardId::new)
            .filter(move |shard| *shard != own)
    }

    /// Sends a message to all other shards of this node.
    pub(crate) fn tell_siblings(&mut self, word: impl Fn() -> Word) {
        for shard in self.siblings() {
            self.context.send_sibling(shard, SiblingMessage(word()));
        }
    }

    /// A message from another shard of this node arrived.
    pub fn on_sibling_message(&mut self, from: ShardId, message: SiblingMessage) {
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
                self.context.outbox.on_answers_taken(from, taken.answers);
            }
            Word::Origin(connection, origin) => self.context.origins.on_open(connection, *origin),
            Word::Gone(connection) => {
                self.context.origins.on_closed(connection);
                self.context.attachments.on_closed(connection);
            }
            Word::Answer { connection, bytes } => {
                self.siblings.taken.entry(from).or_default().answers += bytes.len();
                self.context.send_client(connection, &bytes);
            }
            Word::Close(connection) => self.context.outbox.close(connection),
            Word::Membership { manifest, nodes } => self.on_membership(*manifest, nodes),
            Word::Held { revision, count } => self.on_held(from, revision, count),
            Word::Versions(versions) => self.follow_versions(versions),
            Word::Access(table) => self.follow_access(table),
            Word::Audit(record) => self.audit(*record),
            Word::Timing(order) => self.on_timing_order(order),
            Word::TimingChanged(change) => self.context.timing.on_changed(from, change),
            Word::RaiseFormat(wanted) => self.on_format_wanted(wanted),
            Word::FormatRaised(written) => {
                self.context.format.on_written(written);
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
            Word::MapCopy(copy) => self.on_map_copy(copy),
            Word::MapCopied(version) => self.stand_in.on_copied(from, version),
            Word::Knock => self
                .context
                .send_sibling(from, SiblingMessage(Word::Present)),
            Word::Present => self.on_first_present(),
            Word::Asked { survey, question } => {
                let part = Box::new(self.part_of(&question));
                let word = Word::Told { survey, part };
                self.context.send_sibling(from, SiblingMessage(word));
            }
            Word::Told { survey, part } => self.on_told(survey, from, *part),
        }
    }

    /// Sends a word about members to another shard. It counts like a request, and is dropped if there is no room.
    pub(crate) fn hop_step_word(&mut self, shard: ShardId, node: Option<NodeId>, word: StepWord) {
        if self.siblings.ready.contains(&shard)
            && self.siblings.requests.try_cross(shard, STEP_WORD_BYTES)
        {
            let word = Word::Step(node, Box::new(word));
            self.context.send_sibling(shard, SiblingMessage(word));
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

    /// At the end of the turn, tells other shards how much of their data was handled, so that they may send more.
    pub(crate) fn acknowledge_hops(&mut self) {
        let taken = &mut self.siblings.taken;
        for (shard, taken) in taken.extract_if(.., |_, taken| taken.must_be_told()) {
            self.context
                .send_sibling(shard, SiblingMessage(Word::Taken(taken)));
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
        if self.facts.shard_count == 1 {
            return Ok(false);
        }
        match self.home_of_frame(frame.kind, asked) {
            Home::Here => Ok(false),
            Home::At(shard) => {
                let mut bytes = header(frame.kind, frame.request, frame.body.len()).to_vec();
                bytes.extend_from_slice(frame.body);
                if !self.hold_for_first(connection, frame, &bytes) {
                    self.hop_to(shard, connection, bytes)?;
                }
                Ok(true)
            }
            Home::Spread(items) => {
                let mut refused = None;
                for (shard, items) in items {
                    let mut bytes = Vec::new();
                    KeepAlive::write(&mut bytes, frame.request, items.into_iter());
                    if shard == self.facts.shard {
                        for part in Splitter::default().split_any(&bytes).flatten() {
                            self.take_client_frame(connection, &part, Asked::decode(&part));
                        }
                    } else if let Err(refusal) = self.hop_to(shard, connection, bytes) {
                        // If one shard accepts nothing, the sessions on the other shards must still be kept alive.
                        refused.get_or_insert(refusal);
                    }
                }
                refused.map_or(Ok(true), Err)
            }
        }
    }

    pub(crate) fn hop_to(
        &mut self,
        shard: ShardId,
        connection: ConnectionId,
        bytes: Vec<u8>,
    ) -> Result<(), Refusal> {
        if !self.siblings.ready.contains(&shard) {
            return Err(Refusal::NotReady {
                retry_after_ms: NOT_READY_RETRY_MS,
            });
        }
        if !self.siblings.requests.try_cross(shard, bytes.len()) {
            return Err(Refusal::Overloaded {
                retry_after_ms: OVERLOADED_RETRY_MS,
            });
        }
        let hopped = self.siblings.hopped.entry(connection).or_default();
        if hopped.insert(shard)
            && let Some(origin) = self.context.origins.get(connection)
        {
            let word = Word::Origin(connection, Box::new(origin.clone()));
            self.context.send_sibling(shard, SiblingMessage(word));
        }
        let word = Word::Frame { connection, bytes };
        self.context.send_sibling(shard, SiblingMessage(word));
        Ok(())
    }

    /// The shard that a frame belongs to. A malformed one is refused here, unless its kind says where it belongs.
    fn home_of_frame(&self, kind: AnyKind, asked: &Asked<'_>) -> Home {
        let shard = match asked {
            Asked::Client(ClientRequest::KeepAlive(items)) => {
                return self.home_of_keep_alive(items);
            }
            Asked::Client(request) => match request.attachment() {
                Some(number) => self.home_of_attachment(number),
                None => request.group().map(|group| self.home_of(group)),
            },
            Asked::Operator(request) => Some(self.home_of(request.group())),
            Asked::Malformed => OperatorRequest::is_for_cluster(kind).then_some(ShardId::FIRST),
        };
        match shard {
            Some(shard) if shard != self.facts.shard => Home::At(shard),
            Some(_) | None => Home::Here,
        }
    }

    /// Each shard starts with its own number and counts attachments in steps of the number of shards. See
    /// `attachments`.
    fn home_of_attachment(&self, number: AttachmentNumber) -> Option<ShardId> {
        let shard = number.0 % u32::from(self.facts.shard_count);
        let shard = if mutant::is(Mutant::AttachmentHomeWrong) {
            (shard + 1) % u32::from(self.facts.shard_count)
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
        let own = self.facts.shard;
        match spread.keys().all(|shard| *shard == own) {
            true => Home::Here,
            false => Home::Spread(spread),
        }
    }
}
