//! Holds the state that only a leader has, and provides [`Leader`], the view through which leader-only code accesses a
//! group.
//!
//! Any input to the Raft core can end a replica's leadership. Code that checks the role only once could therefore act
//! as a leader after it has stepped down. To prevent this, most leader-only code is in methods of `Leader`. This view
//! can propose entries, but cannot pass other inputs to the core, so the replica stays the leader while the view
//! exists. After passing an input, the caller has to obtain a new view from the `Group`:
//!
//! ```text
//!   as_leader         a Leader, or None
//!   require_leader    a Leader, or a refusal that redirects the client to the leader
//!   require_serving   like require_leader, but also a refusal if the state machine cannot apply entries
//! ```
//!
//! *Log time* is the clock with which the leader stamps its entries. Sessions and timers run on it.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::capacity::cleanup_budget::CleanupBudget;
use crate::shard::parts::log_clock::{LogClock, ObservedTime};
use crate::shard::parts::requests::backoff::RetryBackoff;
use crate::shard::parts::requests::sequencing::Sequencing;
use crate::shard::parts::requests::waiters::Waiters;
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::catch_up::{CatchUps, LagWatch};
use crate::shard::replica::checkpoint::{BackupHold, Checkpoints, OutgoingStreams};
use crate::shard::replica::cleaning::{KeptEntries, KeptProgress};
use crate::shard::replica::divergence::ChainReports;
use crate::shard::replica::group::LogTail;
use crate::shard::replica::group::applying::LoadState;
use crate::shard::replica::group::commit_progress::CommitProgress;
use crate::shard::replica::group::congestion::CongestionPasses;
use crate::shard::replica::group::events::listeners::{EventRoute, Listeners};
use crate::shard::replica::group::lease::RoundStarts;
use crate::shard::replica::group::machine::MachineInstance;
use crate::shard::replica::group::members::{Members, Routing};
use crate::shard::replica::group::ready_list::ReadyFlags;
use crate::shard::replica::group::renewals::Renewals;
use crate::shard::replica::members::reconfiguration::Reconfiguration;
use crate::shard::replica::members::stamps::PeerStamps;
use crate::shard::replica::pressure::memory::StateHolders;
use crate::shard::replica::skip::AppendedSkips;
use crate::shard::replica::{Group, ShardContext};
use crate::shard::stored::identity::Identity;
use crate::storage::{EntryLookup, record};
use margay_machine::{CommandView, KeepAlives};
use margay_raft::{EntryKind, MemberProgress, ProposeError, ProposedEntry, Replica};
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, LogTime, NodeId, SequenceNumber, SessionId, Term};
use margay_wire::client::ResponseHead;
use margay_wire::refusal::Refusal;
use std::ops::Deref;

/// A view of a replica that is the leader. It borrows from the replica's [`Group`] the parts that leader-only code
/// needs.
pub(crate) struct Leader<'a> {
    id: GroupId,
    pub(crate) state: &'a mut LeaderState,
    pub(crate) replica: LeadingCore<'a>,
    pub(crate) machine: &'a mut MachineInstance,
    /// The bookkeeping for the log entries that the machine keeps as part of its state.
    pub(crate) kept: &'a KeptEntries,
    pub(crate) checkpoints: &'a Checkpoints,
    pub(crate) identity: &'a Identity,
    members: &'a Members,
    /// Which nodes have reported the same *stamp* for this group. A stamp tells apart different groups that were given
    /// the same id.
    stamps: &'a PeerStamps,
    pub(super) tail: &'a mut LogTail,
    pub(super) listeners: &'a mut Listeners,
    pub(super) ready_flags: &'a mut ReadyFlags,
}

/// Restricted access to the Raft core of a leader. It allows reading and proposing, but no other inputs, because those
/// might end the leadership.
pub(crate) struct LeadingCore<'a>(&'a mut Replica);

impl Deref for LeadingCore<'_> {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        self.0
    }
}

impl LeadingCore<'_> {
    pub(super) fn propose(
        &mut self,
        kind: EntryKind,
        size_bytes: u32,
    ) -> Result<ProposedEntry, ProposeError> {
        self.0.propose(kind, size_bytes)
    }
}

