//! Nodes that run step by step. In each step, every node has one tick. Its output arrives in the next step.

use crate::machine;
use margay::shard::{
    BootPlace, Clock, ConnectionId, NodeFacts, Outbox, PeerAddress, PeerId, Process, Seams, Shard,
    ShardError, SiblingMessage, boot, prepare,
};
use margay::storage::log_manifest::LOG_DIRECTORY_PREFIX;
use margay::storage::manifest::{ManifestFiles, ManifestKind};
use margay::storage::node_manifest::NodeManifest;
use margay::storage::options::Sequence;
use margay::storage::payload::Created;
use margay::storage::record::{RECORD_ALIGNMENT, RecordView};
use margay::storage::recovery::{Peers, RecoveryOptions, recover};
use margay::storage::{Disk, Log, LogOptions, Slice, StorageError};
use margay_simulation::booting::write_blank;
use margay_simulation::disk::{Completion, DiskOptions, VirtualDisk};
use margay_simulation::disk_fault::{Fate, Loss};
use margay_types::{
    GroupId, Incarnation, Index, NodeId, ProcessLife, ReplicaNumber, Rules, ShardId,
};
use margay_wire::Splitter;
use margay_wire::admin::{Durability, IoSettings};
use margay_wire::genesis::{Genesis, GenesisNode};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

const TICK_NS: u64 = 10_000_000;

pub(crate) struct TestSeams;

impl Seams for TestSeams {
    type Disk = VirtualDisk;
    type Outbox = TestOutbox;
    type Clock = TestClock;
}

#[derive(Clone, Default)]
pub(crate) struct TestClock(Rc<Cell<u64>>);

impl Clock for TestClock {
    fn now_ns(&self) -> u64 {
        self.0.get() + crate::machine::spent_ns()
    }

    fn waited_ns(&self) -> u64 {
        crate::machine::wait_for_processor()
    }
}

#[derive(Default)]
struct Put {
    clients: BTreeMap<ConnectionId, Vec<u8>>,
    peers: BTreeMap<PeerId, Vec<u8>>,
    wanted: Vec<PeerAddress>,
    /// All connections to clients are almost full, so large answers find no room.
    is_crowded: bool,
    /// How many bytes wait for each client. Used only if `line_bytes` is set.
    backlogs: BTreeMap<ConnectionId, usize>,
    /// How many bytes are sent to each client per tick. `None` means no limit.
    line_bytes: Option<usize>,
}

/// Keeps the output of a shard until the world takes it.
#[derive(Clone, Default)]
pub(crate) struct TestOutbox(Rc<RefCell<Put>>);

impl TestOutbox {
    /// The lines to the clients carry their bytes of one tick.
    fn drain_lines(&self) {
        let mut put = self.0.borrow_mut();
        let line_bytes = put.line_bytes.unwrap_or(usize::MAX);
        for waiting in put.backlogs.values_mut() {
            *waiting = waiting.saturating_sub(line_bytes);
        }
    }
}

impl Outbox for TestOutbox {
    fn send_client(&mut self, connection: ConnectionId, frame: &[u8]) {
        let mut put = self.0.borrow_mut();
        *put.backlogs.entry(connection).or_default() += frame.len();
        put.clients.entry(connection).or_default().extend(frame);
    }

    /// The same rule as in `runtime::outbox`.
    fn has_room(&self, connection: ConnectionId, bytes: usize) -> bool {
        let put = self.0.borrow();
        let waiting = put.backlogs.get(&connection).copied().unwrap_or_default();
        let is_full = put.line_bytes.is_some() && waiting > 0 && waiting + bytes > 8 << 20;
        !put.is_crowded && !is_full
    }

    fn send_peer(&mut self, peer: PeerId, bytes: &[u8]) {
        self.0
            .borrow_mut()
            .peers
            .entry(peer)
            .or_default()
            .extend(bytes);
    }

    fn send_peer_records(&mut self, peer: PeerId, records: Slice) {
        self.send_peer(peer, &records);
    }

