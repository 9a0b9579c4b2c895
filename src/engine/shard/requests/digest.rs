//! Tells a repeated command from another one under the same number.
//!
//! A client that goes back to a snapshot of its memory uses numbers again, and would take the first outputs for its
//! own. Only an entry that is still in memory can tell: a digest beside each output would cost every command 5 %.

use crate::storage::{Lent, record};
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

    /// Is it proven that this entry has another command?
    #[cold]
    pub(crate) fn contradicts(self, entry: Lent) -> bool {
        let Lent::Memory(entries) = entry else {
            return false;
        };
        let record = entries
            .pieces()
            .flat_map(|it| record::lent_records(it))
            .next();
        let first = record.and_then(|it| Self::of(&CommandView::decode(it.payload()).ok()?).0);
        first.zip(self.0).is_some_and(|(first, own)| first != own)
    }
}
