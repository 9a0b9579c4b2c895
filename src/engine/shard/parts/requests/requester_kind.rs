//! Which frames a client or an operator may send. This is decided for each frame before its body is read.
//!
//! | frames | client | operator |
//! | --- | --- | --- |
//! | sessions and queries | yes, except for group 0 | |
//! | the map, and facts about the node | yes | yes |
//! | forming, changing and inspecting the cluster | | yes |
//!
//! `peers` describes the frames that only peers send. Limits on the number of requests are enforced where the waiting
//! requests are known: see `admission` and `queries`.

use crate::shard::parts::links::address::ConnectionId;
use margay_wire::admin::OperatorRequest;
use margay_wire::client::ClientRequest;
use margay_wire::frame::{AnyFrame, AnyKind, Sender};
use std::collections::BTreeSet;

/// The kind of program at the other end of a connection, according to its hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequesterKind {
    /// An application that uses the machines.
    Client,
    /// A tool that administers the cluster.
    Operator,
}

impl RequesterKind {
    /// Whether it may send frames of this kind.
    pub(crate) fn may_send(self, kind: AnyKind) -> bool {
        let own = match self {
            Self::Client => Sender::Client,
            Self::Operator => Sender::Operator,
        };
        kind.sender() == own || kind.sender() == Sender::ClientOrOperator
    }
}

/// The decoded frame of a client or an operator.
pub(crate) enum DecodedRequest<'a> {
    /// About sessions and groups.
    Client(ClientRequest<'a>),
    /// About the cluster. It is boxed so that a command does not pay for its size.
    Operator(Box<OperatorRequest>),
    /// The body does not decode.
    Malformed,
}

impl<'a> DecodedRequest<'a> {
    /// Decodes a frame that its sender may send.
    #[inline(always)]
    pub(crate) fn decode(frame: &AnyFrame<'a>) -> Self {
        if frame.kind.sender() == Sender::Client {
            ClientRequest::decode(frame).map_or(Self::Malformed, Self::Client)
        } else {
            let request = OperatorRequest::decode(frame);
            request.map_or(Self::Malformed, |request| Self::Operator(Box::new(request)))
        }
    }
}

/// The connections of operators. All other connections belong to clients.
#[derive(Debug, Default)]
pub(crate) struct OperatorConnections {
    connections: BTreeSet<ConnectionId>,
}

impl OperatorConnections {
    /// An operator connected.
    pub(crate) fn on_open(&mut self, connection: ConnectionId) {
        self.connections.insert(connection);
    }

    /// The connection is gone.
    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        self.connections.remove(&connection);
    }

    /// The kind of program at the other end.
    pub(crate) fn kind_of(&self, connection: ConnectionId) -> RequesterKind {
        if self.connections.contains(&connection) {
            RequesterKind::Operator
        } else {
            RequesterKind::Client
        }
    }
}
