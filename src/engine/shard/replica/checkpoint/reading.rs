//! Reads a pinned checkpoint from disk for a backup, one piece per request.
//!
//! A *pin* keeps a checkpoint available for one *run* (attempt) of a backup (see `pins`). A piece is either a chunk of
//! the checkpoint, or some of its *kept entries*, which are log entries that the state machine keeps as part of its
//! state.
//!
//! If a kept entry is unreadable, the replica fetches it from another member, and asks the backup to retry. If a chunk
//! is unreadable, the backup run fails, and the next run writes a new checkpoint.

use crate::limits::{
    BACKUP_CHUNKS_IN_FLIGHT_MAX, BACKUP_REPAIR_TIMEOUT_NS, CHECKPOINT_CHUNK_BYTES, KEPT_IDS_MAX,
};
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::checkpoint::pins::{NOT_READY, PIN_GONE, PinKey};
use crate::shard::replica::cleaning::id_of;
use crate::shard::replica::cold::BackupRead;
use crate::shard::replica::{ColdResult, Group, ShardContext};
use crate::shard::stored::checkpoint_format::CheckpointHeader;
use crate::storage::{Disk, EntryId, IoClass, Sequence};
use margay_types::{Index, OperationId};
use margay_wire::admin::backup::{BackupAnswer, BackupStep, Blob, HoldAnswer, HoldStep};
use margay_wire::client::ResponseHead;
use margay_wire::refusal::Refusal;

/// The longest time that a piece waits for the allowance for background I/O. The backup gives up on a request after
/// its `--timeout`, which is five seconds by default. It keeps fewer requests in flight when answers become slow, so
/// that few pieces reach this limit.
const PIECE_DELAY_NS_MAX: u64 = 2_000_000_000;

/// The state of the disk reads for one pin.
#[derive(Debug, Default)]
pub(super) struct PinReader {
    /// The number of pieces that are being read, or that wait for the allowance for background I/O.
    reads_in_flight: usize,
    /// The kept entries that the last read could not load, and that have yet to be requested from the other members.
    unreadable: Vec<EntryId>,
    /// The lowest entry that the last read could not load, and the time at which a read first failed on that entry.
    awaited: Option<(EntryId, u64)>,
    /// The log batch that must be *covered* before the read is retried. A batch is covered when it is durable, and a
    /// later durable batch records that fact. `None` until a copy of `awaited` has arrived from another member.
    awaited_batch: Option<Sequence>,
}

/// The part of a pinned checkpoint that one request reads.
#[derive(Clone, Copy)]
pub(super) enum BackupPiece {
    Chunk(u32),
    /// The next kept entries, up to a limit on their number and size. The checkpoint sorts its kept entries by the
    /// state machine's operation that they invoke, and then by index. The read starts after the given operation and
    /// index.
    Entries(OperationId, Index),
}

impl PinReader {
    /// Records which kept entries a completed read could not load.
    fn on_entries_read(&mut self, unreadable: &[EntryId], now_ns: u64) {
        let first = unreadable.iter().min().copied();
        if self.awaited.map(|(id, _)| id) != first {
            self.awaited = first.map(|id| (id, now_ns));
        }
        (self.unreadable, self.awaited_batch) = (unreadable.to_vec(), None);
    }
}

impl Group {
    /// Starts to read `piece` from disk. Returns `Ok(None)` if the read has started, in which case `on_read_for_backup`
    /// responds later.
    ///
    /// Returns a response that ends the backup run if the pin is gone, or if an unreadable entry could not be fetched
    /// in time. Fails with `NOT_READY` if the backup should retry.
    pub(super) fn read_pinned<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        run: u64,
        to: Requester,
        piece: BackupPiece,
    ) -> Result<Option<BackupAnswer>, Refusal> {
        let (key, now_ns) = ((self.id(), run), context.now_ns);
        let reads_max = reads_max(context, piece);
        let Some(pin) = context.pins.get_mut(key).filter(|it| it.pinned.is_some()) else {
            return Ok(Some(BackupAnswer::Ended(PIN_GONE.to_owned())));
        };
        pin.last_request_ns = now_ns;
        if pin.reader.reads_in_flight >= reads_max {
            return Err(NOT_READY);
        }
        if let (BackupPiece::Entries(..), Some((id, since_ns))) = (piece, pin.reader.awaited) {
            let unreadable = std::mem::take(&mut pin.reader.unreadable);
            let is_missing = !unreadable.is_empty() || self.is_kept_missing(id);
            if is_missing && now_ns - since_ns > BACKUP_REPAIR_TIMEOUT_NS {
                context.unpin(key);
                let reason = format!(
                    "the kept entry {} cannot be read, and no member has sent it",
                    id.index
                );
                return Ok(Some(BackupAnswer::Ended(reason)));
            }
            if is_missing {
                self.fetch_unreadable(context, unreadable);
                return Err(NOT_READY);
            }
            let awaited_batch = pin
                .reader
                .awaited_batch
                .get_or_insert(context.log.kept_barrier_batch(key.0));
            if *awaited_batch > context.log.covered() {
                return Err(NOT_READY);
            }
        }
        begin_read(context, key, to, piece).map(|()| None)
    }
}

/// Returns how many reads of one pin may be in flight, including that of `piece`.
///
/// Only chunks are read concurrently, and only while memory and the allowance for background I/O are available. A piece
/// that has waited for `PIECE_DELAY_NS_MAX` is sent regardless of the allowance, so many waiting pieces would exceed
/// it.
fn reads_max<S: Environment>(context: &ShardContext<S>, piece: BackupPiece) -> usize {
    let background = context.log.disk().background();
    let is_concurrent = matches!(piece, BackupPiece::Chunk(_))
        && !context.memory.is_full()
        && background.delay(IoClass::Operator).is_none();
    match is_concurrent {
        true => BACKUP_CHUNKS_IN_FLIGHT_MAX,
        false => 1,
    }
}