/// The state of a leader in one term. It is dropped when the replica stops leading.
///
/// The order of the fields is the memory layout. The fields that every command needs come first.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct LeaderState {
    /// The term in which this replica leads.
    pub(super) term: Term,
    /// The pause in appending entries that a point-in-time backup has requested, if any.
    pub(crate) backup_hold: BackupHold,
    /// Tracks whether a quorum of the members still has the machine's state loaded. A member that runs out of memory
    /// may unload it.
    pub(crate) holders: StateHolders,
    /// The clock that provides the log time of new entries.
    pub(super) clock: LogClock,
    /// The client requests that wait for their entries to be applied.
    pub(super) waiters: Waiters,
    /// Counts accepted and refused commands, and decides when refused clients should retry.
    pub(super) backoff: RetryBackoff,
    /// The next sequence number that the leader expects from each session.
    pub(super) sequencing: Sequencing,
    /// The keep-alives that are not logged yet. The leader logs them together in its next *refresh entry*.
    pub(super) keep_alives: KeepAlives,
    /// The index of the last *housekeeping entry* that this leader appended, such as a session expiry, a checkpoint or
    /// new settings. The next housekeeping entry is appended only after this index is applied. `block_until_replayed`
    /// sets it to the end of the log, so that housekeeping waits for a replay.
    pub(super) last_housekeeping: Index,
    /// The index of the last *tick entry*, an empty entry that lets timers fire. It is tracked separately from
    /// `last_housekeeping`, so that busy timers do not delay a checkpoint.
    pub(super) last_tick_entry: Index,
    /// The index of the last refresh entry. It is tracked separately from `last_housekeeping`, so that frequent
    /// refreshes do not delay a checkpoint.
    pub(super) last_refresh: Index,
    /// The log time at which this leader applied the first entry of its term. It is set only if that was long after the
    /// entry was appended, so that the delay does not count towards the expiry of sessions.
    pub(super) serving_since: Option<LogTime>,
    /// The log time before which this leader expires no session.
    pub(super) no_expiry_before: LogTime,
    /// The requests that wait for proof that their session is still alive.
    pub(super) renewals: Renewals,
    /// The last commit index that was sent early, without waiting for a heartbeat. It is sent to followers that deliver
    /// events to clients.
    pub(super) notified_commit: Index,
    /// Earlier samples of the commit index, which reveal lagging members and stalled commits.
    commit_progress: CommitProgress,
    /// The rate-limited transfers of entries to followers that are behind.
    pub(crate) catch_ups: CatchUps,
    /// The transfers of this leader's checkpoint to members.
    pub(crate) streams: OutgoingStreams,
    /// The members' progress in loading the log entries that the machine keeps as part of its state.
    pub(crate) kept: KeptProgress,
    /// The hashes of results that members have reported, which reveal a diverged machine.
    pub(crate) chains: ChainReports,
    /// The *skip entries* that this leader appends. Such an entry tells the machine to skip a failed callback.
    pub(crate) skips: AppendedSkips,
    pub(crate) reconfiguration: Reconfiguration,
    /// The start times of recent rounds of heartbeats, from which the lease is computed.
    pub(super) round_starts: RoundStarts,
    /// Rations the entries that free space during a shortage of disk space or memory.
    pub(super) cleanup_budget: CleanupBudget,
    /// Decides which commands pass while the disk is congested.
    pub(super) passes: CongestionPasses,
    /// Notices a member that the disk budget keeps from catching up.
    pub(crate) lag_watch: LagWatch,
}

