//! The client for programs on Tokio, with its handles for keyspaces, sessions, locks, leases, queues and watches.
//!
//! A keyspace is a named set of Raft groups that run the same state machine. Each key belongs to one group. A program
//! reaches that group in three steps:
//!
//! 1. `client.keyspace("orders")` returns a `Keyspace`.
//! 2. `keyspace.of(key)` returns a `Session` handle for the group that has the key.
//! 3. `session.call(..)` sends a command to the group, and `session.ask(..)` sends a query.
//!
//! These handles share one session for each group. The first call that needs the session opens it. An `OwnSession` is a
//! separate session, whose lifetime the program controls.
//!
//! Most handles are defined in the folder `handles`. The blocking client (`sync`) compiles the same source files a
//! second time. The files of this folder contain the parts that are specific to Tokio.

#[expect(clippy::duplicate_mod, reason = "`sync` compiles its own copy")]
#[path = "../handles/calls.rs"]
mod calls;
#[expect(clippy::duplicate_mod, reason = "`sync` compiles its own copy")]
#[path = "../handles/client.rs"]
mod client;
mod encoded;
#[expect(clippy::duplicate_mod, reason = "`sync` compiles its own copy")]
#[path = "../handles/group_access.rs"]
mod group_access;
#[expect(clippy::duplicate_mod, reason = "`sync` compiles its own copy")]
#[path = "../handles/keyspace.rs"]
mod keyspace;
#[expect(clippy::duplicate_mod, reason = "`sync` compiles its own copy")]
#[path = "../handles/kv_follower.rs"]
mod kv_follower;
mod kv_updates;
#[expect(clippy::duplicate_mod, reason = "`sync` compiles its own copy")]
#[path = "../handles/kv_watcher.rs"]
mod kv_watcher;
#[expect(clippy::duplicate_mod, reason = "`sync` compiles its own copy")]
#[path = "../handles/lease_guard.rs"]
mod lease_guard;
#[expect(clippy::duplicate_mod, reason = "`sync` compiles its own copy")]
#[path = "../handles/lock_guard.rs"]
mod lock_guard;
mod own;
#[expect(clippy::duplicate_mod, reason = "`sync` compiles its own copy")]
#[path = "../handles/own_session.rs"]
mod own_session;
#[expect(clippy::duplicate_mod, reason = "`sync` compiles its own copy")]
#[path = "../handles/queue.rs"]
mod queue;
mod sending;
#[expect(clippy::duplicate_mod, reason = "`sync` compiles its own copy")]
#[path = "../handles/session.rs"]
mod session;
mod sessions;
mod states;
#[expect(clippy::duplicate_mod, reason = "`sync` compiles its own copy")]
#[path = "../handles/taker.rs"]
mod taker;
mod waits;
mod watcher;
mod watching;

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
mod asynchronous_tests;
