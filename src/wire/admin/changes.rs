//! Defines the requests with which operators begin, list and cancel membership changes of Raft groups.
//!
//! Group 0 (the metadata group) stores the desired members of each group. Its leader answers these requests, and moves
//! replicas until the groups have their desired members. A *keyspace* is a named set of groups.
//!
//! The leader answers `NotReady` to a request that changes something, until group 0 has applied the change. The
//! requester must repeat the request until it gets another answer.

use super::members::Intent;
use core::fmt;
use core::str::FromStr;
use margay_types::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

/// The nodes on which a group has its replicas. Both lists are sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Members {
    /// The nodes that have a voting replica.
    pub voters: Vec<NodeId>,
    /// The nodes that have a *passive* (non-voting) replica.
    pub passive: Vec<NodeId>,
}

impl Members {
    /// Sorts both lists and removes duplicates. A node that is in both lists becomes a voter.
    #[must_use]
    pub fn new(mut voters: Vec<NodeId>, mut passive: Vec<NodeId>) -> Self {
        voters.sort_unstable();
        voters.dedup();
        passive.sort_unstable();
        passive.dedup();
        passive.retain(|node| !voters.contains(node));
        Self { voters, passive }
    }

    /// Returns the nodes of the voters, followed by those of the passive members.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.voters.iter().chain(&self.passive).copied()
    }

    /// Returns whether `node` is in either list.
    #[must_use]
    pub fn has(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.passive.contains(&node)
    }
}

/// The reason for a membership change. Its text form, such as `leave-4`, is the name by which operators refer to the
/// change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Cause {
    /// A joining node gets its replica of group 0 (the metadata group).
    Join(NodeId),
    /// A leaving node hands its replicas over to other nodes.
    Leave(NodeId),
    /// A node is gone from the cluster, and its replicas are recreated on other nodes.
    Remove(NodeId),
    /// A node's data directory was replaced, and the new directory gets new replicas of the node's groups.
    Replace(NodeId),
    /// A node counts as dead, because it has been silent for longer than the setting `dead_after`.
    Dead(NodeId),
    /// An operator moves a replica of this group.
    Move(GroupId),
    /// An operator changes the number of replicas of this keyspace.
    Alter(String),
    /// An operator has asked to spread the replicas evenly.
    Rebalance,
    /// Groups that have too few members get new ones. A change that has no other cause is also listed under this one,
    /// for example when groups return to their earlier members after a cancellation.
    Refill,
    /// Group 0 asks the groups for their current members, after an upgrade or a forced recovery.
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
        const PARSE_ERROR: &str = "a change has a name such as move-7, leave-4 or rebalance";
        let node = |number: &str| number.parse().map(NodeId::new).map_err(|_| PARSE_ERROR);
        Ok(match text.split_once('-') {
            None if text == "rebalance" => Self::Rebalance,
            None if text == "refill" => Self::Refill,
            None if text == "survey" => Self::Survey,
            Some(("join", number)) => Self::Join(node(number)?),
            Some(("leave", number)) => Self::Leave(node(number)?),
            Some(("remove", number)) => Self::Remove(node(number)?),
            Some(("replace", number)) => Self::Replace(node(number)?),
            Some(("dead", number)) => Self::Dead(node(number)?),
            Some(("move", number)) => {
                Self::Move(GroupId::new(number.parse().map_err(|_| PARSE_ERROR)?))
            }
            Some(("alter", name)) if !name.is_empty() => Self::Alter(name.to_owned()),
            Some(_) | None => return Err(PARSE_ERROR),
        })
    }
}

/// A membership change that an operator requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Order {
    /// Moves one replica to another node.
    Move {
        /// The group of the replica.
        group: GroupId,
        /// The node that has the replica.
        from: NodeId,
        /// The node that gets the replica.
        to: NodeId,
    },
    /// Changes the number of members of all groups of a keyspace.
    Alter {
        /// The name of the keyspace.
        keyspace: String,
        /// The new number of voters, or `None` to leave it unchanged.
        replicas: Option<u16>,
        /// The new number of passive (non-voting) members, or `None` to leave it unchanged.
        passive: Option<u16>,
    },
    /// Spreads the replicas over failure zones, and evenly over the cores of the nodes.
    ///
    /// Since cluster version 13, it also spreads the groups' preferred leaders evenly. If only the preferred leader of
    /// a group changes, the group is reported as a [`Move`] with the same members before and after.
    Rebalance,
    /// Cancels a change. The groups that have not finished it return to their earlier members.
    Cancel(Cause),
    /// Raises the target number of voters for the groups of a keyspace. The groups grow towards that target as nodes
    /// join.
    ///
    /// This has no effect if an operator has chosen a fixed number of voters for the keyspace. Requires cluster version
    /// 13.
    Grow {
        /// The name of the keyspace.
        keyspace: String,
        /// The number of voters to grow to.
        replicas: u16,
    },
}

