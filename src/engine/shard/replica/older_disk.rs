//! A disk is older as a whole: proof that one replica forgot its promises fences all replicas of the node.
//!
//! ```text
//!   a member proves it to one replica ──> all shards ──> the replicas that run, and those that are repaired later
//!                                                   └──> first replicas that are created again from group 0
//! ```
//!
//! The members of another group may all be away, or remember nothing, and its replica would vote with what the disk has
//! lost. So no replica votes at a start before all shards have begun to ask. A replica whose group could never
//! readmit it keeps its vote, and gets a reason instead.

use crate::codes::Code;
use crate::shard::parts::{Environment, Notice, SiblingPayload};
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_raft::{Replica, Standing};
use margay_types::{GroupId, Index};
use std::collections::BTreeSet;

/// How long replicas stay silent for a shard that still reads its log, in ticks. After that they go on without it.
const SIBLINGS_WAIT_TICKS: u64 = 6_000;

/// Stands for all creations, until group 0 has caught up here.
const ALL_CREATIONS: Index = Index::new(u64::MAX);

/// What a shard knows of the age of its node's disk.
#[derive(Debug, Default)]
pub(crate) struct OlderDisk {
    proof: Proof,
    /// The node may have carried out the creations of group 0 up to here before, and forgotten them.
    doubted_up_to: Index,
    /// The groups whose replicas could not be fenced, until an operator acknowledges it.
    unfenced: BTreeSet<GroupId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Proof {
    #[default]
    None,
    /// A replica of this shard got it in this turn.
    New,
    /// Another shard told of it in this turn.
    Heard,
    ActedOn,
}

impl OlderDisk {
    /// A replica of this shard has lost promises. The end of the turn acts on it. If the replica was whole although the
    /// fence had fallen, the process has gone back in time once more.
    pub(crate) fn on_proof(&mut self, was_whole: bool) {
        if self.proof == Proof::None || was_whole {
            self.proof = Proof::New;
        }
    }

    /// A replica of another shard has.
    pub(crate) fn on_proof_of_sibling(&mut self) {
        self.proof = Proof::Heard;
    }

    /// Must the end of this turn call [`fence_all`]?
    pub(crate) fn is_news(&self) -> bool {
        matches!(self.proof, Proof::New | Proof::Heard)
    }

    /// From shard 0: the creations that the node may have forgotten.
    pub(crate) fn doubt_up_to(&mut self, index: Index) {
        self.doubted_up_to = index;
    }

    /// An operator knows that this group may have lost entries. Returns whether that was open.
    pub(crate) fn acknowledge(&mut self, group: GroupId) -> bool {
        self.unfenced.remove(&group)
    }

    /// What no operator has acknowledged yet.
    pub(crate) fn news(&self, groups: &Groups) -> Vec<Notice> {
        let unfenced = self.unfenced.iter().filter(|id| groups.contains_key(id));
        unfenced.map(|id| news_of(*id)).collect()
    }
}

/// Fences all replicas of this shard, and has the other shards do the same.
#[cold]
pub(crate) fn fence_all<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    if std::mem::replace(&mut context.older_disk.proof, Proof::ActedOn) == Proof::New {
        context.tell_siblings(|| SiblingPayload::DiskRollback);
    }
    if groups.contains_key(&GroupId::SYSTEM) {
        doubt_creations(context, ALL_CREATIONS);
    }
    for group in groups.values_mut().filter(|it| !it.is_set_aside()) {
        fence(group, context);
    }
}

/// A replica from the disk starts late, after its repair.
pub(crate) fn on_repaired<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
    if context.older_disk.proof == Proof::ActedOn {
        fence(group, context);
    }
}

/// The first replica of a group starts, which this entry of group 0 has created.
pub(crate) fn on_created<S: Environment>(
    group: &mut Group,
    context: &mut ShardContext<S>,
    created: Index,
) {
    if Index::ZERO < created && created <= context.older_disk.doubted_up_to {
        fence(group, context);
    }
}

/// The shard starts. If an earlier life left group 0 fenced, forgotten creations may still come.
pub(crate) fn resume<S: Environment>(groups: &Groups, context: &mut ShardContext<S>) {
    let system = groups.get(&GroupId::SYSTEM);
    if system.is_some_and(|it| it.replica.standing() == Standing::Fenced) {
        doubt_creations(context, ALL_CREATIONS);
    }
}

/// Periodic: keeps the replicas silent while other shards start, and ends the doubt about creations.
pub(crate) fn tend<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    have_all_started: bool,
) {
    if !have_all_started && context.alarms.tick() < SIBLINGS_WAIT_TICKS {
        for group in groups.values_mut() {
            group.step(context, |replica, _| replica.extend_silent_start());
        }
    }
    if context.older_disk.doubted_up_to == ALL_CREATIONS
        && let Some(system) = groups.get(&GroupId::SYSTEM)
        && system.replica.standing() == Standing::Intact
        && system.replica.leader().is_some()
    {
        doubt_creations(
            context,
            system.replica.last_index().max(system.leader_commit()),
        );
    }
}

fn doubt_creations<S: Environment>(context: &mut ShardContext<S>, up_to: Index) {
    context.older_disk.doubt_up_to(up_to);
    context.tell_siblings(|| SiblingPayload::CreationsDoubted(up_to));
}

fn fence<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
    if !group.step(context, Replica::on_disk_rollback) {
        // That reason is durable, and stays after a restart.
        group.step(context, Replica::note_tail_lost);
        context.older_disk.unfenced.insert(group.id());
        context.news.push(news_of(group.id()));
    }
}

fn news_of(group: GroupId) -> Notice {
    let text = "the disk of this node went back in time, and the group cannot do without its replica: it may have \
                lost acknowledged writes";
    Notice {
        code: Code::OlderDiskInUse,
        group: Some(group),
        text: text.to_owned(),
    }
}
