//! The information that a shard keeps about a request in order to answer it later.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::parts::links::address::ConnectionId;
use margay_wire::admin::MapFields;
use margay_wire::refusal::Refusal;

/// What a request asks for. This determines the form of the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A request that is answered with output bytes: a command, a query, or an operator's request.
    Output,
    /// A request to open a session.
    Open,
    /// A request to close a session.
    Close,
    /// A request for the identity of a group, which the replica answers once it has caught up with its leader. The
    /// identity includes the number of forced recoveries, in which an operator let the group continue without a quorum.
    History,
    /// A request for the given fields of the cluster map, which describes the cluster's nodes and groups.
    Map(MapFields, Freshness),
}

/// Whether the local copy of the cluster map is known to be up to date. The map is stored in the Raft group for the
/// cluster's metadata. `Confirmed` means that a quorum of that group has confirmed the local state for this request.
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

/// The return address of a request, and the form of answer that it expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Requester {
    /// The connection on which the request arrived.
    pub(crate) connection: ConnectionId,
    /// The request number from the frame header, which the answer repeats.
    pub(crate) request: u64,
    /// What the request asks for.
    pub(crate) purpose: Purpose,
}

/// The refusal that tells a client to retry after a short delay.
pub(crate) const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};
