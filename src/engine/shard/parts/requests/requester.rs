//! The origin of a request, to which its answer goes.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::parts::links::address::ConnectionId;
use margay_wire::admin::MapFields;
use margay_wire::refusal::Refusal;

/// The purpose of a request, as far as it affects the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A command, a query, or a question of an operator.
    Output,
    /// To open a session.
    Open,
    /// To close a session.
    Close,
    /// To learn to which history a replica belongs.
    Identity,
    /// To get the map of the cluster with these fields.
    Map(MapFields, Freshness),
}

/// Whether a quorum of group 0 has confirmed that the replica here had everything when the map was asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Freshness {
    Unconfirmed,
    Confirmed,
}

impl Purpose {
    /// Whether the answer is a map.
    pub(crate) fn is_map(self) -> bool {
        matches!(self, Self::Map(..))
    }
}

/// A request that expects an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Requester {
    /// The connection that it came from.
    pub(crate) connection: ConnectionId,
    /// The request number in the header of its frame. The answer repeats it.
    pub(crate) request: u64,
    /// What it asked for.
    pub(crate) purpose: Purpose,
}

pub(crate) const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};
