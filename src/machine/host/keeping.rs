//! Applies commands whose entries the state machine may keep, and gives a restored machine its kept entries back.
//!
//! A machine can leave large values in the log entries that produced them, so that checkpoints (snapshots) need not
//! write them again. Such a *kept entry* has one or more numbered parts. The machine owns a handle for each part that
//! it needs, and releases the part by dropping the handle.
//!
//! The *live set* lists the kept entries. It is updated at the end of each applied entry. Its changes are also added to
//! the effect chain, the running hash that replicas compare.
//!
//! A checkpoint contains the live set, but not the entries themselves. After a restore, each listed entry is
//! *reinstated*, in log order: it is read from the log and passed to the machine again. Only then can the host apply
//! further entries.

use crate::entries::input::Input;
use crate::host::handles::Remains;
use crate::host::host::{Entry, Host};
use crate::host::pause::CallbackCause;
use crate::host::stopped::{StopReason, Stopped};
use crate::interface::operations::{Call, Unfit};
use crate::kept::entry::{KeepingEntry, Live};
use crate::kept::handle::Keep;
use crate::kept::live_set::{LiveEntry, LiveSet};
use crate::results::answers::Answers;
use crate::results::effects::{Effects, SideEffects};
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use margay_types::OperationId;
use margay_types::mutant::{self, Mutant};

impl Host {
    /// Returns whether the state machine may keep the log entry of this command as part of its state. Such an entry
    /// must be applied with [`Self::apply_keeping`].
    #[inline]
    #[must_use]
    pub fn keeps(&self, operation: OperationId) -> bool {
        self.kept_state.is_some() && (self.machine_type.keeps)(operation)
    }

    /// Returns the set of log entries that the state machine keeps. Returns `None` if the machine has no command that
    /// can keep its entry.
    #[must_use]
    pub fn live(&self) -> Option<&LiveSet> {
        self.kept_state.as_ref().map(|it| &it.live)
    }

    /// Returns the total size, in bytes, of the kept entries that the state machine has released since this host was
    /// created.
    #[must_use]
    pub fn released_bytes(&self) -> u64 {
        self.kept_state.as_ref().map_or(0, |it| it.released_bytes)
    }

