//! Calls the machine. All callbacks pass here: they are numbered, guarded, perhaps skipped, and their events reach the
//! sessions when they have returned.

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

/// An event for one session is copied into the session's buffer up to this size. A larger one is worth an allocation.
const COPIED_BYTES_MAX: usize = 1 << 10;

impl Host {
    /// The callback that has stopped this host, if one has.
    #[must_use]
    pub fn failed_callback(&self) -> Option<Callback> {
        self.skips.as_ref()?.failed
    }

    /// Whether this callback was passed over.
    #[must_use]
    pub fn has_skipped(&self, callback: Callback) -> bool {
        self.skips
            .as_ref()
            .is_some_and(|it| it.skipped.contains(&callback))
    }

    /// A committed entry skips this callback. The host must know that before it applies the entry of the callback.
    pub fn announce_skip(&mut self, callback: Callback) {
        // A callback that has begun here cannot be passed over. The skip then comes late.
        if self.pause.as_ref().is_none_or(|it| it.callback != callback) {
            self.skips
                .get_or_insert_default()
                .announced
                .insert(callback);
        }
    }

    /// Runs `work`, which gets the machine, its surroundings and the buffer for an output. Returns `None` if the
    /// callback is skipped.
    #[inline(always)]
    pub(crate) fn call<T>(
        &mut self,
        entry: Entry,
        cause: CallbackCause,
        effects: &mut Effects,
        mut work: impl FnMut(&mut dyn AnyMachine, CallbackScope<'_>, &mut Vec<u8>) -> T,
    ) -> Result<Option<T>, Stopped> {
        effects.callbacks += 1;
        let callback = Callback::new(entry.index, effects.callbacks);
        if let Some(skips) = &mut self.skips
            && skips.announced.remove(&callback)
        {
            skips.skipped.insert(callback);
            return Ok(None);
        }
        let mut result = None;
        let guarded = (self.guard)(&mut || {
            let (out, effects) = effects.parts_mut();
            let scope = CallbackScope {
                index: entry.index,
                serial_base: self.serial_base,
                time: entry.time,
                rules: self.rules,
                version: self.version,
                callback: callback.number(),
                periods: match cause {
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
        if effects.side.is_used {
            self.deliver_events(entry, &mut effects.side);
        }
        if effects.side.is_paused {
            self.pause = Some(PausedCallback::begin(callback, cause, effects));
        }
        Ok(result)
    }

    /// Stops the host, and names the callback.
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

    /// Hands the events of a callback to their sessions.
    fn deliver_events(&mut self, entry: Entry, effects: &mut SideEffects) {
        let mut waiting = core::mem::take(&mut effects.publications.waiting);
        for receivers in waiting.chunk_by(|one, next| one.ordinal == next.ordinal) {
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
                effects.publications.delivered.push((session, number));
                if !self.sessions.try_bound_events(slot, entry.time)
                    && self.ends_overflowed_sessions()
                {
                    effects.publications.note_overflow(session);
                }
            }
        }
        waiting.clear();
        effects.publications.waiting = waiting;
    }

    /// Does the host itself carry out `Overflow::EndSession`? It cannot know what a client has received since its last
    /// logged receipt. So later rules leave that to those who see a gap.
    pub(crate) fn ends_overflowed_sessions(&self) -> bool {
        self.rules < Rules::READERS
    }

    /// Brings the pending events of a session within their bounds.
    pub(crate) fn bound_events(&mut self, entry: Entry, slot: Slot, effects: &mut SideEffects) {
        if !self.sessions.try_bound_events(slot, entry.time) && self.ends_overflowed_sessions() {
            let session = self.sessions.id_at(slot);
            effects.publications.note_overflow(session);
            effects.is_used = true;
        }
    }

    /// Fires the timers that are due at this entry, as many as one entry may. A skipped timer is cancelled.
    #[inline(never)]
    pub(crate) fn fire_timers(
        &mut self,
        entry: Entry,
        effects: &mut Effects,
    ) -> Result<(), Stopped> {
        // Timers are the first callbacks of an entry.
        while effects.callbacks < TIMERS_PER_ENTRY_MAX as u64 && self.pause.is_none() {
            let due = self.timers.as_mut().and_then(|it| it.take_due(entry.time));
            let Some((timer, periods)) = due else { break };
            let key = timer.key;
            let numbers = [key.0, key.1, timer.deadline.number(), periods];
            effects.side.note_timer(TimerChange::Fired, numbers);
            let cause = CallbackCause::Timer(key, periods);
            let called = self.call(entry, cause, effects, |machine, scope, _| {
                machine.on_timer(key, scope)
            })?;
            if let (None, Some(timers)) = (called, &mut self.timers) {
                timers.cancel(key);
            }
        }
        Ok(())
    }

    /// A skip refreshes all sessions, because a stopped group hears none. A host that has carried out the callback is
    /// wrong from there on.
    pub(crate) fn apply_callback_skip(
        &mut self,
        entry: Entry,
        callback: Callback,
    ) -> Result<Code, Stopped> {
        let skips = self.skips.get_or_insert_default();
        // If it is still announced, its entry had no such callback.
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
