//! What all nodes have of one group, and what follows from that.

use super::lost_entries::LostEntries;
use super::nodes::Nodes;
use margay_types::{GroupId, NodeId, ReplicaNumber, Stamp};
use margay_wire::admin::{LogEnd, RecoverStep, Remains, RemainsState, Survivor};
use std::collections::BTreeSet;

/// The replicas of a group that could be asked.
#[derive(Debug)]
pub struct GroupSurvivors {
    /// Its number.
    pub group: GroupId,
    /// By node.
    pub replicas: Vec<Survivor>,
    /// The nodes that may have a vote, and do not answer.
    pub silent: Vec<NodeId>,
    /// What the replicas say about their kept entries.
    pub lost_entries: LostEntries,
    /// The nodes that have said what they have.
    answered: BTreeSet<NodeId>,
}

impl GroupSurvivors {
    /// The scene of a group, from the replicas that the nodes have told of.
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

    fn find_silent(&self, nodes: &Nodes) -> Vec<NodeId> {
        let voters = self.newest().into_iter();
        let voters = voters.flat_map(|it| it.voters.iter().chain(&it.outgoing));
        let mut suspects: BTreeSet<NodeId> = voters.map(|(_, node)| *node).collect();
        // The group may have moved while the survivors were away, or an earlier run may have started it again.
        let has_ended = |node: &NodeId| self.answered.contains(node) && self.at(*node).is_none();
        if self.replicas.is_empty() || suspects.iter().any(has_ended) {
            suspects.extend(nodes.addresses.keys());
        }
        let mapped = nodes.map.as_ref().and_then(|map| map.group(self.group));
        if let Some(mapped) = mapped.filter(|_| self.group != GroupId::SYSTEM) {
            suspects.extend(&mapped.members);
        }
        suspects.retain(|node| !self.answered.contains(node) && !nodes.gone.contains(node));
        suspects.into_iter().collect()
    }

    /// What speaks against the replica of this node, though it may look well.
    pub fn warning(&self, node: NodeId, nodes: &Nodes) -> Option<String> {
        let mapped = nodes.map.as_ref()?.group(self.group)?;
        let (group, name) = (self.group, nodes.name(node));
        (!mapped.members.contains(&node)).then(|| {
            format!("group 0 does not list {name} for group {group}: its log may be much older")
        })
    }

    /// The replica of this node.
    pub fn at(&self, node: NodeId) -> Option<&Survivor> {
        self.replicas.iter().find(|it| it.remains.node == node)
    }

    /// The replicas that count: group 0 knows their group, and none that could be kept has a later history.
    pub fn current(&self) -> impl Iterator<Item = &Survivor> {
        let is_usable = |it: &&Survivor| {
            it.is_filled || it.history.is_first() || is_among(&it.remains, &it.remains.voters)
        };
        let known = move || {
            self.replicas
                .iter()
                .filter(|it| !it.is_unknown)
                .filter(is_usable)
        };
        // A new replica knows the number of its history before it knows the list.
        let is_before = |it: &Survivor, other: &Survivor| {
            let since = other.history.recoveries_since(it.history.number());
            since.is_some_and(|since| !since.is_empty())
        };
        known().filter(move |it| !known().any(|other| is_before(it, other)))
    }

    /// What the longest log says about the members.
    fn newest(&self) -> Option<&Remains> {
        let remains = self.current().map(|it| &it.remains);
        remains.max_by_key(|it| (!it.voters.is_empty(), it.last))
    }

    /// Does group 0 know none of the replicas?
    pub fn is_unknown(&self) -> bool {
        !self.replicas.is_empty() && self.replicas.iter().all(|it| it.is_unknown)
    }

    /// Are only replicas left that were never filled?
    pub fn has_only_new(&self) -> bool {
        let is_new =
            |it: &Survivor| it.is_aside && !it.is_filled && it.remains.state == RemainsState::Whole;
        !self.replicas.is_empty() && self.replicas.iter().all(is_new)
    }

