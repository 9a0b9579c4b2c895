//! Sessions that read and listen at a replica that does not lead.
//!
//! ```text
//!   client ── ReaderAttach, ReaderListen, Query ──> follower <── each commit, at once ── leader
//!      └───── commands, keep-alives, Receipt: "I listen at that node" ────────────────────▲
//! ```
//!
//! A follower that says nothing looks like a group in which nothing happens. So one that cannot keep up refuses its
//! readers as soon as it knows, and they go on at another replica.

use crate::limits::{NOT_READY_RETRY_MS, READER_LAG_ENTRIES_MAX};
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::group::events::listeners::EventRoute;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::Standing;
use margay_types::{Index, ReplicaNumber};
use margay_wire::client::{Attach, Attached, Attachment};
use margay_wire::refusal::Refusal;

impl Group {
    /// A client attaches a session for queries and events.
    pub(crate) fn on_reader_attach<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        attach: &Attach,
    ) -> Result<(), Refusal> {
        self.check_readers()?;
        if attach.session.number() > self.replica.commit_index().number() {
            // The session is new. Without this, the client would have to wait for the next heartbeat.
            self.fetch_commit(context);
        }
        let (attachment, applied) = self.bind(attach)?;
        let owner = self.check_owner(context, to.connection, attach.client)?;
        if let (Some(owner), Some(mut leader)) = (owner, self.as_leader()) {
            // At the leader, such an attachment takes commands, too.
            leader.append_ownership(context, attach.client, owner)?;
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

    /// Whether sessions may read and listen here.
    pub(super) fn check_readers(&self) -> Result<(), Refusal> {
        self.machine.state.require_running()?;
        if self.replica.standing() != Standing::Intact || self.replica.leader().is_none() {
            return Err(self.routing().not_leader());
        }
        let is_behind = self
            .is_far_behind(self.reads.leader_commit.max(self.replica.commit_index()))
            || self.is_being_refilled()
            || self.is_rebuilding();
        if is_behind && !self.is_leading() {
            let retry_after_ms = NOT_READY_RETRY_MS;
            return Err(Refusal::NotReady { retry_after_ms });
        }
        Ok(())
    }

    pub(super) fn is_far_behind(&self, commit: Index) -> bool {
        let applied = self.machine.host.applied_index();
        commit.number().saturating_sub(applied.number()) > READER_LAG_ENTRIES_MAX
    }

    /// The commit index in the last heartbeat, or in a later append that this log did not reach.
    pub(crate) fn leader_commit(&self) -> Index {
        self.reads.leader_commit
    }

    /// The leader says how far it has committed. This log may not reach that far.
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

    /// Sends the readers away if this replica cannot serve them. A leader tells the replicas that have readers what is
    /// committed.
    pub(super) fn maintain_readers<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if let Err(refusal) = self.check_readers() {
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
        let members = members.filter(|member| self.listeners.has_any_at(member.node));
        for to in members.map(|it| it.number).collect::<Vec<ReplicaNumber>>() {
            self.step(context, |core, effects| core.send_commit_index(to, effects));
        }
    }
}
