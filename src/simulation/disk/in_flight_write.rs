//! Describes the writes that a virtual disk has started but not completed. The outcome of a write is decided when it
//! starts, and reported when its simulated latency has passed.

use crate::disk::namespace::FileId;
use margay_engine::storage::disk::WriteToken;
use margay_types::ShardId;
use std::io;
use std::time::Duration;

/// How a write that has started will end.
#[derive(Clone, Debug)]
pub(crate) enum WriteOutcome {
    /// The bytes reach the file.
    Written {
        /// The file that is written.
        file: FileId,
        /// The number by which the file's `FileContents` identifies this write.
        number: u64,
        /// The byte count that the write reports.
        reported: usize,
    },
    /// The write reports success, but nothing is written.
    Lost {
        /// The byte count that the write reports.
        reported: usize,
    },
    /// The write fails with this error.
    ///
    /// A write that fails with an I/O error may still change the file. With direct I/O, the next power cut decides
    /// which of its sectors appear. With buffered I/O, its bytes are readable until the next power cut, which loses
    /// them.
    Failed(io::ErrorKind),
}

/// A durable write (one that needs no separate sync) that has not completed yet. It completes at the virtual time
/// `due`.
#[derive(Clone, Debug)]
pub(crate) struct InFlightWrite {
    pub(crate) shard: ShardId,
    pub(crate) token: WriteToken,
    pub(crate) due: Duration,
    pub(crate) outcome: WriteOutcome,
}

/// The result of a durable write, which the simulator passes to the shard that started the write.
#[derive(Debug)]
pub struct Completion {
    /// The shard whose disk handle started the write.
    pub shard: ShardId,
    /// The token with which the shard identifies the write.
    pub token: WriteToken,
    /// The number of bytes written, or the error.
    pub result: io::Result<usize>,
}
