//! The connections of one node: it exchanges hellos, and splits the bytes into frames.
//!
//! The accepting side checks the hello as the runtime does, and the dialing side checks the answer. A connection with
//! an error is closed.

use crate::network::ConnectionNumber;
use crate::node::input::{Input, OwnedFrame};
use margay_engine::shard::{ConnectionId, PeerAddress, PeerId};
use margay_types::{ClusterId, Incarnation, ProcessLife, ShardId};
use margay_wire::hello::HELLO_BYTES;
use margay_wire::{Code, Hello, HelloKind, Splitter};
use std::collections::BTreeMap;
use std::rc::Rc;

/// What a node says about itself in its hellos.
#[derive(Clone, Debug)]
pub struct LocalIdentity {
    /// Its cluster; zero while the node is blank.
    pub cluster: ClusterId,
    /// Identifies its data directory.
    pub incarnation: Incarnation,
    /// Identifies its process.
    pub boot_id: ProcessLife,
    /// The peers that each of its shards wants.
    pub wanted: Vec<Rc<[PeerAddress]>>,
}

impl LocalIdentity {
    fn hello(&self, kind: HelloKind, shard: ShardId) -> Hello {
        Hello {
            sender: self.incarnation,
            life: self.boot_id,
            from_shard: shard,
            shard_count: u16::try_from(self.wanted.len()).expect("a node has few shards"),
            ..Hello::of_client(kind, self.cluster)
        }
    }

    fn wanted_by(&self, shard: ShardId) -> &[PeerAddress] {
        let wanted = self.wanted.get(usize::from(shard.number()));
        wanted.map_or(&[], Rc::as_ref)
    }
}

/// Asks a shard whether this process may connect as that peer.
pub type AdmitPeer<'a> = &'a mut dyn FnMut(ShardId, PeerId, ProcessLife) -> bool;

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RemoteEnd {
    /// It connected to us, and its hello is not complete yet.
    Unknown,
    /// We dialed this peer, and its answer is not complete yet.
    Dialed(PeerId),
    /// A client or an operator, after its hello.
    Client,
    /// A peer, after its hello.
    Peer(PeerId),
    /// A node of the cluster after a refusal. It may still send its table of nodes.
    Introduced,
}

/// One end of a connection.
#[derive(Debug)]
struct Socket {
    /// The shard that owns it: the one that dialed, or the one that the hello named.
    shard: ShardId,
    remote: RemoteEnd,
    hello: Vec<u8>,
    splitter: Splitter,
}

/// The effects of bytes that arrived.
#[derive(Debug, Default)]
pub struct ReceiveEffects {
    /// Inputs for the shards.
    pub inputs: Vec<(ShardId, Input)>,
    /// The hello to answer with, if any.
    pub answer: Vec<u8>,
    /// The node's table of nodes follows the answer.
    pub is_introduced: bool,
    /// Connections to close after the answer was sent.
    pub close: Vec<ConnectionNumber>,
}

/// All connections of a node, by number.
#[derive(Debug, Default)]
pub struct Sockets {
    sockets: BTreeMap<ConnectionNumber, Socket>,
    peers: BTreeMap<(ShardId, PeerId), ConnectionNumber>,
}

impl Sockets {
    /// Accepts a connection. It belongs to the first shard until its hello names another.
    pub fn accept(&mut self, connection: ConnectionNumber) {
        self.add(connection, ShardId::FIRST, RemoteEnd::Unknown);
    }

    /// Adds a connection on which a shard dialed a peer. Returns the hello to send.
    pub fn dial(
        &mut self,
        connection: ConnectionNumber,
        (shard, to): (ShardId, &PeerAddress),
        identity: &LocalIdentity,
    ) -> Vec<u8> {
        self.add(connection, shard, RemoteEnd::Dialed(to.peer));
        let hello = Hello {
            receiver: to.incarnation,
            to_shard: to.peer.shard,
            ..identity.hello(HelloKind::Peer, shard)
        };
        hello.encode().to_vec()
    }

    fn add(&mut self, connection: ConnectionNumber, shard: ShardId, remote: RemoteEnd) {
        let socket = Socket {
            shard,
            remote,
            hello: Vec::new(),
            splitter: Splitter::default(),
        };
        self.sockets.insert(connection, socket);
    }

