//! One node: its disk, its start and its turns.

use super::seams::{Put, TestClock, TestOutbox};
use crate::machine;
use margay_engine::shard::{
    BootTarget, ConnectionId, NodeFacts, PeerId, Process, Shard, ShardError, boot, prepare,
};
use margay_engine::storage::LogOptions;
use margay_simulation::booting::format_data_directory;
use margay_simulation::disk::{Completion, DiskOptions, VirtualDisk};
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_simulation::node::environment::VirtualEnvironment;
use margay_types::{BootId, GroupId, Incarnation, Index, NodeId, ShardId};
use margay_wire::Splitter;
use margay_wire::admin::{Durability, IoReport, IoSettings};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

thread_local! {
    /// The size of the segments of the nodes that this test starts.
    pub(crate) static SEGMENT_BYTES: std::cell::Cell<u64> = const { std::cell::Cell::new(1 << 20) };
}

/// Small sizes, so that a test fills segments and pools quickly.
pub(crate) fn log_options() -> LogOptions {
    LogOptions {
        segment_bytes: SEGMENT_BYTES.get(),
        batch_bytes_max: 640 << 10,
        record_bytes_max: 288 << 10,
        pool_bytes: 4 << 20,
        cached_bytes_max: 512 << 10,
        writes_in_flight: 1,
        spares: 2,
        reserves_checkpoints: false,
        write_interval_ns: 0,
        segments_max: 24,
        witness_idle: Duration::from_millis(5),
        removal_pause: Duration::ZERO,
    }
}

