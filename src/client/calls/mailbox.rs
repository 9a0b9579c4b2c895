//! A bounded queue that carries the events of a session from the client's driver (the thread or task that does its I/O)
//! to one reader. The reader may be a task or a blocking thread.
//!
//! The driver never waits for a slow reader. When the queue is full, its oldest events are dropped. Events are
//! numbered, so the reader notices the gap and reports the loss.

use crate::calls::limits::UNREAD_EVENT_BYTES_MAX;
use crate::calls::status::{SessionState, SessionStatus};
use crate::error::{EventError, EventsLost};
use core::task::{Context, Poll, Waker};
use margay_machine::DecodeOwned;
use margay_types::{Index, SessionId};
use margay_wire::Refusal;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The number of bytes that each event counts against the queue's limit, in addition to its payload.
const OVERHEAD_BYTES: usize = 64;

/// The number of unwanted events after which `poll_until` yields, so that its caller can check its timeout.
const EVENTS_PER_POLL: usize = 32;

/// The state that the driver and the reader share.
#[derive(Debug, Default)]
struct UnreadEvents {
    /// The unread events, oldest first. Each has its number, the index of the log entry that published it, and its
    /// payload.
    events: VecDeque<(u64, Index, Arc<[u8]>)>,
    /// The total size of `events`, including overhead.
    bytes: usize,
    /// A limit on `bytes` that the program has set, and may change at any time. `UNREAD_EVENT_BYTES_MAX` applies in any
    /// case.
    bytes_max: Option<Arc<AtomicUsize>>,
    /// Why the session ended, once it has ended.
    end: Option<Refusal>,
    waker: Option<Waker>,
}

/// The driver's end of the queue.
#[derive(Debug)]
pub(crate) struct Mailbox(Arc<Mutex<UnreadEvents>>);

/// The reader's end of the queue.
#[derive(Debug)]
pub(crate) struct EventReader {
    unread: Arc<Mutex<UnreadEvents>>,
    pub(crate) session: SessionId,
    /// The number of the last event that was read or reported as lost.
    last_number: u64,
    /// Whether the reader has reported the end of the session.
    has_reported_end: bool,
    /// The status of the session, or `None` if the reader does not report suspensions. A session is *suspended* if its
    /// Raft group has not confirmed it recently, so that it may expire at any moment.
    pub(crate) status: Option<SessionStatus>,
    /// Whether the reader has reported `Suspended`, and no `Resumed` since.
    is_suspended: bool,
}

/// Creates both ends of a queue for the events of `session` whose numbers are greater than `last_number`.
pub(crate) fn mailbox(
    session: SessionId,
    last_number: u64,
    status: Option<SessionStatus>,
) -> (Mailbox, EventReader) {
    let unread = Arc::default();
    (
        Mailbox(Arc::clone(&unread)),
        EventReader {
            unread,
            session,
            last_number,
            has_reported_end: false,
            status,
            is_suspended: false,
        },
    )
}

/// Locks the queue and ignores poisoning.
fn lock(unread: &Mutex<UnreadEvents>) -> MutexGuard<'_, UnreadEvents> {
    unread.lock().unwrap_or_else(PoisonError::into_inner)
}

impl UnreadEvents {
    fn trim(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max {
            self.pop();
        }
    }

    fn pop(&mut self) -> Arc<[u8]> {
        let (_, _, payload) = self.events.pop_front().unwrap_or_default();
        self.bytes -= OVERHEAD_BYTES + payload.len();
        payload
    }
}

impl Mailbox {
    pub(crate) fn has_reader(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub(crate) fn put(&self, number: u64, index: Index, payload: Arc<[u8]>) {
        self.change(|unread| {
            unread.bytes += OVERHEAD_BYTES + payload.len();
            unread.events.push_back((number, index, payload));
            let custom_max = unread
                .bytes_max
                .as_ref()
                .map(|it| it.load(Ordering::Relaxed));
            unread.trim(custom_max.unwrap_or(usize::MAX).min(UNREAD_EVENT_BYTES_MAX));
        });
    }

    /// Drops the oldest events until the rest fit into `bytes_max`.
    pub(crate) fn trim(&self, bytes_max: usize) {
        lock(&self.0).trim(bytes_max);
    }

    /// Records that the session has ended. If this is called more than once, the first reason is kept.
    pub(crate) fn end(&self, why: Refusal) {
        self.change(|unread| unread.end = unread.end.or(Some(why)));
    }

    pub(crate) fn wake(&self) {
        self.change(|_| {});
    }

    /// Applies `change` to the queue, and wakes the reader after the lock is released.
    fn change(&self, change: impl FnOnce(&mut UnreadEvents)) {
        let mut unread = lock(&self.0);
        change(&mut unread);
        let waker = unread.waker.take();
        drop(unread);
        waker.into_iter().for_each(Waker::wake);
    }
}

impl Drop for Mailbox {
    fn drop(&mut self) {
        self.end(Refusal::SessionClosed);
    }
}

impl EventReader {
    #[cfg(feature = "tokio")]
    pub(crate) fn limit_unread(&self, bytes_max: Arc<AtomicUsize>) {
        lock(&self.unread).bytes_max = Some(bytes_max);
    }

