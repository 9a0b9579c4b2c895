//! Handles a node whose disk was rolled back, for example by restoring a VM snapshot.
//!
//! After a rollback, a replica may have forgotten a vote or an entry that it had acknowledged. If it voted again, its
//! group could elect a leader that lacks committed entries. So the replica must be *fenced*: it stops voting until its
//! leader readmits it.
//!
//! **Detection.** A rollback is detected when a peer proves that one replica has forgotten something. All replicas on
//! the node share the disk, so the others are then fenced too, on every *shard* (the event loop of one core). This
//! protects groups whose own peers are down or remember nothing. The proof may arrive on any shard, so at startup,
//! replicas do not vote until all shards have started or a timeout has passed.
//!
//! **Sole voters.** A replica that restarts as its group's only voter *listens* for a while before it leads, because
//! the group may have gained voters since the disk was copied. Whether other voters can readmit it is unknown until
//! then, so it is fenced only afterwards.
//!
//! **Lost replicas.** The rollback may also have erased a replica entirely. A group's initial replicas are created by
//! an entry in the log of group 0, the cluster's metadata group. When the node applies that entry again, it creates an
//! empty replica, although the erased one may have voted. Such a creation is *doubted*: the new replica starts fenced.
//! When a rollback is detected, all creations are doubted. Once the local replica of group 0 is readmitted, the doubt
//! is limited to the entries that group 0 has at that time.
//!
//! **Exceptions.** A replica is not fenced for the loss of another replica if its group could never readmit it, as when
//! it is the only voter. It keeps its vote, and reports that the group may have lost entries.

use crate::codes::Code;
use crate::shard::parts::{Environment, Notice, SiblingPayload};
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_raft::{Replica, Standing};
use margay_types::{GroupId, Index};
use std::collections::BTreeSet;

/// For how many ticks after its own start a shard waits for its *siblings*, the other shards of the node, to start.
/// While it waits, the replicas that it has found on disk neither vote nor lead.
const SIBLINGS_WAIT_TICKS: u64 = 6_000;

/// The value of `doubted_up_to` that doubts every creation. It applies until the local replica of group 0 is
/// readmitted.
const ALL_CREATIONS: Index = Index::new(u64::MAX);

/// A shard's knowledge about a rollback of its node's disk.
#[derive(Debug, Default)]
pub(crate) struct DiskRollback {
    evidence: RollbackEvidence,
    /// Creations by the entries of group 0 up to this index are doubted. Zero if none are.
    doubted_up_to: Index,
    /// The groups whose replicas could not be fenced since this process started. A group stays here until an operator
    /// acknowledges the possible loss.
    unfenced: BTreeSet<GroupId>,
    /// The groups whose replicas were listening as sole voters at the last check.
    listening: BTreeSet<GroupId>,
}

/// Whether a rollback is known, and whether this shard's replicas have been fenced for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum RollbackEvidence {
    #[default]
    None,
    /// A replica of this shard has received proof of a rollback, and `fence_all` has yet to run.
    Local,
    /// Another shard has reported a rollback, and `fence_all` has yet to run.
    FromSibling,
    Handled,
}

impl DiskRollback {
    /// Records that a replica of this shard was proven to have forgotten a vote or an entry. The other replicas are
    /// fenced at the end of this iteration of the event loop.
    ///
    /// `was_intact` says that the replica was not fenced when the proof arrived. It matters only if a rollback is
    /// already known. A proof against an unfenced replica then causes the fencing to be repeated, and any other proof
    /// is ignored.
    pub(crate) fn on_rollback_detected(&mut self, was_intact: bool) {
        if self.evidence == RollbackEvidence::None || was_intact {
            self.evidence = RollbackEvidence::Local;
        }
    }

    /// Records that another shard of this node has detected a rollback.
    pub(crate) fn on_rollback_reported_by_sibling(&mut self) {
        self.evidence = RollbackEvidence::FromSibling;
    }

    /// Returns whether [`fence_all`] must be called at the end of this iteration of the event loop.
    pub(crate) fn must_fence(&self) -> bool {
        matches!(
            self.evidence,
            RollbackEvidence::Local | RollbackEvidence::FromSibling
        )
    }

    /// Sets the index in group 0's log up to which creations are doubted. The shard that runs group 0 determines this
    /// index for all shards.
    pub(crate) fn doubt_up_to(&mut self, index: Index) {
        self.doubted_up_to = index;
    }

    /// Records that an operator has acknowledged that this group may have lost entries. Returns whether the group had
    /// such a warning.
    pub(crate) fn acknowledge(&mut self, group: GroupId) -> bool {
        self.unfenced.remove(&group)
    }

