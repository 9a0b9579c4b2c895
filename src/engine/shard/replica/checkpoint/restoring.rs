//! Restores a group from a backup, which an operator's `margay restore` sends to one of the members.
//!
//! A restore creates a new group, whose members start with empty logs and do not campaign. The group is *closed*, which
//! means that it serves no clients. The restore then proceeds as follows:
//!
//! 1. One member receives the state from the operator, in the same way as a checkpoint (a snapshot) from a leader.
//! 2. Only that member can be elected. As leader, it sends the state to the other members.
//! 3. When the leader has applied an entry of its own term, it reports `Ready`.
//! 4. When all groups of the keyspace are ready, the operator opens them.
//!
//! The group is created with a *seed*, which contains the hash of the expected state. Each request must name that hash,
//! so all restored members get the same state. The state counts as a committed prefix of the log. It is therefore
//! harmless if the operator restores several members, or restores a member after the others have moved on.

use crate::codes::Code;
use crate::limits::{NO_SPACE_RETRY_MS, NOT_READY_RETRY_MS};
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::checkpoint::incoming_stream::{
    IncomingStream, ReceiveStage, StreamSource,
};
use crate::shard::replica::{Group, ShardContext};
use crate::shard::stored::checkpoint_format;
use crate::storage::record::{self, RecordView};
use crate::storage::{Disk, IoClass, RelocationReason, SpaceLevel};
use margay_raft::{EntryKind, Position};
use margay_types::{Index, Rules};
use margay_wire::admin::backup::{RestoreAction, RestoreStage, RestoreStep};
use margay_wire::peer::StreamOffer;
use margay_wire::refusal::Refusal;

const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};

/// Asks the operator to retry if the allowance for background I/O does not permit another piece of a restore now.
fn require_allowance<S: Environment>(context: &ShardContext<S>) -> Result<(), Refusal> {
    let delay = context.log.disk().background().delay(IoClass::Operator);
    delay.map_or(Ok(()), |_| Err(NOT_READY))
}

/// Returns whether the shard has the disk space and the memory to accept more data of a restore.
pub(super) fn has_space_for_restore<S: Environment>(context: &ShardContext<S>) -> bool {
    context.log.space_level() == SpaceLevel::Free && !context.memory.is_full()
}

/// Accounts for `bytes` of a restore that were appended to the log.
fn charge_restored<S: Environment>(context: &mut ShardContext<S>, bytes: usize) {
    context.client_writes.on_background_appended(bytes);
    context
        .log
        .disk()
        .background()
        .charge(IoClass::Operator, bytes);
}

