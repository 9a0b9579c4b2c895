//! Checks the events that clients received from the test machine `Publisher`, which publishes events and sets timers.
//!
//! `replay` feeds a group's committed log to the model in this file, which computes the events of each session. The
//! model shares no code with Margay's own handling of events and timers. This file then checks what each session
//! delivered to its application:
//!
//! * Each event has the number, log index and content that the model computed. This shows that timers fire once, on
//!   time and in order.
//! * Event numbers increase. An event may be skipped only if it stayed unacknowledged for too long, or if the session
//!   had too many unacknowledged events.
//! * The response to a command is delivered after the events that precede the command, and before all other events.
//! * The response to a query is delivered after the events of all entries that the query saw.
//! * A *receipt* is a response which says that all sessions have received the command's events. When it arrives, each
//!   recipient must have received those events, or must have ended.

use crate::users::deliveries::{Deliveries, Delivery, Receipt};
use crate::users::publisher::{EventPayload, SideEffect, is_last_repeat};
use margay_types::{Index, LogTime, SessionId};
use std::collections::BTreeMap;

/// One millisecond, in nanoseconds.
const MS: u64 = 1_000_000;
/// The number of unacknowledged events that a session retains. Older ones may be dropped.
const PENDING_MAX: u64 = 1_024;

/// The model's record of one session. Its events are numbered from 1, in the order of `events`.
#[derive(Debug, Default)]
struct Listener {
    /// The events for this session, each with the index and the time of the entry that caused it.
    events: Vec<(Index, LogTime, EventPayload)>,
    timeout_ns: u64,
    /// The events up to this number may be missing. At some time they were unacknowledged, and either older than the
    /// session's timeout or beyond `PENDING_MAX`.
    droppable_up_to: u64,
    /// The number of the last event whose acknowledgement is in the log.
    received: u64,
    /// The index of the entry that ended the session.
    ended: Option<Index>,
}

/// Computes the events and timers that a group's log must have caused.
#[derive(Debug, Default)]
pub(crate) struct EventModel {
    /// The index of the current entry.
    index: Index,
    /// The time of the current entry.
    now: LogTime,
    listeners: BTreeMap<SessionId, Listener>,
    /// The timers, in the order in which they were set. Each is a number, a deadline and an optional period. The times
    /// are in nanoseconds.
    timers: Vec<(u64, u64, Option<u64>)>,
}

impl EventModel {
    /// Advances the model to the entry at `index`, whose time is `now`, and fires the timers that are due.
    ///
    /// This mirrors `Publisher`: each firing publishes an event with the number of elapsed periods, a timer is
    /// cancelled at certain indexes, and timer 0 sets timer 1.
    pub(crate) fn begin_entry(&mut self, index: Index, now: LogTime) {
        (self.index, self.now) = (index, now);
        while let Some(timer) = self
            .timers
            .iter_mut()
            .min_by_key(|it| it.1)
            .filter(|it| it.1 <= now.number())
        {
            let (number, mut periods) = (timer.0, 0);
            while timer.1 <= now.number() {
                timer.1 = timer.2.map_or(u64::MAX, |period_ns| timer.1 + period_ns);
                periods += 1;
            }
            self.publish(None, ('t', number, periods));
            if is_last_repeat(index.number()) {
                self.timers.retain(|it| it.0 != number);
            }
            if number == 0 {
                self.set_timer(1, 10, None);
            }
        }
    }

    /// Adds a session, and publishes the event that announces it. The mark `'s'` means that a session has changed.
    pub(crate) fn on_opened(&mut self, session: SessionId, timeout_ns: u64) {
        self.listeners.entry(session).or_default().timeout_ns = timeout_ns;
        self.publish(None, ('s', session.number(), 0));
    }

    pub(crate) fn on_ended(&mut self, session: SessionId) {
        self.listeners.entry(session).or_default().ended = Some(self.index);
        self.publish(None, ('s', session.number(), 0));
    }

    /// Records an acknowledgement from the log: the session has received its events up to the number `received`.
    pub(crate) fn on_received(&mut self, session: SessionId, received: u64) {
        if let Some(listener) = self.listeners.get_mut(&session) {
            listener.received = listener.received.max(received);
            listener.update_droppable(self.now);
        }
    }

    /// Applies a command's side effect. Its events are marked `'o'` if they go to the command's own session, and `'a'`
    /// if they go to all sessions.
    pub(crate) fn on_command(&mut self, session: SessionId, payload: &[u8]) {
        match SideEffect::from_payload(payload) {
            SideEffect::PublishToSession(count) => {
                (0..count).for_each(|it| self.publish(Some(session), ('o', it, 0)))
            }
            SideEffect::PublishToAll => self.publish(None, ('a', session.number(), 0)),
            SideEffect::SetTimer(timer, after_ms, period_ms) => {
                self.set_timer(timer, after_ms, period_ms)
            }
            SideEffect::CancelTimer(timer) => self.timers.retain(|it| it.0 != timer),
        }
    }

