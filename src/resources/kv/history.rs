//! Tracks the current revision of a `kv` store, and how far back its history can be read. Two more revisions divide the
//! history:
//!
//! * From `compacted` on, new reads are allowed.
//! * From `floor` up to `compacted`, only reads that are already in progress may continue.
//! * Below `floor`, the history is freed.
//!
//! Some reads take several requests: a client fetches the later pages of a range, or the old values that its
//! transaction has replaced. A compaction must not break such reads. So it only moves `compacted`. The floor catches up
//! after a *grace period*, which is normally [`GRACE`].
//!
//! `advance_floor` can move the floor one past `compacted`. The state after the revision `compacted` can then still be
//! read, but the changes of that revision cannot.

use super::commands::Refused;
use super::keys::Position;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The normal grace period: the minimum time between a compaction and the freeing of the compacted history.
pub(super) const GRACE: Duration = Duration::from_secs(10);
/// The grace period when the nodes are short of disk space or memory, or when history is about to fill the store. It is
/// long enough for watchers that are up to date. It must be shorter than the interval between the `FreeRoom` commands
/// of a leader that is short of space, because each of those restarts the period.
pub(super) const SHORT_GRACE: Duration = Duration::from_millis(1_500);

/// The three revisions that the module documentation explains, and the pending move of the floor.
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

    pub(super) const fn advance_revision(&mut self) {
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
    /// A grace period starts even if the floor is already at the current revision. [`Self::advance_floor`] can move the
    /// floor to a revision before that revision exists, and its changes then still have to be freed.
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

    /// Starts a grace period if none is running and `floor` is below `compacted`. Returns whether a period was started.
    ///
    /// `is_floor_large` means that the changes made at the revision `floor` take much space. A period then starts even
    /// if `floor` is not below `compacted`, so that those changes can be freed.
    pub(super) const fn begin_grace(&mut self, is_floor_large: bool) -> bool {
        let should_start =
            self.next_floor.is_none() && (self.floor < self.compacted || is_floor_large);
        if should_start {
            self.next_floor = Some(self.compacted);
        }
        should_start
    }

    pub(super) fn end_grace(&mut self) {
        self.floor = self.floor.max(self.next_floor.take().unwrap_or_default());
    }

    /// Advances the floor by one, so that the changes made at the old floor's revision can be freed too. The state that
    /// resulted from them can still be read. The floor may end up one above the current revision.
    pub(super) fn advance_floor(&mut self) {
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
