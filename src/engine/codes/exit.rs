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
    /// The configuration, the data directory or a version is not usable, or the host lacks something that is needed.
    Configuration = 3,
    /// The cluster could not be reached, or the request timed out without changing anything. Some other failures use
    /// this code too, such as a node of `margay dev` that ends unexpectedly.
    NotReached = 4,
    /// The cluster refused the request. The reason is printed.
    Refused = 5,
    /// The request may or may not have been carried out.
    OutcomeUnknown = 6,
    /// The condition that the command checked is false.
    ConditionFalse = 10,
    /// Server: this process may not use the data directory. For example, the directory is locked by another process,
    /// belongs to another cluster, or belongs to a node that was removed from its cluster.
    DirectoryLocked = 20,
    /// Server: both copies of the node's manifest (the file that stores its identity) are damaged.
    IdentityDamaged = 21,
    /// Server: a durable write failed, the data directory has disappeared, or the disk is too small for the logs.
    LogDeviceFailed = 22,
    /// Server: io_uring is not available.
    IoUringUnavailable = 23,
    /// Server: this node's replica of the cluster's metadata computed a different result than most other replicas.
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
