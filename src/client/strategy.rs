//! How a session or a query is carried out: where it reads, how fresh it is, and how it learns that it lives.

use margay_types::{NodeId, Overflow};
use std::time::Duration;

/// The replica that answers queries and sends events. Commands always go to the leader.
///
/// The choice never weakens what a level promises. While the chosen replica cannot serve, another one does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadAt {
    /// The leader.
    #[default]
    Leader,
    /// Another member, which may be passive. Clients spread over them.
    Follower,
    /// The member that answered the hello of its connection in the shortest time.
    Nearest,
    /// The replica on this node.
    Node(NodeId),
}

/// How often a session has its life confirmed by the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Renewal {
    /// Four times in a timeout, by entries that all sessions of the group share. The session is suspended when it has
    /// no leader for about half of its timeout.
    #[default]
    Steady,
    /// Ten times in a timeout, by at most twenty entries for all sessions of the group. The session stays open for
    /// about three quarters of its timeout without a leader.
    Eager,
}

/// These choices together, for programs that drive a [`crate::Protocol`] themselves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Strategy {
    /// What happens to a session that cannot keep up with its events.
    pub overflow: Overflow,
    /// Where a session reads and listens, or a query without a session is answered.
    pub read_at: ReadAt,
    /// Without one, a session is kept alive, but the client cannot tell whether that works.
    pub renewal: Option<Renewal>,
    /// A `Causal` or `Sequential` query reflects all that was committed this long before it was asked.
    pub staleness_max: Option<Duration>,
}
