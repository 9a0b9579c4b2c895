//! Provides `Ring`, through which a shard (an event loop thread) performs its asynchronous I/O. Despite its name, a
//! `Ring` can use either io_uring or epoll as its backend.
//!
//! 1. `start` stores an operation in the table `started`, and passes it to the backend or to a worker thread.
//! 2. `enter` lets the backend make progress, and may wait for results.
//! 3. `next_completion` takes one result (an *outcome*), and adds the operation's purpose to form a `Completion`. An
//!    operation can have several completions. The last one returns the operation to the caller.
//!
//! Sockets and timers always use the backend. File operations run on worker threads if the backend is epoll, or if
//! files go through the page cache.
//!
//! Invariants:
//! * An operation stays in `started` from its submission until its last completion. All memory that the kernel may
//!   access is on the heap and owned by the operation. So moving the operation invalidates no pointer that the kernel
//!   has.
//! * If a ring is dropped while operations are in flight, it leaks them and io_uring's receive buffers, because the
//!   kernel may still write to that memory. After a clean shutdown, no operations are in flight.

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

/// The maximum number of buffers in one send. The kernel's own limit is 1,024.
pub(crate) const SEND_PARTS_MAX: usize = 256;

/// One result of an operation, as the event loop receives it.
#[derive(Debug)]
pub(crate) struct Completion {
    /// The purpose that was passed to `Ring::start`.
    pub(crate) purpose: Purpose,
    /// The error, or the operation's non-negative result. For a read, write, send or receive, that is the number of
    /// bytes transferred.
    pub(crate) result: io::Result<u32>,
    /// The descriptor, received buffer or file size that the operation produced, if any.
    pub(crate) output: OperationOutput,
    /// The operation itself, if this is its last completion.
    pub(crate) operation: Option<Operation>,
}

enum Backend {
    Uring(Uring),
    Epoll(Epoll),
}

/// The I/O backend of one shard (io_uring or epoll), and its operations in flight. A ring may be used only by the
/// thread that created it.
pub(crate) struct Ring {
    backend: Backend,
    /// The worker threads for file operations. `None` unless `with_files` has started them.
    files: Option<FileThreads>,
    /// The operations whose last completion has not been taken yet.
    started: Slots<StartedOperation>,
    buffer_count: usize,
}

impl Ring {
    /// Creates a ring that uses io_uring, and tests it with a receive.
    ///
    /// `directory_lock` is the descriptor that locks the data directory. The kernel keeps it open while any io_uring
    /// request is in flight.
    pub(crate) fn uring(
        sizes: ReceiveBufferSizes,
        directory_lock: Option<&OwnedFd>,
    ) -> Result<Self, UringRefusal> {
        let mut ring = Self::new(Backend::Uring(Uring::new(sizes, directory_lock)?), sizes);
        let tested = ring.test_receive();
        tested.map_err(|error| UringRefusal::new("io_uring_enter", &error))?;
        Ok(ring)
    }

    /// Creates a ring that uses epoll.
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

