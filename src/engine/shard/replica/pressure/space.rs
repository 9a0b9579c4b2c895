//! Lets shards report to their peers whether they accept commands, so that Raft groups can work around members whose
//! log or memory is full. A shard *has space* if neither is full.
//!
//! * If a leader has no space but a quorum of other members has, one of those members takes over.
//! * If no quorum has space, the leader refuses commands at once, because they could not be committed.
//!
//! A log fills up in stages. At its *soft mark* it refuses ordinary commands. At its *hard mark* it also refuses the
//! entries that leaders send, except those of the metadata group.
//!
//! Nodes exchange these reports only if the cluster's version (`rules` in the code) is at least 2. Before that, a
//! leader does not know whether its peers are full.

use crate::codes::Code;
use crate::limits::{FULL_MEMORY_HAND_OVER_NS, RECENTLY_FULL_NS};
use crate::shard::parts::reason::{BLOCKING_GROUPS_MAX, format_entry_count, reason};
use crate::shard::parts::{Environment, Notice, PeerId};
use crate::shard::replica::{Group, Groups, Leader, ShardContext};
use crate::shard::stored::recovery::DamagedGroup;
use crate::storage::record::{RecordKind, RecordView};
use crate::storage::{Disk, Log, SpaceLevel};
use margay_raft::{EntryKind, MemberProgress};
use margay_types::{GroupId, NodeId, ReplicaNumber};
use margay_wire::admin::HealthReason;
use margay_wire::peer::room;

/// Whether a shard had log space and memory at the last check. Its peers are notified of each change.
#[derive(Debug)]
pub(crate) struct SpaceStatus {
    /// Whether the log had space for ordinary commands.
    has_log_space: bool,
    has_memory: bool,
    /// When `has_log_space` or `has_memory` last changed.
    changed_ns: Option<u64>,
    /// When the log was last found full, as long as the node's text log has not said that there is space again.
    reported_full_ns: Option<u64>,
}

impl Default for SpaceStatus {
    fn default() -> Self {
        Self {
            has_log_space: true,
            has_memory: true,
            changed_ns: None,
            reported_full_ns: None,
        }
    }
}

impl SpaceStatus {
    /// Returns whether the log had space for commands at the last check.
    pub(crate) fn has_log_space(&self) -> bool {
        self.has_log_space
    }

    /// Returns whether both the log and memory had space for commands at the last check.
    pub(crate) fn takes_commands(&self) -> bool {
        self.has_log_space && self.has_memory
    }

    /// Checks whether the log or memory has become full, or has space again. Notifies the peers of a change.
    ///
    /// While the log or memory is full, the leaders on this shard try to hand over to nodes with space.
    pub(crate) fn check<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        damaged: &[DamagedGroup],
    ) {
        let has_space = takes_commands(&context.log);
        let before = (self.has_log_space, self.has_memory);
        (self.has_log_space, self.has_memory) = (has_space, !context.memory.is_full());
        if before != (self.has_log_space, self.has_memory) {
            self.changed_ns = Some(context.now_ns);
            self.send(context, None);
        }
        self.report_log_space(groups, context, damaged);
        // Wait before handing over for lack of memory. All replicas of a group hold the same state, so the other
        // members' memory may be about to fill up too.
        let has_wait_passed = self
            .changed_ns
            .is_none_or(|it| context.now_ns - it >= FULL_MEMORY_HAND_OVER_NS);
        if (!self.has_log_space || (!self.has_memory && has_wait_passed))
            && context.peers.has_any_space()
        {
            for group in groups.values_mut() {
                if group.is_leading() {
                    group.hand_over_if_full(context);
                }
            }
        }
    }

    /// Writes a line to the node's text log when the log has become full, and another when it has had space for
    /// `RECENTLY_FULL_NS`. Under load, a nearly full log alternates between both states several times a second.
    fn report_log_space<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        damaged: &[DamagedGroup],
    ) {
        let now_ns = context.now_ns;
        let reason = if self.has_log_space {
            let is_over = |full_ns: &mut u64| now_ns - *full_ns >= RECENTLY_FULL_NS;
            let text = "there is enough space again: commands are accepted";
            self.reported_full_ns
                .take_if(is_over)
                .map(|_| text.to_owned())
        } else if self.reported_full_ns.replace(now_ns).is_none() {
            little_space_reason(groups, context, damaged).map(|it| it.text)
        } else {
            None
        };
        if let Some(text) = reason {
            let (code, group) = (Code::LittleSpace, None);
            context.notices.push(Notice { code, group, text });
        }
    }

    /// Returns whether the log or memory is full, or was full recently. The current status alone would mislead, because
    /// a log on a full disk briefly has space whenever it reuses a segment.
    pub(crate) fn was_recently_full<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let is_recent = |at_ns: u64| context.now_ns - at_ns < RECENTLY_FULL_NS;
        let is_full = !self.takes_commands() || !takes_commands(&context.log);
        is_full || self.changed_ns.is_some_and(is_recent)
    }

    /// Sends a report of whether this shard accepts commands. The report goes to the peer `to`, or to all peers if `to`
    /// is `None`.
    pub(crate) fn send<S: Environment>(&self, context: &mut ShardContext<S>, to: Option<PeerId>) {
        context
            .peers
            .send_space_report(to, self.takes_commands(), &mut context.outbox);
    }
}

