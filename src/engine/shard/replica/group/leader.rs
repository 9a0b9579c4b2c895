//! What only a leader has and may do.
//!
//! ```text
//!   Group ── as_leader ──> None, or a Leader
//!         ── leading ────> the refusal that names the leader, or a Leader
//!         ── serving ────> the same, and a refusal if the machine has stopped
//! ```
//!
//! Code that a follower must not reach is a method of [`Leader`]. The view has no way to step the core, so a replica
//! cannot lose its leadership while one exists. After a step, ask again.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::capacity::cleanup_budget::CleanupBudget;
use crate::shard::parts::log_clock::{LogClock, ObservedTime};
use crate::shard::parts::requests::backoff::RetryBackoff;
use crate::shard::parts::requests::sequencing::Sequencing;
use crate::shard::parts::requests::waiters::Waiters;
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::catch_up::CatchUps;
use crate::shard::replica::checkpoint::{BackupHold, Checkpoints, OutgoingStreams};
use crate::shard::replica::cleaning::{KeptEntries, KeptProgress};
use crate::shard::replica::divergence::ChainReports;
use crate::shard::replica::group::LogTail;
use crate::shard::replica::group::applying::LoadState;
use crate::shard::replica::group::commit_progress::CommitProgress;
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

/// A replica that leads, borrowed from its [`Group`].
pub(crate) struct Leader<'a> {
    id: GroupId,
    pub(crate) state: &'a mut LeaderState,
    pub(crate) replica: LeadingCore<'a>,
    pub(crate) machine: &'a mut MachineInstance,
    pub(crate) kept: &'a KeptEntries,
    pub(crate) checkpoints: &'a Checkpoints,
    pub(crate) identity: &'a Identity,
    members: &'a Members,
    stamps: &'a PeerStamps,
    pub(super) tail: &'a mut LogTail,
    pub(super) listeners: &'a mut Listeners,
    pub(super) ready_flags: &'a mut ReadyFlags,
}

/// The core of a leader. It can be read and take proposals, but not be stepped: a step might end the leadership.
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

/// The state of a leader in one term.
///
/// The order of the fields is the memory layout. The fields that every command needs come first.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct LeaderState {
    /// The term in which this replica leads.
    pub(super) term: Term,
    pub(crate) hold: BackupHold,
    pub(crate) holders: StateHolders,
    /// Provides the log time of new entries.
    pub(super) clock: LogClock,
    /// Requests that wait for outputs.
    pub(super) waiters: Waiters,
    /// Counts accepted and refused commands, and decides when refused clients should retry.
    pub(super) backoff: RetryBackoff,
    /// The next sequence number of every session.
    pub(super) sequencing: Sequencing,
    /// Keep-alives of idle sessions since the last refresh entry.
    pub(super) keep_alives: KeepAlives,
    /// The last upkeep entry (expiry, checkpoint, settings) that this leader appended. The next one waits until this
    /// one is applied.
    pub(super) housekeeping: Index,
    /// The last tick entry. It is tracked apart from `housekeeping`, so that busy timers hold up no checkpoint.
    pub(super) tick: Index,
    /// The last refresh entry, for the same reason.
    pub(super) refresh: Index,
    /// When this leader began to hear sessions, if that was long after its first entry. The time before does not count.
    pub(super) serving_since: Option<LogTime>,
    /// No session is expired before this time.
    pub(super) expires_from: LogTime,
    pub(super) renewals: Renewals,
    /// The commit index that the replicas with readers were told.
    pub(super) notified_commit: Index,
    /// An earlier commit index, to find members that are behind.
    commit_progress: CommitProgress,
    pub(crate) catch_ups: CatchUps,
    pub(crate) streams: OutgoingStreams,
    pub(crate) kept: KeptProgress,
    pub(crate) chains: ChainReports,
    pub(crate) skips: AppendedSkips,
    pub(crate) reconfiguration: Reconfiguration,
    pub(super) round_starts: RoundStarts,
    pub(super) cleanup_budget: CleanupBudget,
}

