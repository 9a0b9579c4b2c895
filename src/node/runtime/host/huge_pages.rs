//! Disables transparent huge pages for this process.
//!
//! The kernel zeroes a whole 2 MiB page when its first byte is touched. In a measurement on a virtual machine, this
//! took 3 to 5 ms, and stalled all Raft groups on the affected thread.
//!
//! Huge pages also waste memory, because a server makes many small, short-lived allocations that seldom fill such a
//! page. A node with one Raft group used 83 MiB without huge pages, and 110 MiB with them.
//!
//! Explicitly reserved huge pages are not affected.

use rustix::thread::disable_transparent_huge_pages;

/// Disables transparent huge pages for the memory that this process touches from now on. Call it before the process
/// allocates much memory.
///
/// If the kernel does not support this, the node still works, but has longer pauses while its memory grows.
pub fn disable() {
    if let Err(error) = disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "huge pages are not refused");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::thread::transparent_huge_pages_are_disabled;

    #[test]
    fn disable_turns_transparent_huge_pages_off() {
        disable();
        assert_eq!(transparent_huge_pages_are_disabled(), Ok(true));
    }
}
