//! Manages all TCP connections of one shard: those of clients, and those of peers (shards of other nodes).
//!
//! After an optional TLS handshake, each side sends a *hello*, a fixed-size message that identifies it. Frames follow.
//!
//! ```text
//!     accepted or dialed ──> TLS ──> hello ──> frames to and from the shard ──> close
//!                                      │
//!                                      └─> handover to the shard that the hello asks for
//! ```
//!
//! `network` defines `Network`, which owns the connections. Most other files add an `impl Network` block for one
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
pub(crate) mod starved_receives;
pub(crate) mod tcp_state;
pub(crate) mod tls;
mod tls_io;
