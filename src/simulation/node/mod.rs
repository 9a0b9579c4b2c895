//! A simulated node: the real shards of Margay's engine, running on a virtual disk, with a virtual clock and virtual
//! connections.
//!
//! ```text
//!   network ──> sockets ──input──> node ──> shards ──environment──> disk, network
//!                                    ^         │
//!                                    └─────────┘ mailboxes, for messages between the shards
//! ```

pub mod booting;
pub mod environment;
mod facts;
mod health;
mod hellos;
pub mod input;
pub(crate) mod mailboxes;
#[expect(
    clippy::module_inception,
    reason = "the folder and its main type have the same name"
)]
pub mod node;
pub mod sockets;
pub(crate) mod work;
