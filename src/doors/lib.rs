//! Doors serve other protocols than Margay's own. Each is a client of Margay, and stores nothing.

#[cfg(feature = "etcd")]
pub mod etcd;
pub mod gateway;
mod listening;
mod tls;