impl Group {
    /// Returns the leader's view of this group. If this replica is not the leader, returns a refusal that redirects the
    /// client.
    pub(crate) fn require_leader(&mut self) -> Result<Leader<'_>, Refusal> {
        match self.leader {
            Some(ref mut state) => Ok(Leader {
                id: self.id,
                state,
                replica: LeadingCore(&mut self.replica),
                machine: &mut self.machine,
                checkpoints: &self.checkpoints,
                identity: &self.identity,
                members: &self.members,
                stamps: &self.stamps,
                tail: &mut self.tail,
                listeners: &mut self.listeners,
                ready_flags: &mut self.ready_flags,
                kept: &self.kept,
            }),
            None => Err(self.routing().not_leader()),
        }
    }

    /// Returns the leader's view of this group if the leader can serve commands. Returns a refusal if this replica is
    /// not the leader, or if its machine is stopped, is being rebuilt, or is paused for lack of memory.
    pub(crate) fn require_serving(&mut self) -> Result<Leader<'_>, Refusal> {
        let (load_state, is_below_floor) = (self.load_state, self.is_below_floor());
        let leader = self.require_leader()?;
        leader.machine.state.require_running()?;
        match load_state {
            LoadState::Idle | LoadState::Loading if !is_below_floor => Ok(leader),
            LoadState::Idle | LoadState::Loading | LoadState::Rebuilding | LoadState::Paused => {
                Err(Refusal::NotReady {
                    retry_after_ms: crate::limits::NOT_READY_RETRY_MS,
                })
            }
        }
    }

    /// Restarts the leader's clock from the highest log time in the log. Called after the machine was rebuilt or
    /// reloaded. No client could be served meanwhile, so that period must not count as log time.
    pub(crate) fn resume_log_time<S: Environment>(&mut self, context: &ShardContext<S>) {
        if let Some(state) = &mut self.leader {
            state.clock = LogClock::new(self.tail.time_max, context.observed_time);
        }
    }

    /// Returns the leader's view of this group, or `None` if this replica is not the leader.
    pub(crate) fn as_leader(&mut self) -> Option<Leader<'_>> {
        self.is_leading().then(|| self.require_leader().ok())?
    }

    /// Returns read-only access to the leader's state, or `None` if this replica is not the leader.
    pub(crate) fn leader_state(&self) -> Option<&LeaderState> {
        self.leader.as_ref()
    }

    pub(crate) fn is_leading(&self) -> bool {
        self.leader.is_some()
    }

    /// Returns whether this replica is the leader and has applied an entry of its own term. See
    /// [`Leader::has_applied_own_term`].
    pub(crate) fn has_applied_own_term(&self) -> bool {
        let state = self.leader_state();
        state.is_some_and(|state| self.machine.host.term() == state.term)
    }

    /// Returns whether `is_steady` holds, and no point-in-time backup is in progress or being prepared. Such a backup
    /// would be spoiled by a change of leader or members.
    pub(crate) fn is_steady_without_backup(&self) -> bool {
        self.is_steady()
            && !self
                .leader_state()
                .is_some_and(|it| it.backup_hold.is_active())
    }

    /// Returns whether all of these hold:
    ///
    /// * This replica is the leader, and has applied an entry of its own term.
    /// * Its machine is running.
    /// * No leadership transfer or membership change is in progress.
    pub(crate) fn is_steady(&self) -> bool {
        self.has_applied_own_term()
            && self.machine.state.is_running()
            && !self.replica.is_transferring()
            && !self.replica.configuration().is_joint()
            && self.replica.configuration_index() <= self.replica.commit_index()
    }

    /// Creates or drops the `LeaderState` so that it matches the role and term of the Raft core. The state must exist
    /// before the first effect of a new term is executed, because its clock stamps the entries.
    pub(super) fn sync_leader_state<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let leader_term = self.replica.is_leader().then(|| self.replica.term());
        if self.leader_state().map(|state| state.term) == leader_term {
            return;
        }
        self.end_leadership(context, self.routing().leader_node());
        if let Some(term) = leader_term {
            context.meters.on_elected();
            self.tenure
                .begin(context.alarms.tick(), context.facts.rebalance_delay_ticks);
            let sequencing = self.sequencing_of_tail(context);
            let commit = self.replica.commit_index();
            self.leader = Some(LeaderState::new(
                term,
                self.tail.time_max,
                context.observed_time,
                sequencing,
                commit,
            ));
            self.resume_as_leader(context);
            self.machine.backlog.on_elected(self.replica.last_index());
            self.sync_log_clock(context);
        }
    }

    /// Drops the `LeaderState`, if there is one. The commands and session renewals that wait on this leader are refused
    /// with `LeadershipLost`. `successor` is the node to redirect clients to.
    pub(super) fn end_leadership<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        successor: Option<NodeId>,
    ) {
        let Some(mut leader) = self.as_leader() else {
            return;
        };
        let refusal = Refusal::LeadershipLost {
            leader: successor,
            term: leader.replica.term(),
        };
        leader.end_all_streams(context);
        leader.refuse_all(context, &refusal);
        self.leader = None;
        self.evict_listeners(context, &refusal, |route| route != EventRoute::Reader);
    }

    /// Derives each session's next sequence number from the commands in the log's *tail*, its unapplied entries. If the
    /// tail is not entirely in memory, the numbers stay unknown until it has been applied.
    fn sequencing_of_tail<S: Environment>(&self, context: &ShardContext<S>) -> Sequencing {
        let (applied, last) = (self.machine.host.applied_index(), self.tail.last);
        let applied = if mutant::is(Mutant::NextFromTableAlone) {
            last
        } else {
            applied
        };
        if applied >= last {
            return Sequencing::from_tail(std::iter::empty());
        }
        let EntryLookup::Memory(cached) =
            context
                .log
                .entries(self.id(), applied.next(), last, usize::MAX)
        else {
            return Sequencing::with_unread_tail(last);
        };
        if cached.last < last {
            return Sequencing::with_unread_tail(last);
        }
        let mut commands: Vec<(SessionId, SequenceNumber)> = Vec::new();
        for piece in cached.pieces() {
            for entry in record::trusted_records(piece) {
                let Some(view) = entry.entry() else { continue };
                if !view.kind.is_command() {
                    continue;
                }
                if let Ok(command) = CommandView::decode(view.payload)
                    && let Some(session) = command.session
                {
                    commands.push((session, command.sequence));
                }
            }
        }
        Sequencing::from_tail(commands.into_iter())
    }

    /// Transfers leadership to another voter. Does nothing if this replica is not the leader, is already transferring,
    /// or finds no candidate.
    ///
    /// A candidate must have responded recently, and must satisfy `is_eligible`. It must not be *fenced* (excluded from
    /// quorums after a data loss). Candidates are ranked by these criteria, in order:
    ///
    /// 1. The candidate can serve clients at once.
    /// 2. Its node is not *shedding* (giving up its leaderships).
    /// 3. It has the highest match index.
    pub(crate) fn hand_over<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        is_eligible: impl Fn(&MemberProgress) -> bool,
    ) {
        self.advance_ticks(context);
        if self.replica.is_transferring() {
            return;
        }
        let configuration = self.replica.configuration();
        let best = self
            .replica
            .progress()
            .filter(|member| configuration.is_voter(member.number))
            .filter(|member| member.number != self.replica.number() && !member.is_fenced)
            .filter(|member| member.silent < self.replica.election_timeout() && is_eligible(member))
            .max_by_key(|member| {
                let node = self.routing().node_of(member.number);
                let is_not_shedding =
                    node.is_some_and(|node| !context.nodes.sheds_leadership(node));
                (
                    self.can_serve(member, context.now_ns),
                    is_not_shedding,
                    member.match_index,
                )
            });
        let Some(to) = best.map(|member| member.number) else {
            return;
        };
        self.tick_before_hand_over(context);
        // The result is ignored. The call fails, for example, if leadership is lost, or if a membership change in
        // progress takes away the candidate's vote.
        let _ = self.step_and_mark_ready(context, |core, effects| core.transfer(to, effects));
    }
}

