//! The effects of an entry: the output of its machine, and the events, releases and timer changes.
//!
//! ```text
//!   chain value 16 | index u64 | length u32 | code u16 | output | events | releases | timer changes | origin
//!   └─ of the entry before ─┘
//!
//!   event          length u64 | payload | sessions u64 ... | zero u64
//!   timer change   kind u8 | key 16 | two numbers u64
//!   releases       parts kept ... | zero u64 | parts released ...         each is index << 16 | part, u64
//! ```
//!
//! They are stored in the form that the effect chain hashes, so hashing needs no copy.

use crate::results::code::Code;
use crate::results::publications::Publications;
use alloc::vec::Vec;
use margay_types::Index;

const INDEX_AT: usize = 16;
const LENGTH_AT: usize = INDEX_AT + 8;
const CODE_AT: usize = LENGTH_AT + 4;
const OUTPUT_AT: usize = CODE_AT + 2;
const EMPTY_LISTS: [u8; 12] = [0; 12];

/// The effects of the entry that is being applied. Hosts that run one after another share this buffer, so it stays in
/// the CPU cache and needs no new allocation.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    bytes: Vec<u8>,
    /// Calls of the machine at this entry so far.
    pub(crate) callbacks: u64,
    pub(crate) side: SideEffects,
}

/// What callbacks do through their context.
#[derive(Debug, Default)]
pub(crate) struct SideEffects {
    /// Whether anything is here. Most entries have nothing, and look at no other field.
    pub(crate) is_used: bool,
    /// Whether the last callback has asked to be called again.
    pub(crate) is_paused: bool,
    /// The events, as the chain hashes them.
    pub(crate) events: Vec<u8>,
    /// What was kept and released, as the chain hashes it.
    pub(crate) releases: Vec<u8>,
    /// The changes of timers, as the chain hashes them.
    pub(crate) timers: Vec<u8>,
    pub(crate) publications: Publications,
    /// Where an event is encoded.
    pub(crate) encoded: Vec<u8>,
}

impl SideEffects {
    /// Notes that a timer was set, cancelled or fired.
    pub(crate) fn note_timer(&mut self, change: TimerChange, numbers: [u64; 4]) {
        self.is_used = true;
        self.timers.push(change as u8);
        self.timers
            .extend(numbers.into_iter().flat_map(u64::to_le_bytes));
    }
}

/// What happened to a timer.
#[derive(Clone, Copy)]
pub(crate) enum TimerChange {
    /// With its deadline and period.
    Set = 1,
    Cancelled = 2,
    /// With its deadline and the number of periods.
    Fired = 3,
}

impl Effects {
    /// No effects yet. Allocates nothing.
    pub(crate) const fn new() -> Self {
        Self {
            bytes: Vec::new(),
            callbacks: 0,
            side: SideEffects {
                is_used: false,
                is_paused: false,
                events: Vec::new(),
                releases: Vec::new(),
                timers: Vec::new(),
                publications: Publications::new(),
                encoded: Vec::new(),
            },
        }
    }

    /// Starts the effects of the entry at `index`. `before` is the chain value of the entry before it.
    pub(crate) fn begin(&mut self, before: [u8; 16], index: Index) {
        if core::mem::take(&mut self.side.is_used) {
            self.side.events.clear();
            self.side.releases.clear();
            self.side.timers.clear();
            self.side.publications.clear();
        }
        // A callback may have panicked after it asked for a pause.
        self.side.is_paused = false;
        self.callbacks = 0;
        self.bytes.clear();
        self.bytes.extend_from_slice(&before);
        self.bytes.extend_from_slice(&index.number().to_le_bytes());
        self.bytes.extend_from_slice(&[0; OUTPUT_AT - LENGTH_AT]);
    }

    /// Is the start unchanged? Machines append their outputs to the same buffer, so a faulty one may overwrite it.
    pub(crate) fn has_begun(&self, before: [u8; 16], index: Index) -> bool {
        let head = self.bytes.first_chunk::<OUTPUT_AT>();
        head.is_some_and(|head| {
            head[..INDEX_AT] == before && head[INDEX_AT..LENGTH_AT] == index.number().to_le_bytes()
        })
    }

    /// The buffer to which the output is appended.
    pub(crate) fn output_mut(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// The same buffer, and the place for the other effects of a callback.
    pub(crate) fn parts_mut(&mut self) -> (&mut Vec<u8>, &mut SideEffects) {
        (&mut self.bytes, &mut self.side)
    }

    /// The output so far.
    pub(crate) fn output(&self) -> &[u8] {
        &self.bytes[OUTPUT_AT..]
    }

    /// Drops the output so far, because another answer replaces it.
    pub(crate) fn clear_output(&mut self) {
        self.bytes.truncate(OUTPUT_AT);
    }

    /// Completes the effects with the result code of the entry, and returns the bytes to hash. They include the origin,
    /// if there is one.
    pub(crate) fn finish(&mut self, code: Code, origin: Option<&Origin>) -> &[u8] {
        let length =
            u32::try_from(self.bytes.len() - CODE_AT).expect("an output is at most 64 KiB");
        self.bytes[LENGTH_AT..CODE_AT].copy_from_slice(&length.to_le_bytes());
        self.bytes[CODE_AT..OUTPUT_AT].copy_from_slice(&code.number().to_le_bytes());
        if self.side.is_used {
            for list in [&self.side.events, &self.side.releases, &self.side.timers] {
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

/// What tells an entry from any other at the same index. Different commands may have equal outputs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    pub(crate) time: u64,
    pub(crate) term: u32,
    /// A hash of the command; 0 for other entries.
    pub(crate) digest: u64,
}
