//! Moves the leadership of each Raft group to its *preferred leader*, so that the leaders of many groups are spread
//! evenly over nodes and shards.
//!
//! * By default, a formula picks the preferred leader. It depends only on the group's id, version and voters, and on
//!   the number of shards on their nodes, so that the members compute the same result.
//! * After replicas have moved, the formula may spread leaders unevenly. The operator's command `group rebalance` then
//!   stores explicit choices in group 0, the metadata group. Such a choice applies while the chosen node has a voter of
//!   the group.
//! * In the first election of a group, the preferred leader campaigns first (`Replica::set_preferred_leader`).
//! * Any voter can win a later election. It then waits 30 s, and transfers leadership to the preferred leader. The wait
//!   starts again if the preferred leader restarts. Each transfer doubles the next wait, up to a limit, in case the
//!   transfer fails or leadership soon returns.
//!
//! A transfer costs the group a new term, and a short time in which it accepts no proposals. So it is not started at a
//! bad time, for example in these cases:
//!
//! * This node is stopping, or a backup has paused the group.
//! * The group's configuration is joint, or not committed yet.
//! * The preferred leader is behind, unresponsive, out of space or not applying entries.
//! * The preferred leader's node is draining or leaving.
//! * An operator has chosen the current leader in this term.

use crate::limits::{
    NOT_READY_RETRY_MS, REBALANCE_DOUBLINGS_MAX, REBALANCE_PAUSE_TICKS, REBALANCE_SCAN_GROUPS_MAX,
};
use crate::shard::parts::{Environment, SiblingPayload};
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_raft::{Member, ReplicationMode};
use margay_types::{GroupId, ReplicaNumber};
use margay_wire::admin::placement::PoliciesRead;
use margay_wire::admin::{GroupTransfer, Intent, Transferred};
use margay_wire::refusal::Refusal;
use std::sync::Arc;

/// How long a leader counts as new. A new leader may not know yet which members are still loading their state or
/// replaying the log. This time is long enough for each such member to send two progress reports.
const REPORTS_WAIT_TICKS: u64 = 100;

/// Tracks how long a replica has been the leader, and how long it must wait before it hands over to the preferred
/// leader.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tenure {
    elected_tick: u64,
    /// The tick at which the current wait began.
    since_tick: u64,
    /// The number of times that the wait has been doubled.
    doublings: u32,
    /// Whether an operator has chosen this replica as the leader.
    is_operator_choice: bool,
    /// When this replica last began to hand over to the preferred leader.
    handed_over_tick: Option<u64>,
}

impl Tenure {
    /// Starts the wait. Called when this replica becomes leader.
    ///
    /// Resets the wait to its initial length, `delay_ticks`, unless this replica handed over recently. In that case the
    /// preferred leader failed to keep the leadership, so the longer wait stays in force.
    pub(crate) fn begin(&mut self, tick: u64, delay_ticks: u64) {
        let recent_ticks = 2 * self.wait_ticks(delay_ticks);
        if self
            .handed_over_tick
            .is_none_or(|handed_over| tick - handed_over > recent_ticks)
        {
            self.doublings = 0;
        }
        self.is_operator_choice = false;
        (self.elected_tick, self.since_tick) = (tick, tick);
    }

    /// Starts the wait again, because the preferred leader has restarted or was not fit to lead.
    pub(crate) fn restart_wait(&mut self, tick: u64) {
        self.since_tick = tick;
    }

    /// Records the start of a handover. The transfer may fail, or leadership may return soon, so the next wait is twice
    /// as long, up to a limit.
    fn on_hand_over(&mut self, tick: u64) {
        self.since_tick = tick;
        self.handed_over_tick = Some(tick);
        self.doublings = (self.doublings + 1).min(REBALANCE_DOUBLINGS_MAX);
    }

    /// Returns the length of the current wait, given its initial length `delay_ticks`.
    fn wait_ticks(&self, delay_ticks: u64) -> u64 {
        delay_ticks << self.doublings
    }

