//! Limits how much a leader sends to a member that has recently accepted no entries.
//!
//! A member cannot accept entries while its disk is full, or while a stalled disk has filled up its memory. It may
//! still find space for a few entries now and then. Returning to the full rate each time would waste network and disk
//! bandwidth that other members need.
//!
//! The limit drops to one entry when the member accepts none of the entries in a probe (a single append request that
//! tests the member's log). It then grows in steps as the member acknowledges new entries: to 4 KiB, 8 KiB, 16 KiB and
//! so on, until it is lifted.

/// The base of the limit. After `n` steps, the limit is `STEP_BYTES << n`, so the first step leads to 4 KiB.
const STEP_BYTES: u64 = 2 << 10;
/// The number of steps after which the limit is lifted. By then, the limit is far larger than the default flow control
/// window.
/// Tests: `the_limit_grows_from_one_entry_to_unlimited`,
/// `a_member_that_takes_single_entries_is_sent_little_more_than_it_takes`.
const STEPS: u8 = 16;

/// The send limit for one member, stored as the number of steps that it has grown, up to [`STEPS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SendLimit(u8);

impl SendLimit {
    /// No limit: the member accepts everything, as far as the leader knows.
    pub(crate) const UNLIMITED: Self = Self(STEPS);
    /// The lowest limit, for a member that accepted none of the entries that it was last sent.
    pub(crate) const ONE_ENTRY: Self = Self(0);

    /// Returns the limit in bytes. No further request is sent while this many bytes are in flight. It also limits the
    /// size of each request, although a single entry may exceed it.
    pub(crate) fn bytes_max(self) -> u64 {
        match self.0 {
            0 => 1,
            STEPS => u64::MAX,
            steps => STEP_BYTES << steps,
        }
    }

    /// Raises the limit by one step, because the member has accepted entries.
    pub(crate) fn grow(&mut self) {
        self.0 = STEPS.min(self.0 + 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_grows_from_one_entry_to_unlimited() {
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