    /// Whether a shard has dialed this peer and waits for the answer.
    #[must_use]
    pub fn is_dialing(&self, shard: ShardId, peer: PeerId) -> bool {
        let mut sockets = self.sockets.values();
        sockets.any(|socket| socket.shard == shard && socket.remote == RemoteEnd::Dialed(peer))
    }

    /// The connection to a peer, if it is up.
    #[must_use]
    pub fn peer(&self, shard: ShardId, peer: PeerId) -> Option<ConnectionNumber> {
        self.peers.get(&(shard, peer)).copied()
    }

    /// All peers that are up, with their connections.
    #[must_use]
    pub fn peers(&self) -> Vec<((ShardId, PeerId), ConnectionNumber)> {
        self.peers
            .iter()
            .map(|(pair, number)| (*pair, *number))
            .collect()
    }

    /// Removes all connections, because the process ended. Returns their numbers.
    #[must_use]
    pub fn take_all(&mut self) -> Vec<ConnectionNumber> {
        self.peers.clear();
        std::mem::take(&mut self.sockets).into_keys().collect()
    }

    /// Removes a connection that ended. Returns the inputs that report it to the shard.
    pub fn on_end(&mut self, connection: ConnectionNumber) -> Vec<(ShardId, Input)> {
        let Some(socket) = self.sockets.remove(&connection) else {
            return Vec::new();
        };
        let shard = socket.shard;
        match socket.remote {
            RemoteEnd::Unknown | RemoteEnd::Dialed(_) | RemoteEnd::Introduced => Vec::new(),
            RemoteEnd::Client => {
                vec![(shard, Input::ClientClosed(connection_id(shard, connection)))]
            }
            RemoteEnd::Peer(peer) => {
                self.peers.remove(&(shard, peer));
                vec![(shard, Input::PeerDown(peer))]
            }
        }
    }

    /// Takes in bytes that arrived. A datagram always holds whole frames.
    pub fn on_bytes(
        &mut self,
        connection: ConnectionNumber,
        bytes: &[u8],
        identity: &LocalIdentity,
        admits: AdmitPeer<'_>,
    ) -> ReceiveEffects {
        let mut effects = ReceiveEffects::default();
        let Some(socket) = self.sockets.get_mut(&connection) else {
            return effects;
        };
        let mut rest = bytes;
        if matches!(socket.remote, RemoteEnd::Unknown | RemoteEnd::Dialed(_)) {
            let missing = (HELLO_BYTES - socket.hello.len()).min(rest.len());
            let (head, behind) = rest.split_at(missing);
            socket.hello.extend_from_slice(head);
            rest = behind;
            let Ok(hello) = <[u8; HELLO_BYTES]>::try_from(socket.hello.as_slice()) else {
                return effects;
            };
            let dialed = socket.remote;
            self.on_hello(connection, dialed, &hello, identity, admits, &mut effects);
        }
        let Some(socket) = self.sockets.get_mut(&connection) else {
            return effects;
        };
        for frame in socket.splitter.split_any(rest) {
            let Ok(frame) = frame else {
                effects.close.push(connection);
                break;
            };
            let whole = OwnedFrame::of(&frame);
            let shard = socket.shard;
            let input = match socket.remote {
                RemoteEnd::Client => Input::ClientFrame(connection_id(shard, connection), whole),
                RemoteEnd::Peer(peer) => Input::PeerFrame(peer, whole),
                RemoteEnd::Introduced => Input::Introduction(whole),
                RemoteEnd::Unknown | RemoteEnd::Dialed(_) => continue,
            };
            effects.inputs.push((shard, input));
        }
        if effects.close.contains(&connection) {
            effects.inputs.extend(self.on_end(connection));
        }
        effects
    }

