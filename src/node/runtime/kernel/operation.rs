//! What a core can ask of the kernel, with everything that the kernel reads and writes while it does it.
//!
//! An operation owns its memory and its descriptors, and the ring owns the operation until the kernel is done.
//! So a future that is dropped, or a connection that is closed, can never free bytes under the kernel.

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

/// Files of the data directory are the server's own business.
pub(super) const FILE_MODE: libc::mode_t = 0o640;
pub(super) const DIRECTORY_MODE: libc::mode_t = 0o750;

/// An open file or socket. It is closed when nothing refers to it and the kernel has completed its operations.
pub(crate) type Descriptor = Rc<OwnedFd>;

/// For whom an operation runs; comes back with its completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// New connections of the core's listener.
    Accept,
    /// Bytes for a connection.
    Receive(Key),
    /// Bytes of a connection have left.
    Send(Key),
    /// A connection that we dial.
    Connect(Key),
    /// A durable write of the log.
    Write(WriteToken),
    /// An operation of a cold task.
    Cold(Key),
    /// Another thread put something into the mailbox.
    Wake,
    /// Time for a tick.
    Tick,
    /// Nobody waits for the completion.
    Detached,
}

/// Bytes that leave in one send, pinned until they have.
#[derive(Debug)]
pub(crate) enum SendPart {
    /// Frames that were copied together.
    Bytes(Vec<u8>),
    /// Records out of a batch.
    Records(Slice),
}

impl SendPart {
    /// The bytes to send.
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Records(records) => records,
        }
    }
}

/// An operation for the kernel.
#[derive(Debug)]
pub(crate) enum Operation {
    /// Accepts one connection; several of these wait at once. Not as many as there are: the kernel would open sockets
    /// without regard to how many descriptors are meant for them, and take those of files.
    Accept { listener: Descriptor },
    /// Receives into the shared buffers until the peer is done (many completions).
    Receive { socket: Descriptor },
    /// Sends all parts, from `sent_bytes` of the first on.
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
    /// Writes, and returns when the bytes are durable.
    WriteDurable {
        file: Descriptor,
        offset_bytes: u64,
        bytes: Slice,
    },
    /// Opens a file.
    Open { path: CString, flags: i32 },
    /// Asks for a file's length.
    Size { file: Descriptor },
    /// Reserves disk space for a file.
    Allocate { file: Descriptor, size_bytes: u64 },
    /// Gives room back, in the middle of a file.
    PunchHole {
        file: Descriptor,
        offset_bytes: u64,
        size_bytes: u64,
    },
    /// Reads into a block.
    Read {
        file: Descriptor,
        offset_bytes: u64,
        block: Block,
    },
    /// Writes without making durable, from `done_bytes` on.
    Write {
        file: Descriptor,
        offset_bytes: u64,
        bytes: Slice,
    },
    /// Makes a file or a directory durable.
    Sync { file: Descriptor },
    /// Makes a directory.
    MakeDirectory { path: CString },
    /// Removes a file.
    Remove { path: CString },
    /// Waits for a span of time.
    Pause { duration: Duration },
    /// Tells whenever a descriptor becomes readable (many completions).
    Watch { file: Descriptor },
    /// Cancels another operation.
    Cancel { operation: Key },
}

impl Operation {
    /// May it be cancelled when the core stops? Work on files ends by itself, and a write that has begun must not
    /// be half done; all else may wait for ever.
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

    /// Does it wait for a disk?
    pub(super) fn is_on_file(&self) -> bool {
        !self.can_wait_forever() && !matches!(self, Self::Cancel { .. })
    }

    /// Does it do the same when it is done twice? A sync that failed once may tell nothing of what it lost the next
    /// time, so it is not repeated.
    pub(crate) fn is_retryable(&self) -> bool {
        self.is_on_file() && !matches!(self, Self::Sync { .. })
    }
}

/// What an operation produces in addition to its result code.
#[derive(Debug)]
pub(crate) enum OperationOutput {
    /// Nothing else.
    Nothing,
    /// An accepted socket or an opened file.
    Descriptor(OwnedFd),
    /// Bytes from a socket.
    Received(ReceivedBuffer),
    /// The length of a file.
    SizeBytes(u64),
}

/// May the core sleep until something happens?
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Take what is there.
    Poll,
    /// Sleep until there is at least one completion.
    Block,
}

/// What a driver reports of a started operation.
pub(super) struct Outcome {
    pub(super) key: Key,
    pub(super) result: io::Result<u32>,
    pub(super) output: OperationOutput,
    /// Has the driver let go of the operation?
    pub(super) is_last: bool,
}

impl Outcome {
    /// The end of an operation, with the bytes that it has moved.
    pub(super) fn last(key: Key, result: Result<usize, Errno>) -> Self {
        let count = |it| u32::try_from(it).expect("a call moves less than 2 GiB");
        Self {
            key,
            result: result.map(count).map_err(io::Error::from),
            output: OperationOutput::Nothing,
            is_last: true,
        }
    }

    pub(super) fn with(self, output: OperationOutput) -> Self {
        Self { output, ..self }
    }
}
