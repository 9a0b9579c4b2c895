//! Limits the threads that encode large states.

use crate::storage::Disk;
use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// The pause between two checks of an encoder, and between two chunks that are not urgent: 40 MB/s leave the foreground
/// alone.
pub(super) const CHUNK_PAUSE: Duration = Duration::from_millis(6);

/// The number of large states that a shard encodes at a time. Each occupies a processor for seconds. The others wait.
const WORKERS_MAX: usize = 1;

/// The number of encoders at work, and the number that wait for one to end.
#[derive(Clone, Debug, Default)]
pub(super) struct WorkerLimit(Rc<Cell<(usize, usize)>>);

impl WorkerLimit {
    /// Waits for a turn.
    pub(crate) async fn acquire<D: Disk>(&self, disk: &D) -> io::Result<()> {
        let (running, waiting) = self.0.get();
        self.0.set((running, waiting + 1));
        while self.0.get().0 >= WORKERS_MAX {
            // The more encoders wait, the less often each checks: together they check as often as one would.
            let (_, waiting) = self.0.get();
            let waiting = u32::try_from(waiting).unwrap_or(u32::MAX);
            disk.pause(CHUNK_PAUSE.saturating_mul(waiting)).await?;
        }
        let (running, waiting) = self.0.get();
        self.0.set((running + 1, waiting - 1));
        Ok(())
    }

    pub(crate) fn release(&self) {
        let (running, waiting) = self.0.get();
        self.0.set((running - 1, waiting));
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.0.get().1 > 0
    }
}
