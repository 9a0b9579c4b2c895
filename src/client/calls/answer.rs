//! Carries one answer from the driver of a client to the caller: a task that awaits it, or a thread that blocks.
//!
//! Either side may be dropped first. An answer without a receiver is dropped. A receiver whose sender is gone gets
//! `None`. The sender may send interim answers before the last one; each replaces the one before it.

use crate::clock::{nanoseconds, now_ns};
use core::any::Any;
use core::future::Future;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Wake;
use std::thread::{self, Thread};
use std::time::Duration;

/// The state that both sides share.
#[derive(Debug)]
enum AnswerSlot<T> {
    /// No answer yet; holds the waker of the receiver.
    Empty(Option<Waker>),
    Filled {
        answer: T,
        is_last: bool,
    },
    /// One side is gone.
    Closed,
}

/// The sending side.
#[derive(Debug)]
pub(crate) struct AnswerSender<T>(Arc<Mutex<AnswerSlot<T>>>, Permit);

/// The room that a request takes within a limit. It is free when its last share is dropped.
pub(crate) type Permit = Option<Arc<dyn Any + Send + Sync>>;

/// The receiving side. Receives `None` when the sender was dropped without an answer.
#[derive(Debug)]
pub(crate) struct AnswerReceiver<T>(Arc<Mutex<AnswerSlot<T>>>);

/// Identifies an answer to the sending side.
#[derive(Debug)]
pub(crate) struct Ticket<T>(Arc<Mutex<AnswerSlot<T>>>);

/// Creates both sides of an answer.
pub(crate) fn answer_channel<T>() -> (AnswerSender<T>, AnswerReceiver<T>) {
    let slot = Arc::new(Mutex::new(AnswerSlot::Empty(None)));
    (AnswerSender(Arc::clone(&slot), None), AnswerReceiver(slot))
}

/// No code leaves the state half changed while it holds the lock, so a panic of the other side does no harm.
fn lock<T>(slot: &Mutex<AnswerSlot<T>>) -> MutexGuard<'_, AnswerSlot<T>> {
    slot.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Stores `next`, unless one side is gone. The previous content is dropped after the lock is released, because its
/// destructor may do more than free memory.
fn put<T>(slot: &Mutex<AnswerSlot<T>>, next: AnswerSlot<T>) {
    let mut guard = lock(slot);
    let before = match *guard {
        AnswerSlot::Closed => next,
        AnswerSlot::Empty(_) | AnswerSlot::Filled { .. } => core::mem::replace(&mut *guard, next),
    };
    drop(guard);
    if let AnswerSlot::Empty(Some(waker)) = before {
        waker.wake();
    }
}

impl<T> AnswerSender<T> {
    /// Keeps this room taken until the last answer is sent, even if the caller has gone.
    #[cfg_attr(
        not(feature = "tokio"),
        expect(dead_code, reason = "only tasks drop their calls")
    )]
    pub(crate) fn with_permit(mut self, permit: Permit) -> Self {
        self.1 = permit;
        self
    }

    /// Sends the last answer. Does nothing if the receiver is gone.
    pub(crate) fn send(self, answer: T) {
        let is_last = true;
        put(&self.0, AnswerSlot::Filled { answer, is_last });
    }

    /// Sends an interim answer. The last one is still to come.
    pub(crate) fn send_interim(&self, answer: T) {
        let is_last = false;
        put(&self.0, AnswerSlot::Filled { answer, is_last });
    }

    /// Whether the ticket identifies this answer.
    pub(crate) fn has_ticket(&self, ticket: &Ticket<T>) -> bool {
        Arc::ptr_eq(&self.0, &ticket.0)
    }

    /// Whether the receiver is gone.
    pub(crate) fn is_closed(&self) -> bool {
        matches!(*lock(&self.0), AnswerSlot::Closed)
    }
}

