//! Reads a checkpoint apart from the shard's loop.
//!
//! ```text
//!   log ── chunks ──> a thread: opening, state ──> Arrived ──> the shard makes the machine of it, which is quick
//! ```

use crate::shard::parts::Environment;
use crate::shard::replica::{ColdResult, ShardContext};
use crate::shard::stored::checkpoint_format::CheckpointHeader;
use crate::storage::{ChunkReader, Disk, memory_left_for_states};
use crossbeam::channel::{self, TryRecvError, TrySendError};
use margay_machine::{Host, HostError, Registry, Stream, ThawedHost};
use margay_raft::Configuration;
use margay_types::{GroupId, Index, Rules};
use std::fmt;
use std::time::Duration;

/// Chunks that wait for the thread that reads them. At the limit no more are taken from the disk.
/// Test: `a_state_of_many_chunks_arrives_whole`.
const CHUNKS_WAITING_MAX: usize = 4;

/// The pause between two looks at the thread.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A state that was read, and only needs its machine.
pub(crate) struct DecodedState {
    /// The creation of the group and the members in force.
    pub(super) header: CheckpointHeader,
    /// The state.
    pub(super) host: ThawedHost,
}

impl DecodedState {
    /// Is this the state at `index`, with members from there or before?
    pub(crate) fn is_at(&self, index: Index) -> bool {
        self.host.index() == index && self.header.configuration.0 <= index
    }

    /// The rules that a binary must know to read it.
    pub(super) fn rules(&self) -> Rules {
        match self.header.configuration.1.is_plain() {
            true => self.host.rules(),
            false => self.host.rules().max(Rules::MEMBERS),
        }
    }

    /// Makes the machine. Returns it with the members in force, and the index of their configuration.
    pub(crate) fn restore(
        self,
        registry: &Registry,
    ) -> Result<(Host, (Index, Configuration)), HostError> {
        Ok((self.host.restore(registry)?, self.header.configuration))
    }
}

impl fmt::Debug for DecodedState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the state at {}", self.host.index())
    }
}

/// Why a stream is not installed.
#[derive(Debug)]
pub(crate) enum DecodeFailure {
    /// The shard stops.
    Cancelled,
    /// The state does not fit into the memory that is left.
    NoMemory,
    /// The bytes cannot be read back.
    Unreadable(String),
    /// This binary cannot run what they say.
    Unsupported(HostError),
}

/// Reads the whole checkpoint.
pub(crate) async fn read<D: Disk>(
    disk: &D,
    registry: Registry,
    group: GroupId,
    mut chunks: ChunkReader<D>,
) -> Result<DecodedState, DecodeFailure> {
    if !D::HAS_THREADS {
        let mut all = Vec::new();
        while let Some(chunk) = next_chunk(disk, group, &mut chunks).await? {
            all.push(chunk);
        }
        return decode(&registry, all.into_iter());
    }
    let (to_read, waiting) = channel::bounded(CHUNKS_WAITING_MAX);
    let (done, result) = channel::bounded(1);
    let work = Box::new(move || {
        let decoded = decode(&registry, waiting.into_iter());
        // The shard may have ended.
        let _ = done.send(decoded);
    });
    disk.spawn_blocking(work)
        .await
        .map_err(|_| DecodeFailure::Cancelled)?;
    while let Some(chunk) = next_chunk(disk, group, &mut chunks).await? {
        let mut offered = to_read.try_send(chunk);
        while let Err(TrySendError::Full(chunk)) = offered {
            pause(disk).await?;
            offered = to_read.try_send(chunk);
        }
        if offered.is_err() {
            break;
        }
    }
    drop(to_read);
    loop {
        match result.try_recv() {
            Ok(decoded) => return decoded,
            Err(TryRecvError::Empty) => pause(disk).await?,
            Err(TryRecvError::Disconnected) => {
                return Err(DecodeFailure::Unreadable("its reader panicked".to_owned()));
            }
        }
    }
}

async fn pause<D: Disk>(disk: &D) -> Result<(), DecodeFailure> {
    disk.pause(POLL_INTERVAL)
        .await
        .map_err(|_| DecodeFailure::Cancelled)
}

async fn next_chunk<D: Disk>(
    disk: &D,
    group: GroupId,
    chunks: &mut ChunkReader<D>,
) -> Result<Option<Vec<u8>>, DecodeFailure> {
    if memory_left_for_states(disk, group) == 0 {
        return Err(DecodeFailure::NoMemory);
    }
    let chunk = chunks.next().await.transpose();
    chunk.map_err(|error| match error.is_cancelled() {
        true => DecodeFailure::Cancelled,
        false => DecodeFailure::Unreadable(error.to_string()),
    })
}

fn decode(
    registry: &Registry,
    mut chunks: impl Iterator<Item = Vec<u8>> + 'static,
) -> Result<DecodedState, DecodeFailure> {
    let header = CheckpointHeader::read(&mut chunks);
    let (header, head) = header
        .ok_or_else(|| DecodeFailure::Unreadable("its beginning cannot be read".to_owned()))?;
    let mut state = Stream::new(std::iter::once(head).chain(chunks));
    let host = ThawedHost::read(registry, &mut state);
    let host = host.map_err(DecodeFailure::Unsupported)?;
    Ok(DecodedState { header, host })
}

impl<S: Environment> ShardContext<S> {
    /// Reads a checkpoint apart from the loop. The result comes back as what `done` makes of it.
    pub(crate) fn decode_checkpoint(
        &self,
        group: GroupId,
        chunks: ChunkReader<S::Disk>,
        done: impl FnOnce(Result<Box<DecodedState>, DecodeFailure>) -> ColdResult<S::Disk> + 'static,
    ) {
        let (disk, inbox) = (self.log.disk().clone(), self.cold.clone());
        let (registry, readers) = (self.registry.clone(), self.workers.decoders.clone());
        self.log.disk().spawn(Box::pin(async move {
            let result = match readers.acquire(&disk).await {
                Ok(()) => {
                    let result = read(&disk, registry, group, chunks).await;
                    readers.release();
                    result
                }
                Err(_) => Err(DecodeFailure::Cancelled),
            };
            inbox.push(done(result.map(Box::new)));
        }));
    }
}
