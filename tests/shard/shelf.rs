//! A machine that keeps its entries, and a stage on which tests use it.

use crate::client::{Client, GROUP, Session, Told, formed, keyspace, leader_of};
use crate::world::World;
use margay_engine::shard::ReplicaView;
use margay_engine::storage::record::{RecordKind, RecordView};
use margay_machine::{
    Answer, Apply, ApplyKept, Commit, Context, Digest, Keep, Live, Machine, Never, View, kept,
    operations,
};
use margay_raft::EntryKind;
use margay_types::{GroupId, Index};
use margay_wire::admin::KeyspaceCreate;
use margay_wire::client::QueryLevel;
use margay_wire::refusal::Refusal;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Serialize, Deserialize)]
pub(crate) struct Put<'a>(u32, &'a str);
/// Removes the keys of a range.
#[derive(Serialize, Deserialize)]
pub(crate) struct Remove(u32, u32);
/// Removes all keys, and then panics.
#[derive(Serialize, Deserialize)]
pub(crate) struct Crash;
#[derive(Serialize, Deserialize)]
pub(crate) struct Sizes;

/// It has only the sizes of its values: the entries have the rest.
pub(crate) struct Shelf(kept::Map<u32, usize>);
operations! { Shelf { kept 1 Put<'_>; command 2 Remove; command 3 Crash; query 1 Sizes; } }

impl Machine for Shelf {
    type Options = ();
    type Event = Never;

    fn new((): ()) -> Self {
        Self(kept::Map::new())
    }

    fn digest(&self, digest: &mut Digest) {
        for (key, size) in self.0.iter() {
            digest.number(u64::from(*key));
            digest.number(**size as u64);
        }
    }
}

impl ApplyKept<Put<'_>> for Shelf {
    type Output = ();

    fn apply(&mut self, commit: Commit<Put<'_>>, keep: Keep<'_>, _: &mut Context<Self>) {
        self.0
            .insert(commit.command.0, keep.with(commit.command.1.len()));
    }

    fn reinstate(&mut self, live: Live<'_, Put<'_>>, keep: Keep<'_>) {
        self.0
            .insert(live.command.0, keep.with(live.command.1.len()));
    }
}

impl Apply<Remove> for Shelf {
    type Output = ();
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Remove>, _: &mut Context<Self>) {
        (commit.command.0..commit.command.1).for_each(|key| drop(self.0.remove(&key)));
    }
}

impl Apply<Crash> for Shelf {
    type Output = ();

    fn apply(&mut self, _: Commit<Crash>, _: &mut Context<Self>) {
        self.0 = kept::Map::new();
        panic!("the shelf has crashed");
    }
}

impl Answer<Sizes> for Shelf {
    type Output<'a> = BTreeMap<u32, usize>;

    fn answer(&self, _: Sizes, _: &View) -> BTreeMap<u32, usize> {
        self.0.iter().map(|(key, size)| (*key, **size)).collect()
    }
}

/// Version 2, which can still run version 1.
pub(crate) struct NextShelf(kept::Map<u32, ()>);
operations! { NextShelf { kept 1 Put<'_>; } }

impl Machine for NextShelf {
    type Options = ();
    type Event = Never;
    const VERSION: u32 = 2;
    const VERSION_OLDEST: u32 = 1;

    fn new((): ()) -> Self {
        Self(kept::Map::new())
    }
}

impl ApplyKept<Put<'_>> for NextShelf {
    type Output = ();

    fn apply(&mut self, commit: Commit<Put<'_>>, keep: Keep<'_>, _: &mut Context<Self>) {
        self.0.insert(commit.command.0, keep.with(()));
    }

    fn reinstate(&mut self, live: Live<'_, Put<'_>>, keep: Keep<'_>) {
        self.0.insert(live.command.0, keep.with(()));
    }
}

/// A tenth of a segment.
pub(crate) const LARGE_BYTES: usize = 100 << 10;
/// The key that [`Shelves::churn`] overwrites.
const HOT: u32 = 1_000_000;

/// A cluster with a keyspace of shelves, and what the first one should hold.
pub(crate) struct Shelves {
    pub(crate) world: World,
    pub(crate) expected: BTreeMap<u32, usize>,
    /// The group to which commands go.
    pub(crate) group: GroupId,
    /// With the number of its last command.
    writer: Option<(Client, Session, u64)>,
    clients: u64,
    /// The group has ended the first session of the writer, so it opens its second.
    pub(crate) is_restored: bool,
}

pub(crate) fn view(world: &mut World, place: usize) -> ReplicaView<'_> {
    let mut replicas = world.shard(place).replicas();
    replicas.find(|it| it.group == GROUP).unwrap()
}

impl Shelves {
    pub(crate) fn new(nodes: usize, groups: u32) -> Self {
        let mut world = formed(nodes, 0);
        let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
        let machine = "shelf".to_owned();
        let asked = KeyspaceCreate {
            machine,
            ..keyspace(groups)
        };
        Client::operate(&mut world, leader, 1_001).insist(&mut world, &asked);
        Self {
            world,
            expected: BTreeMap::new(),
            group: GROUP,
            writer: None,
            clients: 0,
            is_restored: false,
        }
    }

    pub(crate) fn leader(&mut self) -> usize {
        let group = self.group;
        self.world
            .until("a leader", |world| leader_of(world, group))
    }

    fn connect(&mut self, place: usize) -> Client {
        self.clients += 1;
        let mut client = Client::connect(&mut self.world, place, self.clients);
        client.group = self.group;
        client
    }

