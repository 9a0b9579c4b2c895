//! The data structures that a shard's log keeps in memory.
//!
//! | module | contents |
//! | --- | --- |
//! | `batch_cache` | the recently written batches, from which entries are served without a disk read |
//! | `group_log` | the state of each group: its hard state, entries and checkpoints |
//! | `group_table` | a fast map from group ids to values |
//! | `index` | the addresses of a group's consecutive entries |
//! | `kept`, `kept_addresses` | the addresses of entries that state machines retain as part of their state |
//! | `ledger` | the use counts that decide when a segment can be freed |

pub(crate) mod batch_cache;
pub(crate) mod group_log;
pub(crate) mod group_table;
pub mod index;
pub(crate) mod kept;
pub(crate) mod kept_addresses;
pub(crate) mod ledger;
