//! Appends entries, hard states and other records to a log, and creates and removes the log's Raft groups.
//!
//! New records collect in memory, in the *open batch*, until they go to disk together. Batches are numbered by their
//! *sequence*, and are stored in log files called *segments*.
//!
//! Appending an entry costs one copy, one checksum and the update of a few numbers. An in-memory *index* locates the
//! entries. It grows by one item for a group's consecutive entries of one term in one batch, not by one item per entry.
//!
//! A group's Raft protocol logic (its *core*) asks the log to store records. Each such request is called a *write*, has
//! a `WriteId`, and may consist of several records. The log reports the id once the write's last record is durable. If
//! several writes of a group end in the same batch, only the latest is reported.

use crate::storage::batches::open_batch::{AppendedRecord, NO_RUN};
use crate::storage::contents::{GroupContents, RecordAddress, ReplicaIdentity, StoredCheckpoint};
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::payload;
use crate::storage::format::payload::{CreatedRecord, ReleaseMark};
use crate::storage::format::record;
use crate::storage::format::record::{RecordFields, RecordKind};
use crate::storage::log::Log;
use crate::storage::memory::index::{IndexItem, TailIndex};
use crate::storage::memory::kept_addresses::{EntryId, KeptAddresses};
use crate::storage::memory::ledger::UseKind;
use crate::storage::options::{Sequence, Waiter};
use margay_raft::{EntryKind, HardState, Position, WriteId};
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, LogTime, Term};

/// An entry that this replica creates as leader.
#[derive(Clone, Copy, Debug)]
pub struct NewEntry<'a> {
    /// The group to which the entry belongs.
    pub group: GroupId,
    /// Term and index of the entry.
    pub position: Position,
    /// The kind of the entry, such as a command or a configuration.
    pub kind: EntryKind,
    /// The log time (the group's replicated clock) at this entry.
    pub log_time: LogTime,
    /// The payload in pieces. Each piece is copied once.
    pub payload: &'a [&'a [u8]],
}

impl<D: Disk> Log<D> {
    /// Appends an entry that this replica created, and returns the sequence of its batch. The payload is copied once.
    ///
    /// # Errors
    /// Fails if the log has already failed, or has no memory or segment left for the record; see [`StorageError`].
    ///
    /// # Panics
    /// Panics if the entry does not directly follow the group's last entry, or has a lower term than that entry.
    pub fn append_entry(
        &mut self,
        entry: &NewEntry<'_>,
        write: WriteId,
    ) -> Result<Sequence, StorageError> {
        let fields = RecordFields {
            kind: RecordKind::Entry(entry.kind),
            group: entry.group,
            term: entry.position.term,
            index: entry.position.index,
            time: entry.log_time.number(),
        };
        let payload: usize = entry.payload.iter().map(|piece| piece.len()).sum();
        let appended = self
            .open_for(record::record_bytes(payload))?
            .append_pieces(&fields, entry.payload);
        Ok(self.on_entry_appended(&fields, appended, write))
    }

    /// Appends the group's hard state, which includes its term and vote. Returns the sequence of the record's batch.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    ///
    /// # Panics
    /// Panics if the term is lower than the group's stored term.
    pub fn save_hard_state(
        &mut self,
        group: GroupId,
        hard_state: HardState,
        write: WriteId,
    ) -> Result<Sequence, StorageError> {
        let state = self.groups.expect_mut(group);
        assert!(
            state.hard_state.term <= hard_state.term,
            "term {} of group {group} after {}",
            hard_state.term,
            state.hard_state.term
        );
        state.hard_state = hard_state;
        let meta = MetaRecord::new(RecordKind::HardState, group).at(hard_state.term, Index::ZERO);
        let payload = payload::encode_hard_state(&hard_state);
        let address = self.append_meta(meta, &[&payload], Waiter::Core(write))?;
        Ok(Sequence(address.sequence))
    }

