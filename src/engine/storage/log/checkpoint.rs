//! Stores checkpoints (snapshots of a group's state) in the log.
//!
//! A state can be large, so a replica writes it in *chunks*, at its own pace. It then writes one *pointer* record,
//! which completes the checkpoint. Until a replica has written a checkpoint, the record of its creation (`created`)
//! serves as the checkpoint at index 0.
//!
//! The log writes records in *batches*, each identified by a `Sequence`. A record is *covered* once a later durable
//! batch confirms that the record's batch is durable. A checkpoint stays on disk at least until the pointer of the
//! group's next checkpoint, or the removal of the replica, is covered.
//!
//! A replica can also receive a checkpoint, as in Raft's `InstallSnapshot`. Such a checkpoint is called *streamed*, and
//! installing it is a *refill*. It too is written as chunks and a pointer.

use crate::limits;
use crate::storage::batches::open_batch::NO_RUN;
use crate::storage::contents::StoredCheckpoint;
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::payload::{CheckpointPointer, ChunkHeader, TailAction};
use crate::storage::format::record::RecordKind;
use crate::storage::log::Log;
use crate::storage::log::append::MetaRecord;
use crate::storage::memory::group_log::NextCheckpoint;
use crate::storage::memory::ledger::UseKind;
use crate::storage::options::{Sequence, Waiter};
use margay_raft::WriteId;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, Term};

impl<D: Disk> Log<D> {
    /// Appends the next chunk of the group's checkpoint at index `at`, and returns the sequence of its batch. If the
    /// group has an unfinished checkpoint with another index or stream epoch, that checkpoint is discarded.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space. Call [`Log::make_space_using_reserve`] first.
    ///
    /// # Panics
    /// Panics if `header` does not have the next chunk number, or if `bytes` exceeds the maximum chunk size. Also
    /// panics if `at` is before the newest checkpoint while `header.stream_epoch` is 0.
    pub fn write_chunk(
        &mut self,
        group: GroupId,
        at: Index,
        header: ChunkHeader,
        bytes: &[u8],
    ) -> Result<Sequence, StorageError> {
        assert!(
            bytes.len() <= limits::CHECKPOINT_CHUNK_BYTES,
            "a chunk of {} bytes",
            bytes.len()
        );
        let newest = self.groups.expect(group).checkpoint_index();
        assert!(
            at >= newest || header.stream_epoch > 0,
            "a chunk for the checkpoint of group {group} at {at}, behind the one at {newest}"
        );
        let meta = MetaRecord::new(RecordKind::CheckpointChunk, group).at(Term::ZERO, at);
        let address = self.append_meta(meta, &[&header.encode(), bytes], Waiter::Nobody)?;
        self.spares
            .state()
            .borrow_mut()
            .trimmer
            .on_checkpoint_chunk(bytes.len());
        let state = self.groups.expect_mut(group);
        let is_same =
            |next: &NextCheckpoint| next.at == at && next.stream_epoch == header.stream_epoch;
        if !state.next_checkpoint.as_ref().is_some_and(is_same) {
            let next = NextCheckpoint {
                at,
                stream_epoch: header.stream_epoch,
                chunks: Vec::new(),
                bytes: 0,
            };
            if let Some(unfinished) = state.next_checkpoint.replace(next) {
                self.checkpoint_bytes -= unfinished.bytes;
                let chunks = unfinished.chunks.iter().map(|chunk| chunk.segment);
                self.ledger.remove_uses(UseKind::Checkpoint, chunks);
            }
        }
        let next = state
            .next_checkpoint
            .as_mut()
            .expect("there since just now");
        assert!(
            header.number as usize == next.chunks.len(),
            "chunk {} of group {group}, although {} is next",
            header.number,
            next.chunks.len()
        );
        next.chunks.push(address);
        next.bytes += u64::from(address.length);
        self.checkpoint_bytes += u64::from(address.length);
        self.ledger.add_uses(UseKind::Checkpoint, [address.segment]);
        Ok(Sequence(address.sequence))
    }

