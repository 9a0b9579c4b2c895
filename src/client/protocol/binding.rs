//! Binds sessions to the leader of their group: gets the map and a link, opens or attaches, and repeats this after each
//! change.

use super::completion::{Completion, Outcome};
use super::request_number::{RequestKind, RequestNumber};
use super::{Protocol, Timer};
use crate::protocol::ConnectionId;
use crate::protocol::SessionKey;
use crate::protocol::events::StreamState;
use crate::protocol::state::link::{Link, Target};
use crate::protocol::state::sequencer::Delivery;
use crate::protocol::state::session::{Binding, CloseStage};
use margay_types::{GroupId, Index, NodeId, Rules, SequenceNumber, ShardId, Term};
use margay_wire::Refusal;
use margay_wire::client::{Attach, Attached, Close, Command};

/// Number of redirects in a row that are followed at once. Further ones are delayed.
const REDIRECTS_AT_ONCE: u32 = 2;

/// A binding or a connection that lasted this long was a success, and the next failure counts as the first one. Without
/// this limit, a connection that breaks as soon as it is used would be retried without growing delays.
pub(super) const STABLE_AFTER_NS: u64 = 1_000_000_000;

/// Shortest interval between keep-alives, even if the session timeout is shorter.
const KEEP_ALIVE_NS_MIN: u64 = 500_000;

impl Protocol {
    /// Takes the next step for an unbound session: asks its leader, or waits for what is missing.
    pub(super) fn bind(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        session.binding = Binding::Unbound;
        session.paused_until_ns = None;
        if session.closing == CloseStage::Wanted && session.identity.is_none() {
            // The caller no longer wants this session.
            self.close_unopened(key);
            return;
        }
        let (group, moves) = (session.group, session.lane_offset);
        if self.router.is_deleted(group) {
            self.end_session(key, Refusal::NotFound);
            return;
        }
        let Some(node) = self.router.target(group) else {
            self.want_newer_map();
            if self.router.map().is_some() {
                self.rebind_later(key, 0);
            }
            return;
        };
        let shard = self.router.shard(node, group);
        let lane = key.slot.wrapping_add(moves);
        let number = self.shard_link(node, shard, lane);
        if let Some(connection) = self.ready(number) {
            self.ask_to_bind(key, connection);
            return;
        }
        if let (Some(session), Some(link)) = (
            self.sessions.get_mut(key),
            self.links.get_mut(number as usize),
        ) {
            session.binding = Binding::Waiting;
            link.waiting.push(key);
        }
        self.want_link(number);
    }

