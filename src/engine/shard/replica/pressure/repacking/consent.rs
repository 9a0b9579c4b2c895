//! Decides whether a leader lets a member *repack*: drop its state machine and build it again from a checkpoint, to
//! defragment memory.
//!
//! The member applies nothing in the meantime. So the leader consents only if the rest of the group can serve without
//! that member.

use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::MemberProgress;
use margay_types::ReplicaNumber;
use margay_types::mutant::{self, Mutant};

/// A leader's decision on a member's request to repack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Consent {
    Given,
    /// The member should ask again, because the obstacle is temporary.
    Later,
    Refused,
}

/// Decides whether `member` may repack. Consent requires a quorum of other members that are connected and up to date.
///
/// Full memory on other members is no reason to refuse. The member keeps storing entries while it repacks, and the
/// memory of the others is fragmented in the same way.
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
    let (replica, own_number) = (&group.replica, group.replica.number());
    let others = || {
        replica
            .progress()
            .filter(|it| it.number != member && it.number != own_number)
    };
    // Temporary obstacles: the leader is new, a leadership transfer or a backup (`backup_hold`) is in progress, or
    // another member is rebuilding its machine.
    if group.tenure.is_new(context.alarms.tick())
        || replica.is_transferring()
        || state.backup_hold.is_active()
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
        |it: &MemberProgress| is_up(it) && !it.is_fenced && !state.is_member_behind(it.match_index);
    // Do not count on a member whose node is draining or leaving (*shedding*).
    let can_be_relied_on = |number: ReplicaNumber| {
        number != member
            && node_of(number).is_some_and(|node| !context.nodes.sheds_leadership(node))
            && (number == own_number || others().any(|it| it.number == number && is_ready(&it)))
    };
    // A reachable member that does not apply entries may have failed to rebuild its machine. Refuse in that case,
    // because `member` could fail in the same way.
    let are_all_applying =
        is_healthy(group, context) && others().filter(is_up).all(|it| it.applies);
    match are_all_applying
        && group.is_steady_without_backup()
        && replica.is_true_of_quorum(can_be_relied_on)
    {
        true => Consent::Given,
        false => Consent::Refused,
    }
}

/// Returns whether this replica's machine is running normally, and can be built again. A rebuild is ruled out if needed
/// entries are known to be lost, or if the log has damaged segments.
pub(super) fn is_healthy<S: Environment>(group: &Group, context: &ShardContext<S>) -> bool {
    group.machine.state.is_running()
        && !(group.is_set_aside()
            || group.is_rebuilding()
            || group.is_replaying()
            || group.is_receiving_state())
        && group.lost_entries_notice(context.now_ns).is_none()
        && !context.log.has_damaged_segments()
}

/// Returns whether the members that are connected to this replica form a quorum without it. A member checks this before
/// it asks for consent, so that it does not take a checkpoint for a request that is bound to be refused.
pub(super) fn has_quorum_without_self<S: Environment>(
    group: &Group,
    context: &ShardContext<S>,
) -> bool {
    group.replica.is_true_of_quorum(|number| {
        let node = group.routing().node_of(number);
        node.is_some_and(|it| it != context.node && context.peers.is_up(it, group.id()))
    })
}
