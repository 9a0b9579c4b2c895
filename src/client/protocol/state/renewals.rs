//! Tracks when a session was last confirmed to be open, by the client's clock.
//!
//! A *renewal* is a keep-alive that the leader confirms only after a log entry has refreshed the session. A session
//! without a recent confirmation is *suspended*: its group may expire it at any moment.

use crate::clock::reliable_until_ns;
use crate::strategy::Renewal;
use margay_types::mutant::{self, Mutant};
use std::collections::VecDeque;
use std::time::Duration;

/// The most unanswered renewals whose send time is remembered. This many periodic renewals span more than a session
/// timeout, so the confirmation of an older renewal would normally be too old to end a suspension.
const UNANSWERED_MAX: usize = 16;

/// Returns the time at which a session becomes suspended, if its last confirmed request was sent at `confirmed_ns`.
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
    /// The send time of the newest request that the group has confirmed.
    confirmed_ns: u64,
    /// The number and the send time of each unanswered renewal, the oldest first.
    unanswered: VecDeque<(u64, u64)>,
    /// The number of the latest renewal.
    last_number: u64,
}

impl Renewals {
    pub(crate) const fn new(pace: Renewal) -> Self {
        Self {
            pace,
            confirmed_ns: 0,
            unanswered: VecDeque::new(),
            last_number: 0,
        }
    }

    pub(crate) const fn confirmed_ns(&self) -> u64 {
        self.confirmed_ns
    }

    /// Returns the time between two renewals.
    ///
    /// With `Steady`, the client sends several renewals for each log entry that the leader writes. An entry confirms
    /// the newest waiting renewal, so the extra renewals make `confirmed_ns` more recent.
    pub(crate) fn interval_ns(&self, timeout_ms: u32) -> u64 {
        let per_timeout = match self.pace {
            Renewal::Steady => 8,
            Renewal::Eager => 10,
        };
        u64::from(timeout_ms) * 1_000_000 / per_timeout
    }

    /// Records when the request to open the session was sent. The answer to that request will be the first
    /// confirmation, so this sets `confirmed_ns` in advance.
    pub(crate) const fn on_opening(&mut self, now_ns: u64) {
        self.confirmed_ns = now_ns;
    }

    /// Records that a renewal is sent now, and returns its number, which cycles from 1 to `number_max`.
    pub(crate) fn on_sent(&mut self, now_ns: u64, number_max: u64) -> u64 {
        self.last_number = self.last_number % number_max + 1;
        if self.unanswered.len() == UNANSWERED_MAX {
            self.unanswered.pop_front();
        }
        self.unanswered.push_back((self.last_number, now_ns));
        self.last_number
    }

    /// Records that the renewal with this number was confirmed.
    pub(crate) fn on_confirmed(&mut self, number: u64) {
        if let Some(position) = self.unanswered.iter().position(|(it, _)| *it == number) {
            self.confirmed_ns = self.unanswered[position].1;
            self.unanswered.drain(..=position);
        }
    }
}
