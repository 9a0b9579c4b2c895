//! A session serves only the principal that it belongs to. Connections without TLS may use any, as long as the node
//! lets them in: a client goes back and forth while its cluster changes the mode.

use crate::codes::Code;
use crate::limits::SESSIONS_RESERVED_SHARE;
use crate::shard::parts::requests::requester::NOT_READY;
use crate::shard::parts::{ConnectionId, Environment, Requester};
use crate::shard::replica::{Group, Leader, ShardContext};
use margay_machine::Ownership;
use margay_raft::EntryKind;
use margay_types::{ClientId, PrincipalId, Rules, SessionId};
use margay_wire::refusal::Refusal;
use zerocopy::IntoBytes;

impl Group {
    /// Refuses the session of a client to a principal that does not own it. Returns the principal if the session has no
    /// owner yet, or is still to be opened.
    pub(crate) fn check_owner<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        connection: ConnectionId,
        client: ClientId,
    ) -> Result<Option<PrincipalId>, Refusal> {
        let host = &self.machine.host;
        let principal = context.origins.principal(connection);
        let Some(principal) = principal.filter(|_| host.rules() >= Rules::ACCESS) else {
            return Ok(None);
        };
        if !self.has_caught_up_with_term() {
            return Err(NOT_READY);
        }
        match host.session_of(client).and_then(|it| host.owner_of(it)) {
            None => Ok(Some(principal.id)),
            Some(owner) if owner == principal.id => Ok(None),
            Some(_) => {
                let (name, group) = (&principal.name, self.id());
                let address = context.origins.of(connection).unwrap_or_default();
                let text =
                    format!("{name} at {address} asks for another's session in group {group}");
                context.record(Code::AccessDenied, &text);
                Err(Refusal::DENIED)
            }
        }
    }

    /// Before that, an earlier leader may have given a session away without this replica knowing.
    fn has_caught_up_with_term(&self) -> bool {
        self.machine.host.term() == self.replica.term()
    }
}

impl Leader<'_> {
    /// Refuses a further session to a principal that has its share.
    pub(crate) fn check_share(&self, client: ClientId, owner: PrincipalId) -> Result<(), Refusal> {
        let host = &self.machine.host;
        let sessions_max = host.limits().sessions_max;
        let has_share =
            host.sessions_owned_by(owner) >= sessions_max - sessions_max / SESSIONS_RESERVED_SHARE;
        match has_share && host.session_of(client).is_none() {
            true => Err(Refusal::TooManySessions),
            false => Ok(()),
        }
    }

    /// Two principals may open a session with one client's id before either is applied. The first owns it.
    pub(crate) fn is_owned_by_other<S: Environment>(
        &self,
        context: &ShardContext<S>,
        to: Requester,
        session: SessionId,
    ) -> bool {
        let requester = context.origins.principal(to.connection);
        let both = requester.and_then(|it| Some((it.id, self.machine.host.owner_of(session)?)));
        both.is_some_and(|(requester, owner)| requester != owner)
    }

    /// Appends the entry that gives the session of a client to a principal.
    pub(crate) fn append_ownership<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        client: ClientId,
        owner: PrincipalId,
    ) -> Result<(), Refusal> {
        let payload = Ownership::new(client, owner);
        self.admit_housekeeping(context, size_of::<Ownership>())?;
        self.append(context, EntryKind::Expire, payload.as_bytes())
            .map(drop)
    }
}
