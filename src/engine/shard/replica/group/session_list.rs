//! Handles an operator's requests to list the sessions of a group, and to *revoke* (forcibly end) a session.

use crate::limits::{NOT_READY_RETRY_MS, SESSIONS_PER_PAGE_MAX};
use crate::shard::parts::requests::requester::Purpose;
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::{Leader, ShardContext};
use margay_machine::{ListedSession, SessionNumber};
use margay_raft::EntryKind;
use margay_wire::admin::{SessionExpire, SessionListRequest, SessionPage, SessionRow};
use margay_wire::refusal::Refusal;
use zerocopy::IntoBytes;

const NS_PER_MS: u64 = 1_000_000;

impl Leader<'_> {
    /// Returns one page of the list of open sessions.
    pub(crate) fn list_sessions<S: Environment>(
        &self,
        context: &ShardContext<S>,
        request: &SessionListRequest,
    ) -> Result<SessionPage, Refusal> {
        self.require_own_term_applied()?;
        let count = (request.count_max as usize).clamp(1, SESSIONS_PER_PAGE_MAX);
        let mut sessions = self.machine.host.sessions_from(request.from);
        let rows = sessions.by_ref().take(count);
        let rows = rows.map(|it| self.row_of(context, &it)).collect();
        let next = sessions.next().map(|it| it.id);
        Ok(SessionPage::new(self.machine.host.rules(), rows, next))
    }

    /// Appends an entry that revokes a session. The operator gets the response when the entry is applied.
    pub(crate) fn revoke_session<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        request: &SessionExpire,
    ) -> Result<(), Refusal> {
        self.require_own_term_applied()?;
        match self.machine.host.listed_session(request.session) {
            Some(known) if known.view.client == request.client => {}
            Some(_) => return Err(Refusal::UnknownSession),
            None => return Err(self.machine.no_session_refusal(request.session)),
        }
        let to = Requester {
            purpose: Purpose::Close,
            ..to
        };
        let payload = SessionNumber::revocation(request.session);
        self.append_for_session(context, to, EntryKind::Expire, payload.as_bytes())
    }

    /// Refuses the request until this leader has applied an entry of its own term. Until then, it may not know all open
    /// sessions.
    fn require_own_term_applied(&self) -> Result<(), Refusal> {
        let retry_after_ms = NOT_READY_RETRY_MS;
        self.has_applied_own_term()
            .ok_or(Refusal::NotReady { retry_after_ms })
    }

    /// Builds the row that describes one session in the list. The time since the client was last heard also considers
    /// keep-alives that are not logged yet.
    fn row_of<S: Environment>(
        &self,
        context: &ShardContext<S>,
        listed: &ListedSession,
    ) -> SessionRow {
        let (view, now) = (listed.view, self.state.clock.now(context.observed_time));
        let unlogged_heard_at = self.state.keep_alives.heard_at(listed.id);
        let heard_at = unlogged_heard_at.map_or(listed.heard, |it| it.max(listed.heard));
        let expires_at = view.refreshed.plus_ns(view.timeout_ns);
        let mut connections = context.attachments.connections_of(self.id(), listed.id);
        let mut row = SessionRow::default();
        row.session = listed.id;
        row.client = view.client;
        row.address = connections
            .find_map(|it| context.origins.address_of(it))
            .map(str::to_owned);
        row.timeout_ms = view.timeout_ns / NS_PER_MS;
        row.silent_ms = now.number().saturating_sub(heard_at.number()) / NS_PER_MS;
        row.pending_events = view.event_counter - view.events_received;
        row.pending_outputs = view.applied.next().number() - view.acknowledged_below.number();
        let left_ns = expires_at.number().saturating_sub(now.number());
        row.ends_in_ms = listed.is_revoked.then_some(left_ns.div_ceil(NS_PER_MS));
        row
    }
}
