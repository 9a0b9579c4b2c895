//! Carries out membership changes on a Raft group's leader, and reports the committed configuration to group 0.
//!
//! Group 0 stores the cluster's metadata, and decides on which nodes each group should have replicas. But only the
//! group's own leader can change its Raft configuration, and that takes several steps:
//!
//! 1. Group 0 sends a *request* (`Wishes`) with the desired members. The leader keeps the request until it is fulfilled
//!    or superseded.
//! 2. Whenever the previous step is committed, the leader asks `next_step` for the next step, and passes it to the Raft
//!    core.
//! 3. The leader *invites* the nodes of new learners, which means that it asks them to create their replicas. Nodes
//!    whose member was removed get a proof of the removal.
//! 4. The leader reports the committed configuration to group 0, until group 0 acknowledges it.
//!
//! The leader forgets the request when it stops leading, so group 0 repeats it. Each request has a version,
//! `wanted_at`, which is a position in the log of group 0. The configuration stores that version, so that later leaders
//! can refuse outdated requests.
//!
//! In a *forced recovery*, an operator lets a group continue without its quorum. That begins a new *history* of the
//! group.

use crate::limits::{INVITATION_PAUSE_NS, TICK_NS};
use crate::shard::parts::Environment;
use crate::shard::replica::members::next_step::{Fitness, NextStep, StepPlanner, is_valid_request};
use crate::shard::replica::{Group, Leader, ShardContext, Task};
use margay_raft::{ChangeError, LearnerIntent, Member, MemberProgress, TargetMembers};
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, NodeId, ReplicaNumber, Revision};
use margay_wire::peer::{Filling, Hold, Report, StepMessage, Wishes};

/// For this long after an invitation, the leader probes the new replica on every `poll_change`, instead of waiting for
/// its next heartbeat. This applies only while the leader has a request from group 0.
const FAST_PROBE_NS: u64 = 20 * TICK_NS;
/// For this many ticks after a new request or configuration, the leader checks at every tick whether the next step is
/// possible.
/// Test: `an_empty_group_moves_in_a_few_round_trips`.
const FAST_POLL_TICKS: u64 = 100;
/// The number of ticks after which the leader repeats a report that group 0 has not acknowledged.
const REPORT_INTERVAL_TICKS: u64 = 100;
/// The log space that the leader requires for each configuration entry before it proposes a change. It is enough for
/// the maximum number of members and of recorded forced recoveries. It is not a strict upper bound, because `wanted_at`
/// also lists the recoveries of group 0.
const CONFIGURATION_BYTES_MAX: usize = 9 << 10;
/// The assumed size of a log entry, for estimating the progress of a new replica. The leader does not know the real
/// sizes of old entries.
const ENTRY_BYTES_GUESSED: u64 = 256;

/// The membership change that a leader is working on. Most leaders have none.
#[derive(Debug, Default)]
pub(crate) struct Reconfiguration(Option<Box<MembershipChange>>);

#[derive(Debug, Default)]
struct MembershipChange {
    /// The accepted request of group 0, until it is fulfilled or superseded.
    request: Option<Wishes>,
    /// The tick at which the request arrived. A further request with the same `renew` list keeps this tick. The nodes
    /// in that list may have lost their data directories, so only their responses after this tick show that their
    /// replicas still exist.
    requested_tick: u64,
    /// Whether group 0 still has to acknowledge the current configuration.
    is_unacknowledged: bool,
    /// The index of the configuration that was last reported, and the tick of that report.
    reported: Option<(Index, u64)>,
    /// The time at which nodes were last invited to create the learners of the current configuration.
    invited_ns: Option<u64>,
    /// The nodes that had a member before the latest configuration change. If such a node no longer has a member, it is
    /// sent a proof of the removal.
    former_nodes: Vec<NodeId>,
}

/// The progress of a request, as it is reported to group 0.
#[derive(Default)]
struct ChangeOutcome {
    /// The version of the request, if the request has been fulfilled.
    fulfilled: Option<Revision>,
    /// The obstacle that blocks the request, or the reason why it was refused.
    hold: Option<Hold>,
}

impl Task for Reconfiguration {
    // This task need not stop an idle group from suspending its heartbeats (quiescing), because each periodic visit of
    // the group wakes it anyway.
    const PREVENTS_QUIESCENCE: bool = false;

    fn is_due<S: Environment>(group: &Group, _: &ShardContext<S>) -> bool {
        group
            .leader_state()
            .is_some_and(|it| it.reconfiguration.0.is_some())
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        if Self::is_due(group, context) {
            group.advance_change(context, None);
        }
    }
}

