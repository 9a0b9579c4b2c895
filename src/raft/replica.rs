//! A replica: its state, and the inputs that change it.
//!
//! The parts of the protocol are `impl Replica` blocks in the files of `leadership` and `agreement`. This file calls
//! their methods, but imports nothing from them. It has the data, the entry points and two rules that hold everywhere:
//!
//! * **Terms**: [`Replica::step`] and `on_append` call `learn_term` before they handle a message, so a greater term is
//!   always adopted first (thesis 3.3). The exceptions are requests that must not disturb a leader (9.6, 4.2.3).
//! * **Promises**: a new hard state is written before any message that depends on it. A message that promises something
//!   waits in `held` until the write that makes it true is durable (thesis 3.8).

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

/// The state that recovery found, or that of a new replica.
#[derive(Clone, Debug, Default)]
pub struct RecoveredState {
    /// The durable term and vote.
    pub hard_state: HardState,
    /// The position before the first entry held; `ZERO` for a whole log.
    pub floor: Position,
    /// Terms of the entries above the floor, ascending.
    pub term_runs: Vec<TermRun>,
    /// The last entry, or the floor.
    pub last_index: Index,
    /// The last entry that is committed according to this disk; at least the checkpoint. The commit index of an earlier
    /// process may have been ahead of its disk, which can still contain older entries that conflict with committed
    /// ones.
    pub commit_index: Index,
    /// The newest configuration at or below the commit index (its index may be the floor's or `ZERO`), then each
    /// above it, ascending. None: not told yet.
    pub configurations: Vec<(Index, Configuration)>,
    /// The bytes of the newest `SaveMemory`; empty if there was none.
    pub memory: Vec<u8>,
}

/// Does this replica's machine still apply?
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyStatus {
    /// It does.
    Running,
    /// It stopped at an entry that it cannot apply.
    Stopped,
}

/// The position of a proposal, and the write that makes it durable here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProposedEntry {
    /// Its place in the log.
    pub position: Position,
    /// The write of its record.
    pub write: WriteId,
}

/// Why a proposal was not appended. It has no effect and will have none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// Ask the leader.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<ReplicaNumber>,
    },
    /// Leadership is being handed over; ask again soon.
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

/// What every question to a leader answers when asked elsewhere.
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

/// The member of a group on one node.
///
/// The order of the fields is the order in memory. The fields for heartbeats and ticks come first: with thousands of
/// groups, each access to one usually misses the cache.
#[derive(Clone, Debug)]
#[repr(C)]
pub struct Replica {
    pub(crate) number: ReplicaNumber,
    pub(crate) applies: ApplyStatus,
    /// What the host says of its log: told to the leader with every answer to a heartbeat.
    pub(crate) wants_checkpoint: bool,
    /// Is it the only voter of the only configuration? Kept, because every tick asks.
    pub(crate) alone: bool,
    /// Is there only one configuration, with this replica and all others as voters? Stored because a leader needs it
    /// for every answer.
    pub(crate) all_vote: bool,
    /// The host would rather have another voter lead.
    pub(crate) is_reluctant: bool,
    /// See [`Replica::begin_with_state`].
    pub(crate) begins_with_state: bool,
    /// Ticks since this replica started, saturating.
    pub(crate) age_ticks: u32,
    /// The length of the silent start: the election timeout at the start, which outlasts all earlier promises.
    pub(crate) silent_start_ticks: u32,
    /// Ticks since a leader was last heard, or since the start. Votes are refused until the shortest election timeout
    /// has passed.
    pub(crate) since_leader_ticks: u32,
    pub(crate) election_ticks: u32,
    pub(crate) election_timeout_ticks: u32,
    pub(crate) hard_state: HardState,
    /// The hard state as last given to the log, and by which write.
    pub(crate) saved: HardState,
    pub(crate) saved_by: WriteId,
    /// The write that has the newest [`HardState::copied_to`].
    pub(crate) copied_to_saved_by: WriteId,
    pub(crate) commit_index: Index,
    pub(crate) stable_index: Index,
    reported: (Role, Term, Option<ReplicaNumber>),
    pub(crate) options: Arc<Options>,
    pub(crate) role: RoleState,
    pub(crate) durability: Durability,
    pub(crate) held: HeldMessages,
    pub(crate) log: Log,
    pub(crate) memory: MemoryState,
    pub(crate) configurations: Vec<(Index, Configuration)>,
    pub(crate) random: Random,
    /// The replica that should lead first.
    pub(crate) preferred: Option<ReplicaNumber>,
    pub(crate) last_read_request: u64,
}

/// The configuration in force among those kept.
pub(crate) fn in_force(configurations: &[(Index, Configuration)]) -> &Configuration {
    &configurations
        .last()
        .expect("one configuration is always kept")
        .1
}

