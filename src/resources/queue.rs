//! A state machine with named work queues. The log entry that pushed an item is kept for as long as the item exists, so
//! the item's bytes are not copied into checkpoints.
//!
//! The life cycle of an item:
//!
//! * `Push` adds the item as *waiting*. It becomes *due* when its optional delay is over.
//! * `Take` *leases* due items to a worker for a limited time.
//! * `Acknowledge` removes a leased item for good.
//! * The item waits again after a `GiveBack`, or when its lease expires or the worker's session ends. This normally
//!   counts as a failed *try*.
//! * An item that has used up its tries becomes *dead* instead. `Retry` makes dead items wait again.
//!
//! Due items that were taken before are handed out first. Apart from that, items are taken in the order in which they
//! became due.
//!
//! A worker may be suspended for longer than its lease, so two workers can have the same item. Each take has a *fence*
//! (a fencing token), and only the newer fence can acknowledge the item.
//!
//! A lease can cover several items. If the lease expires or its session ends, it is unknown which item made the worker
//! fail. So since version 2 of the machine, a failed try is counted only if the lease had a single item left. The items
//! that wait again are then handed out one at a time.
//!
//! The module `store` holds the bytes of the items. The module `state` holds the data that goes into checkpoints: how
//! far each queue has been consumed, and the status of the items that have been taken.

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
