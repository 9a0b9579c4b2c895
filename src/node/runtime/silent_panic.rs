//! Catches the panic with which a library reports that the kernel has refused a thread or another resource.
//!
//! The caller turns such a panic into a fallback or into an error that names the limit. If the panic were also printed,
//! an operator would take it for a crash.

use std::cell::Cell;
use std::panic::{self, UnwindSafe};
use std::sync::Once;

/// Calls `call`, and does not print a panic of it. Panics of other threads are printed as before.
///
/// # Errors
/// Returns the panic's message, which is empty unless the panic has a formatted one.
pub fn catch_panic_silently<T>(call: impl FnOnce() -> T + UnwindSafe) -> Result<T, String> {
    thread_local!(static IS_SILENT: Cell<bool> = const { Cell::new(false) });
    static WRAP_HOOK: Once = Once::new();
    WRAP_HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_SILENT.get() {
                print(info);
            }
        }));
    });
    IS_SILENT.set(true);
    let result = panic::catch_unwind(call);
    IS_SILENT.set(false);
    result.map_err(|payload| {
        payload
            .downcast::<String>()
            .map(|it| *it)
            .unwrap_or_default()
    })
}
