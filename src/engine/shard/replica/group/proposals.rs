//! Turns a client's command into a log entry on the leader.
//!
//! Clients retry commands, and may have many in flight, but each command of a session must be applied once and in
//! order. So a client numbers the commands of its session, and the leader compares each sequence number with the number
//! that it expects next:
//!
//! ```text
//!   the expected number   check capacity (`admission`), validate, append, and answer when the entry is applied
//!   an earlier number     a retry: answer with the cached output, or wait together with the original request
//!   a later number        a gap: refuse, and tell the client the expected number
//! ```
//!
//! If a new command is refused here, it is not stored and does not use up its sequence number. The client can send it
//! again with the same number.

use crate::limits::{
    COMMAND_BYTES_MAX, GROWTH_UNCHECKED_BYTES_MAX, OVERLOADED_RETRY_MS, PROPOSAL_BYTES_MAX,
    WAITERS_MAX,
};
use crate::shard::parts::requests::attachments::Attachment;
use crate::shard::parts::requests::sequencing::SequencePosition;
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::{Group, Leader, ShardContext};
use crate::storage::record;
use margay_machine::{CommandDigest, CommandView, Outcome, SKIP};
use margay_raft::{EntryKind, ProposeError};
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, SequenceNumber, SessionId};
use margay_wire::refusal::Refusal;

impl Group {
    /// Handles a command of a session that is attached to the requester's connection.
    pub(crate) fn on_command<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        attachment: &Attachment,
        payload: &[u8],
    ) {
        if let Err(refusal) = self.try_command(context, to, attachment, payload) {
            self.note_session_activity(context, attachment.session);
            context.refuse(to, self.head(), &refusal);
        }
    }

    /// Appends the command, or handles it as a retry, depending on its sequence number. The caller sends the refusal if
    /// this fails.
    fn try_command<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        attachment: &Attachment,
        payload: &[u8],
    ) -> Result<(), Refusal> {
        let mut leader = self.require_serving()?;
        let header = decode_header(payload)?;
        if header.session != Some(attachment.session) {
            return Err(Refusal::BadRequest);
        }
        let (session, sequence) = (attachment.session, header.sequence);
        match leader.classify_sequence(session, sequence)? {
            SequencePosition::Earlier if mutant::is(Mutant::DuplicateExecuted) => {
                leader.append_command(context, to, session, &header, payload)
            }
            SequencePosition::Next => leader.append_command(context, to, session, &header, payload),
            SequencePosition::Earlier => {
                self.note_session_activity(context, session);
                self.require_serving()?
                    .on_retry(context, to, session, &header)
            }
            SequencePosition::Gap { next } => Err(Refusal::NextIs { sequence: next }),
        }
    }
}

