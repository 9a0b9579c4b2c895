//! The operations that a test sends to a log. They are a seeded mix over several groups: entries, truncations, hard
//! states, new and removed groups, and checkpoints, in batches of random size.
//!
//! The workload behaves like a shard. A checkpoint is written piece by piece between other operations, and given up
//! after a power cut. Entries that it covers are kept as long as another member may need them.

use crate::model::Told;
use crate::world::{World, created};
use margay_engine::limits::SEGMENTS_BEFORE_CHECKPOINT;
use margay_engine::storage::payload::{CheckpointPointer, ChunkHeader, TailAction};
use margay_engine::storage::record::{RecordFields, RecordKind, RecordView, encode};
use margay_engine::storage::{LoadedEntries, NewEntry, StorageError};
use margay_raft::{EntryKind, HardState, Position, Standing, WriteId};
use margay_types::{GroupId, Index, LogTime, Random, ReplicaNumber, Term};
use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) struct Workload {
    random: Random,
    write: u64,
    groups: u64,
    /// The checkpoints that are not complete yet.
    writing: BTreeMap<GroupId, Writing>,
    /// A slow read. It keeps the segments that it reads from.
    reading: Option<Box<dyn Future<Output = Result<LoadedEntries, StorageError>>>>,
}

/// Most bytes that a few entries take.
const ENTRIES_BYTES: usize = 8 << 10;
/// Most bytes that a piece of a checkpoint takes.
const PIECE_BYTES: usize = 6000;

/// A checkpoint that is not complete.
#[derive(Clone, Copy)]
struct Writing {
    at: Position,
    /// Distinguishes its chunks from those of an earlier attempt at the same index.
    mark: u64,
    chunks: u32,
    written: u32,
}

