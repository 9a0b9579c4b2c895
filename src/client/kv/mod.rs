//! What the watchers and leases of the machine `kv` tell their program.
//!
//! `Keyspace::watch_keys` and `Keyspace::grant_lease` of either client begin them. The commands and queries of the
//! machine are in [`crate::resources::kv`], and the errors of a watch in [`crate::watch`].

mod feed;
mod tenure;
mod update;

pub(crate) use feed::{Feed, Sender};
pub(crate) use tenure::Tenure;
pub use tenure::{LeaseError, LeaseLoss};
pub use update::{Change, Start, Update};
