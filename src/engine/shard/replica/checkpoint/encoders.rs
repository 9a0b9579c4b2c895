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
const ENCODERS_MAX: usize = 1;

/// The number of encoders at work, and the number that wait for one to end.
#[derive(Clone, Debug, Default)]
pub(super) struct Encoders(Rc<Cell<(usize, usize)>>);

impl Encoders {
    /// Waits for a turn.
    pub(crate) async fn begin<D: Disk>(&self, disk: &D) -> io::Result<()> {
        let (at_work, waiting) = self.0.get();
        self.0.set((at_work, waiting + 1));
        while self.0.get().0 >= ENCODERS_MAX {
            // The more encoders wait, the less often each checks: together they check as often as one would.
            let (_, waiting) = self.0.get();
            let waiting = u32::try_from(waiting).unwrap_or(u32::MAX);
            disk.pause(CHUNK_PAUSE.saturating_mul(waiting)).await?;
        }
        let (at_work, waiting) = self.0.get();
        self.0.set((at_work + 1, waiting - 1));
        Ok(())
    }

    pub(crate) fn end(&self) {
        let (at_work, waiting) = self.0.get();
        self.0.set((at_work - 1, waiting));
    }

    pub(super) fn is_waited_for(&self) -> bool {
        self.0.get().1 > 0
    }
}