impl Group {
    /// The view of a leader. Otherwise the refusal that sends a client to the leader.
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

    /// The view of a leader that can serve commands: its machine applies.
    pub(crate) fn require_serving(&mut self) -> Result<Leader<'_>, Refusal> {
        let load_state = self.load_state;
        let leader = self.require_leader()?;
        leader.machine.state.require_running()?;
        match load_state {
            LoadState::Rebuilding | LoadState::Paused => Err(Refusal::NotReady {
                retry_after_ms: crate::limits::NOT_READY_RETRY_MS,
            }),
            LoadState::Idle | LoadState::UnderWay => Ok(leader),
        }
    }

    /// The time of a rebuild is no log time, just as the time without a leader: no client could be heard meanwhile.
    pub(crate) fn resume_log_time<S: Environment>(&mut self, context: &ShardContext<S>) {
        if let Some(state) = &mut self.leader {
            state.clock = LogClock::new(self.tail.time_max, context.observed);
        }
    }

    /// The view of a leader, if this replica is one.
    pub(crate) fn as_leader(&mut self) -> Option<Leader<'_>> {
        self.is_leading().then(|| self.require_leader().ok())?
    }

    /// The state of a leader, for questions that change nothing.
    pub(crate) fn leader_state(&self) -> Option<&LeaderState> {
        self.leader.as_ref()
    }

    pub(crate) fn is_leading(&self) -> bool {
        self.leader.is_some()
    }

    /// Does this replica lead, and has it applied an entry of its own term? See [`Leader::has_applied_own_term`].
    pub(crate) fn has_applied_own_term(&self) -> bool {
        let state = self.leader_state();
        state.is_some_and(|state| self.machine.host.term() == state.term)
    }

    /// Is there no other change of leader or members under way in this group, and no backup that it would spoil?
    pub(crate) fn is_settled(&self) -> bool {
        self.is_steady() && !self.leader_state().is_some_and(|it| it.hold.is_active())
    }

    /// Does this replica lead and apply, with no change of leader or members under way?
    pub(crate) fn is_steady(&self) -> bool {
        self.has_applied_own_term()
            && self.machine.state.is_running()
            && !self.replica.is_transferring()
            && !self.replica.configuration().is_joint()
            && self.replica.configuration_index() <= self.replica.commit_index()
    }

    /// Makes the leader's state match the role. It must exist before the first effect of the term is executed, because
    /// it stamps entries. It ends as soon as this replica no longer leads.
    pub(super) fn sync_leader_state<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let led = self.replica.is_leader().then(|| self.replica.term());
        if self.leader_state().map(|state| state.term) == led {
            return;
        }
        self.end_leadership(context, self.routing().leader_node());
        if let Some(term) = led {
            context.meters.on_elected();
            self.tenure
                .begin(context.alarms.tick(), context.facts.rebalance_delay_ticks);
            let sequencing = self.sequencing_of_tail(context);
            let commit = self.replica.commit_index();
            self.leader = Some(LeaderState::new(
                term,
                self.tail.time_max,
                context.observed,
                sequencing,
                commit,
            ));
            self.review_memory_as_leader(context);
            self.machine.backlog.on_elected(self.replica.last_index());
            self.sync_log_clock(context);
        }
    }

    /// Drops the leader's state, if there is one. Everybody who waits here is sent to `successor`.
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

    /// Counts the commands in the unapplied part of the log.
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
            return Sequencing::waiting(last);
        };
        if cached.last < last {
            return Sequencing::waiting(last);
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

    /// If this replica leads, transfers leadership to another voter. Candidates are voters that answered recently and
    /// satisfy `is_fit`; the one with the longest matching log is chosen.
    pub(crate) fn hand_over<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        is_fit: impl Fn(&MemberProgress) -> bool,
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
            .filter(|member| member.silent < self.replica.election_timeout() && is_fit(member))
            .max_by_key(|member| {
                let node = self.routing().node_of(member.number);
                let stays = node.is_some_and(|node| !context.nodes.is_shedding(node));
                (
                    self.can_serve(member, context.now_ns),
                    stays,
                    member.match_index,
                )
            });
        let Some(to) = best.map(|member| member.number) else {
            return;
        };
        self.tick_before_hand_over(context);
        // The result does not matter: it fails only if a transfer is already under way or leadership is lost.
        let _ = self.call_core(context, |core, effects| core.transfer(to, effects));
    }
}

