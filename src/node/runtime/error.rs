//! Defines the errors that prevent a server from starting or running. Many of their messages also say how to fix the
//! problem.

use crate::runtime::uring_refusal::UringRefusal;
use margay_engine::codes::Code;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use thiserror::Error;

/// The reason why the server cannot start or continue.
#[derive(Debug, Error)]
pub enum RuntimeError {
    /// io_uring is required, but cannot be used. For example, it is forbidden, the kernel lacks it, or a resource limit
    /// is too low.
    #[error("io_uring is not available: {refusal}")]
    NoIoUring {
        /// The system call that failed, and the likely cause.
        refusal: UringRefusal,
    },
    /// Another process holds the lock on the data directory. Stop that process, or use another directory.
    #[error(
        "data directory is in use\n  directory  {}\n  held by    process {holder}\n  \
         do         stop that process, or use another directory",
        directory.display()
    )]
    DirectoryLocked {
        /// The data directory.
        directory: PathBuf,
        /// Text for the message: the id of the process that holds the lock, or `?` if the id is unknown. A note follows
        /// the id if the process has ended, but the kernel keeps the lock until the process's last writes finish.
        holder: String,
    },
    /// Another process is using the data directory through a different mount, or crashed while it was doing so.
    #[error("data directory may be in use through another mount: {} is there", marker.display())]
    LockedElsewhere {
        /// The marker file that the other process has created in the data directory.
        marker: PathBuf,
    },
    /// The data directory was deleted, moved or unmounted while the node ran. Restore the directory before you start
    /// the node again.
    #[error("{} disappeared while the node ran", missing.display())]
    DirectoryGone {
        /// The data directory.
        directory: PathBuf,
        /// The path that is missing or was replaced.
        missing: PathBuf,
    },
    /// An operation on the data directory's lock file or marker file has failed. The marker file supplements the lock
    /// where locks are unreliable. Check the owner and the mode of the directory.
    #[error("cannot lock data directory {}: {source}", directory.display())]
    Lock {
        /// The data directory.
        directory: PathBuf,
        /// The kernel's reason.
        source: io::Error,
    },
    /// The data directory or a file in it cannot be used. Check its owner, its mode and how it is mounted.
    #[error("cannot use {}: {source}", path.display())]
    Directory {
        /// The path that cannot be used.
        path: PathBuf,
        /// The kernel's reason.
        source: io::Error,
    },
    /// Direct I/O is unavailable or unreliable on this file system, but the setting `io.direct` is `on`. Use ext4 or
    /// XFS on a block device.
    #[error(
        "no direct I/O in {}: {reason}\n  do  put the data directory on ext4 or XFS on a block device",
        directory.display()
    )]
    NoDirectIo {
        /// The data directory.
        directory: PathBuf,
        /// Why direct I/O cannot be used. Either a test write failed, or the mount does not give the usual guarantees
        /// of direct I/O (FUSE, ZFS, `data=journal`).
        reason: String,
    },
    /// Another process uses the port. Stop that process, or change the setting `listen`.
    #[error(
        "port {} is in use\n  address  {address}\n  do       stop the other process \
         (ss -ltnp 'sport = :{}'), or listen elsewhere",
        address.port(), address.port()
    )]
    PortInUse {
        /// The address on which the server tried to listen.
        address: SocketAddr,
    },
    /// The server cannot listen on the address. Check that the address belongs to this host.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address on which the server tried to listen.
        address: SocketAddr,
        /// The kernel's reason.
        source: io::Error,
    },
    /// The limit of open files is too low. Raise it (`ulimit -n`, LimitNOFILE=).
    #[error(
        "the limit of {available} open files is too low: at least {needed} are needed (ulimit -n, LimitNOFILE=)"
    )]
    TooFewDescriptors {
        /// The limit of this process.
        available: u64,
        /// The lowest limit that is enough.
        needed: u64,
    },
    /// The kernel refused a resource or a call that the runtime needs, such as a thread, an io_uring or an eventfd.
    #[error("cannot {what}: {source}")]
    Kernel {
        /// What the server tried to do, such as `start the I/O driver`.
        what: &'static str,
        /// The kernel's reason.
        source: io::Error,
    },
    /// The thread of a shard (the part of a server that runs on one CPU core) could not be started, or could not be
    /// pinned to its core.
    #[error("cannot start shard {shard}: {reason}")]
    ShardThread {
        /// The shard.
        shard: u16,
        /// The kernel's reason.
        reason: String,
    },
    /// The thread of a shard panicked. This is a bug in Margay. The server's log output shows where the panic occurred.
    #[error("shard {shard} panicked: {message}")]
    Panicked {
        /// The shard.
        shard: u16,
        /// The panic's message.
        message: String,
    },
    /// A part of the server could not start, such as a shard or the HTTP port. For example, the shard's log cannot be
    /// recovered, or its configuration is refused.
    #[error("{message}")]
    Component {
        /// The reason why the part could not start.
        message: String,
        /// The error code that identifies the reason.
        code: Code,
    },
}

impl RuntimeError {
    /// Returns the code that identifies the error. The code also determines the exit status of the process.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::NoIoUring { .. } => Code::IoUringUnavailable,
            Self::NoDirectIo { .. } => Code::DirectIoUnavailable,
            Self::PortInUse { .. } | Self::Listen { .. } => Code::ListenRefused,
            Self::TooFewDescriptors { .. } => Code::LimitTooLow,
            Self::Kernel { .. } | Self::ShardThread { .. } => Code::KernelRefused,
            Self::Panicked { .. } => Code::ShardPanicked,
            Self::DirectoryLocked { .. } | Self::LockedElsewhere { .. } => Code::DirectoryLocked,
            Self::DirectoryGone { .. } => Code::DirectoryGone,
            Self::Lock { .. } | Self::Directory { .. } => Code::DirectoryFailed,
            Self::Component { code, .. } => *code,
        }
    }
}
