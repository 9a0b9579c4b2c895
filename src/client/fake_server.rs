//! A fake server for testing the client's drivers. It uses real sockets, keeps one session in memory, and can be
//! configured to misbehave in several ways. It imitates a cluster whose keyspace `hits` runs a counter.

use margay_machine::{Apply, Commit, Context, Machine, Never, SKIP, View, operations};
use margay_types::{
    BootId, ClusterId, GroupId, Incarnation, Index, NodeId, SequenceNumber, SessionId, Term,
};
use margay_wire::admin::{
    self, ClusterMap, Formation, Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceSlots,
    LeaderHint, Map, MapFields, MapGroup, MapNode, NodeInfo, NodeInfoRequest, SlotMap, Slots,
};
use margay_wire::client::{
    self as wire, Attached, Attachment, ResponseHead, write_attached, write_detached, write_done,
    write_refusal,
};
use margay_wire::frame::HEADER_BYTES;
use margay_wire::hello::{HELLO_BYTES, Hello, PROTOCOL_MAX};
use margay_wire::{Code, Frame, FrameKind, Refusal, Splitter};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The group of the keyspace `hits`.
pub(crate) const GROUP: GroupId = GroupId::new(1);
/// The name of a keyspace that has two groups.
pub(crate) const SPREAD_KEYSPACE: &str = "spread";
/// A timeout that is longer than any test takes.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);
const COMMAND_HEADER: usize = margay_machine::COMMAND_HEADER_BYTES;

/// The number of commands that a session may have in flight.
pub(crate) const WINDOW: u32 = 64;

/// What the server does with commands and queries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Behavior {
    /// The server applies and answers commands and queries.
    #[default]
    Normal,
    /// The server neither applies nor answers commands and queries. After a test switches to a behavior that answers
    /// them, a connection on which a command was dropped is closed when more data arrives on it.
    IgnoresCalls,
    /// The server behaves as with `IgnoresCalls`, and also ignores requests for the cluster map.
    IgnoresCallsAndMaps,
    /// The server refuses each command with `SessionExpired`, and does not answer queries. It closes a connection when
    /// more data arrives on it after such a refusal.
    ExpiresSessions,
    /// The server refuses commands with `NoSpace`, and does not answer queries. It still accepts a *skip*: the no-op
    /// with which a client uses up the sequence number of a refused command.
    Full,
    /// The server acts as a node of another cluster. It refuses new handshakes, and closes each existing connection
    /// when data arrives on it.
    OtherCluster,
}

/// The state of the server, shared by all connections.
#[derive(Default)]
pub(crate) struct ServerState {
    /// The address on which the server listens, set by `serve_with_state`.
    pub(crate) address: String,
    /// The value of the counter, which each `Add` command changes.
    pub(crate) sum: i64,
    /// The number of commands applied in the most recently opened session, including skips. This is also the sequence
    /// number of the last of them.
    pub(crate) applied: u64,
    /// The numbers that the commands added, in order.
    pub(crate) added: Vec<i64>,
    /// The number of commands received, including retries.
    pub(crate) received: u64,
    /// The number of keep-alives received.
    pub(crate) keep_alives: u64,
    /// Number of sessions opened so far.
    pub(crate) opened: u64,
    /// How many of the next commands the server refuses with `SessionExpired`.
    pub(crate) expiries_left: u32,
    /// Number of sessions closed so far.
    pub(crate) closed: u64,
    /// If set, the server closes one connection as soon as `applied` reaches this number. The answers that it has not
    /// sent yet are lost.
    pub(crate) disconnect_after: Option<u64>,
    pub(crate) behavior: Behavior,
    /// Whether the node belongs to no cluster. It then refuses all requests except `NodeInfo` with `NotFormed`.
    pub(crate) is_blank: bool,
    /// The id and the name of the cluster that the node says it belongs to.
    pub(crate) cluster: Option<(ClusterId, &'static str)>,
    /// Whether the server marks its cluster map as unconfirmed, like a node that has no contact with a quorum of the
    /// metadata group.
    pub(crate) is_map_unconfirmed: bool,
    /// If set, the cluster map has a second node with this address. Tests use that node as a leader that does not
    /// answer.
    pub(crate) dead_leader: Option<String>,
    /// How many `KeyspaceCreate` requests the server redirects to the second node before it acts as the leader.
    pub(crate) redirects_left: u32,
    /// Whether the server answers the next `KeyspaceCreate` with `LeadershipLost`, which leaves its outcome unknown.
    pub(crate) steps_down: bool,
    /// Whether the server answers `KeyspaceCreate` with `NotReady`.
    pub(crate) is_not_ready: bool,
}

/// Simulates a frozen server, and returns its listener and address. The kernel accepts connections while the listener
/// exists, but they get no answer.
pub(crate) fn frozen_server() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    (listener, address)
}

