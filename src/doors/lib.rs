//! Doors serve other protocols than Margay's own. Each is a client of Margay, and stores nothing.

mod budget;
mod decoding;
mod endings;
#[cfg(feature = "etcd")]
pub mod etcd;
mod full_nodes;
pub mod gateway;
mod listening;
mod probes;
mod roles;
mod room;
mod tls;

pub use budget::Budget;
pub use roles::Roles;