    /// Applies a committed command like [`Self::apply`], and allows the state machine to keep its entry.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::apply`]. The host also stops if its machine cannot keep entries.
    pub fn apply_keeping(
        &mut self,
        entry: &KeepingEntry<'_>,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        if let Some(kept_state) = &mut self.kept_state {
            kept_state.keepable_entry = Some(LiveEntry {
                index: entry.index,
                operation: entry.command.operation,
                checksum: entry.checksum,
                bytes: entry.bytes,
            });
        } else if self.stopped.is_none() {
            let message = String::from("it was kept, and this machine keeps no entries");
            let operation = Some(entry.command.operation);
            return Err(self.stop(entry.index, operation, StopReason::Unfit, message));
        }
        let input = Input::Command(entry.command);
        self.apply(entry.index, entry.time, entry.term, input, answers)
    }

    /// Passes a command to a machine that can keep entries. The machine may keep this command's entry only if the entry
    /// came through `apply_keeping`.
    #[cold]
    #[inline(never)]
    pub(crate) fn call_keeping(
        &mut self,
        entry: Entry,
        call: Call<'_>,
        effects: &mut Effects,
    ) -> Result<Option<Result<(), Unfit>>, Stopped> {
        let offered = self
            .kept_state
            .as_ref()
            .filter(|it| it.keepable_entry.is_some());
        let changes = offered.map(|it| Rc::clone(&it.changes));
        let cause = CallbackCause::Command(call.operation);
        self.call(
            entry,
            cause,
            effects,
            |machine, scope, out| match &changes {
                Some(changes) => {
                    machine.apply_kept((call, Keep::new(entry.index, changes)), scope, out)
                }
                None => machine.apply(call, scope, out),
            },
        )
    }

    /// Updates the live set at the end of an entry. If the machine has misused its handles, stops the host with
    /// `StopReason::Unkept`, which means that the state cannot be saved.
    #[cold]
    #[inline(never)]
    pub(crate) fn apply_kept_changes(
        &mut self,
        entry: Entry,
        effects: &mut SideEffects,
    ) -> Result<(), Stopped> {
        let Some(kept_state) = &mut self.kept_state else {
            return Ok(());
        };
        assert!(
            kept_state.next_to_reinstate.is_none(),
            "entry {} is applied before {:?} is reinstated",
            entry.index,
            kept_state.next_to_reinstate
        );
        let updated = kept_state.apply_changes(self.version, effects);
        updated.map_err(|message| self.stop(entry.index, None, StopReason::Unkept, message))
    }

    /// Checks that the machine's state may be read. Fails if entries remain to be reinstated, or if the machine has
    /// dropped a handle in a read-only call. `call_name` is the call that the error message blames.
    pub(crate) fn check_readable(&self, call_name: &'static str) -> Result<(), Stopped> {
        let Some(kept_state) = &self.kept_state else {
            return Ok(());
        };
        let checked = match kept_state.next_to_reinstate {
            Some(next) => Err(format!("entry {} is not reinstated yet", next.index)),
            None => kept_state.check_no_handle_dropped(call_name),
        };
        checked.map_err(|message| Stopped {
            index: self.applied_index,
            operation: None,
            reason: StopReason::Unkept,
            message,
        })
    }

    /// Returns the next kept entry that must be passed to `reinstate` after a restore. While there is such an entry,
    /// the caller must not apply entries, and the host refuses queries and checkpoints.
    #[inline]
    #[must_use]
    pub fn next_to_reinstate(&self) -> Option<LiveEntry> {
        self.kept_state
            .as_ref()?
            .next_to_reinstate
            .filter(|_| self.stopped.is_none())
    }

    /// Gives a restored state machine the kept entry that [`Self::next_to_reinstate`] names.
    ///
    /// # Errors
    /// Fails and stops the host if the machine cannot decode the command, panics, or does not keep exactly the parts of
    /// the entry that the checkpoint lists.
    ///
    /// # Panics
    /// Panics if `entry` is not the expected entry, which is a bug in the caller.
    pub fn reinstate(&mut self, entry: &KeepingEntry<'_>) -> Result<(), Stopped> {
        let (index, operation) = (entry.index, entry.command.operation);
        let next = self.next_to_reinstate().map(|it| (it.index, it.checksum));
        let next = match mutant::is(Mutant::EntryOfOtherHistory) {
            true => next.map(|(index, _)| (index, entry.checksum)),
            false => next,
        };
        assert!(
            next == Some((index, entry.checksum)),
            "entry {index} is reinstated, and {next:?} is next"
        );
        let (Some(kept_state), Some(machine)) = (&mut self.kept_state, &mut self.machine) else {
            unreachable!("an entry is next");
        };
        kept_state.parts.clear();
        kept_state.parts.extend(kept_state.live.parts(index));
        let live = Live {
            index,
            time: entry.time,
            session: entry.command.session,
            version: kept_state.live.version_at(index),
            parts: &kept_state.parts,
            command: entry.command.bytes,
        };
        let mut decoded = Ok(());
        let keep = || Keep::new(index, &kept_state.changes);
        let guarded = (self.guard)(&mut || decoded = machine.reinstate(operation, live, keep()));
        let (reason, message) = match (
            guarded.and_then(|()| kept_state.check_reinstated()),
            decoded,
        ) {
            (_, Err(_)) => (StopReason::Unfit, format!("command {operation} is kept")),
            (Err(message), Ok(())) => (StopReason::Panicked, message),
            (Ok(()), Ok(())) => {
                kept_state.advance_past(index);
                return Ok(());
            }
        };
        let message = format!("{message} (in reinstate of entry {index})");
        Err(self.stop(index, Some(operation), reason, message))
    }

    /// Continues without the entry that [`Self::next_to_reinstate`] names, because that entry is lost. The state
    /// machine then differs from the replicas that have the entry.
    pub fn give_up_entry(&mut self) {
        if let (Some(lost), Some(kept_state)) = (self.next_to_reinstate(), &mut self.kept_state) {
            kept_state.live.remove_with_parts(lost.index);
            kept_state.advance_past(lost.index);
        }
    }

    /// Stops the host and discards its state machine. Returns the values that the machine had in a `kept::Map`, if any,
    /// so that the caller can drop them in small steps.
    ///
    /// Does nothing and returns `None` if the machine cannot keep log entries.
    pub fn dismantle(&mut self) -> Option<Remains> {
        self.kept_state.as_ref()?;
        if self.stopped.is_none() {
            self.stop_by(StopReason::Refused, String::from("it was thrown away"));
        }
        let leftovers = core::mem::take(&mut self.kept_state.as_mut()?.leftovers);
        let guard = self.guard;
        (!leftovers.is_empty()).then_some(Remains { leftovers, guard })
    }
}
