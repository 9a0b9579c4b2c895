//! Defines the query that lists the held locks of a group, and its answer.

use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The maximum number of locks in a page. A full page with the longest names still fits into an answer.
pub(super) const PAGE_LOCKS_MAX: usize = 256;

/// Asks for a page of the held locks of a group, in the order of their names. An empty page means that there are no
/// more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "json", schemars(extend("x-spans-groups" = true)))]
#[non_exhaustive]
pub struct ListLocks<'a> {
    /// The last name of the previous page, or `None` for the first page.
    #[serde(borrow)]
    pub after: Option<&'a str>,
}

/// A lock that is held.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct HeldLock {
    /// The name of the lock.
    pub name: String,
    /// The fencing token of the grant.
    pub fence: u64,
    /// The session that holds the lock.
    pub session: u64,
    /// The time from the grant to the group's last log entry, by the group's replicated clock. `None` if the lock was
    /// granted under version 1 of the machine, which did not record the time.
    pub age: Option<Duration>,
    /// The number of requests that wait for the lock.
    pub waiters: u64,
}
