//! Limits the number of *workers*: the threads that encode or decode large checkpoints (snapshots of a state machine).
//!
//! Each worker can occupy a processor for seconds. A shard (the event loop of one core) has one `WorkerLimit` for its
//! encoders, and another for its decoders.

use crate::storage::Disk;
use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// The interval at which a waiting worker checks whether it may run.
const POLL_INTERVAL: Duration = Duration::from_millis(6);

/// The maximum number of workers that run at once under one `WorkerLimit`.
const WORKERS_MAX: usize = 1;

/// A semaphore for the tasks of one shard. The tuple holds the numbers of running and of waiting workers.
#[derive(Clone, Debug, Default)]
pub(super) struct WorkerLimit(Rc<Cell<(usize, usize)>>);

impl WorkerLimit {
    /// Waits until fewer than `WORKERS_MAX` workers are running, and then counts one more. The caller must call
    /// `release` when its worker has finished. `disk` is used only as a timer.
    pub(crate) async fn acquire<D: Disk>(&self, disk: &D) -> io::Result<()> {
        let (running, waiting) = self.0.get();
        self.0.set((running, waiting + 1));
        while self.0.get().0 >= WORKERS_MAX {
            // Scale the pause with the number of waiters, so that together they poll as often as a single waiter would.
            let (_, waiting) = self.0.get();
            let waiting = u32::try_from(waiting).unwrap_or(u32::MAX);
            disk.pause(POLL_INTERVAL.saturating_mul(waiting)).await?;
        }
        let (running, waiting) = self.0.get();
        self.0.set((running + 1, waiting - 1));
        Ok(())
    }

    pub(crate) fn release(&self) {
        let (running, waiting) = self.0.get();
        self.0.set((running - 1, waiting));
    }

    /// Returns the number of workers that wait in `acquire`.
    pub(super) fn waiting(&self) -> usize {
        self.0.get().1
    }
}
