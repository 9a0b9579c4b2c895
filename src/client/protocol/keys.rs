//! Defines the handles by which the protocol and its driver (the code that does the I/O) refer to connections, sessions
//! and queries.

/// Identifies a connection. A *link* is the state that the client reuses when it reconnects to the same destination.
/// Each dial of a link gets a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId {
    /// The number of the link, which stays the same when the destination is dialed again.
    pub link: u32,
    /// The generation of the connection: the number of times that the link has been dialed.
    pub life: u32,
}

/// Identifies a session. Keys are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionKey {
    pub(crate) slot: u32,
    pub(crate) generation: u32,
}

impl SessionKey {
    /// Returns a small number that no other open session has. These numbers are reused, so they can index a table.
    #[must_use]
    pub const fn slot(self) -> usize {
        self.slot as usize
    }
}

/// Identifies a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueryKey {
    pub(crate) slot: u32,
    pub(crate) generation: u32,
}

impl QueryKey {
    /// Returns a small number that no other unfinished query has. These numbers are reused, so they can index a table.
    #[must_use]
    pub const fn slot(self) -> usize {
        self.slot as usize
    }
}
