//! Checks whether a caller may read or write keys of a `kv` store. A user has the union of the permissions of all the
//! user's roles, so adjacent or overlapping permissions can together cover a requested range.

use super::accounts::{Accounts, ROOT, User};
use super::auth::{Access, Caller, Denial, Permission};
use super::commands::{Step, Transaction};
use super::keys::Keys;
use super::leases::LeaseTable;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cell::OnceCell;

/// The rights of an identified caller.
#[derive(Clone, Copy)]
pub(super) struct Rights<'a> {
    accounts: &'a Accounts,
    /// The caller's user name. `None` if the caller is unrestricted: it is `Caller::Owner`, or the store's user
    /// accounts are disabled.
    name: Option<&'a str>,
    /// The caller's account. `None` if `name` is `None`, or if no account has that name.
    user: Option<&'a User>,
    is_root: bool,
}

impl<'a> Rights<'a> {
    /// Looks up the rights of `caller`. While user accounts are enabled, fails for an anonymous caller or an invalid
    /// token.
    pub(super) fn of(accounts: &'a Accounts, caller: Caller<'a>) -> Result<Self, Denial> {
        let name = match caller {
            _ if !accounts.is_enabled => None,
            Caller::Owner => None,
            Caller::Anonymous => return Err(Denial::Anonymous),
            Caller::Token(token) => Some(
                accounts
                    .tokens
                    .user_of(&token)
                    .ok_or(Denial::InvalidToken)?,
            ),
            Caller::User(name) => Some(name),
        };
        let user = name.and_then(|it| accounts.users.get(it));
        let is_root = name.is_none() || user.is_some_and(|it| it.has_role(ROOT));
        Ok(Self {
            accounts,
            name,
            user,
            is_root,
        })
    }

    pub(super) const fn name(self) -> Option<&'a str> {
        self.name
    }

    pub(super) fn has_role(self, role: &str) -> bool {
        self.user.is_some_and(|it| it.has_role(role))
    }

    pub(super) const fn require_root(self) -> Result<(), Denial> {
        match self.user {
            _ if self.is_root => Ok(()),
            Some(_) => Err(Denial::Forbidden),
            None => Err(Denial::NoUser),
        }
    }

    pub(super) fn require(self, access: Access, keys: Keys<'_>) -> Result<(), Denial> {
        AllowedKeys::new(self, access).require(keys)
    }

    /// Checks that the caller has `access` to every key that is attached to the lease `id`.
    pub(super) fn require_lease(
        self,
        access: Access,
        leases: &LeaseTable,
        id: i64,
    ) -> Result<(), Denial> {
        AllowedKeys::new(self, access).require_lease(leases, id)
    }

    /// Checks that the caller has the rights for all steps of a transaction, including the branches that are not taken.
    /// A put that names a lease also needs write access to the keys of that lease.
    pub(super) fn require_transaction(
        self,
        transaction: &Transaction<'_>,
        leases: &LeaseTable,
    ) -> Result<(), Denial> {
        if self.is_root {
            return Ok(());
        }
        let [read, write] = [Access::Read, Access::Write].map(|it| AllowedKeys::new(self, it));
        let mut checked_leases = BTreeSet::new();
        transaction
            .reads
            .iter()
            .try_for_each(|keys| read.require(*keys))?;
        transaction
            .txn
            .steps
            .iter()
            .try_for_each(|step| match step {
                Step::Put(put) => {
                    write.require(Keys::One(put.key))?;
                    let lease = put
                        .lease
                        .filter(|it| *it != 0 && checked_leases.insert(*it));
                    lease.map_or(Ok(()), |id| write.require_lease(leases, id))
                }
                Step::Delete(keys) => write.require(*keys),
                Step::If { compares, .. } => {
                    compares.iter().try_for_each(|it| read.require(it.keys))
                }
                Step::Read(_) => Ok(()),
            })
    }

    /// Returns one list of permissions for each role of the caller. Each list is sorted by the permissions' first keys.
    fn roles(self) -> impl Iterator<Item = &'a Vec<Permission>> {
        let roles = self.user.into_iter().flat_map(|it| &it.roles);
        roles.filter_map(move |role| self.accounts.roles.get(role.as_str()))
    }
}

