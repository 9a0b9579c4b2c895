//! The state of one TCP connection of a shard (an event loop thread).
//!
//! Each side first sends a *hello*, a message of 96 bytes that identifies it as a client or as a peer (a shard of
//! another node). After the hellos, both sides send frames. A connection goes through these phases:
//!
//! 1. `Dialing`: this node is connecting. An accepted connection skips this phase.
//! 2. `AwaitingHello`: the TLS handshake, if any, takes place, and then the hello arrives.
//! 3. `Client` or `Peer`: the hello was accepted, and frames are exchanged.
//! 4. `Closing`: the last queued bytes are sent. The phase ends when the other side closes or a deadline passes.
//!    Received bytes are dropped, unless `accepts_introduction` is set.
//! 5. `Closed`: the socket is shut down. The connection is removed when the kernel has completed all operations on it.
//!
//! A refusal or an error skips ahead to `Closing` or `Closed`.
//!
//! If the hello asks for another shard of this node, the phase becomes `HandingOver` instead of `Client` or `Peer`.
//! Once the receive operation has ended, the socket moves to that shard, together with the bytes that followed the
//! hello.

use super::handed_socket::Handover;
use super::socket_budget::SocketPermit;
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
    /// This node is connecting to the given peer.
    Dialing(PeerId),
    /// The other side's hello has not arrived in full.
    AwaitingHello(PartialHello),
    /// The connection is about to move to another shard of this node.
    HandingOver(Box<Handover>),
    /// The connection belongs to a client or an operator.
    Client,
    /// The connection to the given peer is established.
    Peer(PeerId),
    /// The last queued bytes are being sent, or the other side has yet to close.
    Closing,
    /// The socket is shut down.
    Closed,
}

/// A buffer for the bytes of a hello that have arrived so far.
#[derive(Debug)]
pub(crate) struct PartialHello {
    /// The peer that this node dialed, or `None` if this node accepted the connection.
    pub(crate) dialed: Option<PeerId>,
    bytes: [u8; HELLO_BYTES],
    /// The number of bytes that have arrived.
    count: usize,
}

impl PartialHello {
    /// Creates an empty buffer.
    pub(crate) fn new(dialed: Option<PeerId>) -> Self {
        Self {
            dialed,
            bytes: [0; HELLO_BYTES],
            count: 0,
        }
    }

    /// Returns whether this node accepted the connection, and no byte of the hello has arrived yet.
    pub(crate) fn is_silent_inbound(&self) -> bool {
        self.count == 0 && self.dialed.is_none()
    }

    /// Moves the missing bytes of the hello from the front of `bytes` into this buffer. Returns the hello once it is
    /// complete.
    pub(crate) fn fill_from(&mut self, bytes: &mut &[u8]) -> Option<[u8; HELLO_BYTES]> {
        let missing = HELLO_BYTES - self.count;
        let (taken, remainder) = bytes.split_at(missing.min(bytes.len()));
        self.bytes[self.count..self.count + taken.len()].copy_from_slice(taken);
        self.count += taken.len();
        *bytes = remainder;
        (self.count == HELLO_BYTES).then_some(self.bytes)
    }
}

/// The timing of a frame that has been received only in part.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartialFrame {
    /// The time at which the frame's first bytes arrived, in nanoseconds.
    pub(crate) since_ns: u64,
    /// The time at which the frame's latest bytes arrived, in nanoseconds.
    pub(crate) last_bytes_ns: u64,
    /// Whether a timeout check of this connection is already scheduled.
    pub(crate) has_deadline: bool,
}

/// A socket and the state of its connection.
pub(crate) struct Connection {
    pub(crate) socket: Descriptor,
    pub(crate) permit: SocketPermit,
    /// The address of the other side. It is saved because the kernel no longer reports it after a disconnect. It is
    /// `None` if this node dialed, or if an accepted socket was already disconnected.
    pub(crate) remote: Option<SocketAddr>,
    pub(crate) phase: Phase,
    /// Splits the received bytes into frames, and buffers an incomplete frame.
    pub(crate) splitter: Splitter,
    /// The timing of a client's incomplete frame.
    pub(crate) partial: PartialFrame,
    /// The key of the receive operation that is in flight, if any.
    pub(crate) receive: Option<Key>,
    /// Whether a send or a connect operation is in flight.
    pub(crate) is_sending_or_connecting: bool,
    /// The deadline for sending the queued bytes to a remote side that has shut down its own sending direction (a
    /// half-close). `None` if there was no half-close.
    pub(crate) half_close_deadline_ns: Option<u64>,
    /// Whether an *introduction* is still read while the connection closes. An introduction is the other node's list of
    /// cluster members. Two nodes of the same cluster may exchange these lists when they fail to become peers, because
    /// one list may be outdated.
    pub(crate) accepts_introduction: bool,
    /// The TLS state, or `None` if the connection is unencrypted.
    pub(crate) tls: Option<Box<TlsConnection>>,
    /// A guard that counts this connection in the node's statistics of unencrypted connections. It is set if the node
    /// has TLS configured, but this connection was established without TLS.
    pub(crate) plaintext_guard: Option<Box<PlaintextGuard>>,
}

impl Connection {
    /// Creates a connection that starts in `phase`.
    pub(crate) fn new(socket: Descriptor, permit: SocketPermit, phase: Phase) -> Self {
        Self {
            remote: listener::remote_address(&socket),
            socket,
            permit,
            phase,
            splitter: Splitter::default(),
            // Every new connection already has a deadline: the timeout for its hello.
            partial: PartialFrame {
                has_deadline: true,
                ..PartialFrame::default()
            },
            receive: None,
            is_sending_or_connecting: false,
            half_close_deadline_ns: None,
            accepts_introduction: false,
            tls: None,
            plaintext_guard: None,
        }
    }

    /// Returns whether the kernel has no operation in flight on the socket.
    pub(crate) fn is_idle(&self) -> bool {
        self.receive.is_none() && !self.is_sending_or_connecting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_hello_is_reassembled_and_later_bytes_are_not_consumed() {
        let mut partial_hello = PartialHello::new(None);
        let bytes: Vec<u8> = (0..100).collect();
        let (mut first, mut second) = bytes.split_at(95);
        assert_eq!(partial_hello.fill_from(&mut first), None);
        let hello = partial_hello.fill_from(&mut second).unwrap();
        assert_eq!(hello[..], bytes[..HELLO_BYTES]);
        assert_eq!(second, &bytes[HELLO_BYTES..]);
    }
}
