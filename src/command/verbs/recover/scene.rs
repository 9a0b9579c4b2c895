//! What all nodes have of one group. Each node is asked, because the group may have no leader that knows it.

use super::nodes::Nodes;
use crate::codes::{Code, Failure};
use crate::command::cluster::{Named, at_once, demand_known, operator_failure};
use margay_client::operator::{Deadline, ask};
use margay_types::{GroupId, NodeId, ReplicaNumber};
use margay_wire::admin::{RecoverStep, Remains, RemainsState, ReplicaRecover, ReplicaRecovered};
use margay_wire::refusal::Refusal;
use serde::Serialize;

/// The replicas of a group that could be asked.
#[derive(Debug)]
pub(super) struct Scene {
    pub(super) group: GroupId,
    /// By node.
    pub(super) replicas: Vec<Replica>,
    /// The replicas that vote, and their nodes, according to the longest log. Empty if no node knows.
    pub(super) voters: Vec<(u16, u16)>,
    /// The voters of before, if the group was changing its members. It needs a majority of these, too.
    pub(super) outgoing: Vec<(u16, u16)>,
    /// The greatest number of a replica that any node knows.
    pub(super) greatest: u16,
}

/// A replica, for programs, too.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Replica {
    pub(super) node: u16,
    pub(super) address: String,
    pub(super) replica: Option<u16>,
    pub(super) state: State,
    pub(super) last: u64,
    pub(super) last_term: u32,
    pub(super) committed: u64,
    pub(super) leads: bool,
    pub(super) reason: Option<String>,
}

/// May the group count on a replica?
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    Whole,
    Forgot,
    Split,
    Damaged,
}

impl State {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Whole => "whole",
            Self::Forgot => "forgot",
            Self::Split => "split",
            Self::Damaged => "damaged",
        }
    }
}

impl Scene {
    /// Asks these nodes about a group that the operator named.
    ///
    /// # Errors
    /// If none of them has a replica of the group.
    pub(super) fn named(
        group: GroupId,
        nodes: &Nodes,
        deadline: Deadline,
    ) -> Result<Self, Failure> {
        let scene = Self::of(group, nodes, deadline)?;
        if !scene.replicas.is_empty() {
            return Ok(scene);
        }
        if let Some(map) = &nodes.map {
            demand_known(group, map)?;
        }
        Err(nowhere(group))
    }

    /// Asks these nodes. There may be no replica of the group left.
    ///
    /// # Errors
    /// If the cluster goes by rules without recoveries, or no node can say yet what it has.
    pub(super) fn of(group: GroupId, nodes: &Nodes, deadline: Deadline) -> Result<Self, Failure> {
        let step = RecoverStep::Look;
        let asked = ReplicaRecover { group, step };
        let answers = at_once(&nodes.addresses, |address| ask(address, &asked, deadline));
        let mut found: Vec<(String, Remains)> = Vec::new();
        let mut last_error = None;
        for (address, answer) in nodes.addresses.iter().cloned().zip(answers) {
            match answer {
                Ok(ReplicaRecovered::Found(remains)) => found.push((address, remains)),
                Ok(ReplicaRecovered::RulesNeeded(rules)) => return Err(rules_needed(rules)),
                Ok(_) => {}
                Err(error) if error.refusal() == Some(&Refusal::NotFormed) => {}
                Err(error) => last_error = Some(error),
            }
        }
        if let Some(error) = last_error.filter(|_| found.is_empty()) {
            return Err(operator_failure(error, Named::WithEndpoints).with("group", group));
        }
        // Two addresses may lead to the same node.
        found.sort_by_key(|(_, remains)| remains.node);
        found.dedup_by_key(|(_, remains)| remains.node);
        let known = found
            .iter()
            .filter(|(_, remains)| !remains.voters.is_empty());
        let longest = known.max_by_key(|(_, remains)| remains.last);
        let numbers = |voters: &[(ReplicaNumber, NodeId)]| {
            let voters = voters.iter();
            voters
                .map(|(replica, node)| (replica.number(), node.number()))
                .collect()
        };
        Ok(Self {
            group,
            voters: longest.map_or_else(Vec::new, |(_, remains)| numbers(&remains.voters)),
            outgoing: longest.map_or_else(Vec::new, |(_, remains)| numbers(&remains.outgoing)),
            greatest: found
                .iter()
                .map(|(_, remains)| remains.greatest.number())
                .max()
                .unwrap_or_default(),
            replicas: found.into_iter().map(Replica::of).collect(),
        })
    }

