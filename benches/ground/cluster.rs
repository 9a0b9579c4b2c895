//! Three nodes with one shard each, all in one thread. The disks and the network cost nothing. So what remains is the
//! work of the shards.
//!
//! ```text
//!   round   commands of every client ─> nodes 1, 2, 3, 1, ... one turn each ─> until every client has its answers
//! ```

use super::NullDisk;
use margay_engine::shard::{
    BootTarget, Clock, ConnectionId, Environment, NodeFacts, Outbox, PeerAddress, PeerId, Process,
    Shard, SiblingMessage, boot, prepare,
};
use margay_engine::storage::{LogOptions, Slice};
use margay_machine::{Command as _, CommandHeader, Registry};
use margay_resources::bench::{Append, Bench};
use margay_simulation::booting::format_data_directory;
use margay_types::{
    BootId, ClientId, GroupId, Incarnation, NodeId, SequenceNumber, SessionId, ShardId,
};
use margay_wire::Checksums;
use margay_wire::Splitter;
use margay_wire::admin::{
    self, Bootstrap, Durability, IoReport, IoSettings, KeyspaceCreate, Request, write_request,
};
use margay_wire::client::{self, Answer, Attachment, Command, Open};
use margay_wire::genesis::{Genesis, GenesisNode};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

const NODES: u16 = 3;
const TICK_NS: u64 = 10_000_000;
/// How many turns each node has per tick, while clients send.
const TURNS_PER_TICK: u64 = 8;
/// After this many ticks, all leaders are on their home nodes and stay there.
const SETTLED_TICKS: u64 = 150;
const COMMAND_BYTES: usize = 256;
const CONNECTION: ConnectionId = ConnectionId {
    shard: ShardId::FIRST,
    number: 1,
};

struct BenchSeams;

impl Environment for BenchSeams {
    type Disk = NullDisk;
    type Outbox = Wires;
    type Clock = BenchClock;
}

#[derive(Clone, Default)]
struct BenchClock(Rc<Cell<u64>>);

impl Clock for BenchClock {
    fn now_ns(&self) -> u64 {
        self.0.get()
    }
}

/// What a node sent: to its clients, and to each other node.
#[derive(Default)]
struct Put {
    clients: Vec<u8>,
    peers: [Vec<u8>; NODES as usize],
}

#[derive(Clone, Default)]
struct Wires(Rc<RefCell<Put>>);

impl Outbox for Wires {
    fn send_client(&mut self, _: ConnectionId, frame: &[u8]) {
        self.0.borrow_mut().clients.extend_from_slice(frame);
    }

    fn send_peer(&mut self, peer: PeerId, bytes: &[u8]) {
        self.0.borrow_mut().peers[place_of(peer)].extend_from_slice(bytes);
    }

    fn send_peer_records(&mut self, peer: PeerId, records: Slice) {
        self.send_peer(peer, &records);
    }

    fn peer_backlog_bytes(&self, _: PeerId) -> u64 {
        0
    }

    fn close(&mut self, _: ConnectionId) {}

    fn set_peers(&mut self, _: &[PeerAddress]) {}

    fn send_sibling(&mut self, _: ShardId, _: SiblingMessage) {}
}

fn peer(place: usize) -> PeerId {
    PeerId {
        node: NodeId::new(u16::try_from(place + 1).expect("three nodes")),
        shard: ShardId::FIRST,
    }
}

fn place_of(peer: PeerId) -> usize {
    usize::from(peer.node.number()) - 1
}

/// A node, and the bytes that it receives in its next turn.
struct Node {
    shard: Shard<BenchSeams>,
    disk: NullDisk,
    wires: Wires,
    clock: BenchClock,
    from_clients: Vec<u8>,
    from_peers: [Vec<u8>; NODES as usize],
}

/// The session of one client, and how many commands it has sent.
struct Session {
    place: usize,
    session: SessionId,
    attachment: Attachment,
    sent: u64,
}

/// How often a request of an operator is repeated. A node that has just started may refuse the first ones.
const ATTEMPTS_MAX: u32 = 10_000;

/// All nodes, and the sessions of their clients.
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    now_ns: u64,
    turns: u64,
    turns_per_tick: u64,
    sessions: Vec<Session>,
    answered: u64,
}

impl Cluster {
    /// Forms a cluster with this many groups, and spreads this many clients over them.
    pub(crate) fn new(groups: u32, clients: u32) -> Self {
        let nodes: Vec<Node> = (0..usize::from(NODES)).map(Node::start).collect();
        let mut cluster = Self {
            nodes,
            now_ns: TICK_NS,
            turns: 0,
            turns_per_tick: 1,
            sessions: Vec::new(),
            answered: 0,
        };
        cluster.form(groups);
        for node in &mut cluster.nodes {
            // From now on, a client has the connection.
            node.shard.on_client_closed(CONNECTION);
            node.shard.on_client_open(CONNECTION);
        }
        cluster.open_sessions(groups, clients);
        cluster.turns_per_tick = TURNS_PER_TICK;
        cluster
    }

