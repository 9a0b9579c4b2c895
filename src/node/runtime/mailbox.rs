//! The queue through which other threads reach a core, with an eventfd that wakes the core.
//!
//! ```text
//!     sender    push; fence; was the core asleep?  ── yes ──> write the eventfd
//!     core      asleep := yes; fence; look again; block in the ring, which watches the eventfd
//! ```
//!
//! No wake-up is lost: either the sender sees `asleep` and writes the eventfd, or the core sees the message and does
//! not sleep. Sending to a core that is awake takes no system call.
//!
//! The request to stop is a flag, not a message, so it works even if the queue is full. The core itself may send it,
//! and could not wait for its own queue.
//!
//! Answers of helper threads are also always accepted. Otherwise a core that hangs would block the helper, and with it
//! all other cores.

use crossbeam::queue::ArrayQueue;
use std::collections::VecDeque;
use std::fmt;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::sync::{Arc, Mutex, MutexGuard};

/// The state that senders and the core share.
struct Shared<T> {
    messages: ArrayQueue<T>,
    /// Answers that found no room among the letters: no more than were asked for.
    overflow: Mutex<VecDeque<T>>,
    has_overflow: AtomicBool,
    asleep: AtomicBool,
    is_stop_requested: AtomicBool,
    wake_fd: OwnedFd,
}

/// The side of the other threads; cheap to clone.
pub(crate) struct MailboxSender<T> {
    shared: Arc<Shared<T>>,
}

/// The core's side.
pub(crate) struct Mailbox<T> {
    shared: Arc<Shared<T>>,
}

impl<T> Shared<T> {
    fn overflow(&self) -> MutexGuard<'_, VecDeque<T>> {
        let overflow = self.overflow.lock();
        overflow.expect("nobody panics while it moves a letter")
    }
}

impl<T> Mailbox<T> {
    /// A mailbox for at most `messages_max` letters.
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

    /// A sender for another thread.
    pub(crate) fn sender(&self) -> MailboxSender<T> {
        MailboxSender {
            shared: Arc::clone(&self.shared),
        }
    }

    /// A descriptor that becomes readable when a sender rings, for the ring to watch.
    pub(crate) fn wake_fd(&self) -> std::io::Result<OwnedFd> {
        self.shared.wake_fd.try_clone()
    }

    /// Takes the oldest letter, and before all others an answer that found no room.
    pub(crate) fn take(&self) -> Option<T> {
        if self.shared.has_overflow.load(Ordering::Relaxed) {
            let mut overflow = self.shared.overflow();
            let answer = overflow.pop_front();
            self.shared
                .has_overflow
                .store(!overflow.is_empty(), Ordering::Relaxed);
            if answer.is_some() {
                return answer;
            }
        }
        self.shared.messages.pop()
    }

    /// Was the core asked to stop since it looked last?
    pub(crate) fn take_stop_request(&self) -> bool {
        let is_requested = &self.shared.is_stop_requested;
        // A plain look costs a turn next to nothing.
        is_requested.load(Ordering::Relaxed) && is_requested.swap(false, Ordering::Relaxed)
    }

    /// Is a letter there, or a wish to stop?
    pub(crate) fn has_input(&self) -> bool {
        !self.shared.messages.is_empty()
            || self.shared.has_overflow.load(Ordering::Relaxed)
            || self.shared.is_stop_requested.load(Ordering::Relaxed)
    }

    /// May the core sleep? Yes unless a letter is there, or a wish to stop; senders ring from now on.
    pub(crate) fn prepare_sleep(&self) -> bool {
        self.shared.asleep.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        let may_sleep = !self.has_input();
        if !may_sleep {
            self.mark_awake();
        }
        may_sleep
    }

    /// The core is awake: senders need not ring.
    pub(crate) fn mark_awake(&self) {
        self.shared.asleep.store(false, Ordering::Relaxed);
    }

    /// The bell was heard: makes it silent again.
    pub(crate) fn clear_wake_fd(&self) {
        let mut count = [0; 8];
        // Nothing to read means that it was silent already.
        let _ = rustix::io::read(self.shared.wake_fd.as_fd(), &mut count);
    }
}

impl<T> MailboxSender<T> {
    /// Puts a letter in.
    ///
    /// # Errors
    /// Gives the letter back when the mailbox is full.
    pub(crate) fn send(&self, message: T) -> Result<(), T> {
        self.shared.messages.push(message)?;
        self.wake();
        Ok(())
    }

    /// Puts in what the core has asked for, however full its mailbox is.
    pub(crate) fn force_send(&self, message: T) {
        if let Err(message) = self.shared.messages.push(message) {
            let mut overflow = self.shared.overflow();
            overflow.push_back(message);
            self.shared.has_overflow.store(true, Ordering::Relaxed);
        }
        self.wake();
    }

    /// Asks the core to stop, however full its mailbox is.
    pub(crate) fn request_stop(&self) {
        self.shared.is_stop_requested.store(true, Ordering::Relaxed);
        self.wake();
    }

    /// Rings if the core sleeps: what it is to see was written before.
    fn wake(&self) {
        fence(Ordering::SeqCst);
        if self.shared.asleep.swap(false, Ordering::Relaxed) {
            // A counter of the kernel can only be full when the bell is ringing anyway.
            let _ = rustix::io::write(self.shared.wake_fd.as_fd(), &1_u64.to_ne_bytes());
        }
    }
}

impl<T> Drop for Mailbox<T> {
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

    fn rings(mailbox: &Mailbox<u32>) -> bool {
        let wake_fd = mailbox.wake_fd().unwrap();
        let now = rustix::time::Timespec::default();
        poll(&mut [PollFd::new(&wake_fd, PollFlags::IN)], Some(&now)).unwrap() == 1
    }

    #[test]
    fn a_sender_rings_only_for_a_core_that_sleeps() {
        let mailbox = Mailbox::new(4).unwrap();
        mailbox.sender().send(1).unwrap();
        assert!(!rings(&mailbox));
        assert!(!mailbox.prepare_sleep(), "a letter is there");
        assert_eq!(mailbox.take(), Some(1));
        assert!(mailbox.prepare_sleep());
        mailbox.sender().send(2).unwrap();
        assert!(rings(&mailbox));
        mailbox.clear_wake_fd();
        assert!(!rings(&mailbox));
    }

    #[test]
    fn a_core_is_asked_to_stop_once_asleep_or_not_and_without_room() {
        let mailbox = Mailbox::new(1).unwrap();
        assert!(!mailbox.take_stop_request());
        assert!(mailbox.prepare_sleep());
        mailbox.sender().request_stop();
        assert!(rings(&mailbox));
        mailbox.sender().send(1).unwrap();
        mailbox.sender().request_stop();
        assert_eq!(mailbox.take(), Some(1));
        assert!(!mailbox.prepare_sleep(), "it was asked for something");
        assert!(mailbox.take_stop_request());
        assert!(!mailbox.take_stop_request());
        assert!(mailbox.prepare_sleep());
    }

    #[test]
    fn a_full_mailbox_gives_the_letter_back() {
        let mailbox = Mailbox::new(1).unwrap();
        mailbox.sender().send(1).unwrap();
        assert_eq!(mailbox.sender().send(2), Err(2));
    }

    #[test]
    fn what_was_asked_for_is_taken_however_full_the_mailbox_is() {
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
