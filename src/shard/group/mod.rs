//! One replica with its machine. `hosted` is the replica, `means` is what all replicas of a shard share.
//!
//! ```text
//!   command ── proposals ─ admission ──> driver ──> log, followers       leading/   state of a leader
//!   entry   ── driver (effects of raft) ──> applying ──> machine, answers
//!   query   ── queries ─ reads                                           upkeep/    periodic work
//!                                                                        streams/   checkpoints between members
//! ```

pub(crate) mod admission;
pub(crate) mod agenda;
pub(crate) mod answers;
pub(crate) mod applying;
pub(crate) mod driver;
pub(crate) mod events;
pub(crate) mod invariants;
pub(crate) mod leader;
pub(crate) mod members;
pub(crate) mod proposals;
pub(crate) mod queries;
pub(crate) mod reads;
pub(crate) mod sessions;
pub(crate) mod timers;

use crate::limits::TRANSFER_SILENCE_TICKS;
use crate::shard::checkpoint::{Checkpoints, Incoming};
use crate::shard::context::Means;
use crate::shard::divergence::Told;
use crate::shard::group::events::listeners::Listeners;
use crate::shard::health::{News, Overruns, SlowMachine};
use crate::shard::leader_balance::Stay;
use crate::shard::links::seams::Seams;
use crate::shard::membership::{Identity, Kin};
use crate::shard::quiescence::Rest;
use crate::shard::repair::Skips;
use crate::shard::requests::requester::Requester;
use crate::shard::requests::sequencing::Sequencing;
use crate::shard::schedule::cold::Loading;
use crate::shard::schedule::log_clock::Observed;
use crate::shard::upkeep;
use crate::storage::{Lent, StorageError, record};
use agenda::OnAgenda;
use leader::Reign;
use margay_machine::{CommandView, Host, StopReason, Stopped};
use margay_raft::{Configuration, MemberProgress, Replica};
#[cfg(feature = "mutants")]
use margay_types::mutant::{self, Mutant};
use margay_types::{
    GroupId, Index, LogTime, NodeId, ProcessLife, ReplicaNumber, Rules, SequenceNumber, SessionId,
};
use margay_wire::client::ResponseHead;
use margay_wire::peer::Envelope;
use margay_wire::refusal::Refusal;
use members::Members;
use reads::Reads;
use std::collections::BTreeMap;

/// A replica and its machine.
///
/// The order of the fields is the memory layout. The fields that every heartbeat needs come first, next to each other.
#[repr(C, align(64))]
pub(crate) struct Hosted {
    group: GroupId,
    pub(crate) on_agenda: OnAgenda,
    pub(crate) loading: Loading,
    /// Did anything change that may make the session upkeep due earlier?
    pub(crate) has_house_changed: bool,
    /// The last tick that the core has counted.
    pub(crate) counted_tick: u64,
    /// The tick at which the shard next advances the core's time.
    pub(crate) alarm_tick: u64,
    /// The nodes of the members, from the configuration in force.
    pub(crate) members: Members,
    pub(crate) kin: Kin,
    pub(crate) replica: Replica,
    pub(crate) reads: Reads,
    pub(crate) checkpoints: Checkpoints,
    /// The last entry whose record was appended to the log.
    pub(crate) stored_last: Index,
    /// The highest log time of all entries in this log.
    pub(crate) log_time_max: LogTime,
    /// Bytes of records appended to the log since the last checkpoint.
    pub(crate) bytes_since_checkpoint: u64,
    /// When the session upkeep is due, in observed time.
    pub(crate) upkeep_ns: u64,
    /// Why the machine stopped, if it did.
    pub(crate) stopped: Option<Box<Stopped>>,
    pub(crate) host: Host,
    pub(crate) reign: Option<Reign>,
    /// The members according to the applied entries, with the index of that configuration. A checkpoint taken now
    /// contains them.
    pub(crate) applied_configuration: (Index, Configuration),
    /// How long this replica has led while it is not the group's home.
    pub(crate) stay: Stay,
    /// The last known process life of each node with a member. A different one means that the node's process was
    /// restarted.
    pub(crate) peer_lives: BTreeMap<NodeId, ProcessLife>,
    pub(crate) identity: Identity,
    /// Committed entries read from disk, and the offset of the first one that is not applied.
    pub(crate) loaded: Option<(Vec<u8>, usize)>,
    /// How much of this replica's effect chain has been reported to the leader.
    pub(crate) told: Told,
    /// Did the machine stop because most replicas have a different effect chain?
    pub(crate) is_outvoted: bool,
    /// Entries that took too long to apply.
    pub(crate) slow: Option<SlowMachine>,
    pub(crate) overruns: Overruns,
    pub(crate) rest: Rest,
    /// A sender that no configuration here has, and its node: a member that was added later than the last entry here.
    stranger: Option<(ReplicaNumber, NodeId)>,
    /// The state that this replica receives, if its log lacks what the others have released.
    pub(crate) incoming: Option<Box<Incoming>>,
    /// No state is received before this time, because the last one found no room.
    pub(crate) refill_after_ns: u64,
    /// Was the last state that the leader offered from before the entry that stopped the machine?
    pub(crate) needs_newer_state: bool,
    /// The sessions that get their events from here.
    pub(crate) listeners: Listeners,
    /// The search for the skip of a callback that has failed.
    pub(crate) skips: Skips,
}

