//! A simulated node: the real shards (per-core event loops) of Margay's engine, running with a virtual disk, a virtual
//! clock and virtual connections.
//!
//! * `sockets` turns the bytes from the network into inputs for the shards.
//! * `node` runs the shards, and passes these inputs to them.
//! * `environment` gives the shards their access to the disk and the network.
//! * `mailboxes` carries the messages between the shards of one node.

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
