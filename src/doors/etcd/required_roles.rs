//! Defines which Margay role each etcd call needs. This applies only if the proxy checks the cluster roles of its
//! callers (`--caller-roles`), and is independent of etcd's own users and roles.

use super::failure::{DENIED, Result};
use super::metrics::Method;
use super::protocol::messages::TxnRequest;
use crate::roles::Principal;
use margay_wire::admin::access::Role;

/// Fails unless the principal (the name in the caller's certificate) has the role that `method` needs.
///
/// `Role::Backup` is the lowest role, so requiring it admits a principal with any role. A method that is not listed
/// needs `write`, because a direct client of the cluster could do the same with that role.
pub(super) fn require_role(principal: &Principal, method: Method, keyspace: &str) -> Result<()> {
    let role = match method.name {
        // A snapshot contains the password hashes, so the role `read` is not enough. It needs a grant of `backup`
        // itself, or at least `write`.
        "Snapshot" if principal.has_backup_role() => Role::Backup,
        "Check" | "MemberList" | "Status" | "Alarm" | "Authenticate" | "AuthStatus" => Role::Backup,
        "Range" | "RangeStream" | "Txn" | "Watch" | "LeaseTimeToLive" | "LeaseLeases"
        | "Leader" | "Observe" => Role::Read,
        "MoveLeader" => Role::Admin,
        _ => Role::Write,
    };
    principal.require_role(role, keyspace).map_err(|_| DENIED)
}

/// Fails if the transaction writes in any branch and the principal lacks the role `write`.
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
