//! The clock interface. A shard reads the time only through it, so that the simulator can supply virtual time.

/// The source of time for a shard.
pub trait Clock {
    /// Returns the nanoseconds since an arbitrary start. The value never decreases, and keeps growing while the process
    /// is stopped or the host is suspended (`CLOCK_BOOTTIME`).
    fn now_ns(&self) -> u64;

    /// Returns the total time in nanoseconds that this thread has waited for a processor which other threads were
    /// using. The default implementation returns 0.
    fn waited_ns(&self) -> u64 {
        0
    }

    /// Returns how this thread has spent its time so far. The call is cheap enough for every iteration of the event
    /// loop. The default implementation returns `None`.
    fn thread_time(&self) -> Option<ThreadTime> {
        None
    }

    /// Returns the wall-clock time in milliseconds since 1970. It dates the audit records of operators' commands, and
    /// keeps a backup from being dated in the future. The default implementation returns `None`, which disables audit
    /// records.
    fn date_ms(&self) -> Option<u64> {
        None
    }
}

impl Clock for Box<dyn Clock> {
    fn now_ns(&self) -> u64 {
        (**self).now_ns()
    }

    fn waited_ns(&self) -> u64 {
        (**self).waited_ns()
    }

    fn thread_time(&self) -> Option<ThreadTime> {
        (**self).thread_time()
    }

    fn date_ms(&self) -> Option<u64> {
        (**self).date_ms()
    }
}

/// The processor time that a thread has used so far, and the number of times that it has slept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThreadTime {
    ran_ns: u64,
    sleep_count: u64,
}

impl ThreadTime {
    /// Describes a thread that has run on a processor for `ran_ns`, and has given up the processor `sleep_count` times
    /// to wait for something.
    #[must_use]
    pub const fn new(ran_ns: u64, sleep_count: u64) -> Self {
        Self {
            ran_ns,
            sleep_count,
        }
    }

    /// Returns how long other threads or a hypervisor have kept this thread from running between the earlier sample
    /// `before` and `self`. `passed_ns` is the time between the two. Returns `None` if the thread has slept meanwhile,
    /// because the length of a sleep is not known.
    pub fn lost_ns(self, before: Self, passed_ns: u64) -> Option<u64> {
        let ran_ns = self.ran_ns.saturating_sub(before.ran_ns);
        (self.sleep_count == before.sleep_count).then(|| passed_ns.saturating_sub(ran_ns))
    }
}
