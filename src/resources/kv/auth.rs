//! The operations about users and roles, and how an operation names its caller. They need version 3 of the machine.

use super::keys::Keys;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// A hash of a token. The token itself is in no log and no backup.
pub type TokenHash = [u8; 16];

/// Who asks. While users are not enabled, anybody may do anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Caller<'a> {
    /// Somebody who has shown nothing. Operations without [`As`] have this caller.
    Anonymous,
    /// The user who has logged in with this token.
    Token(TokenHash),
    /// A user whom the sender knows, as by a certificate.
    User(&'a str),
    /// The sender itself. Whoever the cluster lets into the keyspace is above its users.
    Owner,
}

/// An operation on behalf of a caller, whose rights the machine checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "json", schemars(rename = "{T}As"))]
pub struct As<'a, T>(#[serde(borrow)] pub Caller<'a>, pub T);

/// Why users and roles are against an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Denial {
    /// The caller has shown nothing, or the name of a new user is empty.
    Anonymous,
    /// The token has ended, or never existed.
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
    /// Nor unless that user has the role `root`.
    NoRootRole,
    /// The user does not have the role.
    RoleNotGranted,
    /// The role has no permission for exactly these keys.
    PermissionNotGranted,
    /// The change would lock `root` out, or a permission has no keys.
    Unfit,
    /// The user or the password of a login is wrong.
    WrongPassword,
    /// The user is known only by a certificate.
    NoPassword,
    /// Nobody can log in, since users are not enabled.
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

/// What a permission allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Access {
    /// Ranges, comparisons, previous values and watches.
    Read,
    /// Puts and deletions, and the use of their leases.
    Write,
    /// Both.
    ReadWrite,
}

/// A right to some keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Permission {
    /// What it allows.
    pub access: Access,
    /// Its first key.
    pub key: Vec<u8>,
    /// The key after its last one, as in [`Keys::of_range`].
    pub range_end: Vec<u8>,
}

impl Permission {
    /// The permission for these keys.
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

/// A change that only users with the role `root` may make. Send it with [`As`]. Returns the revision of the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Manage<'a> {
    /// From now on, rights are checked.
    Enable,
    /// Ends that, and all tokens.
    Disable,
    /// A new user, with the bcrypt hash of a password. Without one, only a certificate names the user.
    AddUser(&'a str, Option<&'a [u8]>),
    /// Deletes a user, and ends the user's tokens.
    DeleteUser(&'a str),
    /// Gives a user the hash of another password, and ends the user's tokens.
    SetPassword(&'a str, &'a [u8]),
    /// Gives a user a role.
    GrantRole(&'a str, &'a str),
    /// Takes a role from a user.
    RevokeRole(&'a str, &'a str),
    /// A new role.
    AddRole(&'a str),
    /// Deletes a role, which its users lose.
    DeleteRole(&'a str),
    /// Gives a role a permission.
    GrantPermission(&'a str, Permission),
    /// Takes from a role its permissions with this key and this end.
    RevokePermission(&'a str, &'a [u8], &'a [u8]),
    /// Clears the alarm of a full store, until the next put is refused.
    Disarm,
}

/// Asks for the beginning of a user's bcrypt hash, which has its cost and its salt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Salt<'a>(pub &'a str);

/// Makes a token valid if a password is right. Returns the revision of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Login<'a>(
    /// The user.
    pub &'a str,
    /// The hash of the password that was given, made with the user's [`Salt`].
    pub &'a [u8],
    /// The token. Its sender draws it, since the random numbers of a machine are no secret.
    pub TokenHash,
);

/// These tokens were used. Others end after five minutes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct KeepTokens(pub Vec<TokenHash>);

/// Like [`KeepTokens`], but the tokens may now be idle for this many seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct KeepTokensFor(pub u32, pub Vec<TokenHash>);

/// Returns the hash of a user's password, for a snapshot. Send it with [`As`]. It is a command, so that the right to
/// read a keyspace reveals no hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct PasswordOf<'a>(pub &'a str);

/// Asks whether a caller may do something. Send it with [`As`]. The answer is the caller's name, if one is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Authorize<'a> {
    /// What any user may.
    Any,
    /// What needs the role `root`.
    Root,
    /// Reading these keys.
    Read(#[serde(borrow)] Keys<'a>),
}

/// Asks for names, in ascending order. Send it with [`As`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Names<'a> {
    /// A page of the users after this name. There are no more when the answer has none.
    UsersAfter(&'a str),
    /// The same for roles.
    RolesAfter(&'a str),
    /// All roles of a user.
    RolesOf(&'a str),
}

/// Asks for the permissions of a role, in the order of their keys. Send it with [`As`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Permissions<'a>(pub &'a str);
