//! Chooses a node for each query, and sends the query there.
//!
//! A query of a session normally goes to the replica that the session reads from, which is the leader by default. At
//! the level `BoundedLinearizable`, it always goes to the leader. A query without a session goes to the leader or to
//! another member, depending on the options. The client finds these nodes in the *map*, its copy of the cluster's nodes
//! and groups.
//!
//! Two other kinds of request take the same path, because they are retried like queries:
//!
//! * `QueryKind::Loose` is a command without a session.
//! * `QueryKind::Identify` asks a replica for its group's identity.
//!
//! A parameter `slot` is the query's position in the table of queries. It spreads the queries over the parallel
//! connections to a shard. `Rules` are the protocol versions, each named after a feature that it added.

use super::readers::ReplicaChoice;
use super::request_number::RequestNumber;
use super::{Protocol, Timer};
use crate::options::ReadFrom;
use crate::protocol::keys::{ConnectionId, QueryKey, SessionKey};
use crate::protocol::state::query::QueryKind;
use crate::protocol::state::session::Binding;
use crate::strategy::ReadAt;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, NodeId, SequenceNumber};
use margay_wire::Refusal;
use margay_wire::client::{
    Attachment, Identify, LaterQuery, LooseCommand, Query, QueryLevel, RecentQuery,
};

/// Where a query can be sent at the moment, or why it cannot be sent.
enum Route {
    /// The query can be sent on this connection. The other fields are the session's number on that connection, and the
    /// highest log index that the session has seen.
    On(ConnectionId, Attachment, Index),
    /// The query must wait, for example for a connection.
    Wait,
    /// The map does not contain this group.
    NoGroup,
    /// The query's session has ended.
    SessionEnded,
}

impl Route {
    /// Returns the route of a query without a session.
    const fn sessionless(connection: ConnectionId) -> Self {
        Self::On(connection, Attachment::NONE, Index::ZERO)
    }
}

impl Protocol {
    /// Sends a query, or lets it wait if its connection or its group's entry in the map is missing.
    pub(super) fn send_query(&mut self, key: QueryKey) {
        let Some(query) = self.queries.get_mut(key) else {
            return;
        };
        if query.sent_on.is_some() {
            return;
        }
        let (session, group) = (query.session, query.group);
        let (refused_by, rotation) = (query.refused_by, query.rotation);
        let failures = query.backoff.failures() as usize;
        let (level, after_command, read_at) = (query.level, query.after_command, query.read_at);
        let read_from = match (query.kind, read_at) {
            (QueryKind::Loose, _) => ReadFrom::Leader,
            // `ReadAt::Leader` is the default, which the client's options can override.
            (_, ReadAt::Leader) => self.options.read_from,
            // This level is faster than `Linearizable` only at the leader, which has the lease.
            _ if level == QueryLevel::BoundedLinearizable => ReadFrom::Leader,
            (_, ReadAt::Follower) => ReadFrom::Followers,
            (_, ReadAt::Nearest | ReadAt::Node(_)) => ReadFrom::Any,
        };
        let choice = match (session, read_from) {
            (None, ReadFrom::Any) => {
                self.choose_replica(read_at, group, key.slot, 0, [refused_by, None])
            }
            (Some(_), _) | (None, ReadFrom::Leader | ReadFrom::Followers) => ReplicaChoice::None,
        };
        let route = match (session, choice) {
            (Some(session), _) => self.route_in_session(session, level, after_command),
            (None, ReplicaChoice::Node(_, connection)) => Route::sessionless(connection),
            (None, ReplicaChoice::Dialing) => Route::Wait,
            (None, ReplicaChoice::None) if read_from == ReadFrom::Leader => {
                self.route_to_leader(group, key.slot)
            }
            (None, ReplicaChoice::None) => {
                let excluded = self.excluded_leader(group, read_from, failures);
                self.route_to_member(group, [refused_by, excluded], rotation, key.slot, failures)
            }
        };
        match route {
            Route::On(connection, attachment, seen) => {
                self.write_query(key, connection, attachment, seen)
            }
            // `send_queries_of` sends this query later, for example when the session is bound.
            Route::Wait if session.is_some() => {}
            Route::Wait => self.queries.waiting.push(key),
            Route::NoGroup if self.router.is_deleted(group) => {
                self.finish_query_refused(key, Refusal::NotFound);
            }
            Route::NoGroup => self.await_group(key),
            Route::SessionEnded => self.finish_query_refused(key, Refusal::UnknownSession),
        }
    }

