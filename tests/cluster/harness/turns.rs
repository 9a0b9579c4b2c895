//! Which tests run at once: a few with a cluster each, or one that needs the machine for itself.
//!
//! Most tests wait for elections and timeouts, so `.cargo/config.toml` gives them more threads than a small machine has
//! cores. A turn belongs to the thread of a test, and ends with it.

use std::cell::RefCell;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

/// Tests that have a turn at once. More would only wait for the processor on two cores.
const SHARING_MAX: usize = 6;

/// Tests that wait for the machine before it is emptied for them. Each keeps one of the eight threads from the others.
const GATHERING_MAX: usize = 4;

static TURNS: Mutex<Turns> = Mutex::new(Turns {
    free: SHARING_MAX,
    waiting_alone: 0,
});
static RETURNED: Condvar = Condvar::new();

thread_local! {
    static HELD: RefCell<Option<Turn>> = const { RefCell::new(None) };
}

struct Turns {
    free: usize,
    waiting_alone: usize,
}

/// So many of the places.
struct Turn(usize);

/// Waits until this test may run beside others, unless it has a turn already.
pub(crate) fn take_turn() {
    if HELD.with_borrow(Option::is_some) {
        return;
    }
    // Emptying the machine wastes most of it for a while, so the tests that need it alone gather. Once it is empty,
    // they all go first.
    take(turns(), 1, |it| {
        let waiting_max = if it.free < SHARING_MAX {
            GATHERING_MAX
        } else {
            0
        };
        it.free > 0 && it.waiting_alone <= waiting_max
    });
}

/// Waits until no other test has a turn. A test calls this first if it measures time, aims at a moment, or floods the
/// processor or the disk.
pub(crate) fn take_turn_alone() {
    HELD.take();
    let mut before = turns();
    before.waiting_alone += 1;
    take(before, SHARING_MAX, |it| it.free == SHARING_MAX);
    turns().waiting_alone -= 1;
}

fn take(turns: MutexGuard<'_, Turns>, places: usize, may_go: impl Fn(&Turns) -> bool) {
    let turns = RETURNED.wait_while(turns, |it| !may_go(it));
    turns.unwrap_or_else(PoisonError::into_inner).free -= places;
    HELD.set(Some(Turn(places)));
    // The machine is not empty any more, so others may join.
    RETURNED.notify_all();
}

fn turns() -> MutexGuard<'static, Turns> {
    TURNS.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Drop for Turn {
    fn drop(&mut self) {
        turns().free += self.0;
        RETURNED.notify_all();
    }
}
