//! Decodes a checkpoint (a snapshot of a group's state) in the background.
//!
//! Decoding a large state would block the shard's event loop. So an async task reads the checkpoint's chunks from the
//! log, and passes them to another thread. That thread decodes them into a `DecodedState`. The shard then only has to
//! create the state machine from the `DecodedState`, which is quick.

use crate::limits::MemoryUse;
use crate::shard::parts::Environment;
use crate::shard::replica::{ColdResult, ShardContext};
use crate::shard::stored::checkpoint_format::CheckpointHeader;
use crate::storage::{ChunkReader, Disk, memory_left_for_group};
use crossbeam::channel::{self, Receiver, TryRecvError, TrySendError};
use margay_machine::{Host, HostError, Registry, Stream, ThawedHost};
use margay_raft::Configuration;
use margay_types::{GroupId, Index, Rules};
use std::cell::Cell;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

/// The maximum number of chunks that wait for the decoding thread. Reading from disk pauses at this limit, for
/// `POLL_INTERVAL`. The waiting chunks must keep the thread busy during that pause, or the limit would cap its speed.
/// Test: `a_state_of_many_chunks_arrives_whole`.
const CHUNKS_WAITING_MAX: usize = 16;

/// The interval at which the reading task polls the decoding thread.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A decoded checkpoint, from which `restore` creates a state machine.
pub(crate) struct DecodedState {
    /// The record of the group's creation, and the group's configuration at the checkpoint.
    pub(super) header: CheckpointHeader,
    /// The decoded ("thawed") state of the machine and of its `Host`. The host runs the machine, and holds its sessions
    /// and timers.
    pub(super) host: ThawedHost,
}

impl DecodedState {
    /// Returns whether this is the state at `index`, with a Raft configuration from no later entry than `index`.
    pub(crate) fn is_at(&self, index: Index) -> bool {
        self.host.index() == index && self.header.configuration.0 <= index
    }

    /// Returns the cluster version (`Rules`) that a binary must support to read this checkpoint.
    pub(super) fn required_version(&self) -> Rules {
        self.host.rules()
    }

    /// Creates the state machine. Returns its host, and the checkpoint's Raft configuration together with the log index
    /// of that configuration.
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

/// The reason why a checkpoint could not be decoded.
#[derive(Debug)]
pub(crate) enum DecodeFailure {
    /// The shard is stopping, or no thread could be started.
    Cancelled,
    /// The state does not fit into the remaining memory.
    NoMemory,
    /// A chunk or the header could not be read, or the decoding thread panicked.
    Unreadable(String),
    /// The state in the checkpoint is malformed, or this binary cannot decode or run it.
    Unsupported(HostError),
}

/// Reads and decodes all chunks of a checkpoint. Decodes on another thread if the `Disk` implementation has threads.
pub(crate) async fn read_and_decode<D: Disk>(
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
    let (chunk_sender, chunk_receiver) = channel::bounded(CHUNKS_WAITING_MAX);
    let (done, result) = channel::bounded(1);
    let work = Box::new(move || {
        let measure = D::measure_memory as fn() -> _;
        let decoded = decode_within_memory(&registry, group, chunk_receiver, measure);
        // The receiver is gone if the reading task has failed, or the shard has stopped.
        let _ = done.send(decoded);
    });
    disk.spawn_blocking(work)
        .await
        .map_err(|_| DecodeFailure::Cancelled)?;
    while let Some(chunk) = next_chunk(disk, group, &mut chunks).await? {
        let mut send_result = chunk_sender.try_send(chunk);
        while let Err(TrySendError::Full(chunk)) = send_result {
            pause(disk).await?;
            send_result = chunk_sender.try_send(chunk);
        }
        if send_result.is_err() {
            break;
        }
    }
    drop(chunk_sender);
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

/// Reads the next chunk, or returns `None` after the last one. Fails with `NoMemory` if no memory is left for the
/// state.
async fn next_chunk<D: Disk>(
    disk: &D,
    group: GroupId,
    chunks: &mut ChunkReader<D>,
) -> Result<Option<Vec<u8>>, DecodeFailure> {
    if memory_left_for_group(disk, group) == 0 {
        return Err(DecodeFailure::NoMemory);
    }
    let chunk = chunks.next().await.transpose();
    chunk.map_err(|error| match error.is_cancelled() {
        true => DecodeFailure::Cancelled,
        false => DecodeFailure::Unreadable(error.to_string()),
    })
}

/// Decodes `chunks`, and fails with `NoMemory` as soon as no memory is left for the state.
///
/// The check of the reading task is not enough. Decoded data can take many times the size of its chunks, so the chunks
/// that wait on all shards could still take the node past its limit.
fn decode_within_memory(
    registry: &Registry,
    group: GroupId,
    chunks: Receiver<Vec<u8>>,
    measure: fn() -> Option<MemoryUse>,
) -> Result<DecodedState, DecodeFailure> {
    let is_cut = Rc::new(Cell::new(false));
    let was_cut = Rc::clone(&is_cut);
    let has_memory = move |_: &Vec<u8>| {
        is_cut
            .set(group != GroupId::SYSTEM && measure().is_some_and(|it| it.loadable_bytes() == 0));
        !is_cut.get()
    };
    let decoded = decode(registry, chunks.into_iter().take_while(has_memory));
    match was_cut.get() {
        true => Err(DecodeFailure::NoMemory),
        false => decoded,
    }
}

fn decode(
    registry: &Registry,
    mut chunks: impl Iterator<Item = Vec<u8>> + 'static,
) -> Result<DecodedState, DecodeFailure> {
    let header = CheckpointHeader::read(&mut chunks);
    let (header, state_start) = header
        .ok_or_else(|| DecodeFailure::Unreadable("its beginning cannot be read".to_owned()))?;
    let mut state = Stream::new(std::iter::once(state_start).chain(chunks));
    let host = ThawedHost::read(registry, &mut state);
    let host = host.map_err(DecodeFailure::Unsupported)?;
    Ok(DecodedState { header, host })
}

impl<S: Environment> ShardContext<S> {
    /// Decodes a checkpoint in the background. `done` converts the result to a `ColdResult`, which the shard's event
    /// loop later receives as an input.
    pub(crate) fn decode_checkpoint(
        &self,
        group: GroupId,
        chunks: ChunkReader<S::Disk>,
        done: impl FnOnce(Result<Box<DecodedState>, DecodeFailure>) -> ColdResult<S::Disk> + 'static,
    ) {
        let (disk, inbox) = (self.log.disk().clone(), self.cold.clone());
        let (registry, decoders) = (self.registry.clone(), self.workers.decoders.clone());
        self.log.disk().spawn(Box::pin(async move {
            let result = match decoders.acquire(&disk).await {
                Ok(()) => {
                    let result = read_and_decode(&disk, registry, group, chunks).await;
                    decoders.release();
                    result
                }
                Err(_) => Err(DecodeFailure::Cancelled),
            };
            inbox.push(done(result.map(Box::new)));
        }));
    }
}
