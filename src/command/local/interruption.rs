//! How a signal ends a command, also as process 1 of a container.
//!
//! The kernel drops a signal for process 1 that has no handler. So there a handler exits, with the code that a shell
//! shows for a death by that signal. Servers block the signals and read them, which no handler disturbs.

use rustix::process::getpid;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

/// A shell adds this to the number of the signal.
const SIGNAL_EXIT_BASE: i32 = 128;

/// True until a verb catches the signals itself.
static ENDS_AT_ONCE: LazyLock<Arc<AtomicBool>> = LazyLock::new(|| Arc::new(true.into()));

/// Lets SIGINT and SIGTERM end process 1 as they end any other.
pub(crate) fn exit_on_signals_as_init() {
    for signal in [SIGINT, SIGTERM] {
        if getpid().is_init() && !is_ignored(signal) {
            end_if(signal, &ENDS_AT_ONCE).expect("it can be caught");
        }
    }
}

/// Leaves these signals to the handlers that the caller has just registered.
pub(crate) fn disable_default_exit() {
    ENDS_AT_ONCE.store(false, Ordering::SeqCst);
}

/// From now on the first signal sets the flag, so that the verb can tidy up. The second ends the process.
///
/// # Errors
/// The kernel refuses a handler.
pub(crate) fn catch_first(is_signalled: &Arc<AtomicBool>) -> io::Result<()> {
    for signal in [SIGINT, SIGTERM] {
        end_if(signal, is_signalled)?;
        flag::register(signal, Arc::clone(is_signalled))?;
    }
    disable_default_exit();
    Ok(())
}

/// Whether this process ignores the signal, as it does under `nohup`.
pub(crate) fn is_ignored(signal: i32) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|it| u64::from_str_radix(it.trim(), 16).ok());
    mask.is_some_and(|it| it & (1 << (signal - 1)) != 0)
}

fn end_if(signal: i32, condition: &Arc<AtomicBool>) -> io::Result<()> {
    let condition = Arc::clone(condition);
    match getpid().is_init() {
        true => flag::register_conditional_shutdown(signal, SIGNAL_EXIT_BASE + signal, condition)?,
        false => flag::register_conditional_default(signal, condition)?,
    };
    Ok(())
}
