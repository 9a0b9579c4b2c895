//! Decides which kinds of frames a client or an operator may send, and decodes those frames. The kind of each frame is
//! checked before its body is read.
//!
//! | subject of the frame | from a client | from an operator |
//! | --- | --- | --- |
//! | sessions and queries | yes, but not for the cluster's metadata group | no |
//! | the cluster map, and information about the node | yes | yes |
//! | forming, changing and inspecting the cluster | no | yes |
//!
//! Frames that only other nodes send are handled in `turn::input::peers`. Limits on the number of waiting requests are
//! in `replica::group::admission` and `replica::group::reads`.

use crate::shard::parts::links::address::ConnectionId;
use margay_wire::admin::OperatorRequest;
use margay_wire::client::ClientRequest;
use margay_wire::frame::{Frame, FrameKind, Sender};
use std::collections::BTreeSet;

/// The kind of program at the other end of a connection, as stated in its first frame (the hello).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequesterKind {
    /// An application that uses the state machines.
    Client,
    /// A tool that administers the cluster.
    Operator,
}

impl RequesterKind {
    /// Returns whether this kind of program may send frames of the given kind.
    pub(crate) fn may_send(self, kind: FrameKind) -> bool {
        let sender = match self {
            Self::Client => Sender::Client,
            Self::Operator => Sender::Operator,
        };
        kind.sender() == sender || kind.sender() == Sender::ClientOrOperator
    }
}

/// The decoded frame of a client or an operator.
pub(crate) enum DecodedRequest<'a> {
    /// A request that only a client may send.
    Client(ClientRequest<'a>),
    /// A request that an operator may send. Clients may send some of these too. It is boxed to keep the enum small for
    /// client commands.
    Operator(Box<OperatorRequest>),
    /// A frame whose body cannot be decoded.
    Malformed,
}

impl<'a> DecodedRequest<'a> {
    /// Decodes a frame. The caller has checked that the sender may send this kind of frame.
    #[inline(always)]
    pub(crate) fn decode(frame: &Frame<'a>) -> Self {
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
    /// Registers the connection of an operator.
    pub(crate) fn on_open(&mut self, connection: ConnectionId) {
        self.connections.insert(connection);
    }

    /// Forgets a closed connection.
    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        self.connections.remove(&connection);
    }

    /// Returns the kind of program at the other end of the connection.
    pub(crate) fn kind_of(&self, connection: ConnectionId) -> RequesterKind {
        if self.connections.contains(&connection) {
            RequesterKind::Operator
        } else {
            RequesterKind::Client
        }
    }
}
