//! Defines the operations on users and roles, and the wrapper `As`, with which an operation names its caller. The
//! commands in this file need at least version 3 of the `kv` machine.
//!
//! "Users are enabled" means that authentication is on, as after `etcdctl auth enable`. The *sender* of an operation is
//! the Margay client that submits it, such as the etcd proxy. The *caller* is the identity for which the sender acts.

use super::keys::Keys;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The hash of a login token. The token itself appears in no log and no backup.
pub type TokenHash = [u8; 16];

/// The identity on whose behalf an operation runs. While users are not enabled, every caller may do everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Caller<'a> {
    /// A caller without credentials. An operation that names no caller, such as a plain `Txn`, has this caller.
    Anonymous,
    /// The user who logged in with the token that has this hash.
    Token(TokenHash),
    /// A user whom the sender of the operation has authenticated, for example by a certificate. While users are
    /// enabled, the sender needs the cluster's role `admin` on the keyspace.
    User(&'a str),
    /// The sender of the operation, acting for itself. The store's users and roles do not restrict this caller.
    /// While users are enabled, the sender needs the cluster's role `admin` on the keyspace.
    Owner,
}

/// An operation on behalf of a caller, whose rights the machine checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "json", schemars(rename = "{T}As"))]
pub struct As<'a, T>(#[serde(borrow)] pub Caller<'a>, pub T);

/// The reason why the checks of users, roles or passwords rejected an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Denial {
    /// The caller has given no credentials, or the name of a new user is empty.
    Anonymous,
    /// The token has expired, was revoked, or never existed.
    InvalidToken,
    /// The caller lacks a right.
    Forbidden,
    /// There is no such user.
    NoUser,
    /// There is a user of this name already.
    UserExists,
    /// There is no such role.
    NoRole,
    /// There is a role of this name already.
    RoleExists,
    /// The name of a new role is empty.
    EmptyRole,
    /// Users cannot be enabled without the user `root`.
    NoRootUser,
    /// Users cannot be enabled unless the user `root` has the role `root`.
    NoRootRole,
    /// The user does not have the role.
    RoleNotGranted,
    /// The role has no permission for exactly these keys.
    PermissionNotGranted,
    /// The change is invalid: it would lock the user `root` out, or it grants a permission with an empty first key or
    /// an empty key range.
    Unfit,
    /// The user or the password of a login is wrong.
    WrongPassword,
    /// The user has no password, and is identified only by a certificate.
    NoPassword,
    /// Logging in is not possible, because users are not enabled.
    NotEnabled,
}

impl fmt::Display for Denial {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Anonymous => "the store has users, and none was named",
            Self::InvalidToken => "the token is not valid",
            Self::Forbidden => "the user lacks the right",
            Self::NoUser => "there is no such user",
            Self::UserExists => "there is a user of this name already",
            Self::NoRole => "there is no such role",
            Self::RoleExists => "there is a role of this name already",
            Self::EmptyRole => "a role needs a name",
            Self::NoRootUser => "there is no user root",
            Self::NoRootRole => "the user root lacks the role root",
            Self::RoleNotGranted => "the user does not have the role",
            Self::PermissionNotGranted => "the role does not have the permission",
            Self::Unfit => "that would lock root out, or names no key",
            Self::WrongPassword => "the user or the password is wrong",
            Self::NoPassword => "the user has no password",
            Self::NotEnabled => "users are not enabled",
        })
    }
}

/// The kind of access that a permission allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Access {
    /// Allows range queries, comparisons, reading previous values, and watches.
    Read,
    /// Allows puts, deletions, and the use of the leases to which the keys are attached.
    Write,
    /// Allows both reading and writing.
    ReadWrite,
}

/// A right to access a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Permission {
    /// The kind of access that is allowed.
    pub access: Access,
    /// The first key of the range.
    pub key: Vec<u8>,
    /// The exclusive end of the range, with the special values of [`Keys::of_range`].
    pub range_end: Vec<u8>,
}

