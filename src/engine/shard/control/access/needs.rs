//! The role that each request needs. A request that is not named here needs an administrator of the cluster.

use crate::shard::parts::requests::askers::Asked;
use crate::shard::parts::{ConnectionId, Seams};
use crate::shard::replica::{Groups, ShardContext};
use margay_machine::CommandView;
use margay_types::GroupId;
use margay_wire::admin::access::{ALL_KEYSPACES, AccessTable, Role};
use margay_wire::admin::{OperatorRequest, Order};
use margay_wire::client::ClientRequest;
use margay_wire::refusal::Refusal;
use std::fmt;

/// What a principal must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need<'a> {
    /// Nothing more: the request finds the way, or is refused in any case.
    Certificate,
    /// Any role in any keyspace.
    SomeRole,
    /// This role in this keyspace.
    In(&'a str, Role),
    /// `backup` or `admin` in all keyspaces.
    Backup,
    /// `admin` in all keyspaces.
    Cluster,
}

impl Need<'_> {
    pub(super) fn is_met(self, table: &AccessTable, principal: &str) -> bool {
        let mut grants = table.of(principal);
        match self {
            Self::Certificate => true,
            Self::SomeRole => grants.next().is_some(),
            Self::In(keyspace, role) => table.role_in(principal, keyspace) >= Some(role),
            Self::Backup => grants.any(|it| {
                matches!(it.role, Role::Backup | Role::Admin) && it.keyspaces == ALL_KEYSPACES
            }),
            Self::Cluster => {
                grants.any(|it| it.role == Role::Admin && it.keyspaces == ALL_KEYSPACES)
            }
        }
    }
}

impl fmt::Display for Need<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Certificate => formatter.write_str("a certificate"),
            Self::SomeRole => formatter.write_str("some role, and has none"),
            Self::In(keyspace, role) => write!(formatter, "the role {role} on {keyspace}"),
            Self::Backup => write!(formatter, "the role backup on {ALL_KEYSPACES}"),
            Self::Cluster => write!(formatter, "the role admin on {ALL_KEYSPACES}"),
        }
    }
}

/// # Errors
/// If the group of the request is not here. Its keyspace is unknown then, and the asker must look elsewhere.
pub(super) fn need_of<'a, S: Seams>(
    groups: &'a Groups,
    context: &ShardContext<S>,
    connection: ConnectionId,
    asked: &'a Asked<'_>,
) -> Result<Need<'a>, Refusal> {
    match asked {
        Asked::Client(request) => Ok(need_of_client(groups, context, connection, request)),
        Asked::Operator(request) => need_of_operator(groups, context, request),
        Asked::Malformed => Ok(Need::Certificate),
    }
}

/// For a request of a client. One for a group that is not here is refused by its subject.
fn need_in(groups: &Groups, group: GroupId, role: Role) -> Need<'_> {
    let keyspace = keyspace_of(groups, group);
    keyspace.map_or(Need::Certificate, |it| Need::In(it, role))
}

fn keyspace_of(groups: &Groups, group: GroupId) -> Option<&str> {
    let group = groups.get(&group).filter(|_| group != GroupId::SYSTEM);
    Some(group?.identity.description().keyspace())
}

/// A keep-alive names no group, but a connection has no session that it may not read.
fn need_of_client<'a, S: Seams>(
    groups: &'a Groups,
    context: &ShardContext<S>,
    connection: ConnectionId,
    request: &ClientRequest<'_>,
) -> Need<'a> {
    let attachments = &context.attachments;
    let attached = || attachments.find(connection, request.attachment()?.0);
    let Some(group) = request.group().or_else(|| Some(attached()?.group)) else {
        return Need::Certificate;
    };
    let role = if let ClientRequest::Command(command) = request {
        let host = groups.get(&group).map(|it| &it.machine.host);
        let read = CommandView::decode(command.payload).ok().zip(host);
        match read.is_some_and(|(it, host)| host.is_for_readers(it.operation)) {
            true => Role::Read,
            false => Role::Write,
        }
    } else if matches!(request, ClientRequest::LooseCommand(_)) {
        Role::Write
    } else {
        Role::Read
    };
    need_in(groups, group, role)
}

fn need_of_operator<'a, S: Seams>(
    groups: &'a Groups,
    context: &ShardContext<S>,
    request: &'a OperatorRequest,
) -> Result<Need<'a>, Refusal> {
    use OperatorRequest as Asked;
    let (group, admin) = (request.group(), |name| Need::In(name, Role::Admin));
    #[expect(clippy::wildcard_enum_match_arm, reason = "all others need the most")]
    Ok(match request {
        Asked::Map(_) | Asked::NodeInfo(_) => Need::Certificate,
        Asked::Status(_)
        | Asked::Security(_)
        | Asked::Timing(_)
        | Asked::Io(_)
        | Asked::Tuning(_)
        | Asked::Services(_)
        | Asked::Logs(_)
        | Asked::Quorums(_)
        | Asked::Usage(_)
        | Asked::Types(_)
        | Asked::Kept(_)
        | Asked::Chain(_)
        | Asked::KnownNodes(_)
        | Asked::ChangeList(_)
        | Asked::Callers(_)
        | Asked::BackupTimes(_)
        | Asked::KeyspaceList(_) => Need::SomeRole,
        Asked::BackupStep(_)
        | Asked::HoldStep(_)
        | Asked::BackupFinished(_)
        | Asked::AccessList(_) => Need::Backup,
        Asked::ServiceState(it) if it.member_of().is_none() => Need::SomeRole,
        Asked::Upgrade(it) if it.raise.is_none() => Need::SomeRole,
        Asked::Settings(it) if it.put.is_none() => Need::SomeRole,
        Asked::KeyspaceDetails(it) => Need::In(&it.name, Role::Read),
        Asked::KeyspaceCreate(it) => admin(&it.name),
        Asked::KeyspaceCreateSpread(it) => admin(&it.asked.name),
        Asked::KeyspaceDelete(it) => admin(&it.name),
        Asked::ChangeOrder(it) if let Order::Alter { keyspace, .. } = &it.order => admin(keyspace),
        Asked::Options(it) if it.change.is_none() && group != GroupId::SYSTEM => {
            let absent = || context.inventory.refusal_of(group);
            Need::In(keyspace_of(groups, group).ok_or_else(absent)?, Role::Read)
        }
        Asked::Options(_)
        | Asked::SessionList(_)
        | Asked::SessionExpire(_)
        | Asked::GroupTransfer(_)
        | Asked::GroupSkip(_)
            if group != GroupId::SYSTEM =>
        {
            let absent = || context.inventory.refusal_of(group);
            admin(keyspace_of(groups, group).ok_or_else(absent)?)
        }
        _ => Need::Cluster,
    })
}
