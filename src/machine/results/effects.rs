//! Collects the *effects* of applying one log entry: the state machine's output and three lists of side effects.
//!
//! Replicas detect divergence by comparing the *effect chain*, a running hash of these effects. The effects are
//! collected in the format that the chain hashes, so the output need not be copied for hashing. The format is:
//!
//! ```text
//! header          previous chain value (16 bytes), index (u64)
//! output          length of code and output (u32), result code (u16), output
//! events          length in bytes (u32), then for each event:
//!                     payload length (u64), payload, each receiving session (u64), 0 (u64)
//! kept entries    length in bytes (u32), then, if anything changed:
//!                     each newly kept part (u64), 0 (u64), each released part (u64)
//! timer changes   length in bytes (u32), then for each change:
//!                     kind (u8), key (2 x u64), values that depend on the kind (2 x u64)
//! origin          optional: log time (u64), term (u32), hash of the command (u64)
//! ```
//!
//! A machine can *keep* a log entry on disk as part of its state, in one or more numbered *parts*, and later *release*
//! them. A part is encoded as `index << 16 | part number`.

use crate::results::code::Code;
use crate::results::publications::Publications;
use alloc::vec::Vec;
use margay_types::Index;

// The byte offsets of the fields at the start of `Effects::bytes`.
const INDEX_AT: usize = 16;
const LENGTH_AT: usize = INDEX_AT + 8;
const CODE_AT: usize = LENGTH_AT + 4;
const OUTPUT_AT: usize = CODE_AT + 2;
/// The encoding of three empty lists of side effects: three `u32` lengths of zero.
const EMPTY_LISTS: [u8; 12] = [0; 12];

/// The effects of the entry that is being applied. The Raft groups of one thread take turns using the same buffer, so
/// it stays in the CPU cache and needs no new allocation.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// The bytes to hash, in the format that the file's header shows. Until `finish`, they end with the output.
    bytes: Vec<u8>,
    /// The number of calls into the state machine (`apply`, `on_session` or `on_timer`) for this entry so far. A
    /// skipped call counts too, and a paused call counts only when it has finished.
    pub(crate) callback_count: u64,
    pub(crate) side: SideEffects,
}

/// The effects of an entry other than its output.
#[derive(Debug, Default)]
pub(crate) struct SideEffects {
    /// Whether the entry may have side effects. Most entries have none, and the lists below then need not be cleared or
    /// read.
    pub(crate) may_be_nonempty: bool,
    /// Whether the last call into the state machine has paused before finishing its work, and so must be repeated.
    pub(crate) is_paused: bool,
    /// The published events, in the format that the chain hashes.
    pub(crate) events: Vec<u8>,
    /// The parts of log entries that were newly kept or released, in the format that the chain hashes.
    pub(crate) kept_changes: Vec<u8>,
    /// The timer changes, in the format that the chain hashes.
    pub(crate) timers: Vec<u8>,
    pub(crate) publications: Publications,
    /// A scratch buffer for encoding an event.
    pub(crate) scratch: Vec<u8>,
}

impl SideEffects {
    /// Records that a timer was set, cancelled or fired. `numbers` are the two halves of the timer's key, followed by
    /// two values that depend on `change`.
    pub(crate) fn note_timer(&mut self, change: TimerChange, numbers: [u64; 4]) {
        self.may_be_nonempty = true;
        self.timers.push(change as u8);
        self.timers
            .extend(numbers.into_iter().flat_map(u64::to_le_bytes));
    }
}

/// The kind of a timer change.
#[derive(Clone, Copy)]
pub(crate) enum TimerChange {
    /// The timer was set. The two values are its deadline and its period.
    Set = 1,
    Cancelled = 2,
    /// The timer fired. The two values are its deadline and the number of deadlines that had passed. That number is
    /// above 1 if a periodic timer has missed periods.
    Fired = 3,
}

