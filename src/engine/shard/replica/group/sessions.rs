//! Manages client sessions on the leader: opens, attaches, refreshes, closes and expires them.
//!
//! A session lets the group apply each command of a client exactly once. It outlives connections: the client *attaches*
//! it to each new connection.
//!
//! All replicas must agree on which sessions exist, so opening, closing and expiring go through the log. Timeouts are
//! measured in *log time*, the timestamp that the leader gives to each entry. The leader only proposes an expiry. Each
//! replica checks the timeout when it applies that entry.
//!
//! Logging each keep-alive would be expensive. So the leader collects them, and logs them together in a *refresh
//! entry*. A keep-alive is normally logged within a quarter of its session's timeout.
//!
//! Some behaviour depends on the group's *rules*, the cluster version that is in force in it. With access control, a
//! session has an *owner*: the principal (the authenticated identity) that may use it.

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
use margay_types::{LogTime, Overflow, SequenceNumber, SessionId};
use margay_wire::client::{Attach, Attached, Attachment as AttachmentNumber, KeepAliveItem};
use margay_wire::code::Code;
use margay_wire::refusal::Refusal;
use zerocopy::IntoBytes;

const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: crate::limits::NOT_READY_RETRY_MS,
};

/// A new leader is *late* if it takes longer than this from appending the first entry of its term to applying it. A
/// late leader delays the expiry of sessions (see `on_no_op_applied`). The value is a quarter of the shortest session
/// timeout.
const LATE_TERM_NS: u64 = SESSION_TIMEOUT_MS_MIN as u64 * 1_000_000 / 4;

/// The grace period in which a new leader expires no session.
///
/// An election extends each session, but only up to a total limit. After several elections in a row, a client might
/// otherwise have no time left to reach the new leader.
const TERM_GRACE_NS: u64 = 500_000_000;

