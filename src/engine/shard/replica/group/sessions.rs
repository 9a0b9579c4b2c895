//! Sessions at the leader: open, attach, keep alive, close and expire.
//!
//! Opening and closing go through the log. Keep-alives do not: the leader collects them and writes one refresh entry
//! per quarter of the shortest timeout. An expiry is only proposed; whether the session expires is decided when the
//! entry is applied.

use crate::shard::parts::requests::attachments::Attachment;
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::group::leader::LeaderState;
use crate::shard::replica::{Group, Leader, ShardContext, housekeeping};
use crate::storage::record;
use margay_machine::{
    EXPIRIES_PER_ENTRY_MAX, Open, REFRESHES_PER_ENTRY_MAX, Refresh, SESSION_TIMEOUT_MS_MAX,
    SESSION_TIMEOUT_MS_MIN, SessionNumber,
};
use margay_raft::EntryKind;
use margay_types::mutant::{self, Mutant};
use margay_types::{LogTime, Overflow, Rules, SequenceNumber, SessionId};
use margay_wire::client::{Attach, Attached, Attachment as AttachmentNumber, KeepAliveItem};
use margay_wire::code::Code;
use margay_wire::refusal::Refusal;
use zerocopy::IntoBytes;

const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: crate::limits::NOT_READY_RETRY_MS,
};

/// A quarter of the shortest timeout of a session: clients leave so much time to spare.
const LATE_TERM_NS: u64 = SESSION_TIMEOUT_MS_MIN as u64 * 1_000_000 / 4;

/// How long a new leader expires nobody. Terms extend a session only so far, and the last leader may have let that time
/// pass without being able to hear it.
const TERM_GRACE_NS: u64 = 500_000_000;

