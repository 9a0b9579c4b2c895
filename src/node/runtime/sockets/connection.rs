//! The states of a connection.
//!
//! ```text
//!     accepted ───────────────┐              ┌─> Client ─┐
//!                             ├─> Greeting ──┤           ├─> Leaving ──> Dead
//!     Dialing ── connected ───┘     │        └─> Peer ───┘     ^          ^
//!        │                          └── refused ───────────────┘          │
//!        └── failed ──────────────────────────────────────────────────────┘
//! ```
//!
//! * `Greeting`: the core waits for a hello of 96 bytes, and accepts nothing else but a handshake of TLS before it.
//! * `HandingOver`: the hello named another core. When the receive has ended, the socket goes there with the bytes that
//!   followed the hello.
//! * `Closing`: the last bytes are being sent. Received bytes are dropped until the other side closes the connection or
//!   the deadline passes. If the other side has ended only its sending direction, it has more time to read. Only
//!   the table of a node of this cluster is still read.
//! * `Closed`: the socket is shut down. Its place becomes free when the kernel has completed all operations on it.

use super::handed_socket::Handover;
use super::tls::TlsConnection;
use crate::runtime::kernel::listener;
use crate::runtime::kernel::operation::Descriptor;
use crate::runtime::security::plaintext_hosts::PlaintextGuard;
use crate::runtime::slots::Key;
use margay_engine::shard::PeerId;
use margay_wire::Splitter;
use margay_wire::hello::HELLO_BYTES;
use std::net::SocketAddr;

/// The state of a connection.
#[derive(Debug)]
pub(crate) enum Phase {
    /// We connect to a peer.
    Dialing(PeerId),
    /// The other side's hello is awaited.
    AwaitingHello(PartialHello),
    /// Another core of this node is to have it.
    HandingOver(Box<Handover>),
    /// A client or an operator.
    Client,
    /// A peer that is up.
    Peer(PeerId),
    /// The last bytes leave.
    Closing,
    /// Shut down.
    Closed,
}

/// The bytes of a hello, as far as they have arrived.
#[derive(Debug)]
pub(crate) struct PartialHello {
    /// The peer, if this node made the connection.
    pub(crate) dialed: Option<PeerId>,
    bytes: [u8; HELLO_BYTES],
    count: usize,
}

impl PartialHello {
    /// Nothing has arrived.
    pub(crate) fn new(dialed: Option<PeerId>) -> Self {
        Self {
            dialed,
            bytes: [0; HELLO_BYTES],
            count: 0,
        }
    }

    /// Whether the other side has made the connection, and said nothing yet.
    pub(crate) fn is_silent_inbound(&self) -> bool {
        self.count == 0 && self.dialed.is_none()
    }

    /// Takes what belongs to the hello from the front of `bytes`; gives the hello when it is whole.
    pub(crate) fn take(&mut self, bytes: &mut &[u8]) -> Option<[u8; HELLO_BYTES]> {
        let missing = HELLO_BYTES - self.count;
        let (taken, remainder) = bytes.split_at(missing.min(bytes.len()));
        self.bytes[self.count..self.count + taken.len()].copy_from_slice(taken);
        self.count += taken.len();
        *bytes = remainder;
        (self.count == HELLO_BYTES).then_some(self.bytes)
    }
}

/// The progress of an unfinished frame.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartialFrame {
    /// When its first bytes arrived, in nanoseconds.
    pub(crate) since_ns: u64,
    /// When its latest bytes arrived, in nanoseconds.
    pub(crate) last_bytes_ns: u64,
    /// There is a time at which it will be looked at.
    pub(crate) has_deadline: bool,
}

/// A socket and what is known of it.
pub(crate) struct Connection {
    pub(crate) socket: Descriptor,
    /// The address of the other side, kept for the time when the kernel has forgotten it. `None` if this node made the
    /// connection.
    pub(crate) remote: Option<SocketAddr>,
    pub(crate) phase: Phase,
    pub(crate) splitter: Splitter,
    /// The frame of a client that has begun and not ended.
    pub(crate) partial: PartialFrame,
    /// The receive that is armed.
    pub(crate) receive: Option<Key>,
    /// A send or a connect is under way.
    pub(crate) is_sending: bool,
    /// The other side has said all, and may take what is queued for it until then.
    pub(crate) half_close_deadline_ns: Option<u64>,
    /// It was refused, but the other side is a node of this cluster, and may send its table of nodes.
    pub(crate) accepts_introduction: bool,
    /// Its hello says that the other side takes frames with checksums.
    pub(crate) knows_checksums: bool,
    pub(crate) tls: Option<Box<TlsConnection>>,
    /// It has no TLS, although the node does.
    pub(crate) plaintext_guard: Option<Box<PlaintextGuard>>,
}

impl Connection {
    /// A connection that starts in `phase`.
    pub(crate) fn new(socket: Descriptor, phase: Phase) -> Self {
        Self {
            remote: listener::remote_address(&socket),
            socket,
            phase,
            splitter: Splitter::default(),
            // Each connection is looked at when the time for its hello has passed.
            partial: PartialFrame {
                has_deadline: true,
                ..PartialFrame::default()
            },
            receive: None,
            is_sending: false,
            half_close_deadline_ns: None,
            accepts_introduction: false,
            knows_checksums: false,
            tls: None,
            plaintext_guard: None,
        }
    }

    /// Is the kernel done with it?
    pub(crate) fn is_idle(&self) -> bool {
        self.receive.is_none() && !self.is_sending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hello_in_pieces_is_put_together_and_what_follows_is_left() {
        let mut greeting = PartialHello::new(None);
        let bytes: Vec<u8> = (0..100).collect();
        let (mut first, mut second) = bytes.split_at(95);
        assert_eq!(greeting.take(&mut first), None);
        let hello = greeting.take(&mut second).unwrap();
        assert_eq!(hello[..], bytes[..HELLO_BYTES]);
        assert_eq!(second, &bytes[HELLO_BYTES..]);
    }
}
