//! Schedules the background I/O of a node: checkpoints, the catch-up of followers, backups, and the upkeep of the logs.
//!
//! Background I/O competes with the durable writes for which clients wait. A fixed rate cannot suit all disks: it
//! wastes a fast disk, and overloads a slow one. So a node has one *allowance*, in bytes per second, that follows the
//! disk, and one order in which the classes of work get it.
//!
//! | module | decides |
//! | --- | --- |
//! | `class` | the order of the classes of work |
//! | `controller` | how large the allowance is |
//! | `throttle` | at which rate the volume throttles, as far as the node has seen |
//! | `portion_queue` | which shard and class gets the next *portion* of the allowance |
//! | `scheduler` | nothing: it joins those two behind a lock that all shards share |
//! | `shard_allowance` | whether a shard may do its next piece of I/O, from the portions that it has got |
//!
//! Invariants:
//!
//! * Urgent work never waits for the allowance. Neither do small checkpoints, data that another node sends, and the
//!   entries that keep a follower from falling further behind. All of these are counted, so that the rest makes room.
//! * The work that waits stays, in total, within the allowance, however many shards the node has.
//! * No class starves.
//! * The policy reads no clock. Its decisions depend only on the times and measurements that callers pass in.

mod class;
mod controller;
mod portion_queue;
mod scheduler;
mod shard_allowance;
#[cfg(test)]
mod tests;
mod throttle;

pub use class::IoClass;
pub(crate) use controller::AllowanceLimit;
pub use controller::LogActivity;
pub use scheduler::BackgroundScheduler;
pub use shard_allowance::{BackgroundIo, ShardAllowance};
