//! Binds a session to a *read replica* (`reader` in names): a replica other than the leader that answers the session's
//! queries and sends its events. *Events* are numbered messages from the state machine to the session.
//!
//! The session stays bound to the leader as well, for its commands. The session leaves a read replica that refuses its
//! requests, stays silent, or falls behind with events. While the session has no read replica, the leader serves it. So
//! a follower that is gone delays calls only until the client notices that.

use super::Protocol;
use super::request_number::{RequestKind, RequestNumber, SEQUENCE_MASK};
use crate::protocol::keys::{ConnectionId, SessionKey};
use crate::protocol::state::read_binding::{ReadBinding, ReadReplica, Stage};
use crate::protocol::state::session::{Binding, CloseStage};
use crate::protocol::state::timer::Timer;
use crate::strategy::ReadAt;
use margay_types::{GroupId, NodeId, SequenceNumber};
use margay_wire::client::{self, Answer, Response};
use margay_wire::{Code, WireError};

/// The longest duration of the *hold*, in which the first queries of a session wait for a read replica. It counts from
/// the session's first binding to the leader. Afterwards the queries go to the leader.
const HOLD_NS: u64 = 500_000_000;

/// How long a session waits for an event that is known to exist. If the read replica sends no event in this time, the
/// session leaves it.
const EVENT_TIMEOUT_NS: u64 = 500_000_000;

/// How long a session avoids a read replica that it had to leave.
///
/// This is also the longest backoff between two searches for a replica, unless `retry_ns_max` is greater.
const AVOID_NS: u64 = 1_000_000_000;

/// Limits how often a session retries a replica that answers `NotReady`. A replica gives that answer until it has
/// applied the entry that opened the session. Every backoff in the session's search for a replica counts towards the
/// limit, whatever its cause.
const NOT_READY_COUNT_MAX: u32 = 5;

/// The result of looking for a replica.
pub(super) enum ReplicaChoice {
    Node(NodeId, ConnectionId),
    /// A connection to a candidate is still being established.
    Dialing,
    None,
}

impl Protocol {
    /// Returns the node of the session's read replica, which answers its queries and sends its events. Returns `None`
    /// while the leader serves the session.
    #[must_use]
    pub fn reads_at(&self, key: SessionKey) -> Option<NodeId> {
        Some(self.sessions.get(key)?.reader()?.node)
    }

    /// Returns the session's state for finding and using a read replica, or `None` if it always reads from the leader.
    fn reading(&mut self, key: SessionKey) -> Option<&mut ReadBinding> {
        self.sessions.get_mut(key)?.read_binding.as_deref_mut()
    }

    /// Called when a session has been bound to a leader. Leaves the read replica if that replica is now the leader, or
    /// if the leader's version does not support read replicas. Then looks for a read replica if the session has none.
    pub(super) fn on_bound_to_leader(&mut self, key: SessionKey, leader: ConnectionId) {
        let (now_ns, node) = (self.now_ns, self.node_of(leader));
        let Some(reading) = self.reading(key) else {
            return;
        };
        reading.holds_until_ns = reading.holds_until_ns.min(now_ns + HOLD_NS);
        if let Some(reader) = reading.connection()
            && self.node_of(reader) == node
        {
            self.leave_reader(key);
        }
        self.seek_reader(key);
    }

