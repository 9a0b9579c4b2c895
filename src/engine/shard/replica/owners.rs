//! Restricts each client session to the *principal* that owns it. A principal is the identity in a client's TLS
//! certificate. Also refuses the operations that a state machine reserves for administrators.
//!
//! A connection without TLS has no principal. As long as the node accepts such connections, they may use any session.
//! This lets a client switch between TLS and plain connections while its cluster changes its TLS mode.

use crate::codes::Code;
use crate::limits::SESSIONS_RESERVED_DIVISOR;
use crate::shard::parts::requests::requester::NOT_READY;
use crate::shard::parts::{ConnectionId, Environment, Requester};
use crate::shard::replica::{Group, Leader, ShardContext};
use margay_machine::{EncodedOperation, Host, Ownership};
use margay_raft::EntryKind;
use margay_types::{ClientId, PrincipalId, SessionId};
use margay_wire::refusal::Refusal;
use zerocopy::IntoBytes;

/// Fails if the state machine reserves `operation` for the role `admin`. Called for a connection whose principal lacks
/// that role.
pub(crate) fn refuse_reserved<S: Environment>(
    host: &Host,
    context: &mut ShardContext<S>,
    connection: ConnectionId,
    operation: EncodedOperation<'_>,
) -> Result<(), Refusal> {
    if !host.needs_admin(operation) {
        return Ok(());
    }
    let origins = &context.origins;
    let name = origins
        .principal(connection)
        .map_or("a client", |it| &it.name);
    let address = origins.address_of(connection).unwrap_or_default();
    let text = format!(
        "{name} at {address} needs the role admin on the store to enable or bypass etcd's users"
    );
    context.record(Code::AccessDenied, &text);
    Err(Refusal::DENIED)
}

impl Group {
    /// Checks that the principal of `connection` may use the session of `client`.
    ///
    /// Returns the principal if it should become the owner, because the session has no owner or is not open yet.
    /// Returns `None` if the principal already owns the session. Also returns `None`, without any check, if the
    /// connection has no principal or the group's version (`rules`) does not support owners.
    ///
    /// # Errors
    /// Fails if another principal owns the session, or if this replica has not yet applied an entry of the current
    /// term.
    pub(crate) fn check_owner<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        connection: ConnectionId,
        client: ClientId,
    ) -> Result<Option<PrincipalId>, Refusal> {
        let host = &self.machine.host;
        let Some(principal) = context.origins.principal(connection) else {
            return Ok(None);
        };
        if !self.has_applied_current_term() {
            return Err(NOT_READY);
        }
        match host.session_of(client).and_then(|it| host.owner_of(it)) {
            None => Ok(Some(principal.id)),
            Some(owner) if owner == principal.id => Ok(None),
            Some(_) => {
                let (name, group) = (&principal.name, self.id());
                let address = context.origins.address_of(connection).unwrap_or_default();
                let text =
                    format!("{name} at {address} asks for another's session in group {group}");
                context.record(Code::AccessDenied, &text);
                Err(Refusal::DENIED)
            }
        }
    }

    /// Returns whether the machine has applied an entry of the current term. Until then, an earlier leader may have
    /// given a session an owner that this replica does not know of.
    fn has_applied_current_term(&self) -> bool {
        self.machine.host.term() == self.replica.term()
    }
}

impl Leader<'_> {
    /// Refuses a new session if `owner` already has its quota of sessions in this group. The quota is the group's limit
    /// of sessions, minus a part that is reserved for other principals.
    pub(crate) fn check_session_quota(
        &self,
        client: ClientId,
        owner: PrincipalId,
    ) -> Result<(), Refusal> {
        let host = &self.machine.host;
        let sessions_max = host.limits().sessions_max;
        let is_at_quota = host.sessions_owned_by(owner)
            >= sessions_max - sessions_max / SESSIONS_RESERVED_DIVISOR;
        match is_at_quota && host.session_of(client).is_none() {
            true => Err(Refusal::TooManySessions),
            false => Ok(()),
        }
    }

    /// Returns whether `session` belongs to a principal other than the requester's.
    ///
    /// This can happen even after `check_owner` has passed. Two principals may ask to open a session with the same
    /// client id before either request is applied. The first of them then owns the session.
    pub(crate) fn is_owned_by_other<S: Environment>(
        &self,
        context: &ShardContext<S>,
        to: Requester,
        session: SessionId,
    ) -> bool {
        let requester = context.origins.principal(to.connection);
        let requester_and_owner =
            requester.and_then(|it| Some((it.id, self.machine.host.owner_of(session)?)));
        requester_and_owner.is_some_and(|(requester, owner)| requester != owner)
    }

    /// Appends the entry that makes `owner` the owner of the session of `client`. Such an entry has no kind of its own.
    /// It is encoded as a special `Expire` entry, which expires nothing.
    pub(crate) fn append_ownership<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        client: ClientId,
        owner: PrincipalId,
    ) -> Result<(), Refusal> {
        let payload = Ownership::new(client, owner);
        self.admit_entry(context, size_of::<Ownership>())?;
        self.append(context, EntryKind::Expire, payload.as_bytes())
            .map(drop)
    }
}