/// Charges the estimated size of a chunk to the allowance for background I/O, and returns that size. Returns `None` if
/// the allowance does not permit a piece now. `stream_bytes` is the size of the whole checkpoint.
///
/// If chunks were charged only after their reads, `reads_max` would admit a whole batch on one small positive balance.
fn prepay_chunk(disk: &impl Disk, stream_bytes: u64) -> Option<usize> {
    let bytes = usize::try_from(stream_bytes)
        .map_or(CHECKPOINT_CHUNK_BYTES, |it| it.min(CHECKPOINT_CHUNK_BYTES));
    let background = disk.background();
    background.delay(IoClass::Operator).is_none().then(|| {
        background.prepay(IoClass::Operator, bytes);
        bytes
    })
}

/// Spawns the disk read of `piece`. Its result reaches the shard as a `ColdResult::BackupRead`.
fn begin_read<S: Environment>(
    context: &mut ShardContext<S>,
    key: PinKey,
    to: Requester,
    piece: BackupPiece,
) -> Result<(), Refusal> {
    let (inbox, log) = (context.cold.clone(), &context.log);
    let pin = context.pins.get_mut(key).ok_or(NOT_READY)?;
    let pinned = pin.readable(log.durable()).ok_or(NOT_READY)?;
    let disk = log.disk().clone();
    // Unless the piece was prepaid, it is paced after the read, when its size is known.
    let deliver = async move |prepaid_bytes: Option<usize>, bytes: usize, read: BackupRead| {
        if let Some(prepaid_bytes) = prepaid_bytes {
            disk.background()
                .settle(IoClass::Operator, prepaid_bytes, bytes);
            return inbox.push(ColdResult::BackupRead { key, to, read });
        }
        let due_ns = disk.background().now_ns() + PIECE_DELAY_NS_MAX;
        let is_overdue = || disk.background().now_ns() >= due_ns;
        if disk
            .pace(IoClass::Operator, bytes, is_overdue)
            .await
            .is_ok()
        {
            inbox.push(ColdResult::BackupRead { key, to, read });
        }
    };
    match piece {
        BackupPiece::Chunk(number) if number >= pinned.checkpoint.pointer.chunk_count => {
            return Err(Refusal::BadRequest);
        }
        BackupPiece::Chunk(number) => {
            let prepaid_bytes = prepay_chunk(log.disk(), pinned.checkpoint.pointer.stream_bytes);
            let load = log.load_pinned(&pinned.checkpoint, number);
            log.disk().spawn(Box::pin(async move {
                let chunk = load.await;
                let bytes = chunk.as_ref().map_or(0, Vec::len);
                deliver(prepaid_bytes, bytes, BackupRead::Chunk(number, chunk)).await;
            }));
        }
        BackupPiece::Entries(operation, index) => {
            let mut bytes = 0;
            let entries = pinned
                .live
                .listed_after(operation, index)
                .take(KEPT_IDS_MAX);
            let fitting = entries.take_while(|it| {
                let is_first = bytes == 0;
                bytes += it.bytes as usize;
                is_first || bytes <= log.kept_piece_bytes()
            });
            let load = log.load_kept(key.0, &fitting.map(id_of).collect::<Vec<_>>());
            log.disk().spawn(Box::pin(async move {
                let entries = load.await;
                let bytes = entries.as_ref().map_or(0, |it| it.bytes.len());
                deliver(None, bytes, BackupRead::Entries(entries)).await;
            }));
        }
    }
    pin.reader.reads_in_flight += 1;
    Ok(())
}

/// Sends the backup the result of a background task, which has read a piece or queried the free disk space. If a read
/// has found damage, reports the damage for repair.
///
/// Chunk 0 begins with a header, which is not sent.
pub(crate) fn on_read_for_backup<S: Environment>(
    context: &mut ShardContext<S>,
    key: PinKey,
    to: Requester,
    read: BackupRead,
) {
    let piece = match read {
        BackupRead::Space(space) => {
            if let Err(refusal) = context.send_answer::<HoldStep>(to, &HoldAnswer::Room(*space)) {
                context.refuse(to, ResponseHead::default(), &refusal);
            }
            return;
        }
        BackupRead::Chunk(0, Ok(chunk)) => {
            let header = CheckpointHeader::read(&mut std::iter::once(chunk));
            let state = header.map(|(_, state)| state);
            Some(state.ok_or_else(|| "its options are too large".to_owned()))
        }
        BackupRead::Chunk(_, Ok(chunk)) => Some(Ok(chunk)),
        BackupRead::Chunk(_, Err(error)) | BackupRead::Entries(Err(error)) => {
            context.on_read_error(&error);
            Some(Err(error.to_string()))
        }
        BackupRead::Entries(Ok(loaded)) => {
            context.mark_damaged_segments(&loaded.damaged);
            if let Some(pin) = context.pins.get_mut(key) {
                pin.reader.on_entries_read(&loaded.missing, context.now_ns);
            }
            loaded.missing.is_empty().then_some(Ok(loaded.bytes))
        }
    };
    if let Some(pin) = context.pins.get_mut(key) {
        // The pin may have been released and reserved again since the read began.
        pin.reader.reads_in_flight = pin.reader.reads_in_flight.saturating_sub(1);
    }
    let Some(piece) = piece else {
        return context.refuse(to, ResponseHead::default(), &NOT_READY);
    };
    let answer = piece.map_or_else(BackupAnswer::Ended, |it| BackupAnswer::Piece(Blob::new(it)));
    // Sending cannot fail, because a piece fits into a frame.
    let _ = context.send_answer::<BackupStep>(to, &answer);
}