impl Group {
    /// Called when the role or the configuration of this replica has changed. On a leader, schedules the follow-up
    /// work: the next step, invitations, and the report to group 0.
    pub(crate) fn on_members_changed<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let Some(mut leader) = self.as_leader() else {
            return;
        };
        // There is nothing to do if the group still has its initial configuration, in the oldest encoding.
        let has_old_encoding = leader.replica.configuration().fits_version_1();
        if has_old_encoding && leader.replica.configuration_index() == Index::ZERO {
            return;
        }
        let former_nodes = leader.replica.committed_configuration().members();
        let former_nodes: Vec<NodeId> = former_nodes.map(|it| it.node).collect();
        let id = leader.id();
        let change = leader.ensure_change(context);
        change.former_nodes.extend(former_nodes);
        change.is_unacknowledged = id != GroupId::SYSTEM;
        change.invited_ns = None;
        context
            .steps
            .hurry(id, context.alarms.tick() + FAST_POLL_TICKS);
    }

    /// Called when the connection to a node is restored. `members` are the group's replicas on that node.
    ///
    /// If one of them is passive (a permanent learner that serves reads), the node may not have created it yet. So the
    /// leader allows invitations to be sent again.
    pub(crate) fn on_members_reconnected<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        members: &[ReplicaNumber],
    ) {
        let configuration = self.replica.configuration();
        if members.iter().any(|it| configuration.is_passive(*it))
            && let Some(mut leader) = self.as_leader()
        {
            leader.ensure_change(context).invited_ns = None;
            self.advance_ticks(context);
        }
    }

    /// Handles a message from group 0, which may carry a request, and responds with a report.
    ///
    /// Ignores the message until the leader has committed an entry of its term, because only then does the leader know
    /// which configuration is committed.
    pub(crate) fn on_placement_request<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        from: NodeId,
        request: Option<Wishes>,
    ) {
        let leader = self.as_leader();
        let Some(mut leader) = leader.filter(|it| it.replica.has_committed_in_term()) else {
            return;
        };
        match request.map_or(Ok(()), |request| {
            leader.accept_request(context, from, request)
        }) {
            Ok(()) => self.advance_change(context, Some(from)),
            Err(hold) => {
                let (fulfilled, hold) = (None, Some(hold));
                leader.report(context, Some(from), ChangeOutcome { fulfilled, hold });
            }
        }
    }

    /// Called when group 0 acknowledges the report of the configuration `actual`. Stops the reports if that is still
    /// the current configuration.
    pub(crate) fn on_report_acknowledged(&mut self, actual: &Revision) {
        if let Some(leader) = self.as_leader()
            && *actual == leader.committed_revision()
            && actual.index == leader.replica.configuration_index()
            && let Some(change) = &mut leader.state.reconfiguration.0
        {
            change.is_unacknowledged = false;
        }
    }

    /// Continues the membership change. Called at every tick for a short time after a new request or configuration, so
    /// that a small group moves within a few round trips. Returns whether further calls are needed.
    pub(crate) fn poll_change<S: Environment>(&mut self, context: &mut ShardContext<S>) -> bool {
        let state = self.leader_state();
        let Some(change) = state.and_then(|it| it.reconfiguration.0.as_deref()) else {
            return false;
        };
        let (has_request, invited_ns) = (change.request.is_some(), change.invited_ns);
        let index = self.replica.configuration_index();
        let is_unreported =
            change.is_unacknowledged && change.reported.is_none_or(|it| it.0 != index);
        self.advance_ticks(context);
        if has_request {
            if invited_ns.is_some_and(|it| context.now_ns < it + FAST_PROBE_NS) {
                self.step_and_mark_ready(context, margay_raft::Replica::probe_new_learners);
            }
            self.advance_change(context, None);
        } else if let Some(mut leader) = self.as_leader().filter(|it| it.is_report_due(context)) {
            leader.report(context, None, ChangeOutcome::default());
        }
        has_request || is_unreported
    }

    /// Takes the next step if the previous step is committed. Then sends a report if there is a `requester`, if the
    /// request has just been fulfilled, or if a report is due.
    fn advance_change<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        requester: Option<NodeId>,
    ) {
        let Some(mut leader) = self.as_leader() else {
            return;
        };
        let mut outcome = ChangeOutcome::default();
        match leader.next_step(context) {
            None => {}
            Some(NextStep::Done) => {
                outcome.fulfilled = leader
                    .ensure_change(context)
                    .request
                    .take()
                    .map(|it| it.wanted_at);
                leader.invite_if_due(context);
            }
            Some(NextStep::Wait(hold)) => {
                outcome.hold = hold;
                leader.invite_if_due(context);
            }
            // If the change cannot begin now, the next periodic visit tries again.
            Some(NextStep::Change(target)) => drop(self.change_members_to(context, target)),
            Some(NextStep::HandOver(fit)) => self.hand_over_to_any(context, |it| fit.contains(&it)),
        }
        let Some(mut leader) = self.as_leader() else {
            return;
        };
        if requester.is_some() || outcome.fulfilled.is_some() || leader.is_report_due(context) {
            leader.report(context, requester, outcome);
        }
        if !leader.has_change_left(context) {
            leader.state.reconfiguration.0 = None;
        }
    }

    /// Transfers leadership to a voter that satisfies `is_fit` and whose state machine is running. If the leader's own
    /// machine is not running, falls back to any voter that satisfies `is_fit`, because such a voter is no worse as a
    /// leader.
    pub(super) fn hand_over_to_any<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        is_fit: impl Fn(ReplicaNumber) -> bool,
    ) {
        let is_stopped = !self.machine.state.is_running();
        self.hand_over(context, |it| it.applies && is_fit(it.number));
        self.hand_over(context, |it| is_stopped && is_fit(it.number));
    }

    /// Proposes the configuration `target`. Fails with `NoCommitInTerm` if a backup has paused the leader's appends, or
    /// if the log has no space.
    pub(super) fn change_members_to<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        target: TargetMembers,
    ) -> Result<(), ChangeError> {
        if !self.make_space_for_configuration(context) {
            return Err(ChangeError::NoCommitInTerm);
        }
        let expected = self.replica.configuration_index();
        let changed = self.step_and_mark_ready(context, |core, effects| {
            core.change_members(expected, target, effects)
        });
        changed.map(|_| ())
    }

    /// Makes space in the log for the entries of one change of the configuration. Returns `false` if there is none, or
    /// if a backup has paused the leader's appends.
    pub(super) fn make_space_for_configuration<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
    ) -> bool {
        // A node with a full disk needs these changes to get rid of its replicas, so the entries may use the log's
        // reserved space.
        let bytes = 2 * CONFIGURATION_BYTES_MAX;
        !self.is_holding(context)
            && (context.log.make_space(bytes) || context.log.make_space_using_reserve(bytes))
    }
}

