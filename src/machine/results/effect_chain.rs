//! The hash by which replicas notice that they have applied the same entries differently.
//!
//! ```text
//!  H(i) = xxh3-128( H(i-1) 16 | i u64 | output | events | releases | timer changes | origin )
//!  origin = log time u64 | term u32 | hash of the command u64
//! ```
//!
//! Each of the first four is length-prefixed with u32. The output is a code u16 and the bytes of the answer. `effects`
//! draws the three lists.
//!
//! The origin is there from [`Rules::HEALING`](margay_types::Rules::HEALING) on. Two histories can get the same term if
//! old copies of disks are put back. The origin shows that their entries differ, even if all outputs are equal.

use alloc::collections::VecDeque;
use margay_types::Index;
use xxhash_rust::xxh3::xxh3_128;

use crate::results::code::Code;
use crate::results::effects::{Effects, Origin};

/// The chain is remembered at multiples of this index.
pub const CHAIN_HISTORY_STRIDE: u64 = 4_096;
/// The number of earlier values that are kept.
pub const CHAIN_HISTORY_COUNT: usize = 16;
/// For groups with few entries, it is also remembered at multiples of this index, but not in checkpoints.
const RECENT_STRIDE: u64 = 64;

/// The chain up to the applied index.
///
/// The order of the fields is the order in memory: the value is next to the other fields that every entry changes.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct EffectChain {
    recent: VecDeque<(Index, [u8; 16])>,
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

    /// The same, without a copy.
    pub(crate) fn value_ref(&self) -> &[u8; 16] {
        &self.value
    }

    pub(crate) fn history(&self) -> &VecDeque<(Index, [u8; 16])> {
        &self.history
    }

    pub(crate) fn recent(&self) -> &VecDeque<(Index, [u8; 16])> {
        &self.recent
    }

    /// Starts the effects of the entry at `index`.
    pub(crate) fn begin(&self, index: Index, effects: &mut Effects) {
        effects.begin(self.value, index);
    }

    /// Are these the effects of the entry at `index`?
    pub(crate) fn has_begun(&self, index: Index, effects: &Effects) -> bool {
        effects.has_begun(self.value, index)
    }

    /// Adds the effects of an entry with this result code to the chain.
    pub(crate) fn finish(
        &mut self,
        index: Index,
        code: Code,
        origin: Option<&Origin>,
        effects: &mut Effects,
    ) {
        self.value = xxh3_128(effects.finish(code, origin)).to_le_bytes();
        if index.number().is_multiple_of(RECENT_STRIDE) {
            remember(&mut self.recent, (index, self.value));
            if index.number().is_multiple_of(CHAIN_HISTORY_STRIDE) {
                remember(&mut self.history, (index, self.value));
            }
        }
    }
}

#[cold]
fn remember(samples: &mut VecDeque<(Index, [u8; 16])>, sample: (Index, [u8; 16])) {
    if samples.len() == CHAIN_HISTORY_COUNT {
        samples.pop_front();
    }
    samples.push_back(sample);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(chain: &mut EffectChain, index: u64, output: &[u8]) -> [u8; 16] {
        let mut effects = Effects::new();
        chain.begin(Index::new(index), &mut effects);
        effects.output_mut().extend_from_slice(output);
        chain.finish(Index::new(index), Code::Output, None, &mut effects);
        chain.value()
    }

    #[test]
    fn a_different_output_changes_all_that_follows() {
        let (mut one, mut other) = (EffectChain::new(), EffectChain::new());
        assert_ne!(link(&mut one, 1, b"a"), link(&mut other, 1, b"b"));
        assert_ne!(link(&mut one, 2, b"c"), link(&mut other, 2, b"c"));
    }

    #[test]
    fn a_link_is_hashed_over_the_decided_bytes() {
        let mut chain = EffectChain::new();
        let mut bytes = [0; 16].to_vec();
        bytes.extend_from_slice(&1_u64.to_le_bytes());
        bytes.extend_from_slice(&5_u32.to_le_bytes());
        bytes.extend_from_slice(&[0, 0]);
        bytes.extend_from_slice(b"abc");
        bytes.extend_from_slice(&[0; 12]);
        assert_eq!(link(&mut chain, 1, b"abc"), xxh3_128(&bytes).to_le_bytes());
    }

    #[test]
    fn the_last_sixteen_multiples_are_remembered() {
        let mut chain = EffectChain::new();
        for index in 1..=20 * CHAIN_HISTORY_STRIDE {
            link(&mut chain, index, b"");
        }
        assert_eq!(chain.history().len(), CHAIN_HISTORY_COUNT);
        assert_eq!(chain.history()[0].0, Index::new(5 * CHAIN_HISTORY_STRIDE));
        assert_eq!(
            chain.history()[15],
            (Index::new(20 * CHAIN_HISTORY_STRIDE), chain.value())
        );
    }
}