    /// Returns whether this leader was elected less than `REPORTS_WAIT_TICKS` ago.
    pub(crate) const fn is_new(&self, tick: u64) -> bool {
        tick - self.elected_tick < REPORTS_WAIT_TICKS
    }

    /// Returns whether this leader has waited long enough to hand over. Always `false` if an operator has chosen it.
    pub(crate) fn is_wait_over(&self, tick: u64, delay_ticks: u64) -> bool {
        !self.is_operator_choice && tick - self.since_tick >= self.wait_ticks(delay_ticks)
    }
}

/// Returns the position of the preferred leader in a group's list of voters. Each voter's node has `shard_count`
/// shards.
///
/// The group runs on shard `id % shard_count`, and `id / shard_count` is its rank among the groups of that shard. The
/// position is `(digit_sum + shard) % voter_count`, where:
///
/// * `digit_sum` is the sum of the digits of the rank in base `voter_count`. Unlike the plain rank, it spreads leaders
///   evenly even if the voters were also chosen by the group's id.
/// * `shard` is the shard's number. It makes neighbouring shards begin with different voters.
pub(crate) fn preferred_position(group: GroupId, voter_count: usize, shard_count: usize) -> usize {
    let id = usize::try_from(group.number()).expect("32 bits fit");
    let (mut remaining, mut sum) = (id / shard_count, id % shard_count);
    while voter_count > 1 && remaining > 0 {
        sum += remaining % voter_count;
        remaining /= voter_count;
    }
    sum % voter_count.max(1)
}

/// Returns the `shard_count` for `preferred_position`. `counts` has the number of shards on each voter's node. The
/// result is that number if it is the same for all voters, and otherwise 1.
///
/// All members must compute the same preferred leader: two replicas that prefer each other would hand leadership back
/// and forth forever.
pub(crate) fn common_shard_count(mut counts: impl Iterator<Item = usize>) -> usize {
    let first = counts.next().unwrap_or(1);
    if counts.all(|it| it == first) {
        first.max(1)
    } else {
        1
    }
}

fn preferred_among(group: GroupId, voters: &[Member], shard_count: usize) -> Option<ReplicaNumber> {
    let preferred = voters.get(preferred_position(group, voters.len(), shard_count));
    preferred.map(|member| member.number)
}

/// Reads the placement policies, which include the explicit choices of preferred leaders, from group 0. If they have
/// changed, distributes them to all shards of this node. Called after group 0 has applied entries.
pub(crate) fn refresh_policies<S: Environment>(groups: &Groups, context: &mut ShardContext<S>) {
    let query = PoliciesRead(context.policies.changed);
    if let Some(system) = groups.get(&GroupId::SYSTEM)
        && let Ok(Some(policies)) = system.query_system_group(&query)
    {
        let policies = Arc::new(policies);
        context.notify_siblings(|| SiblingPayload::Policies(Arc::clone(&policies)));
        context.policies = policies;
    }
}