/// Returns whether the log has space for ordinary commands.
fn takes_commands<D: Disk>(log: &Log<D>) -> bool {
    log.space_level() == SpaceLevel::Free
}

impl Group {
    /// Returns whether `node` has reported that its shard for this group accepts commands.
    fn has_reported_space<S: Environment>(&self, context: &ShardContext<S>, node: NodeId) -> bool {
        context.peers.has_space(node, self.id()) == Some(true)
    }

    /// Hands over leadership because this shard's log or memory is full, if a quorum of other members has space.
    fn hand_over_if_full<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let lacks_state = |number| {
            self.leader_state()
                .is_some_and(|it| it.holders.has_dropped(&self.replica, number))
        };
        let has_space: Vec<ReplicaNumber> = self
            .replica
            .configuration()
            .members()
            .filter(|member| self.has_reported_space(context, member.node))
            .map(|member| member.number)
            .filter(|number| !lacks_state(*number))
            .collect();
        if self
            .replica
            .is_true_of_quorum(|number| has_space.contains(&number))
        {
            let is_fit =
                |member: &MemberProgress| member.applies && has_space.contains(&member.number);
            self.hand_over(context, is_fit);
        }
    }
}

/// Records a peer's report of whether it accepts commands. `room` decodes the report.
pub(crate) fn on_peer_space<S: Environment>(
    context: &mut ShardContext<S>,
    peer: PeerId,
    body: &[u8],
) {
    if let Ok(has_space) = room(body) {
        context.peers.on_space_report(peer, has_space);
    }
}

