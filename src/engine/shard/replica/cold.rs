//! Queues the results of background tasks for the shard, and limits the number of concurrent reads of log entries.
//!
//! A *shard* is the event loop of one core, and must not block. So slow work such as a disk read runs in the
//! background, as a *cold task*. A cold task does not change any group. It pushes its result into the `ColdInbox`. The
//! shard takes results from there at the start of each *turn* (iteration of the loop).
//!
//! A read of entries, also called a *load*, holds memory until its result has been used. Too many reads at once could
//! exhaust memory, for example when a thousand groups start. So the reads that `LoadPurpose` lists, such as those for
//! applying entries or for a lagging follower, each need one of a limited number of *slots*. A read waits if no slot is
//! free. Some slots are reserved for the local state machines.

use crate::limits::{LOADS_FOR_FOLLOWERS_MAX, LOADS_MAX};
use crate::shard::parts::{PeerId, Requester};
use crate::shard::replica::catch_up::{TransferId, TransferQueue};
use crate::shard::replica::checkpoint::{DecodeFailure, DecodedState, EncodedPiece, StreamNumber};
use crate::shard::stored::recovery::{RecoveredReplica, ReplicaError};
use crate::storage::manifest::ManifestFiles;
use crate::storage::node_manifest::NodeManifest;
use crate::storage::{Disk, LoadedEntries, LoadedKeptEntries, SegmentName, StorageError};
use margay_raft::AppendEntries;
use margay_types::{GroupId, Index, NodeId, ReplicaNumber};
use margay_wire::admin::backup::CheckpointRoom;
use margay_wire::peer::{Envelope, Missing};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

/// The purpose of a read from the log.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LoadPurpose {
    /// The entries are to be applied.
    Apply,
    /// The entries are to be searched for `Skip` entries, with which an operator orders the state machine to skip a
    /// callback that failed.
    FindSkips,
    /// The entries are to be sent to a follower that is far behind.
    Append {
        /// The member to send them to.
        to: ReplicaNumber,
        /// The append request that will carry the entries.
        append: AppendEntries,
    },
    /// A chunk of a checkpoint (a snapshot) is to be sent to a member that needs the state.
    Stream {
        /// The member to send it to.
        to: ReplicaNumber,
        /// The number of the chunk.
        number: u32,
    },
}

/// Identifies one of the reads that give a restored machine its kept entries back (see `CleaningResult`). The fields
/// are the number of the attempt to rebuild the machine, and the index of the last entry in the read.
pub(crate) type PieceId = (u64, Index);

/// An event that lets the background work on *kept entries* continue. These are log entries that a machine retains as
/// part of its state. The work, called *cleaning*, runs in small steps.
#[derive(Debug)]
pub(crate) enum CleaningResult {
    /// The next step is due, without a pause.
    Step,
    /// The pause between two steps has ended.
    Pause,
    /// Entries were read from an old log file, to be copied so that the file can be freed.
    ToRelocate(Vec<(GroupId, LoadedKeptEntries)>),
    /// Entries were read for the member that requested them. The peer and the envelope address the response.
    ToSend((PeerId, Envelope), LoadedKeptEntries),
    /// Entries were read for a machine that is being rebuilt.
    ToReinstate(GroupId, PieceId, LoadedKeptEntries),
}

/// The result of a read for a backup.
#[derive(Debug)]
pub(crate) enum BackupRead {
    /// The number and the bytes of a chunk of the checkpoint.
    Chunk(u32, Result<Vec<u8>, StorageError>),
    /// Log entries that the checkpoint refers to, because the machine retains them as part of its state.
    Entries(Result<LoadedKeptEntries, StorageError>),
    /// The disk space that new checkpoints would need, and the space that is available. This read measures the disk,
    /// and returns no data.
    Space(Box<CheckpointRoom>),
}