impl Leader<'_> {
    /// Returns the state of the membership change, and creates it if necessary. Also registers the group for periodic
    /// visits.
    fn ensure_change<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> &mut MembershipChange {
        context.housekeeping.add_periodic(self.id());
        self.state.reconfiguration.0.get_or_insert_default()
    }

    fn change_request(&self) -> Option<&Wishes> {
        self.state.reconfiguration.0.as_ref()?.request.as_ref()
    }

    fn committed_revision(&self) -> Revision {
        let history = self.replica.committed_configuration().history.clone();
        Revision::new(history, self.replica.committed_configuration_index())
    }

    /// Returns whether a step may begin: the leader has committed an entry of its term, and the current configuration
    /// is committed and not joint.
    fn is_between_steps(&self) -> bool {
        self.replica.has_committed_in_term()
            && self.replica.configuration_index() <= self.replica.commit_index()
            && !self.replica.configuration().is_joint()
    }

    /// Stores `request` as the request to work on, or returns the reason for refusing it. The request must not be
    /// outdated, and must have valid members. Unless it repeats an accepted request, it must have been made for the
    /// committed configuration.
    fn accept_request<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        from: NodeId,
        request: Wishes,
    ) -> Result<(), Hold> {
        let stored_version = &self.replica.configuration().plan().wanted_at;
        let accepted_version = self
            .change_request()
            .map_or(stored_version, |it| &it.wanted_at);
        let known_history = context.nodes.revision().history.number();
        let is_current = match self.id() {
            // This group is group 0, and this replica leads it. So a request from another node comes from a deposed
            // leader.
            GroupId::SYSTEM => from == context.node,
            // Accept only requests from the history of group 0 that this node knows, or from a continuation of that
            // history.
            _ if request
                .wanted_at
                .history
                .recoveries_since(known_history)
                .is_none() =>
            {
                false
            }
            _ => match request.wanted_at.partial_cmp(accepted_version) {
                Some(order) => order.is_ge(),
                // The new and the previous request come from forked histories of group 0, so their versions cannot be
                // compared. The previous sender may be gone forever, so accept the new request if it was made for the
                // committed configuration.
                None => request.expected == self.committed_revision(),
            },
        };
        let is_current = is_current || mutant::is(Mutant::OlderStepTaken);
        if !is_current {
            return Err(Hold::Outdated);
        }
        let actual = self.committed_revision();
        let is_repeated =
            request.wanted_at == *accepted_version && request.expected.history == actual.history;
        let (id, tick) = (self.id(), context.alarms.tick());
        let change = self.ensure_change(context);
        // The previous request is obsolete, even if the new request is refused below.
        let before = change.request.take();
        if !is_valid_request(&request) {
            return Err(Hold::Invalid);
        }
        if request.expected != actual && !is_repeated {
            return Err(Hold::Unexpected);
        }
        if before.is_none_or(|before| before.renew != request.renew) {
            change.requested_tick = tick;
        }
        if !is_repeated || change.requested_tick == tick {
            context.steps.hurry(id, tick + FAST_POLL_TICKS);
        }
        change.request = Some(request);
        Ok(())
    }

    /// Sends the pending proofs of removal, and plans the next step. Does neither and returns `None` while the previous
    /// step is in progress.
    fn next_step<S: Environment>(&mut self, context: &mut ShardContext<S>) -> Option<NextStep> {
        let mut request = self.change_request().cloned();
        if !self.is_between_steps() {
            return None;
        }
        let change = self.ensure_change(context);
        let (mut former_nodes, requested_tick) = (
            std::mem::take(&mut change.former_nodes),
            change.requested_tick,
        );
        former_nodes.sort_unstable();
        former_nodes.dedup();
        former_nodes
            .iter()
            .for_each(|it| self.send_proof(context, *it));
        let configuration = self.replica.configuration();
        // When group 0 changes its own members, keep the request's version out of its configuration. Storing the
        // version would append an entry to group 0, which would give the next request a newer version, and so on
        // forever. The version is not needed either, because these requests come from this node and cannot arrive late.
        if let Some(request) = request.as_mut().filter(|_| self.id() == GroupId::SYSTEM) {
            request.wanted_at = configuration.plan().wanted_at.clone();
        }
        let renew = request.as_ref().map_or(&[][..], |it| &it.renew);
        let since_ticks = context.alarms.tick() - requested_tick;
        let fitness = |member: Member| {
            let is_suspected = renew.contains(&member.node);
            let fitness = self.fitness_of(
                member.number,
                if is_suspected { since_ticks } else { u64::MAX },
            );
            // A new voter on a full node would count for the quorum, but refuse the commands.
            let is_joining = configuration.intent_of(member.number) == Some(LearnerIntent::Vote);
            match is_joining && context.peers.has_space(member.node, self.id()) == Some(false) {
                true => fitness.min(Fitness::Behind),
                false => fitness,
            }
        };
        let planner = StepPlanner {
            configuration,
            leader: self.replica.number(),
            fitness: &fitness,
        };
        Some(planner.next_step(request.as_ref()))
    }

    /// Assesses the member `number`. The leader itself is always up to date. Another member can be up to date only if
    /// it has responded within the last `since_ticks`.
    fn fitness_of(&self, number: ReplicaNumber, since_ticks: u64) -> Fitness {
        let Some(member) = self.replica.progress().find(|it| it.number == number) else {
            return Fitness::UpToDate;
        };
        let configuration = self.replica.configuration();
        // Do not promote a learner whose state machine is not running, because it could not serve as a leader. Promote
        // it anyway if the leader's own machine has stopped too, or if the learner replaces the voter on its node.
        let is_machine_ok = member.applies
            || self.machine.has_stopped()
            || configuration.intent_of(number).is_none();
        let is_promotable =
            member.match_index >= self.replica.configuration_index() && is_machine_ok;
        let is_fit = self.is_up_to_date(&member)
            && !member.is_fenced
            && u64::from(member.silent.number()) < since_ticks
            && (configuration.is_voter(number) || is_promotable);
        let is_fit = is_fit
            || mutant::is(Mutant::PromotedTooEarly)
                && member.match_index >= self.replica.configuration_index();
        match is_fit {
            true => Fitness::UpToDate,
            false if member.silent >= self.replica.election_timeout() => Fitness::Silent,
            false => Fitness::Behind,
        }
    }

    /// Invites the nodes of the learners that need an invitation (see `invite_all`), unless invitations were sent
    /// recently.
    fn invite_if_due<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let now_ns = context.now_ns;
        let invited_ns = self.ensure_change(context).invited_ns;
        if invited_ns.is_none_or(|it| now_ns >= it + INVITATION_PAUSE_NS)
            && self.invite_all(context)
        {
            self.ensure_change(context).invited_ns = Some(now_ns);
        }
    }

    /// Returns whether the leader still has work for the membership change, such as a step, a report or an invitation.
    fn has_change_left<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let configuration = self.replica.configuration();
        let is_awaited = |learner: &Member| match configuration.intent_of(learner.number) {
            None | Some(LearnerIntent::Vote) => true,
            Some(LearnerIntent::Demoted) => false,
            Some(LearnerIntent::Passive) => {
                let has_no_entries = |it: MemberProgress| {
                    it.number == learner.number && it.match_index == Index::ZERO
                };
                context.peers.is_up(learner.node, self.id())
                    && self.replica.progress().any(has_no_entries)
            }
        };
        let has_work = |it: &MembershipChange| {
            it.request.is_some() || it.is_unacknowledged || !it.former_nodes.is_empty()
        };
        self.state
            .reconfiguration
            .0
            .as_deref()
            .is_some_and(has_work)
            || !self.is_between_steps()
            || configuration.learners.iter().any(is_awaited)
    }

    fn is_report_due<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let is_recent = |(index, tick): (Index, u64)| {
            index == self.replica.configuration_index()
                && context.alarms.tick() < tick + REPORT_INTERVAL_TICKS
        };
        let is_due =
            |it: &MembershipChange| it.is_unacknowledged && !it.reported.is_some_and(is_recent);
        self.state.reconfiguration.0.as_deref().is_some_and(is_due) && self.is_between_steps()
    }

    /// Sends a report of the committed configuration to the node `to`, or to the leader of group 0 if `to` is `None`.
    fn report<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Option<NodeId>,
        outcome: ChangeOutcome,
    ) {
        let configuration = self.replica.committed_configuration();
        let mut report = Report::default();
        report.group = self.id();
        report.stamp = self.identity.description().stamp;
        report.actual = self.committed_revision();
        report.leader = context.node;
        report.is_joint = configuration.is_joint();
        report.is_settled = outcome.fulfilled.is_some();
        let stored_version = || configuration.plan().wanted_at.clone();
        report.wanted_at = outcome.fulfilled.unwrap_or_else(stored_version);
        report.hold = outcome.hold;
        for member in configuration.members() {
            if configuration.is_voter(member.number) {
                report.voters.push((member.number, member.node));
            } else if configuration.is_passive(member.number) {
                report.passive.push((member.number, member.node));
            } else {
                report.learners.push(self.catch_up_progress_of(member));
            }
        }
        if let Some(change) = &mut self.state.reconfiguration.0 {
            change.reported = Some((report.actual.index, context.alarms.tick()));
        }
        context.steps.queue_message(to, StepMessage::Report(report));
    }

    /// Estimates how many bytes the learner `member` has received, and how many it still needs in order to catch up.
    fn catch_up_progress_of(&self, member: Member) -> Filling {
        let progress = self
            .replica
            .progress()
            .find(|it| it.number == member.number);
        let match_index = progress.map_or(Index::ZERO, |it| it.match_index);
        let floor = self.replica.log_floor().index;
        // If the log has been compacted, the learner needs a checkpoint, and also the older entries that the checkpoint
        // still refers to (the *kept* entries).
        let live_bytes = self.kept.live_at_checkpoint().bytes();
        let state_bytes = match floor > Index::ZERO {
            true => self.checkpoints.bytes() + live_bytes,
            false => 0,
        };
        let bytes_up_to = |index: Index| {
            state_bytes + index.number().saturating_sub(floor.number()) * ENTRY_BYTES_GUESSED
        };
        let mut filling = Filling::default();
        (filling.replica, filling.node) = (member.number, member.node);
        // Received entries do not count as progress while the learner's machine cannot apply them.
        let is_machine_ok = progress.is_some_and(|it| it.applies) || self.machine.has_stopped();
        filling.done_bytes = match match_index >= floor && is_machine_ok {
            true => bytes_up_to(match_index),
            false => {
                self.streamed_bytes(member.number)
                    + self.state.kept.done_bytes(member.number, live_bytes)
            }
        };
        let all_bytes = bytes_up_to(self.replica.commit_index());
        filling.left_bytes = all_bytes.saturating_sub(filling.done_bytes);
        filling
    }
}
