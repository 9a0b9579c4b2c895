//! Holds the state of a session's binding to its *read replica*: a replica other than the leader that answers the
//! session's queries and sends its events. *Events* are numbered messages from the state machine to the session.
//!
//! The session stays bound to the leader as well, for its commands. `readers.rs` has the logic.
//!
//! A binding goes from `AtLeader` through `Attaching` to `Bound`. It returns to `AtLeader` if, for example, the replica
//! refuses a request, stays silent, or falls behind with events.

use crate::protocol::keys::ConnectionId;
use crate::protocol::state::backoff::Backoff;
use crate::strategy::ReadAt;
use margay_types::NodeId;
use margay_wire::client::Attachment;

/// The progress of binding a session to a read replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The leader answers queries and sends events.
    AtLeader,
    /// An attach request to a replica is in flight on this connection. The leader still serves the session.
    Attaching(ConnectionId),
    Bound(ReadReplica),
}

/// The replica that answers a session's queries and sends its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadReplica {
    pub(crate) connection: ConnectionId,
    pub(crate) attachment: Attachment,
    pub(crate) node: NodeId,
}

/// The state of a session that should read from a chosen replica.
#[derive(Debug)]
pub(crate) struct ReadBinding {
    /// The application's choice of replica.
    pub(crate) read_at: ReadAt,
    pub(crate) stage: Stage,
    /// The number of the latest attach request. Answers to earlier requests are ignored.
    pub(crate) attach_number: u64,
    /// A counter that selects which member is tried next.
    pub(crate) rotation: usize,
    /// The node that the session last had to leave, and the time until which that node is not asked again.
    pub(crate) avoided: Option<(NodeId, u64)>,
    pub(crate) backoff: Backoff,
    /// The time of the next check of this binding. A timer with another time is outdated.
    pub(crate) check_at_ns: u64,
    /// Until this time, the session's first queries wait for a read replica instead of going to the leader. The value
    /// is `u64::MAX` until the session is bound to the leader, and 0 once the wait is over.
    pub(crate) holds_until_ns: u64,
    /// The number of an event that is known to exist, used to detect a read replica that lags behind. It is the highest
    /// event number reported by a confirmed renewal, or by an output that could not be delivered immediately.
    pub(crate) announced_event: u64,
    /// The number of events that the session had received when the replica was found to lag behind `announced_event`.
    /// The session leaves the replica if no more have arrived by the next check.
    pub(crate) events_at_stall: Option<u64>,
}

impl ReadBinding {
    pub(crate) fn new(read_at: ReadAt, rotation: usize) -> Self {
        Self {
            read_at,
            stage: Stage::AtLeader,
            attach_number: 0,
            rotation,
            avoided: None,
            backoff: Backoff::default(),
            check_at_ns: 0,
            holds_until_ns: u64::MAX,
            announced_event: 0,
            events_at_stall: None,
        }
    }

    /// Returns the connection to the read replica, including while the attach request is in flight.
    pub(crate) const fn connection(&self) -> Option<ConnectionId> {
        match self.stage {
            Stage::AtLeader => None,
            Stage::Attaching(connection) | Stage::Bound(ReadReplica { connection, .. }) => {
                Some(connection)
            }
        }
    }
}
