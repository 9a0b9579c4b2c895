//! Passes the chunks of a large checkpoint from its encoder thread to the shard, at the rate that the disk can spare.
//!
//! The chunks go through the same log as the entries of clients, so a client's write waits behind any chunk that was
//! appended before it. A chunk is therefore delivered only when both of these hold:
//!
//! * The node's allowance for background I/O permits it.
//! * At most one earlier chunk has yet to become durable.
//!
//! An *urgent* checkpoint waits for neither. It keeps a fixed pause between its chunks instead, which is longer if the
//! node has a disk budget.

use crate::limits::CHECKPOINT_CHUNK_BYTES;
use crate::shard::parts::Environment;
use crate::shard::replica::checkpoint::encoding::{EncodeJob, EncodedPiece};
use crate::shard::replica::{ColdResult, ShardContext};
use crate::storage::{Disk, IoClass, Sequence};
use crossbeam::channel::{Receiver, TryRecvError};
use margay_types::{GroupId, ReplicaNumber};
use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// The pause after which an urgent checkpoint delivers its next chunk, whatever the allowance says.
const URGENT_PAUSE_NS: u64 = 1_000_000;

/// The bounds of the interval at which the task polls the encoder and the log. The interval doubles while the task
/// waits.
const POLL_INTERVAL_MIN: Duration = Duration::from_micros(250);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(4);

/// The state through which the shard controls the task that delivers the pieces of a checkpoint.
#[derive(Debug, Default)]
pub(super) struct FlowControl {
    /// Whether the latest piece has yet to be written to the log. The task delivers no further piece while this is set.
    pub(super) is_piece_pending: Cell<bool>,
    /// Whether the checkpoint must not wait for the allowance, for example because the group's log grows quickly, or
    /// disk space or memory is short.
    pub(super) is_urgent: Cell<bool>,
    /// Whether a backup waits for this checkpoint.
    is_for_backup: bool,
    /// Whether the checkpoint was cancelled.
    pub(super) is_cancelled: Cell<bool>,
    /// The log's batches that hold the last but one and the last chunk.
    batches: Cell<[Sequence; 2]>,
}

impl FlowControl {
    pub(super) fn new(is_for_backup: bool) -> Self {
        Self {
            is_for_backup,
            ..Self::default()
        }
    }

    /// Records that a chunk was appended to the log's `batch`.
    pub(super) fn on_chunk_appended(&self, batch: Sequence) {
        self.batches.update(|[_, last]| [last, batch]);
    }
}

/// Decides when the next piece of one checkpoint is delivered.
struct ChunkPacer<D> {
    disk: D,
    flow: Rc<FlowControl>,
    /// The last durable batch of the shard's log.
    durable: Rc<Cell<Sequence>>,
    /// The time from which the next chunk may be delivered if the checkpoint is urgent.
    urgent_due_ns: u64,
}

impl<D: Disk> ChunkPacer<D> {
    /// Waits until the next piece is due and encoded, and returns it.
    async fn next_piece(&mut self, encoded: &Receiver<EncodedPiece>) -> io::Result<EncodedPiece> {
        let mut poll_interval = POLL_INTERVAL_MIN;
        while !self.flow.is_cancelled.get() {
            let delay = match self.try_begin() {
                Ok(charged) => match encoded.try_recv() {
                    Ok(piece) => {
                        self.charge(charged, &piece);
                        return Ok(piece);
                    }
                    Err(TryRecvError::Disconnected) => break,
                    Err(TryRecvError::Empty) => None,
                },
                Err(delay) => delay,
            };
            self.disk.pause(delay.unwrap_or(poll_interval)).await?;
            poll_interval = (2 * poll_interval).min(POLL_INTERVAL_MAX);
        }
        Ok(EncodedPiece::Cancelled)
    }

    /// Returns the class to charge if a chunk may be delivered now. Otherwise fails with the time to wait, if that is
    /// known.
    fn try_begin(&self) -> Result<IoClass, Option<Duration>> {
        if self.flow.is_piece_pending.get() {
            return Err(None);
        }
        let class = match self.flow.is_for_backup {
            true => IoClass::Operator,
            false => IoClass::Checkpoint,
        };
        let background = self.disk.background();
        let [earlier_batch, _] = self.flow.batches.get();
        let delay = match earlier_batch <= self.durable.get() {
            true => match background.delay(class) {
                None => return Ok(class),
                delay => delay,
            },
            false => None,
        };
        if !self.flow.is_urgent.get() {
            return Err(delay);
        }
        match Duration::from_nanos(self.urgent_due_ns.saturating_sub(background.now_ns())) {
            Duration::ZERO => Ok(IoClass::Urgent),
            remaining => Err(Some(remaining.min(POLL_INTERVAL_MAX))),
        }
    }

