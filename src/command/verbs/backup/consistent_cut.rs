//! Takes checkpoints of many groups at the same instant, so that a backup is consistent across groups. Such a set of
//! checkpoints is a *consistent cut*.
//!
//! If the groups were saved at different times, a backup could contain a write, but lack its cause in another group. To
//! prevent that, each leader appends a checkpoint entry and then *holds*: it appends nothing more until all groups have
//! committed their checkpoint entries. Each leader also *pins* its checkpoint, which means that it retains the
//! checkpoint until the backup has fetched it.
//!
//! This file drives the protocol by sending these `HoldAction`s:
//!
//! ```text
//!   to all members   Prepare   repeated until each group has a leader that is ready
//!                    Measure   asks whether there is enough space for all checkpoints
//!   to the leaders   Hold      repeated until all checkpoint entries are committed
//!                    Release   repeated until each leader confirms that it had appended nothing
//!                              after its entry, and that it still leads
//!                    Keep      renews the pins periodically while the backup fetches the checkpoints
//!                    Drop      ends the holds and pins
//! ```
//!
//! Clients' commands wait between `Hold` and `Release`. If this process does not release a hold, the leader resumes
//! appending after a timeout.

use super::capacity;
use super::group_saver::{DELETED_REASON, STALL_TIMEOUT};
use super::nodes::{NodeConnections, is_deleted};
use super::pacer::{Pacer, SHORT_PAUSE};
use super::shards::{GroupsByNode, Reply, ShardConnections};
use margay_client::operator::{Deadline, PAUSE};
use margay_engine::codes::Failure;
use margay_engine::limits::BACKUP_PIN_TIMEOUT_NS;
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::Keyspace;
use margay_wire::admin::backup::{BackupAnswer, HoldAction, HoldAnswer, HoldStage};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

/// The pause before `Hold` or `Release` is repeated. It is short because clients' commands wait during a hold.
const HOLD_PAUSE: Duration = Duration::from_millis(1);

/// The time that the groups have to get ready, as a multiple of `--timeout`. It is generous because many groups change
/// their leader when a node fails, and again when the node returns.
///
/// A leader may first have to finish an earlier checkpoint. Each report of progress with that restarts the wait, which
/// then lasts this time or `STALL_TIMEOUT`, whichever is longer.
const PREPARE_TIMEOUT_FACTOR: u32 = 2;

/// The interval at which the pins are renewed.
const PIN_RENEWAL_INTERVAL: Duration = Duration::from_nanos(BACKUP_PIN_TIMEOUT_NS / 6);

/// The reason why an attempt to save all groups at the same instant has failed.
pub(super) enum Obstacle {
    /// Another attempt may succeed.
    Transient(String),
    /// The cut is not attempted again, but it may be possible to save the groups one by one.
    Persistent(String),
    /// The keyspace of this group has nothing to save, because it was deleted or is still being restored.
    NothingToSave(GroupId, String),
    /// An error that ends the backup.
    Fatal(Failure),
}

impl From<Failure> for Obstacle {
    fn from(failure: Failure) -> Self {
        Self::Fatal(failure)
    }
}

/// One attempt to pin the checkpoints of all groups at the same instant. Dropping it ends its holds and pins.
pub(super) struct ConsistentCut {
    /// The random id by which the nodes identify this attempt.
    attempt_id: u64,
    shards: ShardConnections,
    /// The nodes that take part in this attempt, each with its groups. While the groups prepare, this covers all their
    /// members. Once they are ready, it covers only their leaders.
    participants: GroupsByNode,
    /// For each group whose checkpoint entry is committed: the leader's node, and the index of the checkpoint.
    pins: BTreeMap<GroupId, (NodeId, Index)>,
}

/// A summary of the members' answers to `Prepare`.
#[derive(Default)]
struct Readiness {
    /// For each group, the nodes that claim to be its leader, each with the stage that it reported. A group can have
    /// several such nodes, because a deposed leader may still believe that it leads.
    leaders: BTreeMap<GroupId, Vec<(NodeId, HoldStage)>>,
    /// For each group, the number of members that have no state yet, because the group is being restored from a backup.
    restoring_counts: BTreeMap<GroupId, usize>,
}

