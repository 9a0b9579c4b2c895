//! Reads a state only to check that it can be read.
//!
//! A checkpoint replaces the entries before it, which are then deleted. So its bytes are read once before that: if they
//! could not be decoded at the next start, the data would be lost. During this check, the collections of this crate
//! drop each entry as soon as it was read, so that a large state is not in memory twice.

#[cfg(feature = "std")]
pub(crate) use flag::{is_active, run};

#[cfg(feature = "std")]
mod flag {
    extern crate std;

    use std::cell::Cell;

    std::thread_local! {
        static IS_ACTIVE: Cell<bool> = const { Cell::new(false) };
    }

    /// Takes the flag down, also when a decoder panics.
    struct TrialGuard;

    impl Drop for TrialGuard {
        fn drop(&mut self) {
            IS_ACTIVE.set(false);
        }
    }

    /// Does this thread decode only to see that it can?
    pub(crate) fn is_active() -> bool {
        IS_ACTIVE.get()
    }

    /// Decodes without keeping.
    pub(crate) fn run<T>(decode: impl FnOnce() -> T) -> T {
        IS_ACTIVE.set(true);
        let _guard = TrialGuard;
        decode()
    }
}

/// Without `std` there are no threads, so no check runs beside the machine.
#[cfg(not(feature = "std"))]
pub(crate) const fn is_active() -> bool {
    false
}

/// Decodes, and keeps what it decodes until the end.
#[cfg(not(feature = "std"))]
pub(crate) fn run<T>(decode: impl FnOnce() -> T) -> T {
    decode()
}
