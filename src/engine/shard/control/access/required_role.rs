//! Determines which role a principal (the name in a TLS certificate) needs for each request. An operator request that
//! is not listed here needs the role `admin` in all keyspaces.

use crate::shard::parts::requests::requester_kind::DecodedRequest;
use crate::shard::parts::{ConnectionId, Environment};
use crate::shard::replica::{Groups, ShardContext};
use margay_machine::CommandView;
use margay_types::GroupId;
use margay_wire::admin::access::{ALL_KEYSPACES, AccessTable, Role};
use margay_wire::admin::{OperatorRequest, Order};
use margay_wire::client::ClientRequest;
use margay_wire::refusal::Refusal;
use std::fmt;

/// The permission that a request requires of its principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequiredRole<'a> {
    /// A valid certificate, but no role. This suffices for keep-alives, for requests that discover the cluster, and for
    /// requests that will be refused anyway.
    Certificate,
    /// Any role in any keyspace.
    AnyRole,
    /// At least the given role in the named keyspace.
    InKeyspace(&'a str, Role),
    /// The role `backup` or `admin` in all keyspaces.
    Backup,
    /// The role `admin` in all keyspaces.
    ClusterAdmin,
}

impl RequiredRole<'_> {
    pub(super) fn is_met(self, table: &AccessTable, principal: &str) -> bool {
        let mut grants = table.of(principal);
        match self {
            Self::Certificate => true,
            Self::AnyRole => grants.next().is_some(),
            Self::InKeyspace(keyspace, role) => table.role_in(principal, keyspace) >= Some(role),
            Self::Backup => grants.any(|it| {
                matches!(it.role, Role::Backup | Role::Admin) && it.keyspaces == ALL_KEYSPACES
            }),
            Self::ClusterAdmin => {
                grants.any(|it| it.role == Role::Admin && it.keyspaces == ALL_KEYSPACES)
            }
        }
    }
}

impl fmt::Display for RequiredRole<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Certificate => formatter.write_str("a certificate"),
            Self::AnyRole => formatter.write_str("some role, and has none"),
            Self::InKeyspace(keyspace, role) => write!(formatter, "the role {role} on {keyspace}"),
            Self::Backup => write!(formatter, "the role backup on {ALL_KEYSPACES}"),
            Self::ClusterAdmin => write!(formatter, "the role admin on {ALL_KEYSPACES}"),
        }
    }
}

/// Returns the permission that a request requires.
///
/// # Errors
/// Fails if an operator's request needs a role in a group's keyspace, but this shard has no replica of that group. The
/// shard then does not know the keyspace, and the requester must try another node.
pub(super) fn required_role<'a, S: Environment>(
    groups: &'a Groups,
    context: &ShardContext<S>,
    connection: ConnectionId,
    decoded: &'a DecodedRequest<'_>,
) -> Result<RequiredRole<'a>, Refusal> {
    match decoded {
        DecodedRequest::Client(request) => {
            Ok(role_for_client(groups, context, connection, request))
        }
        DecodedRequest::Operator(request) => role_for_operator(groups, context, request),
        DecodedRequest::Malformed => Ok(RequiredRole::Certificate),
    }
}

/// Returns the permission that a client needs for `group`: `role` in the group's keyspace. A request for group 0 (the
/// metadata group), or for a group that is not on this shard, needs no role, because its handler refuses it.
fn role_in_group(groups: &Groups, group: GroupId, role: Role) -> RequiredRole<'_> {
    let keyspace = keyspace_of(groups, group);
    keyspace.map_or(RequiredRole::Certificate, |it| {
        RequiredRole::InKeyspace(it, role)
    })
}

fn keyspace_of(groups: &Groups, group: GroupId) -> Option<&str> {
    let group = groups.get(&group).filter(|_| group != GroupId::SYSTEM);
    Some(group?.identity.description().keyspace())
}

