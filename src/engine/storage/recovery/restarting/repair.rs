//! Repairs a damaged replica with entries from other members of its Raft group, while the log is running.
//!
//! The log keeps no state for a damaged replica. That state is in a `LogDamage` instead. A repair has three steps:
//!
//! 1. The caller fetches the entries of each *hole* (a range of missing entries) from another member.
//! 2. It writes them with `store_entry`, and waits until they are durable.
//! 3. `finish_repair` checks the replica for damage again. If none is left, the log *adopts* the replica: it tracks it
//!    like any other from then on.
//!
//! If a repair is impossible, an operator can accept the losses, or let the group continue without this replica.

use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::record::RecordView;
use crate::storage::log::Log;
use crate::storage::log::load::LoadedEntries;
use crate::storage::options::Sequence;
use crate::storage::recovery::analysis::log_damage::{Hole, LogDamage};
use crate::storage::recovery::analysis::verdict::{GroupStatus, RecoveredGroup, evaluate_group};
use crate::storage::recovery::reading::fact::{FoundAddress, Origin};
use crate::storage::recovery::reading::runs::FoundRecord;
use crate::storage::recovery::restarting::group::take_contents;
use margay_raft::Standing;
use margay_types::Index;

impl LogDamage {
    /// Writes a missing entry to the log again. Returns the sequence number of the batch (disk write) that contains the
    /// entry. That batch must be durable before `finish_repair` is called.
    ///
    /// # Errors
    /// Fails if the log has failed, or is out of space. Call [`Log::make_space_for_repair`] first.
    pub fn store_entry<D: Disk>(
        &mut self,
        log: &mut Log<D>,
        record: &RecordView<'_>,
    ) -> Result<Sequence, StorageError> {
        let rewritten = log.rewrite_entry(record)?;
        let Some(found) = FoundRecord::of(record, rewritten.offset) else {
            // The entry cannot be decoded, so it must be from a later version of Margay. Its hole stays open.
            return Ok(Sequence(rewritten.sequence));
        };
        let origin = Origin {
            sequence: rewritten.sequence,
            offset: rewritten.offset,
        };
        let address = FoundAddress {
            segment: rewritten.segment,
            offset: rewritten.batch_offset + rewritten.offset,
            bytes: found.bytes,
            sequence: rewritten.sequence,
        };
        self.fill_entry(origin, found, address);
        Ok(Sequence(rewritten.sequence))
    }

    /// Reads entries of this damaged replica for another member, which lacks the entries in `hole`. The read covers
    /// `hole`, but stops early at an entry that is missing here too, and at the limits of [`Log::load`].
    ///
    /// Returns `None` if this replica's log is not known to contain `hole.last`. The future returns the same errors as
    /// [`Log::load`].
    pub fn load_for_peer<D: Disk>(
        &self,
        log: &Log<D>,
        hole: Hole,
        bytes_max: usize,
    ) -> Option<impl Future<Output = Result<LoadedEntries, StorageError>> + use<D>> {
        let wanted: (_, Index, Index) = (self.group, hole.first, hole.last.index);
        let mut items = self.items_from(hole.first);
        self.is_known_to_contain(hole.last)
            .then(|| log.load_items(wanted, &mut items, bytes_max))
    }

    /// Checks the replica for damage again, in the same way as recovery does at a start. If the replica is now intact,
    /// the log adopts it. All entries from `store_entry` must be durable before this is called.
    pub fn finish_repair<D: Disk>(self, log: &mut Log<D>) -> RecoveredGroup {
        let mut group = evaluate_group(self.group, self.merged, &self.unidentified);
        if let Some(contents) = take_contents(&mut group) {
            log.adopt_group(contents);
        }
        group
    }

    /// Accepts the replica's losses, on an operator's decision. The replica's log is truncated at the first missing
    /// entry. The replica may have forgotten votes and acknowledged entries, so it is also marked `Standing::Split`,
    /// which excludes it from quorums. The log then adopts the replica, unless the replica's checkpoint (snapshot) or
    /// identity is lost.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::store_entry`].
    pub fn accept_losses<D: Disk>(
        mut self,
        log: &mut Log<D>,
    ) -> Result<RecoveredGroup, StorageError> {
        self.forget_losses();
        let (last_intact, hard_state) = (self.intact_end().index, self.merged.hard_state);
        let group = self.finish_repair(log);
        if group.status == GroupStatus::Serves {
            log.rewrite_hard_state(group.group, hard_state)?;
            log.accept_losses(group.group, last_intact.next())?;
        }
        Ok(group)
    }

    /// Marks the replica `Standing::Split`, so that it counts towards no quorum even if it is repaired later. Called
    /// when an operator lets the group continue without this replica.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::store_entry`].
    pub fn give_up_vote<D: Disk>(&mut self, log: &mut Log<D>) -> Result<(), StorageError> {
        self.merged.hard_state.standing = Standing::Split;
        log.rewrite_hard_state(self.group, self.merged.hard_state)
    }
}