impl Group {
    /// Handles a client's request to open a session.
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
        self.require_serving()?.check_open(open)?;
        let owner = self.check_owner(context, to.connection, open.client)?;
        if let Some(owner) = owner {
            self.require_serving()?
                .check_session_quota(open.client, owner)?;
        }
        let payload = Open::new(open.client, open.attempt, open.timeout_ms).with_overflow(overflow);
        let mut leader = self.require_serving()?;
        leader.append_for_session(context, to, EntryKind::Open, payload.as_bytes())?;
        // Log the owner even if the client already has a session. Clients number their attempts to open. A higher
        // number replaces the existing session, and the new session needs an owner too.
        if let Some(principal) = context.origins.principal(to.connection).map(|it| it.id) {
            // If this entry cannot be appended, the session gets its owner the next time that it is attached.
            let _ = leader.append_ownership(context, open.client, principal);
        }
        Ok(())
    }

    /// Handles a client's request to attach an existing session to a connection.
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

    /// Validates the request on the leader. Returns the attachment to store with the connection, and the response for
    /// the client.
    fn try_attach<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        attach: &Attach,
    ) -> Result<(Attachment, Attached), Refusal> {
        self.require_serving()?;
        let (attachment, applied) = self.validate_attach(attach)?;
        if let Some(owner) = self.check_owner(context, to.connection, attach.client)? {
            // The session has no owner yet. Log this principal as the owner, and make the client retry. If several
            // principals try this, the first entry in the log wins.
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

    /// Validates a request to attach a session. Returns the attachment, and the sequence number of the session's last
    /// applied command. This works on any replica that has applied the session's opening entry, not only on the leader.
    pub(super) fn validate_attach(
        &self,
        attach: &Attach,
    ) -> Result<(Attachment, SequenceNumber), Refusal> {
        let session = attach.session;
        if attach.incarnation != self.recovery_number() {
            // The client has another recovery number than this replica. The number changes with each *forced recovery*,
            // in which an operator lets the group continue without its quorum.
            return Err(Refusal::UnknownSession);
        }
        let Some(view) = self.machine.host.session(session) else {
            // A session's id is the index of the entry that opened it. If that index is applied here, the missing
            // session has ended. Otherwise the session may exist, because a newer leader may have opened it. Only a
            // leader that has applied an entry of its own term reports the end.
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

    /// Handles one session's keep-alive. A keep-alive message has one `item` for each session of its connection.
    /// Returns the code of the refusal if the item is not accepted.
    pub(crate) fn on_keep_alive<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        attachment: &Attachment,
        item: &KeepAliveItem,
    ) -> Result<(), Code> {
        let mut leader = self.as_leader().ok_or(Code::NotLeader)?;
        leader.note_keep_alive(context, attachment.session, item)?;
        self.machine.are_deadlines_dirty = true;
        self.schedule_housekeeping(context);
        Ok(())
    }

    /// Counts a request that leaves no entry in the log as a keep-alive for its session. Does nothing on a follower.
    pub(crate) fn note_session_activity<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
    ) {
        let Some(state) = &mut self.leader else {
            return;
        };
        let now = state.clock.now(context.observed_time);
        if state.keep_alives.on_heard(&self.machine.host, session, now) {
            self.machine.are_deadlines_dirty = true;
            self.schedule_housekeeping(context);
        }
    }

    /// Handles a client's request to close a session.
    pub(crate) fn on_close<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        attachment: &Attachment,
    ) {
        if self.machine.host.is_keyed(attachment.session) {
            // This session represents an idempotency key, so it must stay open for later retries with that key. Only
            // detach it, so that it does not count against the connection's limit of sessions.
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

    /// Updates the time at which the shard calls `maintain_sessions`, if that work may have become due sooner. Also
    /// schedules the group's other periodic tasks, if one is due.
    pub(crate) fn schedule_housekeeping<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if std::mem::take(&mut self.machine.are_deadlines_dirty) {
            let at = self.sessions_due(context.observed_time.ns());
            if at < self.sessions_due_ns {
                context
                    .housekeeping
                    .set_due_time(self.id(), self.sessions_due_ns, at);
                self.sessions_due_ns = at;
            }
        }
        self.schedule_visit(context);
    }

    /// Returns whether this replica may append a *housekeeping entry*, such as a session expiry, a checkpoint or new
    /// settings. It must be a leader whose machine is running and has applied an entry of the current term. The
    /// previous housekeeping entry must be applied too, so that its outcome is known.
    pub(crate) fn is_housekeeping_applied(&self) -> bool {
        let applied = self.machine.host.applied_index();
        let is_previous_applied = |state: &LeaderState| state.last_housekeeping <= applied;
        self.leader_state().is_some_and(is_previous_applied)
            && self.has_applied_own_term()
            && self.machine.state.is_running()
            && !self.is_set_aside()
    }

    /// Returns whether this replica may append an entry on its own initiative: `is_housekeeping_applied` holds, and the
    /// group is not below the floor.
    pub(crate) fn may_append_housekeeping(&self) -> bool {
        self.is_housekeeping_applied() && !self.is_below_floor()
    }

    /// Returns when the next refresh entry, session expiry or *tick entry* (an empty entry that lets timers fire) is
    /// due. The result is on the shard's `ObservedTime` clock, and is later than `observed_ns`, the current time.
    pub(super) fn sessions_due(&self, observed_ns: u64) -> u64 {
        let Some(state) = &self.leader else {
            return housekeeping::NEVER;
        };
        let expiry = self.machine.host.next_due();
        let due = [
            state.keep_alives.due_at(),
            expiry.map(|it| it.max(state.no_expiry_before)),
        ];
        let due = due
            .into_iter()
            .flatten()
            .filter(|_| self.may_append_housekeeping());
        let due = due.chain(self.tick_entry_due()).min();
        due.map_or(housekeeping::NEVER, |due| {
            state.clock.observed_at(due).max(observed_ns + 1)
        })
    }

    /// Appends the refresh entry and the tick entry if they are due, and proposes to expire the sessions whose clients
    /// have been silent for too long.
    ///
    /// Called after the shard has handled all pending input, so that a keep-alive that has already arrived prevents the
    /// expiry.
    pub(crate) fn maintain_sessions<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.sessions_due_ns = housekeeping::NEVER;
        if self.may_append_housekeeping() && !self.is_holding(context) {
            self.advance_ticks(context);
            if let Some(mut leader) = self.as_leader() {
                leader.refresh_and_expire(context);
            }
        }
        self.append_due_tick(context);
        self.machine.are_deadlines_dirty = true;
        self.schedule_housekeeping(context);
    }
}

