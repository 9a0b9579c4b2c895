//! A state machine with named work queues. An item stays in the log entry of its push until it is acknowledged, so it
//! is not copied into checkpoints.
//!
//! ```text
//!   Push ──> waiting ── Take ──> leased ── Acknowledge ──> gone
//!              ^  ^                │ GiveBack, or the lease or its session ends
//!              │  └── tries left ──┤
//!              └──── Retry ─────  dead
//! ```
//!
//! Items are taken in the order in which they became due. But items that were taken before, and are waiting again, come
//! first. A worker may be suspended for longer than its lease, so two workers can have the same item. Each take has a
//! *fence* (a fencing token), and only the newer fence can acknowledge the item.
//!
//! A lease can cover several items. If it expires or its session ends, it is unknown which of them made the worker
//! fail. So since version 2 of the machine, this counts as a failed try only for an item that was the last one left
//! under the lease. Each item of such a lease is handed out alone the next time.
//!
//! The module `store` has the items, which the machine keeps in their log entries. The module `state` has the data that
//! goes into checkpoints: a cursor for each queue, and the status of the items that are leased, waiting again or dead.

mod commands;
mod item_key;
mod item_queries;
mod machine;
mod operations;
mod state;
mod store;

pub use item_key::ItemKey;
pub use item_queries::{DeadItems, Identify, IsSuspect, ListDead};
pub use machine::Queues;
pub use operations::{
    Acknowledge, BATCH_ITEMS_MAX, Content, Delete, Extend, GiveBack, Item, LEASED_MAX, Limits,
    List, NAME_BYTES_MAX, Purge, Push, QUEUES_MAX, Read, Ready, Receipt, Refused, Retried, Retry,
    Summary, TAKERS_MAX, Take, Taken,
};

#[cfg(test)]
mod queue_tests;