    /// Returns the log index of the oldest unread event.
    #[cfg(feature = "tokio")]
    pub(crate) fn unread_index(&self) -> Option<Index> {
        lock(&self.unread).events.front().map(|it| it.1)
    }

    /// Polls for the next event. These notices are returned as errors: a suspension of the session, its resumption, a
    /// gap in the events, and the end of the session. After the end has been reported, returns `None`.
    pub(crate) fn poll_next<E: DecodeOwned>(
        &mut self,
        context: &Context<'_>,
    ) -> Poll<Option<Result<E, EventError>>> {
        let mut unread = lock(&self.unread);
        // Report a suspension ahead of the unread events. Otherwise, the program could take those events as a sign that
        // it is up to date. For the same reason, a session that was lost counts as suspended if it has unread events.
        // An ended session never reports `Resumed`.
        let is_suspended = match self.status.as_ref().map(|it| it.value().state()) {
            None | Some(SessionState::Open) => false,
            Some(SessionState::Suspended) => true,
            Some(SessionState::Ended(why)) => {
                self.is_suspended || (why != Refusal::SessionClosed && !unread.events.is_empty())
            }
        };
        if core::mem::replace(&mut self.is_suspended, is_suspended) != is_suspended {
            return Poll::Ready(Some(Err(match is_suspended {
                true => EventError::Suspended,
                false => EventError::Resumed,
            })));
        }
        let Some(&(number, ..)) = unread.events.front() else {
            let Some(why) = unread.end else {
                unread.waker = Some(context.waker().clone());
                return Poll::Pending;
            };
            let is_first_report = !core::mem::replace(&mut self.has_reported_end, true);
            return Poll::Ready(is_first_report.then_some(Err(EventError::SessionEnded(why))));
        };
        if number > self.last_number + 1 {
            let lost = EventsLost {
                from: self.last_number + 1,
                to: number - 1,
            };
            self.last_number = lost.to;
            return Poll::Ready(Some(Err(lost.into())));
        }
        self.last_number = number;
        let payload = unread.pop();
        drop(unread);
        Poll::Ready(Some(
            E::decode(&payload).map_err(|_| EventError::Undecodable(number)),
        ))
    }

    /// Polls for the next event that `is_wanted` accepts, and discards the events before it. Stops at the first error.
    pub(crate) fn poll_until<E: DecodeOwned>(
        &mut self,
        context: &Context<'_>,
        is_wanted: &mut impl FnMut(&E) -> bool,
    ) -> Poll<Result<E, EventError>> {
        for _ in 0..EVENTS_PER_POLL {
            let next = core::task::ready!(self.poll_next(context));
            let event = next.unwrap_or_else(|| {
                let why = lock(&self.unread)
                    .end
                    .expect("only an ended session has no more events");
                Err(EventError::SessionEnded(why))
            })?;
            if is_wanted(&event) {
                return Poll::Ready(Ok(event));
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::assert_matches;
    use margay_machine::Encode;

    #[test]
    fn a_program_that_never_reads_loses_the_oldest_events() {
        let (mailbox, mut reader) = mailbox(SessionId::new(1), 10, None);
        let mut payload = Vec::new();
        "x".repeat((1 << 20) - 100).encode(&mut payload);
        (11..=30).for_each(|number| mailbox.put(number, Index::ZERO, payload[..].into()));
        mailbox.end(Refusal::SessionExpired);
        drop(mailbox);
        let mut next = || reader.poll_next::<String>(&Context::from_waker(Waker::noop()));
        assert_eq!(
            next(),
            Poll::Ready(Some(Err(EventsLost { from: 11, to: 14 }.into())))
        );
        for _ in 15..=30 {
            assert_matches!(next(), Poll::Ready(Some(Ok(_))));
        }
        assert_eq!(
            next(),
            Poll::Ready(Some(Err(EventError::SessionEnded(Refusal::SessionExpired))))
        );
        assert_eq!(next(), Poll::Ready(None));
    }

    #[test]
    fn each_wait_after_the_end_gives_the_same_reason() {
        let (mailbox, mut reader) = mailbox(SessionId::new(1), 0, None);
        mailbox.end(Refusal::SessionExpired);
        for _ in 0..3 {
            assert_eq!(
                reader.poll_until::<String>(&Context::from_waker(Waker::noop()), &mut |_| true),
                Poll::Ready(Err(EventError::SessionEnded(Refusal::SessionExpired)))
            );
        }
    }
}
