//! The state that a log keeps in memory for each Raft group: the identity of the local replica, its hard state, and the
//! disk addresses of its entries and checkpoints. All groups of a shard (one core of a node) share one log.
//!
//! The log is written in *batches*, each of which is one durable write and is numbered by its *sequence*. A batch is
//! *open* while it accepts records. Batches are stored in files called *segments*.
//!
//! A checkpoint (snapshot) is stored as *chunks*, followed by a *pointer* record that completes it. The entries that a
//! checkpoint replaces can be *released*: the log forgets them, so that their segments can be freed.

use crate::storage::batches::open_batch::NO_RUN;
use crate::storage::contents::{GroupContents, RecordAddress, ReplicaIdentity, StoredCheckpoint};
use crate::storage::format::payload::HeadRecord;
use crate::storage::memory::group_table::GroupTable;
use crate::storage::memory::index::{RemovedItems, TailIndex};
use margay_raft::{HardState, Position};
use margay_types::{GroupId, Index};

/// A checkpoint that is being written, and has no pointer yet.
#[derive(Debug)]
pub(crate) struct NextCheckpoint {
    /// The index of the last entry that the checkpoint includes.
    pub(crate) at: Index,
    /// The number of checkpoints that the replica has received from outside, rather than taken itself. Includes this
    /// checkpoint, if it is being received.
    pub(crate) stream_epoch: u64,
    pub(crate) chunks: Vec<RecordAddress>,
    /// The total size of the chunks written so far.
    pub(crate) bytes: u64,
}

/// The log's state for one group.
///
/// With thousands of groups, a group's state is rarely in the CPU cache. So `repr(C)` fixes the order of the fields,
/// and those needed for every entry come first, within two cache lines.
#[derive(Debug)]
#[repr(C, align(64))]
pub(crate) struct GroupLog {
    /// Position of the last entry, or of the checkpoint if there are no entries after it.
    pub(crate) last: Position,
    /// Which run (range of adjacent records) of the open batch contains the group's newest entry. Meaningless if that
    /// entry is in an older batch. [`NO_RUN`] forces the next entry to start a new item in `tail`.
    pub(crate) last_run: u32,
    /// The group's position in `PendingBatch::to_report` of batch `write_sequence`. That list holds the writes to
    /// report when the batch is durable.
    pub(crate) write_slot: u32,
    /// The sequence of the batch whose completion makes the group's newest write durable.
    pub(crate) write_sequence: u64,
    /// Entries in batches up to this sequence must be read from disk, even if the batch is cached. Set when a damaged
    /// replica has been repaired, because its `tail` then cannot locate entries within cached batches.
    pub(crate) disk_only_up_to: u64,
    /// The lookup table from the index of each entry to its disk address.
    pub(crate) tail: TailIndex,
    pub(crate) hard_state: HardState,
    /// The position up to which entries have been released. The term is needed to replicate to a member whose log ends
    /// exactly there.
    pub(crate) floor: Position,
    /// The indexes of the configuration entries, in ascending order. The first may be that of a released entry, or 0
    /// for the group's initial configuration.
    pub(crate) configurations: Vec<Index>,
    /// The newest complete checkpoint.
    pub(crate) checkpoint: StoredCheckpoint,
    /// The size of `checkpoint`, in bytes.
    pub(crate) checkpoint_bytes: u64,
    /// The index of the newest checkpoint that is *covered*, which means that a later batch has confirmed it as
    /// durable. Entries may be released only up to this index.
    pub(crate) checkpoint_covered: Index,
    pub(crate) next_checkpoint: Option<NextCheckpoint>,
    pub(crate) identity: ReplicaIdentity,
    /// The replica's commit progress and what it remembers about the other members, encoded as in the last
    /// `Recollections` record.
    pub(crate) recollections: Vec<u8>,
}

