//! Defines the classes of background I/O, and their order.

/// The classes of background I/O, from the highest priority to the lowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IoClass {
    /// Work that must not wait, for example because a group cannot commit, or the log cannot free space, without it.
    Urgent,
    /// Sending old entries or a checkpoint to a member that is behind, and storing a checkpoint that was received.
    CatchUp,
    /// Work that an operator waits for: a backup, a restore, or the move of a replica.
    Operator,
    /// Writing periodic checkpoints, and copying the entries that a state machine keeps out of old segments.
    Checkpoint,
    /// Filling spare segments with zeros, and reading segments again to find damage.
    Maintenance,
}

/// One value for each [`IoClass`], indexed by the class.
pub(super) type PerClass<T> = [T; IoClass::ALL.len()];

impl IoClass {
    pub(crate) const ALL: [Self; 5] = [
        Self::Urgent,
        Self::CatchUp,
        Self::Operator,
        Self::Checkpoint,
        Self::Maintenance,
    ];

    /// Returns the name under which `margay status` and the metrics show the class.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Urgent => "urgent",
            Self::CatchUp => "catch-up",
            Self::Operator => "operator",
            Self::Checkpoint => "checkpoint",
            Self::Maintenance => "maintenance",
        }
    }
}
