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

pub(crate) mod connection;
pub(crate) mod credentials;
pub(crate) mod dialing;
pub(crate) mod farewell;
mod greeting;
pub(crate) mod handed;
pub(crate) mod handover;
pub(crate) mod handshake;
pub(crate) mod network;
pub(crate) mod notice;
pub(crate) mod outbox;
pub(crate) mod partial_frames;
pub(crate) mod peer_link;
pub(crate) mod places;
mod probes;
mod probing;
pub(crate) mod receiving;
mod securing;
pub(crate) mod silence;
pub(crate) mod tls;
pub(crate) mod unheard;
