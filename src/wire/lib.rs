//! Defines Margay's network protocol: the *hello* (the handshake of a connection), frames, and the messages inside
//! them.
//!
//! Each side of a connection first sends a hello of 96 bytes, and then frames. A frame has a header of 24 bytes,
//! followed by a body. Three modules define the bodies:
//!
//! * `peer` has the messages between nodes, such as Raft's requests and responses.
//! * `client` has the requests of clients, the responses, and the events that state machines send to clients.
//! * `admin` has the requests of operators, which are encoded with postcard.
//!
//! This crate is internal: programs use the few types that `margay_client` exports.
//!
//! It only encodes and decodes. It opens no sockets and reads no clock. It buffers received data only in
//! [`Splitter`], which reassembles a frame that arrives in several pieces.
//!
//! Invariants:
//! * Integers in fixed layouts are little-endian and have a fixed width.
//! * Every format has a version. Frames use the protocol version from the hello. The genesis (a cluster's initial
//!   configuration) has its own version.
//! * Lengths from the network are checked before they are used, and decoding never panics. Decoders return a
//!   [`WireError`] or a [`splitter::FrameError`].
//! * Reserved bytes are written as zero, so that later versions can use them.
//!
//! A server decodes a frame into the enum for its kind of sender: [`client::ClientRequest`], [`admin::OperatorRequest`]
//! or [`peer::PeerFrame`].
//!
//! # Adding to the protocol
//!
//! Nodes and clients of the previous release do not know an addition, so follow these rules:
//!
//! * **A new frame kind** needs a new protocol version. Send it only to a receiver whose hello offers that version,
//!   because an unknown kind closes the connection. All other requests on the connection are then lost. Before it
//!   closes the connection of a client or an operator, the server responds with `BadRequest` and request number 0.
//! * **Between nodes**, the sender may check the cluster version (`Rules`) instead of the hello. The cluster version
//!   reaches a number only after every node has offered the protocol version with that number. A dead node can be
//!   exempted from this, and then cannot rejoin until it supports that version.
//! * **An operator's request** declares the protocol version that it needs in the constant `Question::SINCE` of the
//!   client crate.
//! * **A new request** within an existing frame kind may be sent to any server that knows the kind. The response
//!   `BadRequest` then means that the server is too old.
//! * **A new result code** is decoded by older versions as the fallback code for its range of numbers (see [`code`]).
//!   If that fallback makes the receiver act correctly, the new code may be sent to any receiver. Otherwise, send it
//!   only if the receiver's request or hello shows that the receiver knows the code. Never send a new code in the
//!   response to a keep-alive. To report why an operator's request failed, use the type of its response instead of a
//!   new code.
//! * **A new field** of the cluster map needs a new protocol version, and is sent only to a client that asks for it. An
//!   older server refuses to send the field, and an older client cannot read it. Never append bytes to any other body,
//!   because most decoders reject them.

#![cfg_attr(not(test), warn(clippy::indexing_slicing))]

pub mod admin;
pub mod checksums;
pub mod client;
pub mod code;
pub mod error;
pub mod frame;
pub mod genesis;
pub mod hello;
mod kind;
mod layout;
pub mod peer;
pub mod refusal;
pub mod splitter;
pub mod vanishing;

pub use checksums::Checksums;
pub use code::Code;
pub use error::WireError;
pub use frame::{FRAME_BYTES_MAX, Frame, FrameKind, FrameWriter};
pub use hello::{Hello, HelloKind};
pub use refusal::Refusal;
pub use splitter::Splitter;

#[cfg(test)]
mod growth_tests;
