//! Implements the services that a state machine can use in a callback (`apply`, `on_session` or `on_timer`): events,
//! timers and random numbers.
//!
//! `CallbackScope` does not depend on the type of the machine. The public `Context` wraps it and adds that type.

use crate::encoding::codec::Encode;
use crate::entries::limits::{EVENT_BYTES_MAX, TIMER_NS_MAX, TIMER_NS_MIN, TIMERS_MAX};
use crate::interface::timers::{TimerKey, Timers};
use crate::results::effects::{SideEffects, TimerChange};
use crate::results::publications::QueuedEvent;
use crate::sessions::session_table::SessionTable;
use alloc::boxed::Box;
use core::time::Duration;
use margay_types::{Index, LogTime, Rules, SessionId};
use xxhash_rust::xxh3::xxh3_64_with_seed;
use zerocopy::IntoBytes;

/// Why an event was not published.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The session has ended, or never existed. A machine should forget a session when `on_session` reports its end.
    #[error("session {0} is not open")]
    NotOpen(SessionId),
    /// The encoded event is too large. The value is its size in bytes. Publish a key instead, and let the client query
    /// the data.
    #[error("the event has {0} bytes; at most {EVENT_BYTES_MAX} are allowed")]
    TooLarge(usize),
    /// The group's cluster version is too old for events. `margay upgrade finalize` raises that version.
    #[error("the group has no events before `margay upgrade finalize`")]
    NotInForce,
}

/// Why a timer was not set. An existing timer with the same key stays unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TimerError {
    /// The delay or the period is longer than [`TIMER_NS_MAX`].
    #[error("a timer can be at most 100 years ahead")]
    TooFar,
    /// The group already has [`TIMERS_MAX`] timers. Store the deadlines in the machine's state instead, and set one
    /// timer for the earliest.
    #[error("the group has {TIMERS_MAX} timers already")]
    TooMany,
    /// The group's cluster version is too old for timers. `margay upgrade finalize` raises that version.
    #[error("the group has no timers before `margay upgrade finalize`")]
    NotInForce,
}

/// Everything outside the state machine that one callback may read or change.
pub(crate) struct CallbackScope<'a> {
    pub(crate) index: Index,
    /// The start of the current range of serial numbers. `Context::serial` is this base plus `index`.
    pub(crate) serial_base: u64,
    pub(crate) time: LogTime,
    /// The cluster version that the group uses.
    pub(crate) rules: Rules,
    /// The version of the state machine that the group uses.
    pub(crate) version: u32,
    /// The position of this callback among the callbacks of its log entry, counted from 1.
    pub(crate) callback_number: u64,
    /// In a timer's callback, the number of the timer's deadlines that have passed, which is at least 1. In other
    /// callbacks, 0.
    pub(crate) elapsed_periods: u64,
    /// Whether the callback may pause, which means that it returns early and is called again for the same entry.
    pub(crate) may_pause: bool,
    /// The count of random numbers that this callback has drawn.
    pub(crate) random_count: u64,
    /// The running hash of the results of all earlier entries, which seeds the random numbers.
    pub(crate) chain: &'a [u8; 16],
    pub(crate) sessions: &'a SessionTable,
    /// The group's timers. `None` until the first timer is set.
    pub(crate) timers: &'a mut Option<Box<Timers>>,
    pub(crate) effects: &'a mut SideEffects,
}

impl CallbackScope<'_> {
    /// Queues an event for each of the given sessions that is open. If some are not open, the error names the last of
    /// them.
    ///
    /// Also appends a record to `effects.events`: the event's length, its bytes, the ids of the receiving sessions, and
    /// 0 as a terminator.
    pub(crate) fn publish(
        &mut self,
        sessions: impl IntoIterator<Item = SessionId>,
        event: &impl Encode,
    ) -> Result<(), PublishError> {
        self.encode(event)?;
        let SideEffects {
            events,
            publications,
            scratch,
            ..
        } = self.effects;
        events.extend_from_slice(&(scratch.len() as u64).to_le_bytes());
        publications.count += 1;
        let payload = events.len()..events.len() + scratch.len();
        events.extend_from_slice(scratch);
        let mut result = Ok(());
        for session in sessions {
            let Some(slot) = self.sessions.find(session) else {
                publications.missing_receiver = Some(session);
                result = Err(PublishError::NotOpen(session));
                continue;
            };
            events.extend_from_slice(&session.number().to_le_bytes());
            publications.queued.push(QueuedEvent {
                session,
                slot,
                ordinal: publications.count,
                payload: payload.clone(),
            });
        }
        events.extend_from_slice(&[0; 8]);
        result
    }

    /// Encodes an event into `effects.scratch`. Fails if the event is too large, or the cluster version has no events.
    fn encode(&mut self, event: &impl Encode) -> Result<(), PublishError> {
        if self.rules < Rules::EVENTS {
            return Err(PublishError::NotInForce);
        }
        let encoded = &mut self.effects.scratch;
        encoded.clear();
        event.encode(encoded);
        if encoded.len() > EVENT_BYTES_MAX {
            return Err(PublishError::TooLarge(core::mem::take(encoded).len()));
        }
        self.effects.may_be_nonempty = true;
        Ok(())
    }

    /// Sets the timer `key` to fire after the delay `after`, and then with the period `repeat`, if one is given. The
    /// period is raised to at least `TIMER_NS_MIN`. Within a timer's callback, so is the delay.
    pub(crate) fn set_timer(
        &mut self,
        key: TimerKey,
        after: Duration,
        repeat: Option<Duration>,
    ) -> Result<(), TimerError> {
        if self.rules < Rules::EVENTS {
            return Err(TimerError::NotInForce);
        }
        let after_ns_min = if self.elapsed_periods > 0 {
            TIMER_NS_MIN
        } else {
            0
        };
        let deadline = self.time.plus_ns(nanoseconds(after)?.max(after_ns_min));
        let period_ns = repeat.map(nanoseconds).transpose()?;
        let period_ns = period_ns.map_or(0, |period_ns| period_ns.max(TIMER_NS_MIN));
        let timers = self.timers.get_or_insert_default();
        if timers.len() >= TIMERS_MAX && !timers.contains(key) {
            return Err(TimerError::TooMany);
        }
        timers.set(key, deadline, period_ns);
        let numbers = [key.0, key.1, deadline.number(), period_ns];
        self.effects.note_timer(TimerChange::Set, numbers);
        Ok(())
    }

    pub(crate) fn cancel_timer(&mut self, key: TimerKey) -> bool {
        let was_set = self.timers.as_mut().is_some_and(|it| it.cancel(key));
        if was_set {
            self.effects
                .note_timer(TimerChange::Cancelled, [key.0, key.1, 0, 0]);
        }
        was_set
    }

    /// Returns a pseudo-random number that is the same on every replica.
    pub(crate) fn next_random(&mut self) -> u64 {
        self.random_count += 1;
        let input =
            [self.index.number(), self.callback_number, self.random_count].map(u64::to_le_bytes);
        let seed = xxh3_64_with_seed(self.chain, self.time.number());
        xxh3_64_with_seed(input.as_bytes(), seed)
    }
}

/// Converts a delay or period to nanoseconds. Fails if it exceeds `TIMER_NS_MAX`.
fn nanoseconds(time: Duration) -> Result<u64, TimerError> {
    let time_ns = u64::try_from(time.as_nanos()).ok();
    time_ns
        .filter(|it| *it <= TIMER_NS_MAX)
        .ok_or(TimerError::TooFar)
}