impl GroupLog {
    /// Creates the state of a new replica, or of a replica that recovery found.
    pub(crate) fn new(contents: GroupContents) -> Self {
        let checkpoint_covered = contents
            .checkpoint
            .pointer
            .map_or(Index::ZERO, |at| at.at.index);
        let group = Self {
            identity: contents.identity,
            recollections: contents.recollections,
            hard_state: contents.hard_state,
            last: contents.last,
            floor: contents.floor,
            configurations: contents.configurations,
            tail: contents.tail,
            last_run: NO_RUN,
            checkpoint_bytes: contents.checkpoint.bytes(),
            checkpoint: contents.checkpoint,
            checkpoint_covered,
            next_checkpoint: None,
            write_slot: 0,
            write_sequence: 0,
            disk_only_up_to: 0,
        };
        assert!(
            group.tail.is_contiguous(),
            "a gap in the tail, which ends at {:?}",
            group.last
        );
        if let Some(last) = group.tail.last() {
            assert!(
                last == group.last,
                "the tail ends at {last:?}, the log at {:?}",
                group.last
            );
        }
        group
    }

    /// Sets the replica's recovery number. Called after a *forced recovery*, in which an operator makes a group
    /// continue without its quorum.
    pub(crate) fn set_recovery_number(&mut self, number: u32) {
        self.identity.recovery_number = number;
    }

    /// Returns the index of the newest checkpoint, which may not be durable yet.
    pub(crate) fn checkpoint_index(&self) -> Index {
        let pointer = self.checkpoint.pointer;
        pointer.map_or(Index::ZERO, |pointer| pointer.at.index)
    }

    /// Returns the group's *head record*, a summary of its current state. The log writes this record again in each new
    /// segment.
    pub(crate) fn head(&self) -> HeadRecord {
        let pointer = self.checkpoint.pointer;
        HeadRecord {
            incarnation: self.identity.incarnation,
            replica: self.identity.replica,
            recovery_number: self.identity.recovery_number,
            hard_state: self.hard_state,
            last: self.last,
            checkpoint: pointer.map_or(Index::ZERO, |pointer| pointer.at.index),
            stream_epoch: pointer.map_or(0, |pointer| pointer.stream_epoch),
            configuration: self.configurations.last().copied().unwrap_or(Index::ZERO),
        }
    }

    /// Returns the position of the entry at `index` if the log holds that entry. Otherwise returns the position of the
    /// newest checkpoint.
    pub(crate) fn position_at(&self, index: Index) -> Position {
        match self.tail.term(index) {
            Some(term) => Position { term, index },
            None => self
                .checkpoint
                .pointer
                .map_or(Position::ZERO, |pointer| pointer.at),
        }
    }

    /// Removes the entries from `from` on.
    pub(crate) fn truncate(&mut self, from: Index) -> RemovedItems {
        let removed = self.tail.truncate(from);
        self.last = self.position_at(from.previous());
        assert!(
            self.last.index == from.previous(),
            "a log that is cut at {from} ends at {:?}",
            self.last
        );
        self.configurations.retain(|index| *index < from);
        self.last_run = NO_RUN;
        removed
    }

    /// Releases the entries up to `to`, and returns what was removed from `tail`.
    ///
    /// The entry at `to` itself stays in `tail`, because recovery after a restart needs its term. The exception is when
    /// the newest checkpoint is exactly at `to`, since its pointer records that term.
    pub(crate) fn release(&mut self, to: Index) -> RemovedItems {
        if to <= self.floor.index {
            return RemovedItems::default();
        }
        let pointer = self.checkpoint.pointer.map(|pointer| pointer.at);
        let pointer_position = pointer.filter(|at| at.index == to);
        self.floor = pointer_position.unwrap_or_else(|| self.position_at(to));
        assert!(
            self.floor.index == to,
            "entries are released up to {to}, which is not held"
        );
        // Keep the newest configuration at or before `to`, and all later ones.
        let released_count = self.configurations.partition_point(|index| *index <= to);
        self.configurations
            .drain(..released_count.saturating_sub(1));
        let removed_to = if pointer_position.is_some() {
            to
        } else {
            to.previous()
        };
        self.tail.release(removed_to)
    }