    /// Discards the group's unfinished checkpoint, so that its chunks no longer keep segments (log files) in use.
    pub fn discard_unfinished(&mut self, group: GroupId) {
        let unfinished = self.groups.expect_mut(group).next_checkpoint.take();
        self.checkpoint_bytes -= unfinished.as_ref().map_or(0, |next| next.bytes);
        let chunks = unfinished.iter().flat_map(|next| &next.chunks);
        let segments = chunks.map(|chunk| chunk.segment);
        self.ledger.remove_uses(UseKind::Checkpoint, segments);
    }

    /// Completes a checkpoint by appending its pointer. The checkpoint is valid once the pointer is durable. The
    /// entries up to the checkpoint may be freed once the pointer is covered. `configuration` is the index of the
    /// configuration entry in force at the checkpoint.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Log::write_chunk`].
    ///
    /// # Panics
    /// Panics if chunks are missing, or if the pointer does not match the group's log. For example, its index must lie
    /// between the previous checkpoint and the last entry, and `pointer.floor` must equal [`Log::floor`].
    pub fn write_pointer(
        &mut self,
        group: GroupId,
        pointer: &CheckpointPointer,
        configuration: Index,
    ) -> Result<Sequence, StorageError> {
        self.append_pointer(group, pointer, configuration, Waiter::Nobody)
    }

    /// Completes a streamed checkpoint by appending its pointer. The checkpoint replaces the group's entries up to its
    /// index, and `pointer.tail_action` says whether later entries stay. `Log::on_written` reports `write` when the
    /// pointer is durable.
    ///
    /// # Errors
    /// Fails if the log has failed or is out of space, like [`Log::write_chunk`].
    ///
    /// # Panics
    /// Panics if chunks are missing, or if `pointer` belongs to another replica.
    pub fn write_refill(
        &mut self,
        group: GroupId,
        pointer: &CheckpointPointer,
        configuration: Index,
        write: WriteId,
    ) -> Result<Sequence, StorageError> {
        let from = pointer.at.index.next();
        if pointer.tail_action == TailAction::Remove && self.last(group).index >= from {
            // The removal of the later entries needs a truncation record, although the pointer records it too. The
            // pointer alone is not enough, because recovery ignores a damaged pointer if a newer one exists.
            let meta = MetaRecord::new(RecordKind::Truncation, group).at(Term::ZERO, from);
            self.append_meta(meta, &[], Waiter::Nobody)?;
            self.mark_has_cancellations();
        }
        let pointer = CheckpointPointer {
            // A nonzero `install_sequence` marks the checkpoint as streamed. All replaced entries are in batches before
            // that sequence.
            install_sequence: self.next_sequence,
            ..*pointer
        };
        self.append_pointer(group, &pointer, configuration, Waiter::Core(write))
    }

    /// Returns the *stream epoch* of the group's replica: the number of streamed checkpoints that it has installed.
    /// Each checkpoint stores this number, because recovery orders checkpoints by stream epoch first, and then by
    /// index.
    #[must_use]
    pub fn stream_epoch(&self, group: GroupId) -> u64 {
        if mutant::is(Mutant::RefillUncounted) {
            return 0;
        }
        let pointer = self.groups.expect(group).checkpoint.pointer;
        pointer.map_or(0, |pointer| pointer.stream_epoch)
    }

