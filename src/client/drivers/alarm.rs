//! A timerfd that ends an epoll wait with nanosecond precision, on Linux.
//!
//! The timeout of `epoll_wait` is in milliseconds, which is too coarse to pace a load generator. `epoll_pwait2` is
//! exact, but needs Linux 5.11, and older seccomp profiles refuse it. So a timerfd is registered with the same epoll
//! instance as the sockets.

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustix::fd::{AsRawFd, OwnedFd};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use std::io;
use std::time::Duration;

/// A timerfd on `CLOCK_BOOTTIME`, the clock of `now_ns`. The descriptor is never read, because edge-triggered epoll
/// reports each expiry anyway.
pub(super) struct Alarm {
    timer: OwnedFd,
    /// The time for which the timer was last set.
    due_ns: u64,
}

impl Alarm {
    pub(super) fn new(registry: &Registry, token: Token) -> io::Result<Self> {
        let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?;
        registry.register(&mut SourceFd(&timer.as_raw_fd()), token, Interest::READABLE)?;
        Ok(Self { timer, due_ns: 0 })
    }

    /// Ensures that the timer fires no later than `until_ns`, which must be after `now_ns`.
    ///
    /// A timer that is already set to fire earlier is left alone. A busy client postpones its deadline in every loop
    /// iteration, and setting the timer each time would cost more than one early wake-up.
    pub(super) fn arm(&mut self, until_ns: u64, now_ns: u64) -> io::Result<()> {
        if self.due_ns <= now_ns || until_ns < self.due_ns {
            let time = Itimerspec {
                it_interval: Timespec::default(),
                it_value: Duration::from_nanos(until_ns)
                    .try_into()
                    .map_err(io::Error::other)?,
            };
            timerfd_settime(&self.timer, TimerfdTimerFlags::ABSTIME, &time)?;
            self.due_ns = until_ns;
        }
        Ok(())
    }
}
