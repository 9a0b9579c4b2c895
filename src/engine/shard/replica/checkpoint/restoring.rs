//! A group that is created for a backup gets its first state from an operator.
//!
//! ```text
//!   all members: no log, no campaign ──> one takes the state as a stream, with the operator as its sender
//!     ──> it alone can be elected ──> it streams to the others ──> its first entry is committed: `Ready`
//!     ──> the operator opens the group, when all of its keyspace are ready
//! ```
//!
//! The creation names the state by its hash, so all members that get one get the same. It counts as a committed
//! beginning of the log. So it does no harm to give it to several members, or to one that is far behind the others.

use crate::codes::Code;
use crate::limits::{NO_SPACE_RETRY_MS, NOT_READY_RETRY_MS};
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::checkpoint::incoming_stream::{
    IncomingStream, ReceiveStage, StreamSource,
};
use crate::shard::replica::{Group, ShardContext};
use crate::shard::stored::checkpoint_format;
use crate::storage::record::{self, RecordView};
use crate::storage::{RelocationReason, SpaceLevel};
use margay_raft::{EntryKind, Position};
use margay_types::{Index, Rules};
use margay_wire::admin::backup::{RestoreAction, RestoreStage, RestoreStep};
use margay_wire::peer::StreamOffer;
use margay_wire::refusal::Refusal;

const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};

