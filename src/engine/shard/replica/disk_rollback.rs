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
pub(crate) struct DiskRollback {
    evidence: RollbackEvidence,
    /// The node may have carried out the creations of group 0 up to here before, and forgotten them.
    doubted_up_to: Index,
    /// The groups whose replicas could not be fenced, until an operator acknowledges it.
    unfenced: BTreeSet<GroupId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum RollbackEvidence {
    #[default]
    None,
    /// A replica of this shard got it in this turn.
    Local,
    /// Another shard told of it in this turn.
    FromSibling,
    ActedOn,
}

impl DiskRollback {
    /// A replica of this shard has lost promises. The end of the turn acts on it. If the replica was whole although the
    /// fence had fallen, the process has gone back in time once more.
    pub(crate) fn on_rollback_detected(&mut self, was_intact: bool) {
        if self.evidence == RollbackEvidence::None || was_intact {
            self.evidence = RollbackEvidence::Local;
        }
    }

    /// A replica of another shard has.
    pub(crate) fn on_rollback_reported_by_sibling(&mut self) {
        self.evidence = RollbackEvidence::FromSibling;
    }

    /// Must the end of this turn call [`fence_all`]?
    pub(crate) fn must_fence(&self) -> bool {
        matches!(
            self.evidence,
            RollbackEvidence::Local | RollbackEvidence::FromSibling
        )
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
    pub(crate) fn notices(&self, groups: &Groups) -> Vec<Notice> {
        let unfenced = self.unfenced.iter().filter(|id| groups.contains_key(id));
        unfenced.map(|id| unfenced_notice(*id)).collect()
    }
}

/// Fences all replicas of this shard, and has the other shards do the same.
#[cold]
pub(crate) fn fence_all<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    if std::mem::replace(&mut context.rollback.evidence, RollbackEvidence::ActedOn)
        == RollbackEvidence::Local
    {
        context.notify_siblings(|| SiblingPayload::DiskRollback);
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
    if context.rollback.evidence == RollbackEvidence::ActedOn {
        fence(group, context);
    }
}

/// The first replica of a group starts, which this entry of group 0 has created.
pub(crate) fn on_created<S: Environment>(
    group: &mut Group,
    context: &mut ShardContext<S>,
    created: Index,
) {
    if Index::ZERO < created && created <= context.rollback.doubted_up_to {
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
pub(crate) fn maintain<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    have_all_started: bool,
) {
    if !have_all_started && context.alarms.tick() < SIBLINGS_WAIT_TICKS {
        for group in groups.values_mut() {
            group.step(context, |replica, _| replica.extend_silent_start());
        }
    }
    if context.rollback.doubted_up_to == ALL_CREATIONS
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
    context.rollback.doubt_up_to(up_to);
    context.notify_siblings(|| SiblingPayload::CreationsDoubted(up_to));
}

fn fence<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
    if !group.step(context, Replica::on_disk_rollback) {
        // That reason is durable, and stays after a restart.
        group.step(context, Replica::note_tail_lost);
        context.rollback.unfenced.insert(group.id());
        context.notices.push(unfenced_notice(group.id()));
    }
}

fn unfenced_notice(group: GroupId) -> Notice {
    let text = "the disk of this node went back in time, and the group cannot do without its replica: it may have \
                lost acknowledged writes";
    Notice {
        code: Code::OlderDiskInUse,
        group: Some(group),
        text: text.to_owned(),
    }
}