impl Group {
    /// Handles an operator's request to transfer the leadership of this group to a given node. Clients must retry their
    /// commands during a transfer, so the transfer begins only when that node has nearly the whole log.
    ///
    /// The operator gets `NotReady` even if the transfer begins, and repeats the request until the new leader answers
    /// `Done`.
    pub(crate) fn on_transfer_request<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        request: GroupTransfer,
    ) -> Result<Transferred, Refusal> {
        let leader = self.require_leader()?;
        if request.to == context.node {
            self.tenure.is_operator_choice |= request.intent == Intent::Begin;
            return Ok(Transferred::Done);
        }
        let mut voters = leader.replica.configuration().voters.iter();
        let number = voters.find(|it| it.node == request.to).map(|it| it.number);
        let Some(member) = leader
            .replica
            .progress()
            .find(|it| Some(it.number) == number)
        else {
            return Ok(Transferred::NoVoter);
        };
        if member.silent >= leader.replica.election_timeout() {
            return Ok(Transferred::Silent);
        }
        // A fenced member is excluded from quorums. `applies` is known only after the member's first response, which
        // also sets `sticky_ticks`.
        if member.is_fenced || (member.sticky_ticks.is_some() && !member.applies) {
            return Ok(Transferred::Unfit);
        }
        if request.intent == Intent::Plan {
            return Ok(Transferred::Possible(context.node));
        }
        let is_caught_up = member.mode == ReplicationMode::Replicate
            && !leader.state.is_member_behind(member.match_index);
        if is_caught_up
            && self.can_serve(&member, context.now_ns)
            && context.peers.is_up(request.to, request.group)
        {
            self.hand_over(context, |it| it.number == member.number);
        }
        Err(Refusal::NotReady {
            retry_after_ms: NOT_READY_RETRY_MS,
        })
    }

    /// Returns the member that should lead, or `None` if this replica does not know the voters yet.
    pub(crate) fn preferred_leader<S: Environment>(
        &self,
        context: &ShardContext<S>,
    ) -> Option<ReplicaNumber> {
        let voters = &self.replica.configuration().voters;
        let chosen = context.policies.preferred_leaders.get(&self.id());
        if let Some(voter) = voters.iter().find(|it| Some(&it.node) == chosen) {
            return Some(voter.number);
        }
        let shards_of = |it: &Member| match it.node == context.node {
            true => usize::from(context.facts.shard_count),
            false => usize::from(context.peers.shard_count(it.node)),
        };
        preferred_among(
            self.id(),
            voters,
            common_shard_count(voters.iter().map(shards_of)),
        )
    }

    /// Starts a transfer to the preferred leader, if this replica has led long enough and the preferred leader is fit
    /// to lead. Returns whether a transfer has begun.
    fn hand_over_to_preferred<S: Environment>(&mut self, context: &mut ShardContext<S>) -> bool {
        let tick = context.alarms.tick();
        let is_due = self.is_leading()
            && self
                .tenure
                .is_wait_over(tick, context.facts.rebalance_delay_ticks);
        let Some(preferred) = self
            .preferred_leader(context)
            .filter(|preferred| *preferred != self.replica.number())
        else {
            return false;
        };
        if !is_due || !self.is_steady_without_backup() {
            return false;
        }
        self.advance_ticks(context);
        let member = self
            .replica
            .progress()
            .find(|member| member.number == preferred);
        let Some(member) = member else { return false };
        let is_unfit = self.routing().node_of(preferred).is_some_and(|node| {
            context.peers.has_space(node, self.id()) == Some(false)
                || context.nodes.sheds_leadership(node)
        });
        // Treat the member as unresponsive after 40% of an election timeout.
        if member.silent.number() >= self.replica.election_timeout().number() * 2 / 5
            || !self.can_serve(&member, context.now_ns)
            || member.is_fenced
            || is_unfit
        {
            self.tenure.restart_wait(tick);
            return false;
        }
        let is_caught_up = member.mode == ReplicationMode::Replicate
            && member.match_index >= self.replica.commit_index();
        if !is_caught_up {
            return false;
        }
        self.tenure.on_hand_over(tick);
        self.tick_before_hand_over(context);
        let begun =
            self.step_and_mark_ready(context, |core, effects| core.transfer(preferred, effects));
        begun.is_ok()
    }
}

/// Scans the groups of a shard round-robin, to find those that this shard leads although another member is preferred.
#[derive(Debug)]
pub(crate) struct Balancer {
    /// The last group that was considered.
    last: GroupId,
}

impl Default for Balancer {
    fn default() -> Self {
        Self {
            last: GroupId::SYSTEM,
        }
    }
}

