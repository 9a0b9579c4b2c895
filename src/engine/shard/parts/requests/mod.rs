//! The bookkeeping for requests of clients and operators: who sent them, which log entry they wait for, which sequence
//! number a session's next command must have, and how they are answered.
//!
//! Invariants:
//!
//! * No file here depends on the type `Group`.
//! * A sequence number of a session belongs to one command (`sequencing`).
//! * The number of an attachment, which binds a session to a connection, is not reused on that connection
//!   (`attachments`).
//! * Requests wait for their entries in index order (`waiters`).

pub(crate) mod attachments;
pub(crate) mod backoff;
pub(crate) mod origins;
pub(crate) mod requester;
pub(crate) mod requester_kind;
pub(crate) mod responses;
pub(crate) mod sequencing;
pub(crate) mod waiters;
