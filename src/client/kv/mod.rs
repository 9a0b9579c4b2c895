//! Types for the watches and leases of the key-value state machine `kv`: the updates that a watch delivers, and the
//! errors of a lease.
//!
//! `Keyspace::watch_keys` starts a watch, and `Keyspace::grant_lease` creates a lease. Both the Tokio client and the
//! blocking client have these methods.
//!
//! The commands and queries of the state machine are in [`crate::resources::kv`]. The errors of a watch are in
//! [`crate::watch`].

mod lease_validity;
mod update;
mod update_channel;

pub(crate) use lease_validity::LeaseValidity;
pub use lease_validity::{LeaseError, LeaseLoss};
pub use update::{Change, Start, Update};
pub(crate) use update_channel::{UpdateReceiver, UpdateSender};