    fn peer_backlog_bytes(&self, _: PeerId) -> u64 {
        0
    }

    fn close(&mut self, _: ConnectionId) {}

    fn set_peers(&mut self, peers: &[PeerAddress]) {
        self.0.borrow_mut().wanted = peers.to_vec();
    }

    fn send_sibling(&mut self, shard: ShardId, _: SiblingMessage) {
        unreachable!("a node of one shard has no shard {shard}")
    }
}

/// Small sizes, so that a test fills segments and pools quickly.
pub(crate) fn log_options() -> LogOptions {
    LogOptions {
        segment_bytes: 1 << 20,
        batch_bytes_max: 640 << 10,
        record_bytes_max: 288 << 10,
        pool_bytes: 4 << 20,
        retained_bytes: 512 << 10,
        writes_in_flight: 1,
        spares: 2,
        segments_max: 24,
        witness_idle: Duration::from_millis(5),
        fill_pause: Duration::ZERO,
    }
}

pub(crate) struct Node {
    pub(crate) disk: VirtualDisk,
    pub(crate) shard: Option<Box<Shard<TestSeams>>>,
    /// Whether its durable writes are held back.
    pub(crate) holds_writes: bool,
    /// Whether it is paused, and has no turns.
    pub(crate) is_paused: bool,
    /// Whether the binary of its next start has the machine `counter`.
    pub(crate) has_counter: bool,
    /// How far its clock is ahead of the world's, in nanoseconds.
    pub(crate) ahead_ns: u64,
    /// Its process was stopped just after it read the clock: its next turn begins at the time of its last one.
    pub(crate) is_stopped_in_turn: bool,
    /// The state after each of its turns, while a test records them.
    pub(crate) watched: Option<Vec<Turn>>,
    pub(crate) incarnation: Incarnation,
    /// Where it listens.
    pub(crate) address: String,
    /// Why its process has ended, if the node has left or is gone.
    pub(crate) ended: Option<ShardError>,
    /// Groups whose replicas cannot be read when it starts.
    unreadable: Vec<GroupId>,
    /// Its disk was damaged anywhere.
    is_damaged: bool,
    held: Vec<Completion>,
    life: u64,
    outbox: TestOutbox,
    clock: TestClock,
    from_peers: Vec<(PeerId, Vec<u8>)>,
    from_clients: Vec<(ConnectionId, Vec<u8>)>,
}

/// The state of a node at the end of a turn.
#[derive(Clone, Debug)]
pub(crate) struct Turn {
    /// The applied index and the commit index of each group.
    pub(crate) groups: BTreeMap<GroupId, (Index, Index)>,
    /// How many bytes the node has sent to other nodes since the step began.
    pub(crate) peer_bytes: usize,
}

impl Turn {
    fn of(shard: &Shard<TestSeams>, outbox: &TestOutbox) -> Self {
        let groups = shard.replicas().map(|view| {
            let (applied, committed) = (view.host.applied_index(), view.replica.commit_index());
            (view.group, (applied, committed))
        });
        Self {
            groups: groups.collect(),
            peer_bytes: outbox.0.borrow().peers.values().map(Vec::len).sum(),
        }
    }

    /// Whether the group has committed entries that are not applied.
    pub(crate) fn is_behind(&self, group: GroupId) -> bool {
        let (applied, committed) = self.groups[&group];
        applied < committed
    }
}

/// All nodes. Node `n` has place `n - 1`.
pub(crate) struct World {
    pub(crate) nodes: Vec<Node>,
    /// Pairs of places that cannot reach each other.
    pub(crate) cuts: BTreeSet<(usize, usize)>,
    /// All bytes that each connection has received from its node.
    pub(crate) answers: BTreeMap<(usize, ConnectionId), Vec<u8>>,
    /// How many bytes each place has received from each other place, by (sender, receiver).
    pub(crate) carried_bytes: BTreeMap<(usize, usize), usize>,
    /// What the peers sent to each other, while a test records it: sender, receiver, bytes.
    pub(crate) overheard: Option<Vec<(usize, usize, Vec<u8>)>>,
    up: BTreeSet<(usize, usize)>,
    pub(crate) now_ns: u64,
}

