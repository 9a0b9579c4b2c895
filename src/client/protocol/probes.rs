//! Leaves a silent leader as soon as its group has another one. A host that dies or freezes closes no connection.
//!
//! ```text
//!   silent for a while ──> probe another member ─┬─ it names the same leader, or none ──> probe again
//!                                                └─ it leads, or names a third node ────> hang up
//! ```
//!
//! A probe attaches to a session that cannot exist, so it changes nothing, and servers of all versions answer it. A
//! node that is only slow keeps its connection while it leads all groups that wait for it.

use super::Protocol;
use super::request_number::{RequestKind, RequestNumber};
use crate::protocol::keys::ConnectionId;
use crate::protocol::state::link::Target;
use margay_types::{ClientId, GroupId, NodeId, SessionId, ShardId};
use margay_wire::client::{Answer, Attach, Response};

/// The silence before the first probe. No election with the default timeout ends sooner.
pub(super) const PROBE_AFTER_NS: u64 = 250_000_000;
/// The pause between two probes, as a share of the silence so far.
pub(super) const PROBE_PAUSE_SHARE: u64 = 8;

impl RequestNumber {
    /// It names the silent link and the group, as a query names its slot and its generation.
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
    /// Asks about one of the groups that wait for this connection. Groups and members take turns.
    pub(super) fn probe(&mut self, silent: ConnectionId) {
        let Some(link) = self.link_mut(silent) else {
            return;
        };
        let Target::Shard { node, shard, .. } = link.target else {
            return;
        };
        let turn = usize::from(link.probes);
        link.probes = link.probes.wrapping_add(1);
        let groups = self.groups_at(silent, node, shard);
        let Some(group) = nth_in_turn(&groups, turn) else {
            return;
        };
        let mut others = self.router.members(group).to_vec();
        others.retain(|it| *it != node);
        let Some(member) = nth_in_turn(&others, turn % groups.len() + turn / groups.len()) else {
            return;
        };
        let link = self.shard_link(member, self.router.shard(member, group), 0);
        let Some(connection) = self.ready(link) else {
            return self.want_link(link);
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

    /// The groups whose sessions or queries wait for a connection, because they take its node for their leader.
    fn groups_at(&self, connection: ConnectionId, node: NodeId, shard: ShardId) -> Vec<GroupId> {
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
            // Only a leader says that there is no such session.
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
            life: state.generation,
        };
        let is_silent = state
            .asked_at_ns
            .is_some_and(|it| now_ns - it >= PROBE_AFTER_NS);
        let leader = self.router.leader(group);
        if is_silent && leader.is_some() && leader != self.node_of(silent) {
            self.hang_up(silent, "no answer, and another node leads now");
        }
    }
}

fn nth_in_turn<T: Copy>(all: &[T], turn: usize) -> Option<T> {
    all.get(turn.checked_rem(all.len())?).copied()
}
