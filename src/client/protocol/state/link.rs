//! The link to one shard: its connection, the hello, frames in both directions, and the sessions that use it.
//!
//! ```text
//!   Idle ──want──> Dialing ──connected──> Greeting ──hello back──> Ready
//!    ▲                │                      │                       │
//!    └────────────────┴── closed, refused, silent ───────────────────┘   (each with a longer pause)
//! ```
//!
//! A link exists as long as the client. Each dial starts a new life of the link, so that late reports of a driver about
//! an earlier connection are recognised.

use crate::protocol::keys::SessionKey;
use crate::protocol::state::backoff::Backoff;
use crate::tls::Channel;
use margay_types::{Incarnation, NodeId, ShardId};
use margay_wire::admin::MapNode;
use margay_wire::hello::{HELLO_BYTES, Hello};
use margay_wire::{Checksums, Refusal, Splitter};
use std::collections::BTreeMap;

/// Sent bytes stay in the buffer up to this limit, so that the bytes after them need not be moved each time.
const COMPACT_BYTES: usize = 256 << 10;

/// The destination of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    /// An address that the user gave, by its position in the list.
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
    /// The address of the node in the map.
    OwnSessionGuard,
    /// An address that the user gave.
    Endpoint,
}

/// The stage of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkState {
    Idle,
    Dialing,
    Greeting,
    Ready,
}

/// The TLS of a link's connection.
#[derive(Debug)]
pub(crate) struct LinkTls {
    pub(crate) channel: Channel,
    /// Bytes for the driver to send, in the place of [`Link::out`].
    records: Vec<u8>,
    /// Why the connection ends, once its alert has left.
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

/// The state of a link.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) target: Target,
    pub(crate) state: LinkState,
    pub(crate) generation: u32,
    /// The address of the last dial.
    pub(crate) address: String,
    /// The kind of that address. After a dial has failed, the kind to try next.
    pub(crate) address_kind: AddressKind,
    /// The data directory that last accepted a hello.
    pub(crate) answerer: Option<Incarnation>,
    /// Whether the map has shown that the node that last answered is gone, or elsewhere.
    pub(crate) has_node_left: bool,
    /// Why the last connection or dial failed, until a connection is ready.
    pub(crate) failure: Option<String>,
    /// The number of the request for the last map from here, if that was unconfirmed. Otherwise 0.
    pub(crate) unconfirmed_map: u64,
    /// Bytes for the driver to send.
    pub(crate) out: Vec<u8>,
    /// Number of bytes in `out`, or in the records of `tls`, that were already sent.
    out_sent: usize,
    pub(crate) tls: Option<Box<LinkTls>>,
    /// The life that goes without TLS, because the node has none. Otherwise an earlier one.
    pub(crate) plain_generation: u32,
    /// The part of the server's hello that has arrived.
    pub(crate) hello: Vec<u8>,
    pub(crate) splitter: Splitter,
    pub(crate) backoff: Backoff,
    /// The link is not dialed before this time.
    pub(crate) retry_at_ns: u64,
    /// When the hello was sent.
    pub(crate) greeted_ns: u64,
    /// How long its answer took.
    pub(crate) greeting_ns: u64,
    /// When the connection became ready.
    pub(crate) ready_ns: u64,
    /// When the client began to wait for an answer; `None` if something has arrived since.
    pub(crate) asked_at_ns: Option<u64>,
    /// Whether a silence timer exists for this connection.
    pub(crate) is_silence_armed: bool,
    /// Counts the probes that its silences have caused.
    pub(crate) probes: u16,
    /// The newest protocol that both sides support, known after the hellos.
    pub(crate) protocol: u16,
    /// Whether frames leave with checksums.
    has_checksums: bool,
    /// Why the last hello was refused, if the last dial ended that way.
    pub(crate) refused: Option<Refusal>,
    /// When the next keep-alive is due.
    pub(crate) keep_alive_at_ns: u64,
    /// The sessions bound to this connection, by attachment number.
    pub(crate) attachments: BTreeMap<u32, SessionKey>,
    /// The sessions that only read and listen on it, by attachment number.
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
            address_kind: AddressKind::OwnSessionGuard,
            answerer: None,
            has_node_left: false,
            failure: None,
            unconfirmed_map: 0,
            out: Vec::new(),
            out_sent: 0,
            tls: None,
            plain_generation: 0,
            hello: Vec::new(),
            splitter: splitter(),
            backoff: Backoff::default(),
            retry_at_ns: 0,
            greeted_ns: 0,
            greeting_ns: 0,
            ready_ns: 0,
            asked_at_ns: None,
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

