//! What the log knows of one group: the identity of the replica, the places of its entries, and its checkpoints.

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
    pub(crate) at: Index,
    pub(crate) stream_epoch: u64,
    pub(crate) chunks: Vec<RecordAddress>,
    /// Bytes of all its chunks.
    pub(crate) bytes: u64,
}

/// One group of the log.
///
/// The order of the fields is the order in memory. Those that every entry needs are in two cache lines, because
/// with thousands of groups the memory of the next one is rarely in the cache.
#[derive(Debug)]
#[repr(C, align(64))]
pub(crate) struct GroupLog {
    /// Position of the last entry, or of the checkpoint if there are no entries after it.
    pub(crate) last: Position,
    /// The run with the newest entries of the index, while its batch is open. [`NO_RUN`] if the last item must not
    /// grow.
    pub(crate) last_run: u32,
    /// Where the batch `write_sequence` lists the group's newest write.
    pub(crate) write_slot: u32,
    /// Sequence of the batch that will report the group's newest write.
    pub(crate) write_sequence: u64,
    /// Entries in batches up to this one are read from disk: the index does not know their runs in memory.
    pub(crate) disk_only_up_to: u64,
    pub(crate) tail: TailIndex,
    pub(crate) hard_state: HardState,
    /// The last released position. The log of another member may end exactly there.
    pub(crate) floor: Position,
    pub(crate) configurations: Vec<Index>,
    pub(crate) checkpoint: StoredCheckpoint,
    pub(crate) checkpoint_bytes: u64,
    /// Entries up to this index may be released, because a covered checkpoint replaces them.
    pub(crate) checkpoint_covered: Index,
    pub(crate) next_checkpoint: Option<NextCheckpoint>,
    pub(crate) identity: ReplicaIdentity,
    /// What the replica remembers of the other members, as last written.
    pub(crate) recollections: Vec<u8>,
}

impl GroupLog {
    /// A replica as recovery found it, or a new one.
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

    /// The group has this recovery number now.
    pub(crate) fn on_recovered(&mut self, number: u32) {
        self.identity.recovery_number = number;
    }

    /// Index of the newest checkpoint, durable or not.
    pub(crate) fn checkpoint_index(&self) -> Index {
        let pointer = self.checkpoint.pointer;
        pointer.map_or(Index::ZERO, |pointer| pointer.at.index)
    }

    /// The content of a head record for the group's present state.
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

    /// Position at `index`, if the entry is in the log. Otherwise the position of the checkpoint.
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

    /// Releases the entries up to `to`. The next recovery must know the term at `to`. If the newest pointer does not
    /// contain it, only the entry itself does, so that entry stays.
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
        let in_force = self.configurations.partition_point(|index| *index <= to);
        self.configurations.drain(..in_force.saturating_sub(1));
        let removed_to = if pointer_position.is_some() {
            to
        } else {
            to.previous()
        };
        self.tail.release(removed_to)
    }

    /// Number of the segment of each stretch of entries, oldest first.
    pub(crate) fn entry_segments(&self) -> impl Iterator<Item = u32> {
        self.tail.stretches().map(|stretch| stretch.segment)
    }

    /// The oldest segment with entries of the group, and the first batch there, if a checkpoint at `next` would free
    /// these entries. `None` if an entry there is after `next`, because the segment would stay in use. `None` also if
    /// the newest checkpoint already covers them, because then other members still need them.
    pub(crate) fn would_free(&self, next: impl FnOnce() -> Index) -> Option<(u64, u32)> {
        let oldest = self.tail.stretches().next()?;
        let there = self.tail.stretches();
        let there = there.take_while(|stretch| stretch.segment == oldest.segment);
        let last = there.last()?.last;
        let is_free = self.checkpoint_index() < last && last <= next();
        is_free.then_some((oldest.sequences().0, oldest.segment))
    }

    /// Bytes of the newest checkpoint and of the one that is being written.
    pub(crate) fn bytes_of_checkpoints(&self) -> u64 {
        let next = self.next_checkpoint.as_ref();
        self.checkpoint_bytes + next.map_or(0, |next| next.bytes)
    }

    /// Number of the segment of each record of the newest checkpoint and of the one that is being written.
    pub(crate) fn checkpoint_segments(&self) -> impl Iterator<Item = u32> {
        let next = self.next_checkpoint.iter().flat_map(|next| &next.chunks);
        let chunks = self.checkpoint.chunks.iter().chain(next);
        let chunks = chunks.map(|address| address.segment);
        chunks.chain([self.checkpoint.address.segment])
    }
}

/// The groups of a log, by id. Each is in its own box, so that finding one among thousands touches few cache lines.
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

    /// Returns the group.
    ///
    /// # Panics
    /// If the group is not in this log. The shard asks only for groups that it has.
    pub(crate) fn expect(&self, id: GroupId) -> &GroupLog {
        self.find(id)
            .unwrap_or_else(|| panic!("group {id} does not live in this log"))
    }

    /// Returns the group for changes. Panics like `expect`.
    pub(crate) fn expect_mut(&mut self, id: GroupId) -> &mut GroupLog {
        self.groups
            .get_mut(&id)
            .unwrap_or_else(|| panic!("group {id} does not live in this log"))
    }

    pub(crate) fn len(&self) -> usize {
        self.groups.len()
    }

    /// The groups with ids from `from` on, in order.
    pub(crate) fn from(&self, from: GroupId) -> impl Iterator<Item = (GroupId, &GroupLog)> {
        self.groups.from(from).map(|(id, group)| (id, &**group))
    }
}
