//! Shards report to each other whether their logs accept commands, so that groups can avoid full logs.
//!
//! ```text
//!   the leader's log is full        a member with room takes over, if a quorum has room
//!   no quorum has room              commands are refused at once, because they could not be committed
//! ```
//!
//! Before rules 2, nodes do not exchange these reports, and a leader considers only its own log.

use crate::codes::Code;
use crate::shard::context::Means;
use crate::shard::group::Hosted;
use crate::shard::group::leader::Leader;
use crate::shard::health::News;
use crate::shard::links::address::PeerId;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use crate::storage::record::RecordView;
use crate::storage::{Disk, Log, Room};
use margay_raft::MemberProgress;
use margay_types::{GroupId, NodeId, ReplicaNumber, Rules};
use margay_wire::peer::room;

/// What a shard has last told its peers about its log.
#[derive(Debug)]
pub(crate) struct Space {
    has_room: bool,
}

impl Default for Space {
    fn default() -> Self {
        Self { has_room: true }
    }
}

impl Space {
    /// Did the log accept commands at the last check?
    pub(crate) fn has_room(&self) -> bool {
        self.has_room
    }
}

/// Does the log accept commands?
fn takes_commands<D: Disk>(log: &Log<D>) -> bool {
    log.room() == Room::Free
}

impl Hosted {
    /// Has the node reported that its log accepts commands of this group?
    fn is_said_to_have_room<S: Seams>(&self, means: &Means<S>, node: NodeId) -> bool {
        means.peers.has_room(node, self.group()) == Some(true)
    }

    /// Hands over leadership because this log is full, if the group can continue without it.
    fn hand_over_if_full<S: Seams>(&mut self, means: &mut Means<S>) {
        let has_room: Vec<ReplicaNumber> = self
            .replica
            .configuration()
            .members()
            .filter(|member| self.is_said_to_have_room(means, member.node))
            .map(|member| member.number)
            .collect();
        if self
            .replica
            .is_true_of_quorum(|number| has_room.contains(&number))
        {
            let is_fit =
                |member: &MemberProgress| member.applies && has_room.contains(&member.number);
            self.hand_over(means, is_fit);
        }
    }
}

impl<S: Seams> Shard<S> {
    /// Checks whether the log has become full, or has room again. Informs peers and operators of a change. While the
    /// log is full, leaders here hand over to nodes with room.
    pub(crate) fn look_at_room(&mut self) {
        let has_room = takes_commands(&self.means.log);
        if has_room != self.space.has_room {
            self.space.has_room = has_room;
            self.tell_room(None);
            self.means.news.tell(News {
                code: Code::LittleSpace,
                group: None,
                text: match self.little_space() {
                    Some(reason) => reason.text,
                    None => "there is enough space again: commands are accepted".to_owned(),
                },
            });
        }
        if !has_room && self.means.peers.is_any_free() {
            for hosted in self.groups.values_mut() {
                if hosted.is_leading() {
                    hosted.hand_over_if_full(&mut self.means);
                }
            }
        }
    }

    /// Tells one peer, or all, whether the log here accepts commands.
    pub(crate) fn tell_room(&mut self, to: Option<PeerId>) {
        let means = &mut self.means;
        if means.versions.rules() > Rules::FIRST {
            means
                .peers
                .tell_room(to, self.space.has_room, &mut means.outbox);
        }
    }

    /// A peer reported whether its log accepts commands.
    pub(crate) fn on_peer_room(&mut self, peer: PeerId, body: &[u8]) {
        if let Ok(has_room) = room(body) {
            self.means.peers.on_room(peer, has_room);
        }
    }
}

impl<S: Seams> Means<S> {
    /// Makes room for entries from a leader. Returns whether they may be accepted. At the hard mark, the rest of the
    /// log is reserved for the writes that free room. Those of group 0 may do that: they delete keyspaces.
    pub(crate) fn make_room_for_append(
        &mut self,
        group: GroupId,
        records: &[RecordView<'_>],
    ) -> bool {
        let bytes = records.iter().map(|record| record.bytes().len()).sum();
        let log = &mut self.log;
        let has_room = records.is_empty()
            || (log.room() < Room::Hard && log.make_room(bytes))
            || (group == GroupId::SYSTEM && log.make_room_for_upkeep(bytes));
        has_room && self.knows_format_of(records)
    }
}

impl Leader<'_> {
    /// Is there room for a command in this log and in the logs of a quorum? Full members do not matter while the others
    /// are a quorum.
    pub(crate) fn has_room_for_commands<S: Seams>(&self, means: &Means<S>) -> bool {
        if !takes_commands(&means.log) {
            return false;
        }
        // If no log is full, only the reachability of a quorum would remain to be checked, and that is not done here.
        !means.peers.is_any_full()
            || self.replica.is_true_of_quorum(|number| {
                number == self.replica.number() || self.may_have_room(means, number)
            })
    }

    /// Is the member reachable, and has it not reported a full log?
    fn may_have_room<S: Seams>(&self, means: &Means<S>, number: ReplicaNumber) -> bool {
        self.routing().node_of(number).is_some_and(|node| {
            let is_up = means.peers.is_up(node, self.group());
            is_up && means.peers.has_room(node, self.group()) != Some(false)
        })
    }
}
