//! Repairs a replica that lacks entries, with those of other members, while the log runs.
//!
//! ```text
//!   hole ──> others ──> entries ──store──> durable ──heal──> verdict of the next start: whole ──> the log takes it up
//! ```

use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::record::RecordView;
use crate::storage::log::Log;
use crate::storage::log::load::Loaded;
use crate::storage::options::Sequence;
use crate::storage::recovery::judging::verdict::{GroupStatus, RecoveredGroup, judge};
use crate::storage::recovery::judging::wound::{Hole, Wound};
use crate::storage::recovery::reading::fact::{Origin, Place};
use crate::storage::recovery::reading::runs::FoundRecord;
use crate::storage::recovery::restarting::group::contents_of;
use margay_raft::Standing;
use margay_types::Index;

impl Wound {
    /// Writes a missing entry again. It counts once the returned batch is durable.
    ///
    /// # Errors
    /// If the log has failed, or there is no room. Call [`Log::make_room`] first.
    pub fn store<D: Disk>(
        &mut self,
        log: &mut Log<D>,
        record: &RecordView<'_>,
    ) -> Result<Sequence, StorageError> {
        let again = log.append_again(record)?;
        let Some(found) = FoundRecord::of(record, again.offset) else {
            // An entry of a later version. It fills no hole, so the replica stays as it is.
            return Ok(Sequence(again.sequence));
        };
        let origin = Origin {
            sequence: again.sequence,
            offset: again.offset,
        };
        let place = Place {
            segment: again.segment,
            offset: again.batch + again.offset,
            bytes: found.bytes,
            sequence: again.sequence,
        };
        self.fill(origin, found, place);
        Ok(Sequence(again.sequence))
    }

    /// Reads entries that this replica has and another one lacks: from `first` on, up to `last` or to the next hole
    /// here. `None` if its log is not known to be the same up to there.
    ///
    /// The future returns the same errors as [`Log::load`].
    pub fn lend<D: Disk>(
        &self,
        log: &Log<D>,
        hole: Hole,
        bytes_max: usize,
    ) -> Option<impl Future<Output = Result<Loaded, StorageError>> + use<D>> {
        let wanted: (_, Index, Index) = (self.group, hole.first, hole.last.index);
        let mut items = self.from(hole.first);
        self.knows(hole.last)
            .then(|| log.load_items(wanted, &mut items, bytes_max))
    }

    /// Judges the replica again, as the next start would. If it is whole, the log takes it up. Everything that was
    /// stored must be durable.
    pub fn heal<D: Disk>(self, log: &mut Log<D>) -> RecoveredGroup {
        let mut group = judge(self.group, self.merged, &self.unnamed);
        if let Some(contents) = contents_of(&mut group) {
            log.take_up(contents);
        }
        group
    }

    /// Takes the replica as it is, because an operator says so: what it may have promised is forgotten, and its log
    /// ends before the first missing entry. The log takes it up, unless its state or its identity is lost.
    ///
    /// # Errors
    /// As for [`Self::store`].
    pub fn keep<D: Disk>(mut self, log: &mut Log<D>) -> Result<RecoveredGroup, StorageError> {
        self.forget_losses();
        let (end, hard_state) = (self.end().index, self.merged.hard_state);
        let group = self.heal(log);
        if group.status == GroupStatus::Serves {
            log.promise_again(group.group, hard_state)?;
            log.accept(group.group, end.next())?;
        }
        Ok(group)
    }

    /// The replica must not vote again, whoever repairs it: an operator lets its group continue without it.
    ///
    /// # Errors
    /// As for [`Self::store`].
    pub fn stand_aside<D: Disk>(&mut self, log: &mut Log<D>) -> Result<(), StorageError> {
        self.merged.hard_state.standing = Standing::Split;
        log.promise_again(self.group, self.merged.hard_state)
    }
}
