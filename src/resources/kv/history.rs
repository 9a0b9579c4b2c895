//! Tracks the current revision of a `kv` store, and how far back its history can be read.
//!
//! ```text
//!   ── reclaimed ──┬── only for reads in progress ──┬── for all reads ──┐
//!                floor                          compacted            revision
//! ```
//!
//! A client reads the old values of a transaction, and the later pages of a range, after its request was accepted. A
//! compaction must not break these reads. So a compaction only moves `compacted`, and new requests for older revisions
//! are refused. The *floor*, below which history is freed, follows after a grace period, which is normally [`GRACE`].

use super::commands::Refused;
use super::keys::Position;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The normal grace period: the minimum time between a compaction and the freeing of the compacted history.
pub(super) const GRACE: Duration = Duration::from_secs(10);
/// The grace period when the nodes are full, or when history is about to fill the store. It is long enough for watchers
/// that are up to date. It ends before the leader's next `FreeRoom` command would restart it.
pub(super) const SHORT_GRACE: Duration = Duration::from_millis(1_500);

/// The three revisions in the diagram at the top of this file, and the pending move of the floor.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct History {
    revision: u64,
    compacted: u64,
    floor: u64,
    /// The revision to which the floor moves when the current grace period ends. `None` if no grace period is running.
    next_floor: Option<u64>,
}

impl Default for History {
    fn default() -> Self {
        Self {
            revision: 1,
            compacted: 0,
            floor: 0,
            next_floor: None,
        }
    }
}

impl History {
    pub(super) const fn revision(&self) -> u64 {
        self.revision
    }

    pub(super) const fn compacted(&self) -> u64 {
        self.compacted
    }

    pub(super) const fn floor(&self) -> u64 {
        self.floor
    }

    pub(super) const fn advance(&mut self) {
        self.revision += 1;
    }

    /// Checks that a new request may read at this revision.
    pub(super) const fn check_revision(&self, revision: u64) -> Result<(), Refused> {
        if revision > self.revision {
            Err(Refused::FutureRevision)
        } else if revision < self.compacted {
            Err(Refused::Compacted(self.compacted))
        } else {
            Ok(())
        }
    }

    /// Checks that a read in progress may continue at this position.
    pub(super) fn check_position(&self, position: Position) -> Result<(), Refused> {
        if position > Position::after(self.revision) {
            Err(Refused::FutureRevision)
        } else if position.revision < self.floor {
            Err(Refused::Compacted(self.compacted.max(self.floor)))
        } else {
            Ok(())
        }
    }

    pub(super) fn compact(&mut self, revision: u64) -> Result<(), Refused> {
        self.check_revision(revision)?;
        if revision == self.compacted {
            return Err(Refused::Compacted(revision));
        }
        self.compacted = revision;
        Ok(())
    }

    /// Compacts the whole history, and starts a new grace period in place of any that is running.
    ///
    /// The grace period is needed even if the floor is at the current revision already. [`Self::pass_floor`] may have
    /// moved the floor there before that revision's changes were made.
    pub(super) const fn compact_all(&mut self) {
        self.compacted = self.revision;
        self.next_floor = Some(self.compacted);
    }

    pub(super) const fn is_in_grace(&self) -> bool {
        self.next_floor.is_some()
    }

    /// Compacts the older half of the history, and returns the number of revisions that remain. `oldest_change` is the
    /// revision of the oldest stored change. Does nothing and returns `None` if the floor has not yet caught up with an
    /// earlier compaction.
    pub(super) fn compact_half(&mut self, oldest_change: u64) -> Option<u64> {
        (self.floor >= self.compacted).then(|| {
            let oldest = oldest_change.max(self.compacted);
            self.compacted = oldest + (self.revision - oldest).div_ceil(2);
            self.revision - self.compacted
        })
    }

    /// Starts a grace period if none is running and the floor is behind the last compaction. Returns whether a period
    /// was started.
    ///
    /// `is_floor_large` means that the changes of the floor's own revision take much space. A period then starts even
    /// if the floor is not behind.
    pub(super) const fn begin_grace(&mut self, is_floor_large: bool) -> bool {
        let is_due = self.next_floor.is_none() && (self.floor < self.compacted || is_floor_large);
        if is_due {
            self.next_floor = Some(self.compacted);
        }
        is_due
    }

    pub(super) fn end_grace(&mut self) {
        self.floor = self.floor.max(self.next_floor.take().unwrap_or_default());
    }

    /// Advances the floor by one, so that the changes of the floor's own revision can be freed too. The state after
    /// these changes can still be read.
    pub(super) fn pass_floor(&mut self) {
        self.floor = (self.floor + 1).min(self.revision + 1);
    }

    /// Adopts the revisions of a store that is imported from another system.
    pub(super) const fn import(&mut self, revision: u64, compacted: u64) {
        (self.revision, self.compacted, self.floor) = (revision, compacted, compacted);
    }

    /// Jumps to a revision that no client can have seen, and discards the history without a grace period. Reads in
    /// progress cannot continue.
    pub(super) fn jump_to(&mut self, revision: u64) {
        self.revision = revision.max(self.revision + 1);
        self.compacted = self.revision;
        self.floor = self.revision;
    }
}
