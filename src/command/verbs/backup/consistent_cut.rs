//! Pins the checkpoints of many groups at one moment.
//!
//! ```text
//!   all members   Prepare, until each group has a leader that is ready ──> Measure: is there room?
//!   the leaders   Hold, until all are committed ──> Release, until all are unbroken ──> Keep, .. ──> Drop
//! ```
//!
//! Only the second line makes commands wait, and each leader ends its hold by itself if this command does not.

use super::capacity;
use super::group_saver::{DELETED, STALL_TIMEOUT};
use super::nodes::{NodeConnections, is_deleted};
use super::pacer::{Pacer, SHORT_PAUSE};
use super::shards::{GroupsByNode, Reply, ShardConnections};
use margay_client::operator::{Deadline, PAUSE};
use margay_engine::codes::Failure;
use margay_engine::limits::BACKUP_PIN_TIMEOUT_NS;
use margay_types::{GroupId, Index, NodeId};
use margay_wire::Refusal;
use margay_wire::admin::Keyspace;
use margay_wire::admin::backup::{BackupAnswer, HoldAction, HoldAnswer, HoldStage};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

/// The pause between two looks at groups that hold.
const HOLD_PAUSE: Duration = Duration::from_millis(1);

/// The groups have `--timeout` so many times to get ready. A node that fails takes many leaders with it, and they move
/// again when it is back.
const PREPARE_TIMEOUTS: u32 = 2;

/// How often the nodes are told that the pins are still needed.
const KEEP_PAUSE: Duration = Duration::from_nanos(BACKUP_PIN_TIMEOUT_NS / 6);

/// Why an attempt at one moment has failed.
pub(super) enum Obstacle {
    /// Another attempt may succeed.
    Transient(String),
    /// The groups can at best be saved one by one.
    Persistent(String),
    /// The keyspace with this group has nothing to save.
    NothingToSave(GroupId, String),
    Fatal(Failure),
}

impl From<Failure> for Obstacle {
    fn from(failure: Failure) -> Self {
        Self::Fatal(failure)
    }
}

/// One attempt. Its holds and pins end when it is dropped.
pub(super) struct ConsistentCut {
    run: u64,
    shards: ShardConnections,
    /// The nodes that may prepare, hold or pin for it. Once the groups are ready, only their leaders.
    involved: GroupsByNode,
    /// The leader of each group that is committed, and the index of its checkpoint.
    pins: BTreeMap<GroupId, (NodeId, Index)>,
}

/// What the members of the groups have said to `Prepare`.
#[derive(Default)]
struct Readiness {
    /// Two nodes may both believe that they lead.
    leaders: BTreeMap<GroupId, Vec<(NodeId, HoldStage)>>,
    /// The number of members without their first state.
    empty: BTreeMap<GroupId, usize>,
}

impl ConsistentCut {
    /// Pins the groups of these keyspaces, and the `others`.
    pub(super) fn take(
        nodes: &mut NodeConnections,
        keyspaces: &[Keyspace],
        others: &[GroupId],
        pacer: &mut Pacer<'_>,
    ) -> Result<Self, Obstacle> {
        let mut cut = Self {
            run: RandomState::new().hash_one(()),
            shards: ShardConnections::default(),
            involved: GroupsByNode::new(),
            pins: BTreeMap::new(),
        };
        let groups = keyspaces.iter().flat_map(|it| &it.groups).chain(others);
        let mut groups: Vec<GroupId> = groups.copied().collect();
        groups.sort_unstable();
        pacer.begin(
            "waiting until all groups can take a checkpoint".to_owned(),
            0,
        );
        let leaders = cut.prepare(nodes, keyspaces, &groups, pacer)?;
        let members = std::mem::replace(&mut cut.involved, leaders);
        let capacities = cut.shards.ask(cut.run, HoldAction::Measure, &members);
        if let Some(reason) = capacity::shortage(&capacities, &cut.involved) {
            return Err(Obstacle::Persistent(reason));
        }
        let timeout = nodes.globals.timeout();
        cut.repeat(HoldAction::Hold, timeout, pacer)?;
        cut.repeat(HoldAction::Release, timeout, pacer)?;
        Ok(cut)
    }

    /// The number by which the nodes know its pins.
    pub(super) const fn run(&self) -> u64 {
        self.run
    }

