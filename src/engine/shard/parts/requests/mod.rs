//! The bookkeeping of requests: their origin, their waiters and their numbers. No file here depends on groups.

pub(crate) mod askers;
pub(crate) mod attachments;
pub(crate) mod door;
pub(crate) mod origins;
pub(crate) mod requester;
pub(crate) mod responses;
pub(crate) mod sequencing;
pub(crate) mod waiters;