/// Starts a server and returns its address. See `ServerState::disconnect_after` for the parameter.
pub(crate) fn serve(disconnect_after: Option<u64>) -> String {
    let state = ServerState {
        disconnect_after,
        ..ServerState::default()
    };
    serve_with_state(state).0
}

/// Starts a server that belongs to the cluster `name`, and returns its address. Each byte of the cluster's id is `id`.
pub(crate) fn serve_cluster(name: &'static str, id: u8) -> String {
    let state = ServerState {
        cluster: Some((ClusterId::new([id; 16]), name)),
        ..ServerState::default()
    };
    serve_with_state(state).0
}

/// Starts a server with this initial state. Returns its address and a handle to its state.
pub(crate) fn serve_with_state(mut state: ServerState) -> (String, Arc<Mutex<ServerState>>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    state.address.clone_from(&address);
    let state = Arc::new(Mutex::new(state));
    let shared = Arc::clone(&state);
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let state = Arc::clone(&state);
            // A client that disconnects is not a test failure.
            std::thread::spawn(move || stream.and_then(|stream| serve_connection(stream, &state)));
        }
    });
    (address, shared)
}

/// Does the handshake, and then answers requests until the client disconnects or the `ServerState` calls for closing
/// the connection.
fn serve_connection(mut stream: TcpStream, state: &Mutex<ServerState>) -> std::io::Result<()> {
    let mut hello = [0; HELLO_BYTES];
    stream.read_exact(&mut hello)?;
    let hello = Hello::decode(&hello).expect("clients speak our version");
    let is_other_cluster =
        state.lock().expect("no server thread panics").behavior == Behavior::OtherCluster;
    let refusal = is_other_cluster.then_some(Code::OtherCluster);
    stream.write_all(&hello.answer(hello, refusal).encode())?;
    let mut splitter = Splitter::default();
    let mut buffer = vec![0; 64 << 10];
    let mut has_dropped_command = false;
    loop {
        let count = stream.read(&mut buffer)?;
        if count == 0 {
            return Ok(());
        }
        let mut out = Vec::new();
        let mut state = state.lock().expect("no server thread panics");
        let received = state.received;
        let must_close = has_dropped_command
            && !matches!(
                state.behavior,
                Behavior::IgnoresCalls | Behavior::IgnoresCallsAndMaps
            );
        if must_close || state.behavior == Behavior::OtherCluster {
            return Ok(());
        }
        for frame in splitter.split(&buffer[..count]) {
            answer(frame.expect("clients send frames"), &mut state, &mut out);
        }
        has_dropped_command |= !matches!(state.behavior, Behavior::Normal | Behavior::Full)
            && state.received > received;
        if state
            .disconnect_after
            .is_some_and(|after| state.applied >= after)
        {
            state.disconnect_after = None;
            return Ok(());
        }
        drop(state);
        stream.write_all(&out)?;
    }
}

