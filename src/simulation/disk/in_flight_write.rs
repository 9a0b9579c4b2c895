//! A write in flight: how it will end, and what the log is told then.

use crate::disk::namespace::FileId;
use margay_engine::storage::disk::WriteToken;
use margay_types::ShardId;
use std::io;
use std::time::Duration;

/// How a write that has begun will end.
#[derive(Clone, Debug)]
pub(crate) enum WriteOutcome {
    /// Its bytes arrive in the file.
    Written {
        /// The file that they arrive in.
        file: FileId,
        /// The number of the pending write in that file.
        number: u64,
        /// The byte count that the write reports.
        reported: usize,
    },
    /// The write reports success, but nothing arrives.
    Lost {
        /// The byte count that the write reports.
        reported: usize,
    },
    /// The write reports this error. The next power cut decides what it left on the disk, if anything.
    Failed(io::ErrorKind),
}

/// A durable write under way.
#[derive(Clone, Debug)]
pub(crate) struct InFlightWrite {
    pub(crate) shard: ShardId,
    pub(crate) token: WriteToken,
    pub(crate) due: Duration,
    pub(crate) outcome: WriteOutcome,
}

/// The end of a durable write, as the driver passes it on to the log.
#[derive(Debug)]
pub struct Completion {
    /// The shard whose handle began the write.
    pub shard: ShardId,
    /// The token that the shard gave to the write.
    pub token: WriteToken,
    /// The number of bytes written, or the error.
    pub result: io::Result<usize>,
}
