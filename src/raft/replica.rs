//! Defines `Replica`, which holds the Raft state of one member of a group, and its main entry points.
//!
//! The *caller* is the code that drives the replica: it stores the entries, sends the messages and runs the state
//! machine. An *input* is an event that the caller passes in, such as a message or a tick. The log's *floor* is the
//! position just before its first entry. The entries up to the floor were compacted away.
//!
//! The protocol itself is in the `impl Replica` blocks of `leadership` and `agreement`. This file dispatches inputs to
//! them, and enforces two general rules:
//!
//! * **Terms.** If a message has a greater term, [`Replica::step`] and `on_append` adopt that term before handling the
//!   message (thesis 3.3). `term_to_learn` lists the exceptions, such as requests that must not disturb a working
//!   leader (thesis 9.6, 4.2.3).
//! * **Durability.** A changed hard state is written before any message that depends on it is sent. A vote or an
//!   acknowledgement waits in `held` until the write that it depends on is durable (thesis 3.8).

use crate::interface::configuration::Configuration;
use crate::interface::effects::{Effect, Role, WriteId};
use crate::interface::entry::{EntryKind, HardState, Position, Standing};
use crate::interface::message::Message;
use crate::interface::options::Options;
use crate::interface::recollection::Memory;
use crate::state::durability::Durability;
use crate::state::held_messages::{HeldMessage, HeldMessages};
use crate::state::log::{Log, TermRun};
use crate::state::memory::MemoryState;
use crate::state::role::{Follower, RoleState};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, Random, ReplicaNumber, Term};

/// The state with which a replica starts: either read from disk after a restart, or the initial state of a new replica.
#[derive(Clone, Debug, Default)]
pub struct RecoveredState {
    /// The durable term and vote.
    pub hard_state: HardState,
    /// The position just before the first entry of the log, or `Position::ZERO` if no entries were compacted away.
    pub floor: Position,
    /// The terms of the entries after the floor, in ascending order.
    pub term_runs: Vec<TermRun>,
    /// The index of the last entry, or the index of the floor if the log is empty.
    pub last_index: Index,
    /// The last index that this replica's own disk shows to be committed. It is at least the index of the replica's
    /// checkpoint (its snapshot).
    ///
    /// Do not use the commit index that was in memory before the restart. Below that index, the disk may still hold
    /// stale entries whose committed replacements were never written.
    pub commit_index: Index,
    /// The configurations with their log indexes, in ascending order. The list is empty if the replica has not received
    /// a configuration yet.
    ///
    /// If any configuration is at or below the commit index, the list begins with the newest of those. Its index may be
    /// given as the floor's index or as zero.
    pub configurations: Vec<(Index, Configuration)>,
    /// The saved record of the other members' acknowledgements: the bytes of the latest `Effect::SaveMemory`, or empty
    /// if there was none.
    pub memory: Vec<u8>,
}

/// Whether a replica's state machine is still applying entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyStatus {
    /// The state machine applies entries normally.
    Running,
    /// The state machine is not running normally. For example, it has stopped at an entry that it cannot apply, or the
    /// caller is rebuilding its state.
    Stopped,
}

/// The log position of a proposed entry, and the write that makes it durable on the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProposedEntry {
    /// The index and term of the entry.
    pub position: Position,
    /// The id of the write that stores the entry.
    pub write: WriteId,
}

/// The reason why a proposal was not appended. The proposal has had no effect, and will have none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// This replica is not the leader. Send the proposal to the leader.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<ReplicaNumber>,
    },
    /// A leadership transfer is in progress. Retry soon.
    Transferring,
}

impl fmt::Display for ProposeError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { leader } => write_not_leader(formatter, *leader),
            Self::Transferring => write!(formatter, "leadership is being handed over"),
        }
    }
}

/// Formats the message of the `NotLeader` errors.
pub(crate) fn write_not_leader(
    formatter: &mut fmt::Formatter<'_>,
    leader: Option<ReplicaNumber>,
) -> fmt::Result {
    match leader {
        Some(leader) => write!(formatter, "replica {leader} leads, not this one"),
        None => write!(formatter, "nobody is known to lead"),
    }
}