    /// The next command opens another session, at whichever node leads then.
    pub(crate) fn leave(&mut self) {
        self.writer = None;
    }

    pub(crate) fn call(&mut self, operation: u16, command: &impl Serialize) -> Result<(), Refusal> {
        if self.writer.is_none() {
            self.world.steps(10);
            let leader = self.leader();
            let mut client = self.connect(leader);
            let request = match self.is_restored {
                true => client.send_replace(&mut self.world),
                false => client.send_open(&mut self.world, 60_000),
            };
            let session = client.bound(&mut self.world, request);
            self.writer = Some((client, session, session.attached.next.number() - 1));
        }
        let (client, session, last) = self.writer.as_mut().unwrap();
        let (next, bytes) = (*last + 1, postcard::to_allocvec(command).unwrap());
        loop {
            let request =
                client.command(&mut self.world, *session, (next, next), (operation, &bytes));
            match client.wait(&mut self.world, request) {
                Told::Done(_) => break,
                Told::Refused(Refusal::Overloaded { .. }) => self.world.step(),
                Told::Refused(refusal) => return Err(refusal),
            }
        }
        *last = next;
        Ok(())
    }

    pub(crate) fn try_put(&mut self, key: u32, size: usize) -> Result<(), Refusal> {
        self.call(1, &Put(key, &"x".repeat(size)))?;
        self.expected.insert(key, size);
        Ok(())
    }

    /// Returns the index of its entry.
    pub(crate) fn put(&mut self, key: u32, size: usize) -> Index {
        self.try_put(key, size).unwrap();
        let place = self.writer.as_ref().unwrap().0.place;
        let mut replicas = self.world.shard(place).replicas();
        let host = replicas.find(|it| it.group == self.group).unwrap().host;
        host.live().unwrap().from(Index::ZERO).last().unwrap().index
    }

    /// Puts many keys, without waiting for each.
    pub(crate) fn put_at_once(&mut self, keys: std::ops::Range<u32>, size: usize) {
        let keys: Vec<u32> = keys.collect();
        for some in keys.chunks(200) {
            self.put(some[0], size);
            self.put_unanswered(some[0] + 1..some[some.len() - 1] + 1, size);
            self.expected.extend(some.iter().map(|key| (*key, size)));
        }
    }

    /// Sends commands, and leaves.
    pub(crate) fn put_unanswered(&mut self, keys: std::ops::Range<u32>, size: usize) {
        let (mut client, session, last) = self.writer.take().unwrap();
        for (sequence, key) in (last + 1..).zip(keys) {
            let bytes = postcard::to_allocvec(&Put(key, &"x".repeat(size))).unwrap();
            client.command(&mut self.world, session, (sequence, last), (1, &bytes));
        }
    }

    pub(crate) fn remove(&mut self, first: u32, end: u32) {
        self.try_remove(first, end).unwrap();
    }

    pub(crate) fn try_remove(&mut self, first: u32, end: u32) -> Result<(), Refusal> {
        self.call(2, &Remove(first, end))?;
        self.expected.retain(|key, _| !(first..end).contains(key));
        Ok(())
    }

    /// Writes about so many segments of garbage.
    pub(crate) fn churn(&mut self, segments: usize) {
        for _ in 0..segments * 10 {
            self.put(HOT, LARGE_BYTES);
        }
    }

    /// Cuts the power of all nodes, and starts them again.
    pub(crate) fn restart(&mut self) {
        let places = 0..self.world.nodes.len();
        places.clone().for_each(|place| self.world.crash(place));
        places.for_each(|place| self.world.start(place));
        self.leave();
    }

    /// Flips a bit in an entry, and in all its copies.
    pub(crate) fn damage(&mut self, place: usize, index: Index) {
        self.damage_range(place, index..=index);
    }

    pub(crate) fn damage_range(&mut self, place: usize, range: std::ops::RangeInclusive<Index>) {
        let kind = RecordKind::Entry(EntryKind::CommandKeeping);
        let is_meant =
            |record: &RecordView<'_>| record.kind() == kind && range.contains(&record.index());
        self.world.node(place).may_be_damaged();
        self.world.node(place).damage_all(GROUP, is_meant);
    }

    /// What the machine at a node answers, without asking others.
    pub(crate) fn sizes(&mut self, place: usize) -> Result<BTreeMap<u32, usize>, Refusal> {
        let mut client = self.connect(place);
        let request = client.query(&mut self.world, QueryLevel::Causal);
        match client.wait(&mut self.world, request) {
            Told::Done(output) => Ok(postcard::from_bytes(&output).unwrap()),
            Told::Refused(refusal) => Err(refusal),
        }
    }

    /// Waits until all machines run and are equal, and demands that they have what was put.
    pub(crate) fn demand_whole(&mut self) {
        let (nodes, leader) = (self.world.nodes.len(), self.leader());
        self.world
            .until("all machines run, and are equal", |world| {
                let states: Vec<_> = (0..nodes)
                    .map(|place| {
                        let it = view(world, place);
                        let runs = it.stopped.is_none() && it.host.next_to_reinstate().is_none();
                        let is_done = runs && it.host.applied_index() == it.replica.last_index();
                        is_done.then(|| it.host.digest())
                    })
                    .collect();
                states[0].filter(|_| states.iter().all(|it| *it == states[0]))
            });
        assert_eq!(self.sizes(leader).unwrap(), self.expected);
        for place in 0..nodes {
            assert_eq!(self.world.shard(place).absent_kept_entries(GROUP), []);
        }
    }
}