/// A range of keys: its first key, and its exclusive end, or `None` if it is unbounded.
type Span<'a> = (&'a [u8], Option<Vec<u8>>);

/// The keys to which a caller has one kind of access. One request may check thousands of keys against thousands of
/// permissions, so the permissions are merged into sorted spans when needed.
struct AllowedKeys<'a> {
    rights: Rights<'a>,
    access: Access,
    /// The union of the permissions, as sorted spans with gaps between them. It is computed lazily, because most
    /// requests do not need it.
    spans: OnceCell<Vec<Span<'a>>>,
}

impl<'a> AllowedKeys<'a> {
    const fn new(rights: Rights<'a>, access: Access) -> Self {
        Self {
            rights,
            access,
            spans: OnceCell::new(),
        }
    }

    fn require(&self, keys: Keys<'_>) -> Result<(), Denial> {
        if self.rights.is_root || (self.spans.get().is_none() && self.is_covered_by_nearest(keys)) {
            return Ok(());
        }
        let span_end = self.span_end(keys.start())?;
        let covers_keys =
            span_end.is_none_or(|span_end| keys.end().is_some_and(|end| *end <= *span_end));
        covers_keys.ok_or(Denial::Forbidden)
    }

    /// Checks that every key attached to the lease `id` is allowed. Once a key is found in a span, the lease's other
    /// keys in that span are skipped.
    fn require_lease(&self, leases: &LeaseTable, id: i64) -> Result<(), Denial> {
        let mut from = (!self.rights.is_root).then_some(&[][..]);
        while let Some(key) = from.and_then(|from| leases.keys(id, from).next()) {
            from = self.span_end(key.borrow())?;
        }
        Ok(())
    }

    /// A fast path that avoids computing `spans`. It tries one permission of each role: the last one that begins at or
    /// before the start of `keys`. Returns whether one of these grants access to all of `keys`. If not, other
    /// permissions may still grant it.
    fn is_covered_by_nearest(&self, keys: Keys<'_>) -> bool {
        let covers_keys = |it: &Permission| match (it.keys(), keys) {
            (permitted, Keys::One(key)) => permitted.contains(key),
            (Keys::Between(_, permitted_end), Keys::Between(start, end)) => {
                start < permitted_end && end <= permitted_end
            }
            _ => false,
        };
        let nearest = |permissions: &'a Vec<Permission>| {
            permissions[..permissions.partition_point(|it| *it.key <= *keys.start())].last()
        };
        self.rights
            .roles()
            .filter_map(nearest)
            .any(|it| self.is_granted_by(it) && covers_keys(it))
    }

    /// Returns the exclusive end of the span that contains `key`, or `None` if that span is unbounded. Fails if no span
    /// contains the key.
    fn span_end(&self, key: &[u8]) -> Result<Option<&[u8]>, Denial> {
        let spans = self.spans.get_or_init(|| self.merge_permissions());
        let candidate = spans[..spans.partition_point(|it| it.0 <= key)].last();
        let end = candidate.map(|it| it.1.as_deref());
        end.filter(|end| end.is_none_or(|end| key < end))
            .ok_or(Denial::Forbidden)
    }

    /// Computes `spans`: sorts the permissions that grant the access, and joins those that overlap or are adjacent.
    fn merge_permissions(&self) -> Vec<Span<'a>> {
        let granting = self
            .rights
            .roles()
            .flatten()
            .filter(|it| self.is_granted_by(it));
        let mut spans: Vec<Span<'a>> = granting.map(|it| (&*it.key, it.keys().end())).collect();
        spans.sort_by_key(|it| it.0);
        spans.dedup_by(|next, (_, end)| {
            let touches = end.as_deref().is_none_or(|end| next.0 <= end);
            if touches {
                *end = end
                    .take()
                    .zip(next.1.take())
                    .map(|(one, other)| one.max(other));
            }
            touches
        });
        spans
    }

    fn is_granted_by(&self, permission: &Permission) -> bool {
        permission.access == self.access || permission.access == Access::ReadWrite
    }
}
