//! The results of cold tasks, until the next turn of the shard takes them; and the limit of concurrent reads.
//!
//! A cold task never changes a group: when it ends, it pushes one result here. So groups change only inside a turn.
//!
//! Each read of entries takes memory until its result was used. A thousand groups that start, or a member that returns
//! to all of them, would need too much at once. So the number of places for reads is limited, and reads without a place
//! wait in order. Some places are reserved for reads for the machines of this shard.

use crate::limits::{LOADS_FOR_FOLLOWERS_MAX, LOADS_MAX};
use crate::shard::parts::{PeerId, Requester};
use crate::shard::replica::catch_up::CatchUpId;
use crate::shard::replica::checkpoint::{DecodeFailure, DecodedState, EncodedPiece, StreamNumber};
use crate::shard::stored::recovery::{RecoveredReplica, ReplicaError};
use crate::storage::manifest::ManifestFiles;
use crate::storage::node_manifest::NodeManifest;
use crate::storage::{Disk, LoadedEntries, LoadedKeptEntries, SegmentName, StorageError};
use margay_raft::AppendEntries;
use margay_types::{GroupId, Index, ReplicaNumber};
use margay_wire::admin::backup::CheckpointRoom;
use margay_wire::peer::{Envelope, Missing};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

/// The purpose of a read of entries.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LoadPurpose {
    /// The entries are to be applied.
    Apply,
    /// The entries are searched for skips.
    Skips,
    /// The entries are to be sent to a follower that is far behind.
    Append {
        /// The member to send them to.
        to: ReplicaNumber,
        /// The request that the entries belong to.
        append: AppendEntries,
    },
    /// A chunk of a checkpoint is to be sent to a member that needs the state.
    Stream {
        /// The member to send it to.
        to: ReplicaNumber,
        /// The number of the chunk.
        number: u32,
    },
}

/// The number of a rebuild, and the last entry of one of its pieces.
pub(crate) type PieceId = (u64, Index);

/// What the work on kept entries has waited for.
#[derive(Debug)]
pub(crate) enum CleaningResult {
    /// The next turn.
    Step,
    /// The end of a pause.
    Pause,
    /// Entries of the segment that is being emptied.
    ToRelocate(Vec<(GroupId, LoadedKeptEntries)>),
    /// Entries for a member, with the envelope of the answer.
    ToSend((PeerId, Envelope), LoadedKeptEntries),
    /// Entries for a machine that is rebuilt.
    ToReinstate(GroupId, PieceId, LoadedKeptEntries),
}

/// What was read for a backup.
#[derive(Debug)]
pub(crate) enum BackupRead {
    /// The chunk with this number.
    Chunk(u32, Result<Vec<u8>, StorageError>),
    /// Kept entries.
    Entries(Result<LoadedKeptEntries, StorageError>),
    /// The room for checkpoints.
    Space(Box<CheckpointRoom>),
}

/// The result of a cold task.
#[derive(Debug)]
pub(crate) enum ColdResult<D: Disk> {
    /// Entries were read.
    Loaded {
        /// The group of the entries.
        group: GroupId,
        /// The replica that asked. Another one may have taken its place.
        replica: ReplicaNumber,
        /// The purpose of the read.
        purpose: LoadPurpose,
        /// Whole records, starting with the first requested one.
        result: Result<LoadedEntries, StorageError>,
    },
    /// A checkpoint of another replica was read back.
    StreamDecoded {
        /// The group of the checkpoint.
        group: GroupId,
        /// The replica that receives it.
        replica: ReplicaNumber,
        /// The stream that brought it.
        stream: StreamNumber,
        /// The state, or why there is none.
        result: Result<Box<DecodedState>, DecodeFailure>,
    },
    /// A replica's own checkpoint was read, so that it can apply the log again.
    ReloadedForSkip {
        /// The group of the replica.
        group: GroupId,
        /// The replica that asked.
        replica: ReplicaNumber,
        /// The state, or why there is none.
        result: Result<Box<DecodedState>, DecodeFailure>,
    },
    /// Entries that a damaged replica of a member lacks were read.
    LoadedForPeer {
        /// The node that asked.
        peer: PeerId,
        /// What it asked for.
        missing: Missing,
        /// Whole records, starting with the first requested one.
        result: Result<LoadedEntries, StorageError>,
    },
    /// A replica that was repaired was read.
    Repaired {
        /// Its group.
        group: GroupId,
        /// The replica, ready to start.
        result: Result<Box<RecoveredReplica>, ReplicaError>,
    },
    /// The node's copy of the table of nodes was written.
    NodeTableWritten {
        /// The files, for the next write.
        files: ManifestFiles<D>,
        /// Whether it is durable.
        result: Result<(), StorageError>,
    },
    /// A segment of the log was read again.
    Scrubbed {
        /// The segment.
        segment: SegmentName,
        /// Is it as it was written? `None` if nobody can say.
        is_intact: Option<bool>,
    },
    /// The files of these segments are gone.
    SegmentsGone(Vec<SegmentName>),
    /// An encoder has the next piece of a checkpoint.
    Encoded {
        /// The group of the checkpoint.
        group: GroupId,
        /// The replica whose state it is.
        replica: ReplicaNumber,
        /// The piece, or the end of the stream.
        piece: EncodedPiece,
    },
    /// A piece of a backup was read.
    BackupRead {
        /// The group and the run.
        key: (GroupId, u64),
        /// The operator.
        to: Requester,
        /// The piece.
        read: BackupRead,
    },
    /// The work on kept entries can go on.
    Cleaning(CleaningResult),
    /// The pause between two pieces for followers that are far behind is over.
    CatchUpsDue,
    /// The log may write again, which the end of each turn tries.
    WriteDue,
    /// An unloaded replica has read its own checkpoint.
    Reloaded {
        group: GroupId,
        replica: ReplicaNumber,
        result: Result<Box<DecodedState>, DecodeFailure>,
    },
    /// A large checkpoint was read after the start.
    Built {
        group: GroupId,
        result: Result<Box<DecodedState>, DecodeFailure>,
    },
    /// An operator has asked what the node uses, and its log takes this many bytes before it is full.
    DiskSpace(Requester, u64),
    /// The log can grow by this many bytes.
    FreeBytes(u64),
    /// The write of the node's manifest ended.
    ManifestWritten {
        /// The files of the manifest.
        files: ManifestFiles<D>,
        /// The manifest that was written.
        manifest: NodeManifest,
        /// The outcome of the write.
        result: Result<(), StorageError>,
    },
}

