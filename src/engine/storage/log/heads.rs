//! Writes *head records*. A head record repeats one group's term, vote and last log position. Whenever the log begins a
//! new segment (log file), it starts writing one for every group.
//!
//! A group's term and vote may stay the same for a long time. Without head records, the old segment that stores them
//! could not be freed.
//!
//! A limited number of head records is added to each batch (disk write), until every group has one in the current
//! segment. An idle log writes extra batches for this purpose. A group that is created after that needs no head record
//! until the next segment.
//!
//! A replica's *recollections* are what it remembers of the other members. If it has any, they are repeated too, in a
//! record before its head record.

use crate::limits;
use crate::storage::device::disk::Disk;
use crate::storage::format::payload;
use crate::storage::format::record;
use crate::storage::format::record::RecordKind;
use crate::storage::log::Log;
use crate::storage::log::append::MetaRecord;
use margay_types::GroupId;

impl<D: Disk> Log<D> {
    /// Adds a limited number of head records to the open batch (the batch that accepts new records). Does nothing if
    /// every group already has one in the current segment. Leaves `reserved_bytes` of the batch free for the record
    /// that the caller is about to append.
    ///
    /// Called when a batch is opened for a record, and again just before an open batch is submitted. The second call
    /// alone would not be enough, because under load the batch is full by then.
    pub(super) fn add_heads(&mut self, reserved_bytes: usize) {
        let head_bytes = record::record_bytes(payload::HEAD_BYTES);
        for _ in 0..self.heads_per_batch() {
            let Some(from) = self.next_head_group else {
                return;
            };
            let Some(open) = self.open.as_mut() else {
                return;
            };
            if self
                .segments
                .back()
                .is_none_or(|last| last.live.name != open.segment)
            {
                return;
            }
            let Some((id, group)) = self.groups.from(from).next() else {
                break;
            };
            let recollections = &group.recollections;
            if !recollections.is_empty() {
                let bytes = record::record_bytes(recollections.len());
                if !open.batch.has_space_for_head(bytes, reserved_bytes) {
                    return;
                }
                let meta = MetaRecord::new(RecordKind::Recollections, id);
                let fields = meta.fields(open.batch.sequence());
                open.batch.append(&fields, &[recollections]);
            }
            if !open.batch.has_space_for_head(head_bytes, reserved_bytes) {
                return;
            }
            let head = group.head();
            let meta =
                MetaRecord::new(RecordKind::Head, id).at(head.hard_state.term, head.last.index);
            let fields = meta.fields(open.batch.sequence());
            open.batch.append(&fields, &[&head.encode()]);
            self.next_head_group = Some(GroupId::new(id.number() + 1));
        }
        self.note_if_heads_complete();
    }

    /// Returns an upper bound on the bytes that head records and recollections add to the next batch.
    pub(super) fn heads_bytes_max(&self) -> usize {
        let head_count = self.next_head_group.map_or(0, |_| self.heads_per_batch());
        let recollections = match self.recollection_bytes_max {
            0 => 0,
            payload_bytes => record::record_bytes(payload_bytes),
        };
        let head_bytes = record::record_bytes(payload::HEAD_BYTES) + recollections;
        head_count.min(self.groups.len()) * head_bytes
    }

    /// Returns the maximum number of head records that one call of `add_heads` adds. It is chosen to reach all groups
    /// within about the first half of a segment, even if every batch has the maximum size.
    fn heads_per_batch(&self) -> usize {
        let batches = self.segment_bytes / self.options.batch_bytes_max as u64;
        let batches = usize::try_from(batches).unwrap_or(usize::MAX);
        let needed = self.groups.len() * 2 / batches.max(1);
        needed.max(limits::HEADS_PER_BATCH_MIN)
    }

    /// If every group has a head record in the current segment, marks the segment's head records as complete. The mark
    /// is the sequence number of the open batch, or of the next batch if none is open.
    pub(super) fn note_if_heads_complete(&mut self) {
        let Some(from) = self.next_head_group else {
            return;
        };
        if self.groups.from(from).next().is_some() {
            return;
        }
        self.next_head_group = None;
        let sequence = self
            .open
            .as_ref()
            .map_or(self.next_sequence, |open| open.batch.sequence());
        if let Some(last) = self.segments.back_mut() {
            last.heads_complete_at = Some(sequence);
        }
    }
}
