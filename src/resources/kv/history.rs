//! The revision of a store, and how far back it can be read.
//!
//! ```text
//!   ── reclaimed ──┬── for reads under way ──┬── for all ──┐
//!                floor                   compacted      revision
//! ```
//!
//! A transaction's old values and the later pages of a range are read after their request was accepted. A compaction
//! must not break that, so the floor follows it only after [`GRACE`].

use super::commands::Refused;
use super::keys::Position;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The least time between a compaction and the loss of its history.
pub(super) const GRACE: Duration = Duration::from_secs(10);
/// The same when the nodes are full, or history is about to fill the store. It is enough for watchers that are current,
/// and ends before the leader's next cleanup would begin it anew.
pub(super) const SHORT_GRACE: Duration = Duration::from_millis(1_500);

/// The three revisions of the picture.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct History {
    revision: u64,
    compacted: u64,
    floor: u64,
    /// Where the floor goes when the present grace ends.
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

    /// Whether a new request may read at this revision.
    pub(super) const fn check_revision(&self, revision: u64) -> Result<(), Refused> {
        if revision > self.revision {
            Err(Refused::FutureRevision)
        } else if revision < self.compacted {
            Err(Refused::Compacted(self.compacted))
        } else {
            Ok(())
        }
    }

    /// Whether a read that is under way may go on here.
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

    /// Gives up all history, and begins a grace in the place of any that runs. The floor may stay where it is, and yet
    /// have changes that came after [`Self::pass_floor`].
    pub(super) const fn compact_all(&mut self) {
        self.compacted = self.revision;
        self.next_floor = Some(self.compacted);
    }

    pub(super) const fn is_in_grace(&self) -> bool {
        self.next_floor.is_some()
    }

    /// Gives up the older half of the history, unless an earlier compaction has yet to take effect. Returns how many
    /// revisions it has kept.
    pub(super) fn compact_half(&mut self, oldest_change: u64) -> Option<u64> {
        (self.floor >= self.compacted).then(|| {
            let oldest = oldest_change.max(self.compacted);
            self.compacted = oldest + (self.revision - oldest).div_ceil(2);
            self.revision - self.compacted
        })
    }

    /// Begins a grace if one is needed and none runs. Returns whether it did.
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

    /// Gives up the changes of the floor's own revision, too. The state after them can still be read.
    pub(super) fn pass_floor(&mut self) {
        self.floor = (self.floor + 1).min(self.revision + 1);
    }

    /// Takes the revisions of another system's store.
    pub(super) const fn import(&mut self, revision: u64, compacted: u64) {
        (self.revision, self.compacted, self.floor) = (revision, compacted, compacted);
    }

    /// Goes on from a revision that no client can have seen. No read that is under way may continue.
    pub(super) fn bump(&mut self, revision: u64) {
        self.revision = revision.max(self.revision + 1);
        self.compacted = self.revision;
        self.floor = self.revision;
    }
}
