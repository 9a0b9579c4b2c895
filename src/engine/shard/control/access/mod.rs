//! Enforces role-based access control. A *principal* is the name in a TLS certificate, and a *grant* gives it a role in
//! some keyspaces. A request is checked here before its handler sees it. Nodes, and the principals in the setting
//! `security.admin`, are exempt from the check. So are connections without TLS, which have no principal.
//!
//! Group 0 (the metadata group) stores the grants. Shard 0 reads them from its replica, and sends them to the other
//! shards. Each shard compares its requests with the grants, using `required_role`. A request is then allowed, denied,
//! or must be retried later.
//!
//! In addition, `replica::owners` lets a session serve only the principal that owns it. And a state machine can reserve
//! operations for the role `admin`, depending on its state. Such a command is checked here, and such a query when it is
//! answered.
//!
//! Invariants:
//! * After a start, a node knows no grants until its replica of group 0 has caught up with a leader, because the grants
//!   on its disk may be out of date. Meanwhile, requests that need a role are refused with `NotReady`. A node that
//!   belongs to no cluster denies them instead.
//! * The grants do not revert to an older state when the node's replica of group 0 is replaced and replays the log.

mod required_role;

use crate::codes::Code;
use crate::shard::control::SystemGroup;
use crate::shard::parts::requests::requester::NOT_READY;
use crate::shard::parts::requests::requester_kind::DecodedRequest;
use crate::shard::parts::{ConnectionId, Environment, Outbox, Requester, SiblingPayload};
use crate::shard::replica::{Group, Groups, ShardContext, journal, owners};
use margay_machine::{CommandView, EncodedOperation};
use margay_types::GroupId;
use margay_wire::admin::access::{
    AccessChange, AccessRead, AccessTable, Callers, CallersRequest, Grant, Role,
};
use margay_wire::admin::security::SecurityReport;
use margay_wire::client::ClientRequest;
use margay_wire::refusal::Refusal;
use required_role::RequiredRole;
use std::sync::Arc;

/// A shard's view of the cluster's grants, and of its node's TLS setup.
#[derive(Debug, Default)]
pub(crate) struct Access {
    /// The grants, or `None` until they are known.
    table: Option<Arc<AccessTable>>,
    /// How the node protects its connections. Only shard 0 has this report.
    report: SecurityReport,
    /// The problems of the node's certificates. Only shard 0 has them.
    problems: Vec<(Code, String)>,
}

impl Access {
    pub(crate) fn report(&self) -> &SecurityReport {
        &self.report
    }

    /// Returns the security problems of the node. These are the problems of its certificates, plus a warning if the
    /// node does not know the grants yet. `is_formed` says whether the node belongs to a cluster.
    pub(crate) fn problems(&self, is_formed: bool) -> Vec<(Code, String)> {
        let mut problems = self.problems.clone();
        if is_formed && self.lacks_grants() {
            let text = "it knows no grants until it has caught up with group 0, and serves only security.admin";
            problems.push((Code::AccessDenied, text.to_owned()));
        }
        problems
    }

    /// Returns whether the node uses TLS, but does not know the grants yet.
    pub(crate) fn lacks_grants(&self) -> bool {
        self.table.is_none() && self.report.expiry_seconds.is_some()
    }

    /// Returns the grants for a proxy that checks the roles of its own callers, such as the proxies for etcd clients
    /// and for JSON clients.
    ///
    /// The grants are left out if the proxy already has their current revision. If the proxy's own principal is subject
    /// to roles, the proxy sees only the grants that overlap with its own keyspaces.
    pub(crate) fn callers<S: Environment>(
        &self,
        context: &ShardContext<S>,
        to: Requester,
        request: CallersRequest,
    ) -> Result<Callers, Refusal> {
        let table = self.table.as_deref().ok_or(NOT_READY)?;

        let proxy = context
            .origins
            .get(to.connection)
            .and_then(|it| it.principal_to_check());
        let is_visible = |grant: &&Grant| {
            proxy.is_none_or(|proxy| table.of(&proxy.name).any(|own| own.overlaps(grant)))
        };
        let mut callers = Callers::default();
        if request.known != Some(table.revision) {
            let visible = callers.table.insert(AccessTable::default());
            visible.revision = table.revision;
            visible
                .grants
                .extend(table.grants.iter().filter(is_visible).cloned());
        }
        callers
            .administrators
            .clone_from(&self.report.administrators);
        Ok(callers)
    }

    /// Returns a copy of all grants, or `NOT_READY` if they are not known yet.
    pub(crate) fn table(&self) -> Result<AccessTable, Refusal> {
        self.table.as_deref().cloned().ok_or(NOT_READY)
    }

    /// Stores the runtime's report on how the node protects its connections, and the problems that it has found.
    pub(crate) fn on_security(&mut self, report: SecurityReport, problems: Vec<(Code, String)>) {
        (self.report, self.problems) = (report, problems);
    }

