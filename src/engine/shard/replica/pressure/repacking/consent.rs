//! Whether a leader lets a member go without its machine for a while.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::MemberProgress;
use margay_types::ReplicaNumber;
use margay_types::mutant::{self, Mutant};

/// What a leader says to a member that wants to repack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consent {
    Given,
    /// Something is under way that ends by itself.
    Later,
    Refused,
}

/// Given where the member could be stopped, too. Full memory does not count against that: the member goes on storing,
/// and the others have the same holes.
pub(super) fn decide<S: Environment>(
    group: &mut Group,
    context: &mut ShardContext<S>,
    member: ReplicaNumber,
) -> Consent {
    group.advance_ticks(context);
    let Some(state) = group.leader_state() else {
        return Consent::Refused;
    };
    if mutant::is(Mutant::AllRepackAtOnce) {
        return Consent::Given;
    }
    let (replica, own) = (&group.replica, group.replica.number());
    let others = || {
        replica
            .progress()
            .filter(|it| it.number != member && it.number != own)
    };
    if group.tenure.is_new(context.alarms.tick())
        || replica.is_transferring()
        || state.hold.is_active()
        || others().any(|it| state.kept.is_rebuilding(it.number, context.now_ns))
    {
        return Consent::Later;
    }
    let node_of = |number: ReplicaNumber| group.routing().node_of(number);
    let is_up = |it: &MemberProgress| {
        it.silent < replica.election_timeout()
            && node_of(it.number).is_some_and(|node| context.peers.is_up(node, group.id()))
    };
    let is_ready =
        |it: &MemberProgress| is_up(it) && !it.is_fenced && !state.is_behind(it.match_index);
    let stays = |number: ReplicaNumber| {
        number != member
            && node_of(number).is_some_and(|node| !context.nodes.is_shedding(node))
            && (number == own || others().any(|it| it.number == number && is_ready(&it)))
    };
    // What keeps one member from getting its machine back would do the same to the next.
    let are_all_applying = serves(group, context) && others().filter(is_up).all(|it| it.applies);
    match are_all_applying && group.is_settled() && replica.is_true_of_quorum(stays) {
        true => Consent::Given,
        false => Consent::Refused,
    }
}

/// Does the machine run, and is nothing known to be missing of what would build it again?
pub(super) fn serves<S: Environment>(group: &Group, context: &ShardContext<S>) -> bool {
    group.machine.state.is_running()
        && !(group.is_set_aside()
            || group.is_rebuilding()
            || group.is_replaying()
            || group.is_being_refilled())
        && group.lost_entries_notice(context.now_ns).is_none()
        && !context.log.has_damaged_segments()
}

/// What a member can see for itself, before it takes a checkpoint in vain.
pub(super) fn is_possible<S: Environment>(group: &Group, context: &ShardContext<S>) -> bool {
    group.replica.is_true_of_quorum(|number| {
        let node = group.routing().node_of(number);
        node.is_some_and(|it| it != context.node && context.peers.is_up(it, group.id()))
    })
}
