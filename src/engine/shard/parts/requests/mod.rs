//! The bookkeeping of requests: their origin, their waiters and their numbers. No file here depends on groups.

pub(crate) mod attachments;
pub(crate) mod backoff;
pub(crate) mod origins;
pub(crate) mod requester;
pub(crate) mod requester_kind;
pub(crate) mod responses;
pub(crate) mod sequencing;
pub(crate) mod waiters;
