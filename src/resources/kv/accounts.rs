//! Stores the users and roles of a `kv` store, and applies changes to them. A change is validated in the same order as
//! in etcd, so that clients get the same errors.

use super::auth::{Denial, Manage, Permission};
use super::bounds::{ACCOUNT_BYTES_MAX, HASH_BYTES_MAX, NAME_BYTES_MAX};
use super::commands::Refused;
use super::tokens::Tokens;
use alloc::string::String;
use alloc::vec::Vec;
use margay_machine::shared;
use serde::{Deserialize, Serialize};

/// The name of both the root user and the root role. The user must exist while authentication is enabled. The role may
/// do everything.
pub(super) const ROOT: &str = "root";

/// The bytes that each item adds to the size of a list, besides its own length. A user's list of roles and a role's
/// list of permissions are each limited to about `ACCOUNT_BYTES_MAX`.
const ITEM_OVERHEAD_BYTES: usize = 16;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct User {
    /// The bcrypt hash of the password. `None` if the user has no password, and is identified only by a certificate.
    pub(super) hash: Option<Vec<u8>>,
    /// The names of the user's roles, in ascending order.
    pub(super) roles: Vec<String>,
}

impl User {
    pub(super) fn has_role(&self, role: &str) -> bool {
        self.roles.iter().any(|it| it == role)
    }
}

/// The authentication state of a store: its users, its roles and the tokens of logged-in users.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Accounts {
    /// Whether authentication is enabled, so that the rights of callers are checked.
    pub(super) is_enabled: bool,
    /// The number of changes to users and roles. As in etcd, disabling authentication counts as a change, but enabling
    /// it does not.
    pub(super) changes: u64,
    pub(super) users: shared::Map<String, User>,
    /// The permissions of each role. They are sorted by the start of their key range.
    pub(super) roles: shared::Map<String, Vec<Permission>>,
    pub(super) tokens: Tokens,
}

impl Accounts {
    /// Returns a counter that increases with each change to users or roles, and each time authentication is switched on
    /// or off. If two calls return the same value, no user has lost a right in between.
    pub(super) fn rights_epoch(&self) -> u64 {
        self.changes
            .saturating_mul(2)
            .saturating_add(self.is_enabled.into())
    }

    pub(super) fn user(&self, name: &str) -> Result<&User, Denial> {
        self.users.get(name).ok_or(Denial::NoUser)
    }

