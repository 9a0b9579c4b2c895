//! Creates a replica when the leader of its group sends an *invitation*, to add a member or to replace a damaged
//! replica.
//!
//! Each replica of a group has a unique *replica number*. The same number must never be created twice, because the
//! second replica would not remember the votes of the first. The log therefore stores the number of the group's last
//! replica on this node. If that replica was removed, a record called a *tombstone* holds the greatest number that the
//! group had issued by then. An invitation must have a greater number, so a repeated or late invitation changes
//! nothing.
//!
//! For an accepted invitation, one write to the log removes the old replica and adds the `created` record of the new
//! one. The new replica starts when that write is durable.
//!
//! In a *forced recovery*, an operator lets a group continue without its quorum. This begins a new *history* of the
//! group. Replica numbers from different histories cannot be compared. An invitation from another history is accepted
//! only if that history supersedes the local one (see `Succession`).

use crate::shard::parts::{Environment, PeerId};
use crate::shard::repair::forced_recovery::Succession;
use crate::shard::replica::ShardContext;
use crate::shard::replica::members::replica_replacement::waits_for_newer;
use crate::shard::replica::members::stamps::ask_for_stamp;
use crate::shard::stored::NewReplica;
use crate::shard::turn::shard::Shard;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, ReplicaNumber, Stamp};
use margay_wire::admin::Standing;
use margay_wire::peer::{StepMessage, invitation};

impl<S: Environment> Shard<S> {
    /// Handles a leader's invitation to create a replica on this node. An invitation that cannot be carried out now is
    /// dropped, and the leader repeats it.
    pub(crate) fn on_invitation(&mut self, peer: PeerId, body: &[u8]) {
        let Ok(invitation) = invitation(body) else {
            return;
        };
        let group = invitation.envelope.group;
        let is_expected_peer = self.context.peers.peer_of(peer.node, group) == peer;
        if !is_expected_peer || (self.context.is_leaving() && group != GroupId::SYSTEM) {
            return;
        }
        // The data directory's format must support the version in the group's description. Request that format, and
        // drop the invitation until it is in place. A node that has just joined may not know the active version yet.
        let new_replica = NewReplica::of_invitation(&invitation, self.context.facts.incarnation);
        let rules = new_replica.as_ref().map(|it| it.description.rules());
        if rules.is_some_and(|it| !self.context.format.request(it)) {
            return;
        }
        let new_replica = new_replica.filter(|new_replica| self.admit_invited(peer, new_replica));
        if new_replica.is_some() && !self.has_slot_for(group) {
            self.context
                .steps
                .queue_message(None, StepMessage::NoSlot(group));
        }
        let Some(new_replica) = new_replica.filter(|new_replica| self.make_space_for(new_replica))
        else {
            return;
        };
        self.repairs.on_replaced(group);
        self.take_overs.forget(group);
        if let Some(old_replica) = self.groups.remove(&group) {
            old_replica.shut_down(&mut self.context);
        }
        match self.tombstones.log_replica(&mut self.context, &new_replica) {
            Ok(sequence) => self.membership.pending.on_invited(sequence, new_replica),
            Err(error) => self.context.fail(error.into()),
        }
    }

    /// Returns whether an invited replica may be created now.
    ///
    /// In two cases this returns `false`, but prepares for the leader's next invitation:
    ///
    /// * If the local replica is from a superseded history and happens to have the invited number, it is discarded
    ///   first, because the results of background I/O are delivered by that number.
    /// * If the peer's history of the group is unknown, the peer is asked for it.
    fn admit_invited(&mut self, peer: PeerId, invited: &NewReplica) -> bool {
        let (groups, context, repairs) = (&self.groups, &mut self.context, &self.repairs);
        let histories = &mut self.histories;
        match histories.check_invitation(groups, context, repairs, peer.node, invited) {
            succession @ (Succession::SameHistory | Succession::Descendant) => {
                return self.may_replace_with(invited, succession);
            }
            Succession::SameReplicaNumber => _ = self.discard_replica(invited.group),
            Succession::Unknown => {
                ask_for_stamp(groups, context, repairs.damaged(), peer, invited.group)
            }
            Succession::Forbidden => {}
        }
        false
    }