impl Group {
    /// A client opens a session.
    pub(crate) fn on_open<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        open: &margay_wire::client::Open,
        overflow: Overflow,
    ) {
        if let Err(refusal) = self.try_open(context, to, open, overflow) {
            context.refuse(to, self.head(), &refusal);
        }
    }

    fn try_open<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        open: &margay_wire::client::Open,
        overflow: Overflow,
    ) -> Result<(), Refusal> {
        self.require_serving()?.check_open(open, overflow)?;
        let owner = self.check_owner(context, to.connection, open.client)?;
        if let Some(owner) = owner {
            self.require_serving()?.check_share(open.client, owner)?;
        }
        if self.machine.host.rules() == Rules::FIRST
            && let Some(session) = self.machine.host.session_of(open.client)
        {
            // Under later rules, the entry itself keeps the session alive.
            self.note_session_activity(context, session);
        }
        let payload = Open::new(open.client, open.attempt, open.timeout_ms).with_overflow(overflow);
        let mut leader = self.require_serving()?;
        leader.append_for_session(context, to, EntryKind::Open, payload.as_bytes())?;
        // A higher attempt replaces the session, and so needs an owner, too.
        if let Some(principal) = context.origins.principal(to.connection).map(|it| it.id)
            && leader.machine.host.rules() >= Rules::ACCESS
        {
            // Without room for it, the session gets its owner when it is attached again.
            let _ = leader.append_ownership(context, open.client, principal);
        }
        Ok(())
    }

    /// A client attaches a session that it has opened before to another connection.
    pub(crate) fn on_attach<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        attach: &Attach,
    ) {
        match self.try_attach(context, to, attach) {
            Ok((attachment, attached)) => {
                self.note_session_activity(context, attachment.session);
                context.attach(to, self.head(), attachment, attached);
            }
            Err(refusal) => context.refuse(to, self.head(), &refusal),
        }
    }

    fn try_attach<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        attach: &Attach,
    ) -> Result<(Attachment, Attached), Refusal> {
        self.require_serving()?;
        let (attachment, applied) = self.bind(attach)?;
        if let Some(owner) = self.check_owner(context, to.connection, attach.client)? {
            // The log says which principal was the first.
            self.note_session_activity(context, attachment.session);
            self.require_serving()?
                .append_ownership(context, attach.client, owner)?;
            return Err(NOT_READY);
        }
        let session = attachment.session;
        let attached = Attached {
            session,
            next: self.require_serving()?.next_sequence(session, applied)?,
            attachment: AttachmentNumber::NONE,
            incarnation: self.recovery_number(),
            window: u32::from(self.machine.host.limits().window),
        };
        Ok((attachment, attached))
    }

    /// Finds the session that a connection is to be bound to, and the number of its last applied command. Any replica
    /// that has applied the session's opening can do this, not only the leader.
    pub(super) fn bind(&self, attach: &Attach) -> Result<(Attachment, SequenceNumber), Refusal> {
        let session = attach.session;
        if attach.incarnation != self.recovery_number() {
            // An operator let the group continue without its quorum.
            return Err(Refusal::UnknownSession);
        }
        let Some(view) = self.machine.host.session(session) else {
            // A session's number is the index of the entry that opened it. If that index is applied here and the
            // session does not exist, it has ended. Above the applied index it may exist, even if this replica does not
            // know it: a newer leader may have opened it.
            let is_applied = session.number() <= self.machine.host.applied_index().number();
            return Err(if self.has_applied_own_term() && is_applied {
                self.machine.no_session_refusal(session)
            } else {
                NOT_READY
            });
        };
        if view.client != attach.client {
            return Err(Refusal::UnknownSession);
        }
        if self.has_fatal_gap(session, attach.events_received) {
            return Err(Refusal::SessionExpired);
        }
        let attachment = Attachment {
            group: self.id(),
            session,
            client: attach.client,
        };
        Ok((attachment, view.applied))
    }

    /// Handles one session of a connection's keep-alive. Returns the code of the refusal if it was not accepted.
    pub(crate) fn on_keep_alive<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        attachment: &Attachment,
        item: &KeepAliveItem,
    ) -> Result<(), Code> {
        let mut leader = self.as_leader().ok_or(Code::NotLeader)?;
        leader.note_keep_alive(context, attachment.session, item)?;
        self.machine.are_sessions_dirty = true;
        self.schedule_housekeeping(context);
        Ok(())
    }

    /// The client of a session sent something that leaves no entry in the log. It keeps the session alive.
    pub(crate) fn note_session_activity<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
    ) {
        let Some(state) = &mut self.leader else {
            return;
        };
        let now = state.clock.now(context.observed);
        if state.keep_alives.on_heard(&self.machine.host, session, now) {
            self.machine.are_sessions_dirty = true;
            self.schedule_housekeeping(context);
        }
    }

    /// A client closes a session.
    pub(crate) fn on_close<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        attachment: &Attachment,
    ) {
        if self.machine.host.is_keyed(attachment.session) {
            // It must outlive its caller, but not use up the places of the caller's connection meanwhile.
            context.attachments.detach(to.connection, attachment);
            return context.answer(to, self.head(), &[]);
        }
        let payload = SessionNumber::new(attachment.session);
        let close = |mut leader: Leader<'_>| {
            leader.append_for_session(context, to, EntryKind::Close, payload.as_bytes())
        };
        if let Err(refusal) = self.require_serving().and_then(close) {
            context.refuse(to, self.head(), &refusal);
        }
    }

    /// Schedules the next upkeep of the group.
    pub(crate) fn schedule_housekeeping<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if std::mem::take(&mut self.machine.are_sessions_dirty) {
            let at = self.sessions_due(context.observed.ns());
            if at < self.sessions_due_ns {
                context
                    .housekeeping
                    .set_time(self.id(), self.sessions_due_ns, at);
                self.sessions_due_ns = at;
            }
        }
        self.schedule_visit(context);
    }

    /// May this leader write entries about its sessions now? Not while an earlier one is unapplied, because its outcome
    /// is not known yet.
    pub(crate) fn may_maintain(&self) -> bool {
        let applied = self.machine.host.applied_index();
        let is_free = |state: &LeaderState| state.housekeeping <= applied;
        self.leader_state().is_some_and(is_free)
            && self.has_applied_own_term()
            && self.machine.state.is_running()
            && !self.is_set_aside()
    }

    /// When the next refresh, expiry or tick is due, in observed time. Always later than this turn.
    pub(super) fn sessions_due(&self, observed_ns: u64) -> u64 {
        let Some(state) = &self.leader else {
            return housekeeping::NEVER;
        };
        let expiry = self.machine.host.next_due();
        let due = [
            state.keep_alives.due_at(),
            expiry.map(|it| it.max(state.expires_from)),
        ];
        let due = due.into_iter().flatten().filter(|_| self.may_maintain());
        let due = due.chain(self.tick_due()).min();
        due.map_or(housekeeping::NEVER, |due| {
            state.clock.observed_at(due).max(observed_ns + 1)
        })
    }

    /// Writes the refreshes that are due, and proposes to expire sessions whose clients were silent for too long.
    /// Called after all input of the turn was handled, so that no session expires whose keep-alive has already arrived.
    pub(crate) fn maintain_sessions<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.sessions_due_ns = housekeeping::NEVER;
        if self.may_maintain() && !self.is_holding(context) {
            self.advance_ticks(context);
            if let Some(mut leader) = self.as_leader() {
                leader.refresh_and_expire(context);
            }
        }
        self.append_due_tick(context);
        self.machine.are_sessions_dirty = true;
        self.schedule_housekeeping(context);
    }
}

