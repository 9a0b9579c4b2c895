//! Defines the roles of access control, and the requests that read and change them.
//!
//! A *principal* is the name in a certificate. A *grant* gives a principal a role in some keyspaces (named sets of Raft
//! groups). Group 0, the cluster's metadata group, stores the grants. Each shard (one core of a node) checks requests
//! against its own copy of the grants.

use super::system::{SystemCommand, SystemQuery};
use core::fmt;
use margay_types::{Index, LogTime, OperationId};
use serde::{Deserialize, Serialize};

/// The maximum length in bytes of a grant's principal, and of its keyspace pattern.
pub const GRANT_NAME_BYTES_MAX: usize = 128;

/// The maximum number of grants in a cluster, chosen so that all of them fit in one frame. Further grants are refused
/// with [`AccessRefusal::Full`].
/// Test: `the_table_of_grants_is_bounded_and_fits_in_a_frame`.
pub const GRANTS_MAX: usize = 3_072;

/// The keyspace pattern that matches all keyspaces. A principal with the role `admin` for this pattern also administers
/// the cluster itself.
pub const ALL_KEYSPACES: &str = "*";

/// The permissions of a principal in a keyspace.
///
/// `Admin` includes `Write`, and `Write` includes `Read`. Only `Admin` for the pattern `*` also includes `Backup`. The
/// roles sort as `Backup < Read < Write < Admin`, although `Read` and `Write` do not include `Backup`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Role {
    /// Allows opening sessions, sending queries and receiving events.
    Read = 0,
    /// Allows commands (writes), in addition to everything that `Read` allows.
    Write,
    /// Allows administrative requests about a keyspace and its groups, in addition to everything that `Write` allows.
    Admin,
    /// Allows taking backups of keyspaces, grants and settings. Does not allow opening sessions. This role can be
    /// granted only for [`ALL_KEYSPACES`], and exists since the cluster version `Rules::TRUST`.
    Backup = -1,
}

impl fmt::Display for Role {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Admin => "admin",
            Self::Backup => "backup",
        })
    }
}

/// The role of a principal in the keyspaces that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Grant {
    /// The name in the principal's certificate.
    pub principal: String,
    /// The pattern: either the name of a keyspace, or a prefix of names followed by `*`.
    pub keyspaces: String,
    /// The role that the principal has in the matching keyspaces.
    pub role: Role,
}

impl Grant {
    /// Creates a grant from its fields.
    #[must_use]
    pub const fn new(principal: String, keyspaces: String, role: Role) -> Self {
        Self {
            principal,
            keyspaces,
            role,
        }
    }

    /// Returns whether some keyspace name matches the patterns of both grants.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        let covers = |one: &Self, other: &Self| one.covers(other.keyspaces.trim_end_matches('*'));
        covers(self, other) || covers(other, self)
    }

    /// Returns whether `keyspace` matches the pattern of this grant.
    #[must_use]
    pub fn covers(&self, keyspace: &str) -> bool {
        match self.keyspaces.strip_suffix('*') {
            Some(prefix) => keyspace.starts_with(prefix),
            None => keyspace == self.keyspaces,
        }
    }
}

/// The version of the grants: the index and the timestamp of the log entry that last changed them.
///
/// The index alone would be ambiguous. If an operator forces group 0 (the metadata group) to continue without its
/// quorum, the group may lose entries and reuse their indexes. The new entries have different timestamps.
pub type AccessRevision = (Index, LogTime);

/// All grants of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessTable {
    /// The version of the grants. Both parts are zero until the first change.
    pub revision: AccessRevision,
    /// The grants, sorted by principal and then by keyspace pattern.
    pub grants: Vec<Grant>,
}

impl AccessTable {
    /// Returns the grants of `principal`.
    pub fn of<'a>(&'a self, principal: &'a str) -> impl Iterator<Item = &'a Grant> {
        let first = self.grants.partition_point(|it| *it.principal < *principal);
        let grants = self.grants.iter().skip(first);
        grants.take_while(move |it| it.principal == principal)
    }

