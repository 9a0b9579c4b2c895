//! The bookkeeping for the requests of clients and operators. It records who sent each request and which log entry the
//! request waits for. It also orders the commands of each client session, and encodes the answers.
//!
//! Invariants:
//!
//! * No file here depends on `Group`, the type that runs a replica.
//! * Within a session, each sequence number belongs to one command (`sequencing`).
//! * An *attachment* binds a session to a connection. Its number is never reused on that connection (`attachments`).
//! * Requests wait for their entries in index order (`waiters`).

pub(crate) mod attachments;
pub(crate) mod backoff;
pub(crate) mod origins;
pub(crate) mod requester;
pub(crate) mod requester_kind;
pub(crate) mod responses;
pub(crate) mod sequencing;
pub(crate) mod waiters;
