//! The operations of group 0's machine, as plain data. The machine applies them, and shards send them.
//!
//! ```text
//!   commands   1 KeyspaceCreate -> KeyspaceCreated      2 NodeReport -> ()
//!   queries    1 Creations      -> CreationList         2 Directory  -> DirectoryAnswer
//!
//!   since version 2 of the machine
//!   commands   3 KeyspaceFound  -> KeyspaceCreated      4 MachinesRaise   -> ()
//!   queries    4 BirthSettings  -> Option<Vec<u8>>      5 MachineVersions -> Vec<(String, u32)>
//!
//!   since version 3 of the machine
//!   commands   5 KeyspaceFoundSpread -> SpreadCreated
//!   queries    6 SpreadKeyspaces     -> Vec<KeyspaceSlots>
//!
//!   since version 4 of the machine
//!   commands   6 KeyspaceDelete      -> KeyspaceDeleted
//!   queries    7 CensusRequest       -> Option<Census>
//!   commands   7 PlaceChange         -> ()
//!   queries    8 Places              -> Vec<Placed>
//!
//!   since version 6 of the machine
//!   commands   8 NodeChange          -> Result<(), NodeRefusal>
//!   queries    9 NodeRows            -> (Index, Vec<NodeRow>)
//!             10 NodeChangeCheck     -> Result<Vec<NodeRow>, NodeRefusal>
//! ```
//!
//! Those from 16 on are in [`placement`](super::placement), command 40 is in [`backup`](super::backup), and
//! those from 50 on are in [`access`](super::access) and [`audit`](super::audit).

use super::census::{Census, CensusRequest};
use super::keyspace::{Keyspace, KeyspaceCreate, KeyspaceCreated, KeyspaceDelete, KeyspaceDeleted};
use super::map::MapNode;
use super::node_table::{NodeChange, NodeRefusal, NodeRow};
use super::slots::{KeyspaceSlots, SpreadCreated};
use margay_types::{GroupId, Incarnation, Index, NodeId, OperationId, ReplicaNumber};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The name of group 0's machine.
pub const MACHINE: &str = "system";

/// A command of group 0's machine.
pub trait SystemCommand: Serialize + DeserializeOwned {
    /// The id of the command on the wire. It never changes.
    const OPERATION: OperationId;
    /// Does the command free space, or repair a group? Logs that are short of room accept it all the same.
    const IS_UPKEEP: bool = false;
    /// The output of the command.
    type Output: Serialize + DeserializeOwned;
}

/// A query of group 0's machine.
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

/// A node reports its address and its versions, when it starts and when they change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Its id, data directory, address, shards and their ports.
    pub place: MapNode,
    /// Version of its binary.
    pub version: String,
    /// The machines that its binary has, by name, each with its newest version.
    pub machines: Vec<(String, u32)>,
}

impl SystemCommand for NodeReport {
    const OPERATION: OperationId = OperationId::new(2);
    type Output = ();
}

/// Creates a keyspace, and records all settings with which its groups start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceFound {
    /// The request of the user.
    pub asked: KeyspaceCreate,
    /// The settings of its groups, as the leader wrote them: version, options including defaults, limits, outputs.
    pub settings: Vec<u8>,
}

impl SystemCommand for KeyspaceFound {
    const OPERATION: OperationId = OperationId::new(3);
    type Output = KeyspaceCreated;
}

/// Like [`KeyspaceFound`], but spreads the keys evenly over the groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceFoundSpread(pub KeyspaceFound);

impl SystemCommand for KeyspaceFoundSpread {
    const OPERATION: OperationId = OperationId::new(5);
    type Output = SpreadCreated;
}

impl SystemCommand for KeyspaceDelete {
    const OPERATION: OperationId = OperationId::new(6);
    const IS_UPKEEP: bool = true;
    type Output = KeyspaceDeleted;
}

/// Another data directory takes the place of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceChange {
    /// The data directory that had the place. If it is another one by now, nothing changes.
    pub lost: Incarnation,
    /// The node from now on.
    pub new: MapNode,
}

impl SystemCommand for PlaceChange {
    const OPERATION: OperationId = OperationId::new(7);
    const IS_UPKEEP: bool = true;
    type Output = ();
}

