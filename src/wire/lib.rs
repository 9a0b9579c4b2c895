//! The network protocol: the hello that starts a connection, frames, and the messages inside them.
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
//! This crate only encodes and decodes. It opens no sockets and reads no clock. Its only state is the incomplete frame
//! at the end of the received bytes, which [`Splitter`] keeps.
//!
//! Invariants:
//! * Integers are little-endian and have a fixed width. Every format has a version: frames use the version from the
//!   hello, and the genesis has its own.
//! * Lengths from the network are checked before they are used, and decoding never panics. Functions that decode return
//!   a [`WireError`] or a [`splitter::FrameError`].
//! * Reserved bytes are zero, so that later versions can use them.
//!
//! A server decodes each frame once, into the type of its sender: [`client::ClientRequest`],
//! [`admin::OperatorRequest`] or [`peer::PeerFrame`].
//!
//! # Adding to the protocol
//!
//! Programs match the released enums and build the released structs, so those are closed. What is new goes beside them:
//!
//! | new | closed | add a row to | a version that does not know it |
//! | --- | --- | --- | --- |
//! | kind of frame | [`FrameKind`] | [`AnyKind`], and its sender's type | closes the connection |
//! | request, step of a recovery | [`admin::RecoverStep`] | [`admin::OperatorRequest`] | refuses it as `BadRequest` |
//! | code | [`Code`], [`Refusal`] | [`AnyCode`] | takes the nearest [`Code`]: see [`code`] |
//! | field of the map | [`admin::Map`] | [`admin::ClusterMap`] | refuses to send it, and cannot read it |
//!
//! A server first refuses an unknown kind of a client or an operator as `BadRequest`, with request number 0. All other
//! requests of that connection are lost with it. So take care what you send:
//!
//! * **A kind** comes with a new protocol, and is sent only to a side whose hello offers that protocol. Between peers
//!   it is enough that the rules version with the same number is in force, because every node has offered it by then.
//!   An operator's request names that protocol in the client's `Question::SINCE`.
//! * **A request** in a kind that the server knows may be sent to any server. `BadRequest` means that it is too old.
//! * **A code** may be sent to anybody if the nearest code makes the receiver do the right thing. Otherwise it may only
//!   answer a request or a hello that shows that its sender knows the code. The answer to a keep-alive has no added
//!   codes, and the reasons for which an operator's request fails belong in the type of its answer.
//! * **A field** of the map comes with a new protocol, and is sent only to a client that asks for it. No bytes are
//!   appended to any other body: most readers refuse them.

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
