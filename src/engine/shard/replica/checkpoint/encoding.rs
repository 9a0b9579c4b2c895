//! Encodes a frozen state (a read-only copy of a group's state) into the chunks of a checkpoint, and verifies that the
//! chunks can be decoded again.
//!
//! Once a checkpoint is complete, the log may discard the entries that it replaces. If the checkpoint could not be
//! decoded, that data would be lost. So each checkpoint undergoes a *trial*, which decodes it and discards the result.
//! If the encoding or the trial fails, the checkpoint is not completed, and the entries stay in the log. The group's
//! state machine then stops with an error that gives the reason.
//!
//! A small state is encoded directly on the shard's thread. A large state can take seconds, so it goes through these
//! steps:
//!
//! 1. An encoder thread cuts the encoded state into chunks. It sends each chunk both to the shard, which writes it to
//!    the log, and to a trial thread. The encoder blocks while either lags behind, so only a few chunks are queued at a
//!    time.
//! 2. When the trial has ended, the encoder thread sends the result as `EncodedPiece::End`.
//! 3. If the trial has passed, the shard writes a record that completes the checkpoint.
//!
//! A *piece* (`EncodedPiece`) is one message to the shard: a chunk, the final result, or a notice of cancellation. The
//! module `delivery` paces these messages.

use crate::limits::CHECKPOINT_CHUNK_BYTES;
use crossbeam::channel::{self, Receiver, Sender};
use margay_machine::{DecodeError, FrozenHost, Host, HostError, Registry, Sink, Stream, guard};
use std::{fmt, thread};

/// The capacity of each of the encoder's two output queues: one to the log, and one to the trial. The encoder blocks
/// while either queue is full.
const PIECES_WAITING_MAX: usize = 4;

/// One item of an encoder's output.
#[derive(Debug)]
pub(crate) enum EncodedPiece {
    /// The next chunk of the checkpoint. All chunks except the last have `CHECKPOINT_CHUNK_BYTES` bytes.
    Bytes(Vec<u8>),
    /// The end of the output. Holds `Ok` if the checkpoint passed its trial, and otherwise the reason for the failure.
    End(Result<(), String>),
    /// The encoding was cancelled, through no fault of the state machine. The machine keeps running, and can take a
    /// checkpoint later.
    Cancelled,
}

impl EncodedPiece {
    /// Returns the size of the chunk, or 0 if this piece is not a chunk.
    pub(super) fn chunk_bytes(&self) -> usize {
        match self {
            Self::Bytes(chunk) => chunk.len(),
            Self::End(_) | Self::Cancelled => 0,
        }
    }
}

/// A frozen state that is to be encoded.
pub(super) struct EncodeJob {
    /// The bytes that precede the state in the checkpoint. They describe the group's creation and its members.
    pub(super) preamble: Vec<u8>,
    /// The state of the machine and its host (sessions, timers and so on) at the index of the checkpoint.
    pub(super) frozen: FrozenHost,
    /// The machine types that this binary supports. The trial needs them to decode the state.
    pub(super) registry: Registry,
}

/// The panic payload with which a `Sink` aborts the encoder.
struct Cancellation;

/// The reason why encoding did not produce a valid checkpoint.
enum EncodeFailure {
    Encoding(String),
    Decoding(HostError),
    /// The receiver of the chunks was dropped.
    Cancelled,
}

impl fmt::Display for EncodeFailure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Encoding(message) => write!(formatter, "cannot encode the state: {message}"),
            Self::Decoding(error) => {
                write!(formatter, "cannot decode the encoded state: {error}")
            }
            Self::Cancelled => formatter.write_str("the checkpoint is no longer needed"),
        }
    }
}

/// A function that performs a trial: it decodes a checkpoint and discards the result.
type TrialDecode = fn(&Registry, &mut Stream) -> Result<(), HostError>;

/// Performs a full trial, by restoring the machine as a node restart would. This also detects a state that can be
/// decoded, but that the machine rejects.
fn restore(registry: &Registry, bytes: &mut Stream) -> Result<(), HostError> {
    let mut host = Some(Host::restore_from(registry, bytes)?);
    guard::catch(&mut || drop(host.take())).map_err(|message| HostError::Panicked { message })
}

