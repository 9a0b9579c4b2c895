//! Exit codes. Scripts, service managers and other programs rely on them.

use std::process::ExitCode;

/// Why a process ended. The numbers never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Exit {
    /// The command succeeded, or the condition that it checked is true.
    Done = 0,
    /// A bug in Margay.
    Bug = 1,
    /// The command line is not valid.
    Usage = 2,
    /// The configuration, the data directory or the version was refused.
    Configuration = 3,
    /// The cluster was not reached, or did not answer in time and changed nothing.
    NotReached = 4,
    /// The cluster refused the request. The reason is printed.
    Refused = 5,
    /// The request may have been carried out or not.
    OutcomeUnknown = 6,
    /// The condition that the command checked is false.
    ConditionFalse = 10,
    /// Server: the data directory is in use, or belongs to another cluster, or to its own no more.
    DirectoryLocked = 20,
    /// Server: both copies of the node's manifest are damaged.
    IdentityDamaged = 21,
    /// Server: a durable write failed.
    LogDeviceFailed = 22,
    /// Server: io_uring is not available.
    IoUringUnavailable = 23,
    /// Server: the replica of group 0 computed another result than most others.
    ReplicaDiverged = 24,
}

impl Exit {
    /// The number that the process exits with.
    #[must_use]
    pub const fn number(self) -> u8 {
        self as u8
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.number())
    }
}
