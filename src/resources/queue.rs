//! Named work queues. An item stays in the log entry of its push until it is acknowledged, so it is written once.
//!
//! ```text
//!   Push ──> waiting ── Take ──> leased ── Acknowledge ──> gone
//!              ^  ^                │ GiveBack, or the lease or its session ends
//!              │  └── tries left ──┤
//!              └──── Retry ─────  dead
//! ```
//!
//! Items are taken in the order in which they became due, and those that have returned come first. A taker may be
//! stopped for longer than its lease, so an item can be in two hands. Only the newer fence can acknowledge it.
//!
//! When a lease ends without a word, nobody knows which of its items was at fault. So since version 2, a try is counted
//! only for an item that was the last under its lease, and each of them is handed out alone next time.
//!
//! `store` has the items, which are kept entries. `state` is the residual: a cursor for each queue, and the items that
//! are leased, have returned or are dead.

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
