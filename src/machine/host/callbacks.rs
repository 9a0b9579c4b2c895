//! Makes the calls into the state machine that apply a command, fire a timer, or report the start or end of a session.
//!
//! Such a call is a *callback*. A panic in a callback stops the host (the runner of the state machine). To get past it,
//! an operator either corrects the machine or appends a *skip entry* that names the callback.
//!
//! `Host::call` therefore numbers the callbacks within their entry, omits the skipped ones, and catches panics. When a
//! callback has returned, the events that it published are added to their sessions.
//!
//! The callback of a command or a timer can also *pause*: it returns with its work unfinished, and is resumed later.

use crate::entries::limits::TIMERS_PER_ENTRY_MAX;
use crate::entries::payload::Callback;
use crate::host::any_machine::AnyMachine;
use crate::host::host::{Entry, Host};
use crate::host::pause::{CallbackCause, PausedCallback};
use crate::host::stopped::{StopReason, Stopped};
use crate::interface::callback_scope::CallbackScope;
use crate::results::code::Code;
use crate::results::effects::{Effects, SideEffects, TimerChange};
use crate::results::event::Event;
use crate::results::publications::QueuedEvent;
use crate::shared::session_map::Slot;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use margay_types::Rules;

/// The maximum size of an event that is copied into the buffer of its only receiver. A larger event gets its own
/// allocation.
const COPIED_BYTES_MAX: usize = 1 << 10;

impl Host {
    /// Returns the call into the state machine that caused this host to stop, if any.
    #[must_use]
    pub fn failed_callback(&self) -> Option<Callback> {
        self.skips.as_ref()?.failed
    }

    /// Returns whether this host has omitted the given call into the state machine, because a skip entry names it.
    #[must_use]
    pub fn has_skipped(&self, callback: Callback) -> bool {
        self.skips
            .as_ref()
            .is_some_and(|it| it.skipped.contains(&callback))
    }

    /// Informs the host that a committed entry skips the given call into the state machine. This must happen before the
    /// host applies the entry that would make the call.
    pub fn announce_skip(&mut self, callback: Callback) {
        // A paused callback has already begun, so it cannot be omitted. The host will stop with `SkipCameLate` when it
        // applies the skip entry.
        if self.pause.as_ref().is_none_or(|it| it.callback != callback) {
            self.skips
                .get_or_insert_default()
                .announced
                .insert(callback);
        }
    }

