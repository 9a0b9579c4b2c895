//! Pins the checkpoints of many groups at one moment.
//!
//! ```text
//!   all members   Prepare, until each group has a leader that is ready ──> Measure: is there room?
//!   the leaders   Hold, until all are committed ──> Release, until all are unbroken ──> Keep, .. ──> Drop
//! ```
//!
//! Only the second line makes commands wait, and each leader ends its hold by itself if this command does not.

use super::nodes::{Nodes, is_deleted};
use super::pace::{Pace, SHORT_PAUSE};
use super::room;
use super::saving::{DELETED, STANDSTILL_TIME};
use super::shards::{Questions, Reply, Shards};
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
    Passing(String),
    /// The groups can at best be saved one by one.
    Lasting(String),
    /// The keyspace with this group has nothing to save.
    Nothing(GroupId, String),
    Final(Failure),
}

impl From<Failure> for Obstacle {
    fn from(failure: Failure) -> Self {
        Self::Final(failure)
    }
}

/// One attempt. Its holds and pins end when it is dropped.
pub(super) struct Moment {
    run: u64,
    shards: Shards,
    /// The nodes that may prepare, hold or pin for it. Once the groups are ready, only their leaders.
    involved: Questions,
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

impl Moment {
    /// Pins the groups of these keyspaces, and the `others`.
    pub(super) fn take(
        nodes: &mut Nodes,
        keyspaces: &[Keyspace],
        others: &[GroupId],
        pace: &mut Pace<'_>,
    ) -> Result<Self, Obstacle> {
        let mut moment = Self {
            run: RandomState::new().hash_one(()),
            shards: Shards::default(),
            involved: Questions::new(),
            pins: BTreeMap::new(),
        };
        let groups = keyspaces.iter().flat_map(|it| &it.groups).chain(others);
        let mut groups: Vec<GroupId> = groups.copied().collect();
        groups.sort_unstable();
        pace.begin(
            "waiting until all groups can take a checkpoint".to_owned(),
            0,
        );
        let leaders = moment.prepare(nodes, keyspaces, &groups, pace)?;
        let members = std::mem::replace(&mut moment.involved, leaders);
        let rooms = moment.shards.ask(moment.run, HoldAction::Measure, &members);
        if let Some(reason) = room::shortage(&rooms, &moment.involved) {
            return Err(Obstacle::Lasting(reason));
        }
        let timeout = nodes.globals.timeout();
        moment.repeat(HoldAction::Hold, timeout, pace)?;
        moment.repeat(HoldAction::Release, timeout, pace)?;
        Ok(moment)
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
    pub(super) fn keep_during<T>(&self, mut shards: Shards, work: impl FnOnce() -> T) -> T {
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
        nodes: &mut Nodes,
        keyspaces: &[Keyspace],
        groups: &[GroupId],
        pace: &mut Pace<'_>,
    ) -> Result<Questions, Obstacle> {
        let timeout = nodes.globals.timeout().saturating_mul(PREPARE_TIMEOUTS);
        let (mut deadline, mut progress) = (Deadline::after(timeout), None);
        loop {
            self.shards.follow(nodes);
            self.involved =
                questions(groups.iter().flat_map(|group| {
                    nodes.members(*group).into_iter().map(|node| (node, *group))
                }));
            let readiness = Readiness::of(self.shards.ask(
                self.run,
                HoldAction::Prepare,
                &self.involved,
            ))?;
            readiness.demand_states(nodes, keyspaces)?;
            let mut waiting = groups
                .iter()
                .filter(|it| readiness.ready_leader(**it).is_none());
            let Some(first) = waiting.next().copied() else {
                let leader_of = |group: &GroupId| Some((readiness.ready_leader(*group)?, *group));
                return Ok(questions(groups.iter().filter_map(leader_of)));
            };
            let written = readiness.progress();
            if std::mem::replace(&mut progress, written) != written {
                deadline =
                    Deadline::after(written.map_or(timeout, |_| timeout.max(STANDSTILL_TIME)));
            }
            if deadline.left().is_none() {
                return Err(Obstacle::Lasting(
                    match readiness.leaders.contains_key(&first) {
                        true => format!(
                            "the leader of group {first} was not ready for a checkpoint in time"
                        ),
                        false => format!("group {first} had no leader in time"),
                    },
                ));
            }
            if readiness.leaders.len() < groups.len() {
                pace.wait(PAUSE)?;
                nodes.refresh();
            }
            pace.wait(SHORT_PAUSE)?;
        }
    }

    /// Repeats `Hold` or `Release` for each group until it has had its effect.
    fn repeat(
        &mut self,
        action: HoldAction,
        timeout: Duration,
        pace: &mut Pace<'_>,
    ) -> Result<(), Obstacle> {
        let (deadline, mut left) = (Deadline::after(timeout), self.involved.clone());
        loop {
            let mut again = Vec::new();
            for reply in self.shards.ask(self.run, action, &left) {
                let node = reply.node;
                for (group, stage) in stages(reply).map_err(Obstacle::Passing)? {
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
                return Err(Obstacle::Passing(format!(
                    "group {group}: node {node} has heard no quorum in time"
                )));
            }
            left = questions(again.into_iter());
            pace.wait(HOLD_PAUSE)?;
        }
    }
}

impl Drop for Moment {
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
                return Err(Obstacle::Lasting(format!(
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
    fn demand_states(&self, nodes: &Nodes, keyspaces: &[Keyspace]) -> Result<(), Obstacle> {
        let is_empty =
            |(group, count): &(&GroupId, &usize)| 2 * **count > nodes.members(**group).len();
        if let Some((group, _)) = self.empty.iter().find(is_empty) {
            return Err(Obstacle::Nothing(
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
                return Err(Obstacle::Nothing(*group, DELETED.to_owned()));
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

fn questions(pairs: impl Iterator<Item = (NodeId, GroupId)>) -> Questions {
    let mut questions = Questions::new();
    for (node, group) in pairs {
        questions.entry(node).or_default().push(group);
    }
    questions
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
        Obstacle::Lasting(format!("the machine of group {group} has stopped"))
    } else if *stage == HoldStage::NoRoom {
        Obstacle::Lasting(format!("node {node} is short of space, or has no pin left"))
    } else if let HoldStage::Lost(reason) = stage {
        Obstacle::Passing(format!("group {group}: {reason}"))
    } else {
        Obstacle::Passing(format!(
            "group {group}: node {node} is no longer its leader, or no longer ready"
        ))
    }
}
