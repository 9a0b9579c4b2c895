//! Lists the kinds of timers that the client's protocol sets.

use crate::protocol::keys::{ConnectionId, SessionKey};
use margay_types::GroupId;

/// An action that is due at a certain time. Most timers are not cancelled, so their handlers check whether the action
/// is still needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// A session's pause before a retry ends.
    Session(SessionKey),
    /// A session asks the leader to confirm that it is still open.
    Renewal(SessionKey),
    /// A session has had no confirmation for too long, and may expire.
    Suspension(SessionKey),
    /// A session looks for a replica to read from, or checks its current replica.
    Reader(SessionKey),
    /// The first queries of a session stop waiting for a replica to read from, and go to the leader.
    Hold(SessionKey),
    /// The link with this number has finished its backoff, and may be dialed again. A link is the client's state for
    /// one destination.
    Dial(u32),
    /// Checks whether a connection is silent.
    Silence(ConnectionId),
    /// A keep-alive is due.
    KeepAlive(ConnectionId),
    /// The next request for the cluster's map may be sent, or the last request has timed out.
    Map,
    /// Checks that the client is connected to enough nodes, and that its map of the cluster is not too old.
    Contacts,
    /// If the dial of a node's address in the map is still pending, the client tries another address.
    SlowDial(ConnectionId),
    /// Retries the queries whose group was missing from the map.
    Queries,
    /// A few more commands may be sent to the overloaded leader of a group.
    TopUp(GroupId),
    /// A new client stops waiting for its endpoints to report their clusters.
    Sightings,
}
