//! Messages between the shards of one node.

use crate::limits::FORWARDED_ANSWER_ACK_BYTES;
use crate::shard::capacity::dropping::LargestStates;
use crate::shard::parts::links::address::ConnectionId;
use crate::shard::parts::links::gather_query::{GatherPart, GatherQuery};
use crate::shard::parts::links::principal::Origin;
use crate::shard::parts::node_states::NodeStates;
use crate::shard::parts::timing::TimingOrder;
use crate::shard::parts::versions::Versions;
use crate::shard::stored::NewReplica;
use crate::storage::node_manifest::NodeManifest;
use margay_types::{GroupId, Index, NodeId, Revision};
use margay_wire::admin::access::AccessTable;
use margay_wire::admin::audit::AuditRecord;
use margay_wire::admin::placement::Policies;
use margay_wire::admin::{Census, ClusterMap};
use margay_wire::peer::StepWord;
use std::sync::Arc;

/// A message from one shard of a node to another. Drivers carry it without looking inside.
#[derive(Debug)]
pub struct SiblingMessage(pub(crate) SiblingPayload);

impl SiblingMessage {
    /// The shortest message, for the tests of drivers.
    #[doc(hidden)]
    pub const READY: Self = Self(SiblingPayload::Ready);
}

/// The content of a [`SiblingMessage`].
#[derive(Debug)]
pub(crate) enum SiblingPayload {
    /// The sender serves: frames may hop to it.
    Ready,
    /// A frame of a client that is connected to the sender.
    Frame {
        /// The connection that it came from.
        connection: ConnectionId,
        /// The frame, header included.
        bytes: Vec<u8>,
    },
    /// The sender took these bytes, so more may cross.
    Consumed(ConsumedBytes),
    /// The origin of a client of the sender, before its first frame.
    Origin(ConnectionId, Box<Origin>),
    /// The connection of a client of the sender is gone.
    Disconnected(ConnectionId),
    /// Frames for a client that is connected to the receiver.
    Answer {
        /// The connection to send them on.
        connection: ConnectionId,
        /// One or more whole frames.
        bytes: Vec<u8>,
    },
    /// Close the connection of a client after everything before this message has left.
    Close(ConnectionId),
    /// From shard 0: the identity of this node, and the other nodes of the cluster.
    Membership {
        /// The node's manifest.
        manifest: Box<NodeManifest>,
        /// All nodes of the cluster.
        nodes: NodeStates,
    },
    /// To shard 0: the sender knows that the node is leaving.
    ReplicasHeld {
        /// The table that says so.
        revision: Revision,
        /// How many replicas it still holds.
        count: u32,
    },
    /// Memory is exhausted, and these are the states of the sender.
    LargestStates(LargestStates),
    /// A replica of the sender has forgotten its promises.
    DiskRollback,
    /// From shard 0: the node may have carried out the creations up to here before, and forgotten them.
    CreationsDoubted(Index),
    /// From shard 0: the versions that groups should have.
    Versions(Versions),
    /// From shard 0: the placement policies of all groups.
    Policies(Arc<Policies>),
    /// From shard 0: the grants of the cluster.
    Access(Arc<AccessTable>),
    /// To shard 0: a command of an operator.
    Audit(Box<AuditRecord>),
    /// From shard 0: the timeouts of the node.
    Timing(TimingOrder),
    /// To shard 0: the change of the election timeout with this number has ended here.
    TimingChanged(u64),
    /// To shard 0: a record waits until the manifest is in this format.
    RaiseFormat(u16),
    /// From shard 0: the manifest is in this format.
    FormatRaised(u16),
    /// From shard 0: the groups that exist, and those that were deleted, and the last group that the census knows.
    Census(Arc<Census>, GroupId),
    /// From shard 0: replicas that the receiver must create.
    Create(Vec<NewReplica>),
    /// From shard 0: the replica with which a lost group starts again.
    CreateEmpty(Box<NewReplica>),
    /// To shard 0: the records of these births are durable.
    CreationsLogged(Vec<GroupId>),
    /// From shard 0: the manifest covers these births.
    CreationsRecorded(Vec<GroupId>),
    /// To shard 0: a word for this node, or for the leader of group 0. From shard 0: a word of this node.
    Step(Option<NodeId>, Box<StepWord>),
    /// From shard 0: the map to tell while it does not answer.
    MapCopy(Arc<ClusterMap>),
    /// To shard 0: the sender has the copy of this version.
    MapCopied(Index),
    /// To shard 0: would it take a request now?
    Ping,
    /// From shard 0: it would.
    Pong,
    /// From shard 0: a question, whose answer shard 0 needs for an operator or a client.
    GatherRequest {
        /// The number of the survey.
        gather_id: u64,
        /// The question to answer.
        query: GatherQuery,
    },
    /// To shard 0: the answer to a question.
    GatherResponse {
        /// The number of the survey.
        gather_id: u64,
        /// The answer of the sender.
        part: Box<GatherPart>,
    },
}

/// Bytes that a shard took from another shard and has not reported yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ConsumedBytes {
    pub(crate) requests: usize,
    pub(crate) answers: usize,
}

impl ConsumedBytes {
    /// Whether to report now. Requests are reported at once, because the sender refuses further ones while it has no
    /// room. Answers are many, and are reported in larger amounts.
    pub(crate) const fn is_report_due(&self) -> bool {
        self.requests > 0 || self.answers >= FORWARDED_ANSWER_ACK_BYTES
    }
}
