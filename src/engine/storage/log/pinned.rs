//! Checkpoints that stay readable after newer ones have replaced them, because a member or a backup is receiving them.

use crate::storage::contents::RecordAddress;
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::payload::CheckpointPointer;
use crate::storage::log::Log;
use crate::storage::memory::ledger::UseKind;
use margay_types::{GroupId, Index};

/// A checkpoint that is kept. It must be given back with [`Log::unpin_checkpoint`].
#[derive(Debug)]
#[must_use = "its segments stay in use until it is given back"]
pub struct PinnedCheckpoint {
    group: GroupId,
    /// Content of its pointer.
    pub pointer: CheckpointPointer,
    chunks: Vec<RecordAddress>,
}

impl<D: Disk> Log<D> {
    /// Keeps the group's newest checkpoint, if that is durable. `None` also while the `created` record is the
    /// checkpoint: then the log has all entries.
    pub fn pin_checkpoint(&mut self, group: GroupId) -> Option<PinnedCheckpoint> {
        if self.groups.expect(group).checkpoint.address.sequence > self.commit.durable() {
            return None;
        }
        self.pin_written_checkpoint(group)
    }

    /// The same, also if it is not durable yet. It must not be read before [`Log::pointer_sequence`] is.
    pub fn pin_written_checkpoint(&mut self, group: GroupId) -> Option<PinnedCheckpoint> {
        let checkpoint = &self.groups.expect(group).checkpoint;
        let pointer = checkpoint.pointer?;
        let chunks = checkpoint.chunks.clone();
        let segments = chunks.iter().map(|chunk| chunk.segment);
        self.ledger.add(UseKind::Checkpoint, segments);
        Some(PinnedCheckpoint {
            group,
            pointer,
            chunks,
        })
    }

    /// Nobody needs the checkpoint any more.
    pub fn unpin_checkpoint(&mut self, pinned: PinnedCheckpoint) {
        let segments = pinned.chunks.into_iter().map(|chunk| chunk.segment);
        self.ledger.drop(UseKind::Checkpoint, segments);
    }

    /// Reads one of its chunks.
    ///
    /// The future returns the same errors as [`Log::load_chunk`].
    pub fn load_pinned(
        &self,
        pinned: &PinnedCheckpoint,
        number: u32,
    ) -> impl Future<Output = Result<Vec<u8>, StorageError>> + use<D> {
        let address = pinned.chunks.get(number as usize).copied();
        let at = pinned.pointer.at.index;
        self.load_chunk_at((pinned.group, at), number, address)
    }

    /// The effect chain of the newest checkpoint, if that is at this index.
    #[must_use]
    pub fn checkpoint_effect_chain(&self, group: GroupId, at: Index) -> Option<[u8; 16]> {
        let pointer = self.groups.expect(group).checkpoint.pointer.as_ref();
        let pointer = pointer.filter(|pointer| pointer.at.index == at);
        pointer.map(|pointer| pointer.effect_chain)
    }

    /// Number of segments that the group's entries keep in use, if some of them are there only for members that lack
    /// them: its newest covered checkpoint replaces these. Otherwise zero.
    #[must_use]
    pub fn segments_for_members(&self, group: GroupId) -> usize {
        let state = self.groups.expect(group);
        let mut stretches = state.tail.stretches();
        let covered: Index = state.checkpoint_covered;
        if stretches.next().is_none_or(|oldest| oldest.last > covered) {
            return 0;
        }
        let (mut count, mut before) = (0, None);
        for stretch in state.tail.stretches() {
            count += usize::from(before != Some(stretch.segment));
            before = Some(stretch.segment);
        }
        count.max(self.segments_blocked_by(state.entry_segments()))
    }
}
