//! Explains why io_uring is not available, and what an administrator can do about it.

use procfs::FromRead;
use procfs::process::Status;
use rustix::io::Errno;
use std::fmt;
use std::fs;
use std::io;

/// The reason why io_uring is not available. For known causes, its `Display` output also suggests a fix.
#[derive(Clone, Debug)]
pub struct UringRefusal {
    /// The system call that failed.
    pub(crate) syscall: &'static str,
    /// The error that the system call returned.
    pub(crate) error: Errno,
    /// The value of the sysctl `kernel.io_uring_disabled`, if the kernel has that setting.
    pub(crate) disabled_sysctl: Option<u8>,
    /// Whether a seccomp filter is in force for this process.
    pub(crate) has_seccomp_filter: bool,
}

impl UringRefusal {
    /// Records a failed system call, and reads the settings of the host that could have caused the failure.
    pub(crate) fn new(syscall: &'static str, error: &io::Error) -> Self {
        let disabled_sysctl = fs::read_to_string("/proc/sys/kernel/io_uring_disabled").ok();
        let status = Status::from_file("/proc/self/status");
        Self {
            syscall,
            error: Errno::from_io_error(error).unwrap_or(Errno::IO),
            disabled_sysctl: disabled_sysctl.and_then(|text| text.trim().parse().ok()),
            has_seccomp_filter: status.is_ok_and(|it| it.seccomp > Some(0)),
        }
    }

    /// Returns the likely cause and the error, as one line.
    pub(crate) fn summary(&self) -> String {
        let cause = match self.error {
            Errno::NOMEM => "too little memory may be locked, see ulimit -l",
            Errno::PERM if self.disabled_sysctl > Some(0) => {
                "the sysctl kernel.io_uring_disabled is set"
            }
            Errno::PERM | Errno::NOSYS if self.has_seccomp_filter => "a seccomp filter is in force",
            Errno::NOSYS | Errno::INVAL => "the kernel lacks io_uring as of Linux 6.1",
            _ => "io_uring is refused",
        };
        format!("{cause}; {}: {}", self.syscall, self.error)
    }
}

impl fmt::Display for UringRefusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.syscall, self.error)?;
        match self.disabled_sysctl {
            Some(0) => write!(
                formatter,
                "\n  sysctl   kernel.io_uring_disabled=0 (allowed)"
            )?,
            Some(level) => write!(
                formatter,
                "\n  sysctl   kernel.io_uring_disabled={level} (RHEL 9 sets 2): sysctl -w kernel.io_uring_disabled=0"
            )?,
            None => {}
        }
        if self.has_seccomp_filter {
            write!(
                formatter,
                "\n  seccomp  a filter is in force: allow io_uring_setup, io_uring_enter and \
                 io_uring_register in the container's profile\
                 \n           for Docker and Podman: --security-opt seccomp=FILE, with the file that `{} generate \
                 seccomp` prints",
                margay_engine::codes::program::name()
            )?;
        }
        match self.error {
            Errno::NOSYS | Errno::INVAL => write!(formatter, "\n  kernel   6.1 or newer is needed"),
            Errno::NOMEM => write!(
                formatter,
                "\n  memory   raise the memory-lock limit (ulimit -l)"
            ),
            _ => Ok(()),
        }
    }
}
