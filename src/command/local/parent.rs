//! Makes a child process end together with its parent.
//!
//! The nodes that `margay dev` or the load generator starts must end with their parent, even if the parent is killed. A
//! child can ask the kernel for this (`PR_SET_PDEATHSIG`). However, the kernel watches the *thread* that started the
//! child, not the whole parent process. So start children from a thread that outlives them, such as the main thread.

use margay_engine::codes::{Code, Failure};
use rustix::process::{Pid, Signal, getpid, getppid, set_parent_process_death_signal};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// Asks the kernel to kill this process when `parent` ends.
///
/// # Errors
/// Fails if the kernel refuses, or if `parent` is no longer the parent because it has already ended.
pub(crate) fn exit_with_parent(parent: i32) -> Result<(), Failure> {
    set_parent_process_death_signal(Some(Signal::KILL)).map_err(|error| {
        Failure::new(Code::KernelRefused)
            .with("call", "tie a process to its parent")
            .with("reason", error)
    })?;
    // If the parent ended before this request, the kernel sends no signal, so check for that case.
    if getppid() == Pid::from_raw(parent) {
        return Ok(());
    }
    Err(Failure::new(Code::ParentEnded).with("parent", parent))
}

/// Returns a command that runs this program again with these arguments. It adds `--parent`, which makes the child call
/// `exit_with_parent`. The child is therefore killed when the thread that spawned it ends.
///
/// # Errors
/// Fails if the path of this program cannot be determined.
pub(crate) fn child_command(arguments: &[&str]) -> io::Result<Command> {
    let path = std::env::current_exe()?;
    // After a package upgrade, the file of this program may be deleted, but `/proc/self/exe` still refers to it.
    let mut command = Command::new(if path.exists() {
        &path
    } else {
        Path::new("/proc/self/exe")
    });
    command.arg0(path.to_string_lossy().trim_end_matches(" (deleted)"));
    // Only the parent may send notifications to the service manager.
    command.env_remove("NOTIFY_SOCKET");
    command
        .arg("--parent")
        .arg(getpid().as_raw_nonzero().to_string())
        .args(arguments)
        // A separate process group keeps Ctrl-C away from the child. The parent stops its children in an orderly way.
        .process_group(0);
    Ok(command)
}