    /// Prepares the ring for file operations. Starts worker threads if the ring uses epoll, or if files go through the
    /// page cache. Must be called before the first file operation.
    pub(crate) fn with_files(mut self, options: &FileOptions) -> io::Result<Self> {
        if let (Backend::Uring(uring), Some(cores)) = (&self.backend, &options.uring_worker_cores) {
            uring.place_workers(cores);
        }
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

    /// Checks that the kernel supports the ring, by receiving one byte over a socket pair. A receive is the best test,
    /// because it needs newer kernel features than any other operation.
    fn test_receive(&mut self) -> io::Result<()> {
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

    /// Returns the number of operations whose last completion has not been taken yet.
    pub(crate) fn started_count(&self) -> usize {
        self.started.len()
    }

    /// Starts an operation, and returns the key with which it can be cancelled. A file operation for the worker threads
    /// is queued for them at once. Any other operation begins in the next call of `enter`.
    pub(crate) fn start(&mut self, purpose: Purpose, operation: Operation) -> Key {
        let key = self
            .started
            .insert(StartedOperation::new(purpose, operation));
        let started = self.started.find_mut(key).expect("inserted above");
        // SAFETY: the operation stays in `started` until its last outcome is taken, and `drop` leaks the operations
        // that remain there.
        unsafe {
            match (&self.files, &mut self.backend) {
                (Some(files), _) if started.operation.is_file_operation() => {
                    files.submit(key, &mut started.operation)
                }
                (_, Backend::Uring(uring)) => uring.submit(key, started),
                (_, Backend::Epoll(epoll)) => epoll.submit(key),
            }
        }
        key
    }

    /// Cancels all socket operations, timers and watches, because they might not complete by themselves.
    pub(crate) fn cancel_sockets_and_timers(&mut self) {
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

    /// Requests the cancellation of an operation. The operation still delivers its last completion.
    pub(crate) fn cancel(&mut self, operation: Key) {
        if let Some(started) = self.started.find_mut(operation) {
            started.is_cancel_requested = true;
        }
        self.start(Purpose::Detached, Operation::Cancel { operation });
    }

    /// Cancels one operation that was started with `purpose`, if there is any. This is a linear search, so it is meant
    /// for rare cases.
    pub(crate) fn cancel_by_purpose(&mut self, purpose: Purpose) {
        let found = self
            .started
            .iter()
            .find(|(_, started)| started.purpose == purpose);
        if let Some((operation, _)) = found {
            self.cancel(operation);
        }
    }

    /// Submits the started operations to the kernel, and collects completions. With `Wait::Block`, sleeps if no
    /// completion is available.
    pub(crate) fn enter(&mut self, wait: Wait) -> io::Result<()> {
        // Do not sleep if the file threads have queued outcomes. Their eventfd might not wake this call, because an
        // earlier call may have consumed the event.
        let has_outcomes = self.files.as_ref().is_some_and(FileThreads::has_outcomes);
        let wait = if has_outcomes { Wait::Poll } else { wait };
        match &mut self.backend {
            Backend::Uring(uring) => uring.enter(wait),
            Backend::Epoll(epoll) => epoll.enter(&self.started, wait),
        }
    }

    /// Returns whether a completion is available, without taking it.
    pub(crate) fn peek_completion(&mut self) -> bool {
        self.files.as_ref().is_some_and(FileThreads::has_outcomes)
            || match &mut self.backend {
                Backend::Uring(uring) => uring.peek_completion(),
                Backend::Epoll(epoll) => epoll.has_outcomes(),
            }
    }

    /// Takes the next available completion. Does not block.
    pub(crate) fn next_completion(&mut self) -> Option<Completion> {
        let file_outcome = self.files.as_ref().and_then(FileThreads::next_outcome);
        let outcome = file_outcome.or_else(|| match &mut self.backend {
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

    /// Returns the number of receive buffers, which all sockets of the shard share.
    pub(crate) fn buffer_count(&self) -> usize {
        self.buffer_count
    }

    /// Returns the bytes that were received into `buffer`.
    pub(crate) fn received_bytes(&self, buffer: &ReceivedBuffer) -> &[u8] {
        match &self.backend {
            Backend::Uring(uring) => uring.buffers.bytes(buffer),
            Backend::Epoll(epoll) => epoll.buffers.bytes(buffer),
        }
    }

    /// Returns a receive buffer to the pool.
    pub(crate) fn give_back(&mut self, buffer: ReceivedBuffer) {
        match &mut self.backend {
            Backend::Uring(uring) => uring.buffers.give_back(buffer),
            Backend::Epoll(epoll) => epoll.buffers.give_back(buffer),
        }
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        let in_flight = self.started.take_all();
        match &mut self.backend {
            Backend::Uring(uring) if in_flight.is_empty() => uring.unregister_lock(),
            Backend::Uring(uring) => uring.leak_buffers(),
            Backend::Epoll(_) => {}
        }
        // Operations remain only after a panic or a failure of the ring. Leaking them keeps their sockets open, so shut
        // the sockets down. Otherwise the remote sides would have to wait until the process exits.
        for started in in_flight {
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
