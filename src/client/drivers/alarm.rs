//! Ends a wait on Linux at its nanosecond.
//!
//! `epoll_wait` counts milliseconds, which is too coarse to pace a load. `epoll_pwait2` is exact, but needs Linux 5.11,
//! and older seccomp profiles refuse it. So a timer lies among the sockets.

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustix::fd::{AsRawFd, OwnedFd};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use std::io;
use std::time::Duration;

/// A timer on the client's clock. Nobody reads it, because each ring is an edge of its own.
pub(super) struct Alarm {
    timer: OwnedFd,
    due_ns: u64,
}

impl Alarm {
    pub(super) fn new(registry: &Registry, token: Token) -> io::Result<Self> {
        let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?;
        registry.register(&mut SourceFd(&timer.as_raw_fd()), token, Interest::READABLE)?;
        Ok(Self { timer, due_ns: 0 })
    }

    /// Makes it ring at `until_ns`, which is after `now_ns`, or earlier. A busy client moves its deadline ahead with
    /// every turn, and one early ring costs less than a system call each time.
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