/// The reads of entries for all groups of a shard.
#[derive(Debug, Default)]
pub(crate) struct LoadSlots {
    in_flight: usize,
    /// Groups whose machines wait for entries.
    waiting: VecDeque<GroupId>,
    /// Followers that wait for entries.
    waiting_catch_ups: VecDeque<CatchUpId>,
}

impl LoadSlots {
    /// Takes a place for a read for a machine of this shard. Returns whether there was one.
    pub(crate) fn try_begin(&mut self) -> bool {
        self.try_take(LOADS_MAX)
    }

    /// Takes a place for a read for a follower. Returns whether there was one. Some places are reserved for machines,
    /// which would otherwise find all of them taken again and again.
    pub(crate) fn try_begin_for_follower(&mut self) -> bool {
        self.try_take(LOADS_FOR_FOLLOWERS_MAX)
    }

    fn try_take(&mut self, slots: usize) -> bool {
        let has_slot = self.in_flight < slots;
        self.in_flight += usize::from(has_slot);
        has_slot
    }

    /// The number of reads under way.
    pub(crate) const fn count(&self) -> usize {
        self.in_flight
    }

    /// Adds a group that waits for a place.
    pub(crate) fn wait(&mut self, group: GroupId) {
        self.waiting.push_back(group);
    }

    /// The replica of this group ended, and waits no more.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.waiting.retain(|waiting| *waiting != group);
    }

    /// Adds a follower that waits for a place.
    pub(crate) fn queue_catch_up(&mut self, catch_up: CatchUpId) {
        self.waiting_catch_ups.push_back(catch_up);
    }

    /// A read ended and its place is free. Returns the groups that should try again: as many as there are free places,
    /// because some of them may no longer need one.
    ///
    /// # Panics
    /// If no read was under way.
    pub(crate) fn end(&mut self) -> Vec<GroupId> {
        let left = self.in_flight.checked_sub(1);
        self.in_flight = left.expect("what ended was begun");
        let woken = self.waiting.len().min(LOADS_MAX - self.in_flight);
        self.waiting.drain(..woken).collect()
    }

    /// The next follower that waits for a place, if there is a place for it.
    pub(crate) fn next_catch_up(&mut self) -> Option<CatchUpId> {
        let has_slot = self.in_flight < LOADS_FOR_FOLLOWERS_MAX;
        has_slot.then(|| self.waiting_catch_ups.pop_front())?
    }
}

/// The queue of results. A shard and its cold tasks share it on one thread.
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

    /// Whether there is no result.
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
    fn a_read_without_a_place_waits_for_the_end_of_another() {
        let mut loads = LoadSlots::default();
        assert!((0..LOADS_MAX).all(|_| loads.try_begin()));
        assert!(!loads.try_begin());
        loads.wait(GroupId::new(7));
        assert_eq!(loads.end(), [GroupId::new(7)]);
        assert!(loads.try_begin() && !loads.try_begin());
        assert_eq!(loads.end(), []);
    }

    /// This holds however many followers are behind.
    #[test]
    fn some_places_are_for_what_machines_here_apply() {
        let mut loads = LoadSlots::default();
        let for_followers = (0..LOADS_MAX).filter(|_| loads.try_begin_for_follower());
        assert_eq!(for_followers.count(), LOADS_FOR_FOLLOWERS_MAX);
        assert!(loads.try_begin());
    }
}