    /// Runs one callback. `work` gets the state machine, the data behind its `Context`, and the buffer for the output.
    /// Returns `None` if the callback is skipped.
    #[inline(always)]
    pub(crate) fn call<T>(
        &mut self,
        entry: Entry,
        cause: CallbackCause,
        effects: &mut Effects,
        mut work: impl FnMut(&mut dyn AnyMachine, CallbackScope<'_>, &mut Vec<u8>) -> T,
    ) -> Result<Option<T>, Stopped> {
        effects.callback_count += 1;
        let callback = Callback::new(entry.index, effects.callback_count);
        if let Some(skips) = &mut self.skips
            && skips.announced.remove(&callback)
        {
            skips.skipped.insert(callback);
            return Ok(None);
        }
        let mut result = None;
        let guarded = (self.guard)(&mut || {
            let (out, effects) = effects.split_mut();
            let scope = CallbackScope {
                index: entry.index,
                serial_base: self.serial_base,
                time: entry.time,
                rules: self.rules,
                version: self.version,
                callback_number: callback.number(),
                elapsed_periods: match cause {
                    CallbackCause::Timer(_, periods) => periods,
                    CallbackCause::Command(_) | CallbackCause::Session(..) => 0,
                },
                may_pause: self.kept_state.is_none()
                    && !matches!(cause, CallbackCause::Session(..)),
                random_count: 0,
                chain: self.chain.value_ref(),
                sessions: &self.sessions,
                timers: &mut self.timers,
                effects,
            };
            let machine = self.machine.as_deref_mut();
            let machine = machine.expect("a host that has not stopped has its machine");
            result = Some(work(machine, scope, out));
        });
        if let Err(message) = guarded {
            return Err(self.fail(callback, cause, message));
        }
        if effects.side.may_be_nonempty {
            self.deliver_events(entry, &mut effects.side);
        }
        if effects.side.is_paused {
            self.pause = Some(PausedCallback::begin(callback, cause, effects));
        }
        Ok(result)
    }

    /// Stops the host because `callback` has failed, and records the callback so that an operator can skip it.
    #[cold]
    pub(crate) fn fail(
        &mut self,
        callback: Callback,
        cause: CallbackCause,
        message: String,
    ) -> Stopped {
        self.skips.get_or_insert_default().failed = Some(callback);
        let (operation, message) = match cause {
            CallbackCause::Command(operation) => (Some(operation), message),
            CallbackCause::Session(session, change) => (
                None,
                format!("{message} (in on_session: {session}, {change:?})"),
            ),
            CallbackCause::Timer(key, _) => (None, format!("{message} (in on_timer: {key:?})")),
        };
        self.stop(callback.index(), operation, StopReason::Panicked, message)
    }

    /// Adds the events that a callback has published to the queues of their sessions. An event is listed once for each
    /// receiver, in adjacent elements with the same `ordinal`.
    fn deliver_events(&mut self, entry: Entry, effects: &mut SideEffects) {
        let mut queued = core::mem::take(&mut effects.publications.queued);
        for receivers in queued.chunk_by(|one, next| one.ordinal == next.ordinal) {
            let bytes = &effects.events[receivers[0].payload.clone()];
            let event = Event {
                index: entry.index,
                time: entry.time,
                ordinal: receivers[0].ordinal,
                bytes,
            };
            let is_shared = receivers.len() > 1 || bytes.len() > COPIED_BYTES_MAX;
            let shared = is_shared.then(|| Arc::from(bytes));
            for &QueuedEvent { session, slot, .. } in receivers {
                let number = self.sessions.publish(slot, &event, shared.as_ref());
                effects.publications.added.push((session, number));
                if !self.sessions.try_trim_events(slot, entry.time)
                    && self.ends_overflowed_sessions()
                {
                    effects.publications.note_overflow(session);
                }
            }
        }
        queued.clear();
        effects.publications.queued = queued;
    }

    /// Returns whether the host is responsible for enforcing `Overflow::EndSession`, the policy that ends a session
    /// whose event queue overflows.
    ///
    /// Since cluster version `Rules::READERS`, the host's caller enforces it instead. The host sees only logged
    /// acknowledgements, so it cannot tell whether the client has really missed a dropped event.
    pub(crate) fn ends_overflowed_sessions(&self) -> bool {
        self.rules < Rules::READERS
    }

    /// Trims a session's unacknowledged events to their limits. If the session may have to end because of the overflow,
    /// records it in `effects`. `end_overflowed` checks the session again after the rest of the entry is applied.
    pub(crate) fn trim_events(&mut self, entry: Entry, slot: Slot, effects: &mut SideEffects) {
        if !self.sessions.try_trim_events(slot, entry.time) && self.ends_overflowed_sessions() {
            let session = self.sessions.id_at(slot);
            effects.publications.note_overflow(session);
            effects.may_be_nonempty = true;
        }
    }

    /// Fires the timers that are due at this entry, at most `TIMERS_PER_ENTRY_MAX`. A timer whose callback is skipped
    /// is cancelled.
    #[inline(never)]
    pub(crate) fn fire_timers(
        &mut self,
        entry: Entry,
        effects: &mut Effects,
    ) -> Result<(), Stopped> {
        // Timers are the first callbacks of an entry, so `effects.callback_count` is the number of timers fired so far.
        while effects.callback_count < TIMERS_PER_ENTRY_MAX as u64 && self.pause.is_none() {
            let due = self.timers.as_mut().and_then(|it| it.take_due(entry.time));
            let Some((timer, periods)) = due else { break };
            let key = timer.key;
            let numbers = [key.0, key.1, timer.deadline.number(), periods];
            effects.side.note_timer(TimerChange::Fired, numbers);
            let cause = CallbackCause::Timer(key, periods);
            let result = self.call(entry, cause, effects, |machine, scope, _| {
                machine.on_timer(key, scope)
            })?;
            if let (None, Some(timers)) = (result, &mut self.timers) {
                timers.cancel(key);
            }
        }
        Ok(())
    }

    /// Applies the skip entry that names `callback`. This restarts the timeouts of all sessions, because no keep-alives
    /// could be recorded while the failed callback had stopped the group.
    ///
    /// If this host has already run the callback instead of omitting it, its state is wrong. It then stops with
    /// `SkipCameLate`.
    pub(crate) fn apply_callback_skip(
        &mut self,
        entry: Entry,
        callback: Callback,
    ) -> Result<Code, Stopped> {
        let skips = self.skips.get_or_insert_default();
        // `call` removes a skip from `announced` when it omits the callback. If the skip is still there, the earlier
        // entry made no callback with that number, which is harmless.
        if skips.announced.remove(&callback) || skips.skipped.contains(&callback) {
            skips.skipped.insert(callback);
            self.sessions.floors_mut().refresh_all(entry.time);
            return Ok(Code::Skipped);
        }
        skips.failed = Some(callback);
        let message = format!("entry {}", callback.index());
        Err(self.stop(entry.index, None, StopReason::SkipCameLate, message))
    }
}