impl Group {
    /// A step of a restore. One that does not fit the stage of the replica changes nothing.
    pub(crate) fn restore_step<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        request: RestoreStep,
    ) -> Result<RestoreStage, Refusal> {
        let seed = self.identity.description().seed();
        if seed.is_none_or(|seed| seed.state != request.state) {
            return Err(Refusal::BadRequest);
        }
        let stage = self.restore_stage();
        let is_empty = self.replica.lacks_first_state()
            && matches!(stage, RestoreStage::Empty | RestoreStage::Failed(_));
        match request.action {
            RestoreAction::Begin {
                index,
                term,
                chunks,
                bytes,
            } if is_empty => {
                self.begin_restore(context, Position { term, index }, chunks, bytes)?;
            }
            RestoreAction::Chunk(number, chunk) if stage == RestoreStage::WantsChunk(number) => {
                self.store_restored_chunk(context, chunk.bytes())?;
            }
            RestoreAction::Entries(records) if stage == RestoreStage::WantsEntries => {
                let stored = self.store_restored_entries(context, records.bytes());
                if stored == Err(Refusal::BadRequest) {
                    // The list in the state may be what is wrong. Then no repeat would get past it.
                    self.drop_incoming(context);
                }
                stored?;
            }
            RestoreAction::End(hash)
                if matches!(stage, RestoreStage::Reading | RestoreStage::WantsEntries) =>
            {
                self.end_restore(context, hash);
            }
            RestoreAction::Open if stage == RestoreStage::Ready => {
                self.open_restored_group(context)?
            }
            RestoreAction::Look
            | RestoreAction::Begin { .. }
            | RestoreAction::Chunk(..)
            | RestoreAction::Entries(_)
            | RestoreAction::End(_)
            | RestoreAction::Open => {}
            _ => return Err(Refusal::BadRequest),
        }
        Ok(self.restore_stage())
    }

    /// Tells the core and a new host that the group began with a backup, if it did.
    pub(crate) fn apply_seed(&mut self) {
        if let Some(seed) = self.identity.description().seed() {
            self.replica.begin_with_state();
            self.machine.host.close_until(seed.era);
        }
    }

    /// What clients are told by a replica that does not know of the opening. The leader may.
    #[cold]
    pub(crate) fn refusal_while_closed(&mut self) -> Refusal {
        self.require_leader().err().unwrap_or(NOT_READY)
    }

    /// Was this replica created for a backup, and has neither its state nor a leader that could send it?
    pub(crate) fn awaits_backup(&self) -> bool {
        self.replica.lacks_first_state()
            && self.replica.leader().is_none()
            && self
                .identity
                .description()
                .is_first_member(self.replica.number())
    }

    /// Says that the group serves nobody. A member that merely waits for its leader's state does not.
    pub(crate) fn restore_notice(&self) -> Option<Notice> {
        let description = self.identity.description();
        let is_restoring = match self.replica.lacks_first_state() {
            true => self.awaits_backup(),
            false => self.machine.host.is_closed() && self.machine.state.is_running(),
        };
        (is_restoring && !self.is_set_aside()).then(|| Notice {
            code: Code::BeingRestored,
            group: Some(self.id()),
            text: format!(
                "keyspace {} serves nobody until `margay restore` has ended; if that was interrupted, repeat it",
                description.keyspace()
            ),
        })
    }

    fn restore_stage(&self) -> RestoreStage {
        if !self.replica.lacks_first_state() {
            return match self.machine.state.stopped() {
                None if !self.machine.host.is_closed() => RestoreStage::Open,
                None if self.has_applied_own_term() => RestoreStage::Ready,
                None => RestoreStage::Filled,
                Some(_) if self.is_being_built() => RestoreStage::Filled,
                Some(stopped) => RestoreStage::Failed(stopped.to_string()),
            };
        }
        let incoming = self.checkpoints.incoming.as_deref();
        match (
            incoming.map(|it| (it.source, &it.stage, it.next)),
            &self.checkpoints.unusable_reason,
        ) {
            (None, Some(reason)) => RestoreStage::Failed(reason.to_string()),
            _ if self.replica.leader().is_some() => RestoreStage::Filled,
            (None | Some((StreamSource::Leader, ..)), _) => RestoreStage::Empty,
            (Some((StreamSource::OperatorDone, ..)), _) => RestoreStage::Filled,
            // The first chunk in the log is the preamble.
            (Some((StreamSource::Operator, ReceiveStage::Receiving, next)), _) => {
                RestoreStage::WantsChunk(next.saturating_sub(1))
            }
            (
                Some((StreamSource::Operator, ReceiveStage::Stored(_) | ReceiveStage::Decoding, _)),
                _,
            ) => RestoreStage::Reading,
            (Some((StreamSource::Operator, ReceiveStage::Decoded(_), _)), _) => {
                RestoreStage::WantsEntries
            }
        }
    }

    /// The preamble names this group and its members, so it is made here.
    fn begin_restore<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        at: Position,
        chunks: u32,
        bytes: u64,
    ) -> Result<(), Refusal> {
        let description = self.identity.description();
        let members = description
            .configuration()
            .filter(|_| at.index > Index::ZERO && chunks > 0);
        let members = (Index::ZERO, members.ok_or(Refusal::BadRequest)?);
        let preamble = checkpoint_format::preamble(
            Rules::RESTORING,
            self.identity.created(),
            description,
            &members,
        );
        if !context.format.request(Rules::RESTORING) {
            return Err(NOT_READY);
        }
        self.drop_incoming(context);
        self.step(context, |core, effects| {
            core.expect_first_state(at, effects)
        });
        // Hash and chain are known when all has arrived.
        let offer = StreamOffer {
            chunks: chunks.saturating_add(1),
            bytes: bytes.saturating_add(preamble.len() as u64),
            hash: [0; 16],
            effect_chain: [0; 16],
        };
        let number = context.workers.last_stream.advance();
        let mut incoming = IncomingStream::new(number, at, offer, context.now_ns);
        incoming.source = StreamSource::Operator;
        self.checkpoints.incoming = Some(Box::new(incoming));
        self.checkpoints.unusable_reason = None;
        context.housekeeping.add(self.id());
        self.store_restored_chunk(context, &preamble)
            .inspect_err(|_| self.drop_incoming(context))
    }

    fn store_restored_chunk<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        chunk: &[u8],
    ) -> Result<(), Refusal> {
        self.require_space(context)?;
        let position = |group: &Self| {
            group
                .checkpoints
                .incoming
                .as_ref()
                .map(|it| (it.at, it.next))
        };
        let (at, number) = position(self).ok_or(NOT_READY)?;
        self.on_chunk(context, at, number, chunk);
        (position(self) != Some((at, number)))
            .then_some(())
            .ok_or(NOT_READY)
    }

    fn store_restored_entries<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        records: &[u8],
    ) -> Result<(), Refusal> {
        self.require_space(context)?;
        let group = self.id();
        let incoming = self.checkpoints.incoming.as_mut();
        let fetch = incoming
            .and_then(|it| it.fetch.as_mut())
            .ok_or(Refusal::BadRequest)?;
        let is_listed = |it: &RecordView<'_>| it.group() == group && fetch.contains(it);
        let entries = record::records(records).map(|it| it.ok().filter(is_listed));
        let mut entries: Vec<_> = entries.collect::<Option<_>>().ok_or(Refusal::BadRequest)?;
        entries.retain(|it| {
            context
                .log
                .kept_bytes(group, crate::storage::EntryId::of(it))
                .is_none()
        });
        let written = context
            .log
            .write_relocated(group, &entries, RelocationReason::Stream);
        let count = *written.as_ref().unwrap_or(&0);
        context.fail_on_error(written);
        if count > 0 {
            fetch.stored = context.log.newest();
            // If the state is dropped, nothing needs these copies.
            self.request_sweep(context);
        }
        (count == entries.len()).then_some(()).ok_or(NOT_READY)
    }

    /// From here on it is like any stream: it is installed when the log has all entries that live at it.
    fn end_restore<S: Environment>(&mut self, context: &mut ShardContext<S>, hash: u128) {
        if let Some(incoming) = &mut self.checkpoints.incoming {
            if !incoming.was_sent_with(hash) {
                // An earlier sender has left a chunk that it had read wrongly.
                return self.drop_incoming(context);
            }
            incoming.source = StreamSource::OperatorDone;
            if let Some(fetch) = &mut incoming.fetch {
                fetch.on_all_sent(context.now_ns);
            }
        }
        self.try_install(context);
    }

    /// A restore must not take the space that lets the other groups free some. If none comes, what has arrived is
    /// dropped, so that they can write again.
    fn require_space<S: Environment>(&mut self, context: &ShardContext<S>) -> Result<(), Refusal> {
        let has_space = context.log.space_level() == SpaceLevel::Free && !context.memory.is_full();
        if let Some(incoming) = &mut self.checkpoints.incoming {
            incoming.without_space_ns =
                (!has_space).then(|| incoming.without_space_ns.unwrap_or(context.now_ns));
        }
        has_space.then_some(()).ok_or(Refusal::NoSpace {
            retry_after_ms: NO_SPACE_RETRY_MS,
        })
    }

    fn open_restored_group<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> Result<(), Refusal> {
        // Other settings may be under way, which these would undo.
        if self.may_maintain() && context.format.request(Rules::RESTORING) {
            let settings = self
                .machine
                .host
                .opening_settings()
                .ok_or(Refusal::StoppedMachine)?;
            self.require_serving()?
                .append_housekeeping(context, EntryKind::Settings, &settings);
        }
        Ok(())
    }
}
