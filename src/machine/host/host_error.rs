//! Defines the errors of creating a `Host` (the runner of a group's state machine), or of restoring it from a
//! checkpoint.

use crate::host::registry::UnknownMachine;
use alloc::string::String;
use core::cmp::Ordering;
use margay_types::Rules;

/// The reason why a `Host` cannot be created, or restored from a checkpoint.
///
/// Other programs match on this enum without a `_` arm, so it must get neither a new variant nor `non_exhaustive`.
/// Report a new cause with the variant that has the same remedy, or with a separate `non_exhaustive` error of the new
/// function in which it can occur.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostError {
    /// This binary has no state machine of that name.
    #[error(transparent)]
    UnknownMachine(#[from] UnknownMachine),
    /// The state machine does not accept the options. The caller should refuse to create the group.
    #[error("the options are not those of the machine")]
    Options,
    /// The limits contradict each other. The caller should refuse to create the group.
    #[error("the limits contradict themselves")]
    Limits,
    /// The group needs a version of the state machine that this binary lacks. Run a binary that has the version.
    ///
    /// Either the group uses that version now, or the machine retains a log entry from that version as part of its
    /// state, and this binary cannot restore the entry.
    #[error("{}", lacking_version(*checkpoint, *binary))]
    Version {
        /// The version of the state machine that the group needs.
        checkpoint: u32,
        /// The newest version of the state machine that this binary has.
        binary: u32,
    },
    /// The group uses newer rules (a newer cluster version) than this binary knows. Run a binary that knows them.
    #[error(
        "the group goes by rules {0}, and this version knows those up to {newest}",
        newest = Rules::NEWEST
    )]
    Rules(Rules),
    /// The checkpoint is damaged, or of a newer format.
    #[error("the checkpoint is damaged, or of a newer format")]
    Checkpoint,
    /// The state machine panicked while it was being created or restored. This variant is also used, without any panic,
    /// if the machine's types would misread the stored data. Run another binary.
    #[error("{}{message}", panic_prefix(message))]
    Panicked {
        /// The message of the panic, or a description of how the types differ.
        message: String,
    },
}

/// The prefix of the message of a `HostError::Panicked` that reports incompatible types and not a panic.
const TYPE_MISMATCH_PREFIX: &str = "the types of the machine ";

/// The maximum number of incompatible differences between types that a message lists.
const DIFFERENCES_LISTED_MAX: usize = 4;

fn panic_prefix(message: &str) -> &'static str {
    match message.starts_with(TYPE_MISMATCH_PREFIX) {
        true => "",
        false => "the machine panicked while it was made: ",
    }
}

impl HostError {
    pub(crate) fn of_type_mismatch(machine: &str, breaks: &[String]) -> Self {
        let named = breaks[..breaks.len().min(DIFFERENCES_LISTED_MAX)].join("; ");
        let message =
            alloc::format!("{TYPE_MISMATCH_PREFIX}{machine} are not those of its data: {named}");
        Self::Panicked { message }
    }
}

/// Returns the text of [`HostError::Version`]. The two versions are equal if the machine was changed without raising
/// its version.
fn lacking_version(checkpoint: u32, binary: u32) -> String {
    match checkpoint.cmp(&binary) {
        Ordering::Less => alloc::format!(
            "the group needs version {checkpoint} of the machine, this binary has {binary}: the older one is in force, \
             or has applied an entry that is still kept"
        ),
        Ordering::Equal => alloc::format!(
            "the group keeps entries of a command that the machine of this binary does not keep, though both have \
             version {binary}"
        ),
        Ordering::Greater => alloc::format!(
            "the group needs version {checkpoint} of the machine, this binary has {binary}"
        ),
    }
}