impl Leader<'_> {
    fn check_open(
        &self,
        open: &margay_wire::client::Open,
        overflow: Overflow,
    ) -> Result<(), Refusal> {
        if !(SESSION_TIMEOUT_MS_MIN..=SESSION_TIMEOUT_MS_MAX).contains(&open.timeout_ms) {
            return Err(Refusal::BadRequest);
        }
        if overflow != Overflow::default() && self.machine.host.rules() < Rules::EVENTS {
            return Err(if self.has_applied_own_term() {
                Refusal::BadRequest
            } else {
                NOT_READY
            });
        }
        if Open::is_keyed(open.attempt) {
            return self.check_keyed_open(open);
        }
        let before = self.machine.host.session_of(open.client);
        let before = before.and_then(|it| self.machine.host.listed_session(it));
        if before.is_some_and(|it| it.is_revoked && it.view.attempt < open.attempt) {
            // The client gets its next session when the machine has seen the end of this one.
            return Err(NOT_READY);
        }
        if self.has_applied_own_term() && !self.machine.host.has_place_for(open.client) {
            // Without this check, a client that keeps trying would make a full group write every refusal into its log.
            return Err(Refusal::TooManySessions);
        }
        Ok(())
    }

    /// By older rules, another request with the same idempotency key could replace the session of the first.
    fn check_keyed_open(&self, open: &margay_wire::client::Open) -> Result<(), Refusal> {
        let host = &self.machine.host;
        if !self.has_applied_own_term() {
            Err(NOT_READY)
        } else if host.rules() < Rules::TRUST {
            Err(Refusal::BadRequest)
        } else if !host.has_place_for_key(open.client) {
            Err(Refusal::TooManySessions)
        } else {
            Ok(())
        }
    }

    /// Appends the entry that opens or closes a session. It is admitted like upkeep.
    pub(super) fn append_for_session<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        kind: EntryKind,
        payload: &[u8],
    ) -> Result<(), Refusal> {
        self.admit_housekeeping(context, payload.len())?;
        self.append_for(context, to, kind, payload)
    }

    /// The number of a session's next command.
    fn next_sequence(
        &mut self,
        session: SessionId,
        applied: SequenceNumber,
    ) -> Result<SequenceNumber, Refusal> {
        if !self
            .state
            .sequencing
            .is_ready(self.machine.host.applied_index())
        {
            return Err(NOT_READY);
        }
        Ok(self.state.sequencing.next(session, applied))
    }

    /// Keeps a keep-alive for the next refresh entry.
    fn note_keep_alive<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        session: SessionId,
        item: &KeepAliveItem,
    ) -> Result<(), Code> {
        let Some(view) = self.machine.host.session(session) else {
            return Err(match self.has_applied_own_term() {
                true => self.machine.no_session_refusal(session).code(),
                false => Code::NotReady,
            });
        };
        let acknowledged_below = item.acknowledged_below.min(view.applied.next());
        let acknowledged_below = acknowledged_below.max(SequenceNumber::new(1));
        let refresh = Refresh::new(session, acknowledged_below, item.events_received);
        let now = self.state.clock.now(context.observed);
        self.state
            .keep_alives
            .on_keep_alive(&self.machine.host, refresh, now);
        Ok(())
    }

    /// The first entry of a term is applied, and has extended all sessions as of its own time. If its leader had a
    /// long log to apply before it, no client could attach meanwhile.
    pub(super) fn on_term_applied<S: Environment>(&mut self, context: &ShardContext<S>) {
        let now = self.state.clock.now(context.observed);
        let is_late = self.machine.host.log_time().plus_ns(LATE_TERM_NS) < now;
        self.state.serving_since = is_late.then_some(now);
        if self.machine.host.rules() >= Rules::READERS {
            self.state.keep_alives.hasten(now);
            self.state.expires_from = now.plus_ns(TERM_GRACE_NS);
        }
    }

    fn refresh_and_expire<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if let Some(callback) = self.state.skips.take_repeat() {
            return self.append_housekeeping(context, EntryKind::Skip, callback.as_bytes());
        }
        let now = self.state.clock.now(context.observed);
        let is_due = self.state.keep_alives.due_at().is_some_and(|at| at <= now);
        if (is_due && !self.try_refresh(context, now)) || now < self.state.expires_from {
            return;
        }
        let mut due = Vec::new();
        self.machine.host.due_for_expiry(
            now,
            EXPIRIES_PER_ENTRY_MAX,
            &self.state.keep_alives,
            &mut due,
        );
        if let Some(since) = self.state.serving_since {
            // Only the time in which nobody was heard is added, or slow elections could put an expiry off for ever.
            let elected = self.state.clock.inherited();
            due.retain(|session| {
                let listed = self.machine.host.listed_session(*session);
                listed.map(|it| it.view).is_some_and(|it| {
                    let waited_ns = since.since_ns(elected) + it.timeout_ns;
                    it.refreshed.min(elected).plus_ns(waited_ns) <= now
                })
            });
        }
        let expired: Vec<SessionNumber> = due.into_iter().map(SessionNumber::new).collect();
        if !expired.is_empty() {
            self.append_housekeeping(context, EntryKind::Expire, expired.as_bytes());
        }
    }

    /// Writes the refresh entry that is due. Returns `false` if the log cannot take it; then the keep-alives stay.
    pub(super) fn try_refresh<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        now: LogTime,
    ) -> bool {
        if !self.can_refresh(context) {
            return false;
        }
        let mut refreshes = Vec::new();
        self.state.keep_alives.take_due(
            &self.machine.host,
            now,
            REFRESHES_PER_ENTRY_MAX,
            &mut refreshes,
        );
        if mutant::is(Mutant::KeepAlivesUnwritten) {
            refreshes.clear();
        }
        if !refreshes.is_empty()
            && let Ok(index) = self.append(context, EntryKind::Refresh, refreshes.as_bytes())
        {
            self.state.refresh = index;
        }
        self.state.renewals.on_refresh(now);
        // Sessions that their commands have refreshed are not in the entry.
        self.answer_renewals(context);
        true
    }

    fn can_refresh<S: Environment>(&self, context: &mut ShardContext<S>) -> bool {
        let bytes_max = REFRESHES_PER_ENTRY_MAX * size_of::<Refresh>();
        !self.replica.is_transferring()
            && !self.state.hold.blocks_appends(context.now_ns)
            && self.admit_housekeeping(context, bytes_max).is_ok()
    }

    /// Appends an entry for the leader's own upkeep. If that fails, the entry is due again at the next tick.
    pub(crate) fn append_housekeeping<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        kind: EntryKind,
        payload: &[u8],
    ) {
        if !context.log.make_space(record::record_bytes(payload.len())) {
            return;
        }
        if let Ok(index) = self.append(context, kind, payload) {
            self.state.housekeeping = index;
        }
    }
}
