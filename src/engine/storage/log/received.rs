//! Appends the entries that a follower receives from its leader, without re-encoding them.
//!
//! These entries usually arrive in long *runs*. A run consists of consecutive `CommandPlain` entries of one group and
//! term. For speed, the in-memory index is not updated for each entry of a run. One update covers as many entries as
//! fit into the open batch (the next disk write).

use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::record::{RecordKind, RecordView};
use crate::storage::log::Log;
use crate::storage::options::Sequence;
use margay_raft::{EntryKind, WriteId};

impl<D: Disk> Log<D> {
    /// Appends entries that were received from the leader. This is equivalent to calling [`Self::append_received`] for
    /// each record, but faster.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    pub fn append_all_received(
        &mut self,
        records: &[RecordView<'_>],
        write: WriteId,
    ) -> Result<(), StorageError> {
        for mut run in records.chunk_by(continues_run) {
            while let Some((first, others)) = run.split_first() {
                self.append_received(first, write)?;
                if others.is_empty() {
                    break;
                }
                (_, run) = others.split_at(self.extend_run(others));
            }
        }
        Ok(())
    }

    /// Appends an entry that was received from the leader, byte for byte. Returns the sequence number of its batch.
    /// `write` is the id under which the log reports that the entry is durable.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    ///
    /// # Panics
    /// Panics if the record is not an entry, or does not directly follow the group's last entry.
    pub fn append_received(
        &mut self,
        record: &RecordView<'_>,
        write: WriteId,
    ) -> Result<Sequence, StorageError> {
        let is_entry = matches!(record.kind(), RecordKind::Entry(_));
        assert!(
            is_entry,
            "a record of kind {:?} was received as an entry",
            record.kind()
        );
        let appended = self.open_for(record.bytes().len())?.append_encoded(record);
        Ok(self.on_entry_appended(record.fields(), appended, write))
    }

    /// Appends as many of `entries` as fit into the open batch, and returns their number. The entries must continue the
    /// run of the last appended record.
    fn extend_run(&mut self, entries: &[RecordView<'_>]) -> usize {
        let open = self.open.as_mut().expect("the newest record is in it");
        let taken = open.batch.extend_run(entries);
        if let (Some(last), Some(run)) = (taken.last(), open.batch.runs().last()) {
            assert!(
                (run.group, run.last()) == (last.group(), last.index()),
                "{run:?} does not end with {:?}",
                last.fields()
            );
            let group = self.groups.expect_mut(last.group());
            group.last = last.position();
            group
                .tail
                .extend_newest(last.index(), open.offset + run.offset + run.bytes);
        }
        taken.len()
    }
}

/// Returns whether `next` continues the run of `previous`. Only plain commands qualify, because other entries may need
/// extra bookkeeping.
fn continues_run(previous: &RecordView<'_>, next: &RecordView<'_>) -> bool {
    let is_plain =
        |it: &RecordView<'_>| matches!(it.kind(), RecordKind::Entry(EntryKind::CommandPlain));
    is_plain(previous)
        && is_plain(next)
        && (previous.group(), previous.term(), previous.index().next())
            == (next.group(), next.term(), next.index())
}
