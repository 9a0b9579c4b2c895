//! The entries that a machine keeps: what applying makes of them, and how a restored machine gets them back.
//!
//! ```text
//!   apply_keeping ──> handles are made and dropped ──> at the end of the entry: live set, effect chain
//!   restore ──> rebuilding: reinstate, entry by entry in the order of the log ──> it applies again
//! ```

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
    /// May the entry of this command stay in the log? It must then be given to [`Self::apply_keeping`].
    #[inline]
    #[must_use]
    pub fn keeps(&self, operation: OperationId) -> bool {
        self.kept_state.is_some() && (self.machine_type.keeps)(operation)
    }

    /// The entries that the machine keeps. `None` if it has no command that could.
    #[must_use]
    pub fn live(&self) -> Option<&LiveSet> {
        self.kept_state.as_ref().map(|it| &it.live)
    }

    /// The size of all entries that were released since this host was made.
    #[must_use]
    pub fn released_bytes(&self) -> u64 {
        self.kept_state.as_ref().map_or(0, |it| it.released_bytes)
    }

    /// Like [`Self::apply`], for an entry that the machine may keep.
    ///
    /// # Errors
    /// As for [`Self::apply`].
    pub fn apply_keeping(
        &mut self,
        entry: &KeepingEntry<'_>,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        if let Some(kept_state) = &mut self.kept_state {
            kept_state.offered = Some(LiveEntry {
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

    /// Gives a command to a machine that can keep. The kind of its entry says whether it may.
    #[cold]
    #[inline(never)]
    pub(crate) fn call_keeping(
        &mut self,
        entry: Entry,
        call: Call<'_>,
        effects: &mut Effects,
    ) -> Result<Option<Result<(), Unfit>>, Stopped> {
        let offered = self.kept_state.as_ref().filter(|it| it.offered.is_some());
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

    /// Ends an entry of a machine that can keep.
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
            kept_state.next.is_none(),
            "entry {} is applied before {:?} is reinstated",
            entry.index,
            kept_state.next
        );
        let settled = kept_state.apply_changes(self.version, effects);
        settled.map_err(|message| self.stop(entry.index, None, StopReason::Unkept, message))
    }

    /// May the machine be read, after it was last read in `context`?
    pub(crate) fn check_readable(&self, context: &'static str) -> Result<(), Stopped> {
        let Some(kept_state) = &self.kept_state else {
            return Ok(());
        };
        let checked = match kept_state.next {
            Some(next) => Err(format!("entry {} is not reinstated yet", next.index)),
            None => kept_state.check_unchanged(context),
        };
        checked.map_err(|message| Stopped {
            index: self.applied_index,
            operation: None,
            reason: StopReason::Unkept,
            message,
        })
    }

    /// The next kept entry that a restored machine lacks. Until there is none, the host must not apply, and it neither
    /// answers nor freezes.
    #[inline]
    #[must_use]
    pub fn next_to_reinstate(&self) -> Option<LiveEntry> {
        self.kept_state
            .as_ref()?
            .next
            .filter(|_| self.stopped.is_none())
    }

    /// Gives the machine the entry that [`Self::next_to_reinstate`] names.
    ///
    /// # Errors
    /// If the machine cannot take it, or takes it wrongly. The host has stopped then.
    ///
    /// # Panics
    /// If it is another entry, which is a bug.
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
        let mut taken = Ok(());
        let keep = || Keep::new(index, &kept_state.changes);
        let guarded = (self.guard)(&mut || taken = machine.reinstate(operation, live, keep()));
        let (reason, message) = match (guarded.and_then(|()| kept_state.check_reinstated()), taken)
        {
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

    /// Goes on without the entry that [`Self::next_to_reinstate`] names, because it is lost. The machine then differs
    /// from those that have had it.
    pub fn give_up_entry(&mut self) {
        if let (Some(lost), Some(kept_state)) = (self.next_to_reinstate(), &mut self.kept_state) {
            kept_state.live.forget(lost.index);
            kept_state.advance_past(lost.index);
        }
    }

    /// Throws a keeping machine away, and returns what takes long to drop. The host has stopped afterwards.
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