impl core::error::Error for ProposeError {}

/// The Raft state of one member of a group.
///
/// With thousands of groups, an access to a replica usually misses the CPU cache. The fields that heartbeats and ticks
/// use therefore come first, where they share few cache lines. `repr(C)` preserves this order.
#[derive(Clone, Debug)]
#[repr(C)]
pub struct Replica {
    pub(crate) number: ReplicaNumber,
    /// Whether the local state machine is still applying entries.
    pub(crate) apply_status: ApplyStatus,
    /// Whether the caller wants a checkpoint (a snapshot), for example to free log space. Each heartbeat response
    /// reports this to the leader.
    pub(crate) wants_checkpoint: bool,
    /// Whether this replica is the only voter, and no configuration is uncommitted. Cached, because every tick checks
    /// it.
    pub(crate) is_sole_voter: bool,
    /// Whether all members including this replica are voters, and the configuration is committed and not joint. Cached,
    /// because a leader checks it for every response.
    pub(crate) has_only_voters: bool,
    /// Whether the caller would prefer another voter to be the leader.
    pub(crate) is_reluctant: bool,
    /// Whether the log begins after an initial snapshot. See [`Replica::begin_with_snapshot`].
    pub(crate) begins_with_snapshot: bool,
    /// Whether the current term was adopted with [`Replica::adopt_snapshot_term`]. The group has no leader in that
    /// term, because its first election begins a later one.
    pub(crate) is_in_first_snapshot_term: bool,
    /// Ticks since this replica started, saturating.
    pub(crate) age_ticks: u32,
    /// The length of the *silent start*, the period after startup in which this replica does not vote, unless it is the
    /// sole voter. It is at least the minimum election timeout at startup, so that it outlasts any lease that relied on
    /// this replica before.
    pub(crate) silent_start_ticks: u32,
    /// The ticks for which this replica still listens for other members before it campaigns (see `sole_voter`). `None`
    /// unless it restarted as the only voter, and has been the only voter ever since.
    pub(crate) listen_left_ticks: Option<u32>,
    /// Ticks since this replica last heard from a leader, started, or left quiescence (an idle state without
    /// heartbeats). While this is below the minimum election timeout, the replica refuses to vote, except in a
    /// leadership transfer.
    pub(crate) since_leader_ticks: u32,
    /// Ticks since the election timer was last reset.
    pub(crate) election_ticks: u32,
    /// The value of `election_ticks` at which the election timer expires.
    pub(crate) election_timeout_ticks: u32,
    pub(crate) hard_state: HardState,
    /// The hard state that was last emitted for writing.
    pub(crate) saved_hard_state: HardState,
    /// The id of the write that makes the term and the vote in `saved_hard_state` durable.
    pub(crate) hard_state_write: WriteId,
    /// The id of the write that saves the latest [`HardState::copied_to`].
    pub(crate) copied_to_write: WriteId,
    pub(crate) commit_index: Index,
    /// The index up to which the log is durable on all members. Passive learners, which the group never waits for, are
    /// not counted. A newly added member may also still lack these entries.
    pub(crate) stable_index: Index,
    /// The role, term and leader that were last reported to the caller.
    reported: (Role, Term, Option<ReplicaNumber>),
    pub(crate) options: Arc<Options>,
    pub(crate) role: RoleState,
    pub(crate) durability: Durability,
    /// The outgoing messages that wait for a write.
    pub(crate) held: HeldMessages,
    pub(crate) log: Log,
    /// The state that serves to detect that a member's disk was rolled back. It includes the record of the other
    /// members' acknowledgements.
    pub(crate) memory: MemoryState,
    /// The latest committed configuration, followed by the uncommitted ones, each with its log index.
    pub(crate) configurations: Vec<(Index, Configuration)>,
    pub(crate) random: Random,
    /// The replica that should become the group's first leader.
    pub(crate) preferred: Option<ReplicaNumber>,
    /// The number of the last read request that this replica forwarded to a leader.
    pub(crate) last_read_request: u64,
}

