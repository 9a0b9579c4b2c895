//! Holds the state of a *link*: the client's connection to one destination, with its buffers and the sessions that use
//! it.
//!
//! A link goes through the states `Idle`, `Dialing`, `Greeting` and `Ready`. While it is `Greeting`, the two sides
//! exchange *hello* messages. If the connection is closed, refused or silent, the link returns to `Idle`, and normally
//! backs off before it is dialed again.
//!
//! A link exists as long as the client. Each dial increments the link's *generation*, so that late reports about an
//! earlier connection can be recognised. Such reports come from the *driver*, the code that does the socket I/O.
//!
//! The *map* is the client's copy of the cluster's nodes and groups. An *endpoint* is an address that the user gave. An
//! *attachment* is the number of a session on one connection.

use crate::protocol::keys::SessionKey;
use crate::protocol::state::backoff::Backoff;
use crate::tls::Channel;
use margay_types::{Incarnation, NodeId, ShardId};
use margay_wire::admin::MapNode;
use margay_wire::hello::{HELLO_BYTES, Hello};
use margay_wire::{Checksums, Refusal, Splitter};
use std::collections::BTreeMap;

/// Sent bytes are removed from a partly sent buffer only once they exceed this size. That avoids moving the unsent
/// bytes after each partial write.
const COMPACT_BYTES: usize = 256 << 10;

/// The destination of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    /// An endpoint, by its position in the user's list.
    Endpoint(usize),
    /// A shard of a node in the map. Lanes are parallel connections to the same shard.
    Shard {
        node: NodeId,
        shard: ShardId,
        lane: u16,
    },
}

/// The kind of address that a link dials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressKind {
    /// The node's own address, as listed in the map.
    NodeAddress,
    /// An endpoint, which the user gave.
    Endpoint,
}

/// The state of a link's current connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkState {
    Idle,
    Dialing,
    Greeting,
    Ready,
}

/// The TLS state of a link's connection.
#[derive(Debug)]
pub(crate) struct LinkTls {
    pub(crate) channel: Channel,
    /// The encrypted bytes, which the driver sends instead of [`Link::out`].
    records: Vec<u8>,
    /// The reason why TLS failed. The connection is closed once the TLS alert has been sent.
    pub(crate) failure: Option<String>,
}

impl LinkTls {
    pub(crate) const fn new(channel: Channel) -> Self {
        Self {
            channel,
            records: Vec::new(),
            failure: None,
        }
    }
}

