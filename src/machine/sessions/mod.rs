//! Stores the client sessions of a group. A session caches the results of its client's commands, so that a retried
//! command is applied only once. It also holds the events for the client, and expires if the client falls silent.

pub(crate) mod expiry_queue;
pub(crate) mod floors;
pub(crate) mod owners;
pub(crate) mod pending_events;
pub(crate) mod session;
pub(crate) mod session_table;