/// Asks for the nodes whose data directory is not that of the genesis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Places;

impl SystemQuery for Places {
    const OPERATION: OperationId = OperationId::new(8);
    type Output = Vec<Placed>;
}

/// A node with another data directory than that of the genesis.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    /// The node as it is now.
    pub node: MapNode,
    /// The entry that changed it last.
    pub since: Index,
}

impl SystemCommand for NodeChange {
    const OPERATION: OperationId = OperationId::new(8);
    const IS_UPKEEP: bool = true;
    type Output = Result<(), NodeRefusal>;
}

/// Asks for the entry that changed the table of nodes last, and for all its rows, tombstones included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRows;

impl SystemQuery for NodeRows {
    const OPERATION: OperationId = OperationId::new(9);
    type Output = (Index, Vec<NodeRow>);
}

/// Asks for the rows that a change would leave.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeChangeCheck(pub NodeChange);

impl SystemQuery for NodeChangeCheck {
    const OPERATION: OperationId = OperationId::new(10);
    type Output = Result<Vec<NodeRow>, NodeRefusal>;
}

/// All nodes have these versions of machines, so leaders raise their groups to them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachinesRaise {
    /// The versions, by name of the machine.
    pub machines: Vec<(String, u32)>,
}

impl SystemCommand for MachinesRaise {
    const OPERATION: OperationId = OperationId::new(4);
    type Output = ();
}

/// Asks for the settings with which the groups of a keyspace started. Keyspaces that were created before version 2 have
/// no record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BirthSettings {
    /// The name of the keyspace.
    pub keyspace: String,
}

impl SystemQuery for BirthSettings {
    const OPERATION: OperationId = OperationId::new(4);
    type Output = Option<Vec<u8>>;
}

/// Asks for the versions of machines that groups should have, by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineVersions;

impl SystemQuery for MachineVersions {
    const OPERATION: OperationId = OperationId::new(5);
    type Output = Vec<(String, u32)>;
}

/// Asks for the slots of the keyspaces whose keys are spread.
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

/// Asks for the groups that were created above an index of group 0, in the order of their creation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Creations {
    /// The node has already carried out everything up to this index.
    pub above: Index,
}

impl SystemQuery for Creations {
    const OPERATION: OperationId = OperationId::new(1);
    type Output = CreationList;
}

/// The groups that were created above an index, by index of creation and then by id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreationList {
    /// The groups, in the order in which a node creates them.
    pub creations: Vec<Creation>,
}

/// A group, as group 0 created it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Creation {
    /// Its id, which is never reused.
    pub group: GroupId,
    /// Index of the entry of group 0 that created it.
    pub created: Index,
    /// The name of its keyspace.
    pub keyspace: String,
    /// The name of its machine.
    pub machine: String,
    /// The version of the machine that it starts with.
    pub machine_version: u32,
    /// The machine's options, encoded by its own codec.
    pub options: Vec<u8>,
    /// Its first members, by number. They are the initial configuration of each replica.
    pub members: Vec<CreationMember>,
}

/// A first member of a group. All first members vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreationMember {
    /// The node that hosts the member.
    pub node: NodeId,
    /// Its number in the group.
    pub replica: ReplicaNumber,
    /// The incarnation of the node's data directory.
    pub incarnation: Incarnation,
}

/// Asks for the nodes, the keyspaces and the members of all groups: the map without leader hints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directory;

impl SystemQuery for Directory {
    const OPERATION: OperationId = OperationId::new(2);
    type Output = DirectoryAnswer;
}

/// The nodes, keyspaces and groups that group 0 knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryAnswer {
    /// The nodes, by id.
    pub nodes: Vec<MapNode>,
    /// The keyspaces, by name.
    pub keyspaces: Vec<Keyspace>,
    /// The groups, by id. Group 0 is not included.
    pub groups: Vec<DirectoryGroup>,
}

/// The members of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryGroup {
    /// The id of the group.
    pub group: GroupId,
    /// The recovery number of the group.
    pub incarnation: u32,
    /// The nodes of its members, in ascending order.
    pub members: Vec<NodeId>,
}