impl Workload {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            write: 0,
            // With many groups, a segment has all their heads only after several batches.
            groups: if seed % 4 == 3 { 30 } else { 4 },
            writing: BTreeMap::new(),
            reading: None,
        }
    }

    /// Runs `steps` steps, or fewer if the log fails or the power goes off. Incomplete checkpoints of the last life
    /// are given up.
    pub(crate) fn run(&mut self, world: &mut World, steps: usize) {
        self.writing.clear();
        self.reading = None;
        for _ in 0..steps {
            if !self.step(world) || world.disk.is_crashed() {
                return;
            }
        }
    }

    fn step(&mut self, world: &mut World) -> bool {
        if !world.log.make_space(ENTRIES_BYTES) {
            return self.make_room(world);
        }
        let went_well = match self.random.below(27) {
            0..=11 => self.entry(world),
            12 => self.recollections(world),
            13 => self.hard_state(world),
            14 => self.truncate(world),
            15 => self.checkpoint(world),
            24..=25 => self.go_on(world),
            26 => self.read(world),
            16..=18 => world.submit(),
            19..=21 => world.submit() && world.deliver(),
            22 => {
                world
                    .log
                    .on_idle(std::time::Duration::from_millis(9))
                    .is_ok()
                    && world.deliver()
            }
            _ => self.tend(world) && (!self.random.chance(1, 16) || self.end(world)),
        };
        went_well && (!self.random.chance(1, 40) || world.pass_time())
    }

    fn next_write(&mut self) -> WriteId {
        self.write += 1;
        WriteId(self.write)
    }

    /// Frees the oldest segment, with new checkpoints of the groups that hold it.
    fn make_room(&mut self, world: &mut World) -> bool {
        self.reading = None;
        self.begin_for_room(world);
        while !self.writing.is_empty() && world.log.make_space_using_reserve(PIECE_BYTES) {
            if !self.go_on(world) {
                return false;
            }
        }
        let is_idle = std::time::Duration::from_millis(9);
        self.tend(world) && world.settle() && world.log.on_idle(is_idle).is_ok() && world.settle()
    }

    fn begin_for_room(&mut self, world: &World) {
        let last = |group| world.model.state()[&group].last().index;
        for group in world.log.groups_to_checkpoint(last) {
            self.begin_checkpoint(world, group, last(group));
        }
    }

    /// Draws a group, and creates it if it does not exist.
    fn group(&mut self, world: &mut World) -> Option<GroupId> {
        let number = u32::try_from(self.random.below(self.groups)).unwrap();
        let group = GroupId::new(number);
        if world.model.state().contains_key(&group) {
            return Some(group);
        }
        let replica = world.model.next_replica();
        let result = world.log.create_group(group, &created(group, replica));
        world
            .note(Told::Create(group, replica), result)
            .then_some(group)
    }

    /// Appends a few entries. Each is created here or received from a leader.
    fn entry(&mut self, world: &mut World) -> bool {
        let Some(group) = self.group(world) else {
            return false;
        };
        let model = &world.model.state()[&group];
        let term = model.hard_state.term.max(model.last().term);
        self.entries(world, group, term.max(Term::new(1)))
    }

    fn entries(&mut self, world: &mut World, group: GroupId, term: Term) -> bool {
        let last = world.model.state()[&group].last();
        let count = 1 + self.random.below(3);
        for number in 1..=count {
            let index = Index::new(last.index.number() + number);
            if !self.append(world, group, Position { term, index }) {
                return false;
            }
        }
        true
    }

    fn append(&mut self, world: &mut World, group: GroupId, position: Position) -> bool {
        let length = usize::try_from(self.random.below(1500)).unwrap();
        let mut payload = vec![self.random.below(256).to_le_bytes()[0]; length];
        payload.extend_from_slice(&position.index.number().to_le_bytes());
        let changes_members = self.random.chance(1, 16);
        let kind = match changes_members {
            true => EntryKind::Configuration,
            false => EntryKind::CommandPlain,
        };
        let write = self.next_write();
        let log_time = LogTime::new(position.index.number());
        let result = if self.random.chance(1, 2) {
            let fields = RecordFields {
                kind: RecordKind::Entry(kind),
                group,
                term: position.term,
                index: position.index,
                time: log_time.number(),
            };
            let record = encode(&fields, &payload);
            let received = RecordView::parse(&record).unwrap();
            world.log.append_received(&received, write)
        } else {
            let entry = NewEntry {
                group,
                position,
                kind,
                log_time,
                payload: &[&payload],
            };
            world.log.append_entry(&entry, write)
        };
        let payload = Rc::new(payload);
        let told = match changes_members {
            true => Told::Configuration(group, position, payload),
            false => Told::Entry(group, position, payload),
        };
        world.note(told, result)
    }

    /// Writes down what the replica remembers of others, which may be nothing.
    fn recollections(&mut self, world: &mut World) -> bool {
        let Some(group) = self.group(world) else {
            return false;
        };
        let length = usize::try_from(self.random.below(4) * 16).unwrap();
        let recollections = vec![self.random.below(256).to_le_bytes()[0]; length];
        let result = world.log.save_recollections(group, recollections.clone());
        world.note(Told::Recollections(group, recollections), result)
    }

    fn standing(&mut self) -> Standing {
        match self.random.below(8) {
            0 => Standing::Split,
            1..=2 => Standing::Fenced,
            _ => Standing::Intact,
        }
    }

    /// Saves a vote in the current term if there is none yet, or else a higher term.
    fn hard_state(&mut self, world: &mut World) -> bool {
        let Some(group) = self.group(world) else {
            return false;
        };
        let now = world.model.state()[&group].hard_state;
        let vote = ReplicaNumber::new(u16::try_from(1 + self.random.below(5)).unwrap());
        let standing = self.standing();
        let next = match now.voted_for {
            None if now.term > Term::ZERO => HardState {
                voted_for: Some(vote),
                standing,
                ..now
            },
            Some(_) if now.standing != standing => HardState { standing, ..now },
            _ if self.random.chance(1, 2) => HardState {
                copied_to: now.voted_for,
                term: now.term.next(),
                voted_for: None,
                standing,
            },
            _ => HardState {
                copied_to: None,
                term: now.term.next(),
                voted_for: Some(vote),
                standing,
            },
        };
        let write = self.next_write();
        let result = world.log.save_hard_state(group, next, write);
        world.note(Told::HardState(group, next), result)
    }

    /// Replaces entries with those of a later leader. That leader may have received them from an earlier leader than
    /// the one whose entries are replaced. So the term at an index can fall.
    fn truncate(&mut self, world: &mut World) -> bool {
        let Some(group) = self.group(world) else {
            return false;
        };
        if self.random.chance(1, 2) && !self.follow_once(world, group) {
            return false;
        }
        let model = world.model.state()[&group].clone();
        let writing = self.writing.get(&group);
        let committed = writing.map_or(model.checkpoint, |writing| writing.at);
        let (low, high) = (committed.index.number(), model.last().index.number());
        if high <= low {
            return true;
        }
        // Only a later leader replaces entries, because an index and a term always name the same entry.
        if model.last().term >= model.hard_state.term && !self.learn_term(world, group) {
            return false;
        }
        let from = Index::new(high - self.random.below((high - low).min(4)));
        let write = self.next_write();
        let result = world.log.truncate(group, from, write);
        let is_told = world.note(Told::Truncate(group, from), result);
        let term = world.model.lowest_term(group);
        let is_earlier = term < world.model.state()[&group].hard_state.term;
        match is_told && is_earlier && world.log.make_space(ENTRIES_BYTES) {
            true => self.entries(world, group, term),
            false => is_told,
        }
    }

    /// Appends a few entries of a new leader that then disappears.
    fn follow_once(&mut self, world: &mut World, group: GroupId) -> bool {
        if !world.log.make_space(ENTRIES_BYTES) {
            return true;
        }
        self.learn_term(world, group) && {
            let term = world.model.state()[&group].hard_state.term;
            self.entries(world, group, term)
        }
    }

    fn learn_term(&mut self, world: &mut World, group: GroupId) -> bool {
        let model = &world.model.state()[&group];
        let next = HardState {
            copied_to: model.hard_state.copied_to,
            term: model.last().term.max(model.hard_state.term).next(),
            voted_for: None,
            standing: model.hard_state.standing,
        };
        let write = self.next_write();
        let result = world.log.save_hard_state(group, next, write);
        world.note(Told::HardState(group, next), result)
    }

    /// Begins a checkpoint at a random index of the log, or again at the index of the last one. The second case occurs
    /// in an idle group whose checkpoint holds the oldest segment.
    fn checkpoint(&mut self, world: &mut World) -> bool {
        let Some(group) = self.group(world) else {
            return false;
        };
        let model = &world.model.state()[&group];
        let (low, high) = (model.checkpoint.index.number(), model.last().index.number());
        let index = match self.random.chance(1, 4) {
            true => low,
            false => low + self.random.below(high - low + 1),
        };
        self.begin_checkpoint(world, group, Index::new(index));
        true
    }

    /// Begins a checkpoint of up to three chunks, unless one is under way.
    fn begin_checkpoint(&mut self, world: &World, group: GroupId, index: Index) {
        if index == Index::ZERO || self.writing.contains_key(&group) {
            return;
        }
        let model = &world.model.state()[&group];
        let at = match model.entries.get(&index) {
            Some((term, _)) => Position { term: *term, index },
            None => model.checkpoint,
        };
        let writing = Writing {
            at,
            mark: self.random.below(u64::MAX),
            chunks: u32::try_from(self.random.below(4)).unwrap(),
            written: 0,
        };
        self.writing.insert(group, writing);
    }

    /// Writes a piece of every incomplete checkpoint.
    fn go_on(&mut self, world: &mut World) -> bool {
        let groups: Vec<GroupId> = self.writing.keys().copied().collect();
        groups.into_iter().all(|group| {
            !world.log.make_space_using_reserve(PIECE_BYTES) || self.write_piece(world, group)
        })
    }

    /// Writes the next chunk or, after the last one, the pointer.
    fn write_piece(&mut self, world: &mut World, group: GroupId) -> bool {
        let writing = self.writing.get_mut(&group).unwrap();
        let (at, number) = (writing.at, writing.written);
        if number < writing.chunks {
            writing.written += 1;
            let header = ChunkHeader {
                stream_epoch: 0,
                number,
            };
            let bytes = chunk_bytes(writing.mark, number);
            let written = world.log.write_chunk(group, at.index, header, &bytes);
            return written.is_ok();
        }
        let Writing {
            mark,
            chunks: chunk_count,
            ..
        } = *writing;
        self.writing.remove(&group);
        self.release(world, group);
        let pointer = CheckpointPointer {
            at,
            floor: world.log.floor(group),
            stream_epoch: 0,
            install_sequence: 0,
            stream_bytes: mark,
            chunk_count,
            replica: world.model.state()[&group].replica,
            tail_action: TailAction::Keep,
            stream_hash: [0; 16],
            live_hash: [0; 16],
            effect_chain: [0; 16],
        };
        let result = world.log.write_pointer(group, &pointer, Index::ZERO);
        world.note(Told::Checkpoint(group, at, mark), result)
    }

    /// Releases the entries that the checkpoint covers, as far as all members have them. Sometimes a member lags.
    fn release(&mut self, world: &mut World, group: GroupId) {
        let covered = world.log.checkpoint_covered(group);
        let floor = world.log.floor(group).index;
        let behind = covered.number().saturating_sub(floor.number());
        let lag = match self.random.chance(1, 3) {
            true => self.random.below(behind + 1),
            false => 0,
        };
        let released = world.log.release(group, Index::new(covered.number() - lag));
        world.model.release(group, released);
    }

    /// Begins a read of the oldest entry of a group, or ends the current read.
    fn read(&mut self, world: &mut World) -> bool {
        let Some(group) = self.group(world) else {
            return false;
        };
        let first = world.log.first(group);
        self.reading = match (&self.reading, first) {
            (None, Some(first)) => Some(Box::new(world.log.load(group, first, first, 1))),
            (Some(_), _) | (None, None) => None,
        };
        true
    }

    /// Releases the entries that checkpoints cover, so that segments are freed.
    fn tend(&mut self, world: &mut World) -> bool {
        let groups: Vec<GroupId> = world.model.state().keys().copied().collect();
        for group in groups {
            self.release(world, group);
        }
        world.log.reclaim_segments();
        if world.log.used_segments() > SEGMENTS_BEFORE_CHECKPOINT {
            self.begin_for_room(world);
        }
        true
    }

    /// Removes a group.
    fn end(&mut self, world: &mut World) -> bool {
        let Some(group) = self.group(world) else {
            return false;
        };
        self.writing.remove(&group);
        let result = world.log.remove_group(group);
        world.note(Told::Remove(group), result)
    }
}

/// The bytes of a chunk. Any contents will do if a test can recognize them.
pub(crate) fn chunk_bytes(mark: u64, number: u32) -> Vec<u8> {
    let mut bytes = vec![0; 300 + usize::try_from(mark % 5000).unwrap()];
    bytes.extend_from_slice(&mark.to_le_bytes());
    bytes.extend_from_slice(&number.to_le_bytes());
    bytes
}
