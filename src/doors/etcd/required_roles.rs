//! Defines which Margay role a client needs for each etcd call. In ascending order, the roles are `Backup`, `Read`,
//! `Write` and `Admin`.
//!
//! These checks apply only if the etcd proxy has `Settings::roles`. They are independent of etcd's own users and roles.

use super::failure::{DENIED, Result};
use super::metrics::Method;
use super::protocol::messages::TxnRequest;
use crate::roles::Principal;
use margay_wire::admin::access::Role;

/// Fails unless the principal (the name in the client's certificate) has the role that `method` needs, or a higher one.
/// The methods that require `Backup` are thus open to every role.
///
/// A method that is not listed needs `Write`, even if it only reads, as `UserList` does. `Txn` needs only `Read` here,
/// and `require_role_for_txn` checks its writes.
pub(super) fn require_role(principal: &Principal, method: Method, keyspace: &str) -> Result<()> {
    let role = match method.name {
        // A snapshot contains the password hashes, so `Read` must not be enough. A principal with an explicit grant of
        // `Backup` may take one. Any other principal reaches the last arm, and needs `Write`.
        "Snapshot" if principal.has_backup_role() => Role::Backup,
        "Check" | "MemberList" | "Status" | "Alarm" | "Authenticate" | "AuthStatus" => Role::Backup,
        "Range" | "RangeStream" | "Txn" | "Watch" | "LeaseTimeToLive" | "LeaseLeases"
        | "Leader" | "Observe" => Role::Read,
        "MoveLeader" => Role::Admin,
        _ => Role::Write,
    };
    principal.require_role(role, keyspace).map_err(|_| DENIED)
}

/// Fails if the transaction writes in any branch and the principal lacks the role `Write`.
pub(super) fn require_role_for_txn(
    principal: &Principal,
    txn: &TxnRequest,
    keyspace: &str,
) -> Result<()> {
    match has_writes(txn) {
        true => principal
            .require_role(Role::Write, keyspace)
            .map_err(|_| DENIED),
        false => Ok(()),
    }
}

fn has_writes(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|it| {
        it.request_put.is_some()
            || it.request_delete_range.is_some()
            || it.request_txn.as_deref().is_some_and(has_writes)
    })
}
