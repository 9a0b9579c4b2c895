//! What the watchers and leases of the machine `kv` tell their program.
//!
//! `Keyspace::watch_keys` and `Keyspace::grant_lease` of either client begin them. The commands and queries of the
//! machine are in [`crate::resources::kv`], and the errors of a watch in [`crate::watch`].

mod lease_validity;
mod update;
mod update_channel;

pub(crate) use lease_validity::LeaseValidity;
pub use lease_validity::{LeaseError, LeaseLoss};
pub use update::{Change, Start, Update};
pub(crate) use update_channel::{UpdateReceiver, UpdateSender};