    /// Appends a pointer, and makes its checkpoint the group's newest. `waiter` names the write, if any, to report when
    /// the pointer is durable.
    fn append_pointer(
        &mut self,
        group: GroupId,
        pointer: &CheckpointPointer,
        configuration: Index,
        waiter: Waiter,
    ) -> Result<Sequence, StorageError> {
        let state = self.groups.expect_mut(group);
        let bytes_before = state.bytes_of_checkpoints();
        let next = state.next_checkpoint.take();
        let is_for_pointer = |next: &NextCheckpoint| {
            next.at == pointer.at.index && next.stream_epoch == pointer.stream_epoch
        };
        let chunks = next
            .filter(is_for_pointer)
            .map(|next| next.chunks)
            .unwrap_or_default();
        assert!(
            chunks.len() == pointer.chunk_count as usize,
            "a pointer of group {group} to {} chunks, {} are written",
            pointer.chunk_count,
            chunks.len()
        );
        let newest = state.checkpoint_index();
        let is_in_range = newest <= pointer.at.index && pointer.at.index <= state.last.index;
        assert!(
            is_in_range || pointer.install_sequence > 0,
            "a pointer of group {group} to {}, behind one to {newest}, in a log that ends at {:?}",
            pointer.at.index,
            state.last
        );
        let held_term = state.tail.term(pointer.at.index);
        assert!(
            held_term.is_none_or(|term| term == pointer.at.term) || pointer.install_sequence > 0,
            "a pointer of group {group} to {:?}, an entry of term {held_term:?}",
            pointer.at
        );
        assert!(
            pointer.replica == state.identity.replica,
            "a pointer of replica {} of group {group}, which is {} here",
            pointer.replica,
            state.identity.replica
        );
        assert!(
            pointer.floor == state.floor || pointer.install_sequence > 0,
            "a pointer of group {group} tells of the floor {:?}, which is {:?}",
            pointer.floor,
            state.floor
        );
        let meta = MetaRecord::new(RecordKind::CheckpointPointer, group)
            .at(pointer.at.term, pointer.at.index);
        let address = self.append_meta(meta, &[&pointer.encode()], waiter)?;
        self.ledger.add_uses(UseKind::Checkpoint, [address.segment]);
        let state = self.groups.expect_mut(group);
        let stored = StoredCheckpoint {
            pointer: Some(*pointer),
            address,
            chunks,
        };
        state.checkpoint_bytes = stored.bytes();
        self.checkpoint_bytes = self.checkpoint_bytes - bytes_before + state.checkpoint_bytes;
        let previous = std::mem::replace(&mut state.checkpoint, stored);
        let chunks = previous.chunks.iter().map(|chunk| chunk.segment);
        let segments = chunks.chain([previous.address.segment]);
        self.ledger
            .retire(address.sequence, UseKind::Checkpoint, segments);
        self.ledger
            .queue_checkpoint(address.sequence, group, pointer.at.index);
        if pointer.install_sequence > 0 {
            self.drop_replaced_entries(group, pointer, configuration, address.sequence);
        }
        Ok(Sequence(address.sequence))
    }

    /// Removes from the in-memory index the entries that a streamed checkpoint replaces. `pointer.tail_action` says
    /// whether the entries after the checkpoint stay. `sequence` is the pointer's batch.
    fn drop_replaced_entries(
        &mut self,
        id: GroupId,
        pointer: &CheckpointPointer,
        configuration: Index,
        sequence: u64,
    ) {
        self.mark_has_cancellations();
        let group = self.groups.expect_mut(id);
        let at = pointer.at;
        let removed = match pointer.tail_action {
            TailAction::Keep => group.tail.release(at.index),
            TailAction::Remove => group.tail.truncate(Index::ZERO),
        };
        match pointer.tail_action {
            TailAction::Keep => group.configurations.retain(|index| *index > at.index),
            TailAction::Remove => group.configurations.clear(),
        }
        group.configurations.insert(0, configuration);
        group.last_run = NO_RUN;
        group.floor = at;
        group.last = group.tail.last().unwrap_or(at);
        self.retire_entries(sequence, removed);
    }

    /// Returns the sequence of the batch with the pointer of the group's newest checkpoint. If the group has no pointer
    /// yet, returns the sequence of the batch with its `created` record.
    #[must_use]
    pub fn pointer_sequence(&self, group: GroupId) -> Sequence {
        Sequence(self.groups.expect(group).checkpoint.address.sequence)
    }

    /// Returns the pointer of the group's newest checkpoint, which may not be durable yet. Returns `None` while the
    /// replica has only its `created` record.
    #[must_use]
    pub fn checkpoint(&self, group: GroupId) -> Option<&CheckpointPointer> {
        self.groups.expect(group).checkpoint.pointer.as_ref()
    }
}
