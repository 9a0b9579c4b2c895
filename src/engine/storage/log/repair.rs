//! Writes the records that repair a damaged replica, and adds the repaired replica to the running log.
//!
//! If recovery finds that a group's replica has lost records, it does not add that group to the log. The ordinary
//! append methods therefore cannot be used for it. The methods here append its missing records without updating the
//! in-memory index. Once the replica is complete, `adopt_group` adds it.
//!
//! The log writes records in *batches*, and stores the batches in *segments* (files).

use crate::storage::contents::GroupContents;
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::names::SegmentName;
use crate::storage::format::payload;
use crate::storage::format::record::{RecordKind, RecordView};
use crate::storage::log::Log;
use crate::storage::log::append::MetaRecord;
use crate::storage::options::Waiter;
use margay_raft::{EntryKind, HardState};
use margay_types::{GroupId, Index, Term};

/// The location at which `rewrite_entry` appended an entry.
#[derive(Clone, Copy, Debug)]
pub(in crate::storage) struct RewrittenEntry {
    pub(in crate::storage) segment: SegmentName,
    /// Offset of the batch in the segment.
    pub(in crate::storage) batch_offset: u32,
    /// Offset of the record in the batch.
    pub(in crate::storage) offset: u32,
    /// Sequence number of the batch.
    pub(in crate::storage) sequence: u64,
}

impl<D: Disk> Log<D> {
    /// Appends an exact copy of an entry that a damaged replica has lost.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    pub(in crate::storage) fn rewrite_entry(
        &mut self,
        record: &RecordView<'_>,
    ) -> Result<RewrittenEntry, StorageError> {
        let appended = self.open_for(record.bytes().len())?.append_encoded(record);
        let open = self.open.as_ref().expect("a record was just placed in it");
        let rewritten = RewrittenEntry {
            segment: open.segment,
            batch_offset: open.offset,
            offset: appended.offset,
            sequence: open.batch.sequence(),
        };
        if record.kind() == RecordKind::Entry(EntryKind::Configuration) {
            self.mark_has_cancellations();
        }
        self.hold_last_segment();
        Ok(rewritten)
    }

    /// Appends the hard state of a group, which does not need to have been added to this log.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    pub(in crate::storage) fn rewrite_hard_state(
        &mut self,
        group: GroupId,
        hard_state: HardState,
    ) -> Result<(), StorageError> {
        let meta = MetaRecord::new(RecordKind::HardState, group).at(hard_state.term, Index::ZERO);
        let payload = payload::encode_hard_state(&hard_state);
        self.append_meta(meta, &[&payload], Waiter::Nobody)?;
        self.hold_last_segment();
        Ok(())
    }

    /// Prevents the current segment from being freed, because a damaged replica needs the record that was just
    /// appended. The log's reference counts do not protect the records of a replica that has not been added.
    fn hold_last_segment(&mut self) {
        let segment = self.segments.back_mut().expect("a log writes to a segment");
        segment.live.is_held = true;
    }

    /// Records that an operator accepts the losses of a damaged replica. Appends two records: a truncation that removes
    /// the entries from index `from` on, and a record that makes recovery ignore the replica's earlier losses.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    pub(in crate::storage) fn accept_losses(
        &mut self,
        group: GroupId,
        from: Index,
    ) -> Result<(), StorageError> {
        for kind in [RecordKind::Truncation, RecordKind::Accepted] {
            let meta = MetaRecord::new(kind, group).at(Term::ZERO, from);
            self.append_meta(meta, &[], Waiter::Nobody)?;
            self.mark_has_cancellations();
        }
        Ok(())
    }

    /// Adds a repaired replica to the log. All its records must be durable.
    ///
    /// # Panics
    /// Panics if the log already has the replica's group.
    pub(in crate::storage) fn adopt_group(&mut self, contents: GroupContents) {
        let id = contents.group;
        self.add_group(contents);
        self.groups.expect_mut(id).disk_only_up_to = self.commit.durable();
        self.update_reservations();
        // An old segment may be freed only after a newer one repeats every group's term and vote in *head records*. The
        // existing head records omit this group. So mark them as incomplete, and write them again.
        for segment in &mut self.segments {
            segment.heads_complete_at = None;
        }
        self.next_head_group = Some(GroupId::SYSTEM);
    }
}
