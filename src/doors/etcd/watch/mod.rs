//! Implements etcd's watches, which deliver the changes of the store (the `kv` keyspace) to clients.
//!
//! A query for each watcher would overload the store. So the *hub* fetches all changes once, and puts them into the
//! *ring*, a buffer of recent events that all watchers share.
//!
//! ```text
//!   store ── Changes ──> hub ──> ring: the newest revisions ──> stream ──> client
//!     └───── Changes, for a watcher that is behind the ring ──────┘
//! ```
//!
//! The hub uses long polling. Its next query is already waiting at the leader, so a change leaves the node at the same
//! time as the response to its write.
//!
//! No events are queued for a watcher. The ring only records where the watcher's undelivered events are, and the
//! watcher's stream fetches them when the client can take more.

mod event;
mod history_cache;
mod hub;
mod index;
mod pull;
mod rights;
mod ring;
mod shared_read;
mod stream;
mod wait;

pub(super) use hub::{Hub, RETRY};
pub(super) use stream::serve;
pub(super) use wait::next_change;
