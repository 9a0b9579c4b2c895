//! A model of events and timers for the machine `publisher`. It shares no code with the host, and judges what clients
//! heard:
//!
//! * Each event is the model's, by number, index and content. So timers fire once, on time and in order.
//! * Numbers grow. They skip only events that were beyond the bounds of their session.
//! * An answer stands behind the events before its command, and before all others.
//! * A query stands behind all that it saw.
//! * If an answer says that all have received its events, they had arrived, or their sessions had ended.

use crate::users::deliveries::{Deliveries, Delivery, Receipt};
use crate::users::publisher::{EventPayload, SideEffect, is_last_repeat};
use margay_types::{Index, LogTime, SessionId};
use std::collections::BTreeMap;

const MS: u64 = 1_000_000;
const PENDING_MAX: u64 = 1_024;

#[derive(Debug, Default)]
struct Listener {
    events: Vec<(Index, LogTime, EventPayload)>,
    timeout_ns: u64,
    /// The events up to this one were too many or too old at some time.
    droppable: u64,
    /// The last event whose receipt is in the log.
    received: u64,
    ended: Option<Index>,
}

/// The events and timers that a log must have caused.
#[derive(Debug, Default)]
pub(crate) struct EventModel {
    index: Index,
    now: LogTime,
    listeners: BTreeMap<SessionId, Listener>,
    /// Number, deadline and period, in the order in which they were set.
    timers: Vec<(u64, u64, Option<u64>)>,
}

impl EventModel {
    /// An entry begins: due timers fire.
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
                self.set(1, 10, None);
            }
        }
    }

    pub(crate) fn on_opened(&mut self, session: SessionId, timeout_ns: u64) {
        self.listeners.entry(session).or_default().timeout_ns = timeout_ns;
        self.publish(None, ('s', session.number(), 0));
    }

    pub(crate) fn on_ended(&mut self, session: SessionId) {
        self.listeners.entry(session).or_default().ended = Some(self.index);
        self.publish(None, ('s', session.number(), 0));
    }

    /// The log says what a session has received.
    pub(crate) fn on_received(&mut self, session: SessionId, received: u64) {
        if let Some(listener) = self.listeners.get_mut(&session) {
            listener.received = listener.received.max(received);
            listener.update_droppable(self.now);
        }
    }

    pub(crate) fn on_command(&mut self, session: SessionId, payload: &[u8]) {
        match SideEffect::of(payload) {
            SideEffect::PublishToSession(count) => {
                (0..count).for_each(|it| self.publish(Some(session), ('o', it, 0)))
            }
            SideEffect::PublishToAll => self.publish(None, ('a', session.number(), 0)),
            SideEffect::SetTimer(timer, after_ms, period_ms) => {
                self.set(timer, after_ms, period_ms)
            }
            SideEffect::CancelTimer(timer) => self.timers.retain(|it| it.0 != timer),
        }
    }

    fn set(&mut self, timer: u64, after_ms: u64, period_ms: Option<u64>) {
        self.timers.retain(|it| it.0 != timer);
        self.timers.push((
            timer,
            self.now.number() + after_ms * MS,
            period_ms.map(|it| it.max(10) * MS),
        ));
    }

    fn publish(&mut self, to: Option<SessionId>, event: EventPayload) {
        for (session, listener) in &mut self.listeners {
            if listener.ended.is_none() && to.is_none_or(|to| to == *session) {
                listener.events.push((self.index, self.now, event));
                listener.update_droppable(self.now);
            }
        }
    }

    /// # Errors
    /// A promise that is broken, in words.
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

    fn check_receipt(&self, receipt: &Receipt) -> Result<(), String> {
        for (session, listener) in &self.listeners {
            let (before, last) = (
                listener.before_command(receipt.index),
                listener.up_to(receipt.index),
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
    fn update_droppable(&mut self, now: LogTime) {
        let old = self
            .events
            .partition_point(|it| now.since_ns(it.1) > self.timeout_ns) as u64;
        let beyond = old.max((self.events.len() as u64).saturating_sub(PENDING_MAX));
        if beyond > self.received {
            self.droppable = beyond;
        }
    }

    /// The number of its last event at or before an index.
    fn up_to(&self, index: Index) -> u64 {
        self.events.partition_point(|it| it.0 <= index) as u64
    }

    /// The same, without the events of the command there.
    fn before_command(&self, index: Index) -> u64 {
        self.events
            .partition_point(|it| it.0 < index || (it.0 == index && it.2.0 == 't')) as u64
    }

    fn check(&self, delivered: &[Delivery]) -> Result<(), String> {
        // The last event that was heard, and the last one that must not be heard any more.
        let (mut last, mut passed) = (0, 0);
        for &delivered in delivered {
            let is_right = match delivered {
                Delivery::Event(number, index, event) => {
                    let known = usize::try_from(number - 1)
                        .ok()
                        .and_then(|at| self.events.get(at));
                    let follows = number == last + 1 || number - 1 <= self.droppable;
                    number > passed
                        && follows
                        && known.is_some_and(|it| (it.0, it.2) == (index, event))
                }
                Delivery::Answer(index) => last <= self.before_command(index),
                Delivery::QueryAnswer(_) => true,
            };
            if !is_right {
                return Err(format!(
                    "{delivered:?} is wrong, or out of order behind event {last}"
                ));
            }
            match delivered {
                Delivery::Event(number, ..) => (last, passed) = (number, number),
                Delivery::Answer(index) => passed = passed.max(self.before_command(index)),
                Delivery::QueryAnswer(index) => passed = passed.max(self.up_to(index)),
            }
        }
        Ok(())
    }
}
