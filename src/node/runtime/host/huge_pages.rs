//! Disables transparent huge pages for this process.
//!
//! The kernel zeroes a whole 2 MiB page when its first byte is touched. On a virtual machine that took 3 to 5 ms,
//! during which every Raft group of the shard had to wait. Huge pages also waste memory, because a shard makes many
//! small, short-lived allocations that seldom fill such a page. A node with one group used 83 MiB without huge pages,
//! and 110 MiB with them.
//!
//! Huge pages that are requested explicitly, such as those reserved for a process, are not affected.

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
    fn memory_comes_in_pages_of_the_usual_size() {
        disable();
        assert_eq!(transparent_huge_pages_are_disabled(), Ok(true));
    }
}