    pub(super) fn at(&self, node: u16) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.node == node)
    }

    /// The node that leads the group.
    pub(super) fn leader(&self) -> Option<u16> {
        let mut replicas = self.replicas.iter();
        replicas.find(|replica| replica.leads).map(|it| it.node)
    }

    /// Nodes with a vote that did not answer.
    pub(super) fn silent(&self) -> Vec<u16> {
        let nodes = self.voters.iter().map(|(_, node)| *node);
        nodes.filter(|node| self.at(*node).is_none()).collect()
    }

    /// Does this replica vote? A new one does not vote yet, even if its node has a vote, and may lack entries.
    pub(super) fn has_vote(&self, it: &Replica) -> bool {
        it.is_among(&self.voters)
    }

    /// How many voters are well, and how many elect a leader. The outgoing ones count if they have no majority.
    fn quorum(&self) -> (usize, usize) {
        let count = |voters: &[(u16, u16)]| {
            let whole = self.replicas.iter().filter(|it| it.state == State::Whole);
            (
                whole.filter(|it| it.is_among(voters)).count(),
                voters.len() / 2 + 1,
            )
        };
        let (well, needed) = count(&self.outgoing);
        match !self.outgoing.is_empty() && well < needed {
            true => (well, needed),
            false => count(&self.voters),
        }
    }

    /// The number of voters that are well.
    pub(super) fn well(&self) -> usize {
        self.quorum().0
    }

    /// Is some replica damaged? Others may repair it.
    pub(super) fn has_damaged(&self) -> bool {
        self.replicas.iter().any(|it| it.state == State::Damaged)
    }

    /// The number of voters that elect a leader.
    pub(super) fn needed(&self) -> usize {
        self.quorum().1
    }

    /// Can the group not go on by itself?
    pub(super) fn is_stuck(&self) -> bool {
        self.leader().is_none() && self.well() < self.needed()
    }

    /// The replica with the longest log of the latest term. Of two equal ones, the one that is well. A log that lacks
    /// what another replica knows to be committed is not the best: old copies of disks can go on in later terms.
    pub(super) fn best(&self) -> Option<&Replica> {
        let voters = || self.replicas.iter().filter(|it| self.has_vote(it));
        let committed = voters().map(|it| it.committed).max()?;
        let complete = voters().filter(|it| it.last >= committed);
        complete.max_by_key(|it| (it.last_term, it.last, it.state == State::Whole))
    }
}

impl Replica {
    fn is_among(&self, voters: &[(u16, u16)]) -> bool {
        let mut voters = voters.iter();
        voters.any(|(replica, node)| {
            *node == self.node && self.replica.is_none_or(|own| own == *replica)
        })
    }

    fn of((address, remains): (String, Remains)) -> Self {
        Self {
            node: remains.node.number(),
            address,
            replica: remains.replica.map(ReplicaNumber::number),
            state: match remains.state {
                RemainsState::Whole => State::Whole,
                RemainsState::Forgot => State::Forgot,
                RemainsState::Split => State::Split,
                RemainsState::Damaged => State::Damaged,
            },
            last: remains.last.index.number(),
            last_term: remains.last.term.number(),
            committed: remains.committed.number(),
            leads: remains.leader.is_some() && remains.leader == remains.replica,
            reason: remains.reason,
        }
    }
}

fn rules_needed(rules: margay_types::Rules) -> Failure {
    Failure::new(Code::Refused)
        .with("reason", format!("this needs the rules of version {rules}"))
        .remedy("put them in force: margay upgrade finalize")
}

fn nowhere(group: GroupId) -> Failure {
    Failure::new(Code::Refused)
        .with("group", group)
        .with("reason", "no node that answers has a replica of it")
        .remedy("start the other nodes, with their data;")
        .remedy("if that is lost for good: margay keyspace delete KEYSPACE")
}
