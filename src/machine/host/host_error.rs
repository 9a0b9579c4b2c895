//! Defines the errors of creating a `Host` (the runner of a group's state machine), or of restoring it from a
//! checkpoint.

use crate::host::registry::UnknownMachine;
use alloc::string::String;
use core::cmp::Ordering;
use margay_types::Rules;

/// The reason why a `Host` cannot be created, or restored from a checkpoint.
///
/// Other programs match on this enum without a `_` arm, so do not add a variant or `non_exhaustive`. To report a new
/// cause, reuse the variant that calls for the same remedy. A new function may instead have its own `non_exhaustive`
/// error type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostError {
    /// This binary has no state machine of that name.
    #[error(transparent)]
    UnknownMachine(#[from] UnknownMachine),
    /// The state machine does not accept the options. If the group is new, the caller should refuse to create it.
    #[error("the options are not those of the machine")]
    Options,
    /// The limits allow no session or no command, or contradict each other. The caller should refuse to create the
    /// group.
    #[error("the limits contradict themselves")]
    Limits,
    /// The group needs a version of the state machine that this binary lacks. Run a binary that has the version.
    ///
    /// The group may be using that version now. Or its state may include a log entry that was applied by that version,
    /// and that this binary cannot restore.
    #[error("{}", missing_version_message(*checkpoint, *binary))]
    Version {
        /// The version of the state machine that the group needs.
        checkpoint: u32,
        /// The newest version of the state machine that this binary has.
        binary: u32,
    },
    /// The group uses a newer cluster version (`Rules`) than this binary supports. Run a binary that supports it.
    #[error(
        "the group goes by rules {0}, and this version knows those up to {newest}",
        newest = Rules::NEWEST
    )]
    Rules(Rules),
    /// The checkpoint is damaged or of a newer format, or the state machine cannot decode the state in it.
    #[error("the checkpoint is damaged, or of a newer format")]
    Checkpoint,
    /// The state machine panicked while it was being created or restored, or its data types are incompatible with the
    /// stored data. The second case involves no panic. Run another binary.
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

/// Returns the text that precedes `message` when a `HostError::Panicked` is displayed.
fn panic_prefix(message: &str) -> &'static str {
    match message.starts_with(TYPE_MISMATCH_PREFIX) {
        true => "",
        false => "the machine panicked while it was made: ",
    }
}

impl HostError {
    /// Creates the error for data types that are incompatible with the stored data. `differences` describes the
    /// differences.
    pub(crate) fn of_type_mismatch(machine: &str, differences: &[String]) -> Self {
        let listed = differences[..differences.len().min(DIFFERENCES_LISTED_MAX)].join("; ");
        let message =
            alloc::format!("{TYPE_MISMATCH_PREFIX}{machine} are not those of its data: {listed}");
        Self::Panicked { message }
    }
}

/// Returns the text of [`HostError::Version`]. `checkpoint` is the version that the group needs, and `binary` is the
/// newest version in this binary. They are equal if the machine's code was changed without raising its version.
fn missing_version_message(checkpoint: u32, binary: u32) -> String {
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