    /// Returns whether `new_replica` may replace the replica of its group that this node has or had. Returns `false`
    /// while another replica of the group is being created.
    fn may_replace_with(&self, new_replica: &NewReplica, succession: Succession) -> bool {
        let (id, number) = (new_replica.group, new_replica.created.replica);
        if self.membership.pending.has(id) || self.membership.pending.is_interrupted(id) {
            return false;
        }
        let damaged = self.repairs.find(id);
        let intact = self.groups.get(&id);
        // The *origin* distinguishes groups that have had the same id. If it differs, the local replica belongs to
        // another group, and may hold the only copy of that group's data.
        let origin = new_replica.description.origin();
        let local = intact.map(|group| group.identity.description().origin());
        let local = local.or_else(|| damaged?.origin);
        if local.is_some_and(|local| local != origin) {
            return false;
        }
        if succession == Succession::Descendant {
            return true;
        }
        // If the invited replica is to replace the local voter, but another replacement in the group was begun later,
        // that one goes first. Keep the local voter until then, because the other replacement may need its vote.
        if let Some(group) = intact
            && waits_for_newer(group.replica.configuration(), number)
        {
            return false;
        }
        // The group has issued the invited number, but no longer has a member with that number. The replacement was
        // therefore cancelled, and the local replica must stay.
        if let Some(group) = intact
            && group.recovery_number() == new_replica.created.recovery_number
            && !group.replica.configuration().is_member(number)
            && group.replica.configuration().greatest_number() >= number
        {
            return false;
        }
        // Find the number that the invitation must exceed. If a damaged replica's number is unknown, use 0, so that any
        // invitation passes. That is safe because an invited replica starts as a learner, whose acknowledgements count
        // towards no quorum.
        let local = match (intact, damaged) {
            (Some(group), _) => group.replica.number(),
            (None, Some(damaged)) => damaged.replica.unwrap_or_default(),
            // This node is one of the group's initial members, but has not created its initial replica yet. Ignore
            // invitations until it has.
            (None, None)
                if new_replica.description.created > self.manifest.current().created_up_to
                    && new_replica
                        .description
                        .has_first_member_at(self.context.node) =>
            {
                return false;
            }
            (None, None) if self.tombstones.forbids(new_replica) => return false,
            // An outdated leader may send an invitation for a group that was deleted.
            (None, None) if !is_existing_group(&self.context, id, origin) => return false,
            (None, None) => ReplicaNumber::default(),
        };
        if mutant::is(Mutant::CreatedTwice) {
            return number >= local;
        }
        number > local
    }

    /// Starts the invited replicas whose `created` records have become durable. Once no replica is damaged or waits to
    /// be started, also releases the log segments that were held for repairs.
    pub(crate) fn start_invited(&mut self) {
        for new_replica in self
            .membership
            .pending
            .take_invited(self.context.log.durable())
        {
            if let Err(error) = self.start_replica(&new_replica) {
                self.context.fail(error);
            }
        }
        if self.repairs.damaged().is_empty() && !self.membership.pending.has_invited() {
            self.context.log.release_held_segments();
        }
    }

    /// Creates an empty replica, for a forced recovery of a group that has lost all its replicas. Does nothing if this
    /// node has or is creating a replica of the group.
    pub(crate) fn create_empty(&mut self, new_replica: NewReplica) {
        let id = new_replica.group;
        let pending = &self.membership.pending;
        let is_here = self.groups.contains_key(&id) || self.repairs.is_damaged(id);
        if is_here || pending.has(id) || pending.is_interrupted(id) {
            return;
        }
        if self.make_space_for(&new_replica) {
            match self.tombstones.log_replica(&mut self.context, &new_replica) {
                Ok(sequence) => self.membership.pending.on_invited(sequence, new_replica),
                Err(error) => self.context.fail(error.into()),
            }
        }
    }
}

/// Returns whether the group is known to exist: it is the metadata group, or the metadata group lists it with this
/// origin.
fn is_existing_group<S: Environment>(
    context: &ShardContext<S>,
    group: GroupId,
    origin: (Index, Stamp),
) -> bool {
    group == GroupId::SYSTEM || context.inventory.status_of(group, origin) == Some(Standing::Living)
}
