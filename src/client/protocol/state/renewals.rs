//! What the log has confirmed of a session's life, by the clock of the client.

use crate::clock::reliable_until_ns;
use crate::strategy::Renewal;
use margay_types::mutant::{self, Mutant};
use std::collections::VecDeque;
use std::time::Duration;

/// Requests whose time is remembered. An answer to an older one could not end a suspension anyway.
const SENT_MAX: usize = 16;

/// Returns when a session that was confirmed at `confirmed_ns` is suspended, because its group may have expired it.
pub(crate) fn suspension_ns(confirmed_ns: u64, timeout_ms: u32) -> u64 {
    if mutant::is(Mutant::SuspendedLate) {
        return confirmed_ns + 2 * u64::from(timeout_ms) * 1_000_000;
    }
    reliable_until_ns(confirmed_ns, Duration::from_millis(timeout_ms.into()))
}

/// The renewals of one session.
#[derive(Debug)]
pub(crate) struct Renewals {
    pub(crate) pace: Renewal,
    /// When the client sent the newest request that an applied entry has confirmed.
    confirmed_ns: u64,
    /// Unanswered requests with the time of their sending, the oldest first.
    sent: VecDeque<(u64, u64)>,
    count: u64,
}

impl Renewals {
    pub(crate) const fn new(pace: Renewal) -> Self {
        Self {
            pace,
            confirmed_ns: 0,
            sent: VecDeque::new(),
            count: 0,
        }
    }

    pub(crate) const fn confirmed_ns(&self) -> u64 {
        self.confirmed_ns
    }

    /// The time between two requests. The leader answers only the newest when it writes an entry, so more requests
    /// than entries make the confirmed time more recent.
    pub(crate) fn interval_ns(&self, timeout_ms: u32) -> u64 {
        let parts = match self.pace {
            Renewal::Steady => 8,
            Renewal::Eager => 10,
        };
        u64::from(timeout_ms) * 1_000_000 / parts
    }

    /// The request to open the session is sent. Its answer confirms this time.
    pub(crate) const fn on_opening(&mut self, now_ns: u64) {
        self.confirmed_ns = now_ns;
    }

    /// Returns the number of a request that is sent now: from 1 to `number_max`.
    pub(crate) fn on_sent(&mut self, now_ns: u64, number_max: u64) -> u64 {
        self.count = self.count % number_max + 1;
        if self.sent.len() == SENT_MAX {
            self.sent.pop_front();
        }
        self.sent.push_back((self.count, now_ns));
        self.count
    }

    /// The request with this number is confirmed.
    pub(crate) fn on_confirmed(&mut self, number: u64) {
        if let Some(position) = self.sent.iter().position(|(it, _)| *it == number) {
            self.confirmed_ns = self.sent[position].1;
            self.sent.drain(..=position);
        }
    }
}
