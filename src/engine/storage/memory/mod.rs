//! The data structures that the on-disk log keeps in memory. One log is shared by many Raft groups.
//!
//! | module | contents |
//! | --- | --- |
//! | `batch_cache` | the log's most recent writes, from which entries are served without a disk read |
//! | `group_log` | the state of each group: its hard state, entries and checkpoints (snapshots) |
//! | `group_table` | a fast map from group ids to values |
//! | `index` | the disk addresses of a group's consecutive entries |
//! | `kept`, `kept_addresses` | the disk addresses of entries that state machines retain as part of their state |
//! | `ledger` | the reference counts that decide when a file of the log can be freed |

pub(crate) mod batch_cache;
pub(crate) mod group_log;
pub(crate) mod group_table;
pub mod index;
pub(crate) mod kept;
pub(crate) mod kept_addresses;
pub(crate) mod ledger;