impl Hosted {
    /// Creates a replica from what recovery or a birth produced.
    pub(crate) fn new(
        identity: Identity,
        replica: Replica,
        host: Host,
        applied_configuration: (Index, Configuration),
        log_time_max: LogTime,
    ) -> Self {
        let stored_last = replica.last_index();
        let members = Members::of(replica.configuration());
        let log_time_max = log_time_max.max(host.log_time());
        let checkpoints = Checkpoints::of_birth(host.rules() > Rules::FIRST);
        Self {
            group: identity.group,
            kin: Kin::new(identity.description.stamp),
            identity,
            replica,
            host,
            stopped: None,
            reign: None,
            reads: Reads::default(),
            checkpoints,
            loading: Loading::No,
            has_house_changed: true,
            stored_last,
            log_time_max,
            applied_configuration,
            bytes_since_checkpoint: 0,
            peer_lives: BTreeMap::new(),
            members,
            stay: Stay::default(),
            counted_tick: 0,
            alarm_tick: u64::MAX,
            upkeep_ns: upkeep::NEVER,
            on_agenda: OnAgenda::default(),
            loaded: None,
            told: Told::default(),
            is_outvoted: false,
            slow: None,
            overruns: Overruns::default(),
            rest: Rest::default(),
            stranger: None,
            incoming: None,
            refill_after_ns: 0,
            needs_newer_state: false,
            listeners: Listeners::default(),
            skips: Skips::default(),
        }
    }

    /// Another replica takes the place of this one, or its group is deleted.
    pub(crate) fn end<S: Seams>(mut self, means: &mut Means<S>) {
        self.leave(means);
        let bytes = self.state_bytes();
        means.drop_apart(self.host, bytes);
    }

    /// Takes part in nothing any more. Everybody who waits here is told.
    pub(crate) fn leave<S: Seams>(&mut self, means: &mut Means<S>) {
        let (head, group) = (self.head(), self.group());
        self.end_streams(means, |_, _| true);
        self.refuse_waits(means);
        if let Some(mut ended) = self.reign.take() {
            let (leader, term) = (None, self.replica.term());
            for requester in ended.waiters.take_all() {
                means.refuse(requester, head, &Refusal::LeadershipLost { leader, term });
            }
        }
        self.reads.end(head, means);
        if let Some(writing) = &self.checkpoints.writing {
            writing.flow.is_given_up.set(true);
        }
        means.attachments.on_replica_ended(group);
        means.agenda.forget(group);
        means.upkeep.forget(group, self.upkeep_ns);
        means.loads.forget(group);
        means.unread.retain(|unread| *unread != group);
    }

    /// How much the state has, or may have by now.
    pub(crate) fn state_bytes(&self) -> u64 {
        self.checkpoints.newest_bytes + self.bytes_since_checkpoint
    }

    /// The id of the group.
    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    /// The number of forced recoveries of the group. Together with the group's id it identifies the incarnation.
    pub(crate) fn recovery_number(&self) -> u32 {
        self.identity.created.recovery_number
    }

    /// The envelope of a message from this replica to another member.
    pub(crate) fn envelope(&self, to: ReplicaNumber) -> Envelope {
        Envelope {
            group: self.group(),
            from: self.replica.number(),
            to,
        }
    }

    /// What operators should know if others do not count on this replica.
    pub(crate) fn news_of_standing(&self) -> Option<News> {
        let by = self.replica.evidence().and_then(|it| self.node_of(it.by));
        News::of_standing(self.group(), &self.replica, by)
    }

    /// The node of a member, according to the configurations that this replica knows. A replica that is set aside knows
    /// nobody.
    pub(crate) fn node_of(&self, number: ReplicaNumber) -> Option<NodeId> {
        if self.kin.is_aside() {
            return None;
        }
        let node = self.members.node_of(number);
        debug_assert_eq!(node, self.replica.configuration().node_of(number));
        let stranger = || self.stranger.filter(|(known, _)| *known == number);
        node.or_else(|| stranger().map(|(_, node)| node))
    }

