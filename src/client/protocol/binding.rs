//! Binds sessions to the leader of their Raft group, sends their commands, and ends them.
//!
//! A session outlives its connections, but it can send commands only while it is *bound* to a connection to the leader.
//! To bind, a session takes three steps:
//!
//! 1. It finds the leader in the *map*, the client's copy of the cluster's nodes and groups.
//! 2. It waits until it has a connection to the leader's *shard*, the core that runs the group.
//! 3. It sends a *bind request*, which opens the session, or attaches the open session to this connection.
//!
//! The session binds again when the leader changes or the connection breaks, and then resends all unanswered commands.
//! Each bind request and each resend begins a new *epoch* of the session. Requests carry the epoch, so that stale
//! responses can be ignored.
//!
//! A *link* holds the connection to one destination, and persists across reconnects. The client can have several
//! parallel links to a shard, called *lanes*.
//!
//! A session's `identity` holds the id that the group has assigned. It is `None` until the session is opened.

use super::completion::{Completion, Outcome};
use super::request_number::{RequestKind, RequestNumber};
use super::{Protocol, Timer};
use crate::protocol::ConnectionId;
use crate::protocol::SessionKey;
use crate::protocol::events::StreamState;
use crate::protocol::state::link::{Link, Target};
use crate::protocol::state::sequencer::AbandonedOutcome;
use crate::protocol::state::session::{Binding, CloseStage};
use margay_types::{GroupId, Index, NodeId, SequenceNumber, ShardId, Term};
use margay_wire::Refusal;
use margay_wire::client::{Attach, Attached, Close, Command};

/// How many times in a row a session may bind again without a delay, for example to follow a redirect. Further attempts
/// use a backoff delay.
const IMMEDIATE_REDIRECTS_MAX: u32 = 2;

/// How long a connection or a session's binding must last to count as stable. When a stable one fails, its backoff is
/// reset. Resetting after every success would be wrong: a connection that breaks on first use would be retried without
/// growing delays.
pub(super) const STABLE_AFTER_NS: u64 = 1_000_000_000;

/// The shortest interval between keep-alives, however short the configured timeouts are.
const KEEP_ALIVE_NS_MIN: u64 = 500_000;

impl Protocol {
    /// Tries to bind a session. Sends the bind request if the link to the presumed leader is ready. Otherwise requests
    /// the missing map or connection, and lets the session wait.
    pub(super) fn bind(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        session.binding = Binding::Unbound;
        session.paused_until_ns = None;
        if session.closing == CloseStage::Wanted && session.identity.is_none() {
            // The application closed the session before it was opened.
            self.close_unopened(key);
            return;
        }
        let (group, lane_offset) = (session.group, session.lane_offset);
        if self.router.is_deleted(group) {
            self.end_session(key, Refusal::NotFound);
            return;
        }
        let Some(node) = self.router.target(group) else {
            self.want_newer_map();
            if self.router.map().is_some() {
                self.unbind_and_retry(key, 0);
            }
            return;
        };
        let shard = self.router.shard(node, group);
        let lane = key.slot.wrapping_add(lane_offset);
        let number = self.shard_link(node, shard, lane);
        if let Some(connection) = self.ready_connection(number) {
            self.send_bind_request(key, connection);
            return;
        }
        if let (Some(session), Some(link)) = (
            self.sessions.get_mut(key),
            self.links.get_mut(number as usize),
        ) {
            session.binding = Binding::Waiting;
            link.waiting.push(key);
        }
        self.ensure_dialed(number);
    }

