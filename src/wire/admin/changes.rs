//! Operators begin, list and cancel changes of the members of groups, and set the settings of the cluster.
//!
//! The leader of group 0 answers. It refuses a request that changes something as `NotReady` until that is in force, so
//! who asks repeats it.

use super::members::Intent;
use core::fmt;
use core::str::FromStr;
use margay_types::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

/// The nodes of the members of a group. Both lists are sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Members {
    /// Those that vote.
    pub voters: Vec<NodeId>,
    /// Those that have a replica without a vote.
    pub passive: Vec<NodeId>,
}

impl Members {
    /// These nodes, each once. One that is in both lists votes.
    #[must_use]
    pub fn new(mut voters: Vec<NodeId>, mut passive: Vec<NodeId>) -> Self {
        voters.sort_unstable();
        voters.dedup();
        passive.sort_unstable();
        passive.dedup();
        passive.retain(|node| !voters.contains(node));
        Self { voters, passive }
    }

    /// The voters, and then the others.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.voters.iter().chain(&self.passive).copied()
    }

    /// Is this node one of them?
    #[must_use]
    pub fn has(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.passive.contains(&node)
    }
}

/// Why the members of groups change. Its text, such as `leave-4`, is the name of the change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Cause {
    /// A node gets its replica of group 0.
    Join(NodeId),
    /// A node hands over its replicas.
    Leave(NodeId),
    /// A node is gone, and its replicas are made elsewhere.
    Remove(NodeId),
    /// A node has another data directory, which gets its replicas.
    Replace(NodeId),
    /// A node has been silent for `dead_after`.
    Dead(NodeId),
    /// An operator moves a replica of this group.
    Move(GroupId),
    /// An operator changes the number of replicas of this keyspace.
    Alter(String),
    /// An operator evens out the replicas.
    Rebalance,
    /// Groups get members that they lack, or return to those from before a cancelled change.
    Refill,
    /// Groups are asked for their members, after an upgrade or a recovery.
    Survey,
}

impl fmt::Display for Cause {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Join(node) => write!(formatter, "join-{node}"),
            Self::Leave(node) => write!(formatter, "leave-{node}"),
            Self::Remove(node) => write!(formatter, "remove-{node}"),
            Self::Replace(node) => write!(formatter, "replace-{node}"),
            Self::Dead(node) => write!(formatter, "dead-{node}"),
            Self::Move(group) => write!(formatter, "move-{group}"),
            Self::Alter(keyspace) => write!(formatter, "alter-{keyspace}"),
            Self::Rebalance => formatter.write_str("rebalance"),
            Self::Refill => formatter.write_str("refill"),
            Self::Survey => formatter.write_str("survey"),
        }
    }
}

impl FromStr for Cause {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const WRONG: &str = "a change has a name such as move-7, leave-4 or rebalance";
        let node = |number: &str| number.parse().map(NodeId::new).map_err(|_| WRONG);
        Ok(match text.split_once('-') {
            None if text == "rebalance" => Self::Rebalance,
            None if text == "refill" => Self::Refill,
            None if text == "survey" => Self::Survey,
            Some(("join", number)) => Self::Join(node(number)?),
            Some(("leave", number)) => Self::Leave(node(number)?),
            Some(("remove", number)) => Self::Remove(node(number)?),
            Some(("replace", number)) => Self::Replace(node(number)?),
            Some(("dead", number)) => Self::Dead(node(number)?),
            Some(("move", number)) => Self::Move(GroupId::new(number.parse().map_err(|_| WRONG)?)),
            Some(("alter", name)) if !name.is_empty() => Self::Alter(name.to_owned()),
            Some(_) | None => return Err(WRONG),
        })
    }
}

/// What an operator wants done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Order {
    /// Moves one replica.
    Move {
        /// Its group.
        group: GroupId,
        /// The node that has it.
        from: NodeId,
        /// The node that gets it.
        to: NodeId,
    },
    /// Gives all groups of a keyspace other numbers of members. One that is `None` stays.
    Alter {
        /// The name of the keyspace.
        keyspace: String,
        /// The number of voters.
        replicas: Option<u16>,
        /// The number of passive members.
        passive: Option<u16>,
    },
    /// Spreads replicas over zones, and evens them out over shards. Since rules 13 it also evens out the preferred
    /// leaders. A group that only gets another leader is reported as a [`Move`] between equal members.
    Rebalance,
    /// The groups that have not finished this change return to their earlier members.
    Cancel(Cause),
    /// Raises the number of voters to which the groups of a keyspace grow as nodes join. It leaves a keyspace alone
    /// whose number an operator has chosen. It needs rules 13.
    Grow {
        /// The name of the keyspace.
        keyspace: String,
        /// The number of voters.
        replicas: u16,
    },
}

