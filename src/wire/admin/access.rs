//! The roles of principals. Group 0 stores them, and every shard checks requests against its copy.

use super::system::{SystemCommand, SystemQuery};
use core::fmt;
use margay_types::{Index, LogTime, OperationId};
use serde::{Deserialize, Serialize};

/// The longest name of a principal, or of keyspaces, in a grant.
pub const GRANT_NAME_BYTES_MAX: usize = 128;

/// Most grants of a cluster, so that all fit in one frame. Further ones are refused with [`AccessRefusal::Full`].
/// Test: `the_table_of_grants_is_bounded_and_fits_in_a_frame`.
pub const GRANTS_MAX: usize = 3_072;

/// Stands for all keyspaces. Whoever is their `admin` administers the cluster itself.
pub const ALL_KEYSPACES: &str = "*";

/// What a principal may do in a keyspace. Roles are ordered by what they include.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Role {
    /// Queries, sessions and their events.
    Read = 0,
    /// Commands.
    Write,
    /// What operators do to a keyspace and its groups.
    Admin,
    /// Saves keyspaces, grants and settings, and opens no session. Only for [`ALL_KEYSPACES`], since `Rules::TRUST`.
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

/// The role of a principal in some keyspaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Grant {
    /// The name in its certificate.
    pub principal: String,
    /// The name of a keyspace, or the beginning of names with `*` behind it.
    pub keyspaces: String,
    /// What it may do there.
    pub role: Role,
}

impl Grant {
    /// A grant with these fields.
    #[must_use]
    pub const fn new(principal: String, keyspaces: String, role: Role) -> Self {
        Self {
            principal,
            keyspaces,
            role,
        }
    }

    /// Whether both hold for some keyspace.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        let covers = |one: &Self, other: &Self| one.covers(other.keyspaces.trim_end_matches('*'));
        covers(self, other) || covers(other, self)
    }

    /// Whether it holds for this keyspace.
    #[must_use]
    pub fn covers(&self, keyspace: &str) -> bool {
        match self.keyspaces.strip_suffix('*') {
            Some(prefix) => keyspace.starts_with(prefix),
            None => keyspace == self.keyspaces,
        }
    }
}

/// The entry that changed the grants last. A recovered group 0 may use its index again, but not at the same time.
pub type AccessRevision = (Index, LogTime);

/// All grants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessTable {
    /// Zero until the first change.
    pub revision: AccessRevision,
    /// By principal, then by keyspaces.
    pub grants: Vec<Grant>,
}

impl AccessTable {
    /// The grants of a principal.
    pub fn of<'a>(&'a self, principal: &'a str) -> impl Iterator<Item = &'a Grant> {
        let first = self.grants.partition_point(|it| *it.principal < *principal);
        let grants = self.grants.iter().skip(first);
        grants.take_while(move |it| it.principal == principal)
    }

    /// The highest role of a principal in a keyspace.
    #[must_use]
    pub fn role_in(&self, principal: &str, keyspace: &str) -> Option<Role> {
        self.of(principal)
            .filter(|it| it.covers(keyspace))
            .map(|it| it.role)
            .max()
    }
}

/// Gives a principal a role in some keyspaces, in the place of the one that it had in exactly these. Safe to repeat. A
/// cluster with older rules than `Rules::ACCESS` refuses it as a bad request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessChange {
    /// See [`Grant`].
    pub principal: String,
    /// See [`Grant`].
    pub keyspaces: String,
    /// `None` takes the role away.
    pub role: Option<Role>,
}

impl AccessChange {
    /// A change with these fields.
    #[must_use]
    pub const fn new(principal: String, keyspaces: String, role: Option<Role>) -> Self {
        Self {
            principal,
            keyspaces,
            role,
        }
    }

    /// Whether its names can be in a grant.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let is_fit = |name: &str| {
            (1..=GRANT_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
        };
        let prefix = self.keyspaces.strip_suffix('*').unwrap_or(&self.keyspaces);
        is_fit(&self.principal)
            && is_fit(&self.keyspaces)
            && !prefix.contains('*')
            && (self.role != Some(Role::Backup) || self.keyspaces == ALL_KEYSPACES)
    }
}

/// Why grants were not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AccessRefusal {
    /// See [`AccessChange::is_valid`].
    BadName,
    /// There are [`GRANTS_MAX`].
    Full,
}

/// The role that the principal had before, and the revision that has the change.
pub type AccessChanged = Result<(Option<Role>, AccessRevision), AccessRefusal>;

impl SystemCommand for AccessChange {
    const OPERATION: OperationId = OperationId::new(50);
    // A role can be taken away while the disks are full.
    const IS_UPKEEP: bool = true;
    type Output = AccessChanged;
}

/// Asks a node for the grants that it goes by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessListRequest {}

/// A door asks a node for the [`Callers`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CallersRequest {
    /// The revision that the asker has.
    pub known: Option<AccessRevision>,
}

/// Who may use the keyspaces in which the asker has a role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Callers {
    /// The grants for those keyspaces, unless the asker has their revision.
    pub table: Option<AccessTable>,
    /// The principals of the node's `security.admin`.
    pub administrators: Vec<String>,
}

/// Asks group 0 for the grants, unless they are of this revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessRead {
    /// The revision that the asker has.
    pub known: Option<AccessRevision>,
}

impl AccessRead {
    /// The query of one that has this revision.
    #[must_use]
    pub const fn new(known: Option<AccessRevision>) -> Self {
        Self { known }
    }
}

impl SystemQuery for AccessRead {
    const OPERATION: OperationId = OperationId::new(50);
    type Output = Option<AccessTable>;
}
