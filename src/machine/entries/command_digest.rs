//! Tells a repeated command from another one under the same number.
//!
//! A client that goes back to a snapshot of its memory uses numbers again, and would take the first outputs for its
//! own. The digest stays beside the output, because a checkpoint may replace the entry at any time.

use crate::entries::command_header::{CommandView, SKIP};
use xxhash_rust::xxh3::xxh3_64;

/// A hash of the operation of a command and of its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandDigest(pub(crate) u32);

impl CommandDigest {
    /// Agrees with every command.
    pub const UNKNOWN: Self = Self(0);

    /// A skip stands for any command, so its digest is unknown.
    #[must_use]
    #[inline]
    pub fn of(command: &CommandView<'_>) -> Self {
        if command.operation == SKIP {
            return Self::UNKNOWN;
        }
        Self((xxh3_64(command.bytes) >> 32) as u32 ^ u32::from(command.operation.number()))
    }

    pub(crate) fn contradicts(self, other: Self) -> bool {
        self != other && self != Self::UNKNOWN && other != Self::UNKNOWN
    }
}
