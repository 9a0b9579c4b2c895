//! Defines the commands and queries of the state machine of group 0, the Raft group that stores the cluster's metadata.
//! The types are plain data: nodes send them, and the machine applies or answers them.
//!
//! A *keyspace* is a named set of Raft groups. To *found* a keyspace is to create it.
//!
//! Commands and queries are numbered separately. "Since" is the version of the machine that added the operation.
//!
//! ```text
//!   id  command                   since  output
//!    1  KeyspaceCreate            1      KeyspaceCreated
//!    2  NodeReport (unused)       -      ()
//!    3  CreateWithSettings        2      KeyspaceCreated
//!    4  MachinesRaise             2      ()
//!    5  CreateSpreadWithSettings  3      SpreadCreated
//!    6  KeyspaceDelete            4      KeyspaceDeleted
//!    7  PlaceChange               4      ()
//!    8  NodeChange                6      Result<(), NodeRefusal>
//!
//!   id  query                     since  output
//!    1  Creations                 1      CreationList
//!    2  Directory                 1      DirectoryAnswer
//!    4  InitialSettings           2      Option<Vec<u8>>
//!    5  MachineVersions           2      Vec<(String, u32)>
//!    6  SpreadKeyspaces           3      Vec<KeyspaceSlots>
//!    7  CensusRequest             4      Option<Census>
//!    8  Places                    4      Vec<NodeReplacement>
//!    9  NodeRows                  6      (Index, Vec<NodeRow>)
//!   10  NodeChangeCheck           6      Result<Vec<NodeRow>, NodeRefusal>
//! ```
//!
//! Query 3 is `KeyspaceListRequest`. Operations with ids above 10 are defined in other modules:
//!
//! * 16 to 19 in [`placement`](super::placement)
//! * 30 in `ballots`
//! * 40 in [`backup`](super::backup)
//! * 50 in [`access`](super::access)
//! * 51 and 52 in [`audit`](super::audit)
//! * 53 in `backup_times`

use super::census::{Census, CensusRequest};
use super::keyspace::{Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceDelete, KeyspaceDeleted};
use super::map::MapNode;
use super::node_table::{NodeChange, NodeRefusal, NodeRow};
use super::slots::{KeyspaceSlots, SpreadCreated};
use margay_types::{GroupId, Incarnation, Index, NodeId, OperationId, ReplicaNumber};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The name of the state machine of group 0 (the metadata group).
pub const MACHINE: &str = "system";

/// A command (a write) of the state machine of group 0, the cluster's metadata group.
pub trait SystemCommand: Serialize + DeserializeOwned {
    /// The id of the command on the wire. It never changes.
    const OPERATION: OperationId;
    /// Whether this is an upkeep (housekeeping) command, such as one that frees space or repairs a group. A log that is
    /// short of space still accepts such commands.
    const IS_UPKEEP: bool = false;
    /// The output of the command.
    type Output: Serialize + DeserializeOwned;
}

/// A query (a read) of the state machine of group 0, the cluster's metadata group.
pub trait SystemQuery: Serialize + DeserializeOwned {
    /// The id of the query on the wire. It never changes.
    const OPERATION: OperationId;
    /// The answer to the query.
    type Output: Serialize + DeserializeOwned;
}

impl SystemCommand for KeyspaceCreate {
    const OPERATION: OperationId = OperationId::new(1);
    type Output = KeyspaceCreated;
}

/// An unused command that reports a node's address and versions. No node sends it, and the machine of group 0 does not
/// implement it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// The node's id, data directory, address, shards and ports.
    pub place: MapNode,
    /// The version of the node's binary.
    pub version: String,
    /// The names of the state machines in the node's binary, each with its newest version.
    pub machines: Vec<(String, u32)>,
}

impl SystemCommand for NodeReport {
    const OPERATION: OperationId = OperationId::new(2);
    type Output = ();
}

/// A command that creates ("founds") a keyspace, and records all settings with which its groups start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateWithSettings {
    /// The request of the user.
    pub request: KeyspaceCreate,
    /// The settings of the groups, encoded by the leader of group 0. They include the state machine's version, its
    /// options (with defaults filled in), its limits, and the sizes of its outputs.
    pub settings: Vec<u8>,
}

impl SystemCommand for CreateWithSettings {
    const OPERATION: OperationId = OperationId::new(3);
    type Output = KeyspaceCreated;
}

/// Like [`CreateWithSettings`], but spreads the keys evenly over the groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateSpreadWithSettings(pub CreateWithSettings);

impl SystemCommand for CreateSpreadWithSettings {
    const OPERATION: OperationId = OperationId::new(5);
    type Output = SpreadCreated;
}

impl SystemCommand for KeyspaceDelete {
    const OPERATION: OperationId = OperationId::new(6);
    const IS_UPKEEP: bool = true;
    type Output = KeyspaceDeleted;
}

/// A command that replaces a lost node. A node with a new data directory takes the lost node's *place*, which means
/// that it inherits its node id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceChange {
    /// The id of the lost data directory. The command does nothing if the node id already belongs to a different
    /// directory.
    pub lost: Incarnation,
    /// The new node, which has the node id of the lost one.
    pub new: MapNode,
}

impl SystemCommand for PlaceChange {
    const OPERATION: OperationId = OperationId::new(7);
    const IS_UPKEEP: bool = true;
    type Output = ();
}

