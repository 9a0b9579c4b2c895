//! Defines the exit codes of Margay's processes. Scripts, service managers and other programs rely on them.

use std::process::ExitCode;

/// The exit code of a process, which says why the process ended. The numbers never change.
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
    /// The request may or may not have been carried out.
    OutcomeUnknown = 6,
    /// The condition that the command checked is false.
    ConditionFalse = 10,
    /// Server: the data directory is in use, belongs to another cluster, or is no longer a member of its own cluster.
    DirectoryLocked = 20,
    /// Server: both copies of the node's manifest (the file that stores its identity) are damaged.
    IdentityDamaged = 21,
    /// Server: a durable write failed.
    LogDeviceFailed = 22,
    /// Server: io_uring is not available.
    IoUringUnavailable = 23,
    /// Server: the node's replica of group 0 (the cluster's metadata) computed a different result than most other
    /// replicas.
    ReplicaDiverged = 24,
}

impl Exit {
    /// Returns the number that the process exits with.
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