    /// The node with the pin of one of its groups, and the index of that checkpoint.
    pub(super) fn pin_of(&self, group: GroupId) -> (NodeId, Index) {
        *self.pins.get(&group).expect("a moment has all its groups")
    }

    /// Keeps all pins for as long as some work takes. One piece or one check of a file may take long.
    pub(super) fn keep_during<T>(
        &self,
        mut shards: ShardConnections,
        work: impl FnOnce() -> T,
    ) -> T {
        let (working, is_over) = channel::<()>();
        let (run, involved) = (self.run, &self.involved);
        thread::scope(|scope| {
            scope.spawn(move || {
                while is_over.recv_timeout(KEEP_PAUSE) == Err(RecvTimeoutError::Timeout) {
                    // A pin that is lost shows when its turn comes.
                    shards.ask(run, HoldAction::Keep, involved);
                }
            });
            let _working = working;
            work()
        })
    }

    /// Waits until each group has one leader that is ready, and returns those.
    fn prepare(
        &mut self,
        nodes: &mut NodeConnections,
        keyspaces: &[Keyspace],
        groups: &[GroupId],
        pacer: &mut Pacer<'_>,
    ) -> Result<GroupsByNode, Obstacle> {
        let timeout = nodes.globals.timeout().saturating_mul(PREPARE_TIMEOUTS);
        let (mut deadline, mut progress) = (Deadline::after(timeout), None);
        loop {
            self.shards.update_endpoints(nodes);
            self.involved =
                groups_by_node(groups.iter().flat_map(|group| {
                    nodes.members(*group).into_iter().map(|node| (node, *group))
                }));
            let readiness = Readiness::of(self.shards.ask(
                self.run,
                HoldAction::Prepare,
                &self.involved,
            ))?;
            readiness.require_states(nodes, keyspaces)?;
            let mut waiting = groups
                .iter()
                .filter(|it| readiness.ready_leader(**it).is_none());
            let Some(first) = waiting.next().copied() else {
                let leader_of = |group: &GroupId| Some((readiness.ready_leader(*group)?, *group));
                return Ok(groups_by_node(groups.iter().filter_map(leader_of)));
            };
            let written = readiness.progress();
            if std::mem::replace(&mut progress, written) != written {
                deadline = Deadline::after(written.map_or(timeout, |_| timeout.max(STALL_TIMEOUT)));
            }
            if deadline.left().is_none() {
                return Err(Obstacle::Persistent(
                    match readiness.leaders.contains_key(&first) {
                        true => format!(
                            "the leader of group {first} was not ready for a checkpoint in time"
                        ),
                        false => format!("group {first} had no leader in time"),
                    },
                ));
            }
            if readiness.leaders.len() < groups.len() {
                pacer.wait(PAUSE)?;
                nodes.refresh();
            }
            pacer.wait(SHORT_PAUSE)?;
        }
    }

    /// Repeats `Hold` or `Release` for each group until it has had its effect.
    fn repeat(
        &mut self,
        action: HoldAction,
        timeout: Duration,
        pacer: &mut Pacer<'_>,
    ) -> Result<(), Obstacle> {
        let (deadline, mut left) = (Deadline::after(timeout), self.involved.clone());
        loop {
            let mut again = Vec::new();
            for reply in self.shards.ask(self.run, action, &left) {
                let node = reply.node;
                for (group, stage) in stages(reply).map_err(Obstacle::Transient)? {
                    match (action, stage) {
                        (HoldAction::Hold, HoldStage::Committed(index)) => {
                            _ = self.pins.insert(group, (node, index))
                        }
                        (HoldAction::Release, HoldStage::Unbroken) => {}
                        (_, HoldStage::Busy | HoldStage::Appended | HoldStage::Confirming) => {
                            again.push((node, group))
                        }
                        (_, stage) => return Err(obstacle(node, group, &stage)),
                    }
                }
            }
            let Some((node, group)) = again.first() else {
                return Ok(());
            };
            if deadline.left().is_none() {
                return Err(Obstacle::Transient(format!(
                    "group {group}: node {node} has heard no quorum in time"
                )));
            }
            left = groups_by_node(again.into_iter());
            pacer.wait(HOLD_PAUSE)?;
        }
    }
}