/// Handles one request, and appends the response to `out` unless the server ignores the request.
fn answer(frame: Frame<'_>, state: &mut ServerState, out: &mut Vec<u8>) {
    let head = ResponseHead {
        term: Term::new(1),
        index: Index::new(9),
        events: 0,
    };
    let request = frame.request;
    if state.is_blank && frame.kind != FrameKind::NodeInfo {
        write_refusal(out, request, head, &Refusal::NotFormed);
    } else if frame.kind == FrameKind::KeyspaceCreate && state.is_not_ready {
        write_refusal(out, request, head, &Refusal::NotReady { retry_after_ms: 1 });
    } else if frame.kind == FrameKind::KeyspaceCreate && state.steps_down {
        state.steps_down = false;
        let (leader, term) = (None, Term::new(1));
        write_refusal(
            out,
            request,
            head,
            &Refusal::LeadershipLost { leader, term },
        );
    } else if frame.kind == FrameKind::KeyspaceCreate && state.redirects_left > 0 {
        state.redirects_left -= 1;
        let (leader, term) = (Some(NodeId::new(2)), Term::new(1));
        write_refusal(out, request, head, &Refusal::NotLeader { leader, term });
    } else if frame.kind == FrameKind::Map && state.behavior == Behavior::IgnoresCallsAndMaps {
        // Send no response, so that the client keeps waiting for the map.
    } else if frame.kind == FrameKind::Map {
        let mut map = cluster_map(&slot_map(state));
        map.is_unconfirmed = state.is_map_unconfirmed;
        write_map(out, request, frame.body, head, &map);
    } else if matches!(frame.kind, FrameKind::Open | FrameKind::Attach) {
        let attached = attach(frame.kind, state);
        write_attached(out, request, head, &attached);
    } else if frame.kind == FrameKind::Command {
        state.received += 1;
        if state.expiries_left > 0 {
            state.expiries_left -= 1;
            write_refusal(out, request, head, &Refusal::SessionExpired);
            return;
        }
        if state.behavior == Behavior::ExpiresSessions {
            write_refusal(out, request, head, &Refusal::SessionExpired);
        }
        if !matches!(state.behavior, Behavior::Normal | Behavior::Full) {
            return;
        }
        apply(frame, state, out, head);
    } else if frame.kind == FrameKind::Query {
        if state.behavior != Behavior::Normal {
            return;
        }
        let mut bytes = Vec::new();
        margay_machine::Encode::encode(&state.sum, &mut bytes);
        write_done(out, request, head, &bytes);
    } else if frame.kind == FrameKind::KeepAlive {
        state.keep_alives += 1;
        write_detached(out, request, core::iter::empty());
    } else if frame.kind == FrameKind::NodeInfo {
        admin::write_answer::<NodeInfoRequest>(out, request, head, &node_info(state))
            .expect("it fits");
    } else if frame.kind == FrameKind::KeyspaceCreate {
        let answer = KeyspaceCreated::Existed(keyspace());
        admin::write_answer::<KeyspaceCreate>(out, request, head, &answer).expect("it fits");
    } else if frame.kind == FrameKind::Close {
        state.closed += 1;
        write_done(out, request, head, &[]);
    } else if frame.kind == FrameKind::LooseCommand && state.behavior == Behavior::IgnoresCalls {
        state.received += 1;
    } else if frame.kind != FrameKind::Listen {
        write_refusal(out, request, head, &Refusal::BadRequest);
    }
}

/// Opens a session, or attaches to the one that exists.
fn attach(kind: FrameKind, state: &mut ServerState) -> Attached {
    if kind == FrameKind::Open {
        state.opened += 1;
        state.applied = 0;
    }
    Attached {
        session: SessionId::new(7),
        next: SequenceNumber::new(state.applied + 1),
        attachment: Attachment(0),
        incarnation: 0,
        window: WINDOW,
    }
}

/// Converts `map` into a `ClusterMap` that is not marked as unconfirmed. Keeps the slots (the assignment of keys to
/// groups).
pub(crate) fn cluster_map(map: &SlotMap) -> ClusterMap {
    let mut cluster = ClusterMap::from(map.map.clone());
    cluster.slots.clone_from(&map.slots);
    cluster
}

/// Writes the response to a map request. `request_body` is the body of that request, which selects the optional fields
/// of the map. To find those fields, this encodes the request of each protocol version and compares it with
/// `request_body`.
pub(crate) fn write_map(
    out: &mut Vec<u8>,
    request: u64,
    request_body: &[u8],
    head: ResponseHead,
    map: &ClusterMap,
) {
    let matches_request = |fields: &MapFields| {
        let mut frame = Vec::new();
        fields.write_request(&mut frame, request);
        frame[HEADER_BYTES..] == *request_body
    };
    let fields = (1..=PROTOCOL_MAX)
        .map(MapFields::of_protocol)
        .find(matches_request);
    let mut output = Vec::new();
    let encoded = map.encode(&mut output, fields.expect("some protocol has them"));
    encoded.expect("a map can be encoded");
    write_done(out, request, head, &output);
}

/// Applies a command, once per sequence number, and writes the response. The id of the operation selects what happens:
///
/// * 1 is `Add`.
/// * 2 is refused with `BadOperation`.
/// * `SKIP` uses up a sequence number without changing the counter.
/// * Any other id is refused with `OutputGone`.
fn apply(frame: Frame<'_>, state: &mut ServerState, out: &mut Vec<u8>, head: ResponseHead) {
    let command = wire::command(frame.body).expect("a command");
    let view = margay_machine::CommandView::decode(command.payload).expect("a payload");
    assert_eq!(command.payload.len() - view.bytes.len(), COMMAND_HEADER);
    let refusal = match view.operation.number() {
        1 if state.behavior == Behavior::Full => Some(Refusal::NoSpace {
            retry_after_ms: 500,
        }),
        1 => None,
        // The machine does not have operation 2. The sequence number stays unused until the client sends a skip for it.
        2 => Some(Refusal::BadOperation),
        _ if view.operation == SKIP && view.sequence.number() <= state.applied => None,
        _ if view.operation == SKIP => {
            state.applied = view.sequence.number();
            Some(Refusal::Skipped)
        }
        _ => Some(Refusal::OutputGone),
    };
    if let Some(refusal) = refusal {
        write_refusal(out, frame.request, head, &refusal);
        return;
    }
    if view.sequence.number() > state.applied {
        let add: Add = margay_machine::Decode::decode(view.bytes).expect("an operation");
        assert_eq!(
            view.sequence.number(),
            state.applied + 1,
            "in order, without holes"
        );
        state.applied += 1;
        state.sum += add.by;
        state.added.push(add.by);
    }
    let mut bytes = Vec::new();
    margay_machine::Encode::encode(&state.sum, &mut bytes);
    write_done(out, frame.request, head, &bytes);
}