    /// The node of the leader, if it is known.
    pub(crate) fn leader_node(&self) -> Option<NodeId> {
        self.replica
            .leader()
            .and_then(|leader| self.node_of(leader))
    }

    /// Is this message addressed to this replica, does it mean the same group, and does it come from the node of the
    /// sending member? A replica that is behind may not know the sender yet. It remembers the node for its answer.
    pub(crate) fn accepts(&mut self, envelope: &Envelope, node: NodeId) -> bool {
        if envelope.to != self.replica.number() || !self.kin.is_same(node) {
            return false;
        }
        let known = self.members.node_of(envelope.from);
        if known.is_none() {
            self.stranger = Some((envelope.from, node));
        }
        known.is_none_or(|known| known == node)
    }

    /// Breaks the rule on purpose: takes what a node says for the word of its first member.
    #[cfg(feature = "mutants")]
    pub(crate) fn counted_as(&self, from: ReplicaNumber) -> ReplicaNumber {
        let configuration = self.replica.configuration();
        let mut members = configuration.members();
        let node = configuration.node_of(from);
        let first = members.find(|member| Some(member.node) == node);
        match first.filter(|_| mutant::is(Mutant::CountedByNode)) {
            Some(first) => first.number,
            None => from,
        }
    }

    /// Committed entries cannot be read from disk. The machine stops, and `status` names the group. If the read was
    /// only given up because the node is shutting down, nothing happens.
    pub(crate) fn on_unreadable<S: Seams>(&mut self, means: &mut Means<S>, error: &StorageError) {
        if error.is_given_up() {
            return;
        }
        let stopped = Stopped {
            index: self.host.applied_index().next(),
            operation: None,
            reason: StopReason::Unreadable,
            message: error.to_string(),
        };
        self.loading = Loading::No;
        self.on_stopped(means, stopped);
        self.touch(means);
    }

    /// The head of a response from this group.
    pub(crate) fn head(&self) -> ResponseHead {
        ResponseHead {
            term: self.replica.term(),
            index: self.host.applied_index(),
            events: 0,
        }
    }

    /// The refusal for requests that only a leader can serve.
    pub(crate) fn not_leader(&self) -> Refusal {
        Refusal::NotLeader {
            leader: self.leader_node(),
            term: self.replica.term(),
        }
    }

    /// Starts or ends the reign to match the role. It must start before the first effect of the term is executed,
    /// because the reign stamps entries. It ends as soon as this replica no longer leads.
    pub(crate) fn follow_role<S: Seams>(&mut self, means: &mut Means<S>) {
        let led = self.replica.is_leader().then(|| self.replica.term());
        if self.reign.as_ref().map(|reign| reign.term) == led {
            return;
        }
        self.end_streams(means, |_, _| true);
        self.refuse_waits(means);
        if let Some(mut ended) = self.reign.take() {
            let refusal = Refusal::LeadershipLost {
                leader: self.leader_node(),
                term: self.replica.term(),
            };
            for requester in ended.waiters.take_all() {
                means.refuse(requester, self.head(), &refusal);
            }
        }
        if let Some(term) = led {
            self.stay.begin(means.alarms.tick(), means.homing_ticks);
            let sequencing = self.sequencing_of_tail(means);
            self.reign = Some(Reign::new(
                term,
                self.log_time_max,
                means.observed,
                sequencing,
                self.replica.commit_index(),
            ));
        }
    }

