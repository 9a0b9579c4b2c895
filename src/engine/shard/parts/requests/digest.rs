//! Tells a repeated command from another one under the same number.
//!
//! A client that goes back to a snapshot of its memory uses numbers again, and would take the first outputs for its
//! own. Only an entry that is still in the log can tell: a digest beside each output would cost every command 5 %.

use margay_machine::{CommandView, SKIP};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A hash of the operation of a command and of its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommandDigest(Option<u64>);

impl CommandDigest {
    /// Agrees with every command.
    pub(crate) const ANY: Self = Self(None);

    /// A skip stands for any command.
    pub(crate) fn of(command: &CommandView<'_>) -> Self {
        let hash = || xxh3_64_with_seed(command.bytes, command.operation.number().into());
        Self((command.operation != SKIP).then(hash))
    }

    /// That of the command with this payload.
    pub(crate) fn of_entry(payload: &[u8]) -> Self {
        CommandView::decode(payload).map_or(Self::ANY, |it| Self::of(&it))
    }

    /// Is it proven that the commands differ?
    pub(crate) fn contradicts(self, other: Self) -> bool {
        self.0.zip(other.0).is_some_and(|(own, other)| own != other)
    }
}