/// Where records of a group may begin in a segment. A checksum at every offset would take long.
fn offsets_of(group: GroupId, bytes: &[u8]) -> impl Iterator<Item = usize> {
    let offsets = (0..bytes.len() - 12).step_by(RECORD_ALIGNMENT);
    offsets.filter(move |at| bytes[at + 8..at + 12] == group.number().to_le_bytes())
}

fn data() -> PathBuf {
    PathBuf::from("data")
}

fn peer(place: usize) -> PeerId {
    PeerId {
        node: NodeId::new(u16::try_from(place + 1).unwrap()),
        shard: ShardId::new(0),
    }
}

impl World {
    /// Blank nodes that are running.
    pub(crate) fn blank(count: usize) -> Self {
        let mut world = Self {
            nodes: (0..count)
                .map(|place| Node::format(place, place + 1))
                .collect(),
            cuts: BTreeSet::new(),
            answers: BTreeMap::new(),
            carried_bytes: BTreeMap::new(),
            overheard: None,
            up: BTreeSet::new(),
            now_ns: TICK_NS,
        };
        (0..count).for_each(|place| world.start(place));
        world
    }

    /// The genesis of a cluster of these nodes, with the newest rules.
    pub(crate) fn genesis(&self) -> Genesis {
        let node = |(place, node): (usize, &Node)| GenesisNode {
            incarnation: node.incarnation,
            address: format!("node-{place}:7400"),
            shards: 1,
        };
        let nodes = self.nodes.iter().enumerate().map(node).collect();
        let genesis = Genesis::new("test".to_owned(), nodes).unwrap();
        genesis.with_rules(Rules::NEWEST)
    }

    pub(crate) fn start(&mut self, place: usize) {
        let now_ns = self.now_ns;
        self.node(place).start(place, now_ns);
    }

    /// Gives a node that is down an empty disk, formatted anew.
    pub(crate) fn wipe(&mut self, place: usize) {
        let life = self.nodes[place].life;
        self.nodes[place] = Node::format(place, place + 101);
        self.nodes[place].life = life;
    }

    /// Cuts the power of a node. Everything that was not durable is lost.
    pub(crate) fn crash(&mut self, place: usize) {
        let node = self.node(place);
        node.disk = node.disk.crash(&Loss::All(Fate::Lost));
        node.shard = None;
        node.held.clear();
        node.from_peers.clear();
        node.from_clients.clear();
        let others: Vec<usize> = (0..self.nodes.len())
            .filter(|other| *other != place)
            .collect();
        for other in others {
            self.disconnect(place, other);
        }
    }

    pub(crate) fn node(&mut self, place: usize) -> &mut Node {
        &mut self.nodes[place]
    }

    pub(crate) fn shard(&mut self, place: usize) -> &mut Shard<TestSeams> {
        self.nodes[place].shard.as_mut().expect("the node runs")
    }

    /// Cuts a node off from all others.
    pub(crate) fn isolate(&mut self, place: usize) {
        let others: Vec<usize> = (0..self.nodes.len())
            .filter(|other| *other != place)
            .collect();
        for other in others {
            self.cuts.insert((place.min(other), place.max(other)));
            self.disconnect(place, other);
        }
    }

    /// Drops everything that is on its way from peers to a node. Their connections stay open.
    pub(crate) fn lose_words(&mut self, place: usize) {
        self.nodes[place].from_peers.clear();
    }

    fn disconnect(&mut self, a: usize, b: usize) {
        if !self.up.remove(&(a.min(b), a.max(b))) {
            return;
        }
        for (here, there) in [(a, b), (b, a)] {
            let node = &mut self.nodes[here];
            node.from_peers.retain(|(from, _)| *from != peer(there));
            if let Some(shard) = &mut node.shard {
                shard.on_peer_down(peer(there));
            }
        }
    }