impl Leader<'_> {
    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    /// Returns the helper that addresses messages to the other members.
    pub(crate) fn routing(&self) -> Routing<'_> {
        Routing {
            group: self.id,
            replica: &self.replica,
            members: self.members,
            stamps: self.stamps,
        }
    }

    /// Returns the header for a response to a client, with the current term and applied index.
    pub(super) fn head(&self) -> ResponseHead {
        self.machine.head(self.replica.term())
    }

    /// Returns whether this leader has applied an entry of its own term. Only then may it tell a client that a session
    /// or an output does *not* exist. Until then, an unapplied entry of an earlier term may still create that session
    /// or output.
    pub(crate) fn has_applied_own_term(&self) -> bool {
        self.machine.host.term() == self.state.term
    }

    /// Returns whether the last housekeeping entry is still unapplied, so that the next such entry has to wait.
    pub(crate) fn has_pending_housekeeping(&self) -> bool {
        self.state.last_housekeeping > self.machine.host.applied_index()
    }

    /// Returns the log time for a new entry, and records it as the highest log time in the log.
    pub(super) fn next_log_time(&mut self, observed: ObservedTime) -> LogTime {
        let stamped = self.state.clock.now(observed);
        assert!(
            stamped >= self.tail.time_max,
            "log time goes back from {} to {stamped}",
            self.tail.time_max
        );
        self.tail.time_max = stamped;
        stamped
    }

    /// Records the current commit index. After the next call, a member that still lacks the entries up to this index
    /// counts as behind.
    pub(crate) fn sample_commit(&mut self) {
        self.state
            .commit_progress
            .check_commit(self.replica.commit_index(), self.tail.last);
    }

    /// Stops the leader from appending session commands, housekeeping entries and tick entries until the machine has
    /// applied the whole current log. Called after the machine was replaced by one with an earlier state.
    pub(crate) fn block_until_replayed(&mut self) {
        self.state.sequencing = Sequencing::with_unread_tail(self.tail.last);
        self.state.last_housekeeping = self.tail.last;
        self.state.last_tick_entry = self.tail.last;
    }

    /// Refuses a request with `NotReady`, which tells the client to retry shortly.
    pub(super) fn refuse_not_ready<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        to: Requester,
    ) {
        let refusal = Refusal::NotReady {
            retry_after_ms: NOT_READY_RETRY_MS,
        };
        context.refuse(to, self.head(), &refusal);
    }

    /// Refuses all commands and session renewals that wait on this leader. Commands that are applied and only wait for
    /// their events to be received get `LeadershipLost`. All other requests get `refusal`.
    pub(super) fn refuse_all<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        refusal: &Refusal,
    ) {
        self.refuse_receipt_waits(context);
        for requester in self.state.renewals.take_all() {
            context.refuse(requester, self.head(), refusal);
        }
        for requester in self.state.waiters.take_all() {
            context.refuse(requester, self.head(), refusal);
        }
    }
}