    fn write_query(
        &mut self,
        key: QueryKey,
        connection: ConnectionId,
        attachment: Attachment,
        seen: Index,
    ) {
        let Some(query) = self.queries.get_mut(key) else {
            return;
        };
        let (kind, group, session) = (query.kind, query.group, query.session);
        let level = query.level;
        query.sent_on = Some(connection);
        let payload = core::mem::take(&mut query.payload);
        let (operation, after_command) = (query.operation, query.after_command);
        let identity = session.and_then(|it| self.sessions.get(it)?.identity);
        let request = Query {
            attachment,
            group,
            operation,
            level,
            seen: seen.max(self.token_floor(group, identity.map(|it| it.incarnation))),
            issued: after_command,
            payload: &payload,
        };
        let number = RequestNumber::of_query(key.slot, key.generation).pack();
        self.write(connection, |out| match kind {
            QueryKind::Recent(age_ms) => RecentQuery::new(request, age_ms).write(out, number),
            QueryKind::Later(index) => LaterQuery::new(request, index).write(out, number),
            QueryKind::Query => request.write(out, number),
            QueryKind::Loose => LooseCommand {
                group,
                payload: &payload,
            }
            .write(out, number),
            QueryKind::Identify(index) => Identify::new(group, index).write(out, number),
        });
        if let Some(query) = self.queries.get_mut(key) {
            query.payload = payload;
        }
    }

    /// Returns the sequence number of the session's last command, which a new query must reflect. Returns 0 if there is
    /// no such command, or if the level is `Causal`.
    pub(super) fn last_command_to_reflect(
        &self,
        session: Option<SessionKey>,
        level: QueryLevel,
    ) -> SequenceNumber {
        let session = session.filter(|_| level != QueryLevel::Causal);
        let session = session.and_then(|key| self.sessions.get(key));
        SequenceNumber::new(session.map_or(0, |it| it.sequencer.next().number() - 1))
    }

    /// Routes a query of the session `key`. `after_command` is the last command that the query must reflect.
    fn route_in_session(
        &self,
        key: SessionKey,
        level: QueryLevel,
        after_command: SequenceNumber,
    ) -> Route {
        let Some(session) = self.sessions.get(key) else {
            return Route::SessionEnded;
        };
        // If the leader is overloaded, the command that the query must reflect may still be queued in this client. Then
        // keep the query here too. A replica could only hold it, which takes capacity from the queries of other
        // clients.
        let is_held_back = session.sequencer.is_unsent(after_command) && self.awaits_turn(key);
        let awaits_reader = session
            .read_binding
            .as_ref()
            .is_some_and(|it| it.holds_until_ns > 0);
        if is_held_back || awaits_reader {
            return Route::Wait;
        }
        let seen = session.seen;
        let seen = match mutant::is(Mutant::ReadGoesBack) {
            true => Index::ZERO,
            false => seen,
        };
        let reader = session
            .reader()
            .filter(|_| level != QueryLevel::BoundedLinearizable);
        match (reader, session.binding) {
            (Some(reader), _) => Route::On(reader.connection, reader.attachment, seen),
            (None, Binding::Bound(connection, attachment)) => {
                Route::On(connection, attachment, seen)
            }
            (None, Binding::Unbound | Binding::Waiting | Binding::Requested(_)) => Route::Wait,
        }
    }

    /// Routes a query without a session to the presumed leader of its group.
    fn route_to_leader(&mut self, group: GroupId, slot: u32) -> Route {
        let Some(node) = self.router.target(group) else {
            return Route::NoGroup;
        };
        self.connection_or_dial(node, group, slot)
            .map_or(Route::Wait, Route::sessionless)
    }