/// The client's connection to one destination, and the state that outlasts each connection.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) target: Target,
    pub(crate) state: LinkState,
    pub(crate) generation: u32,
    /// The address of the last dial.
    pub(crate) address: String,
    /// The kind of `address`. A failed dial switches it to the other kind, which the next dial tries.
    pub(crate) address_kind: AddressKind,
    /// The node that last accepted a hello on this link, identified by the id of its data directory.
    pub(crate) last_peer: Option<Incarnation>,
    /// Whether a map has shown that the link's node was removed, replaced or changed, for example by a new address. It
    /// is reset when a connection becomes ready.
    pub(crate) has_node_left: bool,
    /// The reason why the last connection or dial failed. It is reset when a connection becomes ready.
    pub(crate) failure: Option<String>,
    /// The number of the request that fetched this link's last map, if that map may be outdated. Otherwise 0.
    ///
    /// A map may be outdated if its node had no contact with a quorum of the cluster's metadata group. Until the client
    /// has accepted its first map, it also doubts a map whose node lacked a connection to any one of the other nodes.
    pub(crate) unconfirmed_map: u64,
    /// The frames to send, in plain text.
    pub(crate) out: Vec<u8>,
    /// The number of bytes that were already sent from `out`, or with TLS from `LinkTls::records`.
    out_sent: usize,
    pub(crate) tls: Option<Box<LinkTls>>,
    /// The one generation in which the link connects without TLS. If the node seems not to support TLS, this is set to
    /// the generation of the next dial.
    pub(crate) no_tls_generation: u32,
    /// The part of the server's hello that has arrived.
    pub(crate) hello: Vec<u8>,
    /// Splits the received bytes into frames.
    pub(crate) splitter: Splitter,
    pub(crate) backoff: Backoff,
    /// The link is not dialed before this time.
    pub(crate) retry_at_ns: u64,
    /// The time at which the client's hello was written.
    pub(crate) hello_sent_ns: u64,
    /// The time from `hello_sent_ns` until the server's hello arrived. With TLS, that includes the TLS handshake.
    pub(crate) hello_rtt_ns: u64,
    /// When the connection became ready.
    pub(crate) ready_ns: u64,
    /// The time at which the client began to wait for an answer, or `None` if it does not wait. On a ready link, any
    /// received bytes end the wait.
    pub(crate) silent_since_ns: Option<u64>,
    /// Whether the timer that checks this connection for silence is set.
    pub(crate) is_silence_armed: bool,
    /// The number of probes attempted for this link. While the link is silent, a probe asks another node who leads.
    pub(crate) probes: u16,
    /// The newest protocol version that both sides support. It is known once the hellos are exchanged.
    pub(crate) protocol: u16,
    /// Whether outgoing frames get checksums.
    has_checksums: bool,
    /// The server's refusal, if the last connection ended because the server refused this client.
    pub(crate) refused: Option<Refusal>,
    /// When the next keep-alive is due, or `u64::MAX` while no keep-alives are sent.
    pub(crate) keep_alive_at_ns: u64,
    /// The sessions bound to this connection, by attachment number.
    pub(crate) attachments: BTreeMap<u32, SessionKey>,
    /// The sessions that use this connection only for queries and events, by attachment number.
    pub(crate) readers: BTreeMap<u32, SessionKey>,
    /// The sessions that wait for this link to become ready.
    pub(crate) waiting: Vec<SessionKey>,
}

impl Link {
    pub(crate) fn new(target: Target) -> Self {
        Self {
            target,
            state: LinkState::Idle,
            generation: 0,
            address: String::new(),
            address_kind: AddressKind::NodeAddress,
            last_peer: None,
            has_node_left: false,
            failure: None,
            unconfirmed_map: 0,
            out: Vec::new(),
            out_sent: 0,
            tls: None,
            no_tls_generation: 0,
            hello: Vec::new(),
            splitter: splitter(),
            backoff: Backoff::default(),
            retry_at_ns: 0,
            hello_sent_ns: 0,
            hello_rtt_ns: 0,
            ready_ns: 0,
            silent_since_ns: None,
            is_silence_armed: false,
            probes: 0,
            protocol: 0,
            has_checksums: false,
            refused: None,
            keep_alive_at_ns: u64::MAX,
            attachments: BTreeMap::new(),
            readers: BTreeMap::new(),
            waiting: Vec::new(),
        }
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.state == LinkState::Ready
    }

    pub(crate) const fn targets_endpoint(&self) -> bool {
        matches!(self.target, Target::Endpoint(_))
    }

    /// Returns whether the link has a TCP connection to a shard, and waits for the TLS handshake or the hello after it.
    pub(crate) fn is_greeting_shard_with_tls(&self) -> bool {
        self.state == LinkState::Greeting && self.tls.is_some() && !self.targets_endpoint()
    }

    /// Returns whether the link leads to this node. A link to an endpoint does if this node was the last to answer
    /// there.
    pub(crate) fn leads_to(&self, map_node: &MapNode) -> bool {
        match self.target {
            Target::Endpoint(_) => self.last_peer == Some(map_node.incarnation),
            Target::Shard { node, .. } => node == map_node.node,
        }
    }

    /// Resets the backoff, so that the next dial begins immediately and uses the node's own address.
    pub(crate) fn forget_failures(&mut self) {
        self.backoff.reset();
        self.retry_at_ns = 0;
        self.address_kind = AddressKind::NodeAddress;
        self.failure = None;
        self.refused = None;
    }

