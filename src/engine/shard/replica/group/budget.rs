//! Limits the time and the bytes that the state machines of a shard may spend on applying entries in one go.
//!
//! The shard's thread also sends the heartbeats of all its groups, so without a limit a slow state machine could cause
//! elections. Each *turn* (one iteration of the shard's event loop) gets two budgets, one after the other. The first is
//! for handling the results of background tasks, and the second is for the rest of the turn.
//!
//! This file also measures how long the thread has waited for a CPU. The module `slow_machine` subtracts that time from
//! the duration of an entry, so that a busy host is not mistaken for a slow state machine.

use crate::limits::SHARD_APPLY_BYTES_PER_TURN;
use crate::shard::parts::Clock;
use crate::shard::parts::links::clock::ThreadTime;
use crate::shard::replica::slow_machine::SLOW_APPLY_NS;

/// The time in one budget, shared by all state machines of a shard. It is short because heartbeats, which are sent
/// every 60 ms by default, must be on time.
/// Test: `a_turn_ends_in_time_however_long_commands_take`.
const APPLY_NS_PER_BUDGET: u64 = 2_000_000;

/// The remainder of the current budget for applying entries and answering queries.
#[derive(Debug)]
pub(crate) struct ApplyBudget {
    /// The time that state machines may still use, in nanoseconds.
    pub(super) ns_left: u64,
    /// The bytes of entries that state machines may still apply. Each budget starts with `SHARD_APPLY_BYTES_PER_TURN`,
    /// and a turn has two budgets.
    pub(super) bytes_left: usize,
    /// The total time that the thread had spent waiting for a CPU, according to the kernel, at the last measurement.
    waited_ns: u64,
    /// The clock time at which `waited_ns` was measured.
    pub(super) measured_at_ns: u64,
    /// The latest sample: the thread's CPU time (`None` if unavailable), and the clock time at which it was read.
    /// `renew` clears the sample, because time that the thread sleeps between turns is not a wait for a CPU.
    cpu_sample: Option<(Option<ThreadTime>, u64)>,
}

impl Default for ApplyBudget {
    fn default() -> Self {
        Self {
            ns_left: 0,
            bytes_left: SHARD_APPLY_BYTES_PER_TURN,
            waited_ns: 0,
            measured_at_ns: 0,
            cpu_sample: None,
        }
    }
}

impl ApplyBudget {
    /// Refills the budget. Called at the start of a turn, and again after the results of background tasks are handled.
    pub(crate) fn renew(&mut self) {
        self.bytes_left = SHARD_APPLY_BYTES_PER_TURN;
        self.ns_left = APPLY_NS_PER_BUDGET;
        self.cpu_sample = None;
    }

    /// Deducts time and bytes from the budget. When the time is used up, also sets `bytes_left` to zero, because
    /// `is_spent` checks only the bytes.
    pub(crate) fn spend(&mut self, took_ns: u64, bytes: usize) {
        self.ns_left = self.ns_left.saturating_sub(took_ns);
        self.bytes_left = match self.ns_left {
            0 => 0,
            _ => self.bytes_left.saturating_sub(bytes),
        };
    }

    /// Returns whether no more entries may be applied until the budget is renewed. This checks only `bytes_left`, so it
    /// can be `false` although queries have used up the time.
    pub(crate) fn is_spent(&self) -> bool {
        self.bytes_left == 0
    }

    /// Prepares to measure how long entries take to apply. Returns the start time for the first entry.
    pub(super) fn begin_timing(&mut self, clock: &impl Clock) -> u64 {
        let now_ns = clock.now_ns();
        // If an entry is slow, all waits for a CPU since the last measurement are subtracted from its duration. So if
        // the last measurement is old, take a new one, which keeps much earlier waits from being subtracted.
        if now_ns - self.measured_at_ns >= SLOW_APPLY_NS {
            self.take_waited_ns(clock);
            return self.measured_at_ns;
        }
        match self.cpu_sample {
            Some(_) => now_ns,
            None => self.sample_cpu_time(clock),
        }
    }

    /// Returns how long the thread has waited for a CPU since the last call, in nanoseconds.
    pub(crate) fn take_waited_ns(&mut self, clock: &impl Clock) -> u64 {
        // The kernel's wait counter does not include time that a hypervisor has stolen. So also compare the elapsed
        // time with the thread's CPU time.
        let off_cpu_ns = self.cpu_sample.and_then(|(before, sampled_at_ns)| {
            let (before, elapsed_ns) = (before?, clock.now_ns() - sampled_at_ns);
            clock.thread_time()?.lost_ns(before, elapsed_ns)
        });
        let before_ns = std::mem::replace(&mut self.waited_ns, clock.waited_ns());
        self.measured_at_ns = self.sample_cpu_time(clock);
        let waited_ns = self.waited_ns.saturating_sub(before_ns);
        waited_ns.max(off_cpu_ns.unwrap_or(0))
    }

    /// Stores a sample of the thread's CPU time in `cpu_sample`, and returns the clock time.
    ///
    /// The clock is read last, because the thread is often preempted in the system call that reads the CPU time. The
    /// next entry must not be charged for that delay.
    fn sample_cpu_time(&mut self, clock: &impl Clock) -> u64 {
        let (cpu_sample, now_ns) = (clock.thread_time(), clock.now_ns());
        self.cpu_sample = Some((cpu_sample, now_ns));
        now_ns
    }
}