    fn connect(&mut self) {
        for a in 0..self.nodes.len() {
            for b in a + 1..self.nodes.len() {
                let (one, other, pair) = (&self.nodes[a], &self.nodes[b], (a, b));
                let is_dialed =
                    (one.dials(other) || other.dials(one)) && !self.cuts.contains(&pair);
                if !(one.wants(b, other) && other.wants(a, one)) {
                    self.disconnect(a, b);
                    if is_dialed {
                        self.introduce(a, b);
                    }
                    continue;
                }
                if !is_dialed || !self.up.insert(pair) {
                    continue;
                }
                for (here, there) in [(a, b), (b, a)] {
                    let life = self.nodes[there].process_life(there);
                    self.shard(here).on_peer_up(peer(there), life);
                }
            }
        }
    }

    /// Two nodes refuse each other. If they are of one cluster, they exchange their tables of nodes.
    fn introduce(&mut self, a: usize, b: usize) {
        let [one, other] = [a, b].map(|place| self.shard(place).membership().map(|it| it.0));
        if one != other || self.nodes[a].is_paused || self.nodes[b].is_paused {
            return;
        }
        for (from, to) in [(a, b), (b, a)] {
            let table = self.shard(from).introduction();
            for frame in Splitter::default().split_any(&table) {
                self.shard(to).on_introduction(&frame.unwrap());
            }
        }
    }

    /// Adds a blank node that is running. Returns its place.
    pub(crate) fn add(&mut self) -> usize {
        let place = self.nodes.len();
        self.nodes.push(Node::format(place, place + 1));
        self.start(place);
        place
    }

    pub(crate) fn tell(&mut self, place: usize, connection: ConnectionId, bytes: Vec<u8>) {
        self.nodes[place].from_clients.push((connection, bytes));
    }

    /// Passes bytes to a node as if a peer had sent them.
    pub(crate) fn tell_as_peer(&mut self, place: usize, from: usize, bytes: Vec<u8>) {
        self.nodes[place].from_peers.push((peer(from), bytes));
    }

    /// Runs one tick on every node.
    pub(crate) fn step(&mut self) {
        self.now_ns += TICK_NS;
        self.connect();
        let mut sent = Vec::new();
        for (place, node) in self.nodes.iter_mut().enumerate() {
            machine::enter(place);
            let put = node.step(self.now_ns);
            for (connection, bytes) in put.clients {
                self.answers
                    .entry((place, connection))
                    .or_default()
                    .extend(bytes);
            }
            sent.extend(put.peers.into_iter().map(|(to, bytes)| (place, to, bytes)));
        }
        for (from, to, bytes) in sent {
            let to = usize::from(to.node.number()) - 1;
            if self.up.contains(&(from.min(to), from.max(to))) {
                *self.carried_bytes.entry((from, to)).or_default() += bytes.len();
                if let Some(overheard) = &mut self.overheard {
                    overheard.push((from, to, bytes.clone()));
                }
                self.nodes[to].from_peers.push((peer(from), bytes));
            }
        }
    }

    pub(crate) fn steps(&mut self, count: usize) {
        (0..count).for_each(|_| self.step());
    }

    /// Runs steps until the condition returns a value.
    pub(crate) fn until<T>(
        &mut self,
        what: &str,
        mut look: impl FnMut(&mut Self) -> Option<T>,
    ) -> T {
        for _ in 0..1_000 {
            if let Some(found) = look(self) {
                return found;
            }
            self.step();
        }
        panic!("after ten seconds still not: {what}");
    }
}

impl Node {
    fn format(place: usize, incarnation: usize) -> Self {
        let options = DiskOptions {
            seed: place as u64,
            ..DiskOptions::default()
        };
        let disk = VirtualDisk::new(options);
        let incarnation = Incarnation::new([u8::try_from(incarnation).unwrap(); 16]);
        disk.run(write_blank(disk.clone(), incarnation)).unwrap();
        Self {
            disk,
            shard: None,
            holds_writes: false,
            is_paused: false,
            has_counter: true,
            ahead_ns: 0,
            is_stopped_in_turn: false,
            watched: None,
            incarnation,
            address: format!("node-{place}:7400"),
            ended: None,
            unreadable: Vec::new(),
            is_damaged: false,
            held: Vec::new(),
            life: 0,
            outbox: TestOutbox::default(),
            clock: TestClock::default(),
            from_peers: Vec::new(),
            from_clients: Vec::new(),
        }
    }

