//! Keeps the lease of a worker alive, and knows how long it is sure to last.
//!
//! A worker that is cut off is not told that its item has returned. So it judges by its own clock, from the time at
//! which it sent the last request that the group has confirmed.

use margay_client::clock::{now_ns, reliable_until_ns};
use margay_client::operator::{Deadline, PAUSE};
use margay_client::sync::{Queue, Taker};
use margay_client::{ClientError, Conclusion, Refusal};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// The command is killed this long before its item can return, because a kill takes time.
const KILL_MARGIN_NS: u64 = 100_000_000;

/// The lease of the last take of a taker.
pub(super) struct Lease<'a> {
    queue: Queue,
    taker: &'a Taker,
    fence: u64,
    time: Duration,
    /// When the take or the last extension that has succeeded was sent.
    confirmed_ns: u64,
    /// When the extension that is on its way was sent, and where its answer comes.
    extension: Option<(u64, Receiver<Result<bool, ClientError>>)>,
    /// Follows an extension that has failed.
    pause: Deadline,
}

impl<'a> Lease<'a> {
    pub(super) fn new(queue: Queue, taker: &'a Taker, fence: u64, time: Duration) -> Self {
        Self {
            queue,
            taker,
            fence,
            time,
            confirmed_ns: taker.asked_ns(),
            extension: None,
            pause: Deadline::after(Duration::ZERO),
        }
    }

    /// Nobody else can get the item before this time.
    pub(super) fn sure_until_ns(&self) -> u64 {
        let end_ns = reliable_until_ns(self.confirmed_ns, self.time);
        end_ns
            .min(self.taker.expiry_ns())
            .saturating_sub(KILL_MARGIN_NS)
    }

    /// Extends it when that is due, without waiting. Returns `false` if the group has said that it has ended.
    pub(super) fn extend_if_due(&mut self) -> bool {
        if let Some((sent_ns, answer)) = &self.extension {
            match answer.try_recv() {
                Err(_) => return true,
                Ok(Ok(true)) => self.confirmed_ns = *sent_ns,
                Ok(Err(error)) if is_transient(&error) => self.pause = Deadline::after(PAUSE),
                Ok(Ok(false) | Err(_)) => return false,
            }
            self.extension = None;
        }
        if now_ns() >= self.after_confirmation_ns(self.time / 3) && self.pause.left().is_none() {
            let (queue, fence, time) = (self.queue.clone(), self.fence, self.time);
            let (sender, answer) = channel();
            self.extension = Some((now_ns(), answer));
            std::thread::spawn(move || sender.send(queue.extend(fence, time)));
        }
        true
    }

    fn after_confirmation_ns(&self, time: Duration) -> u64 {
        let time_ns = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        self.confirmed_ns.saturating_add(time_ns)
    }
}

/// Whether another attempt may succeed.
pub(super) fn is_transient(error: &ClientError) -> bool {
    error.conclusion() != Conclusion::Refused
        || *error == ClientError::Refused(Refusal::SessionExpired)
}