/// The result of a cold task.
#[derive(Debug)]
pub(crate) enum ColdResult<D: Disk> {
    /// Entries were read.
    Loaded {
        /// The group of the entries.
        group: GroupId,
        /// The replica that started the read. Another replica of the group may have replaced it since.
        replica: ReplicaNumber,
        /// The purpose of the read.
        purpose: LoadPurpose,
        /// The records that were read, starting with the first requested one. No record is cut off.
        result: Result<LoadedEntries, StorageError>,
    },
    /// A checkpoint that was received from another replica has been read from the local log and decoded.
    StreamDecoded {
        /// The group of the checkpoint.
        group: GroupId,
        /// The replica that is receiving the checkpoint.
        replica: ReplicaNumber,
        /// The number of the transfer that delivered the checkpoint.
        stream: StreamNumber,
        /// The decoded state, or the reason why decoding failed.
        result: Result<Box<DecodedState>, DecodeFailure>,
    },
    /// A replica's own checkpoint was decoded. The replica will replay its log from there, and skip a callback that
    /// failed.
    ReloadedForSkip {
        /// The group of the replica.
        group: GroupId,
        /// The replica that started the read.
        replica: ReplicaNumber,
        /// The decoded state, or the reason why decoding failed.
        result: Result<Box<DecodedState>, DecodeFailure>,
    },
    /// Entries were read for a damaged replica on another node, which lacks them.
    LoadedForPeer {
        /// The peer that requested the entries.
        peer: PeerId,
        /// The peer's request.
        missing: Missing,
        /// The records that were read, starting with the first requested one. No record is cut off.
        result: Result<LoadedEntries, StorageError>,
    },
    /// A damaged replica has been repaired, and its state has been read from the log.
    Repaired {
        /// The group of the replica.
        group: GroupId,
        /// The replica, ready to start.
        result: Result<Box<RecoveredReplica>, ReplicaError>,
    },
    /// This node's copy of the list of the cluster's nodes was written to disk.
    NodeTableWritten {
        /// The file handles, returned for use by the next write.
        files: ManifestFiles<D>,
        /// `Ok` if the table is durable.
        result: Result<(), StorageError>,
    },
    /// A segment (log file) was read to check it for damage.
    Scrubbed {
        /// The segment that was checked.
        segment: SegmentName,
        /// Whether the segment is undamaged. `None` if the check was inconclusive.
        is_intact: Option<bool>,
    },
    /// A check that the log's files still exist has finished. The files of the listed segments are missing.
    SegmentsGone(Vec<SegmentName>),
    /// An encoder has produced the next piece of a checkpoint.
    Encoded {
        /// The group of the checkpoint.
        group: GroupId,
        /// The replica whose state is being encoded.
        replica: ReplicaNumber,
        /// The piece, or the end of the encoded state.
        piece: EncodedPiece,
    },
    /// A read for a backup has finished.
    BackupRead {
        /// The group, and the number that identifies this run of the backup.
        key: (GroupId, u64),
        /// The operator's request, to which the response goes.
        to: Requester,
        /// The data that was read.
        read: BackupRead,
    },
    /// The work on kept entries (see `CleaningResult`) can continue.
    Cleaning(CleaningResult),
    /// A rate-limiting pause has ended, so more entries or checkpoint chunks may be sent to followers.
    CatchUpsDue,
    /// The log's next write is due. This result only wakes the shard, which tries to write at the end of each turn.
    WriteDue,
    /// A replica's own checkpoint was decoded, to restore a state that is not in memory.
    Reloaded {
        group: GroupId,
        replica: ReplicaNumber,
        result: Result<Box<DecodedState>, DecodeFailure>,
    },
    /// A large checkpoint, whose decoding was deferred at startup, has been decoded.
    Decoded {
        group: GroupId,
        result: Result<Box<DecodedState>, DecodeFailure>,
    },
    /// The answer to an operator's request about resource usage: how many more bytes the log can take before it counts
    /// as short of space (`SpaceLevel::Soft`).
    DiskSpace(Requester, u64),
    /// The same number, for a report to this node, which leads group 0.
    RoomMeasured(NodeId, u64),
    /// The number of bytes by which the log can grow on disk.
    FreeBytes(u64),
    /// A write of the node's manifest (the file with the node's identity) has finished.
    ManifestWritten {
        /// The file handles, returned for use by the next write.
        files: ManifestFiles<D>,
        /// The manifest that was written.
        manifest: NodeManifest,
        /// The outcome of the write.
        result: Result<(), StorageError>,
    },
}

/// Counts the reads of entries that are in flight for all groups of a shard, and queues the reads that wait for a slot.
#[derive(Debug, Default)]
pub(crate) struct LoadSlots {
    in_flight: usize,
    /// The groups that wait for a slot, to read entries for their machines.
    waiting: VecDeque<GroupId>,
    /// The transfers that wait for a slot, to send entries (a *catch-up*) or a checkpoint from disk to a follower.
    waiting_transfers: TransferQueue,
}

