//! Abandons a silent leader as soon as its group has elected another leader.
//!
//! A host that dies or freezes does not close its connections, so the client would otherwise wait for the whole silence
//! timeout. When a connection has been silent for a while, the client therefore *probes* another member of the group,
//! to ask who leads:
//!
//! * If that member names the silent node or no leader, the client keeps the connection, and probes again later.
//! * If that member is the leader itself or names a third node, the client closes the silent connection.
//!
//! A probe is a request to attach to a session that cannot exist. So it changes nothing, and servers of all versions
//! answer it.
//!
//! A *link* is the client's state for one destination. It outlasts its connections, which it numbers by generation
//! (`ConnectionId::generation`).

use super::Protocol;
use super::request_number::{RequestKind, RequestNumber};
use crate::protocol::keys::ConnectionId;
use crate::protocol::state::link::Target;
use margay_types::{ClientId, GroupId, NodeId, SessionId, ShardId};
use margay_wire::client::{Answer, Attach, Response};

/// How long a connection must be silent before the first probe. It is a little less than the default election timeout
/// of 300 ms.
pub(super) const PROBE_AFTER_NS: u64 = 250_000_000;
/// The pause between two probes is the duration of the silence so far, divided by this number.
pub(super) const PROBE_PAUSE_DIVISOR: u64 = 8;

impl RequestNumber {
    /// Returns the request number of a probe. The answer repeats the number, which tells `on_probe_answer` the silent
    /// link and the group.
    ///
    /// A probe shares its kind with the requests for the cluster's map, whose `slot` is 0. So `slot` holds `link + 1`.
    /// The group id takes the bits in which a query has its generation.
    const fn of_probe(link: u32, group: GroupId) -> Self {
        Self {
            kind: RequestKind::Map,
            ..Self::of_query(link + 1, group.number())
        }
    }

    pub(super) const fn is_probe(self) -> bool {
        matches!(self.kind, RequestKind::Map) && self.slot > 0
    }
}

impl Protocol {
    /// Sends one probe, for one of the groups that wait for the silent connection. Successive calls rotate through
    /// these groups, and through the other members of each group. If the chosen member is not connected, only dials it.
    pub(super) fn probe(&mut self, silent: ConnectionId) {
        let Some(link) = self.link_mut(silent) else {
            return;
        };
        let Target::Shard { node, shard, .. } = link.target else {
            return;
        };
        let attempt = usize::from(link.probes);
        link.probes = link.probes.wrapping_add(1);
        let groups = self.groups_waiting_for(silent, node, shard);
        let Some(group) = nth_wrapping(&groups, attempt) else {
            return;
        };
        let mut others = self.router.members(group).to_vec();
        others.retain(|it| *it != node);
        let Some(member) = nth_wrapping(&others, attempt % groups.len() + attempt / groups.len())
        else {
            return;
        };
        let link = self.shard_link(member, self.router.shard(member, group), 0);
        let Some(connection) = self.ready_connection(link) else {
            return self.ensure_dialed(link);
        };
        let probe = Attach {
            client: ClientId::ZERO,
            session: SessionId::new(0),
            events_received: 0,
            group,
            incarnation: 0,
        };
        let number = RequestNumber::of_probe(silent.link, group).pack();
        self.write(connection, |out| probe.write(out, number));
    }

    /// Returns the groups whose sessions or queries wait for `connection`, which leads to `shard` of `node`.
    fn groups_waiting_for(
        &self,
        connection: ConnectionId,
        node: NodeId,
        shard: ShardId,
    ) -> Vec<GroupId> {
        let waiting = self.link(connection).map_or(&[][..], |it| &it.waiting);
        let waiting = waiting.iter().filter_map(|key| self.sessions.get(*key));
        let sessions = self
            .sessions
            .keys()
            .filter_map(|key| self.sessions.get(key));
        let bound = sessions.filter(|it| it.connection() == Some(connection));
        let queries = self.queries.groups().filter(|(group, sent_on)| {
            sent_on.is_none_or(|it| it == connection)
                && self.router.is_routed_to(*group, node, shard)
        });
        let routed = queries.map(|(group, _)| group);
        let mut groups: Vec<GroupId> = bound
            .chain(waiting)
            .map(|it| it.group)
            .chain(routed)
            .collect();
        groups.sort_unstable();
        groups.dedup();
        groups
    }

    /// Learns the leader from the answer to a probe. Closes the silent connection if it is still silent, and another
    /// node leads the group.
    pub(super) fn on_probe_answer(
        &mut self,
        connection: ConnectionId,
        number: RequestNumber,
        response: Response<'_>,
    ) {
        let (Answer::Refused(refusal), Some(member)) = (response.answer, self.node_of(connection))
        else {
            return;
        };
        let group = GroupId::new(number.query_generation());
        match refusal.leader_hint() {
            Some((leader @ Some(_), term)) => {
                self.router.on_hint(group, leader, term, Some(member))
            }
            // Only a leader answers that the session does not exist.
            None if refusal.ends_session() => {
                self.router.on_leader(group, member, response.head.term)
            }
            Some((None, _)) | None => return,
        }
        let (link, now_ns) = (number.slot - 1, self.now_ns);
        let Some(state) = self.links.get(link as usize) else {
            return;
        };
        let silent = ConnectionId {
            link,
            generation: state.generation,
        };
        let is_silent = state
            .silent_since_ns
            .is_some_and(|it| now_ns - it >= PROBE_AFTER_NS);
        let leader = self.router.leader(group);
        if is_silent && leader.is_some() && leader != self.node_of(silent) {
            self.hang_up(silent, "no answer, and another node leads now");
        }
    }
}

/// Returns the element at `attempt` modulo the length, or `None` if the slice is empty.
fn nth_wrapping<T: Copy>(items: &[T], attempt: usize) -> Option<T> {
    items.get(attempt.checked_rem(items.len())?).copied()
}