pub(crate) struct Node {
    pub(crate) disk: VirtualDisk,
    pub(crate) shard: Option<Box<Shard<VirtualEnvironment>>>,
    /// Whether its durable writes are held back.
    pub(crate) holds_writes: bool,
    /// Whether its work apart from the loop, such as reading a state back, is held back.
    pub(crate) holds_tasks: bool,
    /// Whether it has only one turn in a step.
    pub(crate) is_slow: bool,
    /// Whether its sole voters listen for other members after a restart. By default they do not, as under `margay dev`,
    /// because most tests that restart a single node are about its first moments.
    pub(crate) listens: bool,
    /// Whether it is paused, and has no turns.
    pub(crate) is_paused: bool,
    /// Whether the binary of its next start has the machine `counter`.
    pub(crate) has_counter: bool,
    /// Whether it has version 2 of the machine `shelf`.
    pub(crate) has_next_shelf: bool,
    /// The setting `log.reserve_checkpoints` at its next start.
    pub(crate) reserves_checkpoints: bool,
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
    pub(super) unreadable: Vec<GroupId>,
    /// Its disk was damaged anywhere.
    pub(super) is_damaged: bool,
    pub(super) held: Vec<Completion>,
    pub(super) life: u64,
    outbox: TestOutbox,
    clock: TestClock,
    pub(super) from_peers: Vec<(PeerId, Vec<u8>)>,
    pub(super) from_clients: Vec<(ConnectionId, Vec<u8>)>,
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
    fn of(shard: &Shard<VirtualEnvironment>, outbox: &TestOutbox) -> Self {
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

pub(super) fn data() -> PathBuf {
    PathBuf::from("data")
}

pub(super) fn peer(place: usize) -> PeerId {
    PeerId {
        node: NodeId::new(u16::try_from(place + 1).unwrap()),
        shard: ShardId::new(0),
    }
}

impl Node {
    pub(super) fn format(place: usize, incarnation: usize) -> Self {
        let options = DiskOptions {
            seed: place as u64,
            ..DiskOptions::default()
        };
        let disk = VirtualDisk::new(options);
        let incarnation = Incarnation::new([u8::try_from(incarnation).unwrap(); 16]);
        disk.run(format_data_directory(disk.clone(), incarnation))
            .unwrap();
        Self {
            disk,
            shard: None,
            holds_writes: false,
            holds_tasks: false,
            is_slow: false,
            listens: false,
            is_paused: false,
            has_counter: true,
            has_next_shelf: false,
            reserves_checkpoints: false,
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
    pub(super) fn wants(&self, place: usize, other: &Self) -> bool {
        let (put, wanted) = (self.outbox.0.borrow(), (peer(place), other.incarnation));
        self.shard.is_some() && (put.wanted.iter()).any(|it| (it.peer, it.incarnation) == wanted)
    }

    /// Does it look for a peer where another node runs?
    pub(super) fn dials(&self, other: &Self) -> bool {
        let put = self.outbox.0.borrow();
        let run = self.shard.is_some() && other.shard.is_some();
        run && put.wanted.iter().any(|it| it.address == other.address)
    }

    pub(super) fn process_life(&self, place: usize) -> BootId {
        BootId::new(place as u64 * 1_000 + self.life)
    }

    pub(super) fn start(&mut self, place: usize, now_ns: u64) {
        self.life += 1;
        self.outbox = TestOutbox::default();
        self.clock.0.set(now_ns + self.ahead_ns);
        self.holds_writes = false;
        let boot_id = self.process_life(place);
        let (disk, path) = (self.disk.clone(), data());
        let booted = async {
            let process = Process {
                boot_id,
                shard_count: 1,
                secret: boot_id.number(),
            };
            let node = prepare(&disk, &path, process, log_options()).await?;
            let place = BootTarget {
                data: &path,
                shard: ShardId::FIRST,
            };
            let parts = (node.manifest, Some(node.files));
            let options = LogOptions {
                reserves_checkpoints: self.reserves_checkpoints,
                ..log_options()
            };
            boot(&disk, place, parts, options).await
        };
        let restored = self.disk.run(booted).unwrap();
        let damaged = restored.replicas.damaged.iter().map(|found| found.group);
        let damaged: Vec<GroupId> = damaged.collect();
        if !self.is_damaged {
            assert_eq!(damaged, self.unreadable, "nothing else was damaged");
        }
        let mut raft = margay_raft::Options::default();
        if !self.listens {
            raft.listen_ticks = margay_types::Ticks::new(0);
        }
        let facts = NodeFacts {
            incarnation: self.incarnation,
            boot_id,
            address: self.address.clone(),
            version: "test".to_owned(),
            durability: Durability::Memory,
            driver: IoReport::default(),
            io: IoSettings {
                write_unit_bytes: 4096,
                in_flight_writes_max: 1,
                registered_buffers: false,
                sync: "virtual".to_owned(),
                device: "virtual".to_owned(),
            },
            raft,
            election_timeout_min: margay_types::Ticks::new(0),
            settings: Vec::new(),
            services: margay_wire::admin::Services::default(),
            is_bare_metal: false,
            rebalance_delay_ticks: margay_engine::limits::REBALANCE_DELAY_TICKS,
            seed: boot_id.number() * 7919,
            shard: ShardId::FIRST,
            shard_count: 1,
        };
        let (outbox, clock) = (self.outbox.clone(), self.clock.clone());
        let registry = machine::registry(self.has_counter, self.has_next_shelf);
        let shard = Shard::<VirtualEnvironment>::new(
            facts,
            registry,
            restored,
            Box::new(outbox),
            Box::new(clock),
        );
        self.shard = Some(Box::new(shard));
    }

    pub(super) fn step(&mut self, now_ns: u64) -> Put {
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
        let now = Duration::from_nanos(now_ns).max(self.disk.now());
        self.disk.advance(now);
        self.disk.set_node_clock(now_ns + self.ahead_ns);
        let mut is_first = true;
        while is_first || !self.is_slow {
            if !self.holds_tasks {
                self.disk.turn();
            }
            self.held.extend(self.disk.take_completions());
            let returned = (!self.holds_writes).then(|| std::mem::take(&mut self.held));
            let returned = returned.unwrap_or_default();
            // Each part of an entry that pauses takes a tick.
            let is_paused = shard.replicas().any(|it| it.host.is_paused());
            if !is_first && returned.is_empty() && (is_paused || !shard.has_pending_work()) {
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
                    for frame in Splitter::default().split(&bytes) {
                        shard.on_peer_frame(from, &frame.unwrap());
                    }
                }
                for (from, bytes) in std::mem::take(&mut self.from_clients) {
                    for frame in Splitter::default().split(&bytes) {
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
                self.disk = self.disk.crash(&CrashLoss::All(CrashOutcome::Lost));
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

    /// With a date, the commands of operators are audited.
    pub(crate) fn set_date_ms(&self, date_ms: u64) {
        self.clock.1.set(Some(date_ms));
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
