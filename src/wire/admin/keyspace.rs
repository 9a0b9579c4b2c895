//! Keyspaces, which are named sets of groups.

use margay_types::{GroupId, Index, Rules};
use serde::{Deserialize, Serialize};

/// Creates a keyspace. This is one command on group 0, which also assigns the ids of the new groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceCreate {
    /// The name, which must follow the rules of [`crate::genesis::check_name`].
    pub name: String,
    /// Name of the groups' machine, as registered in the servers.
    pub machine: String,
    /// The version of the machine with which the groups start.
    pub machine_version: u32,
    /// The machine's options, encoded by its own codec.
    pub options: Vec<u8>,
    /// The number of groups.
    pub groups: u32,
    /// The number of members of each group; 0 for the default.
    pub replicas: u16,
}

/// Why a keyspace was not created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyspaceRefusal {
    /// A keyspace with this name exists, and was created with other settings.
    Exists,
    /// The name is empty, too long, or has invalid characters.
    BadName,
    /// No server has this machine.
    UnknownMachine,
    /// The machine does not decode its options.
    BadOptions,
    /// The number is 0, or larger than the cluster allows.
    BadGroupCount {
        /// The largest number that is allowed.
        max: u32,
    },
    /// There are fewer nodes than members, or a group cannot have this many.
    BadReplicaCount {
        /// The largest number that is allowed.
        max: u16,
    },
}

/// The answer to a creation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyspaceCreated {
    /// The keyspace was created. Its nodes create the groups at once.
    Created(Keyspace),
    /// The keyspace already existed, created by the same request.
    Existed(Keyspace),
    /// It was not created.
    Refused(KeyspaceRefusal),
}

/// A keyspace, as group 0 knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyspace {
    /// Its name, which is unique in the cluster.
    pub name: String,
    /// The machine of its groups.
    pub machine: String,
    /// The version of the machine. In a list, this is the version that the groups should have. Elsewhere, it is the
    /// version with which they started.
    pub machine_version: u32,
    /// Index of the entry of group 0 that created it.
    pub created: Index,
    /// Its groups, in the order to which keys are mapped.
    pub groups: Vec<GroupId>,
}

/// Deletes a keyspace with its groups and everything in them. This is one command on group 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceDelete {
    /// The name.
    pub name: String,
    /// The entry of group 0 that created it: see [`Keyspace::created`]. A later keyspace of the same name is another
    /// one, and is not deleted if the request is repeated.
    pub created: Index,
}

/// The answer to a deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyspaceDeleted {
    /// It was deleted. Its nodes remove the groups at once.
    Deleted(Keyspace),
    /// It does not exist, perhaps because an earlier request has deleted it.
    Gone,
    /// Nothing was deleted, because this needs newer rules than those in force.
    RulesNeeded(Rules),
}

/// Asks for all keyspaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceListRequest;

/// The answer to a [`KeyspaceListRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceList {
    /// Index of group 0 at which the list was read.
    pub index: Index,
    /// The keyspaces, sorted by name.
    pub keyspaces: Vec<Keyspace>,
}

/// Asks for the details of one keyspace. It uses the frame of a [`KeyspaceListRequest`], whose body is empty. A server
/// of an older version refuses it as a bad request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceDetailsRequest {
    /// The name of the keyspace.
    pub name: String,
}

/// A keyspace and its options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceDetails {
    /// The keyspace, as in a list.
    pub keyspace: Keyspace,
    /// The machine's options, encoded by its own codec. If empty, the defaults apply.
    pub options: Vec<u8>,
    /// The version of the machine that can read these options.
    pub options_version: u32,
}
