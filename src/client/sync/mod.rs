//! The blocking client, for programs with threads. It has handles for keyspaces, sessions, locks, leases, queues and
//! watches.
//!
//! ```no_run
//! use margay_client::QueryLevel;
//! use margay_client::resources::map::{Get, Map, Put};
//! use margay_client::sync::Client;
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let client = Client::connect("127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402")?;
//!     let kv = client.keyspace::<Map>("kv")?;
//!     let key = b"greeting";
//!     kv.of(key).call(&Put { key, value: b"hello" })??;
//!     let answer = kv.of(key).ask(&Get { key }, QueryLevel::Linearizable)?;
//!     println!("{:?}", answer.value()?);
//!     client.close()?;
//!     Ok(())
//! }
//! ```
//!
//! A client and its keyspace and session handles can be cloned and used in any thread. The client runs a background
//! thread, which keeps the sessions alive.

mod call_semaphore;
// The files in `handles` are compiled twice: here, and as part of the Tokio client.
#[path = "../handles/calls.rs"]
mod calls;
#[path = "../handles/client.rs"]
mod client;
mod encoded;
#[path = "../handles/group_access.rs"]
mod group_access;
#[path = "../handles/keyspace.rs"]
mod keyspace;
#[path = "../handles/kv_follower.rs"]
mod kv_follower;
mod kv_updates;
#[path = "../handles/kv_watcher.rs"]
mod kv_watcher;
#[path = "../handles/lease_guard.rs"]
mod lease_guard;
#[path = "../handles/lock_guard.rs"]
mod lock_guard;
mod own;
#[path = "../handles/own_session.rs"]
mod own_session;
#[path = "../handles/queue.rs"]
mod queue;
mod sending;
#[path = "../handles/session.rs"]
mod session;
mod sessions;
mod states;
#[path = "../handles/taker.rs"]
mod taker;
mod waits;
mod watcher;
mod watching;

pub use crate::drivers::blocking::Events;
pub use client::Client;
pub use keyspace::Keyspace;
pub use kv_watcher::KvWatcher;
pub use lease_guard::LeaseGuard;
pub use lock_guard::{LockGuard, LockRequest};
pub use own_session::OwnSession;
pub use queue::Queue;
pub use session::Session;
pub use taker::Taker;
pub use watcher::Watcher;

#[cfg(test)]
mod sync_tests;
