//! Why a host cannot be made or restored.

use crate::host::registry::UnknownMachine;
use alloc::string::String;
use core::cmp::Ordering;
use margay_types::Rules;

/// A host that cannot be made.
///
/// Programs match it without a `_` arm, so it gets neither a new variant nor `non_exhaustive`. A new cause takes the
/// variant with the same remedy, or goes into a `non_exhaustive` error of the new function that can meet it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostError {
    /// This binary has no machine of that name.
    #[error(transparent)]
    UnknownMachine(#[from] UnknownMachine),
    /// The options are not the machine's; refuse to create the group.
    #[error("the options are not those of the machine")]
    Options,
    /// The limits contradict themselves; refuse to create the group.
    #[error("the limits contradict themselves")]
    Limits,
    /// Another version of the machine is in force, or has kept an entry that this one cannot take back; run a binary
    /// that has it.
    #[error("{}", lacking_version(*checkpoint, *binary))]
    Version {
        /// The version in force.
        checkpoint: u32,
        /// The newest version of this binary.
        binary: u32,
    },
    /// Newer rules are in force than this version knows; run one that knows them.
    #[error(
        "the group goes by rules {0}, and this version knows those up to {newest}",
        newest = Rules::NEWEST
    )]
    Rules(Rules),
    /// The checkpoint is damaged, or of a newer format.
    #[error("the checkpoint is damaged, or of a newer format")]
    Checkpoint,
    /// The machine panicked while it was made, or its types would misread the data; run another binary.
    #[error("{}{message}", cause_of(message))]
    Panicked {
        /// The message of the panic.
        message: String,
    },
}

/// How the message begins if nothing has panicked.
const OTHER_TYPES: &str = "the types of the machine ";

/// A message names only so many differences.
const BREAKS_NAMED_MAX: usize = 4;

fn cause_of(message: &str) -> &'static str {
    match message.starts_with(OTHER_TYPES) {
        true => "",
        false => "the machine panicked while it was made: ",
    }
}

impl HostError {
    pub(crate) fn of_other_types(machine: &str, breaks: &[String]) -> Self {
        let named = breaks[..breaks.len().min(BREAKS_NAMED_MAX)].join("; ");
        let message = alloc::format!("{OTHER_TYPES}{machine} are not those of its data: {named}");
        Self::Panicked { message }
    }
}

/// The text of [`HostError::Version`]. The two versions are equal if the machine was changed without a new one.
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