    /// Lets a query wait for a map that contains its group.
    ///
    /// Such a map is requested at most once in `retry_ns_max`. Without that pause, a map request would always be in
    /// flight, and callers that wait for the map to be up to date would wait forever.
    fn await_group(&mut self, key: QueryKey) {
        self.queries.waiting.push(key);
        if self.queries.next_map_request_ns > self.now_ns {
            return;
        }
        let due_ns = self.now_ns + self.options.retry_ns_max;
        self.queries.next_map_request_ns = due_ns;
        self.timers.insert((due_ns, Timer::Queries));
        self.want_newer_map();
    }

    /// Routes a query to the first member with a ready connection, starting at the member that `rotation` selects.
    /// Members without a ready connection are dialed and skipped. `failures` is the number of failed attempts so far.
    ///
    /// `avoided` names up to two members to skip:
    ///
    /// * The member that last refused the query. It is still used if no other member is ready.
    /// * The leader, if it must not be asked.
    fn route_to_member(
        &mut self,
        group: GroupId,
        avoided @ [refused_by, _]: [Option<NodeId>; 2],
        rotation: usize,
        slot: u32,
        failures: usize,
    ) -> Route {
        if self.router.members(group).is_empty() {
            return Route::NoGroup;
        }
        let is_eligible = |node: &&NodeId| !avoided.contains(&Some(**node));
        let others = self
            .router
            .members(group)
            .iter()
            .filter(is_eligible)
            .count();
        // Shift the start as the failures add up. Only the last node that refused is skipped, so the query could
        // otherwise alternate between two nodes that both refuse.
        let rotation = rotation.wrapping_add(failures / others.max(1));
        for offset in 0..others {
            let position = rotation.wrapping_add(offset) % others;
            let mut nodes = self.router.members(group).iter().filter(is_eligible);
            let node = nodes.nth(position).copied();
            if let Some(connection) =
                node.and_then(|node| self.connection_or_dial(node, group, slot))
            {
                return Route::sessionless(connection);
            }
        }
        refused_by
            .and_then(|node| self.connection_or_dial(node, group, slot))
            .map_or(Route::Wait, Route::sessionless)
    }

    /// Returns the leader if the query should avoid it and go to a follower. Returns `None` once no follower is
    /// reachable, or once the number of failed attempts (`failures`) has reached the number of followers.
    fn excluded_leader(
        &self,
        group: GroupId,
        read_from: ReadFrom,
        failures: usize,
    ) -> Option<NodeId> {
        let leader = match read_from {
            ReadFrom::Followers => self.router.leader(group)?,
            ReadFrom::Leader | ReadFrom::Any => return None,
        };
        let members = self.router.members(group);
        let mut others = members.iter().filter(|node| **node != leader);
        let has_live_follower = others.any(|node| !self.has_failed_link(*node, group));
        (has_live_follower && failures + 1 < members.len()).then_some(leader)
    }

    /// Returns the ready connection to the group's shard on this node. If there is none, dials it and returns `None`.
    pub(super) fn connection_or_dial(
        &mut self,
        node: NodeId,
        group: GroupId,
        slot: u32,
    ) -> Option<ConnectionId> {
        let shard = self.router.shard(node, group);
        let link = self.shard_link(node, shard, slot);
        let connection = self.ready_connection(link);
        if connection.is_none() {
            self.ensure_dialed(link);
        }
        connection
    }

    /// Sends the waiting queries of a session, except those that are backing off. Called when the session:
    ///
    /// * is bound to the leader,
    /// * has had its turn at an overloaded leader, or
    /// * stops waiting for the replica that it reads from.
    pub(super) fn send_queries_of(&mut self, session: SessionKey) {
        for key in self.queries.of_session(session) {
            if !self.queries.is_paused(key) {
                self.send_query(key);
            }
        }
    }

    /// Tries to send the queries without a session that wait for a connection or a map.
    pub(super) fn send_waiting_queries(&mut self) {
        if self.queries.waiting.is_empty() {
            return;
        }
        for key in core::mem::take(&mut self.queries.waiting) {
            self.send_query(key);
        }
    }
}