impl Leader<'_> {
    /// Validates a request to open a session.
    fn check_open(&self, open: &margay_wire::client::Open) -> Result<(), Refusal> {
        if !(SESSION_TIMEOUT_MS_MIN..=SESSION_TIMEOUT_MS_MAX).contains(&open.timeout_ms) {
            return Err(Refusal::BadRequest);
        }
        if Open::is_keyed(open.attempt) {
            return self.check_keyed_open(open);
        }
        let old_session = self.machine.host.session_of(open.client);
        let old_session = old_session.and_then(|it| self.machine.host.listed_session(it));
        if old_session.is_some_and(|it| it.is_revoked && it.view.attempt < open.attempt) {
            // An operator has revoked the client's previous session. The client cannot open a new session until the
            // machine has seen that session end.
            return Err(NOT_READY);
        }
        if self.has_applied_own_term() && !self.machine.host.has_place_for(open.client) {
            // The group has reached its limit of sessions. Refuse here, or each retry of the client would add an entry
            // to the log that is only rejected when applied.
            return Err(Refusal::TooManySessions);
        }
        Ok(())
    }

    /// Validates a request to open a *keyed* session, which represents an idempotency key.
    fn check_keyed_open(&self, open: &margay_wire::client::Open) -> Result<(), Refusal> {
        let host = &self.machine.host;
        if !self.has_applied_own_term() {
            Err(NOT_READY)
        } else if !host.has_place_for_key(open.client) {
            Err(Refusal::TooManySessions)
        } else {
            Ok(())
        }
    }

    /// Appends an entry that opens, closes or revokes a session, and registers `to` for the response. Such an entry has
    /// more lenient admission limits than a command.
    pub(super) fn append_for_session<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        kind: EntryKind,
        payload: &[u8],
    ) -> Result<(), Refusal> {
        self.admit_entry(context, payload.len())?;
        self.append_for_request(context, to, kind, payload)
    }

    /// Returns the sequence number that the session's next command must have. `applied` is the number of its last
    /// applied command.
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

    /// Saves a keep-alive for the next refresh entry.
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
        let now = self.state.clock.now(context.observed_time);
        self.state
            .keep_alives
            .on_keep_alive(&self.machine.host, refresh, now);
        Ok(())
    }

    /// Records when this leader begins to serve sessions, and starts the grace period `TERM_GRACE_NS`.
    ///
    /// The no-op entry that begins a term extends the sessions, counting from the time at which it was appended. But
    /// clients cannot attach until it is applied. If that took long, `serving_since` is set, so that the delay does not
    /// count towards expiry.
    ///
    /// Called for each no-op entry that the leader applies. The last call is for its own term, and overrides the
    /// others.
    pub(super) fn on_no_op_applied<S: Environment>(&mut self, context: &ShardContext<S>) {
        let now = self.state.clock.now(context.observed_time);
        let is_late = self.machine.host.log_time().plus_ns(LATE_TERM_NS) < now;
        self.state.serving_since = is_late.then_some(now);
        self.state.keep_alives.hasten(now);
        self.state.no_expiry_before = now.plus_ns(TERM_GRACE_NS);
    }

    /// Appends the refresh entry if it is due, and then an entry that expires the sessions that have timed out. Expires
    /// nothing during the grace period, or if the refresh entry could not be appended.
    fn refresh_and_expire<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        // A *skip entry* tells the machine to skip a failed callback. If one must be appended again, append only that
        // entry, and leave the sessions for a later call.
        if let Some(callback) = self.state.skips.take_repeat() {
            return self.append_housekeeping(context, EntryKind::Skip, callback.as_bytes());
        }
        let now = self.state.clock.now(context.observed_time);
        let is_due = self.state.keep_alives.due_at().is_some_and(|at| at <= now);
        if (is_due && !self.try_refresh(context, now)) || now < self.state.no_expiry_before {
            return;
        }
        let mut due = Vec::new();
        self.machine.host.due_for_expiry(
            now,
            EXPIRIES_PER_ENTRY_MAX,
            &self.state.keep_alives,
            &mut due,
        );
        if let Some(serving_from) = self.state.serving_since {
            // This leader was late. Extend each session by the time in which the leader could not serve, but no more.
            // If each late leader granted a full new timeout, a series of slow elections could postpone an expiry
            // forever.
            let elected_at = self.state.clock.inherited();
            due.retain(|session| {
                let listed = self.machine.host.listed_session(*session);
                listed.map(|it| it.view).is_some_and(|it| {
                    let extended_timeout_ns = serving_from.since_ns(elected_at) + it.timeout_ns;
                    it.refreshed.min(elected_at).plus_ns(extended_timeout_ns) <= now
                })
            });
        }
        let expired: Vec<SessionNumber> = due.into_iter().map(SessionNumber::new).collect();
        if !expired.is_empty() {
            self.append_housekeeping(context, EntryKind::Expire, expired.as_bytes());
        }
    }

    /// Appends a refresh entry with the keep-alives that are due, if there are any. Returns `false` if no entry can be
    /// appended at the moment. The keep-alives are then kept for a later attempt.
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
            self.state.last_refresh = index;
        }
        self.state.renewals.on_refresh(now);
        // Some *renewals* (requests for proof that a session is alive) may be answerable already. An applied command
        // also refreshes its session, so that session does not wait for the refresh entry.
        self.answer_renewals(context);
        true
    }

    fn can_refresh<S: Environment>(&self, context: &mut ShardContext<S>) -> bool {
        let bytes_max = REFRESHES_PER_ENTRY_MAX * size_of::<Refresh>();
        !self.replica.is_transferring()
            && !self.state.backup_hold.blocks_appends(context.now_ns)
            && self.admit_entry(context, bytes_max).is_ok()
    }

    /// Appends a housekeeping entry, and records its index for `may_append_housekeeping`. Does nothing if the log has
    /// no space or the append is refused. A dropped expiry is not lost, because `Host::due_for_expiry` reports the
    /// session again later.
    pub(crate) fn append_housekeeping<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        kind: EntryKind,
        payload: &[u8],
    ) {
        if context.log.make_space(record::record_bytes(payload.len())) {
            self.append_admitted_housekeeping(context, kind, payload);
        }
    }

    /// Like `append_housekeeping`, for an entry for which the caller has made space.
    pub(crate) fn append_admitted_housekeeping<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        kind: EntryKind,
        payload: &[u8],
    ) {
        if let Ok(index) = self.append(context, kind, payload) {
            self.state.last_housekeeping = index;
        }
    }
}
