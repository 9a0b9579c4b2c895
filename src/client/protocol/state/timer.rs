//! What the protocol does at a certain time.

use crate::protocol::keys::{ConnectionId, SessionKey};
use margay_types::GroupId;

/// A check at a certain time. If it is outdated, it does nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The pause of a session ends.
    Session(SessionKey),
    /// A session asks for a confirmation.
    Renewal(SessionKey),
    /// A session has had no confirmation for too long.
    Suspension(SessionKey),
    /// A session looks for a replica to read at, or checks the one that it has.
    Reader(SessionKey),
    /// The first queries of a session wait no longer for that replica.
    Hold(SessionKey),
    /// The pause of a link ends, and it may be dialed.
    Dial(u32),
    /// Checks whether a connection is silent.
    Silence(ConnectionId),
    /// A keep-alive is due.
    KeepAlive(ConnectionId),
    /// The next map request may be sent, or the last one is late.
    Map,
    /// Checks that the client is connected to enough nodes, and that its map is not too old.
    Contacts,
    /// Checks whether the own address of a node has accepted a connection.
    SlowDial(ConnectionId),
    /// Sends the queries whose group was missing from the map.
    Queries,
    /// A few more commands may go to the overloaded leader of a group.
    TopUp(GroupId),
}
