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
        /// The number of the pending write in that file.
        number: u64,
        /// The byte count that the write reports.
        reported: usize,
    },
    /// The write reports success, but nothing is written.
    Lost {
        /// The byte count that the write reports.
        reported: usize,
    },
    /// The write fails with this error. It may have left bytes pending in the file. With direct I/O, the next power cut
    /// decides whether they stay. With buffered I/O, the next power cut loses them.
    Failed(io::ErrorKind),
}

/// A durable write that has not completed yet. It completes at the virtual time `due`.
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