/// A request to plan or begin a membership change.
///
/// The answer lists those moves of the change that group 0 (the metadata group) has not recorded yet. For a dry run,
/// these are all the moves. Once the change has begun, the list is empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChangeRequest {
    /// The requested change.
    pub order: Order,
    /// Whether to begin the change, or only to plan it.
    pub intent: Intent,
}

impl ChangeRequest {
    /// Creates a request from its fields.
    #[must_use]
    pub const fn new(order: Order, intent: Intent) -> Self {
        Self { order, intent }
    }
}

/// The planned change of one group's members. It may move, add or remove replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Move {
    /// The group whose members change.
    pub group: GroupId,
    /// The members that the group should have without the change.
    pub before: Members,
    /// The members that the group should have after the change.
    pub after: Members,
}

impl Move {
    /// Creates a move from its fields.
    #[must_use]
    pub const fn new(group: GroupId, before: Members, after: Members) -> Self {
        Self {
            group,
            before,
            after,
        }
    }
}

/// The reason why a request was refused. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ChangeRefusal {
    /// The cluster version (`Rules`) is too old for this change. Finalize the upgrade first.
    RulesNeeded,
    /// The given change must end first.
    Busy(Cause),
    /// The cluster has no such group.
    NoSuchGroup(GroupId),
    /// The cluster has no such keyspace.
    NoSuchKeyspace(String),
    /// The cluster has no such node.
    NoSuchNode(NodeId),
    /// An operator cannot choose the members of group 0 (the metadata group). They are derived from the list of the
    /// cluster's nodes.
    SystemGroup,
    /// The group has no replica on this node.
    NoReplica(GroupId, NodeId),
    /// The group has a replica on this node already.
    HasReplica(GroupId, NodeId),
    /// This node is draining or leaving, and gets no replicas.
    NotActive(NodeId),
    /// This node has no capacity for another replica.
    Full(NodeId),
    /// This node does not answer.
    Down(NodeId),
    /// Too few of this group's voters answer to form a quorum, either now or after the change.
    NoQuorum(GroupId),
    /// No node can take a replica of this group.
    NoNode(GroupId),
    /// The change would take the replicas off a node, but no other node would remain.
    LastNode,
    /// A change with this cause cannot be cancelled. Only `Move`, `Alter`, `Rebalance` and `Leave` can.
    NotCancellable(Cause),
    /// A name or a number is not valid. The text says which.
    Invalid(String),
    /// A node's binary lacks a state machine that is needed. The values are the node, the machine's name, and the
    /// machine's version.
    LacksMachine(NodeId, String, u32),
}

/// Asks for the membership changes that are in progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChangeListRequest;

/// The reason why the membership change of one group cannot make progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Obstacle {
    /// Too few of the group's voters answer.
    NoQuorum,
    /// This node does not answer.
    Down(NodeId),
    /// No leader of the group answers.
    NoLeader,
    /// The change is held up for another reason, which the text describes.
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

/// The progress of a membership change, which may involve many groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Change {
    /// The cause of the change, which is also its name.
    pub cause: Cause,
    /// The number of groups that have not finished the change.
    pub left_count: u32,
    /// The number of unfinished groups that cannot make progress.
    pub stuck_count: u32,
    /// One of the stuck groups, and its obstacle. The obstacle is [`Obstacle::NoNode`] only if all stuck groups have
    /// that obstacle.
    pub stuck: Option<(GroupId, Obstacle)>,
    /// The number of groups in which a new replica is catching up.
    pub filling_count: u32,
    /// The number of bytes that those new replicas have received.
    pub done_bytes: u64,
    /// An estimate of the bytes that those new replicas still lack.
    pub left_bytes: u64,
}

impl Change {
    /// Creates a change that involves no groups yet.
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

    /// Returns a text that says why groups are stuck, or `None` if no group is stuck.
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
    fn the_name_of_a_change_can_be_parsed() {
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
