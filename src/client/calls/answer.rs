//! A channel that carries the result of one call from the client's driver (the thread or task that does its I/O) to the
//! caller. The caller may be a task that awaits the answer, or a thread that blocks.
//!
//! Before the final answer, the sender may send interim answers, for example to report that a command has missed its
//! deadline but is still in flight. Each answer replaces an earlier answer that has not been read.
//!
//! Either side may be dropped first. If the receiver is gone, answers are discarded. If the sender is gone and has left
//! no answer, the receiver gets `None`.

use crate::clock::{nanoseconds, now_ns};
use core::any::Any;
use core::future::Future;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Wake;
use std::thread::{self, Thread};
use std::time::Duration;

/// The state that the sender and the receiver share.
#[derive(Debug)]
enum AnswerSlot<T> {
    /// No answer is ready to be read. Holds the receiver's waker, if the receiver is waiting.
    Empty(Option<Waker>),
    Filled {
        answer: T,
        /// Whether this is the final answer rather than an interim one.
        is_final: bool,
    },
    /// Nothing more can be read. The receiver was dropped, the final answer was read, or the sender was dropped and
    /// left no unread answer.
    Closed,
}

/// The sending half of the channel. It also holds the `Permit` of the request that it answers.
#[derive(Debug)]
pub(crate) struct AnswerSender<T>(Arc<Mutex<AnswerSlot<T>>>, Permit);

/// A request's share of a concurrency limit, or `None` if the request is not limited. The share is returned when the
/// last clone of the permit is dropped.
pub(crate) type Permit = Option<Arc<dyn Any + Send + Sync>>;

/// The receiving half of the channel. Resolves to `None` if the sender was dropped without an answer.
#[derive(Debug)]
pub(crate) struct AnswerReceiver<T>(Arc<Mutex<AnswerSlot<T>>>);

/// Identifies a channel, so that a caller can name the call that it wants to cancel.
#[derive(Debug)]
pub(crate) struct Ticket<T>(Arc<Mutex<AnswerSlot<T>>>);

/// Creates the two halves of a channel.
pub(crate) fn answer_channel<T>() -> (AnswerSender<T>, AnswerReceiver<T>) {
    let slot = Arc::new(Mutex::new(AnswerSlot::Empty(None)));
    (AnswerSender(Arc::clone(&slot), None), AnswerReceiver(slot))
}

/// Locks the slot and ignores poisoning. The slot holds a valid value at every point, so a panic on the other side does
/// no harm.
fn lock<T>(slot: &Mutex<AnswerSlot<T>>) -> MutexGuard<'_, AnswerSlot<T>> {
    slot.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Stores `next` and wakes the receiver, unless the slot is closed. The replaced or rejected content is dropped after
/// the lock is released, because an answer's destructor can run arbitrary code.
fn store_and_wake<T>(slot: &Mutex<AnswerSlot<T>>, next: AnswerSlot<T>) {
    let mut guard = lock(slot);
    let discarded = match *guard {
        AnswerSlot::Closed => next,
        AnswerSlot::Empty(_) | AnswerSlot::Filled { .. } => core::mem::replace(&mut *guard, next),
    };
    drop(guard);
    if let AnswerSlot::Empty(Some(waker)) = discarded {
        waker.wake();
    }
}

impl<T> AnswerSender<T> {
    /// Makes the sender hold `permit` until the final answer is sent, even if the caller has dropped the receiver. Only
    /// the Tokio client needs this, because a task can drop a call that is still in flight.
    #[cfg_attr(
        not(feature = "tokio"),
        expect(dead_code, reason = "only tasks drop their calls")
    )]
    pub(crate) fn with_permit(mut self, permit: Permit) -> Self {
        self.1 = permit;
        self
    }

    /// Sends the final answer. Does nothing if the receiver is gone.
    pub(crate) fn send(self, answer: T) {
        let is_final = true;
        store_and_wake(&self.0, AnswerSlot::Filled { answer, is_final });
    }

    /// Sends an interim answer, and keeps the channel open for the final answer.
    pub(crate) fn send_interim(&self, answer: T) {
        let is_final = false;
        store_and_wake(&self.0, AnswerSlot::Filled { answer, is_final });
    }

    /// Returns whether `ticket` belongs to this channel.
    pub(crate) fn has_ticket(&self, ticket: &Ticket<T>) -> bool {
        Arc::ptr_eq(&self.0, &ticket.0)
    }

    /// Returns whether the receiver is gone.
    pub(crate) fn is_closed(&self) -> bool {
        matches!(*lock(&self.0), AnswerSlot::Closed)
    }
}

impl<T> Drop for AnswerSender<T> {
    /// Makes an unread answer the final one. If there is none, closes the channel.
    fn drop(&mut self) {
        if let AnswerSlot::Filled { is_final, .. } = &mut *lock(&self.0) {
            *is_final = true;
            return;
        }
        store_and_wake(&self.0, AnswerSlot::Closed);
    }
}

