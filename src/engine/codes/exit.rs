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
    /// The command cannot be run as given. For example, the command line is not valid, or an irreversible action was
    /// not confirmed.
    Usage = 2,
    /// The configuration, the data directory, a file or a version is not usable, or the host lacks something that is
    /// needed.
    Configuration = 3,
    /// The cluster could not be reached, or the request timed out without changing anything. Some other failures use
    /// this code too, such as a node of `margay dev` that ends unexpectedly.
    NotReached = 4,
    /// The request was refused, usually by the cluster. The reason is printed.
    Refused = 5,
    /// The request may or may not have been carried out.
    OutcomeUnknown = 6,
    /// The condition that the command checked is false.
    ConditionFalse = 10,
    /// This process may not use the data directory. If another process has locked the directory, a later start can
    /// succeed. The other causes need an operator: for example, the node was removed from its cluster, the directory is
    /// a copy of another node's, or it contains a misplaced log segment.
    DirectoryLocked = 20,
    /// Neither copy of the node's manifest (the file that stores its identity) is usable.
    IdentityDamaged = 21,
    /// The log cannot be read or written. For example, a durable write failed, the data directory has disappeared, or
    /// the disk is too small for the logs.
    LogDeviceFailed = 22,
    /// io_uring is not available.
    IoUringUnavailable = 23,
    /// The server's replica of the cluster's metadata computed a different result than most other replicas.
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
