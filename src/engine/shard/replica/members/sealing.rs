//! Seals a group before its keyspace is deleted. A sealed group serves no clients.
//!
//! The deletion itself is an entry of group 0, the metadata group. Nodes that are cut off from group 0 do not learn of
//! it. If they have a quorum of a deleted group, they could go on answering reads and acknowledging writes, while the
//! rest of the cluster serves a new keyspace of the same name.
//!
//! So the operator first has each group commit a configuration that is marked as sealed. Every later leader has that
//! entry, and so has every follower that answers a later linearizable read. The mark is part of the configuration
//! because a configuration takes effect without being applied. A group whose state machine has stopped can therefore be
//! sealed too.

use crate::codes::Code;
use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::{Group, ShardContext};
use margay_raft::Replica;
use margay_types::{GroupId, Rules};
use margay_wire::refusal::Refusal;

/// Handles an operator's request to seal `group`, and returns whether the seal is committed. The operator repeats the
/// request, so an entry that cannot be appended now is tried again.
pub(crate) fn seal<S: Environment>(
    group: &mut Group,
    context: &mut ShardContext<S>,
) -> Result<bool, Refusal> {
    if group.id() == GroupId::SYSTEM || context.rules() < Rules::SEALING {
        return Err(Refusal::BadRequest);
    }
    group.require_leader()?;
    if !group.is_sealed()
        && context.format.request(Rules::SEALING)
        && group.make_space_for_configuration(context)
    {
        let _ = group.step_and_mark_ready(context, Replica::seal);
    }
    Ok(is_committed(group))
}

fn is_committed(group: &Group) -> bool {
    group.replica.committed_configuration().plan().is_sealed
}

/// Returns the refusal for a client of a sealed group. Until the seal is committed, a new leader may still discard it,
/// so the client must not yet take the keyspace for deleted.
#[cold]
pub(crate) fn refusal(group: &Group) -> Refusal {
    match is_committed(group) {
        true => Refusal::NotFound,
        false => Refusal::NotReady {
            retry_after_ms: NOT_READY_RETRY_MS,
        },
    }
}

/// Refuses the queries and listeners that the replica had accepted before the seal. Called when its role or its
/// configuration has changed.
///
/// Without this, a follower that was behind could accept a query after the deletion, catch up, and answer it.
pub(crate) fn dismiss_clients<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
    if group.is_sealed() {
        group.refuse_all_reads(context);
        group.evict_listeners(context, &Refusal::UnknownAttachment, |_| true);
    }
}

/// Returns a health notice if the group is sealed. It lasts only if the deletion was interrupted.
pub(crate) fn notice(group: &Group) -> Option<Notice> {
    (group.is_sealed() && !group.is_set_aside()).then(|| Notice {
        code: Code::BeingDeleted,
        group: Some(group.id()),
        text: format!(
            "keyspace {} serves nobody, because `margay keyspace delete` has begun; if that was interrupted, repeat it",
            group.identity.description().keyspace()
        ),
    })
}
