//! Collects the surviving replicas of one group from all reachable nodes. They are the input of a *forced recovery*, in
//! which an operator lets the group continue from one replica, without its quorum. This file derives whether the group
//! is stuck, which log is the best to continue from, and which writes could be lost.
//!
//! The file uses these terms:
//!
//! * A `Survivor` is a node's report about its replica. Its `remains` describe the log, the voters and the condition of
//!   the replica.
//! * Group 0 is the metadata group, which records all other groups and their members.
//! * A replica's *history* lists the forced recoveries that its group has been through.
//! * A *stamp* distinguishes groups to which group 0 gave the same id, which can happen after group 0 has lost entries.
//! * A new replica is *filled* once it has caught up, which means that it has the entry that made it a member.
//! * A replica is *intact* (`ReplicaCondition::Whole`) if it is undamaged, has forgotten nothing, and has not diverged.
//! * A replica that is *set aside* keeps its data, but takes no part in its group.
//! * *Lost entries* are log entries that a state machine retains as part of its state, but can no longer read. They
//!   stop that machine.

use super::lost_entries::LostEntries;
use super::nodes::Nodes;
use margay_types::{GroupId, NodeId, ReplicaNumber, Stamp};
use margay_wire::admin::{LogEnd, RecoverStep, ReplicaCondition, ReplicaState, Survivor};
use std::collections::BTreeSet;

/// The replicas of one group that were found on the reachable nodes.
#[derive(Debug)]
pub struct GroupSurvivors {
    /// The id of the group.
    pub group: GroupId,
    /// The report of each reachable node that has a replica of the group.
    pub replicas: Vec<Survivor>,
    /// The nodes that did not answer, and that may have a voter of the group.
    pub silent: Vec<NodeId>,
    /// The replicas' reports about lost log entries that the group's machine needs as part of its state.
    pub lost_entries: LostEntries,
    /// The nodes that answered, whether or not they have a replica of the group.
    answered: BTreeSet<NodeId>,
}

impl GroupSurvivors {
    /// Creates the overview of `group` from the `replicas` that the reachable nodes reported, and determines which
    /// unreachable nodes may have a voter.
    pub fn new(group: GroupId, replicas: Vec<Survivor>, nodes: &Nodes) -> Self {
        let mut survivors = Self {
            group,
            replicas,
            silent: Vec::new(),
            lost_entries: LostEntries::default(),
            answered: nodes.up.keys().copied().collect(),
        };
        survivors.silent = survivors.find_silent(nodes);
        survivors
    }

    /// Returns the nodes that did not answer and may have a voter of the group. Nodes that have left the cluster for
    /// good are omitted.
    fn find_silent(&self, nodes: &Nodes) -> Vec<NodeId> {
        let voters = self.newest().into_iter();
        let voters = voters.flat_map(|it| it.voters.iter().chain(&it.outgoing));
        let mut suspects: BTreeSet<NodeId> = voters.map(|(_, node)| *node).collect();
        // Suspect all nodes if no replica is left, or if a voter's node answered but has no replica. The group may have
        // moved while the survivors were down, or an earlier recovery may have restarted it elsewhere.
        let has_no_replica =
            |node: &NodeId| self.answered.contains(node) && self.replica_on(*node).is_none();
        if self.replicas.is_empty() || suspects.iter().any(has_no_replica) {
            suspects.extend(nodes.addresses.keys());
        }
        let mapped = nodes.map.as_ref().and_then(|map| map.group(self.group));
        if let Some(mapped) = mapped.filter(|_| self.group != GroupId::SYSTEM) {
            suspects.extend(&mapped.members);
        }
        suspects.retain(|node| !self.answered.contains(node) && !nodes.gone.contains(node));
        suspects.into_iter().collect()
    }

    /// Returns a warning if the cluster map lists the group, but not `node` as one of its members. The replica on that
    /// node may then have a very old log, even if it appears healthy.
    pub fn stale_log_warning(&self, node: NodeId, nodes: &Nodes) -> Option<String> {
        let mapped = nodes.map.as_ref()?.group(self.group)?;
        let (group, name) = (self.group, nodes.name(node));
        (!mapped.members.contains(&node)).then(|| {
            format!("group 0 does not list {name} for group {group}: its log may be much older")
        })
    }

    /// Returns the replica on `node`, if that node reported one.
    pub fn replica_on(&self, node: NodeId) -> Option<&Survivor> {
        self.replicas.iter().find(|it| it.remains.node == node)
    }