/// Returns the description of the keyspace `hits`.
pub(crate) fn keyspace() -> Keyspace {
    Keyspace {
        name: "hits".to_owned(),
        machine: "counter".to_owned(),
        machine_version: 1,
        created: Index::new(3),
        groups: vec![GROUP],
    }
}

/// Returns the cluster map that `map` builds, plus the keyspace `spread`, whose keys are spread over two groups.
fn slot_map(state: &ServerState) -> SlotMap {
    let mut map = map(state);
    let keyspace = Keyspace {
        name: SPREAD_KEYSPACE.to_owned(),
        groups: vec![GROUP, GroupId::new(2)],
        ..keyspace()
    };
    let slots = KeyspaceSlots {
        keyspace: keyspace.name.clone(),
        slots: Slots::even(&keyspace.groups).expect("two groups"),
    };
    map.keyspaces.push(keyspace);
    let slots = vec![slots];
    SlotMap { map, slots }
}

/// Returns a cluster map with the keyspace `hits`. This server is node 1 and the leader, and `dead_leader` is node 2.
fn map(state: &ServerState) -> Map {
    let addresses = [Some(&state.address), state.dead_leader.as_ref()];
    let nodes = (1_u8..).zip(addresses.into_iter().flatten());
    Map {
        cluster: state.cluster.map_or(ClusterId::ZERO, |(id, _)| id),
        version: Index::new(4),
        nodes: nodes
            .map(|(number, address)| MapNode {
                node: NodeId::new(u16::from(number)),
                incarnation: Incarnation::new([number; 16]),
                address: address.clone(),
                shards: 1,
                shard_ports: vec![],
            })
            .collect(),
        keyspaces: vec![keyspace()],
        groups: vec![MapGroup {
            group: GROUP,
            incarnation: 0,
            members: vec![NodeId::new(1)],
            leader: Some(LeaderHint {
                node: NodeId::new(1),
                term: Term::new(1),
            }),
        }],
    }
}

/// Returns the answer to a `NodeInfo` request.
fn node_info(state: &ServerState) -> NodeInfo {
    NodeInfo {
        version: "0.1.0".to_owned(),
        incarnation: Incarnation::new([1; 16]),
        boot_id: BootId::new(1),
        formation: state
            .cluster
            .map_or(Formation::Blank, |(cluster, name)| Formation::Member {
                cluster,
                name: name.to_owned(),
                node: NodeId::new(1),
            }),
        address: state.address.clone(),
        shards: 1,
        shard_ports: vec![],
    }
}

/// Adds to the sum and returns it.
#[derive(serde::Serialize, serde::Deserialize)]
pub(crate) struct Add {
    pub(crate) by: i64,
}

/// Returns the sum.
#[derive(serde::Serialize, serde::Deserialize)]
pub(crate) struct Get;

/// The machine that the server imitates.
pub(crate) struct Counter {
    value: i64,
}

operations! { Counter { command 1 Add; query 1 Get; stateless } }

impl Machine for Counter {
    type Options = ();
    type Event = Never;
    fn new((): ()) -> Self {
        Self { value: 0 }
    }
}

impl Apply<Add> for Counter {
    type Output = i64;
    fn apply(&mut self, commit: Commit<Add>, _: &mut Context<Self>) -> i64 {
        self.value += commit.command.by;
        self.value
    }
}

impl margay_machine::Answer<Get> for Counter {
    type Output<'a> = i64;
    fn answer(&self, _: Get, _: &View) -> i64 {
        self.value
    }
}

/// Returns an address on which nothing listens. The port stays bound, so the kernel does not assign it to another
/// socket.
pub(crate) fn dead_address() -> String {
    use rustix::net;
    use std::net::SocketAddr;
    let (family, flags) = (net::AddressFamily::INET, net::SocketFlags::CLOEXEC);
    let socket = net::socket_with(family, net::SocketType::STREAM, flags, None).expect("a socket");
    net::bind(&socket, &SocketAddr::from(([127, 0, 0, 1], 0))).expect("any free port");
    let address = net::getsockname(&socket).expect("it is bound");
    std::mem::forget(socket);
    SocketAddr::try_from(address)
        .expect("it is of the internet")
        .to_string()
}
