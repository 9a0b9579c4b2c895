//! The query for the locks that are held, and its answer.

use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The longest names of a page fit into an answer.
pub(super) const PAGE_LOCKS_MAX: usize = 256;

/// Asks for the next locks of a group that are held, in the order of their names. The last page is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ListLocks<'a> {
    /// The last name of the page before.
    #[serde(borrow)]
    pub after: Option<&'a str>,
}

/// A lock that is held.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct HeldLock {
    /// Its name.
    pub name: String,
    /// The fence of the grant.
    pub fence: u64,
    /// The session that holds it.
    pub session: u64,
    /// The log time from the grant to the last entry. Version 1 of the machine did not note it.
    pub age: Option<Duration>,
    /// The requests that wait for it.
    pub waiters: u64,
}
