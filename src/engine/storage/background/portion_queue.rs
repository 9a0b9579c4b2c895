//! Decides which shard and which class of work gets the next *portion* of the allowance for background I/O.
//!
//! A portion is measured in time: the time that its bytes take at the rate of the allowance. Each granted portion is
//! appended to one timeline. The part of the timeline that lies in the future is the *debt*. Granting only while the
//! debt is small keeps all work together within the allowance.
//!
//! Priorities work by thresholds. A higher class is served at a greater debt than a lower class. While the higher class
//! keeps asking, the debt thus never falls to the threshold of the lower class. When it asks for less than the whole
//! allowance, the lower class gets the rest. Within a class, requests are served in the order of their arrival.

use super::class::{IoClass, PerClass};
use crate::limits::BACKGROUND_GUARANTEE_DIVISOR;
use std::collections::VecDeque;

/// The difference between the thresholds of two neighbouring classes. A class keeps its priority as long as it asks for
/// its next portion within this time.
const THRESHOLD_STEP_NS: u64 = 8_000_000;

/// Work that does not wait for the allowance raises the debt to at most this much. The other classes thus make room
/// while such work runs, but need not repay it afterwards.
const UNPACED_DEBT_NS_MAX: u64 = 100_000_000;

/// Identifies a request by its position among all requests that its class has made.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket(u64);

/// The requests of one class.
#[derive(Debug, Default)]
struct ClassQueue {
    /// The portions that were requested and are not granted yet, oldest first.
    waiting_ns: VecDeque<u64>,
    /// The number of requests that have been granted.
    granted: u64,
    /// The time from which the class is served whatever the debt. This gives each class its guaranteed share.
    guaranteed_at_ns: u64,
}

/// The requests for portions of all shards of a node.
#[derive(Debug, Default)]
pub(super) struct PortionQueue {
    /// The end of the timeline of granted portions.
    booked_until_ns: u64,
    classes: PerClass<ClassQueue>,
}

impl PortionQueue {
    /// Queues a request for a portion of `portion_ns`.
    pub(super) fn request(&mut self, class: IoClass, portion_ns: u64) -> Ticket {
        assert!(class != IoClass::Urgent, "urgent work does not wait");
        let queue = &mut self.classes[class as usize];
        queue.waiting_ns.push_back(portion_ns);
        Ticket(queue.granted + queue.waiting_ns.len() as u64 - 1)
    }

    /// Grants all requests that are due. Returns whether any request is left waiting.
    pub(super) fn grant_due(&mut self, now_ns: u64) -> bool {
        for class in IoClass::ALL {
            while self.next_grant_ns(class) <= now_ns
                && let queue = &mut self.classes[class as usize]
                && let Some(portion_ns) = queue.waiting_ns.pop_front()
            {
                queue.granted += 1;
                queue.guaranteed_at_ns = now_ns + BACKGROUND_GUARANTEE_DIVISOR * portion_ns;
                self.booked_until_ns = self.booked_until_ns.max(now_ns) + portion_ns;
            }
        }
        self.classes.iter().any(|it| !it.waiting_ns.is_empty())
    }

    /// Returns `None` if the request has been granted. Otherwise returns the earliest time at which it can be granted.
    pub(super) fn expected_ns(&self, class: IoClass, ticket: Ticket) -> Option<u64> {
        let queue = &self.classes[class as usize];
        let ahead = usize::try_from(ticket.0.checked_sub(queue.granted)?).unwrap_or(usize::MAX);
        Some(self.next_grant_ns(class) + queue.waiting_ns.iter().take(ahead).sum::<u64>())
    }

    /// Books the cost of work that did not wait for the allowance.
    pub(super) fn book_unpaced(&mut self, cost_ns: u64, now_ns: u64) {
        let end_ns = (self.booked_until_ns.max(now_ns) + cost_ns).min(now_ns + UNPACED_DEBT_NS_MAX);
        self.booked_until_ns = self.booked_until_ns.max(end_ns);
    }

    /// Returns the time at which the oldest request of `class` is due, unless a higher class is served before then.
    fn next_grant_ns(&self, class: IoClass) -> u64 {
        let threshold_ns = (IoClass::ALL.len() - class as usize) as u64 * THRESHOLD_STEP_NS;
        let by_debt_ns = self.booked_until_ns.saturating_sub(threshold_ns);
        by_debt_ns.min(self.classes[class as usize].guaranteed_at_ns)
    }
}