impl<T> AnswerReceiver<T> {
    /// Blocks this thread until an answer arrives. Returns `None` if the sender was dropped without one.
    pub(crate) fn wait(mut self) -> Option<T> {
        loop {
            if let Poll::Ready(answer) = self.wait_for(Duration::MAX) {
                return answer;
            }
        }
    }

    /// Blocks this thread until an answer arrives. Returns `Pending` if `timeout` passes first.
    pub(crate) fn wait_for(&mut self, timeout: Duration) -> Poll<Option<T>> {
        block_on(timeout, |context| Pin::new(&mut *self).poll(context))
    }

    /// Returns a ticket that the sender of this channel recognises with `has_ticket`.
    pub(crate) fn ticket(&self) -> Ticket<T> {
        Ticket(Arc::clone(&self.0))
    }
}

impl<T> Future for AnswerReceiver<T> {
    type Output = Option<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        let mut slot = lock(&self.0);
        match core::mem::replace(&mut *slot, AnswerSlot::Closed) {
            AnswerSlot::Filled { answer, is_final } => {
                if !is_final {
                    *slot = AnswerSlot::Empty(None);
                }
                Poll::Ready(Some(answer))
            }
            AnswerSlot::Closed => Poll::Ready(None),
            AnswerSlot::Empty(_) => {
                *slot = AnswerSlot::Empty(Some(context.waker().clone()));
                Poll::Pending
            }
        }
    }
}

impl<T> Drop for AnswerReceiver<T> {
    fn drop(&mut self) {
        store_and_wake(&self.0, AnswerSlot::Closed);
    }
}

/// Blocks this thread until `poll` returns `Ready`. Returns `Pending` if `timeout` passes first.
pub(crate) fn block_on<T>(
    timeout: Duration,
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
) -> Poll<T> {
    let waker = Waker::from(Arc::new(ThreadWaker(thread::current())));
    let mut context = Context::from_waker(&waker);
    let timeout_ns = nanoseconds(timeout);
    let until_ns = now_ns().saturating_add(timeout_ns);
    loop {
        let polled = poll(&mut context);
        let left_ns = until_ns.saturating_sub(now_ns());
        if polled.is_ready() || left_ns == 0 {
            return polled;
        }
        thread::park_timeout(Duration::from_nanos(left_ns));
    }
}

/// Blocks this thread until `future` completes. Returns `None` if `timeout` passes first. The future must not depend on
/// an async runtime.
pub(crate) fn wait_within<F: Future>(timeout: Duration, future: F) -> Option<F::Output> {
    let mut future = core::pin::pin!(future);
    match block_on(timeout, |context| future.as_mut().poll(context)) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

/// Blocks this thread until `future` completes, without a timeout. Meant for a future that has its own deadline.
pub(crate) fn wait<F: Future>(future: F) -> F::Output {
    wait_within(Duration::MAX, future).expect("centuries have not passed")
}

/// A waker that unparks a blocked thread.
struct ThreadWaker(Thread);

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_received_whether_sent_before_or_during_the_wait() {
        let (answer, receiver) = answer_channel();
        let waiting = thread::spawn(|| receiver.wait());
        answer.send(7);
        assert_eq!(waiting.join().expect("no panic"), Some(7));
        let (answer, receiver) = answer_channel();
        answer.send(8);
        assert_eq!(receiver.wait(), Some(8));
    }

    #[test]
    fn dropping_the_sender_gives_the_receiver_none() {
        let (answer, receiver) = answer_channel::<u8>();
        let waiting = thread::spawn(|| receiver.wait());
        drop(answer);
        assert_eq!(waiting.join().expect("no panic"), None);
    }

    /// The final answer replaces an interim answer that the receiver has not read yet.
    #[test]
    fn the_final_answer_follows_or_replaces_interim_answers() {
        let (answer, mut receiver) = answer_channel();
        assert_eq!(receiver.wait_for(Duration::ZERO), Poll::Pending);
        answer.send_interim(1);
        assert_eq!(receiver.wait_for(Duration::ZERO), Poll::Ready(Some(1)));
        assert_eq!(receiver.wait_for(Duration::ZERO), Poll::Pending);
        answer.send_interim(2);
        answer.send(3);
        assert_eq!(receiver.wait(), Some(3));
        let (answer, mut receiver) = answer_channel();
        answer.send_interim(4);
        drop(answer);
        assert_eq!(receiver.wait_for(Duration::ZERO), Poll::Ready(Some(4)));
        assert_eq!(receiver.wait(), None);
    }

    /// An answer can own a resource, so it must be dropped even if it is never read.
    #[test]
    fn an_unread_answer_is_dropped() {
        for is_receiver_dropped_first in [true, false] {
            let held = Arc::new(());
            let (answer, receiver) = answer_channel();
            if is_receiver_dropped_first {
                drop(receiver);
                assert!(answer.is_closed());
                answer.send(Arc::clone(&held));
            } else {
                answer.send(Arc::clone(&held));
                drop(receiver);
            }
            assert_eq!(Arc::strong_count(&held), 1);
        }
    }
}
