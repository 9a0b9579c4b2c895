//! The interface to the clock: the only time that a shard sees.

/// Time as a shard sees it.
pub trait Clock {
    /// Nanoseconds since an arbitrary start. Never goes back, and continues while the process is stopped or the machine
    /// sleeps (CLOCK_BOOTTIME).
    fn now_ns(&self) -> u64;

    /// How long this thread has waited for a processor that others used, in nanoseconds. Always 0 with a test clock.
    fn waited_ns(&self) -> u64 {
        0
    }

    /// How this thread has spent its time so far. Cheap enough for every turn. `None` with a test clock.
    fn thread_time(&self) -> Option<ThreadTime> {
        None
    }

    /// The date, in milliseconds since 1970. It decides nothing. Without one, commands are not audited.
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

/// How a thread has spent its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThreadTime {
    ran_ns: u64,
    sleep_count: u64,
}

impl ThreadTime {
    /// It has been on a processor for `ran_ns`, and has given that up `sleep_count` times to wait for something.
    #[must_use]
    pub const fn new(ran_ns: u64, sleep_count: u64) -> Self {
        Self {
            ran_ns,
            sleep_count,
        }
    }

    /// How much of the time that has passed since `before` the thread was kept from running, by other threads or by a
    /// hypervisor. `None` if it has slept, because nothing says for how long.
    pub fn lost_ns(self, before: Self, passed_ns: u64) -> Option<u64> {
        let ran_ns = self.ran_ns.saturating_sub(before.ran_ns);
        (self.sleep_count == before.sleep_count).then(|| passed_ns.saturating_sub(ran_ns))
    }
}
