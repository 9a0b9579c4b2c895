//! The allocator for servers, and the thread that gives its free memory back.

use libmimalloc_sys as allocator;
use nix::sys::signal::{SigSet, SigmaskHow};
use std::thread;
use std::time::Duration;

/// The allocator of servers.
pub use mimalloc::MiMalloc as Allocator;

/// `mi_option_purge_delay`, by its number: for so many milliseconds memory stays free before it is given back.
const PURGE_DELAY: allocator::mi_option_t = 15;
/// Longer than it ever takes until [`give_back`] comes by.
const PURGE_DELAY_MS: std::ffi::c_long = 600_000;
const PAUSE: Duration = Duration::from_secs(1);

/// Gives free memory back to the system on a thread of its own. The allocator would have it done by whoever asks for
/// memory next. After a large checkpoint that is a shard, and all of its core would wait for tens of milliseconds.
fn give_back() {
    loop {
        thread::sleep(PAUSE);
        // SAFETY: any thread may call it at any time.
        unsafe { allocator::mi_collect(true) };
    }
}

/// Starts that thread, and says whether it runs. Signals are for others: it is born with all of them blocked, because
/// one that it took would end the process.
fn begin_to_give_back() -> bool {
    let Ok(before) = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK) else {
        return false;
    };
    let giving = thread::Builder::new().name("memory".to_owned());
    let is_begun = giving.spawn(give_back).is_ok();
    before.thread_set_mask().is_ok() && is_begun
}

/// Is it the allocator of this program?
fn is_in_use() -> bool {
    let sample = Box::new(0_u8);
    // SAFETY: it takes any address, and reads nothing there.
    unsafe { allocator::mi_is_in_heap_region((&raw const *sample).cast()) }
}

/// Takes giving back memory off the shards, if the program has this allocator.
pub fn tune() {
    if is_in_use() && begin_to_give_back() {
        // SAFETY: options are set here alone, at the start of the program. The new thread sleeps meanwhile.
        unsafe { allocator::mi_option_set(PURGE_DELAY, PURGE_DELAY_MS) };
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_program_with_another_allocator_is_left_alone() {
        assert!(!super::is_in_use());
    }
}
