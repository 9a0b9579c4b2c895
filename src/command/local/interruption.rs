//! Makes SIGINT and SIGTERM end a subcommand, even if it runs as process 1 of a container.
//!
//! The kernel discards a signal for process 1 unless the process has a handler for it. So process 1 installs a handler
//! that exits, with the exit code that a shell would report for that signal. The handler does not affect subcommands
//! that run a server, because they block these signals and read them explicitly.

use rustix::process::getpid;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

/// If a signal kills a process, a shell reports this number plus the number of the signal as the exit code.
const SIGNAL_EXIT_BASE: i32 = 128;

/// Whether the handlers of `exit_on_signals_as_init` exit the process. It is cleared when a subcommand handles the
/// signals itself.
static EXITS_ON_SIGNAL: LazyLock<Arc<AtomicBool>> = LazyLock::new(|| Arc::new(true.into()));

/// If this is process 1, installs handlers so that SIGINT and SIGTERM end it like any other process. A signal that the
/// process ignores gets no handler.
pub(crate) fn exit_on_signals_as_init() {
    for signal in [SIGINT, SIGTERM] {
        if getpid().is_init() && !margay_node::runtime::is_signal_ignored(signal) {
            exit_on_signal_if(signal, &EXITS_ON_SIGNAL).expect("it can be caught");
        }
    }
}

/// Disables the handlers of `exit_on_signals_as_init`. The caller must have registered its own handlers first.
pub(crate) fn disable_default_exit() {
    EXITS_ON_SIGNAL.store(false, Ordering::SeqCst);
}

/// Makes the first SIGINT or SIGTERM set `is_signalled`, so that the subcommand can clean up. A second signal ends the
/// process.
///
/// # Errors
/// Fails if the kernel refuses a handler.
pub(crate) fn catch_first_signal(is_signalled: &Arc<AtomicBool>) -> io::Result<()> {
    for signal in [SIGINT, SIGTERM] {
        // Handlers run in the order of registration, so `exit_on_signal_if` still sees `false` on the first signal.
        exit_on_signal_if(signal, is_signalled)?;
        flag::register(signal, Arc::clone(is_signalled))?;
    }
    disable_default_exit();
    Ok(())
}

/// Registers a handler that ends the process if `condition` is true when `signal` arrives. Process 1 exits explicitly,
/// and any other process takes the signal's default action.
fn exit_on_signal_if(signal: i32, condition: &Arc<AtomicBool>) -> io::Result<()> {
    let condition = Arc::clone(condition);
    match getpid().is_init() {
        true => flag::register_conditional_shutdown(signal, SIGNAL_EXIT_BASE + signal, condition)?,
        false => flag::register_conditional_default(signal, condition)?,
    };
    Ok(())
}
