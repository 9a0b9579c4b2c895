//! Provides a thread-local flag that is set during a *trial*, in which a thread decodes a state only to check that it
//! can be decoded.
//!
//! A checkpoint is a snapshot of the state, and replaces the log entries before it. If it could not be decoded at the
//! next start, the data would be lost. So after a replica has encoded a checkpoint, it runs a trial before it deletes
//! those entries. While the flag is set, the maps in `shared` drop each element right after decoding it, so that a
//! large state is not in memory twice.
//!
//! The flag is also set while only the summary of a checkpoint is read, and while `Encode::encode_to` checks a value.

#[cfg(feature = "std")]
pub(crate) use flag::{is_active, run};

#[cfg(feature = "std")]
mod flag {
    extern crate std;

    use std::cell::Cell;

    std::thread_local! {
        static IS_ACTIVE: Cell<bool> = const { Cell::new(false) };
    }

    /// Clears the flag when dropped, even if a decoder panics.
    struct TrialGuard;

    impl Drop for TrialGuard {
        fn drop(&mut self) {
            IS_ACTIVE.set(false);
        }
    }

    /// Returns whether this thread is running a trial.
    pub(crate) fn is_active() -> bool {
        IS_ACTIVE.get()
    }

    /// Runs `decode` with the flag set, so that the maps in `shared` discard the elements that they decode.
    pub(crate) fn run<T>(decode: impl FnOnce() -> T) -> T {
        IS_ACTIVE.set(true);
        let _guard = TrialGuard;
        decode()
    }
}

/// Returns `false`. Without `std`, there is no thread-local flag.
#[cfg(not(feature = "std"))]
pub(crate) const fn is_active() -> bool {
    false
}

/// Runs `decode` without setting a flag, so the maps in `shared` keep their elements.
#[cfg(not(feature = "std"))]
pub(crate) fn run<T>(decode: impl FnOnce() -> T) -> T {
    decode()
}