impl Leader<'_> {
    /// The id of the group.
    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    /// Addresses the other members.
    pub(crate) fn routing(&self) -> Routing<'_> {
        Routing {
            group: self.id,
            replica: &self.replica,
            members: self.members,
            stamps: self.stamps,
        }
    }

    /// The head of a response from this group.
    pub(super) fn head(&self) -> ResponseHead {
        self.machine.head(self.replica.term())
    }

    /// May this leader answer that something does *not* exist, such as a session or an output? Only after it has
    /// applied an entry of its own term. Until then, an unapplied entry of an earlier term may still create it.
    pub(crate) fn has_applied_own_term(&self) -> bool {
        self.machine.host.term() == self.state.term
    }

    /// Is an entry of the leader's own upkeep not applied yet? The next one waits for it.
    pub(crate) fn has_pending_housekeeping(&self) -> bool {
        self.state.housekeeping > self.machine.host.applied_index()
    }

    /// The log time for the entries of this turn.
    pub(super) fn stamp(&mut self, observed: ObservedTime) -> LogTime {
        let stamped = self.state.clock.now(observed);
        assert!(
            stamped >= self.tail.time_max,
            "log time goes back from {} to {stamped}",
            self.tail.time_max
        );
        self.tail.time_max = stamped;
        stamped
    }

    /// Remembers the commit index. After the next call, members that still lack it count as behind.
    pub(crate) fn note_commit(&mut self) {
        self.state
            .commit_progress
            .note_commit(self.replica.commit_index(), self.tail.last);
    }

    /// The machine went back to an earlier state. Nothing is decided until it has applied the whole log again.
    pub(crate) fn wait_for_replay(&mut self) {
        self.state.sequencing = Sequencing::waiting(self.tail.last);
        self.state.housekeeping = self.tail.last;
        self.state.tick = self.tail.last;
    }

    /// Refuses a request that cannot be answered yet.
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

    /// Refuses the requests that wait for their entries. Those that wait for receipts are sent to the next leader.
    pub(super) fn refuse_all<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        refusal: &Refusal,
    ) {
        self.refuse_waits(context);
        for requester in self.state.renewals.take_all() {
            context.refuse(requester, self.head(), refusal);
        }
        for requester in self.state.waiters.take_all() {
            context.refuse(requester, self.head(), refusal);
        }
    }
}

impl LeaderState {
    /// The state at the start of a term. `inherited` is the highest log time in the log.
    fn new(
        term: Term,
        inherited: LogTime,
        observed: ObservedTime,
        sequencing: Sequencing,
        commit: Index,
    ) -> Self {
        Self {
            term,
            hold: BackupHold::default(),
            holders: StateHolders::default(),
            clock: LogClock::new(inherited, observed),
            sequencing,
            waiters: Waiters::default(),
            backoff: RetryBackoff::default(),
            keep_alives: KeepAlives::new(),
            housekeeping: Index::ZERO,
            tick: Index::ZERO,
            cleanup_budget: CleanupBudget::default(),
            refresh: Index::ZERO,
            serving_since: None,
            expires_from: inherited,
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

    /// Does a member lack entries that were committed a while ago? `match_index` is the last entry that it is known to
    /// have.
    pub(crate) fn is_behind(&self, match_index: Index) -> bool {
        self.commit_progress.is_missed_by(match_index)
    }

    /// Has the commit index stood here for seconds, although entries wait?
    pub(crate) fn is_stalled_at(&self, commit: Index) -> bool {
        self.commit_progress.is_stalled_at(commit)
    }

    /// The number of requests that wait for an entry.
    pub(crate) fn waiters_count(&self) -> usize {
        self.waiters.count()
    }
}