impl EncodeJob {
    /// Encodes the state and runs the trial on the calling thread. Returns `None` if the output exceeds `bytes_max`.
    pub(super) fn run_inline(&self, bytes_max: u64) -> Option<Vec<EncodedPiece>> {
        let mut buffer = BoundedBuffer {
            bytes: self.preamble.clone(),
            bytes_max,
            is_too_large: false,
        };
        let preamble_len = buffer.bytes.len();
        let encoded = guard::catch(&mut || self.frozen.encode_to(&mut buffer));
        if buffer.is_too_large {
            return None;
        }
        let stream = buffer.bytes;
        let tried = encoded.map_err(EncodeFailure::Encoding).and_then(|()| {
            let mut bytes = Stream::of(stream[preamble_len..].to_vec());
            restore(&self.registry, &mut bytes).map_err(EncodeFailure::Decoding)
        });
        let mut pieces = Vec::new();
        if tried.is_ok() {
            let chunks = stream.chunks(CHECKPOINT_CHUNK_BYTES);
            pieces.extend(chunks.map(|chunk| EncodedPiece::Bytes(chunk.to_vec())));
        }
        pieces.push(EncodedPiece::End(
            tried.map_err(|failure| failure.to_string()),
        ));
        Some(pieces)
    }

    /// Creates the queue for the pieces of an encoder that runs on its own thread.
    pub(super) fn piece_channel() -> (Sender<EncodedPiece>, Receiver<EncodedPiece>) {
        channel::bounded(PIECES_WAITING_MAX)
    }

    /// Encodes the state and sends the pieces, blocking while the queue is full. Returns early if the receiver is
    /// dropped.
    /// Test: `an_encoder_whose_pieces_nobody_takes_ends`.
    ///
    /// The state first gets a cheap trial, `Host::try_checkpoint`, which needs no second copy of the state in memory.
    /// That trial may reject a valid checkpoint. So after a rejection, the state is encoded again for a full trial with
    /// `restore`.
    pub(super) fn run_on_thread(self, pieces: &Sender<EncodedPiece>) {
        let outcome = match self.encode(Some(pieces), Host::try_checkpoint) {
            Err(EncodeFailure::Decoding(_)) => self.encode(None, restore),
            outcome => outcome,
        };
        // The receiver may be gone.
        let _ = pieces.send(EncodedPiece::End(
            outcome.map_err(|failure| failure.to_string()),
        ));
    }

    /// Encodes the state, while another thread runs `trial` on the chunks. Also sends the chunks to `pieces`, if given.
    fn encode(
        &self,
        pieces: Option<&Sender<EncodedPiece>>,
        trial: TrialDecode,
    ) -> Result<(), EncodeFailure> {
        let (trial_sender, tried) = channel::bounded(PIECES_WAITING_MAX);
        let (preamble_len, registry) = (self.preamble.len(), &self.registry);
        thread::scope(|scope| {
            let trial = scope.spawn(move || {
                let mut bytes = Stream::new(tried.into_iter());
                let preamble = bytes.take(preamble_len).map(|_| ());
                let result = preamble
                    .map_err(|DecodeError| HostError::Checkpoint)
                    .and_then(|()| trial(registry, &mut bytes));
                // The trial may stop reading early. Drain the queue, so that the encoder can still finish.
                bytes.skip_rest();
                result
            });
            let mut chunks = ChunkSink {
                chunk: Vec::with_capacity(CHECKPOINT_CHUNK_BYTES),
                pieces,
                trial_sender,
                is_cancelled: false,
            };
            let encoded = guard::catch(&mut || {
                chunks.put(&self.preamble);
                self.frozen.encode_to(&mut chunks);
                chunks.finish();
            });
            let is_cancelled = chunks.is_cancelled;
            // Dropping the sink closes the trial's queue, so the trial ends.
            drop(chunks);
            let tried = trial.join().unwrap_or_else(|_| {
                let message = "decoding panicked".to_owned();
                Err(HostError::Panicked { message })
            });
            match encoded {
                Err(_) if is_cancelled => Err(EncodeFailure::Cancelled),
                Err(message) => Err(EncodeFailure::Encoding(message)),
                Ok(()) => tried.map_err(EncodeFailure::Decoding),
            }
        })
    }
}

/// Collects the output of an encoder, up to `bytes_max`.
struct BoundedBuffer {
    bytes: Vec<u8>,
    bytes_max: u64,
    is_too_large: bool,
}

impl Sink for BoundedBuffer {
    fn put(&mut self, bytes: &[u8]) {
        if (self.bytes.len() + bytes.len()) as u64 > self.bytes_max {
            self.is_too_large = true;
            std::panic::resume_unwind(Box::new(Cancellation));
        }
        self.bytes.extend_from_slice(bytes);
    }
}