    fn ask_to_bind(&mut self, key: SessionKey, connection: ConnectionId) {
        let knows_keys = self.supports(connection, Rules::TRUST);
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        if session.is_keyed() && !knows_keys {
            // An older node would let another command with the same key replace the session.
            return self.end_session(key, Refusal::BadRequest);
        }
        session.begin_epoch();
        session.binding = Binding::Asked(connection);
        let number =
            RequestNumber::of_session(key, session, RequestKind::Bind, SequenceNumber::new(0))
                .pack();
        let (open, events_received) = (session.open(), session.events_received);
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

    /// Unbinds a session and looks for its leader again: at once for the first hops, then with a delay.
    pub(super) fn rebind_later(&mut self, key: SessionKey, least_ns: u64) {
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
        // Binding resends everything. Until then nothing is on the wire, so no refusal can apply.
        session.sequencer.rewind_all();
        session.redirects += 1;
        if session.redirects <= REDIRECTS_AT_ONCE && least_ns == 0 && self.router.map().is_some() {
            self.bind(key);
            return;
        }
        let delay_ns = session.backoff.delay_ns(&mut self.random, bounds, least_ns);
        let due_ns = self.now_ns + delay_ns;
        session.paused_until_ns = Some(due_ns);
        self.timers.insert((due_ns, Timer::Session(key)));
        // If nobody leads for long, the leader may have taken the place of a node that still answers here.
        if session.redirects > REDIRECTS_AT_ONCE && session.redirects.is_power_of_two() {
            self.want_map();
        }
    }

    /// Resends everything in flight. If there are several connections to the shard, uses the next one.
    pub(super) fn resend_in_flight(&mut self, key: SessionKey) {
        let has_one_lane = self.options.connections_per_shard <= 1;
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        if !matches!(session.binding, Binding::Bound(..)) {
            // Binding resends everything anyway, and a new epoch would invalidate the answer to the bind request.
            return;
        }
        if has_one_lane {
            session.begin_epoch();
            session.sequencer.rewind_all();
            self.transmit(key);
        } else {
            session.lane_offset = session.lane_offset.wrapping_add(1);
            session.redirects = 0;
            self.rebind_later(key, 0);
        }
    }

    /// Follows a hint about the leader. If that node cannot be reached now, it will soon be replaced by an election, so
    /// the client asks the members instead of waiting for it.
    pub(super) fn follow_hint(
        &mut self,
        group: GroupId,
        (leader, term): (Option<NodeId>, Term),
        asked: Option<NodeId>,
    ) {
        self.router.on_hint(group, leader, term, asked);
        match leader {
            Some(leader) if self.router.address(leader, ShardId::ANY).is_none() => self.want_map(),
            Some(leader) if self.is_failing(leader, group) => self.router.on_unreachable(leader),
            Some(_) | None => {}
        }
    }

    /// The node that was asked has no replica of the group: not yet, or not any more.
    pub(super) fn on_group_absent(&mut self, group: GroupId, asked: Option<NodeId>) {
        self.router.on_hint(group, None, Term::default(), asked);
        self.want_map();
    }

    fn is_failing(&self, node: NodeId, group: GroupId) -> bool {
        self.has_link(node, group, |link| link.is_failing(self.now_ns))
    }

    /// Whether the last connection to this group on this node failed and there is no new one.
    pub(super) fn has_failed(&self, node: NodeId, group: GroupId) -> bool {
        self.has_link(node, group, |link| {
            !link.is_ready() && link.backoff.failures() > 0
        })
    }

    /// Whether a link to this group on this node meets the condition.
    fn has_link(&self, node: NodeId, group: GroupId, predicate: impl Fn(&Link) -> bool) -> bool {
        let shard = self.router.shard(node, group);
        (0..self.options.connections_per_shard.max(1)).any(|lane| {
            let number = self.link_of.get(&Target::Shard { node, shard, lane });
            let link = number.and_then(|number| self.links.get(*number as usize));
            link.is_some_and(&predicate)
        })
    }

    /// Pauses a session that stays bound. After the delay it resends everything unanswered.
    pub(super) fn pause(&mut self, key: SessionKey, least_ns: u64) {
        let bounds = self.retry_bounds();
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        session.begin_epoch();
        let delay_ns = session.backoff.delay_ns(&mut self.random, bounds, least_ns);
        let due_ns = self.now_ns + delay_ns;
        session.paused_until_ns = Some(due_ns);
        self.timers.insert((due_ns, Timer::Session(key)));
    }

    /// Continues a session whose pause is over.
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
            Binding::Waiting | Binding::Asked(_) => {}
        }
    }

    /// Sends the unsent commands of a bound session, in order. When none are left and the session should close, closes
    /// it. Returns the number of requests sent.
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
        // Borrows the two fields separately, so that commands go directly from the session to the link.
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
        if session.can_close() {
            session.closing = CloseStage::Asked;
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

    /// Removes a session that is closed before any server knows it. This needs no request.
    fn close_unopened(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let is_unknown = session.identity.is_none() && session.connection().is_none();
        if session.closing == CloseStage::Wanted && is_unknown {
            self.sessions.remove(key);
            self.completions.push(Completion::Closed { session: key });
        }
    }

    /// The session is bound. Resends everything unanswered, in order.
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
        let is_new = session.bindings == 0;
        session.sequencer.rewind_all();
        session
            .sequencer
            .apply_bind_mutants(attached.session, attached.next);
        if let Some(link) = self.link_mut(connection) {
            link.attachments.insert(attachment.0, key);
        }
        self.begin_keep_alives(connection);
        self.follow_leader(key, connection);
        self.listen_anew(key);
        match is_new {
            true => self.begin_renewing(key),
            false => self.renew(key),
        }
        self.transmit(key);
        self.send_queries_of(key);
    }

    /// The session is lost. Commands that were sent complete with an unknown outcome.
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
        self.changed.remove(&key);
        while let Some((sequence, delivery)) = session.sequencer.abandon_oldest() {
            let outcome = match delivery {
                Delivery::NotApplied => Outcome::Refused(refusal),
                Delivery::MaybeApplied => Outcome::Unknown,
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
                (_, CloseStage::Asked | CloseStage::Wanted) => Completion::Closed { session: key },
                (None, CloseStage::No) => Completion::NotOpened {
                    session: key,
                    refusal,
                },
                (Some(_), CloseStage::No) => Completion::Lost {
                    session: key,
                    refusal,
                },
            });
        self.fail_queries_of(key, refusal);
    }

    /// A quarter of the session timeout, or less if that is needed to notice a silent connection.
    pub(super) fn keep_alive_interval_ns(&self) -> u64 {
        let quarter_ns = u64::from(self.options.session_timeout_ms) * 1_000_000 / 4;
        quarter_ns
            .min(self.options.silence_ns / 2)
            .max(KEEP_ALIVE_NS_MIN)
    }

    /// Continues everything that waited for a map.
    pub(super) fn on_map(&mut self) {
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