impl ConsistentCut {
    /// Pins a checkpoint of each group of `keyspaces`, and of each group in `other_groups`, all at the same instant.
    pub(super) fn take(
        nodes: &mut NodeConnections,
        keyspaces: &[Keyspace],
        other_groups: &[GroupId],
        pacer: &mut Pacer<'_>,
    ) -> Result<Self, Obstacle> {
        let mut cut = Self {
            attempt_id: RandomState::new().hash_one(()),
            shards: ShardConnections::default(),
            participants: GroupsByNode::new(),
            pins: BTreeMap::new(),
        };
        let groups = keyspaces
            .iter()
            .flat_map(|it| &it.groups)
            .chain(other_groups);
        let mut groups: Vec<GroupId> = groups.copied().collect();
        groups.sort_unstable();
        pacer.begin_task(
            "waiting until all groups can take a checkpoint".to_owned(),
            0,
        );
        let leaders = cut.prepare(nodes, keyspaces, &groups, pacer)?;
        let members = std::mem::replace(&mut cut.participants, leaders);
        let capacities = cut
            .shards
            .ask(cut.attempt_id, HoldAction::Measure, &members);
        if let Some(reason) = capacity::shortage(&capacities, &cut.participants) {
            return Err(Obstacle::Persistent(reason));
        }
        let timeout = nodes.globals.timeout();
        cut.send_until_done(HoldAction::Hold, timeout, pacer)?;
        cut.send_until_done(HoldAction::Release, timeout, pacer)?;
        // The leaders have just answered, so a timeout during an earlier attempt must not fail this attempt too.
        for (node, _) in cut.pins.values() {
            nodes.mark_answering(*node);
        }
        Ok(cut)
    }

    /// Returns the random id by which the nodes identify the holds and pins of this attempt.
    pub(super) const fn attempt_id(&self) -> u64 {
        self.attempt_id
    }

    /// Returns the node that has pinned the checkpoint of `group`, and the index of that checkpoint. Panics if the
    /// group is not part of this cut.
    pub(super) fn pin_of(&self, group: GroupId) -> (NodeId, Index) {
        *self.pins.get(&group).expect("a moment has all its groups")
    }

    /// Runs `work` while a background thread renews all pins over the connections `shards`. A separate thread is needed
    /// because a single step of the work, such as fetching a chunk or verifying a file, may take a long time. The
    /// thread stops when `work` ends, because that drops the sender of its channel.
    pub(super) fn keep_pins_during<T>(
        &self,
        mut shards: ShardConnections,
        work: impl FnOnce() -> T,
    ) -> T {
        let (stop_sender, stop_receiver) = channel::<()>();
        let (attempt_id, participants) = (self.attempt_id, &self.participants);
        thread::scope(|scope| {
            scope.spawn(move || {
                while stop_receiver.recv_timeout(PIN_RENEWAL_INTERVAL)
                    == Err(RecvTimeoutError::Timeout)
                {
                    // Errors are ignored here. A lost pin is noticed when its group is fetched.
                    shards.ask(attempt_id, HoldAction::Keep, participants);
                }
            });
            let _stop_on_drop = stop_sender;
            work()
        })
    }

