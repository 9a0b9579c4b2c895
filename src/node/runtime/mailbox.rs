//! A bounded queue through which other threads send messages to a *core*, which is a thread that runs an event loop.
//!
//! An idle core sleeps in io_uring or epoll (its I/O driver). A sender wakes it through an eventfd that the driver
//! watches:
//!
//! ```text
//!     sender    push the message; fence; if `asleep` is set, write the eventfd
//!     core      set `asleep`; fence; check the queue again; if it is empty, block in the I/O driver
//! ```
//!
//! No wake-up is lost: either the sender sees `asleep` and writes the eventfd, or the core sees the message and does
//! not sleep. Sending to a core that is awake needs no system call.
//!
//! Two things work even if the queue is full:
//!
//! * `request_stop` sets a flag instead of queuing a message. A core may ask itself to stop, and must not wait for
//!   space in its own queue.
//! * `force_send` falls back to an overflow list. Helper threads that serve all cores send their answers this way. If a
//!   helper waited for one hung core, it could no longer serve the others. `Shards::force_visit` uses it too.

use crossbeam::queue::ArrayQueue;
use std::collections::VecDeque;
use std::fmt;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::sync::{Arc, Mutex, MutexGuard};

/// The state that senders and the core share.
struct Shared<T> {
    messages: ArrayQueue<T>,
    /// Messages from `force_send` that did not fit into `messages`. The list has no size limit. Its callers must limit
    /// their messages themselves.
    overflow: Mutex<VecDeque<T>>,
    /// Whether `overflow` has messages. It can be read without taking the lock.
    has_overflow: AtomicBool,
    /// Whether the core sleeps or is about to, so that a sender must write `wake_fd`.
    asleep: AtomicBool,
    is_stop_requested: AtomicBool,
    wake_fd: OwnedFd,
}

/// The sending side of a mailbox. It is cheap to clone.
pub(crate) struct MailboxSender<T> {
    shared: Arc<Shared<T>>,
}

/// The receiving side of a mailbox, which the core owns.
pub(crate) struct Mailbox<T> {
    shared: Arc<Shared<T>>,
}

impl<T> Shared<T> {
    /// Locks the overflow list.
    fn overflow(&self) -> MutexGuard<'_, VecDeque<T>> {
        let overflow = self.overflow.lock();
        overflow.expect("nobody panics while it moves a letter")
    }
}

impl<T> Mailbox<T> {
    /// Creates a mailbox with a capacity of `messages_max` messages.
    pub(crate) fn new(messages_max: usize) -> std::io::Result<Self> {
        let flags = rustix::event::EventfdFlags::CLOEXEC | rustix::event::EventfdFlags::NONBLOCK;
        Ok(Self {
            shared: Arc::new(Shared {
                messages: ArrayQueue::new(messages_max),
                overflow: Mutex::default(),
                has_overflow: AtomicBool::new(false),
                asleep: AtomicBool::new(false),
                is_stop_requested: AtomicBool::new(false),
                wake_fd: rustix::event::eventfd(0, flags)?,
            }),
        })
    }

    /// Returns a new sender for this mailbox.
    pub(crate) fn sender(&self) -> MailboxSender<T> {
        MailboxSender {
            shared: Arc::clone(&self.shared),
        }
    }

    /// Returns a duplicate of the eventfd that senders write to wake the core. The core's I/O driver must watch it.
    pub(crate) fn wake_fd(&self) -> std::io::Result<OwnedFd> {
        self.shared.wake_fd.try_clone()
    }

    /// Takes the next message. Messages in the overflow list come first, and then the oldest message of the queue.
    pub(crate) fn take(&self) -> Option<T> {
        if self.shared.has_overflow.load(Ordering::Relaxed) {
            let mut overflow = self.shared.overflow();
            let overflow_message = overflow.pop_front();
            self.shared
                .has_overflow
                .store(!overflow.is_empty(), Ordering::Relaxed);
            if overflow_message.is_some() {
                return overflow_message;
            }
        }
        self.shared.messages.pop()
    }

    /// Returns whether a stop was requested since the last call.
    pub(crate) fn take_stop_request(&self) -> bool {
        let is_requested = &self.shared.is_stop_requested;
        // This runs in every iteration of the event loop, so do a cheap load before the more expensive swap.
        is_requested.load(Ordering::Relaxed) && is_requested.swap(false, Ordering::Relaxed)
    }

    /// Returns whether a message or a stop request is pending.
    pub(crate) fn has_input(&self) -> bool {
        !self.shared.messages.is_empty()
            || self.shared.has_overflow.load(Ordering::Relaxed)
            || self.shared.is_stop_requested.load(Ordering::Relaxed)
    }

    /// Announces that the core is about to sleep, so that senders write the eventfd. Returns `false`, and withdraws the
    /// announcement, if a message or a stop request is already pending.
    pub(crate) fn prepare_sleep(&self) -> bool {
        self.shared.asleep.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        let may_sleep = !self.has_input();
        if !may_sleep {
            self.mark_awake();
        }
        may_sleep
    }