    /// Returns the *current* replicas, on which decisions are based. These are all replicas except the following:
    ///
    /// * A replica of a group that group 0 (the metadata group) does not know.
    /// * A new replica of a recovered group, if it has not caught up and does not list itself as a voter.
    /// * A replica that has missed a forced recovery which another replica has been through. That other replica must
    ///   not fall under the first two cases.
    pub fn current(&self) -> impl Iterator<Item = &Survivor> {
        let is_usable = |it: &&Survivor| {
            it.is_filled || it.history.is_first() || is_voter_in(&it.remains, &it.remains.voters)
        };
        let usable = move || {
            self.replicas
                .iter()
                .filter(|it| !it.is_unknown)
                .filter(is_usable)
        };
        // Identify the history of `it` by its number, not by its list of recoveries. A new replica learns the number
        // before it learns the list.
        let is_outdated_by = |it: &Survivor, other: &Survivor| {
            let missed = other.history.recoveries_since(it.history.number());
            missed.is_some_and(|missed| !missed.is_empty())
        };
        usable().filter(move |it| !usable().any(|other| is_outdated_by(it, other)))
    }

    /// Returns the report of the current replica with the newest log, preferring replicas that know the voters. This
    /// report is the best source for the group's membership.
    fn newest(&self) -> Option<&ReplicaState> {
        let remains = self.current().map(|it| &it.remains);
        remains.max_by_key(|it| (!it.voters.is_empty(), it.last))
    }

    /// Returns whether replicas were found, but each belongs to a group that group 0 (the metadata group) does not
    /// know.
    pub fn is_unknown(&self) -> bool {
        !self.replicas.is_empty() && self.replicas.iter().all(|it| it.is_unknown)
    }

    /// Returns whether replicas were found, but each is an intact new replica that never caught up with its group, and
    /// is set aside (takes no part in the group).
    pub fn has_only_unfilled(&self) -> bool {
        let is_new = |it: &Survivor| {
            it.is_aside && !it.is_filled && it.remains.state == ReplicaCondition::Whole
        };
        !self.replicas.is_empty() && self.replicas.iter().all(is_new)
    }

    /// Returns whether the group is being restored from a backup, and no reachable replica has received its state yet.
    pub fn awaits_restore(&self) -> bool {
        let is_empty = |it: &Survivor| it.remains.last == LogEnd::default();
        self.current().any(Survivor::lacks_first_state) && self.current().all(is_empty)
    }

    /// Returns whether any current replica knows the voters of the group.
    pub(super) fn are_voters_known(&self) -> bool {
        self.newest().is_some_and(|it| !it.voters.is_empty())
    }

    /// Returns whether two current replicas have been through separate forced recoveries, so that neither history
    /// continues the other.
    pub fn is_forked(&self) -> bool {
        let numbers: BTreeSet<u32> = self.current().map(|it| it.history.number()).collect();
        numbers.len() > 1
    }

    /// Returns whether the current replicas have different stamps, and so belong to different groups with the same id.
    pub(super) fn has_mixed_stamps(&self) -> bool {
        let stamps: BTreeSet<Stamp> = self.current().filter_map(|it| it.stamp).collect();
        stamps.len() > 1
    }

    /// Returns whether the group appears to have been through a forced recovery. A recovery leaves a single voter, and
    /// older cluster versions do not record it in the history. So any group with a single voter also counts as
    /// recovered.
    pub(super) fn was_recovered(&self) -> bool {
        let has_one_voter = self.newest().is_some_and(|it| it.voters.len() == 1);
        has_one_voter || self.current().any(|it| !it.history.is_first())
    }

    /// Returns the greatest replica number that any survivor knows.
    pub(super) fn greatest_replica_number(&self) -> ReplicaNumber {
        let numbers = self.replicas.iter().map(|it| it.remains.greatest);
        numbers.max().unwrap_or_default()
    }

    /// Returns the node of a current replica that believes it is the leader, if there is one.
    pub fn leader(&self) -> Option<NodeId> {
        let mut remains = self.current().map(|it| &it.remains);
        remains.find(|it| claims_leadership(it)).map(|it| it.node)
    }

    /// Returns whether the group may continue from the given replica. The replica must be current, and must not be
    /// waiting for its state from a backup. It must also be filled or be a voter, because a new non-voter may lack
    /// committed entries.
    pub(super) fn can_keep(&self, it: &Survivor) -> bool {
        let is_current = self.current().any(|other| other == it);
        is_current && !it.lacks_first_state() && (it.is_filled || self.has_vote(it))
    }