    fn on_hello(
        &mut self,
        connection: ConnectionNumber,
        dialed: RemoteEnd,
        bytes: &[u8; HELLO_BYTES],
        identity: &LocalIdentity,
        admits: AdmitPeer<'_>,
        effects: &mut ReceiveEffects,
    ) {
        let decoded = Hello::decode(bytes).ok().ok_or(Code::BadRequest);
        let Some(socket) = self.sockets.get_mut(&connection) else {
            return;
        };
        if let Ok(hello) = &decoded
            && dialed == RemoteEnd::Unknown
            && hello.to_shard != ShardId::ANY
        {
            // The kernel accepts connections for shard 0. The socket then moves to the shard that the hello names.
            socket.shard = hello.to_shard;
        }
        let shard = socket.shard;
        let arrived = decoded.and_then(|hello| {
            Ok((
                hello,
                validate_hello(&hello, shard, dialed, identity, admits)?,
            ))
        });
        if let Ok(hello) = Hello::decode(bytes)
            && dialed == RemoteEnd::Unknown
        {
            let answer = hello.answer(
                identity.hello(hello.kind, shard),
                arrived.as_ref().err().copied(),
            );
            effects.answer = answer.encode().to_vec();
        }
        let (hello, peer) = match arrived {
            Ok(arrived) => arrived,
            Err(code) => {
                let is_introduced =
                    decoded.is_ok_and(|it| it.is_introduced(identity.cluster, code));
                effects.is_introduced = is_introduced;
                socket.remote = RemoteEnd::Introduced;
                // The table of the one that accepts comes with its answer, so the one that dialed may close.
                if !is_introduced || dialed != RemoteEnd::Unknown {
                    effects.close.push(connection);
                }
                if !is_introduced {
                    self.sockets.remove(&connection);
                }
                return;
            }
        };
        let Some(peer) = peer else {
            socket.remote = RemoteEnd::Client;
            let name = connection_id(shard, connection);
            let open = match hello.kind {
                HelloKind::Admin => Input::OperatorOpen(name),
                HelloKind::Client | HelloKind::Peer => Input::ClientOpen(name),
            };
            effects.inputs.push((shard, open));
            return;
        };
        socket.remote = RemoteEnd::Peer(peer);
        if let Some(old) = self.peers.insert((shard, peer), connection) {
            self.sockets.remove(&old);
            effects.close.push(old);
            effects.inputs.push((shard, Input::PeerDown(peer)));
        }
        let up = Input::PeerUp(peer, hello.life);
        effects.inputs.push((shard, up));
    }
}

/// The id of a connection, as shards use it.
const fn connection_id(shard: ShardId, number: ConnectionNumber) -> ConnectionId {
    ConnectionId { shard, number }
}

/// The peer that a hello comes from; `None` for a client.
fn validate_hello(
    hello: &Hello,
    shard: ShardId,
    dialed: RemoteEnd,
    identity: &LocalIdentity,
    admits: AdmitPeer<'_>,
) -> Result<Option<PeerId>, Code> {
    let peer = match dialed {
        RemoteEnd::Dialed(peer) => validate_answer(hello, shard, peer, identity)?,
        RemoteEnd::Unknown | RemoteEnd::Client | RemoteEnd::Peer(_) | RemoteEnd::Introduced => {
            validate_incoming(hello, shard, identity)?
        }
    };
    // A code with which no tables are exchanged.
    let is_twin = peer.is_some_and(|peer| !admits(shard, peer, hello.life));
    if is_twin {
        Err(Code::TooManyConnections)
    } else {
        Ok(peer)
    }
}

fn validate_incoming(
    hello: &Hello,
    shard: ShardId,
    identity: &LocalIdentity,
) -> Result<Option<PeerId>, Code> {
    if hello.common_version().is_none() {
        return Err(Code::VersionRefused);
    }
    if !hello.receiver.is_zero() && hello.receiver != identity.incarnation {
        return Err(Code::OtherNode);
    }
    if usize::from(shard.number()) >= identity.wanted.len() {
        return Err(Code::UnknownShard);
    }
    if hello.kind != HelloKind::Peer {
        let is_ours = hello.cluster.is_zero() || hello.cluster == identity.cluster;
        return is_ours.then_some(None).ok_or(Code::OtherCluster);
    }
    if hello.cluster.is_zero() || hello.cluster != identity.cluster {
        return Err(Code::OtherCluster);
    }
    let known = identity.wanted_by(shard).iter().find(|address| {
        address.incarnation == hello.sender && address.peer.shard == hello.from_shard
    });
    known
        .map(|address| Some(address.peer))
        .ok_or(Code::UnknownPeer)
}

fn validate_answer(
    hello: &Hello,
    shard: ShardId,
    dialed: PeerId,
    identity: &LocalIdentity,
) -> Result<Option<PeerId>, Code> {
    if let Some(refusal) = hello.refusal {
        return Err(refusal);
    }
    let mut wanted = identity.wanted_by(shard).iter();
    let wanted = wanted.find(|address| address.peer == dialed);
    let is_it = wanted.is_some_and(|address| address.incarnation == hello.sender)
        && hello.cluster == identity.cluster
        && hello.from_shard == dialed.shard;
    is_it.then_some(Some(dialed)).ok_or(Code::OtherNode)
}
