//! Keeps checkpoints readable while they are being sent to a member or a backup. Two unrelated queries are here too.
//! One returns the hash with which replicas detect divergence. The other estimates the space that the log retains for
//! lagging members.
//!
//! A checkpoint is stored as *chunks* in segments (log files). If a newer checkpoint replaced it during a transfer,
//! those segments could be freed. *Pinning* the checkpoint keeps them in use.

use crate::storage::contents::RecordAddress;
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::payload::CheckpointPointer;
use crate::storage::log::Log;
use crate::storage::memory::ledger::UseKind;
use margay_types::{GroupId, Index};

/// A checkpoint whose chunks stay on disk even if a newer checkpoint replaces it. It must be released with
/// [`Log::unpin_checkpoint`].
#[derive(Debug)]
#[must_use = "its segments stay in use until it is given back"]
pub struct PinnedCheckpoint {
    group: GroupId,
    /// The checkpoint's pointer: the final record, which holds its position, number of chunks and hashes.
    pub pointer: CheckpointPointer,
    chunks: Vec<RecordAddress>,
}

impl<D: Disk> Log<D> {
    /// Pins the group's newest checkpoint. Returns `None` if the group has no checkpoint, or if the newest is not
    /// durable yet.
    pub fn pin_checkpoint(&mut self, group: GroupId) -> Option<PinnedCheckpoint> {
        if self.groups.expect(group).checkpoint.address.sequence > self.commit.durable() {
            return None;
        }
        self.pin_appended_checkpoint(group)
    }

    /// Pins the group's newest checkpoint, even if it is not durable yet. Returns `None` if the group has no
    /// checkpoint.
    ///
    /// Do not read the checkpoint before it is durable. [`Log::pointer_sequence`] returns the batch (disk write) to
    /// wait for.
    pub fn pin_appended_checkpoint(&mut self, group: GroupId) -> Option<PinnedCheckpoint> {
        let checkpoint = &self.groups.expect(group).checkpoint;
        let pointer = checkpoint.pointer?;
        let chunks = checkpoint.chunks.clone();
        let segments = chunks.iter().map(|chunk| chunk.segment);
        self.ledger.add_uses(UseKind::Checkpoint, segments);
        Some(PinnedCheckpoint {
            group,
            pointer,
            chunks,
        })
    }

    /// Releases a pinned checkpoint, so that the pin no longer keeps its segments in use.
    pub fn unpin_checkpoint(&mut self, pinned: PinnedCheckpoint) {
        let segments = pinned.chunks.into_iter().map(|chunk| chunk.segment);
        self.ledger.remove_uses(UseKind::Checkpoint, segments);
    }

    /// Reads chunk `number` of a pinned checkpoint.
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

    /// Returns the *effect chain* of the group's newest checkpoint, if that checkpoint is at index `at`. The effect
    /// chain is a running hash of the state machine's outputs, events and timer changes. Replicas compare it to detect
    /// divergence.
    #[must_use]
    pub fn checkpoint_effect_chain(&self, group: GroupId, at: Index) -> Option<[u8; 16]> {
        let pointer = self.groups.expect(group).checkpoint.pointer.as_ref();
        let pointer = pointer.filter(|pointer| pointer.at.index == at);
        pointer.map(|pointer| pointer.effect_chain)
    }

    /// Estimates how many segments the group keeps in use for members that lag behind.
    ///
    /// Returns 0 if the group has no entries, or if it still needs its oldest entries itself. That is the case until a
    /// checkpoint safely replaces all entries of the oldest term in the group's oldest segment. Otherwise returns the
    /// greater of two counts:
    ///
    /// * The segments that contain entries of the group.
    /// * The unused segments that can be freed only after older segments. They count only if one of those older
    ///   segments contains entries of the group.
    #[must_use]
    pub fn segments_for_laggards(&self, group: GroupId) -> usize {
        let state = self.groups.expect(group);
        let mut stretches = state.tail.stretches();
        let covered: Index = state.checkpoint_covered;
        if stretches.next().is_none_or(|oldest| oldest.last > covered) {
            return 0;
        }
        let (mut count, mut previous) = (0, None);
        for stretch in state.tail.stretches() {
            count += usize::from(previous != Some(stretch.segment));
            previous = Some(stretch.segment);
        }
        count.max(self.segments_blocked_by(state.entry_segments()))
    }
}