/// Returns the configuration in force, which is the last one in the list.
pub(crate) fn current_configuration(configurations: &[(Index, Configuration)]) -> &Configuration {
    &configurations
        .last()
        .expect("one configuration is always kept")
        .1
}

impl Replica {
    /// Creates a replica from its recovered or initial state. Several replicas can share one `Options` value. `seed`
    /// determines the random election timeouts, and must differ between the replicas of a group.
    ///
    /// # Panics
    /// Panics if the recovered state is inconsistent, or if the timeouts in `options` contradict each other.
    #[must_use]
    pub fn new(
        number: ReplicaNumber,
        options: impl Into<Arc<Options>>,
        recovered: RecoveredState,
        seed: u64,
    ) -> Self {
        let options = options.into();
        assert!(
            options.election_ticks_min > options.heartbeat_ticks,
            "heartbeats come too late"
        );
        let (min, max) = (options.election_ticks_min, options.election_ticks_max);
        assert!(
            min < max,
            "no election timeout is between {min:?} and {max:?}"
        );
        let log = Log::new(
            recovered.floor,
            recovered.term_runs,
            recovered.last_index,
            options.tail_entries_max,
        );
        let memory = MemoryState::new(Memory::decode(&recovered.memory), recovered.floor.index);
        let commit_index = recovered.commit_index.max(memory.committed_in(&log));
        let mut configurations = recovered.configurations;
        if configurations
            .first()
            .is_none_or(|(index, _)| *index > recovered.commit_index)
        {
            configurations.insert(0, (Index::ZERO, Configuration::default()));
        }
        let hard_state = recovered.hard_state;
        let hard_state = hard_state.with_mutant();
        let mut replica = Self {
            number,
            options,
            log,
            durability: Durability::new(recovered.last_index),
            commit_index,
            stable_index: Index::ZERO,
            configurations,
            is_sole_voter: false,
            has_only_voters: false,
            role: RoleState::Follower(Follower::new(commit_index)),
            hard_state,
            saved_hard_state: hard_state,
            hard_state_write: WriteId(0),
            copied_to_write: WriteId(0),
            held: HeldMessages::new(),
            random: Random::new(seed),
            age_ticks: 0,
            silent_start_ticks: min.number(),
            listen_left_ticks: None,
            since_leader_ticks: 0,
            election_ticks: 0,
            election_timeout_ticks: 0,
            preferred: None,
            apply_status: ApplyStatus::Running,
            wants_checkpoint: false,
            is_reluctant: false,
            begins_with_snapshot: false,
            is_in_first_snapshot_term: false,
            last_read_request: 0,
            memory,
            reported: (Role::Follower, hard_state.term, None),
        };
        replica.forget_old_configurations();
        replica.update_voter_flags();
        replica.restart_election_timer();
        if replica.memory.detects_rollbacks || replica.hard_state.standing != Standing::Intact {
            replica.memory.detects_rollbacks = true;
            replica.begin_recall();
        }
        replica.check();
        replica
    }

    /// Handles a message from another replica. This never panics on malformed input, because the message may come from
    /// a faulty peer.
    pub fn step(&mut self, from: ReplicaNumber, message: Message, effects: &mut Vec<Effect>) {
        if from == self.number {
            return;
        }
        if let Some(term) = self.term_to_learn(&message) {
            if term > self.hard_state.term && message.is_promise() {
                self.memory.note_term(from, term);
            }
            self.learn_term(term, effects);
        }
        match message {
            Message::PreVote(it) => self.on_pre_vote(from, it, effects),
            Message::PreVoteResponse(it) => self.on_pre_vote_response(from, it, effects),
            Message::RequestVote(it) => self.on_request_vote(from, it, effects),
            Message::RequestVoteResponse(it) => self.on_request_vote_response(from, it, effects),
            Message::AppendResponse(it) => self.on_append_response(from, it, effects),
            Message::Heartbeat(it) => self.on_heartbeat(from, it, effects),
            Message::HeartbeatResponse(it) => self.on_heartbeat_response(from, it, effects),
            Message::TimeoutNow(it) => self.on_timeout_now(from, it, effects),
            Message::ReadIndex(it) => self.on_read_index(from, it, effects),
            Message::ReadIndexResponse(it) => self.on_read_index_response(from, it, effects),
            Message::Recall(_) => self.on_recall(from, effects),
            Message::Recollection(it) => self.on_recollection(from, it, effects),
            Message::LeaderProgress(it) => self.on_leader_progress(from, it),
            Message::Readmission(it) => self.on_readmission(from, it, effects),
            Message::Contradiction(it) => self.on_contradiction(from, it, effects),
        }
        if self.memory.recall.is_some() {
            self.retry_recall(effects);
        }
        self.finish_input(effects);
    }