    /// Sets or replaces a timer. A period below 10 ms is raised to 10 ms.
    fn set_timer(&mut self, timer: u64, after_ms: u64, period_ms: Option<u64>) {
        self.timers.retain(|it| it.0 != timer);
        self.timers.push((
            timer,
            self.now.number() + after_ms * MS,
            period_ms.map(|it| it.max(10) * MS),
        ));
    }

    /// Adds an event to the session `to`, or to all sessions if `to` is `None`. Sessions that have ended are skipped.
    fn publish(&mut self, to: Option<SessionId>, event: EventPayload) {
        for (session, listener) in &mut self.listeners {
            if listener.ended.is_none() && to.is_none_or(|to| to == *session) {
                listener.events.push((self.index, self.now, event));
                listener.update_droppable(self.now);
            }
        }
    }

    /// Compares what the sessions of a group delivered to their applications with the model.
    ///
    /// # Errors
    /// Returns a description of the first violation.
    pub(crate) fn check(&self, deliveries: &Deliveries) -> Result<(), String> {
        for (session, delivered) in &deliveries.sessions {
            let listener = self
                .listeners
                .get(session)
                .ok_or("a session heard events, and never opened")?;
            listener
                .check(delivered)
                .map_err(|what| format!("session {session}: {what}"))?;
        }
        deliveries
            .receipts
            .iter()
            .try_for_each(|receipt| self.check_receipt(receipt))
    }

    /// Checks that each recipient of a command's events had received them, or had ended, when the receipt arrived.
    fn check_receipt(&self, receipt: &Receipt) -> Result<(), String> {
        for (session, listener) in &self.listeners {
            let (before, last) = (
                listener.last_event_before(receipt.index),
                listener.last_event_up_to(receipt.index),
            );
            let arrived = receipt.arrived.get(session).copied().unwrap_or(0);
            if before < last
                && arrived < last
                && listener.ended.is_none_or(|it| it > receipt.committed)
            {
                let index = receipt.index;
                return Err(format!(
                    "the events of {index} count as received, but session {session} had {arrived} of {last}"
                ));
            }
        }
        Ok(())
    }
}

impl Listener {
    /// Updates `droppable_up_to` for the log time `now`.
    fn update_droppable(&mut self, now: LogTime) {
        let too_old =
            self.events
                .partition_point(|it| now.since_ns(it.1) > self.timeout_ns) as u64;
        let droppable = too_old.max((self.events.len() as u64).saturating_sub(PENDING_MAX));
        if droppable > self.received {
            self.droppable_up_to = droppable;
        }
    }

    /// Returns the number of the session's last event at or before the log index `index`.
    fn last_event_up_to(&self, index: Index) -> u64 {
        self.events.partition_point(|it| it.0 <= index) as u64
    }

    /// Returns the number of the session's last event before the command at `index`. The timer events (marked `'t'`) of
    /// that same entry are included, because timers fire before the command.
    fn last_event_before(&self, index: Index) -> u64 {
        self.events
            .partition_point(|it| it.0 < index || (it.0 == index && it.2.0 == 't')) as u64
    }

    /// Checks the contents and the order of everything that the session delivered to its application.
    fn check(&self, delivered: &[Delivery]) -> Result<(), String> {
        // `last` is the number of the last delivered event. It is too late to deliver an event with a number up to
        // `stale_up_to`, because that event, a later event or a later response has been delivered.
        let (mut last, mut stale_up_to) = (0, 0);
        for &delivered in delivered {
            let is_valid = match delivered {
                Delivery::Event(number, index, event) => {
                    let expected = usize::try_from(number - 1)
                        .ok()
                        .and_then(|at| self.events.get(at));
                    let has_no_illegal_gap =
                        number == last + 1 || number - 1 <= self.droppable_up_to;
                    number > stale_up_to
                        && has_no_illegal_gap
                        && expected.is_some_and(|it| (it.0, it.2) == (index, event))
                }
                Delivery::Answer(index) => last <= self.last_event_before(index),
                Delivery::QueryAnswer(_) => true,
            };
            if !is_valid {
                return Err(format!(
                    "{delivered:?} is wrong, or out of order behind event {last}"
                ));
            }
            match delivered {
                Delivery::Event(number, ..) => (last, stale_up_to) = (number, number),
                Delivery::Answer(index) => {
                    stale_up_to = stale_up_to.max(self.last_event_before(index))
                }
                Delivery::QueryAnswer(index) => {
                    stale_up_to = stale_up_to.max(self.last_event_up_to(index))
                }
            }
        }
        Ok(())
    }
}