    /// Returns the segment number of each *stretch* (the group's entries of one term in one segment), oldest first. A
    /// segment may occur more than once.
    pub(crate) fn entry_segments(&self) -> impl Iterator<Item = u32> {
        self.tail.stretches().map(|stretch| stretch.segment)
    }

    /// Considers the oldest segment that holds entries of this group, and checks whether a new checkpoint would let the
    /// group release all of them. `next` returns the index that the new checkpoint would have.
    ///
    /// If so, returns the sequence of the batch in which the group's oldest stretch began, and the segment's number.
    /// Returns `None` if the new checkpoint would not include all of these entries, or if the existing checkpoint
    /// already does.
    pub(crate) fn freeable_segment(&self, next: impl FnOnce() -> Index) -> Option<(u64, u32)> {
        let oldest = self.tail.stretches().next()?;
        let in_segment = self.tail.stretches();
        let in_segment = in_segment.take_while(|stretch| stretch.segment == oldest.segment);
        let last = in_segment.last()?.last;
        let would_free = self.checkpoint_index() < last && last <= next();
        would_free.then_some((oldest.sequences().0, oldest.segment))
    }

    /// Returns the total size of the newest checkpoint and of the checkpoint that is being written.
    pub(crate) fn bytes_of_checkpoints(&self) -> u64 {
        let next = self.next_checkpoint.as_ref();
        self.checkpoint_bytes + next.map_or(0, |next| next.bytes)
    }

    /// Returns the segment number of each record of the newest checkpoint and of the checkpoint that is being written.
    pub(crate) fn checkpoint_segments(&self) -> impl Iterator<Item = u32> {
        let next = self.next_checkpoint.iter().flat_map(|next| &next.chunks);
        let chunks = self.checkpoint.chunks.iter().chain(next);
        let chunks = chunks.map(|address| address.segment);
        chunks.chain([self.checkpoint.address.segment])
    }
}

/// The groups of a log, by id. Each group is boxed, so that the table is small and a lookup among thousands of groups
/// touches few cache lines.
#[derive(Debug, Default)]
pub(crate) struct GroupLogs {
    groups: GroupTable<Box<GroupLog>>,
}

impl GroupLogs {
    pub(crate) fn insert(&mut self, id: GroupId, group: GroupLog) {
        let earlier = self.groups.insert(id, Box::new(group));
        assert!(earlier.is_none(), "group {id} is here already");
    }

    pub(crate) fn remove(&mut self, id: GroupId) -> Option<Box<GroupLog>> {
        self.groups.remove(&id)
    }

    pub(crate) fn find(&self, id: GroupId) -> Option<&GroupLog> {
        self.groups.get(&id).map(|group| &**group)
    }

    /// Returns the state of a group.
    ///
    /// # Panics
    /// Panics if the group is not in this log. The shard asks only for groups that it has.
    pub(crate) fn expect(&self, id: GroupId) -> &GroupLog {
        self.find(id)
            .unwrap_or_else(|| panic!("group {id} does not live in this log"))
    }

    /// Returns the state of a group mutably. Panics if the group is not in this log.
    pub(crate) fn expect_mut(&mut self, id: GroupId) -> &mut GroupLog {
        self.groups
            .get_mut(&id)
            .unwrap_or_else(|| panic!("group {id} does not live in this log"))
    }

    pub(crate) fn len(&self) -> usize {
        self.groups.len()
    }

    /// Iterates over the groups, in ascending order of ids, starting at id `from`.
    pub(crate) fn from(&self, from: GroupId) -> impl Iterator<Item = (GroupId, &GroupLog)> {
        self.groups.from(from).map(|(id, group)| (id, &**group))
    }
}
