//! Manages the connections of one simulated node: performs their handshakes, and splits the received bytes into frames.
//! It replaces the socket code of the real server.
//!
//! In the handshake, the dialing side sends a *hello* message, and the accepting side answers with its own hello. Each
//! side checks the hello that it receives. A connection with an error is closed.
//!
//! A node runs several *shards* (per-core event loops), and each connection belongs to one of them. A *peer* is a shard
//! of another node.
//!
//! A node may refuse a peer of its own cluster because it does not know that peer. The two nodes may then exchange
//! their tables of the cluster's nodes, which is called an *introduction*. `Hello::is_introduced` decides whether that
//! happens.

use crate::network::ConnectionNumber;
use crate::node::input::{Input, OwnedFrame};
use margay_engine::shard::{ConnectionId, PeerAddress, PeerId};
use margay_types::{BootId, ClusterId, Incarnation, ShardId};
use margay_wire::hello::HELLO_BYTES;
use margay_wire::{Code, Hello, HelloKind, Splitter};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The facts about a node that it needs to write and check hellos (the first messages on a connection).
#[derive(Clone, Debug)]
pub struct LocalIdentity {
    /// The node's cluster, or zero if the node has not joined one.
    pub cluster: ClusterId,
    /// The identity of the node's data directory.
    pub incarnation: Incarnation,
    /// The identity of the node's current process.
    pub boot_id: BootId,
    /// For each local shard, the peers that it wants to be connected to. The length is the node's number of shards.
    pub wanted: Vec<Rc<[PeerAddress]>>,
}

impl LocalIdentity {
    fn hello(&self, kind: HelloKind, shard: ShardId) -> Hello {
        Hello {
            sender: self.incarnation,
            boot_id: self.boot_id,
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

/// A callback that asks a local shard whether the process with the given boot id may connect as the given peer.
pub type AdmitPeer<'a> = &'a mut dyn FnMut(ShardId, PeerId, BootId) -> bool;

/// What the node knows about the other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RemoteEnd {
    /// The other end has opened the connection, and its hello is not complete yet.
    Unknown,
    /// This node has dialed the peer, whose hello is not complete yet.
    Dialed(PeerId),
    /// A client or an operator whose hello was accepted.
    Client,
    /// A peer whose hello was accepted.
    Peer(PeerId),
    /// A node of the same cluster, after either side has refused the other's hello. The connection remains only for the
    /// introduction, to receive that node's table.
    Introduced,
}

/// One end of a connection.
#[derive(Debug)]
struct Socket {
    /// The shard that owns the connection: the shard that dialed, or the shard that the incoming hello named.
    shard: ShardId,
    remote: RemoteEnd,
    /// The bytes of the other end's hello that have arrived so far.
    hello: Vec<u8>,
    splitter: Splitter,
}

/// The actions that the caller must take after bytes have arrived on a connection.
#[derive(Debug, Default)]
pub struct ReceiveEffects {
    /// Inputs for the shards.
    pub inputs: Vec<(ShardId, Input)>,
    /// The hello to send in response. Empty if there is none.
    pub answer: Vec<u8>,
    /// Whether the handshake has failed and led to an introduction. The caller then sends the node's table after
    /// `answer`.
    pub is_introduced: bool,
    /// The connections to close after `answer` was sent.
    pub close: Vec<ConnectionNumber>,
}

/// All connections of a node, by number.
#[derive(Debug, Default)]
pub struct Sockets {
    sockets: BTreeMap<ConnectionNumber, Socket>,
    /// The established connection between each local shard and each peer.
    peers: BTreeMap<(ShardId, PeerId), ConnectionNumber>,
}

impl Sockets {
    /// Accepts a connection. It belongs to the first shard until its hello names another.
    pub fn accept(&mut self, connection: ConnectionNumber) {
        self.add(connection, ShardId::FIRST, RemoteEnd::Unknown);
    }

    /// Registers a connection on which `shard` has dialed the peer `to`. Returns the hello to send.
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

    /// Returns whether `shard` has dialed `peer`, and is waiting for the peer's hello.
    #[must_use]
    pub fn is_dialing(&self, shard: ShardId, peer: PeerId) -> bool {
        let mut sockets = self.sockets.values();
        sockets.any(|socket| socket.shard == shard && socket.remote == RemoteEnd::Dialed(peer))
    }

    /// Returns the connection between `shard` and `peer`, if its handshake has succeeded.
    #[must_use]
    pub fn peer(&self, shard: ShardId, peer: PeerId) -> Option<ConnectionNumber> {
        self.peers.get(&(shard, peer)).copied()
    }

    /// Returns each established connection to a peer, with the local shard and the peer.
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

    /// Removes a connection that has ended. Returns the inputs that report the end to its shard.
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

    /// Handles bytes that arrived on a connection: completes the handshake if necessary, and turns frames into inputs.
    /// A datagram holds whole frames, unless the end of its connection has truncated it.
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
            let head_bytes = (HELLO_BYTES - socket.hello.len()).min(rest.len());
            let (head, tail) = rest.split_at(head_bytes);
            socket.hello.extend_from_slice(head);
            rest = tail;
            let Ok(hello) = <[u8; HELLO_BYTES]>::try_from(socket.hello.as_slice()) else {
                return effects;
            };
            let dialed = socket.remote;
            self.on_hello(connection, dialed, &hello, identity, admits, &mut effects);
        }
        let Some(socket) = self.sockets.get_mut(&connection) else {
            return effects;
        };
        for frame in socket.splitter.split(rest) {
            let Ok(frame) = frame else {
                effects.close.push(connection);
                break;
            };
            let owned = OwnedFrame::copy_of(&frame);
            let shard = socket.shard;
            let input = match socket.remote {
                RemoteEnd::Client => Input::ClientFrame(connection_id(shard, connection), owned),
                RemoteEnd::Peer(peer) => Input::PeerFrame(peer, owned),
                RemoteEnd::Introduced => Input::Introduction(owned),
                RemoteEnd::Unknown | RemoteEnd::Dialed(_) => continue,
            };
            effects.inputs.push((shard, input));
        }
        if effects.close.contains(&connection) {
            effects.inputs.extend(self.on_end(connection));
        }
        effects
    }

