//! Describes this node's replica of a group for a forced recovery.
//!
//! When a group has lost its quorum, an operator lets it continue with the log of one replica. To choose that replica,
//! the operator's command collects a description, a `Survivor`, from each reachable node.
//!
//! Three flags of a `Survivor` need explanation:
//!
//! * `is_aside`: the operator may delete the replica.
//! * `is_filled`: the replica has the log up to the entry that made it a member.
//! * `is_unknown`: the replica is quarantined, because the cluster's metadata group does not know its group.

use crate::shard::parts::{Environment, Notice};
use crate::shard::repair::Repairs;
use crate::shard::repair::forced_recovery::{OtherHistories, Replicas, TakeOvers};
use crate::shard::replica::history::full_history;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::{Configuration, Member, Standing};
use margay_types::{GroupId, History, NodeId, ReplicaNumber};
use margay_wire::admin::{LogEnd, ReplicaCondition, ReplicaState, Survivor};

/// Describes this node's replica of a group, whether running or damaged. Returns `None` if there is no replica.
pub(super) fn survivor_of<S: Environment>(
    replicas: &mut Replicas<'_, S>,
    take_overs: &TakeOvers,
    histories: &OtherHistories,
    id: GroupId,
) -> Option<Survivor> {
    let mut survivor = match replicas.groups.get_mut(&id) {
        Some(group) => {
            group.advance_ticks(replicas.context);
            survivor_of_running(group, replicas.context.node)
        }
        None => survivor_of_damaged(replicas.context, replicas.repairs, id)?,
    };
    survivor.is_taking_over |= take_overs.pending_take_over(id).is_some();
    survivor.is_aside |=
        histories.is_retained_after_conflict(replicas.groups, replicas.context, id);
    Some(survivor)
}

/// Describes the remains of a damaged replica. Returns `None` if the group has no damaged replica here.
pub(crate) fn survivor_of_damaged<S: Environment>(
    context: &ShardContext<S>,
    repairs: &Repairs,
    group: GroupId,
) -> Option<Survivor> {
    let damaged = repairs.find(group)?;
    let damage = repairs.damage_of(group);
    let end = damage.map(|damage| damage.intact_end()).unwrap_or_default();
    let empty_configuration = Configuration::default();
    let members = damaged.members.as_ref().unwrap_or(&empty_configuration);
    let mut survivor = Survivor::from(ReplicaState {
        node: context.node,
        replica: damaged.replica,
        state: ReplicaCondition::Damaged,
        last: LogEnd {
            term: end.term,
            index: end.index,
        },
        committed: damage
            .map(|damage| damage.committed_index())
            .unwrap_or_default(),
        leader: None,
        voters: member_nodes(&members.voters),
        outgoing: member_nodes(&members.outgoing_voters),
        greatest: greatest_number(members, damaged.replica.unwrap_or_default()),
        reason: Some(damaged.reason.clone()),
    });
    survivor.stamp = damaged.origin.map(|(_, stamp)| stamp);
    let number = History::number_of(damaged.logged.recovery_number);
    survivor.history = full_history(&members.history, number, survivor.remains.last);
    // If data is lost and nothing is known about the log, the replica can neither continue the group nor be repaired by
    // other members. So the operator may delete it.
    survivor.is_aside = damaged.is_lost && damage.is_none() && !repairs.is_reading(group);
    Some(survivor)
}

fn member_nodes(members: &[Member]) -> Vec<(ReplicaNumber, NodeId)> {
    members.iter().map(|it| (it.number, it.node)).collect()
}

/// Returns the greatest replica number that this replica knows. `own` is included because a new replica may not have
/// received the configuration that names it.
fn greatest_number(configuration: &Configuration, own: ReplicaNumber) -> ReplicaNumber {
    configuration.greatest_number().max(own)
}

fn survivor_of_running(group: &Group, node: NodeId) -> Survivor {
    let (replica, configuration) = (&group.replica, group.replica.configuration());
    let last = group.position_at(replica.last_index());
    let mut survivor = Survivor::from(ReplicaState {
        node,
        replica: Some(replica.number()),
        state: match replica.standing() {
            Standing::Intact => ReplicaCondition::Whole,
            Standing::Fenced => ReplicaCondition::Forgot,
            Standing::Split => ReplicaCondition::Split,
        },
        last,
        committed: replica.commit_index(),
        leader: replica.leader(),
        voters: member_nodes(&configuration.voters),
        outgoing: member_nodes(&configuration.outgoing_voters),
        greatest: greatest_number(configuration, replica.number()),
        reason: Notice::of_fenced_or_split(group.id(), replica, None).map(|notice| notice.text),
    });
    if replica.lacks_first_snapshot()
        && group
            .identity
            .description()
            .is_first_member(replica.number())
    {
        survivor.remains.reason = Some(Survivor::NO_FIRST_STATE.to_owned());
    }
    survivor.stamp = Some(group.stamps.stamp());
    survivor.history = group.full_history();
    survivor.committed = group.position_at(replica.commit_index());
    survivor.lineage = replica.lineage().encode();
    survivor.committed_lineage = replica.committed_lineage().encode();
    survivor.is_filled = configuration.is_member(replica.number());
    survivor.is_taking_over = replica.is_taking_over();
    survivor.is_unknown = group.is_set_aside();
    // A new replica without a leader will not receive the rest of the log, and cannot continue the group. Let the
    // operator delete it. Otherwise it could block the creation of another replica of the group on this node.
    let is_new = !group.belongs_to(group.history()) || !survivor.is_filled;
    let is_orphan = is_new && replica.leader().is_none();
    survivor.is_aside = group.is_set_aside() || is_orphan;
    survivor
}