    /// Is the group being restored, and has no replica that answers got its state?
    pub fn awaits_restore(&self) -> bool {
        let is_empty = |it: &Survivor| it.remains.last == LogEnd::default();
        self.current().any(Survivor::lacks_first_state) && self.current().all(is_empty)
    }

    /// Does any node know which replicas vote?
    pub(super) fn are_voters_known(&self) -> bool {
        self.newest().is_some_and(|it| !it.voters.is_empty())
    }

    /// Have two survivors been recovered, each without the other?
    pub fn is_forked(&self) -> bool {
        let numbers: BTreeSet<u32> = self.current().map(|it| it.history.number()).collect();
        numbers.len() > 1
    }

    /// Do the nodes have different groups by this number?
    pub(super) fn has_two_groups(&self) -> bool {
        let stamps: BTreeSet<Stamp> = self.current().filter_map(|it| it.stamp).collect();
        stamps.len() > 1
    }

    /// Has an earlier run recovered the group? Under older rules, it is only seen that one replica leads alone.
    pub(super) fn was_recovered(&self) -> bool {
        let is_alone = self.newest().is_some_and(|it| it.voters.len() == 1);
        is_alone || self.current().any(|it| !it.history.is_first())
    }

    /// The greatest number of a replica that any node knows.
    pub(super) fn greatest(&self) -> ReplicaNumber {
        let numbers = self.replicas.iter().map(|it| it.remains.greatest);
        numbers.max().unwrap_or_default()
    }

    /// The node that leads the group.
    pub fn leader(&self) -> Option<NodeId> {
        let mut remains = self.current().map(|it| &it.remains);
        remains.find(|it| leads(it)).map(|it| it.node)
    }

    /// May the group continue with this replica? A new one may lack anything until it has the entry that names it.
    pub(super) fn can_keep(&self, it: &Survivor) -> bool {
        let is_current = self.current().any(|other| other == it);
        is_current && !it.lacks_first_state() && (it.is_filled || self.has_vote(it))
    }

    fn has_vote(&self, it: &Survivor) -> bool {
        let newest = self.newest();
        newest.is_some_and(|newest| is_among(&it.remains, &newest.voters))
    }

