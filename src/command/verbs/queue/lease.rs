//! Extends a worker's lease on a queue item, and computes how long the lease is guaranteed to last.
//!
//! When a lease expires, its item returns to the queue, and another worker can take it. A worker that is cut off from
//! the cluster is not notified of the expiry, so it must rely on its own clock. It measures the lease from the moment
//! when it sent its last confirmed request. The queue's Raft group cannot have started or extended the lease before
//! that moment.

use margay_client::clock::{now_ns, reliable_until_ns};
use margay_client::operator::{Deadline, PAUSE};
use margay_client::sync::{Queue, Taker};
use margay_client::{ClientError, Conclusion, Refusal};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// The worker's command is killed this long before the lease can end, because killing takes time.
const KILL_MARGIN_NS: u64 = 100_000_000;

/// The lease on the item that `taker` has taken most recently.
pub(super) struct Lease<'a> {
    queue: Queue,
    taker: &'a Taker,
    /// The fencing token that identifies the lease.
    fence: u64,
    /// The duration of the lease, and of each extension.
    duration: Duration,
    /// The time at which the last confirmed request was sent. That request is an extension or, before the first
    /// extension, the request that took the item.
    confirmed_ns: u64,
    /// The extension that is in flight: the time at which it was sent, and the channel for its answer.
    extension: Option<(u64, Receiver<Result<bool, ClientError>>)>,
    /// The earliest time for the next extension. It is used to pause after a failed extension.
    next_attempt: Deadline,
}

impl<'a> Lease<'a> {
    pub(super) fn new(queue: Queue, taker: &'a Taker, fence: u64, duration: Duration) -> Self {
        Self {
            queue,
            taker,
            fence,
            duration,
            confirmed_ns: taker.asked_ns(),
            extension: None,
            next_attempt: Deadline::after(Duration::ZERO),
        }
    }

    /// Returns the time until which the worker's command may run. This is `KILL_MARGIN_NS` before the lease can end,
    /// either by its own expiry or with the session of `taker`.
    pub(super) fn safe_until_ns(&self) -> u64 {
        let end_ns = reliable_until_ns(self.confirmed_ns, self.duration);
        end_ns
            .min(self.taker.expiry_ns())
            .saturating_sub(KILL_MARGIN_NS)
    }

    /// Handles the answer to the pending extension, if any. Sends a new extension on another thread once a third of
    /// `duration` has passed since `confirmed_ns`. Never blocks.
    ///
    /// Returns `false` if the lease must be considered lost: the group has reported its end, or an extension has failed
    /// with an error that is not transient.
    pub(super) fn extend_if_due(&mut self) -> bool {
        if let Some((sent_ns, answer)) = &self.extension {
            match answer.try_recv() {
                Err(_) => return true,
                Ok(Ok(true)) => self.confirmed_ns = *sent_ns,
                Ok(Err(error)) if is_transient(&error) => {
                    self.next_attempt = Deadline::after(PAUSE)
                }
                Ok(Ok(false) | Err(_)) => return false,
            }
            self.extension = None;
        }
        if now_ns() >= self.after_confirmation_ns(self.duration / 3)
            && self.next_attempt.left().is_none()
        {
            let (queue, fence, duration) = (self.queue.clone(), self.fence, self.duration);
            let (sender, answer) = channel();
            self.extension = Some((now_ns(), answer));
            std::thread::spawn(move || sender.send(queue.extend(fence, duration)));
        }
        true
    }

    /// Returns `confirmed_ns` plus `duration`.
    fn after_confirmation_ns(&self, duration: Duration) -> u64 {
        let time_ns = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        self.confirmed_ns.saturating_add(time_ns)
    }
}

/// Returns whether a retry may succeed after this error.
pub(super) fn is_transient(error: &ClientError) -> bool {
    error.conclusion() != Conclusion::Refused
        || *error == ClientError::Refused(Refusal::SessionExpired)
}
