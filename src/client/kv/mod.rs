//! The updates of watches and the errors of leases, for the state machine `kv`.
//!
//! In both clients, `Keyspace::watch_keys` starts a watch and `Keyspace::grant_lease` creates a lease. The commands and
//! queries of the state machine are in [`crate::resources::kv`], and the errors of a watch are in [`crate::watch`].

mod lease_validity;
mod update;
mod update_channel;

pub(crate) use lease_validity::LeaseValidity;
pub use lease_validity::{LeaseError, LeaseLoss};
pub use update::{Change, Start, Update};
pub(crate) use update_channel::{UpdateReceiver, UpdateSender};