    /// Runs the check that `check_reader_after` scheduled for `due_ns`, unless another check has replaced it. Leaves a
    /// replica that has not answered the attach request, or whose events have stalled. Looks for a replica if the
    /// session has none.
    pub(super) fn on_reader_timer(&mut self, key: SessionKey, due_ns: u64) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let reading = session.read_binding.as_mut();
        let Some(reading) = reading.filter(|it| it.check_at_ns == due_ns) else {
            return;
        };
        match reading.stage {
            Stage::Bound(_) if reading.events_at_stall.take() == Some(session.events_received) => {
                self.leave_reader(key);
            }
            Stage::Bound(_) => self.expect_events(key, 0),
            Stage::Attaching(_) => self.leave_reader(key),
            Stage::AtLeader => self.seek_reader(key),
        }
    }

    /// Schedules `on_reader_timer` to run after `time_ns`. This replaces the check that was scheduled before.
    fn check_reader_after(&mut self, key: SessionKey, time_ns: u64) {
        let due_ns = self.now_ns + time_ns;
        if let Some(reading) = self.reading(key) {
            reading.check_at_ns = due_ns;
            self.timers.insert((due_ns, Timer::Reader(key)));
        }
    }

    fn seek_reader_later(&mut self, key: SessionKey) {
        let bounds = self.options.retry_ns_min..AVOID_NS.max(self.options.retry_ns_max);
        let session = self.sessions.get_mut(key);
        if let Some(reading) = session.and_then(|it| it.read_binding.as_mut()) {
            let delay_ns = reading.backoff.next_delay_ns(&mut self.random, bounds, 0);
            self.check_reader_after(key, delay_ns);
        }
    }

    /// Chooses a read replica according to the session's `ReadAt`, and sends it an attach request. Does nothing while
    /// the session is not bound to a leader; `on_bound_to_leader` calls this function again.
    fn seek_reader(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let (Binding::Bound(leader, _), Some(reading), CloseStage::NotClosing) =
            (session.binding, &session.read_binding, session.closing)
        else {
            return;
        };
        if reading.stage != Stage::AtLeader {
            return;
        }
        let avoided = reading
            .avoided
            .filter(|(_, until_ns)| *until_ns > self.now_ns);
        let (read_at, group, rotation) = (reading.read_at, session.group, reading.rotation);
        let leader_node = self.node_of(leader);
        let excluded = [
            avoided.map(|(node, _)| node),
            leader_node.filter(|_| read_at == ReadAt::Follower),
        ];
        let choice = self.choose_replica(read_at, group, key.slot, rotation, excluded);
        if matches!(choice, ReplicaChoice::None) {
            self.refresh_map_if_old();
        }
        match choice {
            ReplicaChoice::Node(node, connection) if Some(node) != leader_node => {
                self.attach_to_reader(key, connection);
            }
            ReplicaChoice::Dialing => self.seek_reader_later(key),
            ReplicaChoice::Node(..) | ReplicaChoice::None => {
                self.end_hold(key);
                self.seek_reader_later(key);
            }
        }
        if self.reading(key).is_some_and(|it| it.holds_until_ns > 0) {
            self.arm_hold_timer(key);
        }
    }

    /// Sets the timer that ends the hold (see `HOLD_NS`).
    fn arm_hold_timer(&mut self, key: SessionKey) {
        if let Some(due_ns) = self.reading(key).map(|it| it.holds_until_ns) {
            self.timers.insert((due_ns, Timer::Hold(key)));
        }
    }

    /// Ends the hold (see `HOLD_NS`), and sends the queries that waited.
    pub(super) fn end_hold(&mut self, key: SessionKey) {
        if let Some(reading) = self.reading(key) {
            reading.holds_until_ns = 0;
            self.send_queries_of(key);
        }
    }

    /// Chooses a member of the group according to `read_at`, and dials candidates that have no connection. For
    /// `Nearest`, prefers the shortest round-trip time. Otherwise takes the first candidate whose connection has not
    /// failed.
    ///
    /// * `slot` selects one of the parallel connections to a shard.
    /// * `rotation` selects the first candidate.
    /// * `excluded` lists the nodes that must not be chosen.
    pub(super) fn choose_replica(
        &mut self,
        read_at: ReadAt,
        group: GroupId,
        slot: u32,
        rotation: usize,
        excluded: [Option<NodeId>; 2],
    ) -> ReplicaChoice {
        let mut nodes = self.router.members(group).to_vec();
        nodes.retain(|node| !excluded.contains(&Some(*node)));
        match read_at {
            ReadAt::Leader => return ReplicaChoice::None,
            ReadAt::Node(wanted) => nodes.retain(|node| *node == wanted),
            ReadAt::Follower | ReadAt::Nearest => {}
        }
        let first = rotation.checked_rem(nodes.len()).unwrap_or(0);
        nodes.rotate_left(first);
        let (mut best, mut is_dialing) = (None, false);
        for node in nodes {
            match self.connection_or_dial(node, group, slot) {
                Some(connection) => {
                    let time_ns = self.link(connection).map(|link| link.hello_rtt_ns);
                    let candidate = (time_ns, node, connection);
                    best = Some(best.map_or(candidate, |best| candidate.min(best)));
                }
                None if self.has_failed_link(node, group) => continue,
                None => is_dialing = true,
            }
            if read_at != ReadAt::Nearest {
                break;
            }
        }
        let leader = self.router.leader(group);
        match best {
            // The leader may be the best so far only because its connection was ready first, so wait for the other
            // dials.
            Some((_, node, _)) if is_dialing && Some(node) == leader => ReplicaChoice::Dialing,
            Some((_, node, connection)) => ReplicaChoice::Node(node, connection),
            None if is_dialing => ReplicaChoice::Dialing,
            None => ReplicaChoice::None,
        }
    }

    fn attach_to_reader(&mut self, key: SessionKey, connection: ConnectionId) {
        let attach = self.attach_elsewhere(key);
        let (Some(attach), Some(session)) = (attach, self.sessions.get_mut(key)) else {
            return;
        };
        let Some(reading) = &mut session.read_binding else {
            return;
        };
        reading.stage = Stage::Attaching(connection);
        reading.attach_number = reading.attach_number % SEQUENCE_MASK + 1;
        let attempt = SequenceNumber::new(reading.attach_number);
        let number = RequestNumber::of_session(key, session, RequestKind::Bind, attempt).pack();
        self.write(connection, |out| attach.write_as_reader(out, number));
        self.check_reader_after(key, self.options.silence_ns);
    }

    /// Handles a replica's answer to the request of `attach_to_reader`.
    pub(super) fn on_reader_answer(
        &mut self,
        connection: ConnectionId,
        number: RequestNumber,
        response: Response<'_>,
    ) -> Result<(), WireError> {
        let (Some(key), Some(node)) = (self.session_of(number), self.node_of(connection)) else {
            return Ok(());
        };
        let is_awaited = |it: &&mut ReadBinding| {
            it.stage == Stage::Attaching(connection) && it.attach_number == number.sequence
        };
        let Some(reading) = self.reading(key).filter(is_awaited) else {
            return Ok(());
        };
        match response.answer {
            Answer::Done(output) => {
                let attachment = client::attached(output)?.attachment;
                reading.stage = Stage::Bound(ReadReplica {
                    connection,
                    attachment,
                    node,
                });
                reading.backoff.reset();
                if let Some(link) = self.link_mut(connection) {
                    link.readers.insert(attachment.0, key);
                }
                self.begin_keep_alives(connection);
                self.resubscribe(key);
                self.expect_events(key, 0);
                self.end_hold(key);
            }
            Answer::Refused(refusal)
                if refusal.code() == Code::NotReady
                    && reading.backoff.failures() < NOT_READY_COUNT_MAX =>
            {
                reading.stage = Stage::AtLeader;
                self.seek_reader_later(key);
            }
            // The session does not end here, whatever the refusal says. Only the leader decides whether it has ended.
            Answer::Refused(refusal) => {
                if refusal.code() == Code::UnknownGroup {
                    self.want_map();
                }
                self.leave_reader(key);
            }
        }
        Ok(())
    }

    /// Records that the session's events up to `number` exist. Pass 0 to recheck without recording anything.
    ///
    /// Sets a timer if the read replica has not sent all events that are known to exist. A stopped or stuck replica
    /// reports nothing, so the client needs this timer to detect it.
    pub(super) fn expect_events(&mut self, key: SessionKey, number: u64) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let is_bound = session.reader().is_some();
        let Some(reading) = &mut session.read_binding else {
            return;
        };
        reading.announced_event = reading.announced_event.max(number);
        if is_bound
            && reading.announced_event > session.events_received
            && reading.events_at_stall.is_none()
        {
            reading.events_at_stall = Some(session.events_received);
            self.check_reader_after(key, EVENT_TIMEOUT_NS);
        }
    }

    /// Leaves the read replica, and resends its unanswered queries to the leader. The leader serves the session until
    /// another replica is found.
    pub(super) fn leave_reader(&mut self, key: SessionKey) {
        let Some(connection) = self.reading(key).and_then(|it| it.connection()) else {
            return;
        };
        let until_ns = self.now_ns + AVOID_NS;
        let avoided = self.node_of(connection).map(|node| (node, until_ns));
        let Some(reading) = self.reading(key) else {
            return;
        };
        let stage = core::mem::replace(&mut reading.stage, Stage::AtLeader);
        (reading.avoided, reading.events_at_stall) = (avoided, None);
        reading.rotation = reading.rotation.wrapping_add(1);
        if let Stage::Bound(reader) = stage {
            if let Some(link) = self.link_mut(connection) {
                link.readers.remove(&reader.attachment.0);
            }
            self.resubscribe(key);
            self.stop_listening(key, reader);
            for query in self.queries.of_session(key) {
                if let Some(query) = self.queries.get_mut(query) {
                    query.sent_on.take_if(|on| *on == connection);
                }
            }
        }
        self.end_hold(key);
        self.seek_reader_later(key);
    }
}
