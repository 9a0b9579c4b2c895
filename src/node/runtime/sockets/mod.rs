//! Manages all TCP connections of one shard (an event loop thread): those of clients, and those of peers (shards of
//! other nodes).
//!
//! A connection is either accepted or dialed. After an optional TLS handshake, each side sends a *hello*, a fixed-size
//! message that identifies it. If the hello asks for another shard of this node, the socket is handed over to that
//! shard. After the hellos, both sides send frames.
//!
//! `network` defines `Network`, which owns the connections. Many other files add an `impl Network` block for one
//! concern. `outbox` holds the bytes that wait to be sent.

pub(crate) mod admission;
pub(crate) mod closing;
pub(crate) mod connection;
pub(crate) mod credentials;
pub(crate) mod dialing;
pub(crate) mod handed_socket;
pub(crate) mod handover;
mod hello_exchange;
pub(crate) mod hello_validation;
pub(crate) mod network;
pub(crate) mod notice;
pub(crate) mod outbox;
pub(crate) mod partial_frames;
pub(crate) mod peer_link;
mod probes;
mod probing;
pub(crate) mod receiving;
pub(crate) mod socket_budget;
mod splitter_memory;
pub(crate) mod starved_receives;
pub(crate) mod tcp_state;
pub(crate) mod tls;
mod tls_io;