    /// Every client sends `in_flight` commands and receives their answers. This is never inlined, so that a profiler
    /// can attribute the time to it.
    #[inline(never)]
    pub(crate) fn round(&mut self, in_flight: u64) {
        let mut payload = [7; COMMAND_BYTES + 24];
        let mut wanted = 0;
        for session in &mut self.sessions {
            let first = SequenceNumber::new(session.sent + 1);
            for _ in 0..in_flight {
                session.sent += 1;
                let number = SequenceNumber::new(session.sent);
                let operation = <Append<'_> as margay_machine::Command<Bench>>::OPERATION;
                let header = CommandHeader::new(session.session, number, first, operation);
                payload[..24].copy_from_slice(header.bytes());
                let command = Command {
                    attachment: session.attachment,
                    payload: &payload,
                };
                command.write(&mut self.nodes[session.place].from_clients, wanted);
                wanted += 1;
            }
        }
        self.answered = 0;
        while self.answered < wanted {
            self.turn(|_, answer| assert!(matches!(answer, Answer::Done(_)), "{answer:?}"));
        }
    }

    /// Runs one turn of every node. Counts the answers to clients, and passes them to `told`.
    fn turn(&mut self, mut told: impl FnMut(u64, Answer<'_>)) {
        self.turns += 1;
        let is_tick = self.turns.is_multiple_of(self.turns_per_tick);
        self.now_ns += TICK_NS / self.turns_per_tick;
        for place in 0..self.nodes.len() {
            let node = &mut self.nodes[place];
            node.turn(self.now_ns, is_tick);
            let wires = node.wires.clone();
            let mut put = wires.0.borrow_mut();
            Checksums::default().add(&mut put.clients);
            for frame in Splitter::default().split(&put.clients) {
                let frame = frame.expect("a shard writes good frames");
                let response = client::response(frame.body).expect("a good answer");
                self.answered += 1;
                told(frame.request, response.answer);
            }
            put.clients.clear();
            for (to, bytes) in put.peers.iter_mut().enumerate() {
                self.nodes[to].from_peers[place].append(bytes);
            }
        }
    }

    /// Sends a request to a node, and waits for the answer. `None` if it was refused.
    fn ask(&mut self, place: usize, bytes: &[u8]) -> Option<Vec<u8>> {
        self.nodes[place].from_clients.extend_from_slice(bytes);
        let mut output = None;
        self.answered = 0;
        while self.answered == 0 {
            self.turn(|_, answer| {
                if let Answer::Done(done) = answer {
                    output = Some(done.to_vec());
                }
            });
        }
        output
    }

    fn admin<R: Request>(&mut self, place: usize, asked: &R) {
        let mut bytes = Vec::new();
        write_request(&mut bytes, 1, asked).expect("it encodes");
        let is_done = (0..ATTEMPTS_MAX).any(|_| self.ask(place, &bytes).is_some());
        assert!(is_done, "the cluster refuses {:?}", R::KIND);
    }

    fn form(&mut self, groups: u32) {
        let node = |place: usize| GenesisNode {
            incarnation: incarnation(place),
            address: format!("node-{place}:7400"),
            shards: 1,
        };
        let nodes = (0..usize::from(NODES)).map(node).collect();
        let genesis = Genesis::new("bench".to_owned(), nodes)
            .expect("three nodes")
            .with_rules(margay_types::Rules::NEWEST);
        for place in 0..usize::from(NODES) {
            let genesis = genesis.encode();
            self.admin(place, &Bootstrap { genesis });
        }
        for (place, node) in self.nodes.iter_mut().enumerate() {
            for other in (0..usize::from(NODES)).filter(|other| *other != place) {
                let boot_id = BootId::new(other as u64 + 1);
                node.shard.on_peer_up(peer(other), boot_id);
            }
        }
        self.until_led(1);
        let leader = self.leader_of(GroupId::SYSTEM).expect("just seen");
        let asked = KeyspaceCreate {
            name: "bench".to_owned(),
            machine: "bench".to_owned(),
            machine_version: 1,
            options: Vec::new(),
            groups,
            replicas: 0,
        };
        self.admin(leader, &asked);
        self.until_led(groups as usize + 1);
    }

    fn until_led(&mut self, groups: usize) {
        let led = |cluster: &Self| {
            let nodes = cluster.nodes.iter();
            nodes
                .flat_map(|node| node.shard.replicas())
                .filter(|view| {
                    view.replica.is_leader()
                        && view.host.applied_index() > margay_types::Index::ZERO
                })
                .count()
        };
        let settled = self.turns + SETTLED_TICKS;
        while led(self) < groups || self.turns < settled {
            self.turn(|_, _| ());
        }
    }

    fn leader_of(&self, group: GroupId) -> Option<usize> {
        self.nodes.iter().position(|node| {
            let mut replicas = node.shard.replicas();
            replicas.any(|view| view.group == group && view.replica.is_leader())
        })
    }

    fn open_sessions(&mut self, groups: u32, clients: u32) {
        let mut leaders = BTreeMap::new();
        for (place, node) in self.nodes.iter().enumerate() {
            let led = node
                .shard
                .replicas()
                .filter(|view| view.replica.is_leader());
            leaders.extend(led.map(|view| (view.group, place)));
        }
        for number in 0..clients {
            let group = GroupId::new(number % groups + 1);
            let place = leaders[&group];
            let open = Open {
                client: ClientId::new(u128::from(number).to_le_bytes()),
                attempt: 1,
                group,
                timeout_ms: 600_000,
            };
            let mut bytes = Vec::new();
            open.write(&mut bytes, 1);
            let output = self.ask(place, &bytes).expect("a session is opened");
            let attached = client::attached(&output).expect("a good answer");
            self.sessions.push(Session {
                place,
                session: attached.session,
                attachment: attached.attachment,
                sent: 0,
            });
        }
    }
}

fn incarnation(place: usize) -> Incarnation {
    Incarnation::new([u8::try_from(place + 1).expect("three nodes"); 16])
}

impl Node {
    fn start(place: usize) -> Self {
        let (disk, data) = (NullDisk::default(), Path::new("data"));
        let (wires, clock) = (Wires::default(), BenchClock::default());
        clock.0.set(TICK_NS);
        let boot_id = BootId::new(place as u64 + 1);
        let options = LogOptions::default();
        let booted = async {
            let written = format_data_directory(disk.clone(), incarnation(place)).await;
            written.expect("nothing fails here");
            let process = Process {
                boot_id,
                shard_count: 1,
                secret: 1,
            };
            let node = prepare(&disk, data, process, options).await?;
            let boot_place = BootTarget {
                data,
                shard: ShardId::FIRST,
            };
            boot(
                &disk,
                boot_place,
                (node.manifest, Some(node.files)),
                options,
            )
            .await
        };
        let recovered = disk.run(booted).expect("a blank node starts");
        let facts = NodeFacts {
            incarnation: incarnation(place),
            boot_id,
            address: format!("node-{place}:7400"),
            version: "bench".to_owned(),
            durability: Durability::Memory,
            driver: IoReport::default(),
            io: IoSettings {
                write_unit_bytes: 4096,
                in_flight_writes_max: 1,
                registered_buffers: false,
                sync: "none".to_owned(),
                device: "none".to_owned(),
            },
            raft: margay_raft::Options::default(),
            election_timeout_min: margay_types::Ticks::new(0),
            settings: Vec::new(),
            services: margay_wire::admin::Services::default(),
            is_bare_metal: false,
            rebalance_delay_ticks: SETTLED_TICKS / 5,
            seed: place as u64 + 1,
            shard: ShardId::FIRST,
            shard_count: 1,
        };
        // It is checked as the machines of users are.
        let registry = Registry::new()
            .machine_to_inspect::<Bench>("bench")
            .inspect()
            .machine::<margay_engine::admin::system::System>(admin::system::MACHINE);
        let mut shard = Shard::new(facts, registry, recovered, wires.clone(), clock.clone());
        shard.on_operator_open(CONNECTION);
        Self {
            shard,
            disk,
            wires,
            clock,
            from_clients: Vec::new(),
            from_peers: Default::default(),
        }
    }

    /// Runs one turn with everything that has arrived, as the loop of a core does.
    fn turn(&mut self, now_ns: u64, is_tick: bool) {
        self.clock.0.set(now_ns);
        self.disk.run_cold();
        self.shard.begin_turn();
        while let Some((token, bytes)) = self.disk.take_write() {
            self.shard.on_written(token, Ok(bytes));
        }
        for (from, bytes) in self.from_peers.iter_mut().enumerate() {
            Checksums::default().add(bytes);
            for frame in Splitter::default().split(bytes) {
                let frame = frame.expect("a shard writes good frames");
                self.shard.on_peer_frame(peer(from), &frame);
            }
            bytes.clear();
        }
        Checksums::default().add(&mut self.from_clients);
        for frame in Splitter::default().split(&self.from_clients) {
            let frame = frame.expect("clients write good frames");
            self.shard.on_client_frame(CONNECTION, &frame);
        }
        self.from_clients.clear();
        if is_tick {
            self.shard.on_tick();
        }
        self.shard.end_turn();
        let failure = self.shard.take_failure();
        assert!(failure.is_none(), "{failure:?}");
    }
}