    /// Returns the highest role that `principal` has in `keyspace`, or `None` if no grant matches.
    #[must_use]
    pub fn role_in(&self, principal: &str, keyspace: &str) -> Option<Role> {
        self.of(principal)
            .filter(|it| it.covers(keyspace))
            .map(|it| it.role)
            .max()
    }
}

/// A request to grant or revoke a role. If the principal already has a grant with exactly this keyspace pattern, that
/// grant is replaced or revoked. The request is safe to repeat.
///
/// A cluster whose version is older than `Rules::ACCESS` refuses it as a bad request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessChange {
    /// The name in the principal's certificate, as in a [`Grant`].
    pub principal: String,
    /// The keyspace pattern, as in a [`Grant`].
    pub keyspaces: String,
    /// The new role, or `None` to revoke the grant.
    pub role: Option<Role>,
}

impl AccessChange {
    /// Creates a change from its fields.
    #[must_use]
    pub const fn new(principal: String, keyspaces: String, role: Option<Role>) -> Self {
        Self {
            principal,
            keyspaces,
            role,
        }
    }

    /// Returns whether the change is well formed.
    ///
    /// The principal and the pattern must each have 1 to `GRANT_NAME_BYTES_MAX` bytes, and no control characters. The
    /// pattern may have a `*` only at its end. The role `Backup` requires the pattern `*`.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let is_valid_name = |name: &str| {
            (1..=GRANT_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
        };
        let prefix = self.keyspaces.strip_suffix('*').unwrap_or(&self.keyspaces);
        is_valid_name(&self.principal)
            && is_valid_name(&self.keyspaces)
            && !prefix.contains('*')
            && (self.role != Some(Role::Backup) || self.keyspaces == ALL_KEYSPACES)
    }
}

/// The reason why a change of the grants was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AccessRefusal {
    /// The change has an invalid principal or pattern, or grants `Backup` for a pattern other than `*`: see
    /// [`AccessChange::is_valid`].
    BadName,
    /// The cluster already has [`GRANTS_MAX`] grants.
    Full,
}

/// The answer to an `AccessChange`. On success, it holds the principal's previous role for the pattern, and the
/// revision of the grants after the change.
pub type AccessChanged = Result<(Option<Role>, AccessRevision), AccessRefusal>;

impl SystemCommand for AccessChange {
    const OPERATION: OperationId = OperationId::new(50);
    // Upkeep commands are accepted even while the log is short of space. It must be possible to revoke a role then.
    const IS_UPKEEP: bool = true;
    type Output = AccessChanged;
}

/// Asks a node for the copy of the grants against which it checks requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessListRequest {}

/// Asks a node for the [`Callers`]. A proxy, such as the etcd proxy, sends this request in order to check the roles of
/// its own clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CallersRequest {
    /// The revision of the grants that the requester already has, if any.
    pub known: Option<AccessRevision>,
}

/// The answer to a `CallersRequest`: the principals that a proxy may accept as its callers. If the requester's own
/// roles are checked, it gets only the grants whose patterns overlap one of its own. Otherwise, for example without
/// TLS, it gets all grants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Callers {
    /// The grants that the requester may see, or `None` if the requester already has the current revision.
    pub table: Option<AccessTable>,
    /// The principals that are administrators because the node's setting `security.admin` lists them.
    pub administrators: Vec<String>,
}

/// A query of group 0 (the metadata group) for all grants. The output is `None` if the requester already has the
/// current revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessRead {
    /// The revision of the grants that the requester already has, if any.
    pub known: Option<AccessRevision>,
}

impl AccessRead {
    /// Creates the query for a requester that has the revision `known`.
    #[must_use]
    pub const fn new(known: Option<AccessRevision>) -> Self {
        Self { known }
    }
}

impl SystemQuery for AccessRead {
    const OPERATION: OperationId = OperationId::new(50);
    type Output = Option<AccessTable>;
}