impl Leader<'_> {
    /// Handles a command of consistency level `None`, which has no session. Retries cannot be detected, so each retry
    /// is appended as a new command.
    pub(crate) fn try_sessionless_command<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        payload: &[u8],
    ) -> Result<(), Refusal> {
        let header = decode_header(payload)?;
        if header.session.is_some() {
            return Err(Refusal::BadRequest);
        }
        self.admit(context, &header, payload.len())?;
        let checked = self.machine.host.check_with_growth(&header).ok();
        let (_, growth_bytes) = checked
            .filter(|_| self.machine.host.takes_loose_commands())
            .ok_or(Refusal::BadOperation)?;
        self.append_with_growth(
            context,
            to,
            self.entry_kind_of(&header),
            (payload, growth_bytes),
        )?;
        self.state.backoff.on_accepted();

        Ok(())
    }

    /// Compares `sequence` with the number that the leader expects next from `session`. Fails if the session is not
    /// open, or if the leader must apply more entries before it can tell.
    #[inline(always)]
    fn classify_sequence(
        &mut self,
        session: SessionId,
        sequence: SequenceNumber,
    ) -> Result<SequencePosition, Refusal> {
        let has_applied_own_term = self.has_applied_own_term();
        let applied = self.machine.host.applied_index();
        let host = &self.machine.host;

        let not_ready = Refusal::NotReady {
            retry_after_ms: crate::limits::NOT_READY_RETRY_MS,
        };
        if !self.state.sequencing.is_ready(applied) {
            return Err(not_ready);
        }
        let position = self.state.sequencing.position(session, sequence, || {
            host.session(session).map(|view| view.applied)
        });
        match position {
            Some(position) => Ok(position),
            None if has_applied_own_term => Err(self.machine.no_session_refusal(session)),
            None => Err(not_ready),
        }
    }

    /// Admits, validates and appends a command that has the expected sequence number. The leader then expects the
    /// following number.
    fn append_command<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        session: SessionId,
        header: &CommandView<'_>,
        payload: &[u8],
    ) -> Result<(), Refusal> {
        // Check admission before validating the command, so that an overloaded leader is spared that work.
        //
        // A client sends the operation `SKIP` to abandon a sequence number, which unblocks its later commands. So
        // `SKIP` gets the lenient `admit_entry` instead of `admit`.
        if header.operation == SKIP {
            self.admit_entry(context, payload.len())?;
        } else {
            self.admit(context, header, payload.len())?;
        }
        let (command, growth_bytes) = self
            .machine
            .host
            .check_with_growth(header)
            .map_err(|_| Refusal::BadOperation)?;
        let limits = self.machine.host.limits();
        if !limits.is_in_window(command.sequence, command.acknowledged_below) {
            return Err(Refusal::WindowFull);
        }
        self.admit_output(session, &command, context.now_ns)?;
        self.append_with_growth(
            context,
            to,
            self.entry_kind_of(header),
            (payload, growth_bytes),
        )?;
        let output_bytes_max = command.cached_bytes_max;
        self.state
            .sequencing
            .record(session, command.sequence, output_bytes_max);
        self.state.backoff.on_accepted();

        Ok(())
    }

    /// Returns the kind of entry for a command. `CommandKeeping` is for operations whose log entries the machine may
    /// keep as part of its state.
    #[inline]
    fn entry_kind_of(&self, command: &CommandView<'_>) -> EntryKind {
        match self.machine.host.keeps(command.operation) {
            false => EntryKind::CommandPlain,
            true => EntryKind::CommandKeeping,
        }
    }

    /// Appends an entry, and registers the request `to`, which is answered when the entry is applied.
    pub(crate) fn append_for_request<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        kind: EntryKind,
        payload: &[u8],
    ) -> Result<(), Refusal> {
        self.append_with_growth(context, to, kind, (payload, 0))
    }

    /// Works like `append_for_request`, for a command that needs `growth_bytes` of extra memory when it is applied.
    /// Refuses the command if that memory is not available. While the command waits, its growth counts towards the
    /// bytes in flight.
    #[inline(always)]
    fn append_with_growth<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        kind: EntryKind,
        (payload, growth_bytes): (&[u8], usize),
    ) -> Result<(), Refusal> {
        if growth_bytes > GROWTH_UNCHECKED_BYTES_MAX
            && !context.memory.has_space_for(growth_bytes as u64)
        {
            return Err(Refusal::NoSpace {
                retry_after_ms: crate::limits::NO_SPACE_RETRY_MS,
            });
        }
        let growth_bytes = growth_bytes.min(PROPOSAL_BYTES_MAX);
        if growth_bytes > 0 && !context.memory.admit_growth(growth_bytes as u64) {
            return Err(self.refuse_overloaded(context.now_ns));
        }
        let index = self.append(context, kind, payload)?;

        let bytes = payload.len() + growth_bytes;
        self.state.waiters.push(index, to, bytes, context.now_ns);
        Ok(())
    }

    /// Proposes an entry to the Raft core, appends it to the log, and schedules its replication. Returns its index.
    ///
    /// Refuses the entry while a backup has paused the group or leadership is being transferred, so callers need not
    /// check that. Entries that the core creates itself, such as configurations, do not pass through this function.
    pub(crate) fn append<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        kind: EntryKind,
        payload: &[u8],
    ) -> Result<Index, Refusal> {
        if self.state.backup_hold.blocks_appends(context.now_ns) {
            return Err(Refusal::NotReady {
                retry_after_ms: crate::limits::NOT_READY_RETRY_MS,
            });
        }
        let size_bytes = u32::try_from(record::record_bytes(payload.len()))
            .expect("payloads are far below 4 GiB");
        let proposed = self
            .replica
            .propose(kind, size_bytes)
            .map_err(|error| match error {
                ProposeError::NotLeader { .. } => self.routing().not_leader(),
                ProposeError::Transferring => Refusal::NotReady {
                    retry_after_ms: crate::limits::NOT_READY_RETRY_MS,
                },
            })?;
        self.store(context, proposed, kind, &[payload]);
        let group = self.id();
        self.ready_flags
            .schedule_send(group, &mut context.ready_list);
        Ok(proposed.position.index)
    }

    /// Handles a retry, a command whose sequence number has been used before. The command is not logged again. The
    /// client gets the cached output, or waits together with the original request. It is refused if a different command
    /// was applied under that number.
    #[cold]
    fn on_retry<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        session: SessionId,
        command: &CommandView<'_>,
    ) -> Result<(), Refusal> {
        let (has_applied_own_term, sequence) = (self.has_applied_own_term(), command.sequence);
        let (command_key, digest) = ((session, sequence), CommandDigest::of(command));
        if self.machine.host.has_applied_another(command_key, digest) {
            return Err(Refusal::UnknownSession);
        }
        match self.machine.host.outcome(session, sequence) {
            Outcome::Decided { .. } => {
                self.answer_when_received(context, to, command_key);
                Ok(())
            }
            Outcome::Gone if has_applied_own_term => Err(Refusal::OutputGone),
            Outcome::NotYet => {
                if self.state.waiters.count() >= WAITERS_MAX {
                    return Err(Refusal::Overloaded {
                        retry_after_ms: OVERLOADED_RETRY_MS,
                    });
                }
                self.state.waiters.add_retry(command_key, to, digest);
                Ok(())
            }
            Outcome::NoSession(_) if has_applied_own_term => {
                Err(self.machine.no_session_refusal(session))
            }
            Outcome::Gone | Outcome::NoSession(_) => {
                self.refuse_not_ready(context, to);
                Ok(())
            }
        }
    }
}

/// Checks the size of a command, and decodes its header. The result also borrows the command's body, which stays
/// encoded.
#[inline(always)]
fn decode_header(payload: &[u8]) -> Result<CommandView<'_>, Refusal> {
    if payload.len() > COMMAND_BYTES_MAX {
        let bytes_max = u32::try_from(COMMAND_BYTES_MAX).expect("a limit below 4 GiB");
        return Err(Refusal::CommandTooLarge { bytes_max });
    }
    CommandView::decode(payload).map_err(|_| Refusal::BadOperation)
}
