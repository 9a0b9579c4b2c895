//! The messages between the shards of one node, which are called *siblings*.
//!
//! Each shard runs on its own core, and has its own connections, replicas and log. Siblings forward client requests to
//! the shard that has the requested group. Shard 0 also distributes cluster-wide information, because it has the
//! replica of group 0 (the cluster's metadata group) and writes the *manifest* (the file with the node's identity).

use crate::limits::FORWARDED_ANSWER_ACK_BYTES;
use crate::shard::capacity::dropping::LargestStates;
use crate::shard::parts::links::address::ConnectionId;
use crate::shard::parts::links::gather_query::{GatherPart, GatherQuery};
use crate::shard::parts::links::principal::Origin;
use crate::shard::parts::node_states::NodeStates;
use crate::shard::parts::timing::TimingSettings;
use crate::shard::parts::versions::Versions;
use crate::shard::stored::NewReplica;
use crate::storage::node_manifest::NodeManifest;
use margay_types::{GroupId, Index, NodeId, Revision};
use margay_wire::admin::access::AccessTable;
use margay_wire::admin::audit::AuditRecord;
use margay_wire::admin::placement::Policies;
use margay_wire::admin::{Census, ClusterMap};
use margay_wire::peer::StepMessage;
use std::sync::Arc;

/// A message from one shard of a node to another. The code that transports it treats it as opaque.
#[derive(Debug)]
pub struct SiblingMessage(pub(crate) SiblingPayload);

impl SiblingMessage {
    /// The shortest message, for tests of the code that transports messages.
    #[doc(hidden)]
    pub const READY: Self = Self(SiblingPayload::Ready);
}

/// The content of a [`SiblingMessage`].
#[derive(Debug)]
pub(crate) enum SiblingPayload {
    /// The sender has started, so client frames may be forwarded to it.
    Ready,
    /// A frame that the sender forwards from one of its client connections.
    Frame {
        /// The connection on which the frame arrived.
        connection: ConnectionId,
        /// The frame, header included.
        bytes: Vec<u8>,
    },
    /// Flow control: the sender has processed this many of the bytes that the receiver forwarded to it. The receiver
    /// may forward more.
    Consumed(ConsumedBytes),
    /// The address and identity of a client that is connected to the sender. This message precedes the first `Frame` of
    /// that connection.
    Origin(ConnectionId, Box<Origin>),
    /// A client connection of the sender was closed.
    Disconnected(ConnectionId),
    /// Frames for a client that is connected to the receiver.
    Answer {
        /// The connection to send them on.
        connection: ConnectionId,
        /// One or more complete frames.
        bytes: Vec<u8>,
    },
    /// Asks the receiver to close a client connection, after sending the answers that precede this message.
    Close(ConnectionId),
    /// From shard 0: the identity of this node, and the other nodes of the cluster.
    Membership {
        /// The node's manifest.
        manifest: Box<NodeManifest>,
        /// All nodes of the cluster.
        nodes: NodeStates,
    },
    /// To shard 0, while this node is leaving the cluster: how many replicas the sender has left.
    ReplicasHeld {
        /// The revision of the table of nodes that shows the node as leaving.
        revision: Revision,
        /// The number of replicas that the sender still has, not counting group 0.
        count: u32,
    },
    /// The sizes of the sender's largest state machines. When memory is exhausted, the shards compare these sizes to
    /// choose the replica that must unload its state.
    LargestStates(LargestStates),
    /// The sender has detected that the node's disk was rolled back to an older state, which loses votes or
    /// acknowledged entries.
    DiskRollback,
    /// From shard 0: a disk rollback may have erased replicas that this node had created. Any replica that group 0
    /// ordered at or before this log index may be affected.
    ReplicasMaybeErased(Index),
    /// From shard 0: the cluster version and the versions of the state machines, to which groups should upgrade.
    Versions(Versions),
    /// From shard 0: the placement policies of all groups.
    Policies(Arc<Policies>),
    /// From shard 0: the roles that the cluster has granted to clients and operators.
    Access(Arc<AccessTable>),
    /// To shard 0: the audit record of an operator's command.
    Audit(Box<AuditRecord>),
    /// From shard 0: the node's election timeout, and whether its leaders use leases.
    Timing(TimingSettings),
    /// To shard 0: the sender has completed a change of the election timeout. The value is the sequence number of the
    /// change.
    TimingChanged(u64),
    /// To shard 0: the sender cannot write a log record until the manifest has this format version.
    RaiseFormat(u16),
    /// From shard 0: the manifest now has this format version.
    FormatRaised(u16),
    /// From shard 0: the list of existing and deleted groups. The list counts as up to date for all group ids up to the
    /// given one.
    Census(Arc<Census>, GroupId),
    /// From shard 0: replicas that the receiver must create.
    Create(Vec<NewReplica>),
    /// From shard 0: an empty replica to create, which restarts a group that has lost all its replicas.
    CreateEmpty(Box<NewReplica>),
    /// To shard 0: the sender has durably logged the creation of its replicas of these groups.
    CreationsLogged(Vec<GroupId>),
    /// From shard 0: the manifest records that the replicas of these groups were created, so they may start.
    CreationsRecorded(Vec<GroupId>),
    /// A message about a step of a group's membership change. Shard 0 relays these between its siblings and other
    /// nodes.
    ///
    /// * To shard 0: the `NodeId` is the destination. `None` means the leader of group 0.
    /// * From shard 0: the `NodeId` is the source.
    MembershipStep(Option<NodeId>, Box<StepMessage>),
    /// From shard 0: a copy of the cluster map, which clients use to route requests. The receiver serves this copy
    /// whenever shard 0 is unresponsive.
    MapCopy(Arc<ClusterMap>),
    /// To shard 0: the sender has received the copy of the cluster map with this version.
    MapCopied(Index),
    /// To shard 0: checks that shard 0 is responsive. A shard sends this before it forwards a client's request for the
    /// cluster map or for node information.
    Ping,
    /// From shard 0: the response to `Ping`.
    Pong,
    /// From shard 0: a query to all shards, whose responses shard 0 merges for an operator or a client.
    GatherRequest {
        /// The id that shard 0 gave to this round of queries.
        gather_id: u64,
        /// The query to respond to.
        query: GatherQuery,
    },
    /// To shard 0: the response to a `GatherRequest`.
    GatherResponse {
        /// The id from the request.
        gather_id: u64,
        /// The sender's part of the result.
        part: Box<GatherPart>,
    },
}

/// The bytes of forwarded requests and answers that a shard has processed from one sibling, and not yet acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ConsumedBytes {
    pub(crate) requests: usize,
    pub(crate) answers: usize,
}

impl ConsumedBytes {
    /// Returns whether to acknowledge the bytes now. Requests are acknowledged without delay, because the forwarding
    /// shard refuses new requests while too many bytes are unacknowledged. Answers are acknowledged in batches of at
    /// least `FORWARDED_ANSWER_ACK_BYTES`.
    pub(crate) const fn is_report_due(&self) -> bool {
        self.requests > 0 || self.answers >= FORWARDED_ANSWER_ACK_BYTES
    }
}
