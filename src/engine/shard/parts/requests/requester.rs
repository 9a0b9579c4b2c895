//! The information that a shard keeps about a request in order to answer it later.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::parts::links::address::ConnectionId;
use margay_wire::admin::MapFields;
use margay_wire::refusal::Refusal;

/// The kind of a request, which determines the form of the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A command, a query, or a request of an operator.
    Output,
    /// A request to open a session.
    Open,
    /// A request to close a session.
    Close,
    /// A request for the history of a replica, which lists the forced recoveries of its group.
    Identity,
    /// A request for these fields of the cluster map.
    Map(MapFields, Freshness),
}

/// Whether the cluster map is known to be up to date. It is if a quorum of group 0 (the cluster's metadata group) has
/// confirmed the state of the local replica for this request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Freshness {
    Unconfirmed,
    Confirmed,
}

impl Purpose {
    /// Returns whether the request asks for the cluster map.
    pub(crate) fn is_map(self) -> bool {
        matches!(self, Self::Map(..))
    }
}

/// A request that expects an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Requester {
    /// The connection on which the request arrived.
    pub(crate) connection: ConnectionId,
    /// The request number from the frame header, which the answer repeats.
    pub(crate) request: u64,
    /// The kind of the request.
    pub(crate) purpose: Purpose,
}

pub(crate) const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};