    pub(crate) const fn is_of_endpoint(&self) -> bool {
        matches!(self.target, Target::Endpoint(_))
    }

    /// Whether the link is meant for this node, or is to an endpoint at which it has last answered.
    pub(crate) fn leads_to(&self, map_node: &MapNode) -> bool {
        match self.target {
            Target::Endpoint(_) => self.answerer == Some(map_node.incarnation),
            Target::Shard { node, .. } => node == map_node.node,
        }
    }

    /// Lets the next dial begin at once, at the node's own address.
    pub(crate) fn forget_failures(&mut self) {
        self.backoff.reset();
        self.retry_at_ns = 0;
        self.address_kind = AddressKind::OwnSessionGuard;
        self.failure = None;
        self.refused = None;
    }

    /// Whether the last dial failed, and the next one must still wait.
    pub(crate) fn is_failing(&self, now_ns: u64) -> bool {
        self.state == LinkState::Idle && self.retry_at_ns > now_ns
    }

    /// Starts a new life of the link.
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

    /// The server has accepted the hello.
    pub(crate) fn become_ready(&mut self, hello: &Hello, now_ns: u64) {
        self.state = LinkState::Ready;
        self.protocol = hello.common_version().unwrap_or_default();
        self.has_checksums = self.tls.is_none() && Checksums::are_known_by(hello);
        self.ready_ns = now_ns;
        self.asked_at_ns = None;
        self.greeting_ns = now_ns - self.greeted_ns;
        self.answerer = Some(hello.sender);
        self.has_node_left = false;
        self.failure = None;
    }

    /// Ends this life of the link. Unsent bytes are dropped, and the users of the link must find another one.
    pub(crate) fn become_idle(&mut self) {
        self.state = LinkState::Idle;
        self.out.clear();
        self.out_sent = 0;
        self.tls = None;
        self.has_checksums = false;
        self.hello.clear();
        self.splitter = splitter();
        self.asked_at_ns = None;
        self.is_silence_armed = false;
        self.keep_alive_at_ns = u64::MAX;
        self.attachments.clear();
        self.readers.clear();
    }

    /// Collects the server's hello. When it is complete, returns it with the bytes after it.
    pub(crate) fn take_hello<'a>(
        &mut self,
        bytes: &'a [u8],
    ) -> Option<([u8; HELLO_BYTES], &'a [u8])> {
        let missing = (HELLO_BYTES - self.hello.len()).min(bytes.len());
        let (head, behind) = bytes.split_at(missing);
        self.hello.extend_from_slice(head);
        let hello = <[u8; HELLO_BYTES]>::try_from(self.hello.as_slice()).ok()?;
        Some((hello, behind))
    }

    /// Frames were appended to [`Self::out`], which had `before_bytes`.
    pub(crate) fn on_written(&mut self, before_bytes: usize) {
        if self.has_checksums {
            Checksums::behind(before_bytes).add(&mut self.out);
        }
    }

    /// With TLS, turns the frames that were written into records.
    pub(crate) fn seal(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.channel.send(&self.out, &mut tls.records);
            self.out.clear();
        }
    }

    pub(crate) fn tls_failure(&self) -> Option<String> {
        self.tls.as_ref()?.failure.clone()
    }

    /// The bytes for the driver.
    pub(crate) fn unsent(&self) -> &[u8] {
        let out = self.tls.as_ref().map_or(&self.out, |it| &it.records);
        &out[self.out_sent..]
    }

    /// The driver has sent this many bytes.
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

/// A client has few connections, so each may reserve a whole answer at once. That spares copies of large ones.
fn splitter() -> Splitter {
    let mut splitter = Splitter::default();
    splitter.trust();
    splitter
}
