//! The sessions of a group: the results of each client's commands, and when a silent client's session ends.

pub(crate) mod expiry_queue;
pub(crate) mod floors;
pub(crate) mod owners;
pub(crate) mod pending_events;
pub(crate) mod session;
pub(crate) mod session_table;
