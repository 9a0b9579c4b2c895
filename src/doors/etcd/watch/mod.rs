//! Watches: how the changes of the store reach the clients that wait for them.
//!
//! ```text
//!   store ── Changes ──> hub ──> ring: the newest revisions ──> stream ──> client
//!     └───── Changes, for a watcher that is behind the ring ──────┘
//! ```
//!
//! The hub's next query already waits at the leader, so changes leave the node with the answer to their write.
//!
//! Nothing is queued for a watcher. The ring notes only the first revision that it is owed, and its stream fetches the
//! events when the client has room for them.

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