    /// Announces that the core is awake, so that senders need not write the eventfd.
    pub(crate) fn mark_awake(&self) {
        self.shared.asleep.store(false, Ordering::Relaxed);
    }

    /// Resets the eventfd after it has woken the core.
    pub(crate) fn clear_wake_fd(&self) {
        let mut count = [0; 8];
        // The read fails if the eventfd was already reset, which is harmless.
        let _ = rustix::io::read(self.shared.wake_fd.as_fd(), &mut count);
    }
}

impl<T> MailboxSender<T> {
    /// Queues a message, and wakes the core if it sleeps.
    ///
    /// # Errors
    /// Returns the message if the mailbox is full.
    pub(crate) fn send(&self, message: T) -> Result<(), T> {
        self.shared.messages.push(message)?;
        self.wake();
        Ok(())
    }

    /// Queues a message even if the mailbox is full. Use it only if something else limits the number of such messages.
    /// For example, there is only one answer for each request that the core has made.
    pub(crate) fn force_send(&self, message: T) {
        if let Err(message) = self.shared.messages.push(message) {
            let mut overflow = self.shared.overflow();
            overflow.push_back(message);
            self.shared.has_overflow.store(true, Ordering::Relaxed);
        }
        self.wake();
    }

    /// Asks the core to stop. This works even if the mailbox is full.
    pub(crate) fn request_stop(&self) {
        self.shared.is_stop_requested.store(true, Ordering::Relaxed);
        self.wake();
    }

    /// Writes the eventfd if the core sleeps. The caller must have stored its message or stop request first.
    fn wake(&self) {
        fence(Ordering::SeqCst);
        if self.shared.asleep.swap(false, Ordering::Relaxed) {
            // The write can fail only if the eventfd's counter is full, and then the core is woken anyway.
            let _ = rustix::io::write(self.shared.wake_fd.as_fd(), &1_u64.to_ne_bytes());
        }
    }
}

impl<T> Drop for Mailbox<T> {
    /// Drops the pending messages at once. Otherwise they would live until the last sender is dropped.
    fn drop(&mut self) {
        while self.take().is_some() {}
    }
}

impl<T> Clone for MailboxSender<T> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
        }
    }
}

impl<T> fmt::Debug for MailboxSender<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "a mailbox with {} letters",
            self.shared.messages.len()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::event::{PollFd, PollFlags, poll};

    fn is_wake_fd_readable(mailbox: &Mailbox<u32>) -> bool {
        let wake_fd = mailbox.wake_fd().unwrap();
        let now = rustix::time::Timespec::default();
        poll(&mut [PollFd::new(&wake_fd, PollFlags::IN)], Some(&now)).unwrap() == 1
    }

    #[test]
    fn a_sender_writes_the_eventfd_only_if_the_core_sleeps() {
        let mailbox = Mailbox::new(4).unwrap();
        mailbox.sender().send(1).unwrap();
        assert!(!is_wake_fd_readable(&mailbox));
        assert!(!mailbox.prepare_sleep(), "a letter is there");
        assert_eq!(mailbox.take(), Some(1));
        assert!(mailbox.prepare_sleep());
        mailbox.sender().send(2).unwrap();
        assert!(is_wake_fd_readable(&mailbox));
        mailbox.clear_wake_fd();
        assert!(!is_wake_fd_readable(&mailbox));
    }

    #[test]
    fn a_stop_request_wakes_the_core_and_works_with_a_full_queue() {
        let mailbox = Mailbox::new(1).unwrap();
        assert!(!mailbox.take_stop_request());
        assert!(mailbox.prepare_sleep());
        mailbox.sender().request_stop();
        assert!(is_wake_fd_readable(&mailbox));
        mailbox.sender().send(1).unwrap();
        mailbox.sender().request_stop();
        assert_eq!(mailbox.take(), Some(1));
        assert!(!mailbox.prepare_sleep(), "it was asked for something");
        assert!(mailbox.take_stop_request());
        assert!(!mailbox.take_stop_request());
        assert!(mailbox.prepare_sleep());
    }

    #[test]
    fn send_returns_the_message_if_the_mailbox_is_full() {
        let mailbox = Mailbox::new(1).unwrap();
        mailbox.sender().send(1).unwrap();
        assert_eq!(mailbox.sender().send(2), Err(2));
    }

    #[test]
    fn force_send_delivers_even_if_the_mailbox_is_full() {
        let mailbox = Mailbox::new(1).unwrap();
        mailbox.sender().send(1).unwrap();
        mailbox.sender().force_send(3);
        mailbox.sender().force_send(4);
        assert_eq!(mailbox.take(), Some(3));
        assert!(!mailbox.prepare_sleep());
        assert_eq!(mailbox.take(), Some(4));
        assert_eq!(mailbox.take(), Some(1));
        assert_eq!(mailbox.take(), None);
        assert!(mailbox.prepare_sleep());
    }
}
