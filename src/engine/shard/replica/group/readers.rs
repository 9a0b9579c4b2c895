//! Serves *readers*: sessions that send their queries to a replica of their choice, usually a follower, and get their
//! events from it.
//!
//! Such a session still sends its commands and keep-alives to the leader. It also tells the leader at which node it
//! listens for events. The leader then notifies that follower of each commit at once, without waiting for a heartbeat.
//!
//! A client cannot distinguish a lagging follower from a group in which nothing happens. So a follower refuses its
//! readers as soon as it notices that it cannot keep up, and they move to another replica.

use crate::limits::{NOT_READY_RETRY_MS, READER_LAG_ENTRIES_MAX};
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::group::events::listeners::EventRoute;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::Standing;
use margay_types::{Index, ReplicaNumber};
use margay_wire::client::{Attach, Attached, Attachment};
use margay_wire::refusal::Refusal;

impl Group {
    /// Handles a client's request to attach a session to this replica, for queries and events.
    pub(crate) fn on_reader_attach<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        attach: &Attach,
    ) -> Result<(), Refusal> {
        self.require_can_serve_readers()?;
        if attach.session.number() > self.replica.commit_index().number() {
            // A session's id is the index of the entry that opened it. This replica does not know yet that this entry
            // is committed. Ask the leader for its commit index, so that the client need not wait for the next
            // heartbeat.
            self.fetch_commit(context);
        }
        let (attachment, applied) = self.validate_attach(attach)?;
        let new_owner = self.check_owner(context, to.connection, attach.client)?;
        if let (Some(new_owner), Some(mut leader)) = (new_owner, self.as_leader()) {
            // The session has no logged *owner* (the authenticated identity that may use it). On the leader, a reader's
            // connection can also send commands, so log the owner first, and make the client retry.
            leader.append_ownership(context, attach.client, new_owner)?;
            let retry_after_ms = NOT_READY_RETRY_MS;
            return Err(Refusal::NotReady { retry_after_ms });
        }
        let attached = Attached {
            session: attach.session,
            next: applied.next(),
            attachment: Attachment::NONE,
            incarnation: self.recovery_number(),
            window: 0,
        };
        context.attach(to, self.head(), attachment, attached);
        Ok(())
    }

    /// Returns `Ok` if this replica can serve readers. That requires:
    ///
    /// * Its machine is running, and it knows a leader.
    /// * It is `Intact`: it has not lost data or diverged from the group.
    /// * If it is a follower, it is not far behind, and is not receiving or rebuilding its state.
    pub(super) fn require_can_serve_readers(&self) -> Result<(), Refusal> {
        self.machine.state.require_running()?;
        if self.replica.standing() != Standing::Intact || self.replica.leader().is_none() {
            return Err(self.routing().not_leader());
        }
        let is_behind = self
            .is_far_behind(self.reads.leader_commit.max(self.replica.commit_index()))
            || self.is_receiving_state()
            || self.is_rebuilding();
        if is_behind && !self.is_leading() {
            let retry_after_ms = NOT_READY_RETRY_MS;
            return Err(Refusal::NotReady { retry_after_ms });
        }
        Ok(())
    }

    /// Returns whether the machine has more than `READER_LAG_ENTRIES_MAX` entries to apply before it reaches `commit`.
    pub(super) fn is_far_behind(&self, commit: Index) -> bool {
        let applied = self.machine.host.applied_index();
        commit.number().saturating_sub(applied.number()) > READER_LAG_ENTRIES_MAX
    }

    /// Returns the leader's commit index, as last recorded by `on_leader_commit`.
    pub(crate) fn leader_commit(&self) -> Index {
        self.reads.leader_commit
    }

    /// Records the leader's commit index, which may be beyond the end of the local log. If it is ahead of the local
    /// commit index, schedules `apply_committed`. If readers listen here, that function calls `maintain_readers`, which
    /// notices the lag.
    pub(super) fn on_leader_commit<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        commit: Index,
    ) {
        self.reads.leader_commit = commit;
        if commit > self.replica.commit_index() {
            self.schedule_apply(context);
        }
    }

    /// Refuses the readers that listen here if this replica can no longer serve them. On the leader, also sends a new
    /// commit index to the followers that have readers.
    pub(super) fn maintain_readers<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if let Err(refusal) = self.require_can_serve_readers() {
            self.evict_listeners(context, &refusal, |route| route == EventRoute::Reader);
        }
        let commit = self.replica.commit_index();
        let Some(state) = self
            .leader
            .as_mut()
            .filter(|it| it.notified_commit < commit)
        else {
            return;
        };
        state.notified_commit = commit;
        let members = self.replica.configuration().members();
        let members = members.filter(|member| self.listeners.has_listener_on(member.node));
        for to in members.map(|it| it.number).collect::<Vec<ReplicaNumber>>() {
            self.step(context, |core, effects| core.send_commit_index(to, effects));
        }
    }
}
