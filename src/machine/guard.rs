//! Catches the panics of a state machine.
//!
//! Catching a panic needs `std`, but this crate is `no_std`. So `Host`, which runs a state machine, makes its calls
//! through a function pointer, the *guard*. With the feature `std`, `Registry::new` chooses `catch` as the guard.
//! Without the feature it chooses `call`, which catches nothing.

use alloc::string::String;

/// A function that calls its argument once. If it catches a panic, it returns `Err` with the panic's message.
pub type Guard = fn(&mut dyn FnMut()) -> Result<(), String>;

/// Runs `work` without catching panics.
///
/// # Errors
/// Never fails.
pub fn call(work: &mut dyn FnMut()) -> Result<(), String> {
    work();
    Ok(())
}

#[cfg(feature = "std")]
pub use unwinding::catch;
#[cfg(feature = "std")]
#[doc(hidden)]
pub use unwinding::catch_silently;

#[cfg(feature = "std")]
mod unwinding {
    extern crate std;

    use alloc::borrow::ToOwned;
    use alloc::boxed::Box;
    use alloc::string::String;
    use core::cell::Cell;
    use std::panic::{self, AssertUnwindSafe, catch_unwind};
    use std::sync::Once;

    /// Like [`catch`], but panics of the calling thread are not printed while `work` runs. Use it where a panic is
    /// expected, and would be mistaken for a crash. Panics of other threads are printed as before.
    ///
    /// # Errors
    /// Returns the panic's message if `work` panics.
    pub fn catch_silently<T>(work: impl FnOnce() -> T) -> Result<T, String> {
        std::thread_local!(static IS_SILENT: Cell<bool> = const { Cell::new(false) });
        static WRAP_HOOK: Once = Once::new();
        WRAP_HOOK.call_once(|| {
            let print = panic::take_hook();
            panic::set_hook(Box::new(move |info| {
                if !IS_SILENT.get() {
                    print(info);
                }
            }));
        });
        let (was_silent, mut work, mut value) = (IS_SILENT.replace(true), Some(work), None);
        let outcome = catch(&mut || value = work.take().map(|it| it()));
        IS_SILENT.set(was_silent);
        outcome.map(|()| value.expect("`catch` has called the closure"))
    }

    /// Runs `work` and catches a panic. After a panic, the caller must drop any state that `work` may have left half
    /// modified.
    ///
    /// # Errors
    /// Returns the panic's message if `work` panics.
    pub fn catch(work: &mut dyn FnMut()) -> Result<(), String> {
        catch_unwind(AssertUnwindSafe(work)).map_err(|payload| {
            let text = payload
                .downcast_ref::<&str>()
                .map(|text| (*text).to_owned());
            let text = text.or_else(|| payload.downcast_ref::<String>().cloned());
            text.unwrap_or_else(|| "the panic has no message".to_owned())
        })
    }
}