/// Plans or begins a change. The answer lists the moves that are not wanted yet, so it is empty once that has begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChangeRequest {
    /// The change.
    pub order: Order,
    /// Whether to begin.
    pub intent: Intent,
}

impl ChangeRequest {
    /// A request for this change.
    #[must_use]
    pub const fn new(order: Order, intent: Intent) -> Self {
        Self { order, intent }
    }
}

/// How the members of one group change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Move {
    /// The group.
    pub group: GroupId,
    /// The members that are wanted now.
    pub before: Members,
    /// Those that the change wants.
    pub after: Members,
}

impl Move {
    /// A group goes from some members to others.
    #[must_use]
    pub const fn new(group: GroupId, before: Members, after: Members) -> Self {
        Self {
            group,
            before,
            after,
        }
    }
}

/// Why a change does not begin. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ChangeRefusal {
    /// The rules in force are too old. Raise them first.
    RulesNeeded,
    /// This change must end first.
    Busy(Cause),
    /// The cluster has no such group.
    NoSuchGroup(GroupId),
    /// The cluster has no such keyspace.
    NoSuchKeyspace(String),
    /// The cluster has no such node.
    NoSuchNode(NodeId),
    /// The members of group 0 follow from the nodes.
    SystemGroup,
    /// The group has no replica on this node.
    NoReplica(GroupId, NodeId),
    /// The group has a replica on this node already.
    HasReplica(GroupId, NodeId),
    /// This node is draining or leaving, and gets no replicas.
    NotActive(NodeId),
    /// This node has no room for a replica.
    Full(NodeId),
    /// This node does not answer.
    Down(NodeId),
    /// Too few voters of this group answer, now or after the change.
    NoQuorum(GroupId),
    /// No node can take a replica of this group.
    NoNode(GroupId),
    /// No other node would remain.
    LastNode,
    /// The cluster began this change by itself.
    NotCancellable(Cause),
    /// A name or a number is not valid. The text says which.
    Invalid(String),
    /// The binary of this node lacks this machine, in this version.
    LacksMachine(NodeId, String, u32),
}

/// Asks for the changes that are under way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChangeListRequest;

/// Why a change of one group cannot go on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Obstacle {
    /// Too few of its voters answer.
    NoQuorum,
    /// This node does not answer.
    Down(NodeId),
    /// No leader of the group answers.
    NoLeader,
    /// Its leader gave this reason.
    Held(String),
    /// No node can take a replica.
    NoNode,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoQuorum => formatter.write_str("too few of its voters answer"),
            Self::Down(node) => write!(formatter, "node {node} does not answer"),
            Self::NoLeader => formatter.write_str("no leader of it answers"),
            Self::Held(reason) => formatter.write_str(reason),
            Self::NoNode => formatter.write_str("no node can take its replica"),
        }
    }
}

/// A change that is under way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Change {
    /// Its cause, which is also its name.
    pub cause: Cause,
    /// The number of groups that have not finished.
    pub left_count: u32,
    /// The number of those that cannot go on.
    pub stuck_count: u32,
    /// One of them, and why. It is [`Obstacle::NoNode`] only if that holds for all.
    pub stuck: Option<(GroupId, Obstacle)>,
    /// The number of groups that fill a replica now.
    pub filling_count: u32,
    /// What those replicas have received.
    pub done_bytes: u64,
    /// What they still lack, as an estimate.
    pub left_bytes: u64,
}

impl Change {
    /// A change without groups.
    #[must_use]
    pub const fn new(cause: Cause) -> Self {
        Self {
            cause,
            left_count: 0,
            stuck_count: 0,
            stuck: None,
            filling_count: 0,
            done_bytes: 0,
            left_bytes: 0,
        }
    }

    /// Why some of its groups cannot go on, in words.
    #[must_use]
    pub fn stuck_text(&self) -> Option<String> {
        let (group, obstacle) = self.stuck.as_ref()?;
        Some(match self.stuck_count {
            0 | 1 => format!("group {group}: {obstacle}"),
            count => format!("{count} groups, such as group {group}: {obstacle}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_change_can_be_typed() {
        let node = NodeId::new(4);
        for cause in [
            Cause::Join(node),
            Cause::Leave(node),
            Cause::Remove(node),
            Cause::Replace(node),
            Cause::Dead(node),
            Cause::Move(GroupId::new(70_000)),
            Cause::Alter("my-orders".to_owned()),
            Cause::Rebalance,
            Cause::Refill,
            Cause::Survey,
        ] {
            assert_eq!(cause.to_string().parse(), Ok(cause));
        }
        for wrong in [
            "",
            "7",
            "move",
            "move-",
            "leave-70000",
            "alter-",
            "refill-1",
        ] {
            assert!(wrong.parse::<Cause>().is_err(), "{wrong}");
        }
    }
}
