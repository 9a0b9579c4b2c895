//! What one caller may do. Permissions add up over all roles, so ranges that touch each other cover their union.

use super::accounts::{Accounts, ROOT, User};
use super::auth::{Access, Caller, Denial, Permission};
use super::commands::Step;
use super::commands::Transaction;
use super::keys::Keys;
use super::leases::LeaseTable;
use alloc::vec::Vec;
use core::borrow::Borrow;

/// The rights of a caller who is known.
#[derive(Clone, Copy)]
pub(super) struct Rights<'a> {
    accounts: &'a Accounts,
    /// `None` if the caller is above all users.
    name: Option<&'a str>,
    /// `None` also if a certificate names nobody who exists.
    user: Option<&'a User>,
    is_root: bool,
}

impl<'a> Rights<'a> {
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
        let is_root = name.is_none() || user.is_some_and(|it| it.has(ROOT));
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
        self.user.is_some_and(|it| it.has(role))
    }

    pub(super) const fn demand_root(self) -> Result<(), Denial> {
        match self.user {
            _ if self.is_root => Ok(()),
            Some(_) => Err(Denial::Forbidden),
            None => Err(Denial::NoUser),
        }
    }

    pub(super) fn demand(self, access: Access, keys: Keys<'_>) -> Result<(), Denial> {
        // Nearly always, one permission has all of them.
        let has_all = |it: &Permission| match (it.keys(), keys) {
            (own, Keys::One(key)) => own.contains(key),
            (Keys::Between(first, last), Keys::Between(start, end)) => {
                first <= start && start < last && end <= last
            }
            _ => false,
        };
        if self.is_root || self.permissions(access).any(has_all) {
            return Ok(());
        }
        let (mut from, end) = (keys.start().to_vec(), keys.end());
        while let Some(next) = self
            .reach(access, &from)?
            .filter(|it| end.as_ref().is_none_or(|end| it < end))
        {
            from = next;
        }
        Ok(())
    }

    /// The right to each key of a lease. It takes a step for each permission, however many keys there are.
    pub(super) fn demand_lease(
        self,
        access: Access,
        leases: &LeaseTable,
        id: i64,
    ) -> Result<(), Denial> {
        let mut from = (!self.is_root).then(Vec::new);
        while let Some(key) = from.and_then(|from| leases.keys(id, &from).next()) {
            from = self.reach(access, key.borrow())?;
        }
        Ok(())
    }

    /// The rights to both branches, whichever is taken.
    pub(super) fn demand_transaction(
        self,
        transaction: &Transaction<'_>,
        leases: &LeaseTable,
    ) -> Result<(), Denial> {
        if self.is_root {
            return Ok(());
        }
        transaction
            .reads
            .iter()
            .try_for_each(|keys| self.demand(Access::Read, *keys))?;
        transaction
            .txn
            .steps
            .iter()
            .try_for_each(|step| match step {
                Step::Put(put) => {
                    self.demand(Access::Write, Keys::One(put.key))?;
                    let lease = put.lease.filter(|it| *it != 0);
                    lease.map_or(Ok(()), |id| self.demand_lease(Access::Write, leases, id))
                }
                Step::Delete(keys) => self.demand(Access::Write, *keys),
                Step::If { compares, .. } => compares
                    .iter()
                    .try_for_each(|it| self.demand(Access::Read, it.keys)),
                Step::Read(_) => Ok(()),
            })
    }

    /// The end of the longest permission that has this key. `None` if it has no end.
    fn reach(self, access: Access, key: &[u8]) -> Result<Option<Vec<u8>>, Denial> {
        let ends = self
            .permissions(access)
            .filter(|it| it.keys().contains(key))
            .map(|it| it.keys().end());
        ends.reduce(|one, other| Some(one?.max(other?)))
            .ok_or(Denial::Forbidden)
    }

    fn permissions(self, access: Access) -> impl Iterator<Item = &'a Permission> {
        let roles = self.user.into_iter().flat_map(|it| &it.roles);
        let all = roles
            .filter_map(move |role| self.accounts.roles.get(role.as_str()))
            .flatten();
        all.filter(move |it| it.access == access || it.access == Access::ReadWrite)
    }
}