impl<T> Drop for AnswerSender<T> {
    fn drop(&mut self) {
        if let AnswerSlot::Filled { is_last, .. } = &mut *lock(&self.0) {
            *is_last = true;
            return;
        }
        put(&self.0, AnswerSlot::Closed);
    }
}

impl<T> AnswerReceiver<T> {
    /// Blocks this thread until the answer arrives.
    pub(crate) fn wait(mut self) -> Option<T> {
        loop {
            if let Poll::Ready(answer) = self.wait_for(Duration::MAX) {
                return answer;
            }
        }
    }

    /// Like [`Self::wait`], but for at most `timeout`.
    pub(crate) fn wait_for(&mut self, timeout: Duration) -> Poll<Option<T>> {
        block_on(timeout, |context| Pin::new(&mut *self).poll(context))
    }

    /// Identifies this answer to the sending side.
    pub(crate) fn ticket(&self) -> Ticket<T> {
        Ticket(Arc::clone(&self.0))
    }
}

impl<T> Future for AnswerReceiver<T> {
    type Output = Option<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        let mut slot = lock(&self.0);
        match core::mem::replace(&mut *slot, AnswerSlot::Closed) {
            AnswerSlot::Filled { answer, is_last } => {
                if !is_last {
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
        put(&self.0, AnswerSlot::Closed);
    }
}

/// Blocks this thread until `poll` is ready, for at most `timeout`.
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

/// Blocks this thread until a future is ready, for at most `timeout`. The future must need no runtime.
pub(crate) fn wait_within<F: Future>(timeout: Duration, future: F) -> Option<F::Output> {
    let mut future = core::pin::pin!(future);
    match block_on(timeout, |context| future.as_mut().poll(context)) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

/// The same without a limit, for a future that has a deadline of its own.
pub(crate) fn wait<F: Future>(future: F) -> F::Output {
    wait_within(Duration::MAX, future).expect("centuries have not passed")
}

/// Wakes a thread that waits.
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
    fn an_answer_reaches_a_thread_that_waits_and_one_that_comes_later() {
        let (answer, awaited) = answer_channel();
        let waiting = thread::spawn(|| awaited.wait());
        answer.send(7);
        assert_eq!(waiting.join().expect("no panic"), Some(7));
        let (answer, awaited) = answer_channel();
        answer.send(8);
        assert_eq!(awaited.wait(), Some(8));
    }

    #[test]
    fn whoever_waits_for_an_answer_that_will_not_come_is_told_so() {
        let (answer, awaited) = answer_channel::<u8>();
        let waiting = thread::spawn(|| awaited.wait());
        drop(answer);
        assert_eq!(waiting.join().expect("no panic"), None);
    }

    /// If the receiver has not taken the interim answer yet, the last one replaces it.
    #[test]
    fn an_answer_comes_behind_what_was_told_before_it() {
        let (answer, mut awaited) = answer_channel();
        assert_eq!(awaited.wait_for(Duration::ZERO), Poll::Pending);
        answer.send_interim(1);
        assert_eq!(awaited.wait_for(Duration::ZERO), Poll::Ready(Some(1)));
        assert_eq!(awaited.wait_for(Duration::ZERO), Poll::Pending);
        answer.send_interim(2);
        answer.send(3);
        assert_eq!(awaited.wait(), Some(3));
        let (answer, mut awaited) = answer_channel();
        answer.send_interim(4);
        drop(answer);
        assert_eq!(awaited.wait_for(Duration::ZERO), Poll::Ready(Some(4)));
        assert_eq!(awaited.wait(), None);
    }

    /// An answer may hold something that must be released.
    #[test]
    fn an_answer_that_nobody_takes_is_dropped() {
        for is_gone_first in [true, false] {
            let held = Arc::new(());
            let (answer, awaited) = answer_channel();
            if is_gone_first {
                drop(awaited);
                assert!(answer.is_closed());
                answer.send(Arc::clone(&held));
            } else {
                answer.send(Arc::clone(&held));
                drop(awaited);
            }
            assert_eq!(Arc::strong_count(&held), 1);
        }
    }
}
