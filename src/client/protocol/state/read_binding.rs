//! The second binding of a session: to the replica at which it reads and listens, if that is not the leader.
//!
//! ```text
//!   AtLeader ── a replica is chosen and connected ──> Asked ── answer ──> Bound
//!      ▲────────── refused, sent away, silent, or behind with events ───────┘
//! ```

use crate::protocol::keys::ConnectionId;
use crate::protocol::state::backoff::Backoff;
use crate::strategy::ReadAt;
use margay_types::NodeId;
use margay_wire::client::Attachment;

/// How far the binding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The leader answers queries and sends events.
    AtLeader,
    /// The same, while another replica is asked.
    Asked(ConnectionId),
    Bound(ReadReplica),
}

/// The replica that serves a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadReplica {
    pub(crate) connection: ConnectionId,
    pub(crate) attachment: Attachment,
    pub(crate) node: NodeId,
}

/// Where a session reads.
#[derive(Debug)]
pub(crate) struct ReadBinding {
    pub(crate) at: ReadAt,
    pub(crate) stage: Stage,
    /// Counts the requests to attach. Only the answer to the last one counts.
    pub(crate) asked_count: u64,
    /// Decides which follower is next.
    pub(crate) turn: usize,
    /// A node that has failed the session, and until when it is not asked again.
    pub(crate) avoided: Option<(NodeId, u64)>,
    pub(crate) backoff: Backoff,
    /// When the binding is looked at next. It also identifies the valid timer.
    pub(crate) check_at_ns: u64,
    /// The first queries wait until this time for the binding, so that they are answered where the program wants.
    pub(crate) holds_until_ns: u64,
    /// The last event that an answer has named.
    pub(crate) announced_event: u64,
    /// The number of events received when an answer named later ones, if no event has come since.
    pub(crate) stalled_at: Option<u64>,
}

impl ReadBinding {
    pub(crate) fn new(at: ReadAt, turn: usize) -> Self {
        Self {
            at,
            stage: Stage::AtLeader,
            asked_count: 0,
            turn,
            avoided: None,
            backoff: Backoff::default(),
            check_at_ns: 0,
            holds_until_ns: u64::MAX,
            announced_event: 0,
            stalled_at: None,
        }
    }

    /// The connection on which the session is bound or asked to be.
    pub(crate) const fn connection(&self) -> Option<ConnectionId> {
        match self.stage {
            Stage::AtLeader => None,
            Stage::Asked(connection) | Stage::Bound(ReadReplica { connection, .. }) => {
                Some(connection)
            }
        }
    }
}
