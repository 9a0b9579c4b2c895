//! What principals may do. Every frame of one that has roles is checked here, before its subject sees it.
//!
//! ```text
//!   group 0 ── grants ──> shard 0 ──> all shards: frame ── needs ──> allowed, denied, or not known yet
//!                                                 replica::owners: a session serves only its own principal
//! ```
//!
//! Invariants:
//! * After a start, a node knows no grants until its replica of group 0 has caught up with a leader. A checkpoint may
//!   have roles that were taken away since, and lack some that were given. Meanwhile principals are told to wait.
//! * The grants never go back because that replica is replaced, and begins again.

mod required_role;

use crate::codes::Code;
use crate::shard::control::SystemGroup;
use crate::shard::parts::requests::requester::NOT_READY;
use crate::shard::parts::requests::requester_kind::DecodedRequest;
use crate::shard::parts::{ConnectionId, Environment, Outbox, Requester, SiblingPayload};
use crate::shard::replica::{Groups, ShardContext, journal};
use margay_types::{GroupId, Rules};
use margay_wire::admin::access::{
    AccessChange, AccessRead, AccessTable, Callers, CallersRequest, Grant, Role,
};
use margay_wire::admin::security::SecurityReport;
use margay_wire::refusal::Refusal;
use required_role::RequiredRole;
use std::sync::Arc;

/// What a shard knows of the security of its cluster and of its node.
#[derive(Debug, Default)]
pub(crate) struct Access {
    table: Option<Arc<AccessTable>>,
    /// Only the first shard has these two.
    report: SecurityReport,
    problems: Vec<(Code, String)>,
}

impl Access {
    pub(crate) fn report(&self) -> &SecurityReport {
        &self.report
    }

    /// What is wrong with the certificates of the node, and whether principals wait for the grants.
    pub(crate) fn problems(&self, is_formed: bool) -> Vec<(Code, String)> {
        let mut problems = self.problems.clone();
        if is_formed && self.lacks_grants() {
            let text = "it knows no grants until it has caught up with group 0, and serves only security.admin";
            problems.push((Code::AccessDenied, text.to_owned()));
        }
        problems
    }

    /// Does the node have TLS, and not know yet what its principals may do?
    pub(crate) fn lacks_grants(&self) -> bool {
        self.table.is_none() && self.report.expiry_seconds.is_some()
    }

    /// The grants for the callers of a door. A door with roles of its own learns nothing of other keyspaces.
    pub(crate) fn callers<S: Environment>(
        &self,
        context: &ShardContext<S>,
        to: Requester,
        request: CallersRequest,
    ) -> Result<Callers, Refusal> {
        let table = self.table.as_deref().ok_or(NOT_READY)?;

        let door = context
            .origins
            .get(to.connection)
            .and_then(|it| it.limited());
        let is_visible = |grant: &&Grant| {
            door.is_none_or(|door| table.of(&door.name).any(|own| own.overlaps(grant)))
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

    /// The grants, for an operator.
    pub(crate) fn table(&self) -> Result<AccessTable, Refusal> {
        self.table.as_deref().cloned().ok_or(NOT_READY)
    }

    /// The driver tells the first shard how the node protects its connections.
    pub(crate) fn on_security(&mut self, report: SecurityReport, problems: Vec<(Code, String)>) {
        (self.report, self.problems) = (report, problems);
    }

    /// Takes newer grants from the replica of group 0, if this shard has it.
    pub(crate) fn learn<S: Environment>(&mut self, groups: &Groups, context: &mut ShardContext<S>) {
        let Some(system) = groups.get(&GroupId::SYSTEM) else {
            return;
        };
        let known = self.table.as_ref().map(|it| it.revision);
        let is_ahead = known.is_some_and(|(index, _)| index < system.machine.host.applied_index());
        let has_caught_up = system.has_caught_up();
        if !has_caught_up && !is_ahead {
            return;
        }
        // Not by way of `enter`: a look at the grants must not make a group send anything.
        let read = system.query_system_group(&AccessRead::new(known));
        if let Ok(Some(table)) = read
            && (has_caught_up || known < Some(table.revision))
        {
            let table = Arc::new(table);
            context.notify_siblings(|| SiblingPayload::Access(Arc::clone(&table)));
            self.follow(context, table);
        }
    }

    /// Goes by these grants from now on. Events need no request, and an opening may be under way: so the connections of
    /// a principal that has lost a grant are closed. Its clients connect again, with the roles that are left.
    pub(crate) fn follow<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        table: Arc<AccessTable>,
    ) {
        let has_lost = |name: &str| {
            let mut former = self.table.iter().flat_map(|it| it.of(name));
            former.any(|old| {
                table.of(name).all(|new| {
                    new.keyspaces != old.keyspaces
                        || (new.role < Role::Read && old.role >= Role::Read)
                })
            })
        };
        let limited = context.origins.limited();
        let revoked = limited.filter(|(_, principal)| has_lost(&principal.name));
        for connection in revoked.map(|it| it.0).collect::<Vec<ConnectionId>>() {
            // At once, or a client that does not read could keep its sessions alive.
            context.attachments.on_closed(connection);
            context.outbox.close(connection);
        }
        self.table = Some(table);
    }

    /// Checks a request against the roles of its principal.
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
        let Some(principal) = origin.limited() else {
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
            // Or a flood of commands would hide one of them from the log and the audit.
            let must_wait = matches!(need, RequiredRole::In(_, Role::Admin))
                && journal::has_many_commands(context)
                && !RequiredRole::Cluster.is_met(table, &principal.name);
            return if must_wait { Err(NOT_READY) } else { Ok(()) };
        }
        let text = format!("{} at {} needs {need}", principal.name, origin.address);
        context.record(Code::AccessDenied, &text);
        Err(Refusal::DENIED)
    }
}

/// An administrator grants or revokes a role.
pub(crate) fn change<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    to: Requester,
    change: &AccessChange,
) -> Result<(), Refusal> {
    system.require_rules(if change.role == Some(Role::Backup) {
        Rules::TRUST
    } else {
        Rules::ACCESS
    })?;
    if !change.is_valid() {
        return Err(Refusal::BadRequest);
    }
    system.propose(Some(to), change)
}
