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
mod unwinding {
    extern crate std;

    use alloc::borrow::ToOwned;
    use alloc::string::String;
    use std::panic::{AssertUnwindSafe, catch_unwind};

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