    /// Returns whether the given replica is a voter according to the newest report.
    fn has_vote(&self, it: &Survivor) -> bool {
        let newest = self.newest();
        newest.is_some_and(|newest| is_voter_in(&it.remains, &newest.voters))
    }

    /// Returns the number of intact voters that were found, and the number that an election needs. During joint
    /// consensus, the counts are those of the outgoing voters if they lack a quorum, and otherwise those of the new
    /// voters.
    pub fn quorum_counts(&self) -> (usize, usize) {
        let Some(newest) = self.newest() else {
            return (0, 1);
        };
        let count = |voters: &[(ReplicaNumber, NodeId)]| {
            (self.intact_voters(voters).count(), voters.len() / 2 + 1)
        };
        let (intact, needed) = count(&newest.outgoing);
        match !newest.outgoing.is_empty() && intact < needed {
            true => (intact, needed),
            false => count(&newest.voters),
        }
    }

    /// Returns the nodes on which a current, intact replica is one of `voters`.
    fn intact_voters<'a>(
        &'a self,
        voters: &'a [(ReplicaNumber, NodeId)],
    ) -> impl Iterator<Item = NodeId> + 'a {
        let remains = self.current().map(|it| &it.remains);
        remains
            .filter(|it| it.state == ReplicaCondition::Whole && is_voter_in(it, voters))
            .map(|it| it.node)
    }

    /// Returns the nodes that may have acknowledged writes which the log on the node `kept` lacks.
    ///
    /// A voter is ruled out if its replica is intact and its log is no newer than the log on `kept`. The remaining
    /// voters are returned only if they are a majority, because fewer could not have committed anything. A node in
    /// `silent` that is not a known voter is always returned.
    pub fn may_have_newer_writes(&self, kept: NodeId) -> BTreeSet<NodeId> {
        let last = |node| self.replica_on(node).map(|it| it.remains.last);
        let voter_sets = || {
            self.newest()
                .into_iter()
                .flat_map(|it| [&it.voters, &it.outgoing])
        };
        let mut nodes = BTreeSet::new();
        for voters in voter_sets() {
            let ruled_out: Vec<NodeId> = self
                .intact_voters(voters)
                .filter(|it| last(*it) <= last(kept))
                .collect();
            let others = || {
                voters
                    .iter()
                    .map(|(_, node)| *node)
                    .filter(|it| !ruled_out.contains(it))
            };
            if others().count() > voters.len() / 2 {
                nodes.extend(others());
            }
        }
        // The group may have moved to silent nodes that the survivors do not know as voters.
        let is_voter = |node: &NodeId| voter_sets().flatten().any(|(_, it)| it == node);
        nodes.extend(self.silent.iter().filter(|it| !is_voter(it)));
        nodes
    }

    /// Returns whether the group cannot continue without a forced recovery. That is the case if it has no leader and
    /// too few intact voters to elect one, or if lost entries have stopped its machines.
    pub fn is_stuck(&self) -> bool {
        let (intact, needed) = self.quorum_counts();
        self.is_blocked_by_lost_entries() || self.leader().is_none() && intact < needed
    }

    /// Returns whether lost entries have stopped a state machine, and no reachable replica has a running machine that
    /// has applied the first of these entries.
    ///
    /// Returns `false` if a current replica reports a leader that is not itself a current replica. That leader's state
    /// machine may still be running.
    pub fn is_blocked_by_lost_entries(&self) -> bool {
        let is_among_current = |leader| self.current().any(|it| it.remains.replica == Some(leader));
        self.lost_entries.first_lost().is_some()
            && self.lost_entries.running_nodes().is_empty()
            && self
                .current()
                .filter_map(|it| it.remains.leader)
                .all(is_among_current)
    }

    /// Returns whether lost entries have stopped the state machine of the given replica. These are log entries that the
    /// machine retains as part of its state.
    pub fn has_lost_entries(&self, it: &Survivor) -> bool {
        !self.lost_entries.lost_on(it.remains.node).is_empty()
    }

    /// Returns the best replica for the group to continue from. The candidates are the replicas that `can_keep`
    /// accepts. In general, the one whose log is the newest by term and then by index wins. Between equal logs, an
    /// intact replica wins, and then a voter. There are two exceptions:
    ///
    /// * A log is not chosen if it ends before an index that another candidate knows to be committed. Such a log can
    ///   still have the latest term, if its replica ran on an old copy of its disk.
    /// * If lost entries block the whole group, only replicas with lost entries are candidates. A candidate is then
    ///   preferred if no other replica can supply any entry that it has lost. In any other group, replicas with lost
    ///   entries are not candidates.
    pub fn best(&self) -> Option<&Survivor> {
        let is_eligible = |it: &&Survivor| {
            self.can_keep(it) && self.has_lost_entries(it) == self.is_blocked_by_lost_entries()
        };
        let candidates = || self.replicas.iter().filter(is_eligible);
        let committed = candidates().map(|it| it.committed.index).max()?;
        let complete = candidates().filter(|it| it.remains.last.index >= committed);
        complete.max_by_key(|it| {
            let is_intact = it.remains.state == ReplicaCondition::Whole;
            let has_no_other_holder = self.lost_entries.holders(it.remains.node).is_empty();
            (
                has_no_other_holder,
                it.remains.last,
                is_intact,
                self.has_vote(it),
            )
        })
    }

    /// Returns the nodes on which another group can restart without data. Call this on the survivors of group 0 (the
    /// metadata group).
    ///
    /// These are the nodes that will have a working replica of group 0 once it has a leader. If group 0 is stuck, their
    /// logs end at the same entry as the best log. Otherwise their replicas are intact and not set aside.
    pub fn restart_nodes(&self) -> Vec<NodeId> {
        let kept = self.best().map(|it| it.remains.last);
        let will_work = |it: &&Survivor| match self.is_stuck() {
            true => Some(it.remains.last) == kept,
            false => it.remains.state == ReplicaCondition::Whole && !it.is_aside,
        };
        let working = self.current().filter(will_work);
        working.map(|it| it.remains.node).collect()
    }

    /// Returns the steps that let the group continue from the log on `node`, which ends at `last`. First the other
    /// current replicas get `StandAside`, which excludes them from quorums. Then the replica on `node` gets `TakeOver`.
    ///
    /// A replica with a different stamp belongs to another group with the same id, and gets no step.
    pub fn steps_to_keep(&self, node: NodeId, last: LogEnd) -> Vec<(NodeId, Stamp, RecoverStep)> {
        let (stamp, kept) = self
            .replica_on(node)
            .map_or((None, None), |it| (it.stamp, it.remains.replica));
        let is_same_group = |other: Option<_>| other.is_none() || stamp.is_none() || other == stamp;
        let mut others: Vec<&Survivor> = self
            .current()
            .filter(|it| it.remains.node != node && is_same_group(it.stamp))
            .collect();
        // Send `StandAside` to the leader last. Otherwise the remaining replicas would elect a new leader, which would
        // append to the log.
        others.sort_by_key(|it| claims_leadership(&it.remains));
        let (kept, greatest) = (kept.unwrap_or_default(), self.greatest_replica_number());
        let steps = others
            .into_iter()
            .map(|it| (it.remains.node, it.stamp, RecoverStep::StandAside { kept }));
        let steps = steps.chain([(node, stamp, RecoverStep::TakeOver { last, greatest })]);
        let steps = steps.map(|(node, stamp, step)| (node, stamp.unwrap_or_default(), step));
        steps.collect()
    }

    /// Returns the nodes whose current replicas have committed entries that the replica `kept` lacks. Only replicas
    /// with the same stamp as `kept`, or with no stamp, are compared.
    pub fn ahead_of(&self, kept: &Survivor) -> Vec<NodeId> {
        let others = self
            .current()
            .filter(|it| it.stamp == kept.stamp || it.stamp.is_none());
        let ahead = others.filter(|it| kept.lacks_committed_of(it));
        ahead.map(|it| it.remains.node).collect()
    }
}

/// Returns whether the replica that sent the report `remains` believes that it is the leader.
pub fn claims_leadership(remains: &ReplicaState) -> bool {
    remains.leader.is_some() && remains.leader == remains.replica
}

/// Returns whether the replica that sent `remains` is one of `voters`. If the report has no replica number, only the
/// node is compared.
fn is_voter_in(remains: &ReplicaState, voters: &[(ReplicaNumber, NodeId)]) -> bool {
    let is_same_replica = |(replica, node): &(ReplicaNumber, NodeId)| {
        *node == remains.node && remains.replica.is_none_or(|own| own == *replica)
    };
    voters.iter().any(is_same_replica)
}