impl LeaderState {
    /// Creates the state for the start of a term. `log_time_max` is the highest log time in the log, and `observed` is
    /// the shard's current time.
    fn new(
        term: Term,
        log_time_max: LogTime,
        observed: ObservedTime,
        sequencing: Sequencing,
        commit: Index,
    ) -> Self {
        Self {
            term,
            backup_hold: BackupHold::default(),
            holders: StateHolders::default(),
            clock: LogClock::new(log_time_max, observed),
            sequencing,
            waiters: Waiters::default(),
            backoff: RetryBackoff::default(),
            keep_alives: KeepAlives::new(),
            last_housekeeping: Index::ZERO,
            last_tick_entry: Index::ZERO,
            cleanup_budget: CleanupBudget::default(),
            passes: CongestionPasses::default(),
            lag_watch: LagWatch::default(),
            last_refresh: Index::ZERO,
            serving_since: None,
            no_expiry_before: log_time_max,
            renewals: Renewals::default(),
            notified_commit: Index::ZERO,
            commit_progress: CommitProgress::new(commit),
            catch_ups: CatchUps::default(),
            streams: OutgoingStreams::default(),
            kept: KeptProgress::default(),
            chains: ChainReports::default(),
            skips: AppendedSkips::default(),
            round_starts: RoundStarts::default(),
            reconfiguration: Reconfiguration::default(),
        }
    }

    /// Returns whether a member with this match index lacks entries that were committed a while ago.
    pub(crate) fn is_member_behind(&self, match_index: Index) -> bool {
        self.commit_progress.is_member_behind(match_index)
    }

    /// Returns whether the commit index has been stuck at `commit` for several seconds, although there are uncommitted
    /// entries.
    pub(crate) fn is_stalled_at(&self, commit: Index) -> bool {
        self.commit_progress.is_stalled_at(commit)
    }

    /// Returns the number of requests that wait for an entry to be applied.
    pub(crate) fn waiters_count(&self) -> usize {
        self.waiters.count()
    }
}
