//! A model of a cluster whose nodes come, go and move, for the tests in `following`. Its nodes answer by themselves.

use super::*;
use margay_types::{BootId, ShardId};
use margay_wire::admin::{self, ClusterMap, Formation, NodeInfo, NodeInfoRequest};
use margay_wire::{Frame, HelloKind};

/// What answers at an address.
#[derive(Clone)]
pub(super) struct Host {
    pub(super) place: MapNode,
    /// Its own map, if it is cut off or belongs to another cluster.
    pub(super) own: Option<ClusterMap>,
    pub(super) cluster_name: &'static str,
}

/// A client, and a cluster with one group.
pub(super) struct Scene {
    pub(super) protocol: Protocol,
    pub(super) map: Map,
    pub(super) hosts: BTreeMap<String, Host>,
    /// Addresses at which a dial never ends. At all others without a host it is refused.
    pub(super) holes: BTreeSet<String>,
    pub(super) dials: Vec<String>,
    /// Addresses whose process is stopped: the kernel accepts connections, and nothing is answered.
    pub(super) frozen: BTreeSet<String>,
    pub(super) maps_asked: usize,
    now_ns: u64,
    leader: LeaderHint,
    applied: u64,
    /// The address of each connection, and whether its hello was answered.
    wires: BTreeMap<ConnectionId, (String, bool)>,
}

impl Scene {
    /// Three nodes at `n1`, `n2` and `n3`, of which the first leads.
    pub(super) fn new(endpoints: &[&str]) -> Self {
        let endpoints = endpoints.iter().map(|it| (*it).to_owned()).collect();
        let mut scene = Self {
            protocol: Protocol::new(Options::default(), endpoints, ClientId::new([7; 16]), 1),
            map: map(None),
            hosts: BTreeMap::new(),
            holes: BTreeSet::new(),
            dials: Vec::new(),
            frozen: BTreeSet::new(),
            maps_asked: 0,
            now_ns: 0,
            leader: LeaderHint {
                node: node(1),
                term: Term::new(1),
            },
            applied: 0,
            wires: BTreeMap::new(),
        };
        (1..=3).for_each(|number| scene.join(number));
        scene
    }

    /// A node joins at `n` and its number.
    pub(super) fn join(&mut self, number: u8) {
        self.place(number, number, &format!("n{number}"), 1);
    }

    /// The node with this number now has this data directory, address and number of shards.
    pub(super) fn place(&mut self, number: u8, incarnation: u8, address: &str, shards: u16) {
        self.leave(number);
        let place = MapNode {
            node: node(number.into()),
            incarnation: Incarnation::new([incarnation; 16]),
            address: address.to_owned(),
            shards,
            shard_ports: vec![],
        };
        self.map.nodes.push(place.clone());
        self.map.nodes.sort_by_key(|it| it.node);
        let host = Host {
            place,
            own: None,
            cluster_name: "prod",
        };
        self.hosts.insert(address.to_owned(), host);
    }

    /// A node leaves the map, and its process ends.
    pub(super) fn leave(&mut self, number: u8) {
        let gone = node(number.into());
        self.map.nodes.retain(|it| it.node != gone);
        self.map.version = self.map.version.next();
        self.hosts.retain(|_, host| host.place.node != gone);
        let ended = self
            .wires
            .extract_if(.., |_, it| !self.hosts.contains_key(&it.0));
        for (connection, _) in ended {
            self.protocol.on_closed(connection, self.now_ns, "closed");
        }
    }

    /// The group now has these members, and the first one leads.
    pub(super) fn move_group(&mut self, members: &[u16]) {
        self.leader = LeaderHint {
            node: node(members[0]),
            term: Term::new(self.leader.term.number() + 1),
        };
        self.map.groups[0].members = members.iter().copied().map(node).collect();
        self.map.groups[0].members.sort_unstable();
        self.map.version = self.map.version.next();
    }

    /// The number of connections to an address.
    pub(super) fn connections_to(&self, address: &str) -> usize {
        self.wires.values().filter(|it| it.0 == address).count()
    }

    /// Opens a session, and runs a first command.
    pub(super) fn open(&mut self) -> SessionKey {
        let key = self.protocol.open_session(GROUP);
        self.demand_next(|it| matches!(it, Completion::Opened { .. }));
        self.demand_command(key);
        key
    }

    /// Demands that a command is applied once, and that nothing else happens to its session.
    pub(super) fn demand_command(&mut self, key: SessionKey) {
        let sequence = self.protocol.submit(key, ADD, u64::MAX, |_| {});
        let done = Outcome::Done(&[]);
        self.demand_next(|it| matches!(it, Completion::Command { outcome, .. } if outcome == done));
        assert_eq!(sequence.map(SequenceNumber::number), Ok(self.applied));
    }

    /// Demands that a query without a session is answered.
    pub(super) fn demand_answer(&mut self) {
        self.protocol.ask(QUESTION, |_| {});
        let done = Outcome::Done(&[]);
        self.demand_next(|it| matches!(it, Completion::Query { outcome, .. } if outcome == done));
    }

