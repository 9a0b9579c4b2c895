//! Defines the handles for connections, sessions and queries. The client's protocol state machine and its driver (the
//! code that does the I/O) use them to refer to these objects.

/// Identifies one connection. Successive connections to the same destination share a *link*, and differ in their
/// `generation`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId {
    /// The number of the link, which stays the same when the destination is dialed again.
    pub link: u32,
    /// The generation of the connection: 1 for the first dial of the link, 2 for the second, and so on.
    pub generation: u32,
}

/// Identifies a session by its slot in a table, and a generation that counts the reuses of that slot. A later session
/// in the same slot thus gets a different key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionKey {
    pub(crate) slot: u32,
    pub(crate) generation: u32,
}

impl SessionKey {
    /// Returns the session's slot, a small number that can index a table. No two sessions have the same slot at the
    /// same time, but a slot is reused after its session has ended.
    #[must_use]
    pub const fn slot(self) -> usize {
        self.slot as usize
    }
}

/// Identifies a query by its slot in a table, and a generation that counts the reuses of that slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueryKey {
    pub(crate) slot: u32,
    pub(crate) generation: u32,
}

impl QueryKey {
    /// Returns the query's slot, a small number that can index a table. No two unfinished queries have the same slot,
    /// but a slot is reused after its query has finished.
    #[must_use]
    pub const fn slot(self) -> usize {
        self.slot as usize
    }
}