/// Returns the permission that a client's request requires. Commands need the role `write`, and the other requests for
/// a group need `read`. As an exception, a state machine can allow certain operations to readers: in a session, such a
/// command needs only `read`. A `LooseCommand` has no session, and always needs `write`.
///
/// A keep-alive names no group, so it needs no role. That is safe because a connection only has sessions in keyspaces
/// that its principal may read.
fn role_for_client<'a, S: Environment>(
    groups: &'a Groups,
    context: &ShardContext<S>,
    connection: ConnectionId,
    request: &ClientRequest<'_>,
) -> RequiredRole<'a> {
    let attachments = &context.attachments;
    let attached = || attachments.find(connection, request.attachment()?.0);
    let Some(group) = request.group().or_else(|| Some(attached()?.group)) else {
        return RequiredRole::Certificate;
    };
    let role = if let ClientRequest::Command(command) = request {
        let host = groups.get(&group).map(|it| &it.machine.host);
        let command_and_host = CommandView::decode(command.payload).ok().zip(host);
        match command_and_host.is_some_and(|(it, host)| host.is_for_readers(it.operation)) {
            true => Role::Read,
            false => Role::Write,
        }
    } else if matches!(request, ClientRequest::LooseCommand(_)) {
        Role::Write
    } else {
        Role::Read
    };
    role_in_group(groups, group, role)
}

/// Returns the permission that an operator's request requires. Some requests can either read or change something. They
/// need a lesser role if the field with the change (such as `raise` or `put`) is `None`.
fn role_for_operator<'a, S: Environment>(
    groups: &'a Groups,
    context: &ShardContext<S>,
    request: &'a OperatorRequest,
) -> Result<RequiredRole<'a>, Refusal> {
    use OperatorRequest as Operation;
    let (group, admin) = (request.group(), |name| {
        RequiredRole::InKeyspace(name, Role::Admin)
    });
    #[expect(clippy::wildcard_enum_match_arm, reason = "all others need the most")]
    Ok(match request {
        Operation::Map(_) | Operation::NodeInfo(_) => RequiredRole::Certificate,
        Operation::Status(_)
        | Operation::Security(_)
        | Operation::Timing(_)
        | Operation::Io(_)
        | Operation::Background(_)
        | Operation::Load(_)
        | Operation::Tuning(_)
        | Operation::Services(_)
        | Operation::Logs(_)
        | Operation::Quorums(_)
        | Operation::Usage(_)
        | Operation::Types(_)
        | Operation::Kept(_)
        | Operation::Chain(_)
        | Operation::KnownNodes(_)
        | Operation::ChangeList(_)
        | Operation::Callers(_)
        | Operation::BackupTimes(_)
        | Operation::KeyspaceList(_) => RequiredRole::AnyRole,
        Operation::BackupStep(_)
        | Operation::HoldStep(_)
        | Operation::BackupFinished(_)
        | Operation::AccessList(_) => RequiredRole::Backup,
        Operation::ServiceState(it) if it.member_of().is_none() => RequiredRole::AnyRole,
        Operation::Upgrade(it) if it.raise.is_none() => RequiredRole::AnyRole,
        Operation::Settings(it) if it.put.is_none() => RequiredRole::AnyRole,
        Operation::KeyspaceDetails(it) => RequiredRole::InKeyspace(&it.name, Role::Read),
        Operation::KeyspaceCreate(it) => admin(&it.name),
        Operation::KeyspaceCreateSpread(it) => admin(&it.request.name),
        Operation::KeyspaceDelete(it) => admin(&it.name),
        Operation::ChangeOrder(it) if let Order::Alter { keyspace, .. } = &it.order => {
            admin(keyspace)
        }
        Operation::Options(it) if it.change.is_none() && group != GroupId::SYSTEM => {
            let no_replica = || context.inventory.refusal_of(group);
            RequiredRole::InKeyspace(
                keyspace_of(groups, group).ok_or_else(no_replica)?,
                Role::Read,
            )
        }
        Operation::Options(_)
        | Operation::SessionList(_)
        | Operation::SessionExpire(_)
        | Operation::GroupTransfer(_)
        | Operation::GroupSeal(_)
        | Operation::GroupSkip(_)
            if group != GroupId::SYSTEM =>
        {
            let no_replica = || context.inventory.refusal_of(group);
            admin(keyspace_of(groups, group).ok_or_else(no_replica)?)
        }
        _ => RequiredRole::ClusterAdmin,
    })
}
