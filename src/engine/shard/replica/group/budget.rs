//! Limits the time and the bytes that the state machines of a shard may spend on applying entries in one *turn* (one
//! iteration of the shard's event loop).
//!
//! The same thread sends the heartbeats of all its groups, so without a limit a slow machine could cause elections.
//! This file also measures how long the thread was kept off the CPU, so that a machine is not reported as slow because
//! of that.

use crate::limits::SHARD_APPLY_BYTES_PER_TURN;
use crate::shard::parts::Clock;
use crate::shard::parts::links::clock::ThreadTime;
use crate::shard::replica::slow_machine::SLOW_APPLY_NS;

/// The time that all machines of a shard together may spend on applying in one turn. It is short because heartbeats,
/// which are sent every 60 ms by default, must be on time.
/// Test: `a_turn_ends_in_time_however_long_commands_take`.
const APPLY_NS_PER_TURN: u64 = 2_000_000;

/// The remaining budget of the current turn for applying entries and answering queries.
#[derive(Debug)]
pub(crate) struct ApplyBudget {
    /// The time that machines may still use, in nanoseconds.
    pub(super) ns_left: u64,
    /// The bytes of entries that machines may still apply.
    pub(super) bytes_left: usize,
    /// The total time that the thread had spent waiting for a CPU, according to the kernel, at the last measurement.
    waited_ns: u64,
    /// The time at which `waited_ns` was measured.
    pub(super) measured_ns: u64,
    /// The thread's CPU time (if available), and the clock time at which it was read. `renew` clears it, because the
    /// thread sleeps between turns.
    thread: Option<(Option<ThreadTime>, u64)>,
}

impl Default for ApplyBudget {
    fn default() -> Self {
        Self {
            ns_left: 0,
            bytes_left: SHARD_APPLY_BYTES_PER_TURN,
            waited_ns: 0,
            measured_ns: 0,
            thread: None,
        }
    }
}

impl ApplyBudget {
    /// Refills the budget for a new turn.
    pub(crate) fn renew(&mut self) {
        self.bytes_left = SHARD_APPLY_BYTES_PER_TURN;
        self.ns_left = APPLY_NS_PER_TURN;
        self.thread = None;
    }

    /// Deducts the time and the bytes of some work of a machine. When the time is used up, the byte budget drops to
    /// zero too.
    pub(crate) fn spend(&mut self, took_ns: u64, bytes: usize) {
        self.ns_left = self.ns_left.saturating_sub(took_ns);
        self.bytes_left = match self.ns_left {
            0 => 0,
            _ => self.bytes_left.saturating_sub(bytes),
        };
    }

    /// Returns whether the budget is used up, so that no more entries may be applied in this turn.
    pub(crate) fn is_spent(&self) -> bool {
        self.bytes_left == 0
    }

    /// Prepares to measure how long entries take to apply. Returns the start time for the first entry.
    pub(super) fn begin_timing(&mut self, clock: &impl Clock) -> u64 {
        let now_ns = clock.now_ns();
        // Discard CPU waits from long ago, so that they are not subtracted from the duration of a slow entry.
        if now_ns - self.measured_ns >= SLOW_APPLY_NS {
            self.take_waited_ns(clock);
            return self.measured_ns;
        }
        match self.thread {
            Some(_) => now_ns,
            None => self.read_thread_time(clock),
        }
    }

    /// Returns how long the thread has waited for a CPU since the last call, in nanoseconds.
    pub(crate) fn take_waited_ns(&mut self, clock: &impl Clock) -> u64 {
        // The kernel's wait counter does not include time that a hypervisor has stolen. So also compare the elapsed
        // time with the thread's CPU time.
        let lost_ns = self.thread.and_then(|(before, read_ns)| {
            let (before, passed_ns) = (before?, clock.now_ns() - read_ns);
            clock.thread_time()?.lost_ns(before, passed_ns)
        });
        let before_ns = std::mem::replace(&mut self.waited_ns, clock.waited_ns());
        self.measured_ns = self.read_thread_time(clock);
        let waited_ns = self.waited_ns.saturating_sub(before_ns);
        waited_ns.max(lost_ns.unwrap_or(0))
    }

    /// Reads the thread's CPU time, and returns the time after that read. The thread is often preempted in the system
    /// call, and the next entry must not be charged for that delay.
    fn read_thread_time(&mut self, clock: &impl Clock) -> u64 {
        let (thread, now_ns) = (clock.thread_time(), clock.now_ns());
        self.thread = Some((thread, now_ns));
        now_ns
    }
}