impl Group {
    /// Handles one request of a restore, and returns the replica's stage afterwards. A request that does not match the
    /// current stage changes nothing.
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
        let can_begin = self.replica.lacks_first_snapshot()
            && matches!(stage, RestoreStage::Empty | RestoreStage::Failed(_));
        match request.action {
            RestoreAction::Begin {
                index,
                term,
                chunks,
                bytes,
            } if can_begin => {
                self.begin_restore(context, Position { term, index }, chunks, bytes)?;
            }
            RestoreAction::Chunk(number, chunk) if stage == RestoreStage::WantsChunk(number) => {
                require_allowance(context)?;
                self.store_restored_chunk(context, chunk.bytes())?;
                charge_restored(context, chunk.bytes().len());
            }
            RestoreAction::Entries(records) if stage == RestoreStage::WantsEntries => {
                require_allowance(context)?;
                let stored = self.store_restored_entries(context, records.bytes());
                if stored == Err(Refusal::BadRequest) {
                    // Start over, because a retry might fail in the same way. The entries were checked against a list
                    // in the received state, and that list may itself be corrupt.
                    self.drop_incoming(context);
                }
                stored?;
                charge_restored(context, records.bytes().len());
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

    /// Prepares a group that has a seed, and does nothing for other groups. Tells the Raft core that the log begins
    /// with a snapshot. Tells the newly created state machine that it is closed until an entry opens it.
    pub(crate) fn apply_seed(&mut self) {
        if let Some(seed) = self.identity.description().seed() {
            self.replica.begin_with_snapshot();
            self.machine.host.close_until(seed.era);
        }
    }

    /// Returns the refusal for a client's request while the group is closed on this replica. A follower refers the
    /// client to the leader, which may already have opened the group.
    #[cold]
    pub(crate) fn refusal_while_closed(&mut self) -> Refusal {
        self.require_leader().err().unwrap_or(NOT_READY)
    }

    /// Returns whether this replica is an initial member of a restored group, and has neither the state nor a leader
    /// that could send it.
    pub(crate) fn awaits_backup(&self) -> bool {
        self.replica.lacks_first_snapshot()
            && self.replica.leader().is_none()
            && self
                .identity
                .description()
                .is_first_member(self.replica.number())
    }

    /// Returns a health notice if the group serves no clients because its restore is unfinished. Returns `None` on a
    /// member that is only waiting for the state from its leader.
    pub(crate) fn restore_notice(&self) -> Option<Notice> {
        let description = self.identity.description();
        let is_restoring = match self.replica.lacks_first_snapshot() {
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

    /// Returns how far the restore has progressed on this replica. `Reading` means that the chunks are being made
    /// durable or decoded. `Filled` means that the replica needs no more data from the operator.
    fn restore_stage(&self) -> RestoreStage {
        if !self.replica.lacks_first_snapshot() {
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
            incoming.map(|it| (it.source, &it.stage, it.next_chunk)),
            &self.checkpoints.unusable_reason,
        ) {
            (None, Some(reason)) => RestoreStage::Failed(reason.to_string()),
            _ if self.replica.leader().is_some() => RestoreStage::Filled,
            (None | Some((StreamSource::Leader, ..)), _) => RestoreStage::Empty,
            (Some((StreamSource::OperatorDone, ..)), _) => RestoreStage::Filled,
            // Chunk 0 in the log is the preamble that `begin_restore` adds, so the operator's chunk numbers are lower
            // by one.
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

    /// Starts to receive the state from the operator, and writes the checkpoint's preamble as the first chunk. The
    /// preamble describes this group and its members, so it is created here instead of coming from the backup.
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
        let preamble = checkpoint_format::encode_preamble(
            Rules::FLOOR,
            self.identity.created(),
            description,
            &members,
        );
        self.drop_incoming(context);
        self.step(context, |core, effects| {
            core.adopt_snapshot_term(at, effects)
        });
        // The two hashes are filled in later: `hash` when the last chunk is stored, and `effect_chain` when the state
        // is installed.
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
        context.housekeeping.add_periodic(self.id());
        self.store_restored_chunk(context, &preamble)
            .inspect_err(|_| self.drop_incoming(context))
    }

    /// Writes the next chunk to the log. Fails if the log lacks space (see `require_space`). Fails with `NOT_READY` if
    /// `on_chunk` did not store the chunk.
    fn store_restored_chunk<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        chunk: &[u8],
    ) -> Result<(), Refusal> {
        self.require_space(context)?;
        let next_chunk_of = |group: &Self| {
            group
                .checkpoints
                .incoming
                .as_ref()
                .map(|it| (it.at, it.next_chunk))
        };
        let (at, number) = next_chunk_of(self).ok_or(NOT_READY)?;
        self.on_chunk(context, at, number, chunk);
        (next_chunk_of(self) != Some((at, number))).ok_or(NOT_READY)
    }

    /// Writes log entries from the backup to the log. These are entries that the state refers to, but does not contain.
    /// Fails with `BadRequest` if a record is malformed, or the state does not list it.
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
                .kept_entry_bytes(group, crate::storage::EntryId::of(it))
                .is_none()
        });
        let written = context
            .log
            .write_relocated(group, &entries, RelocationReason::Stream);
        let count = *written.as_ref().unwrap_or(&0);
        context.fail_on_error(written);
        if count > 0 {
            fetch.last_batch = context.log.newest();
            // If the restore is abandoned, these copies become garbage. Request the cleanup that would reclaim them.
            self.request_sweep(context);
        }
        (count == entries.len()).ok_or(NOT_READY)
    }

    /// Verifies the hash of the chunks that the operator has sent. The state is then treated like a checkpoint from a
    /// leader: it is installed once the log has all entries that the state refers to.
    fn end_restore<S: Environment>(&mut self, context: &mut ShardContext<S>, hash: u128) {
        if let Some(incoming) = &mut self.checkpoints.incoming {
            if !incoming.matches_upload(hash) {
                // A stored chunk is wrong, for example because an earlier attempt misread the backup. Start over.
                return self.drop_incoming(context);
            }
            incoming.source = StreamSource::OperatorDone;
            if let Some(fetch) = &mut incoming.fetch {
                fetch.on_all_sent(context.now_ns);
            }
        }
        self.try_install(context);
    }

    /// Refuses the request if disk space or memory is short. A restore must not take the reserve that other groups need
    /// in order to free space.
    ///
    /// Also records when the shortage began. If it persists, `run_incoming` discards the received chunks, so that the
    /// other groups can write again.
    fn require_space<S: Environment>(&mut self, context: &ShardContext<S>) -> Result<(), Refusal> {
        let has_space = has_space_for_restore(context);
        if let Some(incoming) = &mut self.checkpoints.incoming {
            incoming.without_space_ns =
                (!has_space).then(|| incoming.without_space_ns.unwrap_or(context.now_ns));
        }
        has_space.ok_or(Refusal::NoSpace {
            retry_after_ms: NO_SPACE_RETRY_MS,
        })
    }

    /// Appends the settings entry that opens the group to clients. Does nothing if the leader cannot append it yet.
    fn open_restored_group<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> Result<(), Refusal> {
        // `may_append_housekeeping` is false while an entry that the leader appended on its own initiative is
        // unapplied. Such an entry may change the settings. The opening entry is built from the current settings, so it
        // would undo that change.
        if self.may_append_housekeeping() {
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
