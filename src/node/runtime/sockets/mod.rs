//! All sockets of a core.
//!
//! ```text
//!     accepted, or dialing ──> TLS ──> hello ──> frames to the shard ──> farewell
//!                                        │
//!                                        └─> handover to the core that the hello names
//! ```
//!
//! `network` has the connections, and its parts are `impl Network` blocks in files of their own. `outbox` has the bytes
//! that wait to be sent.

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