    /// Returns whether the link is backing off after a failure.
    pub(crate) fn is_backing_off(&self, now_ns: u64) -> bool {
        self.state == LinkState::Idle && self.retry_at_ns > now_ns
    }

    /// Starts a dial, in a new generation of the link.
    pub(crate) fn become_dialing(&mut self, address: String, address_kind: AddressKind) {
        assert!(
            self.state == LinkState::Idle,
            "{:?} is dialed twice",
            self.target
        );
        (self.address, self.address_kind) = (address, address_kind);
        self.generation += 1;
        self.state = LinkState::Dialing;
    }

    /// Marks the link as ready, after the server has accepted the client's hello.
    pub(crate) fn become_ready(&mut self, hello: &Hello, now_ns: u64) {
        self.state = LinkState::Ready;
        self.protocol = hello.common_version().unwrap_or_default();
        self.has_checksums = self.tls.is_none();
        self.ready_ns = now_ns;
        self.silent_since_ns = None;
        self.hello_rtt_ns = now_ns - self.hello_sent_ns;
        self.last_peer = Some(hello.sender);
        self.has_node_left = false;
        self.failure = None;
    }

    /// Discards the state of the current connection, including its unsent bytes. The sessions that used the connection
    /// must bind again.
    pub(crate) fn become_idle(&mut self) {
        self.state = LinkState::Idle;
        self.out.clear();
        self.out_sent = 0;
        self.tls = None;
        self.has_checksums = false;
        self.hello.clear();
        self.splitter = splitter();
        self.silent_since_ns = None;
        self.is_silence_armed = false;
        self.keep_alive_at_ns = u64::MAX;
        self.attachments.clear();
        self.readers.clear();
    }

    /// Collects the bytes of the server's hello. Once the hello is complete, returns the hello and the rest of `bytes`.
    pub(crate) fn take_hello<'a>(
        &mut self,
        bytes: &'a [u8],
    ) -> Option<([u8; HELLO_BYTES], &'a [u8])> {
        let missing = (HELLO_BYTES - self.hello.len()).min(bytes.len());
        let (head, rest) = bytes.split_at(missing);
        self.hello.extend_from_slice(head);
        let hello = <[u8; HELLO_BYTES]>::try_from(self.hello.as_slice()).ok()?;
        Some((hello, rest))
    }

    /// Adds checksums to the frames in [`Self::out`] from the offset `start` on, if the connection uses
    /// checksums.
    pub(crate) fn add_checksums(&mut self, start: usize) {
        if self.has_checksums {
            Checksums::behind(start).add(&mut self.out);
        }
    }

    /// Encrypts the frames in `out` into TLS records. Does nothing without TLS.
    pub(crate) fn encrypt_output(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.channel.send(&self.out, &mut tls.records);
            self.out.clear();
        }
    }

    pub(crate) fn tls_failure(&self) -> Option<String> {
        self.tls.as_ref()?.failure.clone()
    }

    /// Returns the bytes that the driver has yet to send.
    pub(crate) fn unsent(&self) -> &[u8] {
        let out = self.tls.as_ref().map_or(&self.out, |it| &it.records);
        &out[self.out_sent..]
    }

    /// Records that the driver has sent the first `bytes` of the unsent bytes.
    pub(crate) fn on_sent(&mut self, bytes: usize) {
        let out = self
            .tls
            .as_mut()
            .map_or(&mut self.out, |it| &mut it.records);
        self.out_sent += bytes;
        assert!(self.out_sent <= out.len(), "more was sent than there was");
        if self.out_sent == out.len() {
            out.clear();
            self.out_sent = 0;
        } else if self.out_sent > COMPACT_BYTES && self.out_sent > out.len() / 2 {
            out.drain(..self.out_sent);
            self.out_sent = 0;
        }
    }
}

/// Returns a frame splitter that trusts the length in a frame's header, and reserves the memory for the whole frame at
/// once. That avoids copying large answers. A client can afford the memory, because it has few connections.
fn splitter() -> Splitter {
    let mut splitter = Splitter::default();
    splitter.trust();
    splitter
}