impl Drop for ConsistentCut {
    fn drop(&mut self) {
        // What a node is not told ends by itself.
        self.shards.ask(self.run, HoldAction::Drop, &self.involved);
    }
}

impl Readiness {
    /// A node that does not answer may lead nothing, so that is no obstacle yet.
    fn of(replies: Vec<Reply>) -> Result<Self, Obstacle> {
        let mut readiness = Self::default();
        for reply in replies {
            let node = reply.node;
            if reply
                .answer
                .as_ref()
                .is_err_and(|it| it.refusal() == Some(&Refusal::BadRequest))
            {
                return Err(Obstacle::Persistent(format!(
                    "node {node} runs a version that cannot hold its groups"
                )));
            }
            for (group, stage) in stages(reply).unwrap_or_default() {
                if matches!(stage, HoldStage::Stopped | HoldStage::NoRoom) {
                    return Err(obstacle(node, group, &stage));
                } else if stage == HoldStage::BeingRestored {
                    *readiness.empty.entry(group).or_default() += 1;
                } else if stage != HoldStage::NotLeader {
                    readiness
                        .leaders
                        .entry(group)
                        .or_default()
                        .push((node, stage));
                }
            }
        }
        Ok(readiness)
    }

    /// One member without a state may only be behind the others.
    fn require_states(
        &self,
        nodes: &NodeConnections,
        keyspaces: &[Keyspace],
    ) -> Result<(), Obstacle> {
        let is_empty =
            |(group, count): &(&GroupId, &usize)| 2 * **count > nodes.members(**group).len();
        if let Some((group, _)) = self.empty.iter().find(is_empty) {
            return Err(Obstacle::NothingToSave(
                *group,
                BackupAnswer::BEING_RESTORED.to_owned(),
            ));
        }
        for keyspace in keyspaces {
            let unmapped = keyspace
                .groups
                .first()
                .filter(|it| nodes.map.group(**it).is_none());
            if let Some(group) = unmapped.filter(|_| is_deleted(&nodes.globals, keyspace)) {
                return Err(Obstacle::NothingToSave(*group, DELETED.to_owned()));
            }
        }
        Ok(())
    }

    fn ready_leader(&self, group: GroupId) -> Option<NodeId> {
        match self.leaders.get(&group)?.as_slice() {
            [(node, HoldStage::Ready)] => Some(*node),
            _ => None,
        }
    }

    /// A number that changes while the checkpoints that are under way make progress. `None` if there are none.
    fn progress(&self) -> Option<u64> {
        let progress_of = |(_, stage): &(NodeId, HoldStage)| {
            if let HoldStage::Writing { progress } = stage {
                Some(*progress)
            } else {
                None
            }
        };
        self.leaders
            .values()
            .flatten()
            .filter_map(progress_of)
            .reduce(u64::wrapping_add)
    }
}

fn groups_by_node(pairs: impl Iterator<Item = (NodeId, GroupId)>) -> GroupsByNode {
    let mut groups_by_node = GroupsByNode::new();
    for (node, group) in pairs {
        groups_by_node.entry(node).or_default().push(group);
    }
    groups_by_node
}

/// The stage of each group, or why they are not known.
fn stages(reply: Reply) -> Result<Vec<(GroupId, HoldStage)>, String> {
    match reply.answer {
        Ok(HoldAnswer::Stages(stages)) if stages.len() == reply.groups.len() => {
            Ok(reply.groups.into_iter().zip(stages).collect())
        }
        Ok(_) => Err(format!("node {} has answered another question", reply.node)),
        Err(error) => Err(error.to_string()),
    }
}

/// What a stage means that ends the attempt.
fn obstacle(node: NodeId, group: GroupId, stage: &HoldStage) -> Obstacle {
    if *stage == HoldStage::Stopped {
        Obstacle::Persistent(format!("the machine of group {group} has stopped"))
    } else if *stage == HoldStage::NoRoom {
        Obstacle::Persistent(format!("node {node} is short of space, or has no pin left"))
    } else if let HoldStage::Lost(reason) = stage {
        Obstacle::Transient(format!("group {group}: {reason}"))
    } else {
        Obstacle::Transient(format!(
            "group {group}: node {node} is no longer its leader, or no longer ready"
        ))
    }
}
