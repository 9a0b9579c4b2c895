//! Gives the control plane access to this node's replica of group 0, to query its state and to propose commands. Group
//! 0, also called the system group, stores the cluster's metadata. Its state machine is in `admin`.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_machine::{CommandHeader, CommandView};
use margay_raft::EntryKind;
use margay_types::{GroupId, Index};
use margay_wire::admin::system::{SystemCommand, SystemQuery};
use margay_wire::refusal::Refusal;

/// Borrows this node's replica of group 0 and the shard's context. The replica may be absent.
pub(crate) struct SystemGroup<'a, S: Environment> {
    /// All replicas of the shard. The field is private, so that users of this type can reach only group 0.
    groups: &'a mut Groups,
    pub(crate) context: &'a mut ShardContext<S>,
}

impl<'a, S: Environment> SystemGroup<'a, S> {
    pub(crate) fn of(groups: &'a mut Groups, context: &'a mut ShardContext<S>) -> Self {
        Self { groups, context }
    }

    /// Returns the replica of group 0, if this shard has one. Unlike [`Self::advance_and_get`], this does not advance
    /// the replica's timers, so it sends no messages.
    pub(crate) fn replica(&self) -> Option<&Group> {
        self.groups.get(&GroupId::SYSTEM).map(|group| &**group)
    }

    pub(crate) fn replica_mut(&mut self) -> Option<&mut Group> {
        self.groups
            .get_mut(&GroupId::SYSTEM)
            .map(|group| &mut **group)
    }

    /// Returns the index of the last entry in the replica's log, or zero if there is no replica.
    pub(crate) fn last_index(&self) -> Index {
        self.replica()
            .map_or(Index::ZERO, |group| group.replica.last_index())
    }

    /// Returns the replica and the shard's context, after advancing the replica's timers to the current tick. That may
    /// send messages. Fails if the shard has no usable replica of group 0.
    pub(crate) fn advance_and_get(
        &mut self,
    ) -> Result<(&mut Group, &mut ShardContext<S>), Refusal> {
        self.groups.for_request(self.context, GroupId::SYSTEM)
    }

    /// Sends a query to this node's replica of group 0. The answer reflects what this replica has applied.
    pub(crate) fn ask<Q: SystemQuery>(&mut self, query: &Q) -> Result<Q::Output, Refusal> {
        self.advance_and_get()?.0.query_system_group(query)
    }

    /// Proposes a command to group 0, which this node must lead. If `to` is set, that requester is answered when the
    /// command is applied. A housekeeping command (`IS_UPKEEP`) may use the log's reserved space.
    pub(crate) fn propose<C: SystemCommand>(
        &mut self,
        to: Option<Requester>,
        command: &C,
    ) -> Result<(), Refusal> {
        let header = CommandHeader::without_session(C::OPERATION);
        let mut payload = header.bytes().to_vec();
        margay_wire::admin::encode(&mut payload, command).map_err(|_| Refusal::BadRequest)?;
        self.require_leader()?;
        let (group, context) = self.advance_and_get()?;
        let mut leader = group.require_serving()?;
        if C::IS_UPKEEP {
            leader.admit_with_reserve(context, payload.len())?;
        } else {
            let command = CommandView::decode(&payload).map_err(|_| Refusal::BadRequest)?;
            leader.admit(context, &command, payload.len())?;
        }
        match to {
            Some(to) => leader.append_for_request(context, to, EntryKind::CommandPlain, &payload),
            None => leader
                .append(context, EntryKind::CommandPlain, &payload)
                .map(drop),
        }
    }

    /// Returns whether the local replica knows a leader, and has applied all entries that it knows to be committed.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.replica().is_some_and(|it| {
            let applied = it.machine.host.applied_index();
            it.replica.leader().is_some()
                && applied > Index::ZERO
                && applied >= it.leader_commit().max(it.replica.commit_index())
        })
    }

    /// Checks that this replica leads group 0, can serve commands, and has applied everything that was committed before
    /// its term.
    pub(crate) fn require_leader(&mut self) -> Result<(), Refusal> {
        let (group, _) = self.advance_and_get()?;
        if group.require_serving()?.has_applied_own_term() {
            return Ok(());
        }
        Err(Refusal::NotReady {
            retry_after_ms: NOT_READY_RETRY_MS,
        })
    }
}