/// Cuts the output of an encoder into chunks, and gives each chunk to the log and to the trial.
struct ChunkSink<'a> {
    chunk: Vec<u8>,
    pieces: Option<&'a Sender<EncodedPiece>>,
    trial_sender: Sender<Vec<u8>>,
    /// Whether the encoder was aborted, because the receiver of either queue was dropped.
    is_cancelled: bool,
}

impl ChunkSink<'_> {
    fn send_chunk(&mut self) {
        let next = Vec::with_capacity(CHECKPOINT_CHUNK_BYTES);
        let chunk = std::mem::replace(&mut self.chunk, next);
        let is_sent = match self.pieces {
            Some(pieces) => pieces.send(EncodedPiece::Bytes(chunk.clone())).is_ok(),
            None => true,
        };
        if !is_sent || self.trial_sender.send(chunk).is_err() {
            self.is_cancelled = true;
            // Abort the encoder. `resume_unwind` prints no panic message, which would wrongly blame the machine.
            std::panic::resume_unwind(Box::new(Cancellation));
        }
    }

    fn finish(&mut self) {
        if !self.chunk.is_empty() {
            self.send_chunk();
        }
    }
}

impl Sink for ChunkSink<'_> {
    fn put(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let space = CHECKPOINT_CHUNK_BYTES - self.chunk.len();
            let (taken, left) = bytes.split_at(space.min(bytes.len()));
            self.chunk.extend_from_slice(taken);
            bytes = left;
            if self.chunk.len() == CHECKPOINT_CHUNK_BYTES {
                self.send_chunk();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::assert_matches;
    use margay_machine::{
        Answers, Apply, Commit, Context, Index, Input, Limits, LogTime, Machine, Never, Residual,
        Term, operations, shared,
    };
    use serde::{Deserialize, Serialize};

    /// Writes a field that it does not read, so decoding fails: the format has no field names.
    #[derive(Clone, Serialize, Deserialize)]
    struct SkipsField {
        #[serde(skip_deserializing)]
        note: Option<String>,
        numbers: shared::Map<u64, [u64; 4]>,
    }

    /// Serializes as a map without a known length, which the format cannot encode.
    #[derive(Clone, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        rest: std::collections::BTreeMap<String, u64>,
    }

    macro_rules! machine {
        ($name:ident holds $state:ty = $new:expr) => {
            struct $name($state);
            operations! { $name { command 1 Nothing; residual } }
            impl Machine for $name {
                type Options = ();
                type Event = Never;
                fn new((): ()) -> Self {
                    Self($new)
                }
            }
            impl Apply<Nothing> for $name {
                type Output = ();
                fn apply(&mut self, _: Commit<Nothing>, _: &mut Context<Self>) {}
            }
            impl Residual for $name {
                type Frozen = $state;
                fn freeze(&self) -> $state {
                    self.0.clone()
                }
                fn restore((): (), state: $state) -> Self {
                    Self(state)
                }
            }
        };
    }

    #[derive(Serialize, Deserialize)]
    struct Nothing;

    /// Checks its count when it is decoded.
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(try_from = "Stored")]
    struct Counted {
        numbers: shared::Map<u64, [u64; 4]>,
        count: u64,
    }

    #[derive(Deserialize)]
    struct Stored {
        numbers: shared::Map<u64, [u64; 4]>,
        count: u64,
    }

    impl TryFrom<Stored> for Counted {
        type Error = &'static str;

        fn try_from(stored: Stored) -> Result<Self, &'static str> {
            let Stored { numbers, count } = stored;
            match numbers.len() as u64 == count {
                true => Ok(Self { numbers, count }),
                false => Err("some are missing"),
            }
        }
    }

    /// A machine of which this binary implements version 2, while the cluster still runs version 1.
    struct Upgraded(shared::Map<u64, [u64; 4]>);

    operations! { Upgraded { command 1 Nothing; residual } }

    impl Machine for Upgraded {
        type Options = ();
        type Event = Never;
        const VERSION: u32 = 2;
        const VERSION_OLDEST: u32 = 1;
        fn new((): ()) -> Self {
            Self(numbers())
        }
    }

    impl Apply<Nothing> for Upgraded {
        type Output = ();
        fn apply(&mut self, _: Commit<Nothing>, _: &mut Context<Self>) {}
    }

    impl Residual for Upgraded {
        type Frozen = shared::Map<u64, [u64; 4]>;
        fn freeze(&self) -> Self::Frozen {
            self.0.clone()
        }
        fn restore((): (), state: Self::Frozen) -> Self {
            Self(state)
        }
    }

    const ENTRIES: u64 = 100_000;

    fn numbers() -> shared::Map<u64, [u64; 4]> {
        (0..ENTRIES).map(|key| (key, [u64::MAX; 4])).collect()
    }

    machine! { Good holds shared::Map<u64, [u64; 4]> = numbers() }
    machine! { Skipping holds SkipsField = SkipsField { note: None, numbers: numbers() } }
    machine! { Counting holds Counted = Counted { numbers: numbers(), count: ENTRIES } }
    machine! { Flattened holds Flat = Flat { rest: std::collections::BTreeMap::new() } }

    fn job(name: &str) -> EncodeJob {
        let registry = Registry::new()
            .machine::<Good>("good")
            .machine::<Skipping>("skipping")
            .machine::<Counting>("counting")
            .machine::<Upgraded>("raised")
            .machine::<Flattened>("flattened");
        let mut host = Host::of_version(&registry, (name, 1), &[], Limits::default()).unwrap();
        let (index, term) = (Index::new(1), Term::new(1));
        host.apply(index, LogTime::ZERO, term, Input::NoOp, &mut Answers::new())
            .unwrap();
        EncodeJob {
            preamble: b"preamble".to_vec(),
            frozen: host.freeze().unwrap(),
            registry,
        }
    }

    fn run_inline(name: &str) -> Vec<EncodedPiece> {
        let pieces = job(name).run_inline(u64::MAX);
        pieces.unwrap_or_else(|| panic!("{name} is too large"))
    }

    fn run_on_thread(name: &str) -> Vec<EncodedPiece> {
        let (sender, receiver) = EncodeJob::piece_channel();
        let job = job(name);
        let encoder = thread::spawn(move || job.run_on_thread(&sender));
        let pieces = receiver.into_iter().collect();
        encoder.join().unwrap();
        pieces
    }

    fn bytes_of(pieces: &[EncodedPiece]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for piece in pieces {
            if let EncodedPiece::Bytes(piece) = piece {
                assert!(piece.len() <= CHECKPOINT_CHUNK_BYTES);
                bytes.extend_from_slice(piece);
            }
        }
        bytes
    }

    fn assert_same_bytes(name: &str) {
        let (inline, threaded) = (run_inline(name), run_on_thread(name));
        assert!(inline.len() > 10, "{} pieces", inline.len());
        for pieces in [&inline, &threaded] {
            assert_matches!(pieces.last(), Some(EncodedPiece::End(Ok(()))));
        }
        assert!(bytes_of(&inline) == bytes_of(&threaded), "{name} differs");
    }

    #[test]
    fn inline_and_threaded_encoding_match() {
        assert_same_bytes("good");
    }

    #[test]
    fn a_state_that_validates_itself_passes_the_trial() {
        assert_same_bytes("counting");
    }

    /// While the nodes receive a new binary one by one, the old version of the machine stays in force.
    #[test]
    fn a_state_of_an_older_version_is_written_whole() {
        assert_same_bytes("raised");
    }

    #[test]
    fn an_undecodable_state_fails_the_checkpoint() {
        for pieces in [run_inline("skipping"), run_on_thread("skipping")] {
            let Some(EncodedPiece::End(Err(reason))) = pieces.last() else {
                panic!("it was taken for good");
            };
            assert!(reason.contains("cannot decode"), "{reason}");
        }
    }

    #[test]
    fn an_unencodable_state_fails_the_checkpoint() {
        for pieces in [run_inline("flattened"), run_on_thread("flattened")] {
            let Some(EncodedPiece::End(Err(reason))) = pieces.last() else {
                panic!("it was taken for good");
            };
            assert!(reason.contains("cannot encode"), "{reason}");
        }
    }

    #[test]
    fn a_large_state_is_not_encoded_inline() {
        assert!(job("good").run_inline(64 << 10).is_none());
    }

    #[test]
    fn an_encoder_whose_pieces_nobody_takes_ends() {
        let (sender, receiver) = EncodeJob::piece_channel();
        let job = job("good");
        let encoder = thread::spawn(move || job.run_on_thread(&sender));
        assert_matches!(receiver.recv(), Ok(EncodedPiece::Bytes(_)));
        drop(receiver);
        encoder.join().unwrap();
    }
}
