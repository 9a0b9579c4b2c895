//! Ends a process together with its parent.
//!
//! Nodes that `dev` or the load generator starts must end with it, even if it is killed. The kernel does this for a
//! process that asks for it. However, the kernel watches the *thread* that started the process. So that thread must
//! outlive the child, as the main thread does.

use margay_engine::codes::{Code, Failure};
use rustix::process::{Pid, Signal, getpid, getppid, set_parent_process_death_signal};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// Asks the kernel to kill this process when `parent` ends.
///
/// # Errors
/// When the kernel refuses, or `parent` is not the parent, because it has already ended.
pub(crate) fn end_with(parent: i32) -> Result<(), Failure> {
    set_parent_process_death_signal(Some(Signal::KILL)).map_err(|error| {
        Failure::new(Code::KernelRefused)
            .with("call", "tie a process to its parent")
            .with("reason", error)
    })?;
    // If the parent has ended before this request, the kernel does not report it any more.
    if getppid() == Pid::from_raw(parent) {
        return Ok(());
    }
    Err(Failure::new(Code::ParentEnded).with("parent", parent))
}

/// A command that runs this program with these arguments, and ends with the thread that starts it.
///
/// # Errors
/// When the kernel does not say which program this is.
pub(crate) fn own_program(arguments: &[&str]) -> io::Result<Command> {
    let path = std::env::current_exe()?;
    // After an upgrade of the package, only the kernel still has this program.
    let mut command = Command::new(if path.exists() {
        &path
    } else {
        Path::new("/proc/self/exe")
    });
    command.arg0(path.to_string_lossy().trim_end_matches(" (deleted)"));
    // A service manager listens to the parent.
    command.env_remove("NOTIFY_SOCKET");
    command
        .arg("--parent")
        .arg(getpid().as_raw_nonzero().to_string())
        .args(arguments)
        // Ctrl-C is only for the parent, which stops its children in an orderly way.
        .process_group(0);
    Ok(command)
}
