//! Distinguishes a retry of a command from a different command that has the same sequence number.
//!
//! A client that is restored from a snapshot of its memory reuses sequence numbers. Its new commands would look like
//! retries, and it would receive the cached outputs of the old commands. To detect this, a digest of each command is
//! stored with its cached output (since cluster version `Rules::GRACE`). The retry cannot be compared with the original
//! log entry instead, because log compaction may have deleted that entry.

use crate::entries::command_header::{CommandView, SKIP};
use xxhash_rust::xxh3::xxh3_64;

/// A hash of a command's operation id and of its encoded arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandDigest(pub(crate) u32);

impl CommandDigest {
    /// The digest to use if the command is not known. It is treated as matching any other digest.
    pub const UNKNOWN: Self = Self(0);

    /// Returns the digest of `command`.
    ///
    /// Returns `UNKNOWN` for a `SKIP`. A client sends a `SKIP` to abandon an earlier command, under the same sequence
    /// number, so the two must not count as different commands.
    #[must_use]
    #[inline]
    pub fn of(command: &CommandView<'_>) -> Self {
        if command.operation == SKIP {
            return Self::UNKNOWN;
        }
        Self((xxh3_64(command.bytes) >> 32) as u32 ^ u32::from(command.operation.number()))
    }

    /// Returns whether both digests are known and differ, which proves that the commands differ.
    pub(crate) fn contradicts(self, other: Self) -> bool {
        self != other && self != Self::UNKNOWN && other != Self::UNKNOWN
    }
}