    /// Adopts newer grants from the replica of group 0, and sends them to the other shards. Does nothing if this shard
    /// has no such replica.
    pub(crate) fn refresh_grants<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
    ) {
        let Some(system) = groups.get(&GroupId::SYSTEM) else {
            return;
        };
        let known = self.table.as_ref().map(|it| it.revision);
        let is_past_known =
            known.is_some_and(|(index, _)| index < system.machine.host.applied_index());
        let has_caught_up = system.has_caught_up();
        if !has_caught_up && !is_past_known {
            return;
        }
        // Query the replica directly. `SystemGroup::enter` would advance its timers, and reading the grants must not
        // make it send messages.
        let query_result = system.query_system_group(&AccessRead::new(known));
        if let Ok(Some(table)) = query_result
            && (has_caught_up || known < Some(table.revision))
        {
            let table = Arc::new(table);
            context.notify_siblings(|| SiblingPayload::Access(Arc::clone(&table)));
            self.enforce(context, table);
        }
    }

    /// Enforces the grants in `table` from here on, and closes the connections of each principal that has lost a grant.
    /// Lowering a role closes nothing as long as the principal may still read.
    ///
    /// Checking future requests would not be enough: sessions receive events without a request, and a request to open a
    /// session may already have passed the check. After the close, the clients reconnect with their remaining roles.
    pub(crate) fn enforce<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        table: Arc<AccessTable>,
    ) {
        let has_lost_grant = |name: &str| {
            let mut old_grants = self.table.iter().flat_map(|it| it.of(name));
            old_grants.any(|old| {
                table.of(name).all(|new| {
                    new.keyspaces != old.keyspaces
                        || (new.role < Role::Read && old.role >= Role::Read)
                })
            })
        };
        let subject_to_roles = context.origins.limited();
        let revoked = subject_to_roles.filter(|(_, principal)| has_lost_grant(&principal.name));
        for connection in revoked.map(|it| it.0).collect::<Vec<ConnectionId>>() {
            // Detach the sessions at once. Otherwise a client that stops reading could keep its sessions alive.
            context.attachments.on_closed(connection);
            context.outbox.close(connection);
        }
        self.table = Some(table);
    }

    /// Checks a request against the roles of its principal. Fails with `DENIED` if a role is missing, and with
    /// `NOT_READY` if the request must be retried later. Also fails if an operator's request needs a role in the
    /// keyspace of a group that is not on this shard (see `required_role`).
    #[inline(never)]
    pub(crate) fn check<S: Environment>(
        &self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        connection: ConnectionId,
        request: &DecodedRequest<'_>,
    ) -> Result<(), Refusal> {
        let Some(origin) = context.origins.get(connection) else {
            return Ok(());
        };
        let Some(principal) = origin.principal_to_check() else {
            return Ok(());
        };
        let need = required_role::required_role(groups, context, connection, request)?;
        let table = match &self.table {
            _ if need == RequiredRole::Certificate => return Ok(()),
            Some(table) => table,
            None if context.cluster.is_zero() => &AccessTable::default(),
            None => return Err(NOT_READY),
        };
        if need.is_met(table, &principal.name) {
            // Operator commands are written to the node's text log and to the audit log only up to a rate limit. A
            // keyspace's administrator could hide a command by exceeding that limit with other commands. So such
            // administrators must wait once half of the limit is used.
            let must_wait = matches!(need, RequiredRole::InKeyspace(_, Role::Admin))
                && journal::has_many_commands(context)
                && !RequiredRole::ClusterAdmin.is_met(table, &principal.name);
            return match must_wait {
                true => Err(NOT_READY),
                false => self.check_reserved_command(groups, context, connection, request),
            };
        }
        let text = format!("{} at {} needs {need}", principal.name, origin.address);
        context.record(Code::AccessDenied, &text);
        Err(Refusal::DENIED)
    }

    /// Returns whether the connection has a principal that lacks the role `admin` in the keyspace of `group`.
    pub(crate) fn lacks_admin<S: Environment>(
        &self,
        context: &ShardContext<S>,
        connection: ConnectionId,
        group: &Group,
    ) -> bool {
        let origin = context.origins.get(connection);
        origin
            .and_then(|it| it.principal_to_check())
            .is_some_and(|principal| {
                let need =
                    RequiredRole::InKeyspace(group.identity.description().keyspace(), Role::Admin);
                !self
                    .table
                    .as_ref()
                    .is_some_and(|it| need.is_met(it, &principal.name))
            })
    }

    /// Fails if the request is a command that its state machine reserves for the role `admin`, and the principal lacks
    /// that role. Only the leader decides, because other replicas refuse commands anyway.
    fn check_reserved_command<S: Environment>(
        &self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        connection: ConnectionId,
        request: &DecodedRequest<'_>,
    ) -> Result<(), Refusal> {
        let (group, payload) = if let DecodedRequest::Client(ClientRequest::Command(it)) = request {
            let attachment = context.attachments.find(connection, it.attachment.0);
            (attachment.map(|it| it.group), it.payload)
        } else if let DecodedRequest::Client(ClientRequest::LooseCommand(it)) = request {
            (Some(it.group), it.payload)
        } else {
            return Ok(());
        };
        let group = group.and_then(|it| groups.get(&it));
        let group = group.filter(|it| it.is_leading() && self.lacks_admin(context, connection, it));
        let Some((group, command)) = group.zip(CommandView::decode(payload).ok()) else {
            return Ok(());
        };
        // The state of a new leader may be older than the command that has reserved the operation.
        if !group.has_applied_own_term() {
            return Err(NOT_READY);
        }
        let operation = EncodedOperation::Command(command.operation, command.bytes);
        owners::refuse_reserved(&group.machine.host, context, connection, operation)
    }
}

/// Proposes a grant or revocation of a role in the Raft log of group 0. The requester gets the answer when the entry is
/// applied. Fails, for example, if the change is invalid.
pub(crate) fn propose_change<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    to: Requester,
    change: &AccessChange,
) -> Result<(), Refusal> {
    system.require_leader()?;
    if !change.is_valid() {
        return Err(Refusal::BadRequest);
    }
    system.propose(Some(to), change)
}