    /// Appends a proposed entry to the leader's log. The caller must write the entry's record immediately, and the next
    /// `flush` sends it to the followers.
    ///
    /// The caller must have executed the effects of all earlier inputs, because writes must reach the log in the order
    /// of their ids.
    ///
    /// # Errors
    /// Fails if this replica is not the leader, or is transferring leadership.
    ///
    /// # Panics
    /// Panics if `kind` is a no-op or a configuration, which only Raft itself appends.
    #[inline(always)]
    pub fn propose(
        &mut self,
        kind: EntryKind,
        size_bytes: u32,
    ) -> Result<ProposedEntry, ProposeError> {
        assert!(
            !matches!(kind, EntryKind::NoOp | EntryKind::Configuration),
            "{kind:?} is the core's own to append"
        );
        let leader = self.leader();
        match &self.role {
            RoleState::Leader(leader) if leader.transfer.is_none() => {
                Ok(self.append_as_leader(size_bytes))
            }
            RoleState::Leader(_) => Err(ProposeError::Transferring),
            RoleState::Follower(_) | RoleState::PreCandidate(_) | RoleState::Candidate(_) => {
                Err(ProposeError::NotLeader { leader })
            }
        }
    }

    /// Sends the pending entries to the followers, and starts to confirm waiting reads. Call this once after each batch
    /// of inputs.
    pub fn flush(&mut self, effects: &mut Vec<Effect>) {
        self.start_append_round(effects);
        self.send_appends(effects);
        self.start_read_round(effects);
        self.finish_input(effects);
    }

    /// Reports that `write` and all earlier writes are durable.
    pub fn on_written(&mut self, write: WriteId, effects: &mut Vec<Effect>) {
        self.note_written(write);
        self.release_held(effects);
        match self.role {
            RoleState::Leader(_) => self.on_progress(effects),
            RoleState::Candidate(_) => self.count_own_vote(effects),
            RoleState::Follower(_) | RoleState::PreCandidate(_) => {}
        }
        self.finish_input(effects);
    }

    /// Reports that the process of `member` has restarted. Call this before passing in the first message from the new
    /// process.
    ///
    /// A leader discards the member's match index and its pending read requests. A candidate or pre-candidate discards
    /// the member's vote.
    pub fn on_member_restart(&mut self, member: ReplicaNumber) {
        if mutant::is(Mutant::RestartUnnoticed) {
            return;
        }
        self.record_promises(member);
        self.note_promises_before_restart(member);
        match &mut self.role {
            RoleState::Leader(leader) => leader.reset_member(member),
            RoleState::PreCandidate(campaign) | RoleState::Candidate(campaign) => {
                campaign.reset_member(member);
            }
            RoleState::Follower(_) => {}
        }
    }

    /// Sets whether the local state machine is still applying entries. The next response reports this to the leader.
    pub fn set_apply_status(&mut self, apply_status: ApplyStatus) {
        self.apply_status = apply_status;
    }

    /// Sets whether this replica wants a checkpoint (a snapshot), for example to free log space. The next heartbeat
    /// response reports this to the leader. The leader's caller then decides whether to take a checkpoint.
    pub fn set_wants_checkpoint(&mut self, wants_checkpoint: bool) {
        self.wants_checkpoint = wants_checkpoint;
    }

