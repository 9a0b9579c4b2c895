//! Defines the asynchronous operations that a shard (an event loop thread) can start, and their results.
//!
//! The kernel accesses an operation's memory until the operation completes. So each operation owns its buffers and
//! descriptors, and the shard's I/O interface, `Ring`, owns the operation until then. Dropping a future or closing a
//! connection therefore cannot free memory that the kernel is still using.

use super::buffers::ReceivedBuffer;
use crate::runtime::slots::Key;
use margay_engine::storage::{Block, Slice, WriteToken};
use rustix::io::Errno;
use std::ffi::CString;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::time::Duration;

/// The permissions of new files. They give no access outside the server's user and group.
pub(super) const FILE_MODE: libc::mode_t = 0o640;
pub(super) const DIRECTORY_MODE: libc::mode_t = 0o750;

/// A shared handle to an open file or socket. Operations in flight hold a clone, so the descriptor stays open until
/// they have completed.
pub(crate) type Descriptor = Rc<OwnedFd>;

/// The reason for which an operation was started. Each completion carries the purpose, so that the event loop can
/// choose the handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Accepting a connection on the listening socket.
    Accept,
    /// Receiving on the connection with this key.
    Receive(Key),
    /// Sending on the connection with this key.
    Send(Key),
    /// Establishing the outgoing connection with this key.
    Connect(Key),
    /// A durable write of the log.
    Write(WriteToken),
    /// An operation of a background task. *Cold* means off the hot path. The key identifies the task's entry in
    /// `ColdIo`, which delivers the result.
    Cold(Key),
    /// Watching the eventfd through which other threads signal new messages in the shard's mailbox.
    Wake,
    /// The timer for the next 10 ms tick.
    Tick,
    /// An operation whose completion is ignored.
    Detached,
}

/// One buffer of a send operation. The operation keeps the buffer alive until it completes.
#[derive(Debug)]
pub(crate) enum SendPart {
    /// Frames that were copied into one contiguous buffer.
    Bytes(Vec<u8>),
    /// Log records that are sent directly from the log's buffer, without a copy.
    Records(Slice),
}

impl SendPart {
    /// Returns the bytes to send.
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Records(records) => records,
        }
    }
}

/// An asynchronous operation, together with the descriptors and the memory that it needs.
#[derive(Debug)]
pub(crate) enum Operation {
    /// Accepts one connection. Several of these operations are in flight at once.
    ///
    /// io_uring's multishot accept is not used, because it has no limit. Accepted connections could use up the
    /// descriptors that are reserved for files.
    Accept { listener: Descriptor },
    /// Receives into the shard's shared receive buffers. Completes many times, until the other side stops sending or an
    /// error occurs. io_uring may also end the operation early, for example if no buffer is free.
    Receive { socket: Descriptor },
    /// Sends the concatenation of `parts`, without its first `sent_bytes` bytes. The kernel may send only a prefix.
    Send {
        socket: Descriptor,
        parts: Vec<SendPart>,
        sent_bytes: usize,
    },
    /// Connects a socket.
    Connect {
        socket: Descriptor,
        address: SocketAddr,
    },
    /// Writes to a file, and completes when the bytes are durable.
    WriteDurable {
        file: Descriptor,
        offset_bytes: u64,
        bytes: Slice,
    },
    /// Opens a file.
    Open { path: CString, flags: i32 },
    /// Reads the size of a file.
    Size { file: Descriptor },
    /// Reserves disk space for a file.
    Allocate { file: Descriptor, size_bytes: u64 },
    /// Frees the disk space of a range within a file. The size of the file does not change.
    PunchHole {
        file: Descriptor,
        offset_bytes: u64,
        size_bytes: u64,
    },
    /// Reads from a file into `block`.
    Read {
        file: Descriptor,
        offset_bytes: u64,
        block: Block,
    },
    /// Writes to a file, without making the bytes durable.
    Write {
        file: Descriptor,
        offset_bytes: u64,
        bytes: Slice,
    },
    /// Makes a file or a directory durable.
    Sync { file: Descriptor },
    /// Creates a directory.
    MakeDirectory { path: CString },
    /// Removes a file.
    Remove { path: CString },
    /// A timer, which completes with the error `ETIME` when `duration` has passed.
    Pause { duration: Duration },
    /// Completes each time that the descriptor becomes readable.
    Watch { file: Descriptor },
    /// Cancels another operation.
    Cancel { operation: Key },
}

impl Operation {
    /// Returns whether this is a socket operation, a timer or a watch. A stopping shard must cancel those, because they
    /// might never complete. It lets file operations complete, so that no write is left half done.
    pub(crate) fn can_wait_forever(&self) -> bool {
        match self {
            Self::Accept { .. }
            | Self::Receive { .. }
            | Self::Send { .. }
            | Self::Connect { .. }
            | Self::Pause { .. }
            | Self::Watch { .. } => true,
            Self::WriteDurable { .. }
            | Self::Open { .. }
            | Self::Size { .. }
            | Self::Allocate { .. }
            | Self::PunchHole { .. }
            | Self::Read { .. }
            | Self::Write { .. }
            | Self::Sync { .. }
            | Self::MakeDirectory { .. }
            | Self::Remove { .. }
            | Self::Cancel { .. } => false,
        }
    }

    /// Returns whether this is an operation on a file or a directory.
    pub(super) fn is_file_operation(&self) -> bool {
        !self.can_wait_forever() && !matches!(self, Self::Cancel { .. })
    }

    /// Returns whether this is a file operation that can safely be repeated after a transient error. `Sync` is
    /// excluded, because a second sync may succeed although the first one lost data.
    pub(crate) fn is_retryable(&self) -> bool {
        self.is_file_operation() && !matches!(self, Self::Sync { .. })
    }
}

/// What an operation produces in addition to its result code.
#[derive(Debug)]
pub(crate) enum OperationOutput {
    /// The operation has no output.
    Nothing,
    /// An accepted socket or an opened file.
    Descriptor(OwnedFd),
    /// The buffer with the bytes that were received from a socket.
    Received(ReceivedBuffer),
    /// The size of a file in bytes.
    SizeBytes(u64),
}

/// Whether `Ring::enter` may block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Collect the available completions, and return immediately.
    Poll,
    /// Sleep until there is a completion. The call may also return without one, for example if it is interrupted.
    Block,
}

/// One result of an operation, as an I/O driver (io_uring, epoll or the file threads) reports it to `Ring`.
pub(super) struct Outcome {
    pub(super) key: Key,
    pub(super) result: io::Result<u32>,
    pub(super) output: OperationOutput,
    /// Whether this is the operation's final result. If so, the driver no longer accesses the operation.
    pub(super) is_last: bool,
}

impl Outcome {
    /// Creates the final outcome of an operation, from the number of bytes transferred or the error.
    pub(super) fn last(key: Key, result: Result<usize, Errno>) -> Self {
        let count = |it| u32::try_from(it).expect("a call moves less than 2 GiB");
        Self {
            key,
            result: result.map(count).map_err(io::Error::from),
            output: OperationOutput::Nothing,
            is_last: true,
        }
    }

    pub(super) fn with_output(self, output: OperationOutput) -> Self {
        Self { output, ..self }
    }
}