    /// Does it take the node at a place for a peer?
    fn wants(&self, place: usize, other: &Self) -> bool {
        let (put, wanted) = (self.outbox.0.borrow(), (peer(place), other.incarnation));
        self.shard.is_some() && (put.wanted.iter()).any(|it| (it.peer, it.incarnation) == wanted)
    }

    /// Does it look for a peer where another node runs?
    fn dials(&self, other: &Self) -> bool {
        let put = self.outbox.0.borrow();
        let run = self.shard.is_some() && other.shard.is_some();
        run && put.wanted.iter().any(|it| it.address == other.address)
    }

    fn process_life(&self, place: usize) -> ProcessLife {
        ProcessLife::new(place as u64 * 1_000 + self.life)
    }

    /// Writes a replica that this version cannot read, as another version would, while the node is down.
    pub(crate) fn write_unreadable(&mut self, group: GroupId) {
        let created = Created {
            incarnation: self.incarnation,
            replica: ReplicaNumber::new(1),
            recovery_number: 0,
            machine: "count".to_owned(),
            description: b"of a later version".to_vec(),
        };
        self.write_to_log(|log| log.replace_group(group, &created));
        self.unreadable.push(group);
    }

    /// The number of files of its log, spares included.
    pub(crate) fn segments(&self) -> usize {
        let directory = data().join(format!("{LOG_DIRECTORY_PREFIX}0"));
        let files = self.disk.run(self.disk.list(&directory)).unwrap();
        files
            .iter()
            .filter(|file| file.ends_with(".segment"))
            .count()
    }

    /// Flips a bit in the newest command of a group while the node is down.
    pub(crate) fn damage(&mut self, group: GroupId) {
        self.damage_before(group, 0);
    }

    /// Flips a bit in a command that has this many commands behind it.
    pub(crate) fn damage_before(&mut self, group: GroupId, newer: usize) {
        let directory = data().join(format!("{LOG_DIRECTORY_PREFIX}0"));
        let files = self.disk.run(self.disk.list(&directory)).unwrap();
        let segments = files.iter().filter(|file| file.ends_with(".segment"));
        let mut commands = BTreeMap::new();
        for path in segments.map(|file| directory.join(file)) {
            let bytes = self.disk.bytes(&path).unwrap();
            for offset in offsets_of(group, &bytes) {
                let record = RecordView::parse(&bytes[offset..]);
                let found = record.ok().filter(|record| {
                    record.group() == group && record.entry().is_some_and(|it| it.kind.is_command())
                });
                if let Some(found) = found {
                    commands.insert(found.index(), (path.clone(), offset));
                }
            }
        }
        let (_, (path, offset)) = commands.iter().rev().nth(newer).expect("so many commands");
        self.disk.flip_bit(path, *offset as u64 + 60, 1).unwrap();
        self.unreadable.push(group);
    }