    /// Returns a warning for each replica that could not be fenced, unless an operator has acknowledged it. Also
    /// returns a notice if sole voters are listening.
    pub(crate) fn notices(&self, groups: &Groups) -> Vec<Notice> {
        let unfenced = self.unfenced.iter().filter(|id| groups.contains_key(id));
        let unfenced = unfenced.map(|id| unfenced_notice(*id));
        unfenced.chain(self.listening_notice()).collect()
    }

    /// Returns the groups whose replicas listen for other members before they lead as sole voters.
    pub(crate) const fn listening(&self) -> &BTreeSet<GroupId> {
        &self.listening
    }

    fn listening_notice(&self) -> Option<Notice> {
        let count = self.listening.len();
        (count > 0).then(|| Notice {
            code: Code::SoleVoterListens,
            group: None,
            text: format!(
                "groups that have no other voter, and will serve in a few seconds: {count}"
            ),
        })
    }
}

/// Fences the replicas of this shard, except those that are set aside (quarantined). If this shard detected the
/// rollback, also notifies the other shards.
#[cold]
pub(crate) fn fence_all<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    if std::mem::replace(&mut context.rollback.evidence, RollbackEvidence::Handled)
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

/// Called for a replica that was read from disk, before its first input. If it is its group's only voter, it listens
/// for other members before it leads.
pub(crate) fn on_recovered<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
    group.replica.listen_before_leading();
    if group.replica.is_listening() {
        context.rollback.listening.insert(group.id());
    }
}

/// Called when a replica starts late, because its damaged log had to be repaired first. Fences the replica if the other
/// replicas of this shard were fenced in the meantime.
pub(crate) fn on_repaired<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
    if context.rollback.evidence == RollbackEvidence::Handled {
        fence(group, context);
    }
}

/// Fences a newly created initial replica of a group, if its creation is doubted. `created` is the index of the entry
/// of group 0 that created the group.
pub(crate) fn on_created<S: Environment>(
    group: &mut Group,
    context: &mut ShardContext<S>,
    created: Index,
) {
    if Index::ZERO < created && created <= context.rollback.doubted_up_to {
        fence(group, context);
    }
}

/// Called when the shard starts. Doubts all creations if the local replica of group 0 is still fenced from an earlier
/// run of the process. In that case, erased replicas may yet be created again. Also logs that sole voters listen.
pub(crate) fn on_shard_start<S: Environment>(groups: &Groups, context: &mut ShardContext<S>) {
    if let Some(notice) = context.rollback.listening_notice() {
        context.record(notice.code, &notice.text);
    }
    let system = groups.get(&GroupId::SYSTEM);
    if system.is_some_and(|it| it.replica.standing() == Standing::Fenced) {
        doubt_creations(context, ALL_CREATIONS);
    }
}

/// Called periodically, for three purposes:
/// * Keeps the replicas from voting while other shards are still starting.
/// * Fences the sole voters that have stopped listening, if a rollback was detected in the meantime.
/// * Once the local replica of group 0 is readmitted and knows a leader, limits the doubt to group 0's current entries.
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
    end_listening(groups, context);
    // A split replica is no longer in use, and has a warning of its own.
    let standing_of = |id: &GroupId| groups.get(id).map(|it| it.replica.standing());
    let unfenced = &mut context.rollback.unfenced;
    unfenced.retain(|id| standing_of(id) != Some(Standing::Split));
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

/// Forgets the sole voters that no longer listen, and fences them if the other replicas were fenced meanwhile.
fn end_listening<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    let has_ended = |id: &GroupId| {
        let group = groups.get(id);
        group.is_none_or(|it| !it.replica.is_listening() || it.is_set_aside())
    };
    let listening = &mut context.rollback.listening;
    for id in listening.extract_if(.., has_ended).collect::<Vec<_>>() {
        if context.rollback.evidence == RollbackEvidence::Handled
            && let Some(group) = groups.get_mut(&id).filter(|it| !it.is_set_aside())
        {
            fence(group, context);
        }
    }
}

/// Sets the index up to which creations are doubted, on all shards of this node.
fn doubt_creations<S: Environment>(context: &mut ShardContext<S>, up_to: Index) {
    context.rollback.doubt_up_to(up_to);
    context.notify_siblings(|| SiblingPayload::ReplicasMaybeErased(up_to));
}

/// Fences the replica. If that is not possible, warns the operator that the group may have lost entries. A
/// listening sole voter is left to `end_listening`.
fn fence<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
    if context.rollback.listening.contains(&group.id()) {
        return;
    }
    if !group.step(context, Replica::on_disk_rollback) {
        // Also record the possible loss durably, if the group's version supports that. It is then still reported after
        // a restart.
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
