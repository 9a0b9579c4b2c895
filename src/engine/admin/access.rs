//! Stores the cluster's grants in `System`, the state machine of group 0 (the metadata group).
//!
//! A *grant* gives a principal a role in some keyspaces. A *principal* is the name in a TLS certificate. The grants are
//! enforced in `shard::control::access`.

use super::system::System;
use margay_machine::{Answer, Apply, Commit, Context, View, shared};
use margay_wire::admin::access::{
    AccessChange, AccessChanged, AccessRead, AccessRefusal, AccessRevision, AccessTable,
    GRANTS_MAX, Grant, Role,
};
use serde::{Deserialize, Serialize};

/// The cluster's grants. The key of `roles` is a principal and a keyspace pattern, such as `orders` or `orders*`.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Grants {
    /// The index and the time of the entry that last changed the grants.
    revision: AccessRevision,
    roles: shared::Map<(String, String), Role>,
}

impl Grants {
    /// Grants, changes or revokes a role. If that changes anything, `revision` becomes the current revision. Returns
    /// the previous role and the current revision.
    fn change(&mut self, change: AccessChange, revision: AccessRevision) -> AccessChanged {
        if !change.is_valid() {
            return Err(AccessRefusal::BadName);
        }
        let key = (change.principal, change.keyspaces);
        let old_role = self.roles.get(&key).copied();
        match change.role {
            same if same == old_role => return Ok((old_role, self.revision)),
            Some(_) if old_role.is_none() && self.roles.len() >= GRANTS_MAX => {
                return Err(AccessRefusal::Full);
            }
            Some(role) => self.roles.insert(key, role),
            None => _ = self.roles.remove(&key),
        }
        self.revision = revision;
        Ok((old_role, revision))
    }

    fn table(&self) -> AccessTable {
        let mut table = AccessTable::default();
        table.revision = self.revision;
        for ((principal, keyspaces), role) in self.roles.iter() {
            let grant = Grant::new(principal.clone(), keyspaces.clone(), *role);
            table.grants.push(grant);
        }
        table
    }
}

impl Apply<AccessChange> for System {
    type Output = AccessChanged;
    const SINCE: u32 = 10;

    fn apply(&mut self, commit: Commit<AccessChange>, _: &mut Context<Self>) -> AccessChanged {
        self.grants
            .change(commit.command, (commit.index, commit.time))
    }
}

impl Answer<AccessRead> for System {
    type Output<'a> = Option<AccessTable>;

    /// Returns all grants, or `None` if the requester already has the current revision.
    fn answer(&self, query: AccessRead, _: &View) -> Option<AccessTable> {
        (query.known != Some(self.grants.revision)).then(|| self.grants.table())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_wire::admin::access::{AccessListRequest, GRANT_NAME_BYTES_MAX};
    use margay_wire::admin::write_answer;

    #[test]
    fn the_table_of_grants_is_bounded_and_fits_in_a_frame() {
        let mut grants = Grants::default();
        let mut change = |number: usize, role| {
            let name = format!("{number:GRANT_NAME_BYTES_MAX$}");
            let change = AccessChange::new(name.clone(), name, role);
            grants.change(change, Default::default()).map(|it| it.0)
        };
        for number in 0..GRANTS_MAX {
            assert_eq!(change(number, Some(Role::Read)), Ok(None));
        }
        assert_eq!(
            change(GRANTS_MAX, Some(Role::Read)),
            Err(AccessRefusal::Full)
        );
        assert_eq!(change(0, Some(Role::Write)), Ok(Some(Role::Read)));
        assert_eq!(change(0, None), Ok(Some(Role::Write)));
        assert_eq!(change(GRANTS_MAX, Some(Role::Read)), Ok(None));
        let (mut frame, table) = (Vec::new(), grants.table());
        write_answer::<AccessListRequest>(&mut frame, 1, Default::default(), &table).unwrap();
    }

    #[test]
    fn misplaced_wildcards_empty_names_and_newlines_are_refused() {
        for (principal, keyspaces) in [
            ("a", "*b"),
            ("a", "b**"),
            ("", "b"),
            ("a", ""),
            ("a\n", "b"),
        ] {
            let change = AccessChange::new(principal.into(), keyspaces.into(), Some(Role::Read));
            let changed = Grants::default().change(change, Default::default());
            assert_eq!(changed, Err(AccessRefusal::BadName));
        }
    }
}
