//! All operations that a core has started, and the driver that carries them out.
//!
//! ```text
//!      start(purpose, operation) ──> [ started: the operation, by key ] ──> io_uring, epoll or a thread
//!                                                  ^                                      │
//!      next_completion() <── purpose, result ──────┴────────── outcome, with the key ─────┘
//!                            and, with the last one, the operation back
//! ```
//!
//! io_uring does everything, except on buffered files. epoll does sockets and pauses. Threads do the rest.
//!
//! Invariants:
//! * An operation is in `started` from its submission to its last completion, and what the kernel may touch is
//!   owned by it, on the heap, so moving the operation moves nothing that the kernel knows.
//! * A ring that goes while operations are started leaks them and the receive buffers: the kernel may still
//!   write to them. After a clean stop there are none.

use super::buffers::{ReceiveBufferSizes, ReceivedBuffer};
use super::epoll::Epoll;
use super::files::{FileOptions, FileThreads};
use super::listener;
use super::operation::{Operation, Purpose};
pub(crate) use super::operation::{OperationOutput, Wait};
use super::request::StartedOperation;
use super::uring::Uring;
use crate::runtime::slots::{Key, Slots};
use crate::runtime::uring_refusal::UringRefusal;
use margay_engine::storage::FileAccess;
use std::io::{self, Write};
use std::mem;
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::rc::Rc;

/// Parts of one send; the kernel's own limit is 1,024.
pub(crate) const SEND_PARTS_MAX: usize = 256;

/// A completion as the core sees it.
#[derive(Debug)]
pub(crate) struct Completion {
    /// What the operation was for.
    pub(crate) purpose: Purpose,
    /// Bytes moved, or zero; or the error.
    pub(crate) result: io::Result<u32>,
    /// What the operation produced, such as a descriptor.
    pub(crate) output: OperationOutput,
    /// The operation, when this was its last completion.
    pub(crate) operation: Option<Operation>,
}

enum Backend {
    Uring(Uring),
    Epoll(Epoll),
}

/// The operations of a core. It belongs to the thread that made it.
pub(crate) struct Ring {
    backend: Backend,
    files: Option<FileThreads>,
    started: Slots<StartedOperation>,
    buffer_count: usize,
}

impl Ring {
    /// A ring on io_uring that has shown that it works. The kernel holds on to `directory_lock` while anything is under
    /// way.
    pub(crate) fn uring(
        sizes: ReceiveBufferSizes,
        directory_lock: Option<&OwnedFd>,
    ) -> Result<Self, UringRefusal> {
        let mut ring = Self::new(Backend::Uring(Uring::new(sizes, directory_lock)?), sizes);
        let tried = ring.try_receiving();
        tried.map_err(|error| UringRefusal::new("io_uring_enter", &error))?;
        Ok(ring)
    }

    /// A ring on epoll.
    pub(crate) fn epoll(sizes: ReceiveBufferSizes) -> io::Result<Self> {
        Ok(Self::new(Backend::Epoll(Epoll::new(sizes)?), sizes))
    }

    fn new(backend: Backend, sizes: ReceiveBufferSizes) -> Self {
        Self {
            backend,
            files: None,
            started: Slots::new(),
            buffer_count: usize::from(sizes.count),
        }
    }

    /// Makes it ready for operations on files.
    pub(crate) fn with_files(mut self, options: &FileOptions) -> io::Result<Self> {
        if !self.is_uring() || options.access == FileAccess::Buffered {
            let wake_fd = self.files.insert(FileThreads::start(options)?).wake_fd();
            match &mut self.backend {
                Backend::Uring(uring) => uring.wake_on(wake_fd)?,
                Backend::Epoll(epoll) => epoll.wake_on(wake_fd)?,
            }
        }
        Ok(self)
    }

    pub(crate) fn is_uring(&self) -> bool {
        matches!(self.backend, Backend::Uring(_))
    }

    /// A receive into the shared buffers needs the newest features of all operations.
    fn try_receiving(&mut self) -> io::Result<()> {
        let (ours, mut theirs) = UnixStream::pair()?;
        theirs.write_all(&[1])?;
        theirs.shutdown(Shutdown::Write)?;
        let socket = Rc::new(ours.into());
        let receive = self.start(Purpose::Detached, Operation::Receive { socket });
        let mut has_received = false;
        while self.started_count() > 0 {
            let Some(completion) = self.next_completion() else {
                self.enter(Wait::Block)?;
                continue;
            };
            if let OperationOutput::Received(buffer) = completion.output {
                self.give_back(buffer);
                self.cancel(receive);
                has_received = true;
            } else if !has_received {
                return completion
                    .result
                    .and(Err(io::ErrorKind::UnexpectedEof.into()));
            }
        }
        Ok(())
    }

