//! Marks a *trial*, in which a thread decodes a state only to check that it can be decoded.
//!
//! A checkpoint replaces the log entries before it, which are then deleted. If the checkpoint could not be decoded at
//! the next start, the data would be lost. So it is read back before the entries are deleted. A thread-local flag is
//! set during this check. The maps in `shared` then drop each element right after decoding it, so that a large state is
//! not in memory twice.
//!
//! Other code sets the flag too, for example to read only a summary of a checkpoint.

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

    /// Runs `decode` as a trial, so that collections discard the elements that they decode.
    pub(crate) fn run<T>(decode: impl FnOnce() -> T) -> T {
        IS_ACTIVE.set(true);
        let _guard = TrialGuard;
        decode()
    }
}

/// Returns `false`. Without `std`, there are no threads and no thread-local flag.
#[cfg(not(feature = "std"))]
pub(crate) const fn is_active() -> bool {
    false
}

/// Runs `decode` like an ordinary read, in which collections keep their elements.
#[cfg(not(feature = "std"))]
pub(crate) fn run<T>(decode: impl FnOnce() -> T) -> T {
    decode()
}