impl LoadSlots {
    /// Takes a slot for a read that serves a machine of this shard. Returns `false` if no slot is free.
    pub(crate) fn try_begin(&mut self) -> bool {
        self.try_take(LOADS_MAX)
    }

    /// Takes a slot for a read that serves a follower. Returns `false` if no slot is free for followers. Followers get
    /// only some of the slots, so that they cannot starve the local machines.
    pub(crate) fn try_begin_for_follower(&mut self) -> bool {
        self.try_take(LOADS_FOR_FOLLOWERS_MAX)
    }

    /// Takes a slot if fewer than `slots` reads are in flight, and returns whether it did.
    fn try_take(&mut self, slots: usize) -> bool {
        let has_slot = self.in_flight < slots;
        self.in_flight += usize::from(has_slot);
        has_slot
    }

    /// Returns the number of reads in flight.
    pub(crate) const fn count(&self) -> usize {
        self.in_flight
    }

    /// Queues a group that waits for a slot.
    pub(crate) fn queue_group(&mut self, group: GroupId) {
        self.waiting.push_back(group);
    }

    /// Removes a group from the queue, because its replica on this shard has ended.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.waiting.retain(|waiting| *waiting != group);
    }

    /// Queues a transfer to a follower, which waits for a slot.
    pub(crate) fn queue_transfer(&mut self, transfer: TransferId) {
        self.waiting_transfers.push(transfer);
    }

    /// Frees the slot of a finished read, and dequeues the waiting groups that should try again. It dequeues one group
    /// per free slot, because a dequeued group may turn out not to need its slot any more.
    ///
    /// # Panics
    /// Panics if no read was in flight.
    pub(crate) fn release_slot(&mut self) -> Vec<GroupId> {
        let left = self.in_flight.checked_sub(1);
        self.in_flight = left.expect("what ended was begun");
        let woken = self.waiting.len().min(LOADS_MAX - self.in_flight);
        self.waiting.drain(..woken).collect()
    }

    /// Dequeues the next waiting transfer, if a slot is free for followers.
    pub(crate) fn next_transfer(&mut self) -> Option<TransferId> {
        let has_slot = self.in_flight < LOADS_FOR_FOLLOWERS_MAX;
        has_slot.then(|| self.waiting_transfers.pop())?
    }

    /// Asserts that no transfer waits twice.
    pub(crate) fn check_invariants(&self) {
        self.waiting_transfers.check_invariants();
    }
}

/// The queue of the results of cold tasks. A shard and its cold tasks share it, on one thread.
#[derive(Debug)]
pub(crate) struct ColdInbox<D: Disk> {
    results: Rc<RefCell<VecDeque<ColdResult<D>>>>,
}

impl<D: Disk> Clone for ColdInbox<D> {
    fn clone(&self) -> Self {
        Self {
            results: Rc::clone(&self.results),
        }
    }
}

impl<D: Disk> Default for ColdInbox<D> {
    fn default() -> Self {
        Self {
            results: Rc::default(),
        }
    }
}

impl<D: Disk> ColdInbox<D> {
    /// Adds the result of a finished task.
    pub(crate) fn push(&self, done: ColdResult<D>) {
        self.results.borrow_mut().push_back(done);
    }

    /// Returns whether no result is queued.
    pub(crate) fn is_empty(&self) -> bool {
        self.results.borrow().is_empty()
    }

    /// Takes the oldest result.
    pub(crate) fn take(&self) -> Option<ColdResult<D>> {
        self.results.borrow_mut().pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_without_a_slot_waits_for_another_to_finish() {
        let mut loads = LoadSlots::default();
        assert!((0..LOADS_MAX).all(|_| loads.try_begin()));
        assert!(!loads.try_begin());
        loads.queue_group(GroupId::new(7));
        assert_eq!(loads.release_slot(), [GroupId::new(7)]);
        assert!(loads.try_begin() && !loads.try_begin());
        assert_eq!(loads.release_slot(), []);
    }

    /// Reads for followers cannot take all slots, however many followers are behind.
    #[test]
    fn some_slots_are_reserved_for_local_machines() {
        let mut loads = LoadSlots::default();
        let for_followers = (0..LOADS_MAX).filter(|_| loads.try_begin_for_follower());
        assert_eq!(for_followers.count(), LOADS_FOR_FOLLOWERS_MAX);
        assert!(loads.try_begin());
    }
}
