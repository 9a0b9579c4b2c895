//! How much the machines of a shard may still apply in this turn. Heartbeats must leave in time, however slow they are.

use crate::limits::SHARD_APPLY_BYTES_PER_TURN;
use crate::shard::parts::Clock;
use crate::shard::parts::links::clock::ThreadTime;
use crate::shard::replica::slow_machine::SLOW_APPLY_NS;

/// The machines of a shard may apply for this long in a turn. Heartbeats are sent every 60 ms and must be on time.
/// Test: `a_turn_ends_in_time_however_long_commands_take`.
const APPLY_NS_PER_TURN: u64 = 2_000_000;

/// What is left of a turn for applying entries and answering queries.
#[derive(Debug)]
pub(crate) struct ApplyBudget {
    /// The time that machines may still use, in nanoseconds.
    pub(super) ns_left: u64,
    /// Bytes of entries that machines may still apply.
    pub(super) bytes_left: usize,
    /// How long the thread has waited for a processor in total.
    waited_ns: u64,
    /// When that was measured.
    pub(super) measured_ns: u64,
    /// The time of the thread, and when it was read. The thread sleeps between turns, so each one reads it anew.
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
    /// Resets the limits in bytes and time.
    pub(crate) fn renew(&mut self) {
        self.bytes_left = SHARD_APPLY_BYTES_PER_TURN;
        self.ns_left = APPLY_NS_PER_TURN;
        self.thread = None;
    }

    /// Counts work of a machine that has taken this long.
    pub(crate) fn spend(&mut self, took_ns: u64, bytes: usize) {
        self.ns_left = self.ns_left.saturating_sub(took_ns);
        self.bytes_left = match self.ns_left {
            0 => 0,
            _ => self.bytes_left.saturating_sub(bytes),
        };
    }

    /// May no more entries be applied in this turn?
    pub(crate) fn is_spent(&self) -> bool {
        self.bytes_left == 0
    }

    /// Entries are about to be timed. Returns the time from which the first one counts.
    pub(super) fn begin_timing(&mut self, clock: &impl Clock) -> u64 {
        let now_ns = clock.now_ns();
        // Waiting for a processor long ago must not excuse a slow entry now.
        if now_ns - self.measured_ns >= SLOW_APPLY_NS {
            self.take_waited_ns(clock);
            return self.measured_ns;
        }
        match self.thread {
            Some(_) => now_ns,
            None => self.read_thread_time(clock),
        }
    }

    /// How long the thread was without a processor that it wanted, since the last call, in nanoseconds.
    pub(crate) fn take_waited_ns(&mut self, clock: &impl Clock) -> u64 {
        // The kernel's count of waits lacks what a hypervisor has stolen.
        let lost_ns = self.thread.and_then(|(before, read_ns)| {
            let (before, passed_ns) = (before?, clock.now_ns() - read_ns);
            clock.thread_time()?.lost_ns(before, passed_ns)
        });
        let before_ns = std::mem::replace(&mut self.waited_ns, clock.waited_ns());
        self.measured_ns = self.read_thread_time(clock);
        let waited_ns = self.waited_ns.saturating_sub(before_ns);
        waited_ns.max(lost_ns.unwrap_or(0))
    }

    /// Returns the time afterwards: the thread often loses its processor in a system call, and the next entry must not
    /// be charged for it.
    fn read_thread_time(&mut self, clock: &impl Clock) -> u64 {
        let (thread, now_ns) = (clock.thread_time(), clock.now_ns());
        self.thread = Some((thread, now_ns));
        now_ns
    }
}