    /// Checks a complete hello, and accepts or refuses the connection. `dialed` is `Dialed` if this node has opened the
    /// connection, and `Unknown` if the other end has.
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
            // A new connection starts on shard 0. It moves to the shard that its hello names.
            socket.shard = hello.to_shard;
        }
        let shard = socket.shard;
        let validated = decoded.and_then(|hello| {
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
                validated.as_ref().err().copied(),
            );
            effects.answer = answer.encode().to_vec();
        }
        let (hello, peer) = match validated {
            Ok(validated) => validated,
            Err(code) => {
                let is_introduced =
                    decoded.is_ok_and(|it| it.is_introduced(identity.cluster, code));
                effects.is_introduced = is_introduced;
                socket.remote = RemoteEnd::Introduced;
                // In an introduction, the accepting side keeps the connection open, because the dialing side has yet to
                // send its table. The dialing side closes it, because the other table has arrived together with the
                // hello.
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
            let id = connection_id(shard, connection);
            let open = match hello.kind {
                HelloKind::Admin => Input::OperatorOpen(id),
                HelloKind::Client | HelloKind::Peer => Input::ClientOpen(id),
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
        let up = Input::PeerUp(peer, hello.boot_id);
        effects.inputs.push((shard, up));
    }
}

/// Returns the id by which shards refer to a connection.
const fn connection_id(shard: ShardId, number: ConnectionNumber) -> ConnectionId {
    ConnectionId { shard, number }
}

/// Checks a received hello. Returns the peer that sent it, or `None` if a client or an operator did. Fails with the
/// code of the refusal.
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
    // A *twin* is a process that may be running on a copy of a node's disk. The code `TooManyConnections` refuses it
    // without starting an introduction.
    let is_twin = peer.is_some_and(|peer| !admits(shard, peer, hello.boot_id));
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
    let is_expected = wanted.is_some_and(|address| address.incarnation == hello.sender)
        && hello.cluster == identity.cluster
        && hello.from_shard == dialed.shard;
    is_expected.then_some(Some(dialed)).ok_or(Code::OtherNode)
}