    /// How many voters are well, and how many elect a leader. The outgoing ones count if they have no majority.
    pub fn quorum(&self) -> (usize, usize) {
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

    /// The nodes on which these voters are well.
    fn intact_voters<'a>(
        &'a self,
        voters: &'a [(ReplicaNumber, NodeId)],
    ) -> impl Iterator<Item = NodeId> + 'a {
        let remains = self.current().map(|it| &it.remains);
        remains
            .filter(|it| it.state == RemainsState::Whole && is_among(it, voters))
            .map(|it| it.node)
    }

    /// The nodes that may have acknowledged writes without this survivor and those that are no further. Empty if
    /// no quorum can have done so.
    pub fn may_have_had_more(&self, kept: NodeId) -> BTreeSet<NodeId> {
        let last = |node| self.at(node).map(|it| it.remains.last);
        let sets = || {
            self.newest()
                .into_iter()
                .flat_map(|it| [&it.voters, &it.outgoing])
        };
        let mut nodes = BTreeSet::new();
        for voters in sets() {
            let covered: Vec<NodeId> = self
                .intact_voters(voters)
                .filter(|it| last(*it) <= last(kept))
                .collect();
            let others = || {
                voters
                    .iter()
                    .map(|(_, node)| *node)
                    .filter(|it| !covered.contains(it))
            };
            if others().count() > voters.len() / 2 {
                nodes.extend(others());
            }
        }
        // The group may have moved to these.
        let is_voter = |node: &NodeId| sets().flatten().any(|(_, it)| it == node);
        nodes.extend(self.silent.iter().filter(|it| !is_voter(it)));
        nodes
    }

    /// Can the group not go on by itself?
    pub fn is_stuck(&self) -> bool {
        let (intact, needed) = self.quorum();
        self.is_blocked_by_lost_entries() || self.leader().is_none() && intact < needed
    }

    /// Is no machine left that could go on, because kept entries are lost? A leader that does not answer may have one.
    pub fn is_blocked_by_lost_entries(&self) -> bool {
        let answers = |leader| self.current().any(|it| it.remains.replica == Some(leader));
        self.lost_entries.first().is_some()
            && self.lost_entries.running().is_empty()
            && self
                .current()
                .filter_map(|it| it.remains.leader)
                .all(answers)
    }

    /// Has its machine stopped for lack of kept entries?
    pub fn has_lost_entries(&self, it: &Survivor) -> bool {
        !self.lost_entries.of(it.remains.node).is_empty()
    }

    /// The replica with the longest log of the latest term. Of two equal ones, the one that is well. A log that lacks
    /// what another replica knows to be committed is not the best: old copies of disks can go on in later terms. A
    /// replica that has lost kept entries is the best only if no machine runs, and then one whose entries nobody has.
    pub fn best(&self) -> Option<&Survivor> {
        let is_fit = |it: &&Survivor| {
            self.can_keep(it) && self.has_lost_entries(it) == self.is_blocked_by_lost_entries()
        };
        let candidates = || self.replicas.iter().filter(is_fit);
        let committed = candidates().map(|it| it.committed.index).max()?;
        let complete = candidates().filter(|it| it.remains.last.index >= committed);
        complete.max_by_key(|it| {
            let is_intact = it.remains.state == RemainsState::Whole;
            let is_unrivalled = self.lost_entries.holders(it.remains.node).is_empty();
            (is_unrivalled, it.remains.last, is_intact, self.has_vote(it))
        })
    }

    /// Of group 0: the nodes that have a working replica once it has a leader. Only they can start a group again, and
    /// one that is set aside stays so until an operator drops it.
    pub fn restart_nodes(&self) -> Vec<NodeId> {
        let kept = self.best().map(|it| it.remains.last);
        let will_work = |it: &&Survivor| match self.is_stuck() {
            true => Some(it.remains.last) == kept,
            false => it.remains.state == RemainsState::Whole && !it.is_aside,
        };
        let working = self.current().filter(will_work);
        working.map(|it| it.remains.node).collect()
    }

    /// The steps by which the group continues with the log of this node: all others stand aside, then it takes over.
    pub fn steps_to_keep(&self, node: NodeId, last: LogEnd) -> Vec<(NodeId, Stamp, RecoverStep)> {
        let (stamp, kept) = self
            .at(node)
            .map_or((None, None), |it| (it.stamp, it.remains.replica));
        let is_same_group = |other: Option<_>| other.is_none() || stamp.is_none() || other == stamp;
        let mut others: Vec<&Survivor> = self
            .current()
            .filter(|it| it.remains.node != node && is_same_group(it.stamp))
            .collect();
        // Without their leader the others would elect a new one, and the log would grow.
        others.sort_by_key(|it| leads(&it.remains));
        let (kept, greatest) = (kept.unwrap_or_default(), self.greatest());
        let steps = others
            .into_iter()
            .map(|it| (it.remains.node, it.stamp, RecoverStep::StandAside { kept }));
        let steps = steps.chain([(node, stamp, RecoverStep::TakeOver { last, greatest })]);
        let steps = steps.map(|(node, stamp, step)| (node, stamp.unwrap_or_default(), step));
        steps.collect()
    }

    /// The nodes that have committed entries which this replica lacks.
    pub fn ahead_of(&self, kept: &Survivor) -> Vec<NodeId> {
        let others = self
            .current()
            .filter(|it| it.stamp == kept.stamp || it.stamp.is_none());
        let ahead = others.filter(|it| kept.lacks_committed_of(it));
        ahead.map(|it| it.remains.node).collect()
    }
}

/// Does this replica believe that it leads?
pub fn leads(remains: &Remains) -> bool {
    remains.leader.is_some() && remains.leader == remains.replica
}

fn is_among(remains: &Remains, voters: &[(ReplicaNumber, NodeId)]) -> bool {
    let is_it = |(replica, node): &(ReplicaNumber, NodeId)| {
        *node == remains.node && remains.replica.is_none_or(|own| own == *replica)
    };
    voters.iter().any(is_it)
}
