//! Defines Margay's network protocol: the *hello* (the handshake of a connection), frames, and the messages inside
//! them.
//!
//! ```text
//!   connection   hello (96 bytes, both ways)   frame   frame   frame ...
//!                                                │
//!              ┌─────────────────────────────────┴───────────────────────────┐
//!   frame      │ length · kind · flags · request · two checksums │   body     │
//!              └──────────────────── 24 bytes ──────────────────┴────────────┘
//!   bodies     peer      one append, or many small messages of many groups
//!              client    open, attach, command, query, keep-alive, close, map; response, event
//!              admin     requests of operators, encoded with postcard
//! ```
//!
//! This crate only encodes and decodes. It opens no sockets and reads no clock. The only received data that it buffers
//! is a frame that arrives in several pieces, which [`Splitter`] reassembles.
//!
//! Invariants:
//! * Integers in fixed layouts are little-endian and have a fixed width.
//! * Every format has a version. Frames use the protocol version from the hello. The genesis (a cluster's initial
//!   configuration) has its own version.
//! * Lengths from the network are checked before they are used, and decoding never panics. Decoders return a
//!   [`WireError`] or a [`splitter::FrameError`].
//! * Reserved bytes are written as zero, so that later versions can use them.
//!
//! A server decodes each frame once, into the enum for its kind of sender: [`client::ClientRequest`],
//! [`admin::OperatorRequest`] or [`peer::PeerFrame`].
//!
//! # Adding to the protocol
//!
//! Applications match the released enums exhaustively, and construct the released structs. So those types are *closed*:
//! they cannot get new variants or fields. Additions go into an extensible type next to the closed one:
//!
//! | addition | closed type | extensible type | what an older version does |
//! | --- | --- | --- | --- |
//! | frame kind | [`FrameKind`] | [`AnyKind`], and the sender's enum | closes the connection |
//! | request, recovery step | [`admin::RecoverStep`] | [`admin::OperatorRequest`] | refuses it as `BadRequest` |
//! | result code | [`Code`], [`Refusal`] | [`AnyCode`] | uses the nearest [`Code`]: see [`code`] |
//! | cluster map field | [`admin::Map`] | [`admin::ClusterMap`] | refuses to send it, and cannot read it |
//!
//! If a client or an operator sends an unknown kind, the server responds with `BadRequest` and request number 0, and
//! then closes the connection. All other requests on that connection are lost. So follow these rules:
//!
//! * **A new kind** needs a new protocol version, and is sent only to a side whose hello offers that version. Between
//!   nodes, it is enough that the cluster version (`Rules`) has reached the same number, because every node has offered
//!   the protocol by then. An operator's request declares its protocol version in the client's `Question::SINCE`.
//! * **A new request** within a kind that the server knows may be sent to any server. The response `BadRequest` then
//!   means that the server is too old.
//! * **A new code** may be sent to any receiver if the nearest code, the fallback for its range of numbers, makes the
//!   receiver do the right thing. Otherwise it may only answer a request or a hello that shows that its sender knows
//!   the code. The response to a keep-alive contains no added codes. The reasons why an operator's request fails belong
//!   in the type of its response, and not in codes.
//! * **A new field** of the cluster map needs a new protocol version, and is sent only to a client that asks for it.
//!   Never append bytes to any other body, because most decoders reject them.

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
pub use code::{AnyCode, Code};
pub use error::WireError;
pub use frame::{AnyFrame, AnyKind, FRAME_BYTES_MAX, Frame, FrameKind, FrameWriter};
pub use hello::{Hello, HelloKind};
pub use refusal::Refusal;
pub use splitter::Splitter;

#[cfg(test)]
mod growth_tests;