impl Permission {
    /// Creates a permission for the keys from `key` up to, but excluding, `range_end`. An empty `range_end` means `key`
    /// alone, and a single zero byte means `key` and all later keys.
    #[must_use]
    pub const fn new(access: Access, key: Vec<u8>, range_end: Vec<u8>) -> Self {
        Self {
            access,
            key,
            range_end,
        }
    }

    pub(super) fn keys(&self) -> Keys<'_> {
        Keys::of_range(&self.key, &self.range_end)
    }
}

/// An administrative change, which needs the rights of the role `root`. Send it with [`As`]. Returns the revision of
/// the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Manage<'a> {
    /// Enables users, so that the rights of callers are checked.
    Enable,
    /// Disables users, and revokes all tokens.
    Disable,
    /// Adds a user with this name and this bcrypt hash of a password. A user without a hash is identified only by a
    /// certificate.
    AddUser(&'a str, Option<&'a [u8]>),
    /// Deletes a user, and revokes the user's tokens.
    DeleteUser(&'a str),
    /// Replaces the password hash of a user, and revokes the user's tokens. A user without a password does not get one.
    SetPassword(&'a str, &'a [u8]),
    /// Grants a role to a user. The fields are the user and the role.
    GrantRole(&'a str, &'a str),
    /// Revokes a role from a user. The fields are the user and the role.
    RevokeRole(&'a str, &'a str),
    /// Adds a role without permissions.
    AddRole(&'a str),
    /// Deletes a role, and revokes it from all its users.
    DeleteRole(&'a str),
    /// Gives a role a permission.
    GrantPermission(&'a str, Permission),
    /// Revokes the permissions of a role that have exactly this range. The fields are the role, the first key and the
    /// end of the range.
    RevokePermission(&'a str, &'a [u8], &'a [u8]),
    /// Clears the alarm that reports a full store. The next write that does not fit raises the alarm again.
    Disarm,
}

/// Asks for the prefix of a user's bcrypt hash, which contains the cost and the salt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Salt<'a>(pub &'a str);

/// Logs a user in: makes a token valid if the password hash is correct. Returns the revision of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Login<'a>(
    /// The user.
    pub &'a str,
    /// The hash of the password that was given, made with the user's [`Salt`].
    pub &'a [u8],
    /// The hash of the new token. The sender generates the token, because a machine's random numbers are not secret.
    pub TokenHash,
);

/// Reports that these tokens were used, which restarts their expiry timers. Each then expires after a little over five
/// minutes without use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct KeepTokens(pub Vec<TokenHash>);

/// Reports that these tokens were used, like [`KeepTokens`], but lets them expire after the given number of seconds
/// without use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct KeepTokensFor(pub u32, pub Vec<TokenHash>);

/// Returns the hash of a user's password, for exporting an etcd snapshot. Send it with [`As`]. It is a command and not
/// a query, because a client with read-only access may send any query, and must not see password hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct PasswordOf<'a>(pub &'a str);

/// Asks whether a caller has a right. Send it with [`As`]. The query is refused if the caller lacks the right.
/// Otherwise the answer is the caller's user name. There is no name if users are not enabled, or if the caller is
/// `Owner`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Authorize<'a> {
    /// The right to do anything that needs only an authenticated caller.
    Any,
    /// The rights of the role `root`.
    Root,
    /// The right to read these keys.
    Read(#[serde(borrow)] Keys<'a>),
}

/// Asks for the names of users or roles, in ascending order. Send it with [`As`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Names<'a> {
    /// A page of the users after this name. An empty answer means that there are no more.
    UsersAfter(&'a str),
    /// A page of the roles after this name. An empty answer means that there are no more.
    RolesAfter(&'a str),
    /// All roles of a user.
    RolesOf(&'a str),
}

/// Asks for the permissions of a role, in the order of their keys. Send it with [`As`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Permissions<'a>(pub &'a str);