    /// Applies a change to users or roles. The caller must have checked the right to make the change. `Manage::Disarm`
    /// does not concern accounts, and is ignored here.
    pub(super) fn manage(&mut self, change: &Manage<'_>) -> Result<(), Refused> {
        match *change {
            Manage::DeleteUser(ROOT)
            | Manage::DeleteRole(ROOT)
            | Manage::RevokeRole(ROOT, ROOT)
                if self.is_enabled =>
            {
                return Err(Denial::Unfit.into());
            }
            Manage::Enable => return Ok(self.enable()?),
            Manage::Disable if self.is_enabled => {
                (self.is_enabled, self.tokens) = (false, Tokens::default())
            }
            Manage::Disable | Manage::Disarm => return Ok(()),
            Manage::AddUser(name, hash) => self.add_user(name, hash)?,
            Manage::DeleteUser(name) => {
                self.users.take(name).ok_or(Denial::NoUser)?;
                self.tokens.revoke_all_of(name);
            }
            Manage::SetPassword(name, hash) => {
                let user = self.users.get_mut(name).ok_or(Denial::NoUser)?;
                require(hash.len() <= HASH_BYTES_MAX, Refused::TooLarge)?;
                user.hash = user.hash.as_ref().map(|_| hash.to_vec());
                self.tokens.revoke_all_of(name);
            }
            Manage::GrantRole(user, role) if self.user(user)?.has_role(role) => return Ok(()),
            Manage::GrantRole(user, role) => self.grant_role(user, role)?,
            Manage::RevokeRole(user, role) => {
                require(self.user(user)?.has_role(role), Denial::RoleNotGranted)?;
                self.revoke_role(user, role);
            }
            Manage::AddRole(name) => {
                require(!name.is_empty(), Denial::EmptyRole)?;
                require(!self.roles.contains_key(name), Denial::RoleExists)?;
                require(name.len() <= NAME_BYTES_MAX, Refused::TooLarge)?;
                self.roles.insert(name.into(), Vec::new());
            }
            Manage::DeleteRole(role) => {
                self.roles.take(role).ok_or(Denial::NoRole)?;
                let holders = self.users.iter().filter(|(_, user)| user.has_role(role));
                for user in holders.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
                    self.revoke_role(&user, role);
                }
            }
            Manage::GrantPermission(role, ref permission) => {
                self.grant_permission(role, permission)?
            }
            Manage::RevokePermission(role, key, range_end) => {
                let permissions = self.roles.get_mut(role).ok_or(Denial::NoRole)?;
                let revoked =
                    permissions.extract_if(.., |it| it.key == key && it.range_end == range_end);
                require(revoked.count() > 0, Denial::PermissionNotGranted)?;
            }
        }
        self.changes = self.changes.saturating_add(1);
        Ok(())
    }

    fn enable(&mut self) -> Result<(), Denial> {
        let root = self.users.get(ROOT).ok_or(Denial::NoRootUser)?;
        root.has_role(ROOT)
            .then(|| self.is_enabled = true)
            .ok_or(Denial::NoRootRole)
    }

    fn add_user(&mut self, name: &str, hash: Option<&[u8]>) -> Result<(), Refused> {
        require(!name.is_empty(), Denial::Anonymous)?;
        require(!self.users.contains_key(name), Denial::UserExists)?;
        let fits = name.len() <= NAME_BYTES_MAX && hash.is_none_or(|it| it.len() <= HASH_BYTES_MAX);
        require(fits, Refused::TooLarge)?;
        let (hash, roles) = (hash.map(<[u8]>::to_vec), Vec::new());
        self.users.insert(name.into(), User { hash, roles });
        Ok(())
    }

    fn grant_role(&mut self, user: &str, role: &str) -> Result<(), Refused> {
        require(
            role == ROOT || self.roles.contains_key(role),
            Denial::NoRole,
        )?;
        let roles = &mut self.users.get_mut(user).ok_or(Denial::NoUser)?.roles;
        let bytes: usize = roles.iter().map(|it| it.len() + ITEM_OVERHEAD_BYTES).sum();
        require(bytes + role.len() <= ACCOUNT_BYTES_MAX, Refused::TooLarge)?;
        roles.insert(roles.partition_point(|it| it.as_str() < role), role.into());
        Ok(())
    }

    fn revoke_role(&mut self, user: &str, role: &str) {
        if let Some(user) = self.users.get_mut(user) {
            user.roles.retain(|it| it != role);
        }
    }

    fn grant_permission(&mut self, role: &str, new: &Permission) -> Result<(), Refused> {
        require(
            !new.key.is_empty() && new.keys().contains(&new.key),
            Denial::Unfit,
        )?;
        let permissions = self.roles.get_mut(role).ok_or(Denial::NoRole)?;
        // If the role has a permission for the same range, overwrite its access. This differs from etcd when several
        // permissions begin at the same key: etcd may then add a duplicate, and the wider access stays in effect.
        if let Some(existing) = permissions.iter_mut().find(|it| it.keys() == new.keys()) {
            existing.access = new.access;
            return Ok(());
        }
        let bytes = permissions
            .iter()
            .chain([new])
            .map(|it| it.key.len() + it.range_end.len() + ITEM_OVERHEAD_BYTES);
        require(bytes.sum::<usize>() <= ACCOUNT_BYTES_MAX, Refused::TooLarge)?;
        permissions.insert(
            permissions.partition_point(|it| it.key <= new.key),
            new.clone(),
        );
        Ok(())
    }
}

/// Returns the error `otherwise` unless `condition` holds.
pub(super) fn require(condition: bool, otherwise: impl Into<Refused>) -> Result<(), Refused> {
    if condition {
        Ok(())
    } else {
        Err(otherwise.into())
    }
}