    fn charge(&mut self, class: IoClass, piece: &EncodedPiece) {
        let EncodedPiece::Bytes(chunk) = piece else {
            return;
        };
        let background = self.disk.background();
        background.charge(class, chunk.len());
        let now_ns = background.now_ns();
        let bytes = CHECKPOINT_CHUNK_BYTES as u64;
        let budget_ns = self
            .disk
            .budget()
            .map_or(0, |it| match class == IoClass::Urgent {
                true => it.book_urgent_chunk(bytes, now_ns),
                false => it.urgent_pause_ns(bytes),
            });
        self.urgent_due_ns = now_ns + URGENT_PAUSE_NS.max(budget_ns);
    }

    /// Starts the encoder thread, and passes its pieces to `deliver`, up to and including the last one.
    async fn run(&mut self, job: EncodeJob, deliver: impl Fn(EncodedPiece)) -> io::Result<()> {
        let (sender, encoded) = EncodeJob::piece_channel();
        let work = Box::new(move || job.run_on_thread(&sender));
        if self.disk.spawn_blocking(work).await.is_err() {
            deliver(EncodedPiece::Cancelled);
            return Ok(());
        }
        loop {
            let piece = self.next_piece(&encoded).await?;
            let is_last = !matches!(piece, EncodedPiece::Bytes(_));
            self.flow.is_piece_pending.set(true);
            deliver(piece);
            if is_last {
                return Ok(());
            }
        }
    }
}

/// Returns a task that encodes a state on a separate thread, and delivers the pieces to the shard one at a time.
pub(super) fn deliver<S: Environment>(
    context: &ShardContext<S>,
    group: GroupId,
    replica: ReplicaNumber,
    job: EncodeJob,
    flow: Rc<FlowControl>,
) -> impl Future<Output = ()> + use<S> {
    let (inbox, encoders) = (context.cold.clone(), context.workers.encoders.clone());
    let mut pacer = ChunkPacer {
        disk: context.log.disk().clone(),
        flow,
        durable: Rc::clone(&context.workers.durable),
        urgent_due_ns: 0,
    };
    let deliver = move |piece| {
        inbox.push(ColdResult::Encoded {
            group,
            replica,
            piece,
        });
    };
    let waiting_for_backup = Rc::clone(&context.workers.waiting_for_backup);
    async move {
        let for_backup = usize::from(pacer.flow.is_for_backup);
        waiting_for_backup.update(|count| count + for_backup);
        let acquired = encoders.acquire(&pacer.disk).await;
        waiting_for_backup.update(|count| count - for_backup);
        // These calls fail if the shard is stopping, in which case the checkpoint is no longer needed.
        if acquired.is_ok() {
            let _ = pacer.run(job, deliver).await;
            encoders.release();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{DiskBudget, TestDisk, run};
    use crossbeam::channel;
    use std::sync::Arc;

    fn pacer(disk: &TestDisk, is_urgent: bool) -> ChunkPacer<TestDisk> {
        let flow = Rc::new(FlowControl::new(false));
        flow.is_urgent.set(is_urgent);
        ChunkPacer {
            disk: disk.clone(),
            flow,
            durable: Rc::default(),
            urgent_due_ns: 0,
        }
    }

    /// Returns the milliseconds in which 100 chunks are delivered.
    fn delivery_ms(disk: &TestDisk, is_urgent: bool) -> u128 {
        let (mut pacer, (sender, encoded)) = (pacer(disk, is_urgent), channel::unbounded());
        for _ in 0..100 {
            let chunk = EncodedPiece::Bytes(vec![0; CHECKPOINT_CHUNK_BYTES]);
            sender.send(chunk).unwrap();
            run(pacer.next_piece(&encoded)).unwrap();
        }
        disk.total_paused.get().as_millis()
    }

    #[test]
    fn each_chunk_waits_for_the_allowance_unless_the_checkpoint_is_urgent() {
        let [usual_ms, urgent_ms] =
            [false, true].map(|it| delivery_ms(&TestDisk::with_background_cap(1 << 20), it));
        assert!((24_000..25_000).contains(&usual_ms), "{usual_ms}");
        assert!((95..100).contains(&urgent_ms), "{urgent_ms}");
    }

    #[test]
    fn an_urgent_checkpoint_stays_within_two_thirds_of_the_budget() {
        let mut disk = TestDisk::with_background_cap(1 << 20);
        disk.budget = DiskBudget::new(None, Some(25 << 20)).map(Arc::new);
        assert_eq!(delivery_ms(&disk, true) / 100, 16);
    }

    #[test]
    fn at_most_two_chunks_wait_for_the_disk_unless_the_checkpoint_is_urgent() {
        let pacer = pacer(&TestDisk::new(), false);
        let may_deliver = [7, 8].map(|batch| {
            pacer.flow.on_chunk_appended(Sequence(batch));
            pacer.try_begin().is_ok()
        });
        assert_eq!(may_deliver, [true, false]);
        pacer.flow.is_urgent.set(true);
        assert_eq!(pacer.try_begin(), Ok(IoClass::Urgent));
        pacer.durable.set(Sequence(7));
        assert_eq!(pacer.try_begin(), Ok(IoClass::Checkpoint));
    }
}