impl Effects {
    /// Creates an empty buffer, without allocating.
    pub(crate) const fn new() -> Self {
        Self {
            bytes: Vec::new(),
            callback_count: 0,
            side: SideEffects {
                may_be_nonempty: false,
                is_paused: false,
                events: Vec::new(),
                kept_changes: Vec::new(),
                timers: Vec::new(),
                publications: Publications::new(),
                scratch: Vec::new(),
            },
        }
    }

    /// Resets the buffer for the entry at `index`. `previous_chain` is the chain value after the previous entry.
    pub(crate) fn begin(&mut self, previous_chain: [u8; 16], index: Index) {
        if core::mem::take(&mut self.side.may_be_nonempty) {
            self.side.events.clear();
            self.side.kept_changes.clear();
            self.side.timers.clear();
            self.side.publications.clear();
        }
        // A callback may have panicked after it asked for a pause.
        self.side.is_paused = false;
        self.callback_count = 0;
        self.bytes.clear();
        self.bytes.extend_from_slice(&previous_chain);
        self.bytes.extend_from_slice(&index.number().to_le_bytes());
        self.bytes.extend_from_slice(&[0; OUTPUT_AT - LENGTH_AT]);
    }

    /// Returns whether the header that `begin` wrote is unchanged. Outputs are appended to the same buffer, so a faulty
    /// `Encode` implementation could overwrite the header.
    pub(crate) fn is_header_intact(&self, previous_chain: [u8; 16], index: Index) -> bool {
        let header = self.bytes.first_chunk::<OUTPUT_AT>();
        header.is_some_and(|header| {
            header[..INDEX_AT] == previous_chain
                && header[INDEX_AT..LENGTH_AT] == index.number().to_le_bytes()
        })
    }

    /// Returns the buffer to which the output is appended.
    pub(crate) fn output_mut(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// Returns the buffer to which the output is appended, together with the side effects.
    pub(crate) fn split_mut(&mut self) -> (&mut Vec<u8>, &mut SideEffects) {
        (&mut self.bytes, &mut self.side)
    }

    /// Returns the output that has been appended so far.
    pub(crate) fn output(&self) -> &[u8] {
        &self.bytes[OUTPUT_AT..]
    }

    /// Discards the output that has been appended so far, because a different answer replaces it.
    pub(crate) fn clear_output(&mut self) {
        self.bytes.truncate(OUTPUT_AT);
    }

    /// Fills in the length and the result code, and appends the side effects and the origin, if one is given. Returns
    /// the bytes to hash.
    pub(crate) fn finish(&mut self, code: Code, origin: Option<&Origin>) -> &[u8] {
        let length =
            u32::try_from(self.bytes.len() - CODE_AT).expect("an output is at most 64 KiB");
        self.bytes[LENGTH_AT..CODE_AT].copy_from_slice(&length.to_le_bytes());
        self.bytes[CODE_AT..OUTPUT_AT].copy_from_slice(&code.number().to_le_bytes());
        if self.side.may_be_nonempty {
            for list in [
                &self.side.events,
                &self.side.kept_changes,
                &self.side.timers,
            ] {
                let length = u32::try_from(list.len()).unwrap_or(u32::MAX);
                self.bytes.extend_from_slice(&length.to_le_bytes());
                self.bytes.extend_from_slice(list);
            }
        } else {
            self.bytes.extend_from_slice(&EMPTY_LISTS);
        }
        if let Some(origin) = origin {
            self.bytes.extend_from_slice(&origin.time.to_le_bytes());
            self.bytes.extend_from_slice(&origin.term.to_le_bytes());
            self.bytes.extend_from_slice(&origin.digest.to_le_bytes());
        }
        &self.bytes
    }
}

/// The data that distinguishes an entry from other entries with the same index. It is hashed too, because different
/// commands may have equal outputs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    pub(crate) time: u64,
    pub(crate) term: u32,
    /// A hash of the command, or 0 if the entry is not a command.
    pub(crate) digest: u64,
}