    fn send_bind_request(&mut self, key: SessionKey, connection: ConnectionId) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        session.begin_epoch();
        session.binding = Binding::Requested(connection);
        let number =
            RequestNumber::of_session(key, session, RequestKind::Bind, SequenceNumber::new(0))
                .pack();
        let (open, events_received) = (session.open_request(), session.events_received);
        let (client, group) = (session.client, session.group);
        let (identity, overflow) = (session.identity, session.overflow);
        if let (None, Some(renewals)) = (identity, &mut session.renewals) {
            renewals.on_opening(self.now_ns);
        }
        self.write(connection, |out| match identity {
            None => open.write_with_overflow(out, number, overflow),
            Some(identity) => Attach {
                client,
                session: identity.session,
                events_received,
                group,
                incarnation: identity.incarnation,
            }
            .write(out, number),
        });
    }

    /// Unbinds a session, and binds it again, either immediately or after a backoff delay of at least `min_delay_ns`.
    ///
    /// The retry is immediate if `min_delay_ns` is zero, the client has a map, and the session has not exceeded
    /// `IMMEDIATE_REDIRECTS_MAX`.
    pub(super) fn unbind_and_retry(&mut self, key: SessionKey, min_delay_ns: u64) {
        let bounds = self.retry_bounds();
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        if let Binding::Bound(connection, attachment) = session.binding {
            if self.now_ns - session.bound_ns > STABLE_AFTER_NS {
                session.on_progress();
            }
            if let Some(link) = self.links.get_mut(connection.link as usize) {
                link.attachments.remove(&attachment.0);
            }
        }
        session.binding = Binding::Unbound;
        session.begin_epoch();
        // Mark all unanswered commands as unsent. They are resent once the session is bound, and refusals of their
        // earlier transmissions are ignored.
        session.sequencer.rewind_all();
        session.redirects += 1;
        if session.redirects <= IMMEDIATE_REDIRECTS_MAX
            && min_delay_ns == 0
            && self.router.map().is_some()
        {
            self.bind(key);
            return;
        }
        let delay_ns = session
            .backoff
            .next_delay_ns(&mut self.random, bounds, min_delay_ns);
        let due_ns = self.now_ns + delay_ns;
        session.paused_until_ns = Some(due_ns);
        self.timers.insert((due_ns, Timer::Session(key)));
        // If no leader is found for a long time, the map may be outdated. For example, the leader may be a new member
        // that the map does not list yet. To limit the load, request the map only after 4, 8, 16 ... attempts.
        if session.redirects > IMMEDIATE_REDIRECTS_MAX && session.redirects.is_power_of_two() {
            self.want_map();
        }
    }

    /// Resends all unanswered commands of a bound session. If the client has several lanes, the session first moves to
    /// the next lane.
    pub(super) fn resend_in_flight(&mut self, key: SessionKey) {
        let has_one_lane = self.options.connections_per_shard <= 1;
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        if !matches!(session.binding, Binding::Bound(..)) {
            // The session resends all commands anyway once it is bound. A new epoch now would make the answer to its
            // bind request stale.
            return;
        }
        if has_one_lane {
            session.begin_epoch();
            session.sequencer.rewind_all();
            self.transmit(key);
        } else {
            session.lane_offset = session.lane_offset.wrapping_add(1);
            session.redirects = 0;
            self.unbind_and_retry(key, 0);
        }
    }

    /// Handles a leader hint that came from the node `responder`. Records the hinted leader, and requests a new map if
    /// its address is unknown.
    ///
    /// If a link to the hinted leader is backing off after a failure, an election may soon replace that leader. The
    /// client then asks the other members instead of waiting.
    pub(super) fn follow_hint(
        &mut self,
        group: GroupId,
        (leader, term): (Option<NodeId>, Term),
        responder: Option<NodeId>,
    ) {
        self.router.on_hint(group, leader, term, responder);
        match leader {
            Some(leader) if self.router.address(leader, ShardId::ANY).is_none() => self.want_map(),
            Some(leader) if self.is_backing_off(leader, group) => {
                self.router.on_unreachable(leader)
            }
            Some(_) | None => {}
        }
    }

    /// Called when the node `responder` has answered that it has no replica of the group. Makes the client try another
    /// member, and requests a new map.
    pub(super) fn on_group_absent(&mut self, group: GroupId, responder: Option<NodeId>) {
        self.router.on_hint(group, None, Term::default(), responder);
        self.want_map();
    }

    /// Returns whether some link to the group's shard on `node` is waiting out its backoff delay.
    fn is_backing_off(&self, node: NodeId, group: GroupId) -> bool {
        self.any_link(node, group, |link| link.is_backing_off(self.now_ns))
    }

    /// Returns whether some link to the group's shard on `node` has failed, and has not become ready again.
    pub(super) fn has_failed_link(&self, node: NodeId, group: GroupId) -> bool {
        self.any_link(node, group, |link| {
            !link.is_ready() && link.backoff.failures() > 0
        })
    }

    /// Returns whether any link to the group's shard on this node satisfies `predicate`.
    fn any_link(&self, node: NodeId, group: GroupId, predicate: impl Fn(&Link) -> bool) -> bool {
        let shard = self.router.shard(node, group);
        (0..self.options.connections_per_shard.max(1)).any(|lane| {
            let number = self
                .link_by_target
                .get(&Target::Shard { node, shard, lane });
            let link = number.and_then(|number| self.links.get(*number as usize));
            link.is_some_and(&predicate)
        })
    }

    /// Pauses a session, which stays bound, for a backoff delay of at least `min_delay_ns`. The session continues
    /// sending when the pause ends.
    pub(super) fn pause(&mut self, key: SessionKey, min_delay_ns: u64) {
        let bounds = self.retry_bounds();
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        session.begin_epoch();
        let delay_ns = session
            .backoff
            .next_delay_ns(&mut self.random, bounds, min_delay_ns);
        let due_ns = self.now_ns + delay_ns;
        session.paused_until_ns = Some(due_ns);
        self.timers.insert((due_ns, Timer::Session(key)));
    }

    /// Resumes a session whose pause has ended.
    pub(super) fn on_session_timer(&mut self, key: SessionKey, due_ns: u64) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        if session.paused_until_ns != Some(due_ns) {
            return;
        }
        session.paused_until_ns = None;
        match session.binding {
            Binding::Unbound => self.bind(key),
            Binding::Bound(..) => self.transmit(key),
            Binding::Waiting | Binding::Requested(_) => {}
        }
    }

    /// Sends the unsent commands of a bound session in order, as far as its congestion window (the limit on commands
    /// that are sent but not completed) allows. Also sends the close request if the session is closing and has no
    /// commands left. Returns the number of requests sent. A paused session sends nothing.
    ///
    /// Unlike `transmit`, this does not wait for the session's turn at an overloaded leader.
    pub(super) fn transmit_now(&mut self, key: SessionKey) -> u32 {
        let Some(session) = self.sessions.get_mut(key) else {
            return 0;
        };
        let Binding::Bound(connection, attachment) = session.binding else {
            self.close_unopened(key);
            return 0;
        };
        if session.is_paused(self.now_ns) {
            return 0;
        }
        let template =
            RequestNumber::of_session(key, session, RequestKind::Command, SequenceNumber::new(0));
        // Borrow `links` separately from `sessions`, so that commands are copied directly from the session into the
        // link's buffer.
        let Some(link) = self.links.get_mut(connection.link as usize) else {
            return 0;
        };
        let (before_bytes, mut sent) = (link.out.len(), 0);
        while session.congestion.has_capacity(session.sequencer.on_wire())
            && let Some((sequence, payload)) = session.sequencer.take_unsent(template.epoch)
        {
            let number = RequestNumber {
                sequence: sequence.number(),
                ..template
            }
            .pack();
            Command {
                attachment,
                payload,
            }
            .write(&mut link.out, number);
            sent += 1;
        }
        if session.is_close_due() {
            session.closing = CloseStage::Requested;
            let number = RequestNumber {
                kind: RequestKind::Close,
                ..template
            }
            .pack();
            Close { attachment }.write(&mut link.out, number);
            sent += 1;
        }
        if link.out.len() > before_bytes {
            self.on_written(connection, before_bytes);
        }
        sent
    }

    /// Removes a session that the application has closed before the client learned that it is open. No close request is
    /// sent. If a bind request whose answer was lost did open the session, the group lets it expire.
    ///
    /// Does nothing while a bind request is in flight, because that request may still open the session.
    fn close_unopened(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let is_unknown_to_group = session.identity.is_none() && session.connection().is_none();
        if session.closing == CloseStage::Wanted && is_unknown_to_group {
            self.sessions.remove(key);
            self.completions.push(Completion::Closed { session: key });
        }
    }

    /// Called when the leader has accepted the bind request. Starts the session's keep-alives, event subscription and
    /// periodic renewals on this connection. Then sends its unanswered commands and its queries.
    pub(super) fn become_bound(
        &mut self,
        key: SessionKey,
        connection: ConnectionId,
        attached: &Attached,
    ) {
        let attachment = attached.attachment;
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        session.binding = Binding::Bound(connection, attachment);
        session.bound_ns = self.now_ns;
        // A session subscribes to events whenever it binds, so a count of zero indicates its first binding. The
        // session of an idempotency key is an exception: it never subscribes, so its count stays zero.
        let is_first_binding = session.listen_count == 0;
        session.sequencer.rewind_all();
        session
            .sequencer
            .apply_bind_mutants(attached.session, attached.next);
        if let Some(link) = self.link_mut(connection) {
            link.attachments.insert(attachment.0, key);
        }
        self.begin_keep_alives(connection);
        self.on_bound_to_leader(key, connection);
        self.resubscribe(key);
        match is_first_binding {
            true => self.begin_renewing(key),
            false => self.renew(key),
        }
        self.transmit(key);
        self.send_queries_of(key);
    }

    /// Removes a session that was closed, lost or never opened, and completes its commands and queries.
    ///
    /// Answers that have already arrived are delivered in order, up to the first unanswered command. Each remaining
    /// command completes as `Unknown` if it may have been applied, and otherwise as refused with `refusal`.
    pub(super) fn end_session(&mut self, key: SessionKey, refusal: Refusal) {
        self.deliver(key, StreamState::Ended);
        let Some(mut session) = self.sessions.remove(key) else {
            return;
        };
        if let Binding::Bound(connection, attachment) = session.binding
            && let Some(link) = self.link_mut(connection)
        {
            link.attachments.remove(&attachment.0);
        }
        if let Some(reader) = session.reader()
            && let Some(link) = self.link_mut(reader.connection)
        {
            link.readers.remove(&reader.attachment.0);
        }
        self.keep_position(&session);
        self.renewal_changed.remove(&key);
        while let Some((sequence, delivery)) = session.sequencer.abandon_oldest() {
            let outcome = match delivery {
                AbandonedOutcome::NotApplied => Outcome::Refused(refusal),
                AbandonedOutcome::MaybeApplied => Outcome::Unknown,
            };
            self.completions.push(Completion::Command {
                session: key,
                sequence,
                index: Index::ZERO,
                outcome,
            });
        }
        self.completions
            .push(match (session.identity, session.closing) {
                (_, CloseStage::Requested | CloseStage::Wanted) => {
                    Completion::Closed { session: key }
                }
                (None, CloseStage::NotClosing) => Completion::NotOpened {
                    session: key,
                    refusal,
                },
                (Some(_), CloseStage::NotClosing) => Completion::Lost {
                    session: key,
                    refusal,
                },
            });
        self.fail_queries_of(key, refusal);
    }

    /// Returns the interval between keep-alives: a quarter of the session timeout or half of the response timeout
    /// (`silence_ns`), whichever is shorter, but at least `KEEP_ALIVE_NS_MIN`.
    pub(super) fn keep_alive_interval_ns(&self) -> u64 {
        let quarter_ns = u64::from(self.options.session_timeout_ms) * 1_000_000 / 4;
        quarter_ns
            .min(self.options.silence_ns / 2)
            .max(KEEP_ALIVE_NS_MIN)
    }

    /// Called when a map has arrived. Resumes the sessions and queries that were waiting for a map.
    pub(super) fn resume_after_map(&mut self) {
        let unbound: Vec<_> = self
            .sessions
            .keys()
            .filter(|key| {
                self.sessions.get(*key).is_some_and(|session| {
                    session.binding == Binding::Unbound && session.paused_until_ns.is_none()
                })
            })
            .collect();
        for key in unbound {
            self.bind(key);
        }
        self.send_waiting_queries();
    }
}