    /// Waits until each group has exactly one leader and that leader is ready to hold. Returns the leaders with their
    /// groups.
    fn prepare(
        &mut self,
        nodes: &mut NodeConnections,
        keyspaces: &[Keyspace],
        groups: &[GroupId],
        pacer: &mut Pacer<'_>,
    ) -> Result<GroupsByNode, Obstacle> {
        let timeout = nodes
            .globals
            .timeout()
            .saturating_mul(PREPARE_TIMEOUT_FACTOR);
        let (mut deadline, mut progress) = (Deadline::after(timeout), None);
        loop {
            self.shards.update_endpoints(nodes);
            self.participants =
                groups_by_node(groups.iter().flat_map(|group| {
                    nodes.members(*group).into_iter().map(|node| (node, *group))
                }));
            let readiness = Readiness::of(self.shards.ask(
                self.attempt_id,
                HoldAction::Prepare,
                &self.participants,
            ))?;
            readiness.require_data_to_save(nodes, keyspaces)?;
            let mut waiting = groups
                .iter()
                .filter(|it| readiness.ready_leader(**it).is_none());
            let Some(first) = waiting.next().copied() else {
                let leader_of = |group: &GroupId| Some((readiness.ready_leader(*group)?, *group));
                return Ok(groups_by_node(groups.iter().filter_map(leader_of)));
            };
            let new_progress = readiness.progress();
            if std::mem::replace(&mut progress, new_progress) != new_progress {
                deadline =
                    Deadline::after(new_progress.map_or(timeout, |_| timeout.max(STALL_TIMEOUT)));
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

    /// Sends `action` (`Hold` or `Release`) to the leaders, and resends it for the groups in which it has not yet taken
    /// effect. For `Hold`, also records each committed checkpoint in `pins`.
    fn send_until_done(
        &mut self,
        action: HoldAction,
        timeout: Duration,
        pacer: &mut Pacer<'_>,
    ) -> Result<(), Obstacle> {
        let (deadline, mut pending) = (Deadline::after(timeout), self.participants.clone());
        loop {
            let mut unfinished = Vec::new();
            for reply in self.shards.ask(self.attempt_id, action, &pending) {
                let node = reply.node;
                for (group, stage) in stages(reply).map_err(Obstacle::Transient)? {
                    match (action, stage) {
                        (HoldAction::Hold, HoldStage::Committed(index)) => {
                            _ = self.pins.insert(group, (node, index))
                        }
                        (HoldAction::Release, HoldStage::Unbroken) => {}
                        (_, HoldStage::Busy | HoldStage::Appended | HoldStage::Confirming) => {
                            unfinished.push((node, group))
                        }
                        (_, stage) => return Err(obstacle(node, group, &stage)),
                    }
                }
            }
            let Some((node, group)) = unfinished.first() else {
                return Ok(());
            };
            if deadline.left().is_none() {
                return Err(Obstacle::Transient(format!(
                    "group {group}: node {node} has heard no quorum in time"
                )));
            }
            pending = groups_by_node(unfinished.into_iter());
            pacer.wait(HOLD_PAUSE)?;
        }
    }
}

impl Drop for ConsistentCut {
    fn drop(&mut self) {
        // Errors are ignored, because holds and pins time out on a node that misses this request.
        self.shards
            .ask(self.attempt_id, HoldAction::Drop, &self.participants);
    }
}

impl Readiness {
    /// Summarises the replies. A node that does not answer is ignored, because other nodes may lead all its groups.
    /// Fails if a node reports a persistent obstacle.
    fn of(replies: Vec<Reply>) -> Result<Self, Obstacle> {
        let mut readiness = Self::default();
        for reply in replies {
            let node = reply.node;
            for (group, stage) in stages(reply).unwrap_or_default() {
                if matches!(stage, HoldStage::Stopped | HoldStage::NoRoom) {
                    return Err(obstacle(node, group, &stage));
                } else if stage == HoldStage::BeingRestored {
                    *readiness.restoring_counts.entry(group).or_default() += 1;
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

    /// Fails with `NothingToSave` if a group is still being restored, or if a keyspace was deleted.
    ///
    /// A group counts as being restored only if a majority of its members have no state. A single member without a
    /// state may just be lagging.
    fn require_data_to_save(
        &self,
        nodes: &NodeConnections,
        keyspaces: &[Keyspace],
    ) -> Result<(), Obstacle> {
        let is_being_restored =
            |(group, count): &(&GroupId, &usize)| 2 * **count > nodes.members(**group).len();
        if let Some((group, _)) = self.restoring_counts.iter().find(is_being_restored) {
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
                return Err(Obstacle::NothingToSave(*group, DELETED_REASON.to_owned()));
            }
        }
        Ok(())
    }

    /// Returns the leader of `group`, if exactly one node claims to lead it and that node is ready to hold.
    fn ready_leader(&self, group: GroupId) -> Option<NodeId> {
        match self.leaders.get(&group)?.as_slice() {
            [(node, HoldStage::Ready)] => Some(*node),
            _ => None,
        }
    }

    /// Returns a number that changes whenever the checkpoints that the leaders are writing make progress. Returns
    /// `None` if no leader is writing a checkpoint.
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

/// Pairs each group of a reply with the stage that the node reported for it. Fails with a message if the reply is an
/// error or an unexpected answer.
fn stages(reply: Reply) -> Result<Vec<(GroupId, HoldStage)>, String> {
    match reply.answer {
        Ok(HoldAnswer::Stages(stages)) if stages.len() == reply.groups.len() => {
            Ok(reply.groups.into_iter().zip(stages).collect())
        }
        Ok(_) => Err(format!("node {} has answered another question", reply.node)),
        Err(error) => Err(error.to_string()),
    }
}

/// Converts a stage that ends the attempt into an `Obstacle`, which says whether a retry may help.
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