impl Balancer {
    /// Hands over at most one of this shard's groups to its preferred leader. Acts only once every
    /// [`REBALANCE_PAUSE_TICKS`].
    pub(crate) fn balance<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
    ) {
        if !context.alarms.tick().is_multiple_of(REBALANCE_PAUSE_TICKS) {
            return;
        }
        let after = groups.from(self.last).map(|(id, _)| id);
        let after = after.filter(|id| *id != self.last);
        let before = groups.keys().take_while(|id| *id <= self.last);
        let next: Vec<GroupId> = after
            .chain(before)
            .take(REBALANCE_SCAN_GROUPS_MAX)
            .collect();
        for id in next {
            self.last = id;
            if let Some(group) = groups.get_mut(&id)
                && group.hand_over_to_preferred(context)
            {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_doubles_each_time_leadership_returns_soon() {
        let mut tenure = Tenure::default();
        tenure.begin(0, 100);
        assert!(!tenure.is_wait_over(99, 100));
        assert!(tenure.is_wait_over(100, 100));
        tenure.on_hand_over(100);
        tenure.begin(150, 100);
        assert!(!tenure.is_wait_over(349, 100));
        assert!(tenure.is_wait_over(350, 100));
        tenure.on_hand_over(350);
        tenure.begin(360, 100);
        assert!(!tenure.is_wait_over(759, 100));
        tenure.on_hand_over(760);
        tenure.begin(760 + 1_601, 100);
        assert!(
            tenure.is_wait_over(760 + 1_701, 100),
            "it stayed away for long"
        );
    }

    #[test]
    fn failed_transfers_double_the_wait_up_to_a_limit() {
        let mut tenure = Tenure::default();
        tenure.begin(0, 100);
        for _ in 0..20 {
            tenure.on_hand_over(0);
        }
        let longest = 100 << REBALANCE_DOUBLINGS_MAX;
        assert!(!tenure.is_wait_over(longest - 1, 100));
        assert!(tenure.is_wait_over(longest, 100));
    }

    use margay_types::NodeId;

    fn voters(nodes: impl Iterator<Item = u16>) -> Vec<Member> {
        let mut nodes: Vec<u16> = nodes.collect();
        nodes.sort_unstable();
        let member = |(number, node)| Member {
            number: ReplicaNumber::new(number),
            node: NodeId::new(node),
        };
        (1..).zip(nodes).map(member).collect()
    }

    /// Chooses members as group 0 does: consecutive nodes, starting with a different one for each group.
    #[test]
    fn preferred_leaders_are_spread_evenly() {
        for (node_count, replicas) in [(3, 3), (4, 3), (5, 3), (5, 5), (6, 3), (9, 3), (2, 1)] {
            let mut leader_counts = vec![0_u32; node_count];
            for group in 1..=1_000_u16 {
                let count = u16::try_from(node_count).unwrap();
                let members = voters((0..replicas).map(|place| (group + place) % count));
                let preferred =
                    preferred_among(GroupId::new(u32::from(group)), &members, 1).unwrap();
                let member = members
                    .iter()
                    .find(|member| member.number == preferred)
                    .unwrap();
                leader_counts[usize::from(member.node.number())] += 1;
            }
            let (least, most) = (
                leader_counts.iter().min().unwrap(),
                leader_counts.iter().max().unwrap(),
            );
            let is_on_all_nodes = usize::from(replicas) == node_count;
            let bound = if is_on_all_nodes { 2 } else { most / 4 };
            assert!(
                most - least <= bound,
                "{node_count} nodes, {replicas} replicas: {leader_counts:?}"
            );
        }
    }

    #[test]
    fn leaders_are_even_with_eight_groups_per_shard() {
        for shards in 1..=64 {
            let mut leaders = vec![[0; 3]; shards];
            for id in 1..=8 * shards {
                let group = GroupId::new(u32::try_from(id).unwrap());
                leaders[id % shards][preferred_position(group, 3, shards)] += 1;
            }
            assert!(
                leaders.as_flattened().iter().all(|it| (2..=3).contains(it)),
                "{leaders:?}"
            );
            let per_node = [0, 1, 2].map(|node| leaders.iter().map(|it| it[node]).sum::<usize>());
            assert!(
                per_node.iter().all(|it| it.abs_diff(8 * shards / 3) <= 2),
                "{per_node:?}"
            );
        }
    }

    #[test]
    fn the_shard_count_is_used_only_if_equal() {
        assert_eq!(common_shard_count([4, 4, 4].into_iter()), 4);
        assert_eq!(common_shard_count([4, 8, 4].into_iter()), 1);
    }

    #[test]
    fn a_group_without_voters_has_no_preferred_leader() {
        assert_eq!(preferred_among(GroupId::new(7), &[], 1), None);
    }
}