    /// The next completion must come well before a session would expire.
    fn demand_next(&mut self, is_expected: impl Fn(Completion<'_>) -> bool) {
        for _ in 0..200 {
            self.pass(10);
            if let Some(completion) = self.protocol.next_completion() {
                return assert!(is_expected(completion), "{completion:?}");
            }
        }
        panic!("nothing has happened; dialed: {:?}", self.dials);
    }

    pub(super) fn pass(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            self.now_ns += 10 * MS;
            self.protocol.on_time(self.now_ns);
            while let Some(connection) = self.protocol.next_hangup() {
                self.wires.remove(&connection);
            }
            while let Some(dial) = self.protocol.next_dial() {
                self.on_dial(dial);
            }
            for connection in self.wires.keys().copied().collect::<Vec<_>>() {
                self.serve(connection);
            }
        }
    }

    fn on_dial(
        &mut self,
        Dial {
            connection,
            address,
        }: Dial,
    ) {
        self.dials.push(address.clone());
        if self.hosts.contains_key(&address) {
            self.wires.insert(connection, (address, false));
            self.protocol.on_connected(connection, self.now_ns);
        } else if !self.holes.contains(&address) {
            self.protocol.on_closed(connection, self.now_ns, "refused");
        }
    }

    fn serve(&mut self, connection: ConnectionId) {
        if self.frozen.contains(&self.wires[&connection].0) {
            return;
        }
        let bytes = self.protocol.unsent(connection).to_vec();
        self.protocol.on_sent(connection, bytes.len());
        let (address, is_greeted) = self.wires.get_mut(&connection).expect("it is open");
        if bytes.is_empty() {
            return;
        }
        let (host, mut out) = (self.hosts[address].clone(), Vec::new());
        if std::mem::replace(is_greeted, true) {
            for frame in Splitter::default().split(&bytes) {
                let frame = frame.expect("whole frames");
                // Renewals and readers get no answer here.
                if !(FrameKind::Renew..=FrameKind::LaterQuery).contains(&frame.kind) {
                    self.answer(&host, &frame, &mut out);
                }
            }
        } else {
            let hello = Hello::decode(bytes.first_chunk().expect("a hello")).expect("a good one");
            out.extend(self.greet(&host, &hello).encode());
        }
        self.protocol.on_received(connection, &out, self.now_ns);
    }

    fn map_of(&self, host: &Host) -> ClusterMap {
        let mut map = self.map.clone();
        let is_member = map.groups[0].members.contains(&host.place.node);
        map.groups[0].leader = is_member.then_some(self.leader);
        host.own.clone().unwrap_or(map.into())
    }

    fn greet(&self, host: &Host, hello: &Hello) -> Hello {
        let (cluster, sender) = (self.map_of(host).map.cluster, host.place.incarnation);
        let refusal = if !hello.cluster.is_zero() && hello.cluster != cluster {
            Some(Code::OtherCluster)
        } else if !hello.receiver.is_zero() && hello.receiver != sender {
            Some(Code::OtherNode)
        } else if hello.to_shard != ShardId::ANY && hello.to_shard.number() >= host.place.shards {
            Some(Code::UnknownShard)
        } else {
            None
        };
        let own = Hello::of_client(HelloKind::Client, cluster);
        hello.answer(Hello { sender, ..own }, refusal)
    }

    fn answer(&mut self, host: &Host, frame: &Frame<'_>, out: &mut Vec<u8>) {
        let (request, kind, term) = (frame.request, frame.kind, self.leader.term);
        let head = ResponseHead {
            term,
            ..ResponseHead::default()
        };
        if kind == FrameKind::Map {
            self.maps_asked += 1;
            write_map(out, request, frame.body, head, &self.map_of(host));
        } else if kind == FrameKind::NodeInfo {
            let info = self.info_of(host);
            admin::write_answer::<NodeInfoRequest>(out, request, head, &info).expect("it fits");
        } else if kind == FrameKind::KeepAlive {
            write_detached(out, request, core::iter::empty());
        } else if kind == FrameKind::Listen {
            // It has no answer.
        } else if !self.map.groups[0].members.contains(&host.place.node) {
            write_refusal(out, request, head, &Refusal::UnknownGroup);
        } else if host.place.node != self.leader.node {
            let leader = Some(self.leader.node);
            write_refusal(out, request, head, &Refusal::NotLeader { leader, term });
        } else if kind == FrameKind::Attach && frame.body[..16] == [0; 16] {
            write_refusal(out, request, head, &Refusal::UnknownSession);
        } else if matches!(kind, FrameKind::Open | FrameKind::Attach) {
            let attached = Attached {
                session: SessionId::new(50),
                next: SequenceNumber::new(self.applied + 1),
                attachment: Attachment(4),
                incarnation: 0,
                window: 8,
            };
            write_attached(out, request, head, &attached);
        } else {
            self.applied += u64::from(kind == FrameKind::Command);
            write_done(out, request, head, &[]);
        }
    }

    fn info_of(&self, host: &Host) -> NodeInfo {
        NodeInfo {
            version: String::new(),
            incarnation: host.place.incarnation,
            boot_id: BootId::new(1),
            formation: Formation::Member {
                cluster: self.map_of(host).map.cluster,
                name: host.cluster_name.to_owned(),
                node: host.place.node,
            },
            address: host.place.address.clone(),
            shards: host.place.shards,
            shard_ports: vec![],
        }
    }
}