    /// Flips a bit in every record of a group that is meant.
    pub(crate) fn damage_all(
        &mut self,
        group: GroupId,
        is_meant: impl Fn(&RecordView<'_>) -> bool,
    ) {
        let directory = data().join(format!("{LOG_DIRECTORY_PREFIX}0"));
        let files = self.disk.run(self.disk.list(&directory)).unwrap();
        let segments = files.iter().filter(|file| file.ends_with(".segment"));
        for path in segments.map(|file| directory.join(file)) {
            let bytes = self.disk.bytes(&path).unwrap();
            for offset in offsets_of(group, &bytes) {
                let record = RecordView::parse(&bytes[offset..]);
                if record.is_ok_and(|record| record.group() == group && is_meant(&record)) {
                    self.disk.flip_bit(&path, offset as u64 + 60, 1).unwrap();
                }
            }
        }
        self.unreadable.push(group);
    }

    /// Takes a replica out of the log while the node is down, as if its records were lost.
    pub(crate) fn lose(&mut self, group: GroupId) {
        self.write_to_log(|log| log.remove_group(group));
    }

    /// Writes a replica of a group that nobody created, with the birth of another one, while the node is down.
    pub(crate) fn write_stray(&mut self, group: GroupId, other: GroupId) {
        let disk = self.disk.clone();
        self.write_to_log(|log| {
            let created = disk.run(log.load_created(other)).unwrap();
            log.create_group(group, &created)
        });
    }

    /// Takes all free slots of the log with copies of a group's tombstone, while the node is down.
    pub(crate) fn fill_slots(&mut self, group: GroupId) {
        let disk = self.disk.clone();
        let (mut number, mut is_full) = (100_000, false);
        while !is_full {
            self.write_to_log(|log| {
                let (created, mut last) = (disk.run(log.load_created(group)).unwrap(), Sequence(0));
                for _ in 0..(log.groups_max() - log.group_count()).min(400) {
                    number += 1;
                    last = log.create_group(GroupId::new(number), &created)?;
                }
                is_full = log.group_count() == log.groups_max();
                Ok(last)
            });
        }
    }

    fn write_to_log(
        &self,
        write: impl FnOnce(&mut Log<VirtualDisk>) -> Result<Sequence, StorageError>,
    ) {
        let options = RecoveryOptions {
            log: log_options(),
            process_life: ProcessLife::new(u64::MAX),
            peers: Peers::Some,
        };
        let directory = data().join(format!("{LOG_DIRECTORY_PREFIX}0"));
        let recovering = recover(self.disk.clone(), &directory, &options);
        let mut log = self.disk.run(recovering).unwrap().log;
        let Sequence(sequence) = write(&mut log).unwrap();
        while log.durable().0 < sequence {
            log.submit().unwrap();
            self.disk
                .advance(self.disk.now() + Duration::from_millis(1));
            self.disk.turn();
            for completion in self.disk.take_completions() {
                log.on_written(completion.token, completion.result).unwrap();
            }
        }
    }

    /// Its next starts may find any damage.
    pub(crate) fn may_be_damaged(&mut self) {
        self.is_damaged = true;
    }

    /// The unreadable replica was replaced.
    pub(crate) fn is_mended(&mut self) {
        self.unreadable.clear();
    }

    /// Changes the manifest while the node is down.
    pub(crate) fn change_manifest(&self, change: impl FnOnce(&mut NodeManifest)) {
        let (disk, path) = (self.disk.clone(), data());
        self.disk.run(async {
            let opened = ManifestFiles::open(disk, &path, ManifestKind::Node).await;
            let (mut files, body) = opened.unwrap();
            let mut manifest = NodeManifest::parse(&body).unwrap();
            change(&mut manifest);
            files.replace(manifest.encode()).await.unwrap();
        });
    }

    fn start(&mut self, place: usize, now_ns: u64) {
        self.life += 1;
        self.outbox = TestOutbox::default();
        self.clock.0.set(now_ns + self.ahead_ns);
        self.holds_writes = false;
        let life = self.process_life(place);
        let (disk, path) = (self.disk.clone(), data());
        let booted = async {
            let process = Process {
                life,
                shard_count: 1,
                secret: life.number(),
            };
            let node = prepare(&disk, &path, process, log_options()).await?;
            let place = BootPlace {
                data: &path,
                shard: ShardId::FIRST,
            };
            let parts = (node.manifest, Some(node.files));
            boot(&disk, place, parts, log_options()).await
        };
        let restored = self.disk.run(booted).unwrap();
        let damaged = restored.found.damaged.iter().map(|found| found.group);
        let damaged: Vec<GroupId> = damaged.collect();
        if !self.is_damaged {
            assert_eq!(damaged, self.unreadable, "nothing else was damaged");
        }
        let facts = NodeFacts {
            incarnation: self.incarnation,
            life,
            address: self.address.clone(),
            version: "test".to_owned(),
            durability: Durability::Memory,
            io: IoSettings {
                write_unit_bytes: 4096,
                in_flight_writes_max: 1,
                registered_buffers: false,
                sync: "virtual".to_owned(),
                device: "virtual".to_owned(),
            },
            raft: margay_raft::Options::default(),
            election_timeout_min: margay_types::Ticks::new(0),
            is_bare_metal: false,
            homing_ticks: margay::limits::HOMING_TICKS,
            seed: life.number() * 7919,
            shard: ShardId::FIRST,
            shard_count: 1,
            shard_ports: Vec::new(),
        };
        let (outbox, clock) = (self.outbox.clone(), self.clock.clone());
        let pool = restored.log.pool().clone();
        let registry = machine::registry(self.has_counter);
        let shard = Shard::new(facts, registry, restored, outbox, clock);
        // The runtime does the same: `service.rs` names the pool, and the loop registers it after the future that made
        // the shard has ended (`core_loop.rs`, `start_cold`).
        pool.register(margay::limits::REGISTERED_BLOCKS);
        self.shard = Some(Box::new(shard));
    }

    fn step(&mut self, now_ns: u64) -> Put {
        let Some(shard) = &mut self.shard else {
            return Put::default();
        };
        if self.is_paused {
            return Put::default();
        }
        self.outbox.drain_lines();
        if !std::mem::take(&mut self.is_stopped_in_turn) {
            self.clock.0.set(now_ns + self.ahead_ns);
        }
        self.disk
            .advance(Duration::from_nanos(now_ns).max(self.disk.now()));
        let mut is_first = true;
        loop {
            self.disk.turn();
            self.held.extend(self.disk.take_completions());
            let returned = match self.holds_writes {
                true => Vec::new(),
                false => std::mem::take(&mut self.held),
            };
            if !is_first && returned.is_empty() && !shard.has_more() {
                break;
            }
            shard.begin_turn();
            self.clock.0.set(now_ns + self.ahead_ns);
            for completion in returned {
                shard.on_written(completion.token, completion.result);
            }
            if is_first {
                shard.on_tick();
                for (from, bytes) in std::mem::take(&mut self.from_peers) {
                    for frame in Splitter::default().split_any(&bytes) {
                        shard.on_peer_frame(from, &frame.unwrap());
                    }
                }
                for (from, bytes) in std::mem::take(&mut self.from_clients) {
                    for frame in Splitter::default().split_any(&bytes) {
                        shard.on_client_frame(from, &frame.unwrap());
                    }
                }
            }
            is_first = false;
            shard.end_turn();
            shard.check();
            if let Some(watched) = &mut self.watched {
                watched.push(Turn::of(shard, &self.outbox));
            }
            if self.disk.is_crashed() {
                self.shard = None;
                return Put::default();
            }
            if let Some(failure) = shard.take_failure() {
                let is_end = matches!(failure, ShardError::Left | ShardError::Gone(_));
                assert!(is_end, "the shard stops: {failure}");
                (self.shard, self.ended) = (None, Some(failure));
                self.disk = self.disk.crash(&Loss::All(Fate::Lost));
                self.held.clear();
                return Put::default();
            }
        }
        let mut put = self.outbox.0.borrow_mut();
        Put {
            clients: std::mem::take(&mut put.clients),
            peers: std::mem::take(&mut put.peers),
            wanted: Vec::new(),
            ..Put::default()
        }
    }

    /// Limits how many bytes are sent to each client per tick.
    pub(crate) fn slow_lines(&self, line_bytes: usize) {
        self.outbox.0.borrow_mut().line_bytes = Some(line_bytes);
    }

    /// Fills all connections to clients, or empties them.
    pub(crate) fn crowd(&self, is_crowded: bool) {
        self.outbox.0.borrow_mut().is_crowded = is_crowded;
    }
}
