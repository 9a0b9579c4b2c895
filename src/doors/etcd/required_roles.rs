//! The role in the cluster that each call needs, at a door that goes by the roles of its callers.

use super::failure::{DENIED, Result};
use super::metrics::Method;
use super::protocol::messages::TxnRequest;
use crate::roles::Principal;
use margay_wire::admin::access::Role;

/// A method that is not named here needs `write`, with which a client of the cluster could do the same.
pub(super) fn require_role(principal: &Principal, method: Method, keyspace: &str) -> Result<()> {
    let role = match method.name {
        // A file has the hashes of the passwords, which no reader gets.
        "Snapshot" if principal.has_backup_role() => Role::Backup,
        "Check" | "MemberList" | "Status" | "Alarm" | "Authenticate" | "AuthStatus" => Role::Backup,
        "Range" | "RangeStream" | "Txn" | "Watch" | "LeaseTimeToLive" | "LeaseLeases"
        | "Leader" | "Observe" => Role::Read,
        "MoveLeader" => Role::Admin,
        _ => Role::Write,
    };
    principal.require_role(role, keyspace).map_err(|_| DENIED)
}

/// A reader may send a transaction that writes in none of its branches.
pub(super) fn require_role_for_txn(
    principal: &Principal,
    txn: &TxnRequest,
    keyspace: &str,
) -> Result<()> {
    match writes(txn) {
        true => principal
            .require_role(Role::Write, keyspace)
            .map_err(|_| DENIED),
        false => Ok(()),
    }
}

fn writes(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|it| {
        it.request_put.is_some()
            || it.request_delete_range.is_some()
            || it.request_txn.as_deref().is_some_and(writes)
    })
}