    /// Operations that the kernel has.
    pub(crate) fn started_count(&self) -> usize {
        self.started.len()
    }

    /// Starts an operation, at the next `enter` or sooner.
    pub(crate) fn start(&mut self, purpose: Purpose, operation: Operation) -> Key {
        let key = self
            .started
            .insert(StartedOperation::new(purpose, operation));
        let started = self.started.find_mut(key).expect("inserted above");
        // SAFETY: only its last outcome takes the operation out of `started`, and `drop` leaks what is left there.
        unsafe {
            match (&self.files, &mut self.backend) {
                (Some(files), _) if started.operation.is_on_file() => {
                    files.submit(key, &mut started.operation)
                }
                (_, Backend::Uring(uring)) => uring.submit(key, started),
                (_, Backend::Epoll(epoll)) => epoll.submit(key),
            }
        }
        key
    }

    /// Cancels every operation that may wait for ever on others.
    pub(crate) fn cancel_waiting(&mut self) {
        let waiting: Vec<Key> = self
            .started
            .iter()
            .filter(|(_, started)| started.operation.can_wait_forever())
            .map(|(key, _)| key)
            .collect();
        for operation in waiting {
            self.cancel(operation);
        }
    }

    /// Cancels an operation that was started.
    pub(crate) fn cancel(&mut self, operation: Key) {
        self.start(Purpose::Detached, Operation::Cancel { operation });
    }

    /// Cancels the operation that runs for `purpose`, if one does: seldom, because it is looked for.
    pub(crate) fn cancel_for(&mut self, purpose: Purpose) {
        let found = self
            .started
            .iter()
            .find(|(_, started)| started.purpose == purpose);
        if let Some((operation, _)) = found {
            self.cancel(operation);
        }
    }

    /// Gives the kernel what was started and lets it make completions.
    pub(crate) fn enter(&mut self, wait: Wait) -> io::Result<()> {
        // Their bell may have been heard by an earlier call.
        let has_outcomes = self.files.as_ref().is_some_and(FileThreads::has_outcomes);
        let wait = if has_outcomes { Wait::Poll } else { wait };
        match &mut self.backend {
            Backend::Uring(uring) => uring.enter(wait),
            Backend::Epoll(epoll) => epoll.enter(&self.started, wait),
        }
    }

    /// Returns whether a completion is there.
    pub(crate) fn peek_completion(&mut self) -> bool {
        self.files.as_ref().is_some_and(FileThreads::has_outcomes)
            || match &mut self.backend {
                Backend::Uring(uring) => uring.peek_completion(),
                Backend::Epoll(epoll) => epoll.has_outcomes(),
            }
    }

    /// Takes the next completion that is there.
    pub(crate) fn next_completion(&mut self) -> Option<Completion> {
        let of_files = self.files.as_ref().and_then(FileThreads::next_outcome);
        let outcome = of_files.or_else(|| match &mut self.backend {
            Backend::Uring(uring) => uring.next_outcome(&mut self.started),
            Backend::Epoll(epoll) => epoll.next_outcome(),
        })?;
        let purpose = self
            .started
            .find(outcome.key)
            .expect("it ends once")
            .purpose;
        let ended = outcome.is_last.then(|| self.started.remove(outcome.key));
        Some(Completion {
            purpose,
            result: outcome.result,
            output: outcome.output,
            operation: ended.flatten().map(|started| started.operation),
        })
    }

    /// Buffers that all receives share.
    pub(crate) fn buffer_count(&self) -> usize {
        self.buffer_count
    }

    /// The bytes of a received buffer.
    pub(crate) fn received(&self, buffer: &ReceivedBuffer) -> &[u8] {
        match &self.backend {
            Backend::Uring(uring) => uring.buffers.bytes(buffer),
            Backend::Epoll(epoll) => epoll.buffers.bytes(buffer),
        }
    }

    /// Frees a received buffer for the next bytes.
    pub(crate) fn give_back(&mut self, buffer: ReceivedBuffer) {
        match &mut self.backend {
            Backend::Uring(uring) => uring.buffers.give_back(buffer),
            Backend::Epoll(epoll) => epoll.buffers.give_back(buffer),
        }
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        let left = self.started.take_all();
        match &mut self.backend {
            Backend::Uring(uring) if left.is_empty() => uring.unregister_lock(),
            Backend::Uring(uring) => uring.leak_buffers(),
            Backend::Epoll(_) => {}
        }
        // The thread is unwinding. The other sides of our sockets need not wait for the end of the process.
        for started in left {
            if let Operation::Receive { socket } = &started.operation {
                listener::shut_down(socket);
            }
            mem::forget(started);
        }
    }
}

#[cfg(test)]
#[path = "ring_tests.rs"]
pub(crate) mod tests;
