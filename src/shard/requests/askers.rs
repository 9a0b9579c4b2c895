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

use crate::shard::links::address::ConnectionId;
use margay_wire::frame::FrameKind;
use std::collections::BTreeSet;

/// The kind of program at the other end of a connection, according to its hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asker {
    /// An application that uses the machines.
    Client,
    /// A tool that administers the cluster.
    Operator,
}

impl Asker {
    /// Whether it may send frames of this kind.
    pub(crate) const fn may_send(self, kind: FrameKind) -> bool {
        match kind {
            FrameKind::Open
            | FrameKind::Attach
            | FrameKind::Command
            | FrameKind::Query
            | FrameKind::KeepAlive
            | FrameKind::Listen
            | FrameKind::LooseCommand
            | FrameKind::Close => matches!(self, Self::Client),
            FrameKind::Map | FrameKind::NodeInfo => true,
            FrameKind::Bootstrap
            | FrameKind::KeyspaceCreate
            | FrameKind::KeyspaceList
            | FrameKind::Status
            | FrameKind::Chain
            | FrameKind::Upgrade
            | FrameKind::GroupMembers
            | FrameKind::KeyspaceDelete
            | FrameKind::NodeReplace
            | FrameKind::GroupSkip
            | FrameKind::ReplicaRecover => matches!(self, Self::Operator),
            // Only servers send these.
            FrameKind::PeerAppend
            | FrameKind::PeerMessages
            | FrameKind::PeerChains
            | FrameKind::PeerRoom
            | FrameKind::PeerRest
            | FrameKind::PeerInvitation
            | FrameKind::PeerStamps
            | FrameKind::PeerStream
            | FrameKind::PeerPleas
            | FrameKind::PeerPlaces
            | FrameKind::PeerMissing
            | FrameKind::Response
            | FrameKind::Event => false,
        }
    }
}

/// The connections of operators. All other connections belong to clients.
#[derive(Debug, Default)]
pub(crate) struct Operators {
    connections: BTreeSet<ConnectionId>,
}

impl Operators {
    /// An operator connected.
    pub(crate) fn on_open(&mut self, connection: ConnectionId) {
        self.connections.insert(connection);
    }

    /// The connection is gone.
    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        self.connections.remove(&connection);
    }

    /// The kind of program at the other end.
    pub(crate) fn asker(&self, connection: ConnectionId) -> Asker {
        if self.connections.contains(&connection) {
            Asker::Operator
        } else {
            Asker::Client
        }
    }
}
