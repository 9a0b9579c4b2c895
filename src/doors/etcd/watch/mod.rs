//! Implements etcd's watches, which deliver the changes of the store (the `kv` keyspace) to clients. A client opens a
//! *stream*, and creates *watchers* on it, each for a key or a range of keys.
//!
//! A query for each watcher would overload the store. So the *hub* fetches all changes once, and puts them into the
//! *ring*, a buffer of recent events that all watchers share. A watcher that needs events that the ring lacks gets them
//! with its own query.
//!
//! ```text
//! usually:          store -> hub -> ring -> stream -> client
//! lagging watcher:  store ----------------> stream -> client
//! ```
//!
//! The hub uses long polling: its query waits at the leader until the next log entry is applied, or a short time has
//! passed. The leader can therefore send a change to the hub at the same time as it responds to the writer.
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

pub(super) use hub::{Hub, RETRY_PAUSE};
pub(super) use stream::serve;
pub(super) use wait::next_change;