impl Replica {
    /// A replica with the state that recovery found. Replicas can share their options. The seed must differ between the
    /// replicas of a group.
    ///
    /// # Panics
    /// If the recovered state contradicts itself.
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
            alone: false,
            all_vote: false,
            role: RoleState::Follower(Follower::new(commit_index)),
            hard_state,
            saved: hard_state,
            saved_by: WriteId(0),
            copied_to_saved_by: WriteId(0),
            held: HeldMessages::new(),
            random: Random::new(seed),
            age_ticks: 0,
            silent_start_ticks: min.number(),
            since_leader_ticks: 0,
            election_ticks: 0,
            election_timeout_ticks: 0,
            preferred: None,
            applies: ApplyStatus::Running,
            wants_checkpoint: false,
            is_reluctant: false,
            begins_with_state: false,
            last_read_request: 0,
            memory,
            reported: (Role::Follower, hard_state.term, None),
        };
        replica.forget_old_configurations();
        replica.update_voter_flags();
        replica.restart_election_timer();
        if replica.memory.healing_enabled || replica.hard_state.standing != Standing::Intact {
            replica.memory.healing_enabled = true;
            replica.begin_recall();
        }
        replica.check();
        replica
    }

    /// A message arrived. Whatever it says, it does not panic: it may come from a damaged peer.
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

    /// Appends a proposal to the log. The host writes its record at once, and `flush` sends it. The host must have
    /// executed the effects of earlier inputs, because writes go into the log in the order of their ids.
    ///
    /// # Errors
    /// If this replica does not lead, or accepts no proposals now.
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

    /// Once per turn, after its inputs: sends what they made possible.
    pub fn flush(&mut self, effects: &mut Vec<Effect>) {
        self.start_append_round(effects);
        self.send_appends(effects);
        self.start_read_round(effects);
        self.finish_input(effects);
    }

    /// This write and all before it are durable.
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

    /// The process of a member was restarted. Everything that its old process had proven must be proven again, and its
    /// old requests need no answers. Call this before the first message from the new process.
    pub fn on_member_restart(&mut self, member: ReplicaNumber) {
        if mutant::is(Mutant::EarlierLifeUnnoticed) {
            return;
        }
        self.record_promises(member);
        self.note_promises_before_restart(member);
        match &mut self.role {
            RoleState::Leader(leader) => leader.forget(member),
            RoleState::PreCandidate(campaign) | RoleState::Candidate(campaign) => {
                campaign.forget(member);
            }
            RoleState::Follower(_) => {}
        }
    }

    /// Tells the leader, with the next answer, whether this machine applies.
    pub fn set_applies(&mut self, applies: ApplyStatus) {
        self.applies = applies;
    }

    /// Tells the leader, with the next answer to a heartbeat, whether this group keeps the log here from freeing space.
    /// The leader's host decides what to do about it.
    pub fn set_wants_checkpoint(&mut self, wants_checkpoint: bool) {
        self.wants_checkpoint = wants_checkpoint;
    }

    /// Does this replica ask its leader for a checkpoint?
    #[must_use]
    pub fn wants_checkpoint(&self) -> bool {
        self.wants_checkpoint
    }

    /// The entries up to `floor` may have been deleted from the log.
    ///
    /// # Panics
    /// If `floor` is not committed.
    pub fn on_log_floor(&mut self, floor: Position) {
        assert!(
            floor.index <= self.commit_index,
            "{floor:?} is above commit {}",
            self.commit_index
        );
        self.keep_terms_up_to(floor.index);
        self.log.raise_floor(floor);
    }

    /// Appends an entry of this leader's term; its record is written by the host or by `StoreOwn`.
    #[inline(always)]
    pub(crate) fn append_as_leader(&mut self, size_bytes: u32) -> ProposedEntry {
        debug_assert!(self.is_leader(), "only a leader appends");
        let position = self.log.append(self.hard_state.term, size_bytes);
        let write = self
            .durability
            .issue_entries(position.index, position.index);
        ProposedEntry { position, write }
    }

    /// Sends when the hard state is durable; a promise of nothing else.
    pub(crate) fn send(&mut self, to: ReplicaNumber, message: Message, effects: &mut Vec<Effect>) {
        self.save_hard_state(effects);
        let write = self.saved_by;
        self.send_once_durable(HeldMessage { write, to, message }, effects);
    }

    /// Sends when everything written so far is durable.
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

    /// At the end of every input: nothing changed without being written and told.
    pub(crate) fn finish_input(&mut self, effects: &mut Vec<Effect>) {
        self.save_hard_state(effects);
        self.report_role(effects);
    }

    /// Tells the host when role, term or leader changed.
    pub(crate) fn report_role(&mut self, effects: &mut Vec<Effect>) {
        let now = (self.role(), self.hard_state.term, self.leader());
        if now != self.reported {
            self.reported = now;
            let (role, term, leader) = now;
            effects.push(Effect::RoleChanged { role, term, leader });
        }
    }

    /// The commit index moves on.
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
