//! Defines the requests that create, delete and list keyspaces.
//!
//! A *keyspace* is a named set of Raft groups that run the same state machine. Group 0, the cluster's metadata group,
//! stores the list of keyspaces.

use margay_types::{GroupId, Index, Rules};
use serde::{Deserialize, Serialize};

/// A request to create a keyspace. The creation is a single command of group 0 (the metadata group), which also assigns
/// the ids of the new groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceCreate {
    /// The name, which must follow the rules of [`crate::genesis::check_name`].
    pub name: String,
    /// The name of the groups' state machine, as it is registered in the servers.
    pub machine: String,
    /// The version of the machine with which the groups start. With 0 or 1, the server chooses the version.
    pub machine_version: u32,
    /// The machine's options, encoded by its own codec.
    pub options: Vec<u8>,
    /// The number of groups.
    pub groups: u32,
    /// The number of replicas of each group, or 0 for the default.
    pub replicas: u16,
}

/// Why a keyspace was not created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyspaceRefusal {
    /// A keyspace with this name exists, and was created with other settings.
    Exists,
    /// The name is empty, too long, or has invalid characters.
    BadName,
    /// The server cannot use this version of this state machine, for example because its binary lacks it.
    UnknownMachine,
    /// The options are not valid. For example, the machine cannot decode them.
    BadOptions,
    /// The number of groups is 0, or larger than the cluster allows.
    ///
    /// This refusal is also used, with `max` set to 0, if the cluster's keyspace names and machine names would together
    /// exceed their length limit.
    BadGroupCount {
        /// The largest number that is allowed.
        max: u32,
    },
    /// The requested number of replicas is too large, for one of these reasons:
    ///
    /// * The cluster has too few nodes.
    /// * Too few nodes answer to form a quorum of that many replicas.
    /// * The number exceeds the limit for one group.
    BadReplicaCount {
        /// The largest number that is allowed, or 0 if the server has not computed it.
        max: u16,
    },
}

/// The answer to a `KeyspaceCreate`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyspaceCreated {
    /// The keyspace was created. Its nodes create the groups at once.
    Created(Keyspace),
    /// The keyspace already existed, and its settings match the request.
    Existed(Keyspace),
    /// The keyspace was not created, for the given reason.
    Refused(KeyspaceRefusal),
}

/// The description of a keyspace, which is a named set of Raft groups that run the same state machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyspace {
    /// The name of the keyspace, which is unique in the cluster.
    pub name: String,
    /// The name of the state machine that the groups run.
    pub machine: String,
    /// The version of the machine. In a `KeyspaceList`, this is the version that the groups should run now, which an
    /// upgrade may have raised. Elsewhere, it is the version with which the groups started.
    pub machine_version: u32,
    /// The index of the entry of group 0 (the metadata group) that created the keyspace.
    pub created: Index,
    /// The groups of the keyspace, in the order in which keys are mapped to them.
    pub groups: Vec<GroupId>,
}

/// A request to delete a keyspace, with its groups and all their data. The deletion is a single command of group 0 (the
/// metadata group).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceDelete {
    /// The name of the keyspace.
    pub name: String,
    /// The index at which the keyspace was created ([`Keyspace::created`]). With it, a repeated request cannot delete a
    /// later keyspace that has the same name.
    pub created: Index,
}

/// Asks the leader of a group to *seal* it: to commit an entry after which the group serves no more clients. Send this
/// to each group of a keyspace before [`KeyspaceDelete`], because nodes that are cut off from group 0 would otherwise
/// go on serving the deleted keyspace.
///
/// The answer says whether the entry is committed. Repeat the request until it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSeal {
    /// The group to seal.
    pub group: GroupId,
}

/// The answer to a `KeyspaceDelete`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyspaceDeleted {
    /// The keyspace was deleted. Its nodes remove the groups at once.
    Deleted(Keyspace),
    /// No keyspace has this name and creation index, perhaps because an earlier request has deleted it.
    Gone,
    /// Nothing was deleted, because the cluster version is too old. The value is the version that is required.
    RulesNeeded(Rules),
}

/// Asks for all keyspaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceListRequest;

/// The answer to a [`KeyspaceListRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceList {
    /// The log index of group 0 (the metadata group) at which the list was read.
    pub index: Index,
    /// The keyspaces, sorted by name.
    pub keyspaces: Vec<Keyspace>,
}

/// Asks for the details of one keyspace.
///
/// This request uses the same kind of frame as a [`KeyspaceListRequest`], whose body is empty. A server that is too old
/// to know this request refuses it as a bad request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceDetailsRequest {
    /// The name of the keyspace.
    pub name: String,
}

/// A keyspace, and the options with which it was created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceDetails {
    /// The keyspace, as a `KeyspaceList` would show it.
    pub keyspace: Keyspace,
    /// The machine's options, encoded by its own codec. If empty, the defaults apply.
    pub options: Vec<u8>,
    /// The version of the machine that can read these options.
    pub options_version: u32,
}