impl<S: Environment> ShardContext<S> {
    /// Makes space in the log for entries from a leader. Returns whether the entries may be accepted. That also
    /// requires the data directory's format to support them.
    ///
    /// Beyond the hard mark, the log's remaining space is reserved for writes that free space. Entries of group 0 (the
    /// metadata group) may use that reserve, because they can delete keyspaces.
    pub(crate) fn make_space_for_append(
        &mut self,
        group: GroupId,
        records: &[RecordView<'_>],
    ) -> bool {
        let bytes = records.iter().map(|record| record.bytes().len()).sum();
        let log = &mut self.log;
        let has_space = records.is_empty()
            || (log.space_level() < SpaceLevel::Hard && log.make_space(bytes))
            || (group == GroupId::SYSTEM && log.make_space_using_reserve(bytes));
        let is_plain =
            |it: &RecordView<'_>| matches!(it.kind(), RecordKind::Entry(EntryKind::CommandPlain));
        has_space && (records.iter().all(is_plain) || self.request_format_for(records))
    }
}

impl Leader<'_> {
    /// Returns whether this shard and a quorum of the group have space for a command. Members without space do not
    /// matter as long as the others form a quorum.
    #[inline(always)]
    pub(crate) fn has_space_for_commands<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        if !takes_commands(&context.log)
            || context.memory.is_full()
            || self.state.holders.are_too_few()
        {
            return false;
        }
        // Check the quorum only if some peer is full. Otherwise the check would refuse commands merely because members
        // are disconnected.
        !context.peers.is_any_full()
            || self.replica.is_true_of_quorum(|number| {
                number == self.replica.number() || self.may_have_space(context, number)
            })
    }

    /// Returns whether the member is connected, has not reported that it is full, and has not dropped the group's state
    /// for lack of memory.
    fn may_have_space<S: Environment>(
        &self,
        context: &ShardContext<S>,
        number: ReplicaNumber,
    ) -> bool {
        self.routing().node_of(number).is_some_and(|node| {
            let is_up = context.peers.is_up(node, self.id());
            is_up
                && context.peers.has_space(node, self.id()) != Some(false)
                && !self.state.holders.has_dropped(&self.replica, number)
        })
    }
}

/// Returns a warning for the health report if the log is full.
///
/// The text names groups that keep the log from freeing its oldest segment. Up to `BLOCKING_GROUPS_MAX` damaged groups
/// come first, because the log may keep segments for their repair. Up to as many other groups follow, each with the
/// member that lags most, if known.
pub(crate) fn little_space_reason<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    damaged: &[DamagedGroup],
) -> Option<HealthReason> {
    let effect = match context.log.space_level() {
        SpaceLevel::Free => return None,
        SpaceLevel::Soft => "ordinary commands are refused",
        SpaceLevel::Hard => "appends are refused",
        SpaceLevel::Reserve => "only the reserve is left",
    };
    let mut holders = context.log.oldest_segment_holders();
    holders.extend(context.log.groups_keeping_oldest());
    holders.sort_unstable();
    holders.dedup();
    let damaged = damaged.iter().map(|damaged| damaged.group);
    let damaged = damaged
        .take(BLOCKING_GROUPS_MAX)
        .map(|id| format!("group {id}, which is damaged"));
    let holder_texts = holders.iter().take(BLOCKING_GROUPS_MAX).map(|id| {
        let group = groups.get(id);
        let keyspace = group
            .map(|it| it.identity.description().keyspace())
            .filter(|it| !it.is_empty());
        let keyspace = keyspace
            .map(|it| format!(" of keyspace {it}"))
            .unwrap_or_default();
        match group.and_then(|group| describe_slowest_member(group)) {
            Some(member) => format!("group {id} ({member}){keyspace}"),
            None => format!("group {id}{keyspace}"),
        }
    });
    let holder_texts: Vec<String> = damaged.chain(holder_texts).collect();
    let used = context.log.used_bytes() >> 20;
    let mut text = format!("{effect}; the log uses {used} MiB");
    let reserved = context.log.checkpoint_reserve_bytes() >> 20;
    if reserved > 0 {
        text += &format!(", and keeps {reserved} MiB for the next checkpoints");
    }
    if !holder_texts.is_empty() {
        text += &format!(
            "; its oldest segment is still needed by {}",
            holder_texts.join(", ")
        );
    }
    Some(reason(context.facts.shard, Code::LittleSpace, None, text))
}

/// Describes the member that is furthest behind, not counting passive members (permanent learners). Returns `None` if
/// no such member is behind, or if this replica is not the leader.
fn describe_slowest_member(group: &Group) -> Option<String> {
    let slowest = group
        .replica
        .progress()
        .filter(|member| !group.replica.configuration().is_passive(member.number))
        .min_by_key(|member| member.match_index)?;
    let node = group.routing().node_of(slowest.number)?;
    let behind = group.replica.last_index().since(slowest.match_index);
    (behind > 0).then(|| format!("node {node} is {} behind", format_entry_count(behind)))
}