    /// Counts the commands in the unapplied part of the log.
    fn sequencing_of_tail<S: Seams>(&self, means: &Means<S>) -> Sequencing {
        let (applied, last) = (self.host.applied_index(), self.stored_last);
        #[cfg(feature = "mutants")]
        let applied = if mutant::is(Mutant::NextFromTableAlone) {
            last
        } else {
            applied
        };
        if applied >= last {
            return Sequencing::from_tail(std::iter::empty());
        }
        let Lent::Memory(lent) = means
            .log
            .entries(self.group(), applied.next(), last, usize::MAX)
        else {
            return Sequencing::waiting(last);
        };
        if lent.last < last {
            return Sequencing::waiting(last);
        }
        let mut commands: Vec<(SessionId, SequenceNumber)> = Vec::new();
        for piece in lent.pieces() {
            for entry in record::lent_records(piece) {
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

    /// The log time for the entries of this turn.
    ///
    /// # Panics
    /// If this replica does not lead.
    pub(crate) fn stamp(&mut self, observed: Observed) -> LogTime {
        let reign = self.reign.as_ref().expect("only a leader stamps entries");
        let stamped = reign.clock.now(observed);
        assert!(
            stamped >= self.log_time_max,
            "log time goes back from {} to {stamped}",
            self.log_time_max
        );
        self.log_time_max = stamped;
        stamped
    }

    /// May this leader answer that something does *not* exist, such as a session or an output? Only after it has
    /// applied an entry of its own term. Until then, an unapplied entry of an earlier term may still create it.
    pub(crate) fn has_applied_own_term(&self) -> bool {
        self.reign
            .as_ref()
            .is_some_and(|reign| self.host.term() == reign.term)
    }

    /// Transfers leadership to a replica whose machine still applies, if this one has stopped: otherwise the group
    /// could make no progress. If there is no such replica, this one keeps leading.
    pub(crate) fn hand_over_if_stopped<S: Seams>(&mut self, means: &mut Means<S>) {
        if self.stopped.is_some() {
            self.hand_over(means, |member| member.applies);
        }
    }

    /// Does the group need periodic upkeep?
    pub(crate) fn wants_a_look(&self) -> bool {
        let leads = self.reign.is_some();
        !self.reads.is_empty()
            || self.is_writing_checkpoint()
            || self.holds_covered_entries()
            || self.replica.wants_checkpoint()
            || self.owes_chain()
            || self.has_divergence()
            || self.replays_without_versions()
            || self.incoming.is_some()
            || self.listeners.waiting_count() > 0
            || !self.listeners.behind.is_empty()
            || self.awaits_skip()
            || self.streamed_from().is_some()
            || (leads
                && (self.stopped.is_some() || self.wants_checkpoint(false) || self.is_replacing()))
    }

    /// Does the periodic upkeep, which no event triggers. `holds_room` means that entries of this group prevent the log
    /// from freeing a segment.
    pub(crate) fn look_after<S: Seams>(&mut self, means: &mut Means<S>, holds_room: bool) {
        self.catch_up(means);
        self.reads.expire(self.head(), means);
        self.ask_for_maps(means);
        self.send_events_behind(means);
        self.end_late_waits(means);
        self.look_after_skips(means);
        self.hand_over_if_stopped(means);
        self.look_after_streams(means);
        self.look_after_incoming(means);
        self.release_entries(means);
        self.go_on_with_checkpoint(means);
        let holds_room = holds_room && !self.delay_checkpoint(means);
        if holds_room {
            self.checkpoint_by_itself(means);
        }
        let reign = self.reign.as_mut();
        let is_asked = reign.is_some_and(|reign| std::mem::take(&mut reign.asked_for_checkpoint));
        if self.wants_checkpoint(holds_room || is_asked) {
            self.propose_checkpoint(means);
        }
        self.ask_for_checkpoint(holds_room || self.replays_without_versions());
        self.raise_versions(means);
        self.go_on_replacing(means);
        self.tell_chain(means);
        self.settle_divergence(means);
    }

    /// If this replica leads, transfers leadership to another voter. Candidates are voters that answered recently and
    /// satisfy `is_fit`; the one with the longest matching log is chosen.
    pub(crate) fn hand_over<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        is_fit: impl Fn(&MemberProgress) -> bool,
    ) {
        self.catch_up(means);
        if self.replica.is_transferring() {
            return;
        }
        let configuration = self.replica.configuration();
        let best = self
            .replica
            .progress()
            .filter(|member| configuration.is_voter(member.number))
            .filter(|member| member.number != self.replica.number() && !member.is_fenced)
            .filter(|member| member.silent.number() < TRANSFER_SILENCE_TICKS && is_fit(member))
            .max_by_key(|member| member.match_index);
        let Some(to) = best.map(|member| member.number) else {
            return;
        };
        // The result does not matter: it fails only if a transfer is already under way or leadership is lost.
        let _ = self.ask_core(means, |core, effects| core.transfer(to, effects));
    }

    /// Refuses a request that this replica cannot answer yet.
    pub(crate) fn refuse_not_ready<S: Seams>(&self, means: &mut Means<S>, to: Requester) {
        let refusal = Refusal::NotReady {
            retry_after_ms: crate::limits::NOT_READY_RETRY_MS,
        };
        means.refuse(to, self.head(), &refusal);
    }

    /// Group 0 knows no such group. From now on the replica only keeps what it has.
    pub(crate) fn set_aside<S: Seams>(&mut self, means: &mut Means<S>) {
        self.leave(means);
        self.drop_incoming(means);
        self.on_agenda = OnAgenda::default();
        self.loading = Loading::No;
        self.checkpoints.writing = None;
        self.upkeep_ns = upkeep::NEVER;
        self.kin.set_aside();
    }
}
