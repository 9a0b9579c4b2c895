//! How much a leader sends to a member at once, depending on how much the member accepted before.
//!
//! A member whose disk is full, or whose disk hangs while its memory is full, accepts no entries and says so in each
//! answer. Now and then it has room for a few. If the leader kept sending everything, it would waste the network and
//! the disks that others need:
//!
//! ```text
//!   took nothing ──> one entry ──took it──> 4 KiB ──took them──> 8 KiB ──> ... ──> no limit
//!        ^                                    │                    │                  │
//!        └────────────────────────────────────┴────────────────────┴── took nothing ──┘
//! ```

/// The first limit above one entry is twice this.
const STEP_BYTES: u64 = 2 << 10;
/// After this many proofs a member that had accepted nothing has no limit any more. That is far more than a window.
/// Tests: `it_grows_by_proof_from_one_entry_to_no_limit`,
/// `a_member_that_takes_single_entries_is_sent_little_more_than_it_takes`.
const STEPS: u8 = 16;

/// Counts the proofs since the member took nothing, up to [`STEPS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SendLimit(u8);

impl SendLimit {
    /// No limit: the member accepts everything, as far as the leader knows.
    pub(crate) const UNLIMITED: Self = Self(STEPS);
    /// It took nothing of what it was sent last.
    pub(crate) const ONE_ENTRY: Self = Self(0);

    /// The bytes that may be under way to the member. A single entry may exceed this.
    pub(crate) fn bytes_max(self) -> u64 {
        match self.0 {
            0 => 1,
            STEPS => u64::MAX,
            proofs => STEP_BYTES << proofs,
        }
    }

    /// It took what it was sent.
    pub(crate) fn grow(&mut self) {
        self.0 = STEPS.min(self.0 + 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_grows_by_proof_from_one_entry_to_no_limit() {
        let mut appetite = SendLimit::ONE_ENTRY;
        let mut limits = alloc::vec![];
        while appetite != SendLimit::UNLIMITED {
            limits.push(appetite.bytes_max());
            appetite.grow();
        }
        assert_eq!(limits.get(..4), Some(&[1, 4_096, 8_192, 16_384][..]));
        assert!(limits.is_sorted());
        appetite.grow();
        assert_eq!(appetite.bytes_max(), u64::MAX);
    }
}