    /// Appends a replica's *recollections*: the terms and acknowledgements of the other members, as the replica
    /// remembers them. They replace the group's previous recollections. The log repeats the newest ones in every
    /// segment.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    pub fn save_recollections(
        &mut self,
        group: GroupId,
        recollections: Vec<u8>,
    ) -> Result<Sequence, StorageError> {
        let meta = MetaRecord::new(RecordKind::Recollections, group);
        let address = self.append_meta(meta, &[&recollections], Waiter::Nobody)?;
        self.recollection_bytes_max = self.recollection_bytes_max.max(recollections.len());
        self.groups.expect_mut(group).recollections = recollections;
        Ok(Sequence(address.sequence))
    }

    /// Appends a record that removes the group's entries from index `from` on.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    ///
    /// # Panics
    /// Panics if the group's checkpoint includes `from`, or if `from` is more than one past the last entry.
    pub fn truncate(
        &mut self,
        group: GroupId,
        from: Index,
        write: WriteId,
    ) -> Result<Sequence, StorageError> {
        let state = self.groups.expect(group);
        let checkpoint = state.checkpoint_index();
        assert!(
            checkpoint < from && from <= state.last.index.next(),
            "a truncation from {from} of group {group}, which ends at {:?}, with a checkpoint at {checkpoint}",
            state.last
        );
        let meta = MetaRecord::new(RecordKind::Truncation, group).at(Term::ZERO, from);
        let address = self.append_meta(meta, &[], Waiter::Core(write))?;
        self.mark_has_cancellations();
        let removed = self.groups.expect_mut(group).truncate(from);
        self.retire_entries(address.sequence, removed);
        Ok(Sequence(address.sequence))
    }

    /// Appends a record of release marks. Each mark names a part of an old entry that the state machine no longer
    /// needs, and the later entry that made this part unnecessary. The server does not call this function.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    pub fn write_marks(
        &mut self,
        group: GroupId,
        marks: &[ReleaseMark],
    ) -> Result<Sequence, StorageError> {
        let released_by_max = marks
            .iter()
            .map(|mark| mark.released_by)
            .max()
            .unwrap_or(Index::ZERO);
        let meta = MetaRecord::new(RecordKind::Marks, group).at(Term::ZERO, released_by_max);
        let payload = payload::encode_marks(marks);
        let address = self.append_meta(meta, &[&payload], Waiter::Nobody)?;
        self.mark_has_cancellations();
        Ok(Sequence(address.sequence))
    }

    /// Creates a replica by appending its `created` record, and returns the sequence of the record's batch. The replica
    /// may send its first message once that batch is durable.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    ///
    /// # Panics
    /// Panics in each of these cases:
    /// * The log already has this group.
    /// * The log already has [`Self::groups_max`] groups.
    /// * `group` is `GroupId::LOG`, which is reserved for the log's own records.
    pub fn create_group(
        &mut self,
        group: GroupId,
        created: &CreatedRecord,
    ) -> Result<Sequence, StorageError> {
        assert!(group < GroupId::LOG, "group {group} is the log itself");
        assert!(
            self.groups.len() < self.groups_max(),
            "{} groups are here",
            self.groups.len()
        );
        let meta = MetaRecord::new(RecordKind::Created, group)
            .at(Term::new(created.recovery_number), Index::ZERO);
        let address = self.append_meta(meta, &[&created.encode()], Waiter::Nobody)?;
        let identity = ReplicaIdentity {
            incarnation: created.incarnation,
            replica: created.replica,
            recovery_number: created.recovery_number,
        };
        self.add_group(GroupContents {
            group,
            identity,
            hard_state: HardState::default(),
            recollections: Vec::new(),
            last: Position::ZERO,
            floor: Position::ZERO,
            configurations: vec![Index::ZERO],
            checkpoint: StoredCheckpoint {
                pointer: None,
                address,
                chunks: Vec::new(),
            },
            tail: TailIndex::default(),
            kept: KeptAddresses::default(),
        });
        self.update_reservations();
        Ok(Sequence(address.sequence))
    }

    /// Replaces the group's existing replica, which may be damaged, with a new replica. The removal and the creation go
    /// into the same batch, so exactly one of the two replicas exists after a crash.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    ///
    /// # Panics
    /// Panics if the log already has [`Self::groups_max`] groups, and `group` is not among them.
    pub fn replace_group(
        &mut self,
        group: GroupId,
        created: &CreatedRecord,
    ) -> Result<Sequence, StorageError> {
        let created_bytes = record::record_bytes(created.encode().len());
        self.open_for_two(record::record_bytes(0), created_bytes)?;
        let removed = self.remove_group(group)?;
        let created = self.create_group(group, created)?;
        assert!(
            removed == created,
            "the old replica of group {group} ends in {removed:?}, and the new one begins in {created:?}"
        );
        Ok(created)
    }

    /// Records that an operator has forced the group to continue without its quorum. `number` is the group's new
    /// *recovery number*. Clients notice the forced recovery by the change of this number.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    pub fn record_forced_recovery(
        &mut self,
        group: GroupId,
        number: u32,
    ) -> Result<(), StorageError> {
        let meta = MetaRecord::new(RecordKind::Recovered, group).at(Term::new(number), Index::ZERO);
        self.append_meta(meta, &[], Waiter::Nobody)?;
        self.mark_has_cancellations();
        self.groups.expect_mut(group).set_recovery_number(number);
        Ok(())
    }

    /// Removes a replica permanently, and returns the sequence of the batch that records the removal. The replica's
    /// records can be freed once a later durable batch has confirmed that this batch is durable.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Self::append_entry`].
    pub fn remove_group(&mut self, group: GroupId) -> Result<Sequence, StorageError> {
        let meta = MetaRecord::new(RecordKind::GroupRemoved, group);
        let address = self.append_meta(meta, &[], Waiter::Nobody)?;
        self.mark_has_cancellations();
        self.ledger.forget_checkpoints(group);
        self.kept
            .remove_group(group, address.sequence, &mut self.ledger);
        if let Some(mut removed) = self.groups.remove(group) {
            self.checkpoint_bytes -= removed.bytes_of_checkpoints();
            let checkpoints = removed.checkpoint_segments();
            self.ledger
                .retire(address.sequence, UseKind::Checkpoint, checkpoints);
            let entries = removed.tail.truncate(Index::ZERO);
            self.retire_entries(address.sequence, entries);
            self.update_reservations();
        }
        Ok(Sequence(address.sequence))
    }

    /// Notes that the current segment contains a record that cancels older records, such as a truncation. The segment
    /// may then be freed only after all older segments. Otherwise recovery would bring the cancelled records back.
    pub(super) fn mark_has_cancellations(&mut self) {
        let segment = self.segments.back_mut().expect("a log writes to a segment");
        segment.live.has_cancellations = true;
    }

    /// Appends a record that is not an entry, and returns its address. `waiter` says whether to report when the record
    /// is durable.
    pub(super) fn append_meta(
        &mut self,
        meta: MetaRecord,
        pieces: &[&[u8]],
        waiter: Waiter,
    ) -> Result<RecordAddress, StorageError> {
        let payload: usize = pieces.iter().map(|piece| piece.len()).sum();
        let batch = self.open_for(record::record_bytes(payload))?;
        let fields = meta.fields(batch.sequence());
        let appended = batch.append_pieces(&fields, pieces);
        match waiter {
            Waiter::Core(write) => self.note_write(meta.group, write),
            Waiter::Nobody => {}
        }
        Ok(self.address_of(appended))
    }

    /// Returns the address that a record of the open batch will have in its segment.
    fn address_of(&self, appended: AppendedRecord) -> RecordAddress {
        let open = self.open.as_ref().expect("a record was just placed in it");
        RecordAddress {
            segment: open.segment.number,
            offset: open.offset + appended.offset,
            length: appended.bytes,
            sequence: open.batch.sequence(),
        }
    }

    /// Does the bookkeeping for an entry that was just added to the open batch: updates the group's last position, and
    /// adds the entry to the in-memory index. The group's newest index item is normally extended if it has the same
    /// batch and term.
    #[inline(always)]
    pub(super) fn on_entry_appended(
        &mut self,
        fields: &RecordFields,
        appended: AppendedRecord,
        write: WriteId,
    ) -> Sequence {
        let address = self.address_of(appended);
        let group = self.groups.expect_mut(fields.group);
        assert!(
            fields.index == group.last.index.next() && fields.term >= group.last.term,
            "entry {}@{} of group {} behind {:?}",
            fields.index,
            fields.term,
            fields.group,
            group.last
        );
        group.last = Position {
            term: fields.term,
            index: fields.index,
        };
        let last_run = std::mem::replace(&mut group.last_run, appended.run);
        let can_extend = |item: &IndexItem| {
            last_run != NO_RUN && item.sequence == address.sequence && item.term == fields.term
        };
        if group.tail.newest().is_some_and(|item| can_extend(&item)) {
            group
                .tail
                .extend_newest(fields.index, address.offset + address.length);
            if last_run != appended.run {
                let open = self.open.as_mut().expect("the entry is in it");
                open.batch.link_runs(last_run, appended.run);
            }
        } else {
            let is_first = group.tail.push(&IndexItem {
                first: fields.index,
                last: fields.index,
                term: fields.term,
                sequence: address.sequence,
                segment: address.segment,
                offset: address.offset,
                length: address.length,
                first_run: appended.run,
            });
            self.index_items += 1;
            if is_first {
                self.ledger.add_uses(UseKind::Entries, [address.segment]);
            }
        }
        if fields.kind != RecordKind::Entry(EntryKind::CommandPlain) {
            self.on_non_plain_entry(fields, address);
        }
        self.note_write(fields.group, write);
        Sequence(address.sequence)
    }

    /// Does the extra bookkeeping for configurations, and for commands that the state machine may keep as part of its
    /// state. Both can be needed even after a checkpoint. Does nothing for other entries.
    #[cold]
    #[inline(never)]
    fn on_non_plain_entry(&mut self, fields: &RecordFields, address: RecordAddress) {
        if fields.kind == RecordKind::Entry(EntryKind::Configuration) {
            let group = self.groups.expect_mut(fields.group);
            group.configurations.push(fields.index);
            self.mark_has_cancellations();
        } else if fields.kind == RecordKind::Entry(EntryKind::CommandKeeping) {
            let open = self.open.as_ref().expect("the entry is in it");
            let bytes = open
                .batch
                .lend(address.offset - open.offset, address.length);
            let record = record::trusted_records(&bytes)
                .next()
                .expect("it was just placed");
            self.register_kept_entry(fields.group, EntryId::of(&record), address);
        }
    }

    /// Puts `write` on the open batch's `to_report` list, so that it is reported when the batch is durable. The list
    /// has one element per group, and the group's `write_slot` is the position of that element.
    ///
    /// A write can span two batches, and must be reported only with the second. So it is removed from the list of the
    /// first batch. The first batch is still in memory, because no batch is submitted between the records of one write.
    ///
    /// The removal uses `swap_remove`, which may move another group's element and make that group's `write_slot` stale.
    /// The stale slot does no harm. It would be needed only if that group's write also continued in the next batch, and
    /// at most one write does.
    #[inline(always)]
    fn note_write(&mut self, id: GroupId, write: WriteId) {
        let open = self.open.as_mut().expect("the write is in it");
        let group = self.groups.expect_mut(id);
        let (sequence, at) = (group.write_sequence, group.write_slot as usize);
        if sequence == open.batch.sequence() {
            let waiting_write = open.to_report.get_mut(at).expect("noted in this batch");
            assert!(
                waiting_write.1 <= write,
                "write {write:?} of group {id} after {:?}",
                waiting_write.1
            );
            waiting_write.1 = write;
        } else {
            group.write_sequence = open.batch.sequence();
            group.write_slot = u32::try_from(open.to_report.len()).expect("a batch has few groups");
            open.to_report.push((id, write));
            if mutant::is(Mutant::SpanningWriteEarly) {
                return;
            }
            let earlier = self.full.back_mut();
            let earlier = earlier.filter(|earlier| earlier.batch.sequence() == sequence);
            if let Some(earlier) = earlier
                && earlier.to_report.get(at) == Some(&(id, write))
            {
                earlier.to_report.swap_remove(at);
            }
        }
    }
}

/// The header fields of a record that is not an entry, except for `time`. `Self::fields` adds the time.
#[derive(Clone, Copy, Debug)]
pub(super) struct MetaRecord {
    kind: RecordKind,
    group: GroupId,
    term: Term,
    index: Index,
}

impl MetaRecord {
    /// Creates the fields with a term and an index of 0.
    pub(super) fn new(kind: RecordKind, group: GroupId) -> Self {
        Self {
            kind,
            group,
            term: Term::ZERO,
            index: Index::ZERO,
        }
    }

    /// Sets the header's term and index. Their meaning depends on the kind of the record.
    pub(super) fn at(self, term: Term, index: Index) -> Self {
        Self {
            term,
            index,
            ..self
        }
    }

    /// Returns the complete header fields for a record in the batch `sequence`. The sequence is stored as the `time`.
    pub(super) fn fields(self, sequence: u64) -> RecordFields {
        let Self {
            kind,
            group,
            term,
            index,
        } = self;
        RecordFields {
            kind,
            group,
            term,
            index,
            time: sequence,
        }
    }
}
