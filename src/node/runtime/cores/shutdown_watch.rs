//! Waits until a node should stop, and limits how long its shutdown may take.
//!
//! The node's work runs in *shards*, each on its own thread. The shutdown begins when a stop signal arrives, or when
//! any shard ends. The shards then have `NODE_STOP_TIMEOUT` to end, plus any extra time that a shard requests. The
//! thread that waits for them runs no shard, so a hung shard cannot keep the process alive.

use super::shards::Shards;
use crate::runtime::clock::{BootClock, nanoseconds};
use crate::runtime::host::signal;
use crate::runtime::limits::NODE_STOP_TIMEOUT;
use crate::runtime::loop_counters::LoopCounters;
use margay_engine::shard::Clock;
use margay_types::ShardId;
use rustix::event::{EventfdFlags, PollFd, PollFlags, eventfd, poll};
use rustix::io::{Errno, write};
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// The interval at which a stopping node checks whether its threads have ended.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Detects when the node should stop, and tracks which of its shards have ended.
pub(super) struct ShutdownWatch {
    /// A descriptor that becomes readable when a stop signal arrives.
    signals: Option<OwnedFd>,
    shared: Arc<Shared>,
}

/// The state that the `ShutdownWatch` shares with the `ShardGuard`s.
struct Shared {
    /// An eventfd that becomes readable when any shard has ended.
    wake_fd: OwnedFd,
    /// Whether each shard has ended, by shard number.
    has_ended: Box<[AtomicBool]>,
}

/// A guard that the thread of a shard owns. When the guard is dropped, even in a panic, it marks the shard as ended and
/// asks all other shards to stop.
pub(super) struct ShardGuard<C> {
    shard: ShardId,
    shards: Shards<C>,
    shared: Arc<Shared>,
}

/// The time by which the threads of a stopping node must have ended.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    at_ns: u64,
}

impl ShutdownWatch {
    pub(super) fn new(signals: Option<OwnedFd>, shard_count: usize) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            wake_fd: eventfd(0, EventfdFlags::CLOEXEC)?,
            has_ended: (0..shard_count).map(|_| AtomicBool::new(false)).collect(),
        });
        Ok(Self { signals, shared })
    }

    pub(super) fn shard_guard<C>(&self, shard: ShardId, shards: Shards<C>) -> ShardGuard<C> {
        let shared = Arc::clone(&self.shared);
        ShardGuard {
            shard,
            shards,
            shared,
        }
    }

    /// Blocks until a signal arrives or a shard ends. Returns the deadline for the shutdown.
    pub(super) fn wait_for_stop(&self) -> io::Result<Deadline> {
        let watched = [&self.shared.wake_fd].into_iter().chain(&self.signals);
        let mut watched: Vec<_> = watched.map(|it| PollFd::new(it, PollFlags::IN)).collect();
        // `SIGSTOP` followed by `SIGCONT` can interrupt the wait, so retry after `EINTR`.
        while let Err(error) = poll(&mut watched, None) {
            if error != Errno::INTR {
                return Err(error.into());
            }
        }
        if let Some(signals) = watched.get(1).filter(|it| !it.revents().is_empty()) {
            let signal = signal::read_signal(signals)?;
            tracing::info!(signal, "asked to stop by a signal");
        }
        let at_ns = BootClock.now_ns() + nanoseconds(NODE_STOP_TIMEOUT);
        Ok(Deadline { at_ns })
    }

    pub(super) fn has_ended(&self, shard: u16) -> bool {
        self.shared.has_ended[usize::from(shard)].load(Ordering::Acquire)
    }
}

impl<C> Drop for ShardGuard<C> {
    fn drop(&mut self) {
        self.shared.has_ended[usize::from(self.shard.number())].store(true, Ordering::Release);
        self.shards.stop();
        // The write cannot fail: each shard adds only 1 to the eventfd, so its counter cannot overflow.
        let _ = write(&self.shared.wake_fd, &1_u64.to_ne_bytes());
    }
}

impl Deadline {
    /// Blocks until `is_done` returns `true`. Returns `false` if the deadline passes first.
    ///
    /// `shards` has the counters of each shard, in which the shard can request extra time. The longest request extends
    /// the deadline.
    pub(super) fn wait_until(
        self,
        shards: &[Arc<LoopCounters>],
        is_done: impl Fn() -> bool,
    ) -> bool {
        while !is_done() {
            let delay_ns = shards.iter().map(|it| it.stop_delay_ns()).max();
            if BootClock.now_ns() >= self.at_ns + delay_ns.unwrap_or(0) {
                return false;
            }
            thread::sleep(POLL_INTERVAL);
        }
        true
    }
}
