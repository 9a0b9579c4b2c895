//! Doors serve other protocols than Margay's own. Each is a client of Margay, and stores nothing.

mod body_worker;
mod budget;
mod disconnects;
#[cfg(feature = "etcd")]
pub mod etcd;
mod full_nodes;
pub mod gateway;
mod listening;
mod memory_pool;
mod probes;
mod roles;
mod tls;

pub use budget::Budget;
pub use roles::Roles;