    /// Returns whether this replica is asking its leader for a checkpoint (a snapshot).
    #[must_use]
    pub fn wants_checkpoint(&self) -> bool {
        self.wants_checkpoint
    }

    /// Reports that the entries up to `floor` may have been compacted away, so that the replica no longer tries to send
    /// them.
    ///
    /// # Panics
    /// Panics if `floor` is not committed.
    pub fn on_log_floor(&mut self, floor: Position) {
        assert!(
            floor.index <= self.commit_index,
            "{floor:?} is above commit {}",
            self.commit_index
        );
        self.record_terms_up_to(floor.index);
        self.log.raise_floor(floor);
    }

    /// Appends an entry of the leader's term to the in-memory log, but does not write it to disk. The caller writes a
    /// proposed entry itself. An entry that Raft created is written through `Effect::StoreInternal`.
    #[inline(always)]
    pub(crate) fn append_as_leader(&mut self, size_bytes: u32) -> ProposedEntry {
        debug_assert!(self.is_leader(), "only a leader appends");
        let position = self.log.append(self.hard_state.term, size_bytes);
        let write = self
            .durability
            .issue_entries(position.index, position.index);
        ProposedEntry { position, write }
    }

    /// Sends a message once the hard state is durable. Use this for messages that do not depend on any other pending
    /// write.
    pub(crate) fn send(&mut self, to: ReplicaNumber, message: Message, effects: &mut Vec<Effect>) {
        self.save_hard_state(effects);
        let write = self.hard_state_write;
        self.send_once_durable(HeldMessage { write, to, message }, effects);
    }

    /// Sends a message once all writes issued so far are durable.
    pub(crate) fn send_after_writes(
        &mut self,
        to: ReplicaNumber,
        message: Message,
        effects: &mut Vec<Effect>,
    ) {
        self.save_hard_state(effects);
        let write = self.durability.issued();
        self.send_once_durable(HeldMessage { write, to, message }, effects);
    }

    /// Sends a message now if the write that it depends on is durable, and otherwise holds it back.
    ///
    /// Just after startup, a *promise* (such as a vote or an acknowledgement) may be dropped instead, because the
    /// replica is still checking whether it has lost data.
    fn send_once_durable(&mut self, held: HeldMessage, effects: &mut Vec<Effect>) {
        if held.message.is_promise() && self.withholds_promises() {
            return;
        }
        let is_durable = self.durability.is_durable(held.write);
        let is_durable = is_durable || held.is_vote() && mutant::is(Mutant::VoteNotDurable);
        if is_durable {
            let HeldMessage { to, message, .. } = held;
            effects.push(Effect::Send { to, message });
        } else {
            self.held.push(held);
        }
    }

    /// Sends the held messages whose writes are durable.
    fn release_held(&mut self, effects: &mut Vec<Effect>) {
        while let Some(held) = self.held.pop_durable(&self.durability) {
            let HeldMessage { to, message, .. } = held;
            effects.push(Effect::Send { to, message });
        }
    }

    /// Saves a changed hard state, and reports a changed role. Called at the end of an input.
    pub(crate) fn finish_input(&mut self, effects: &mut Vec<Effect>) {
        self.save_hard_state(effects);
        self.report_role(effects);
    }

    /// Emits `Effect::RoleChanged` if the role, the term or the known leader has changed since the last report.
    pub(crate) fn report_role(&mut self, effects: &mut Vec<Effect>) {
        let now = (self.role(), self.hard_state.term, self.leader());
        if now != self.reported {
            self.reported = now;
            let (role, term, leader) = now;
            effects.push(Effect::RoleChanged { role, term, leader });
        }
    }

    /// Raises the commit index to `index`, and notifies the caller.
    pub(crate) fn advance_commit(&mut self, index: Index, effects: &mut Vec<Effect>) {
        assert!(
            index > self.commit_index,
            "commit {} -> {index} is no advance",
            self.commit_index
        );
        assert!(
            index <= self.log.last_index(),
            "commit {index} is behind the last entry"
        );
        self.commit_index = index;
        self.forget_old_configurations();
        effects.push(Effect::Commit { index });
    }
}