/// A query for the current nodes whose data directory was added after the cluster was formed. Such a node has replaced
/// a lost one through a `PlaceChange`, or has joined the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Places;

impl SystemQuery for Places {
    const OPERATION: OperationId = OperationId::new(8);
    type Output = Vec<NodeReplacement>;
}

/// A node whose data directory was added after the cluster was formed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReplacement {
    /// The node with its current data directory.
    pub node: MapNode,
    /// The index of the entry that added the directory.
    pub since: Index,
}

impl SystemCommand for NodeChange {
    const OPERATION: OperationId = OperationId::new(8);
    const IS_UPKEEP: bool = true;
    type Output = Result<(), NodeRefusal>;
}

/// A query for the table of the cluster's nodes. The output is `(index, rows)`, where `index` is the log entry that
/// last changed the table. The rows include former nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRows;

impl SystemQuery for NodeRows {
    const OPERATION: OperationId = OperationId::new(9);
    type Output = (Index, Vec<NodeRow>);
}

/// A query for the rows that the node table would have after a change. Nothing is changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeChangeCheck(pub NodeChange);

impl SystemQuery for NodeChangeCheck {
    const OPERATION: OperationId = OperationId::new(10);
    type Output = Result<Vec<NodeRow>, NodeRefusal>;
}

/// A command that records that all nodes support these versions of state machines. The leaders of the groups then
/// upgrade their groups to these versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachinesRaise {
    /// The name of each machine, with its version. An item may instead be `(fingerprint, 1)`, which approves a
    /// machine's serialised types (see `MachineTypes::fingerprint`).
    pub machines: Vec<(String, u32)>,
}

impl SystemCommand for MachinesRaise {
    const OPERATION: OperationId = OperationId::new(4);
    type Output = ();
}

/// A query for the settings with which the groups of a keyspace were created. The output is `None` if there is no such
/// keyspace, or if it was created before version 2 of group 0's machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitialSettings {
    /// The name of the keyspace.
    pub keyspace: String,
}

impl SystemQuery for InitialSettings {
    const OPERATION: OperationId = OperationId::new(4);
    type Output = Option<Vec<u8>>;
}

/// A query for the versions that groups should run. The output has the same form as `MachinesRaise::machines`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineVersions;

impl SystemQuery for MachineVersions {
    const OPERATION: OperationId = OperationId::new(5);
    type Output = Vec<(String, u32)>;
}

/// A query for the keyspaces whose keys are spread over their groups. For each of them, the output says which group has
/// which key slots (hash buckets).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpreadKeyspaces;

impl SystemQuery for SpreadKeyspaces {
    const OPERATION: OperationId = OperationId::new(6);
    type Output = Vec<KeyspaceSlots>;
}

impl SystemQuery for CensusRequest {
    const OPERATION: OperationId = OperationId::new(7);
    type Output = Option<Census>;
}

/// A query for the existing groups that were created after the log index `above` of group 0, in the order of their
/// creation. A node uses it to learn which replicas it must create.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Creations {
    /// The index up to which the node has already handled all creations.
    pub above: Index,
}

impl SystemQuery for Creations {
    const OPERATION: OperationId = OperationId::new(1);
    type Output = CreationList;
}

/// The output of `Creations`: the new groups, sorted by the index of their creation and then by id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreationList {
    /// The groups, in the order in which a node creates them.
    pub creations: Vec<Creation>,
}

/// The record of a group's creation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Creation {
    /// The id of the group. It is never reused, unless group 0 loses committed entries.
    pub group: GroupId,
    /// The index of the entry of group 0 that created the group.
    pub created: Index,
    /// The name of the group's keyspace.
    pub keyspace: String,
    /// The name of the group's state machine.
    pub machine: String,
    /// The version of the machine with which the group starts.
    pub machine_version: u32,
    /// The machine's options, encoded by the machine's codec. For a group that is restored from a backup, the field
    /// holds an encoded `backup::Seed` instead.
    pub options: Vec<u8>,
    /// The first members of the group, sorted by replica number. They form its initial Raft configuration.
    pub members: Vec<CreationMember>,
}

/// A first member of a group. All first members vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreationMember {
    /// The node that hosts the member.
    pub node: NodeId,
    /// The member's replica number in the group.
    pub replica: ReplicaNumber,
    /// The id of the node's data directory.
    pub incarnation: Incarnation,
}

/// A query for the cluster's nodes, its keyspaces, and the members of its groups. The answer does not say which members
/// are leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directory;

impl SystemQuery for Directory {
    const OPERATION: OperationId = OperationId::new(2);
    type Output = DirectoryAnswer;
}

/// The nodes, keyspaces and groups that group 0 knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryAnswer {
    /// The nodes, sorted by id.
    pub nodes: Vec<MapNode>,
    /// The keyspaces, sorted by name.
    pub keyspaces: Vec<Keyspace>,
    /// The groups, sorted by id. Group 0 is not included.
    pub groups: Vec<DirectoryGroup>,
}

/// The members of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryGroup {
    /// The id of the group.
    pub group: GroupId,
    /// The number of the group's forced recoveries. In a forced recovery, an operator lets a group continue without its
    /// quorum. This field is unrelated to the type `Incarnation`, which identifies a data directory.
    pub incarnation: u32,
    /// The nodes that have a replica of the group, in ascending order. A new replica that is still catching up may be
    /// missing.
    pub members: Vec<NodeId>,
}
