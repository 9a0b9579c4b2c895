//! Repairs a damaged replica that the log does not know yet: its missing entries are written again, and then the log
//! takes it up.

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

/// Where an entry was written again.
#[derive(Clone, Copy, Debug)]
pub(in crate::storage) struct RewrittenEntry {
    pub(in crate::storage) segment: SegmentName,
    /// Offset of the batch in the segment.
    pub(in crate::storage) batch_offset: u32,
    /// Offset of the record in the batch.
    pub(in crate::storage) offset: u32,
    pub(in crate::storage) sequence: u64,
}

impl<D: Disk> Log<D> {
    /// Appends an entry of a group that this log does not know, byte for byte.
    ///
    /// # Errors
    /// As for [`Self::append_entry`].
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
            self.note_cancellation();
        }
        self.hold_last_segment();
        Ok(rewritten)
    }

    /// Appends the term and the standing of a group that this log may not know.
    ///
    /// # Errors
    /// As for [`Self::append_entry`].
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

    /// A damaged group needs what was just written, and the ledger does not know it.
    fn hold_last_segment(&mut self) {
        let segment = self.segments.back_mut().expect("a log writes to a segment");
        segment.live.is_held = true;
    }

    /// Appends two records: the group's log ends before `from`, and earlier losses count no more.
    ///
    /// # Errors
    /// As for [`Self::append_entry`].
    pub(in crate::storage) fn accept_losses(
        &mut self,
        group: GroupId,
        from: Index,
    ) -> Result<(), StorageError> {
        for kind in [RecordKind::Truncation, RecordKind::Accepted] {
            let meta = MetaRecord::new(kind, group).at(Term::ZERO, from);
            self.append_meta(meta, &[], Waiter::Nobody)?;
            self.note_cancellation();
        }
        Ok(())
    }

    /// Adds a replica that was repaired. All its records are durable.
    ///
    /// # Panics
    /// If the log already has its group.
    pub(in crate::storage) fn adopt_group(&mut self, contents: GroupContents) {
        let id = contents.group;
        self.add_group(contents);
        self.groups.expect_mut(id).disk_only_up_to = self.commit.durable();
        self.update_reservations();
        // No segment has a head record of it yet, and its term and vote may be in the oldest one.
        for segment in &mut self.segments {
            segment.heads_complete = None;
        }
        self.heads_from = Some(GroupId::SYSTEM);
    }
}
