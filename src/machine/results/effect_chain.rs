//! Computes the *effect chain*, a running hash over the results of all applied entries.
//!
//! A state machine that is not deterministic can make replicas diverge although their logs are equal. Replicas detect
//! this by comparing their chains at the same index. The value after entry `i` is the 128-bit xxh3 hash of:
//!
//! * the value after the previous entry, and the index `i`;
//! * the entry's result code and output;
//! * the events that it published;
//! * its changes to the set of log entries that the machine keeps on disk;
//! * its timer changes;
//! * its *origin*, which consists of its log time (the replicated clock), its term and a hash of its command.
//!
//! The module `effects` shows the exact layout.
//!
//! The origin is included since the cluster version [`Rules::HEALING`](margay_types::Rules::HEALING). If old copies of
//! disks are restored, two replicas can have different entries with the same index and term. The origin reveals that
//! difference even if all outputs are equal.

use alloc::collections::VecDeque;
use margay_types::Index;
use xxhash_rust::xxh3::xxh3_128;

use crate::results::code::Code;
use crate::results::effects::{Effects, Origin};

/// The interval, in entries, at which values of the effect chain (the running hash of all results) are recorded, so
/// that replicas can compare them later.
pub const CHAIN_HISTORY_STRIDE: u64 = 4_096;
/// How many recorded values of the effect chain (the running hash of all results) are retained.
pub const CHAIN_HISTORY_COUNT: usize = 16;
/// A second, shorter interval at which values are recorded. It lets replicas compare their chains in a group that
/// applies few entries. Checkpoints do not contain these values.
const RECENT_STRIDE: u64 = 64;

/// The effect chain at the applied index, and some of its earlier values.
///
/// `repr(C)` fixes the order of the fields, for the sake of the CPU cache. `value` comes last, next to the fields that
/// follow this struct in `Host`. Each entry accesses both.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct EffectChain {
    /// The last values that were recorded every `RECENT_STRIDE` entries.
    recent: VecDeque<(Index, [u8; 16])>,
    /// The last values that were recorded every `CHAIN_HISTORY_STRIDE` entries.
    history: VecDeque<(Index, [u8; 16])>,
    value: [u8; 16],
}

impl EffectChain {
    pub(crate) fn new() -> Self {
        Self::restore([0; 16], VecDeque::with_capacity(CHAIN_HISTORY_COUNT))
    }

    pub(crate) fn restore(value: [u8; 16], history: VecDeque<(Index, [u8; 16])>) -> Self {
        assert!(
            history.len() <= CHAIN_HISTORY_COUNT,
            "{} values of a chain",
            history.len()
        );
        Self {
            value,
            history,
            recent: VecDeque::new(),
        }
    }

    pub(crate) fn value(&self) -> [u8; 16] {
        self.value
    }

    /// Returns the current value without copying it.
    pub(crate) fn value_ref(&self) -> &[u8; 16] {
        &self.value
    }

    pub(crate) fn history(&self) -> &VecDeque<(Index, [u8; 16])> {
        &self.history
    }

    pub(crate) fn recent(&self) -> &VecDeque<(Index, [u8; 16])> {
        &self.recent
    }

    /// Resets `effects` for the entry at `index`. The buffer then begins with a header, which holds the current value
    /// of the chain and the index.
    pub(crate) fn begin(&self, index: Index, effects: &mut Effects) {
        effects.begin(self.value, index);
    }

    /// Returns whether `effects` still has the header that `begin` wrote for the entry at `index`.
    pub(crate) fn is_header_intact(&self, index: Index, effects: &Effects) -> bool {
        effects.is_header_intact(self.value, index)
    }

    /// Advances the chain by hashing the effects and the result code of the entry at `index`.
    pub(crate) fn finish(
        &mut self,
        index: Index,
        code: Code,
        origin: Option<&Origin>,
        effects: &mut Effects,
    ) {
        self.value = xxh3_128(effects.finish(code, origin)).to_le_bytes();
        if index.number().is_multiple_of(RECENT_STRIDE) {
            push_sample(&mut self.recent, (index, self.value));
            if index.number().is_multiple_of(CHAIN_HISTORY_STRIDE) {
                push_sample(&mut self.history, (index, self.value));
            }
        }
    }
}

/// Appends a sample. If there are already `CHAIN_HISTORY_COUNT` samples, first drops the oldest.
#[cold]
fn push_sample(samples: &mut VecDeque<(Index, [u8; 16])>, sample: (Index, [u8; 16])) {
    if samples.len() == CHAIN_HISTORY_COUNT {
        samples.pop_front();
    }
    samples.push_back(sample);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash_entry(chain: &mut EffectChain, index: u64, output: &[u8]) -> [u8; 16] {
        let mut effects = Effects::new();
        chain.begin(Index::new(index), &mut effects);
        effects.output_mut().extend_from_slice(output);
        chain.finish(Index::new(index), Code::Output, None, &mut effects);
        chain.value()
    }

    #[test]
    fn a_different_output_changes_all_that_follows() {
        let (mut one, mut other) = (EffectChain::new(), EffectChain::new());
        assert_ne!(
            hash_entry(&mut one, 1, b"a"),
            hash_entry(&mut other, 1, b"b")
        );
        assert_ne!(
            hash_entry(&mut one, 2, b"c"),
            hash_entry(&mut other, 2, b"c")
        );
    }

    #[test]
    fn an_entry_is_hashed_in_the_documented_format() {
        let mut chain = EffectChain::new();
        let mut bytes = [0; 16].to_vec();
        bytes.extend_from_slice(&1_u64.to_le_bytes());
        bytes.extend_from_slice(&5_u32.to_le_bytes());
        bytes.extend_from_slice(&[0, 0]);
        bytes.extend_from_slice(b"abc");
        bytes.extend_from_slice(&[0; 12]);
        assert_eq!(
            hash_entry(&mut chain, 1, b"abc"),
            xxh3_128(&bytes).to_le_bytes()
        );
    }

    #[test]
    fn the_history_keeps_the_last_sixteen_samples() {
        let mut chain = EffectChain::new();
        for index in 1..=20 * CHAIN_HISTORY_STRIDE {
            hash_entry(&mut chain, index, b"");
        }
        assert_eq!(chain.history().len(), CHAIN_HISTORY_COUNT);
        assert_eq!(chain.history()[0].0, Index::new(5 * CHAIN_HISTORY_STRIDE));
        assert_eq!(
            chain.history()[15],
            (Index::new(20 * CHAIN_HISTORY_STRIDE), chain.value())
        );
    }
}
