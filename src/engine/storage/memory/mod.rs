//! What a log keeps in memory: recent batches, and the places of entries.

pub(crate) mod batch_cache;
pub(crate) mod group_log;
pub(crate) mod group_table;
pub mod index;
pub(crate) mod kept;
pub(crate) mod kept_addresses;
pub(crate) mod ledger;
