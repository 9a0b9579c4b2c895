//! Repairs a replica that lacks entries, with those of other members, while the log runs.
//!
//! ```text
//!   hole ──> others ──> entries ──store──> durable ──heal──> verdict of the next start: whole ──> the log takes it up
//! ```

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
use crate::storage::recovery::restarting::group::contents_of;
use margay_raft::Standing;
use margay_types::Index;

impl LogDamage {
    /// Writes a missing entry again. It counts once the returned batch is durable.
    ///
    /// # Errors
    /// If the log has failed, or there is no room. Call [`Log::make_room`] first.
    pub fn store_entry<D: Disk>(
        &mut self,
        log: &mut Log<D>,
        record: &RecordView<'_>,
    ) -> Result<Sequence, StorageError> {
        let rewritten = log.rewrite_entry(record)?;
        let Some(found) = FoundRecord::of(record, rewritten.offset) else {
            // An entry of a later version. It fills no hole, so the replica stays as it is.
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
        self.fill(origin, found, address);
        Ok(Sequence(rewritten.sequence))
    }

    /// Reads entries that this replica has and another one lacks: from `first` on, up to `last` or to the next hole
    /// here. `None` if its log is not known to be the same up to there.
    ///
    /// The future returns the same errors as [`Log::load`].
    pub fn load_for_peer<D: Disk>(
        &self,
        log: &Log<D>,
        hole: Hole,
        bytes_max: usize,
    ) -> Option<impl Future<Output = Result<LoadedEntries, StorageError>> + use<D>> {
        let wanted: (_, Index, Index) = (self.group, hole.first, hole.last.index);
        let mut items = self.items_from(hole.first);
        self.knows(hole.last)
            .then(|| log.load_items(wanted, &mut items, bytes_max))
    }

    /// Judges the replica again, as the next start would. If it is whole, the log takes it up. Everything that was
    /// stored must be durable.
    pub fn finish_repair<D: Disk>(self, log: &mut Log<D>) -> RecoveredGroup {
        let mut group = evaluate_group(self.group, self.merged, &self.unidentified);
        if let Some(contents) = contents_of(&mut group) {
            log.adopt_group(contents);
        }
        group
    }

    /// Takes the replica as it is, because an operator says so: what it may have promised is forgotten, and its log
    /// ends before the first missing entry. The log takes it up, unless its state or its identity is lost.
    ///
    /// # Errors
    /// As for [`Self::store_entry`].
    pub fn accept_losses<D: Disk>(
        mut self,
        log: &mut Log<D>,
    ) -> Result<RecoveredGroup, StorageError> {
        self.forget_losses();
        let (end, hard_state) = (self.intact_end().index, self.merged.hard_state);
        let group = self.finish_repair(log);
        if group.status == GroupStatus::Serves {
            log.rewrite_hard_state(group.group, hard_state)?;
            log.accept_losses(group.group, end.next())?;
        }
        Ok(group)
    }

    /// The replica must not vote again, whoever repairs it: an operator lets its group continue without it.
    ///
    /// # Errors
    /// As for [`Self::store_entry`].
    pub fn give_up_vote<D: Disk>(&mut self, log: &mut Log<D>) -> Result<(), StorageError> {
        self.merged.hard_state.standing = Standing::Split;
        log.rewrite_hard_state(self.group, self.merged.hard_state)
    }
}
