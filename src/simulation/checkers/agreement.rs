//! Checks Raft's safety properties on the simulated replicas: logs match, committed entries are never replaced, and
//! state machines agree.
//!
//! The checker looks at a node's replicas after each round of the node's work, and compares them with everything that
//! it has seen of their groups before:
//!
//! * An index and a term identify an entry. All logs that contain the entry have the same bytes for it.
//! * Each index has one committed entry, which is the same on every replica and after every restart.
//! * At the same index, all machines have the same *effect chain*, which is a running hash of a machine's outputs,
//!   events and timer changes.
//! * A leader advances its commit index only to an entry of its own term, or to an entry that every member has (section
//!   3.6.2 of the Raft thesis).
//!
//! Some runs contain a machine with a deliberate bug, called a *mistake* (see `faults::faulty_machine`). Depending on
//! the mistake, that machine is allowed to stop or to compute other outputs. The *differing machine* is the one with
//! `Mistake::Differs`, which computes other outputs.

use crate::checkers::kept_entries::KeptStates;
use crate::faults::faulty_machine::{Mistake, MistakePlan, PLANNED_PANIC};
use crate::network::NetworkSlot;
use crate::node::environment::VirtualEnvironment;
use margay_engine::shard::{ReplicaView, Shard};
use margay_engine::storage::record;
use margay_machine::{Host, StopReason, Stopped};
use margay_raft::{Configuration, EntryKind, Member};
use margay_types::{GroupId, Index, LogTime, NodeId, ReplicaNumber, Rules, SessionId, Term};
use std::collections::{BTreeMap, BTreeSet};

/// The check fails if more requests than this wait at one replica for their entries to be applied.
const WAITERS_MAX: usize = 2 * 16_384;

/// The contents of a log entry that the checker has seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownEntry {
    /// The kind of the entry's payload.
    pub kind: EntryKind,
    /// The log time (the group's replicated clock) that the leader gave the entry.
    pub log_time: LogTime,
    /// The entry's bytes, without the header of its log record.
    pub payload: Vec<u8>,
}

/// Everything that the checker has seen so far of the logs and machines of one group.
#[derive(Debug, Default)]
pub struct ObservedGroup {
    /// All entries that were seen in any replica's log, whether committed or not.
    pub entries: BTreeMap<(Index, Term), KnownEntry>,
    /// The term of each committed entry.
    pub committed: BTreeMap<Index, Term>,
    /// For each proposed session expiry, how long the leader had not heard from the session, in nanoseconds. The key is
    /// the index and term of the `Expire` entry, and the session.
    pub silences: BTreeMap<(Index, Term, SessionId), u64>,
    /// When each `Expire` entry was first seen, in nanoseconds. The value is the virtual time plus the sum of all jumps
    /// that the nodes' clocks had made by then.
    pub proposed_ns: BTreeMap<(Index, Term), u64>,
    /// The cluster version (`Rules`) with which the group began. It is the highest version seen on a machine that had
    /// not applied any entry yet.
    pub first_rules: Option<Rules>,
    /// Digests of the machine's state, if the machine keeps log entries as part of its state.
    pub(crate) kept: KeptStates,
    /// The effect chain that was first seen at each applied index. The differing machine is left out.
    chains: BTreeMap<Index, [u8; 16]>,
    /// The effect chain of the differing machine at each applied index.
    differing_chains: BTreeMap<Index, [u8; 16]>,
    /// Whether the differing machine has sent its state to another replica before other voters had confirmed that
    /// state. The effect chains of other replicas may then be wrong too, and are no longer compared.
    is_mistake_copied: bool,
    /// The node of each replica that was a member of a committed configuration.
    replica_nodes: BTreeMap<ReplicaNumber, NodeId>,
}

impl ObservedGroup {
    fn note_first_rules(&mut self, view: &ReplicaView<'_>) {
        if view.host.applied_index() == Index::ZERO {
            self.first_rules = self.first_rules.max(Some(view.host.rules()));
        }
    }

    /// Records the terms of the entries that a replica has committed after the index `before`. Fails if a different
    /// term was committed at one of those indexes earlier.
    fn note_committed(&mut self, view: &ReplicaView<'_>, before: Index) -> Result<(), String> {
        let mut index = before.max(view.replica.log_floor().index).next();
        while index <= view.replica.commit_index() {
            if let Some(term) = view.replica.term_at(index) {
                let known = *self.committed.entry(index).or_insert(term);
                if known != term {
                    return Err(format!(
                        "index {index} is committed with term {term}; term {known} was committed there before"
                    ));
                }
            }
            index = index.next();
        }
        Ok(())
    }

    /// Records the effect chain of a machine. Fails if a different chain was recorded at the same applied index.
    fn note_chain(&mut self, host: &Host) -> Result<(), String> {
        let (applied, chain) = (host.applied_index(), host.chain());
        match *self.chains.entry(applied).or_insert(chain) == chain {
            true => Ok(()),
            false => Err(format!(
                "the effect chain at index {applied} differs from another replica's"
            )),
        }
    }

    /// Checks that a committed configuration does not reuse a replica number for a different node.
    ///
    /// Configurations after a forced recovery are exempt. Such a recovery continues a group that has lost its quorum,
    /// and cannot know all numbers that were used.
    fn note_members(&mut self, configuration: &Configuration) -> Result<(), String> {
        let members = configuration
            .members()
            .filter(|_| configuration.history.is_first());
        for Member { number, node } in members {
            let first = *self.replica_nodes.entry(number).or_insert(node);
            if first != node {
                return Err(format!(
                    "replica {number} is on node {node}, and was on node {first}"
                ));
            }
        }
        Ok(())
    }

    /// Returns whether the effect chain of the differing machine disagrees with that of the other replicas. They are
    /// compared at the highest index for which both chains are known. Returns `false` if the differing machine's state
    /// may have been copied to other replicas.
    pub(crate) fn has_diverged(&self) -> bool {
        let mut newest_first = self.differing_chains.iter().rev();
        let differs = newest_first.find_map(|(at, chain)| Some(self.chains.get(at)? != chain));
        differs == Some(true) && !self.is_mistake_copied
    }

    /// Returns the highest index that any replica was seen to commit.
    #[must_use]
    pub fn commit_index(&self) -> Index {
        self.committed
            .last_key_value()
            .map_or(Index::ZERO, |(index, _)| *index)
    }

    /// Returns the number of committed entries of the given kind.
    #[must_use]
    pub fn count_committed(&self, kind: EntryKind) -> u64 {
        let entries = self
            .committed
            .iter()
            .map(|key| self.entries.get(&(*key.0, *key.1)));
        entries.flatten().filter(|it| it.kind == kind).count() as u64
    }
}

/// A leader's proposal to expire a session.
#[derive(Clone, Copy, Debug)]
pub struct SessionExpiry {
    /// The group of the session.
    pub group: GroupId,
    /// The session that is to expire.
    pub session: SessionId,
    /// The index and term of the entry that proposes the expiry.
    pub entry: (Index, Term),
}

/// The progress of a replica at its last check. The next check compares against it, for example to detect a commit
/// index that decreases while the process runs.
#[derive(Clone, Copy, Debug, Default)]
struct ReplicaProgress {
    /// The replica's number. It changes when a new replica of the group replaces the old one on the node.
    replica: ReplicaNumber,
    commit: Index,
    /// The term and the index of the last entry in the log.
    last: (Term, Index),
    applied: Index,
    /// The term in which the replica is the leader, or `None` if it is not the leader.
    leader_term: Option<Term>,
    /// The applied index at which `KeptStates::compare` last compared the machine's state. `None` if it could not, for
    /// example because the machine keeps no log entries as part of its state.
    compared: Option<Index>,
}

/// Checks the logs and state machines of all groups on all nodes against each other.
#[derive(Debug, Default)]
pub struct AgreementChecker {
    /// The entries and effect chains (hashes of what the machines did) that were seen of each group.
    pub groups: BTreeMap<GroupId, ObservedGroup>,
    /// The deliberate bugs and the state size of each group that runs a `FaultyMachine`.
    pub mistake_plans: BTreeMap<GroupId, MistakePlan>,
    /// The newly seen proposals to expire a session. The caller empties this list.
    ///
    /// The list may contain false proposals. An `Expire` entry can also set a session's owner or revoke a session, but
    /// its payload is always read here as a list of session ids.
    pub expiries: Vec<SessionExpiry>,
    /// The replicas that have, at some time, dropped their machine's state for lack of memory.
    pub unloaded: BTreeSet<(NetworkSlot, GroupId)>,
    /// How many times a machine that had already applied entries was rebuilt from its checkpoint. A node does this to
    /// defragment its memory.
    pub repacks: u64,
    /// The progress of each replica at its last check.
    seen: BTreeMap<(NetworkSlot, GroupId), ReplicaProgress>,
    /// The nodes on whose disks a bit has flipped.
    flipped: BTreeSet<NetworkSlot>,
}

impl ReplicaProgress {
    fn of(replica: ReplicaNumber) -> Self {
        Self {
            replica,
            ..Self::default()
        }
    }
}

impl AgreementChecker {
    /// Forgets the progress of a node's replicas, because its process has ended. The next process may start with lower
    /// indexes.
    pub fn on_crash(&mut self, slot: NetworkSlot) {
        self.seen.retain(|(node, _), _| *node != slot);
    }

    /// Records that a bit has flipped on the node's disk, so that its replicas may have unreadable entries.
    pub(crate) fn on_flip(&mut self, slot: NetworkSlot) {
        self.flipped.insert(slot);
    }

    /// Returns whether a deliberate bug may stop a machine in this run. The entries that a stopped machine has not
    /// applied stay in the log.
    #[must_use]
    pub fn may_machine_stop(&self) -> bool {
        self.mistake_plans
            .values()
            .any(MistakePlan::stops_somewhere)
    }

    /// Returns whether a full log may stay full in this run. That is possible if a machine may stop, or if a group has
    /// a large state. A large state needs free space for a second copy before its old copy can be reclaimed.
    #[must_use]
    pub fn may_stay_full(&self) -> bool {
        let mut mistake_plans = self.mistake_plans.values();
        self.may_machine_stop() || mistake_plans.any(|mistake_plan| mistake_plan.padding_kib > 0)
    }

    /// Checks all replicas of one shard of the node at `slot`.
    ///
    /// # Errors
    /// Returns a description of the first violation.
    pub fn check_shard(
        &mut self,
        slot: NetworkSlot,
        shard: &Shard<VirtualEnvironment>,
    ) -> Result<(), String> {
        let mut views = shard.replicas();
        views.try_for_each(|view| self.check_replica(slot, shard, &view))
    }

    /// Checks one replica. Fails if its machine has stopped without a known cause, if too many requests are waiting, or
    /// if its log or state disagrees with what was seen before.
    pub(crate) fn check_replica(
        &mut self,
        slot: NetworkSlot,
        shard: &Shard<VirtualEnvironment>,
        view: &ReplicaView<'_>,
    ) -> Result<(), String> {
        let group = view.group;
        let mistake_plan = self.mistake_plans.get(&group);
        let may_stop = mistake_plan.is_some_and(|mistake_plan| mistake_plan.may_stop(slot));
        // If the group has a differing machine and too few of the others are reachable, it cannot decide which state is
        // right. Any of its machines may then stop.
        let differs =
            mistake_plan.is_some_and(|mistake_plan| mistake_plan.mistake == Some(Mistake::Differs));
        let is_divergence_stop = |it: &&Stopped| differs && it.reason == StopReason::Diverged;
        // A machine may panic on purpose before the checker knows the group's mistake. The checker learns the mistake
        // from the response that confirms the group's creation, which may still be in flight.
        let is_planned_panic =
            |it: &&Stopped| mistake_plan.is_none() && it.message.contains(PLANNED_PANIC);
        // The machine of a new replica may count as stopped while the replica waits for the state of another member.
        let is_uninitialized = |it: &&Stopped| {
            it.reason == StopReason::Refused && view.host.applied_index() == Index::ZERO
        };
        // A flipped bit may have damaged an entry that the machine keeps as part of its state. The other members may
        // have dropped that entry already, so the machine stays stopped until it gets their state.
        let is_damaged = |it: &&Stopped| {
            it.reason == StopReason::Unreadable
                && view.host.next_to_reinstate().is_some()
                && self.flipped.contains(&slot)
        };
        let is_excused = |it: &&Stopped| {
            may_stop
                || is_planned_panic(it)
                || is_uninitialized(it)
                || is_damaged(it)
                || it.lacks_memory()
                || it.is_being_built()
        };
        let stopped = view.stopped.filter(|it| !is_excused(it));
        if let Some(stopped) = stopped.filter(|it| !is_divergence_stop(it)) {
            return Err(format!(
                "the machine of group {group} on node {slot} has stopped: {stopped:?}"
            ));
        }
        if view.waiters_count > WAITERS_MAX {
            return Err(format!(
                "{} requests wait for group {group}",
                view.waiters_count
            ));
        }
        self.groups.entry(group).or_default().note_first_rules(view);
        self.check_progress(slot, shard, view)
            .map_err(|what| format!("group {group} on node {slot}: {what}"))
    }

    /// Records when an expiry was proposed, and for how long the leader had not heard from the session by then.
    /// `silence_ns` is `None` if that is unknown.
    pub fn note_expiry(&mut self, expiry: SessionExpiry, at_ns: u64, silence_ns: Option<u64>) {
        if let Some(observed) = self.groups.get_mut(&expiry.group) {
            let (index, term) = expiry.entry;
            observed.proposed_ns.insert(expiry.entry, at_ns);
            let silence = silence_ns.map(|it| ((index, term, expiry.session), it));
            observed.silences.extend(silence);
        }
    }

    /// Records the entries in the logs of a shard whose process is about to end. Its last writes may have reached the
    /// disk, so these entries may be committed later.
    ///
    /// # Errors
    /// Fails if an entry in memory is damaged, or differs from an earlier one with the same index and term.
    pub fn note_logs(
        &mut self,
        slot: NetworkSlot,
        shard: &Shard<VirtualEnvironment>,
    ) -> Result<(), String> {
        for view in shard.replicas() {
            let number = view.replica.number();
            let seen = self.seen.entry((slot, view.group)).or_default();
            if seen.replica != number {
                *seen = ReplicaProgress::of(number);
            }
            let observed = self.groups.entry(view.group).or_default();
            let first = seen.commit.max(view.replica.log_floor().index).next();
            let last = view.replica.last_index();
            if first <= last {
                let expiries = &mut self.expiries;
                note_entries(observed, expiries, shard, view.group, first, last)?;
            }
        }
        Ok(())
    }

    /// Compares the log and the machine of a replica with its last check and with the other replicas. Then records the
    /// replica's new progress.
    fn check_progress(
        &mut self,
        slot: NetworkSlot,
        shard: &Shard<VirtualEnvironment>,
        view: &ReplicaView<'_>,
    ) -> Result<(), String> {
        let number = view.replica.number();
        let seen = self.seen.entry((slot, view.group)).or_default();
        if number < seen.replica {
            return Err(format!("replica {number} is back, behind {}", seen.replica));
        }
        if seen.replica != number {
            *seen = ReplicaProgress::of(number);
        }
        let observed = self.groups.entry(view.group).or_default();
        // A machine starts again from its checkpoint if it is being rebuilt, or was dropped for lack of memory. Its
        // applied index may then go back.
        let is_rebuilding = view.stopped.is_some_and(Stopped::is_being_built);
        let is_unloaded = is_rebuilding || view.stopped.is_some_and(Stopped::lacks_memory);
        self.repacks += u64::from(is_rebuilding && seen.applied > Index::ZERO);
        if is_unloaded {
            seen.applied = Index::ZERO;
        }
        if view.stopped.is_some_and(Stopped::lacks_memory) {
            self.unloaded.insert((slot, view.group));
        }
        let commit = view.replica.commit_index();
        let applied = if is_unloaded {
            Index::ZERO
        } else {
            view.host.applied_index()
        };
        let position = view.replica.last_position();
        let last = (position.term, position.index);
        if commit < seen.commit || applied < seen.applied {
            return Err(format!(
                "commit index {commit} or applied index {applied} went back"
            ));
        }
        if commit > seen.commit {
            observed.note_members(view.replica.committed_configuration())?;
        }
        let leader_term = view.replica.is_leader().then(|| view.replica.term());
        if commit > seen.commit && leader_term.is_some() && leader_term == seen.leader_term {
            check_commit_term(view, leader_term)?;
        }
        if last != seen.last {
            let first = seen.commit.max(view.replica.log_floor().index).next();
            if first <= last.1 {
                let expiries = &mut self.expiries;
                note_entries(observed, expiries, shard, view.group, first, last.1)?;
            }
        }
        observed.note_committed(view, seen.commit)?;
        let mistake_plan = self.mistake_plans.get(&view.group);
        if !is_unloaded
            && mistake_plan
                .is_some_and(|mistake_plan| mistake_plan.applies_to(Mistake::Differs, slot))
        {
            observed.differing_chains.insert(applied, view.host.chain());
            observed.is_mistake_copied |= view.awaits_witness;
        } else if !is_unloaded && !observed.is_mistake_copied {
            observed.note_chain(view.host)?;
        }
        let is_compared = seen.compared == Some(applied) && view.host.next_to_reinstate().is_none();
        let compared = (is_compared || observed.kept.compare(view.host)?).then_some(applied);
        *seen = ReplicaProgress {
            replica: number,
            commit,
            last,
            applied,
            leader_term,
            compared,
        };
        Ok(())
    }
}

/// Checks that a leader has advanced its commit index to an entry of its own term, or to one that all members have.
fn check_commit_term(view: &ReplicaView<'_>, leader_term: Option<Term>) -> Result<(), String> {
    let commit = view.replica.commit_index();
    let is_own_term = view.replica.term_at(commit) == leader_term;
    let mut members = view.replica.progress();
    if is_own_term || members.all(|member| member.match_index >= commit) {
        return Ok(());
    }
    Err(format!(
        "the leader of term {leader_term:?} commits up to {commit}, an entry of another term"
    ))
}

/// Passes the entries from `last` down to `first` to `note_records`. Stops at the first entry that is not in the
/// shard's memory.
fn note_entries(
    observed: &mut ObservedGroup,
    expiries: &mut Vec<SessionExpiry>,
    shard: &Shard<VirtualEnvironment>,
    group: GroupId,
    first: Index,
    last: Index,
) -> Result<(), String> {
    let mut index = last;
    while index >= first {
        let pieces = shard.records_in_memory(group, index, index);
        if pieces.is_empty() {
            break;
        }
        for piece in pieces {
            note_records(observed, expiries, &piece)?;
        }
        index = index.previous();
    }
    Ok(())
}

/// Records the entries among the log records in `piece`, and adds the new expiry proposals to `expiries`. Fails if a
/// record is damaged, or if an entry differs from an earlier one with the same index and term.
fn note_records(
    observed: &mut ObservedGroup,
    expiries: &mut Vec<SessionExpiry>,
    piece: &[u8],
) -> Result<(), String> {
    for view in record::records(piece) {
        let view = view.map_err(|error| format!("a record in memory is damaged: {error}"))?;
        let (Some(entry), Some(log_time)) = (view.entry(), view.log_time()) else {
            continue;
        };
        let known = KnownEntry {
            kind: entry.kind,
            log_time,
            payload: entry.payload.to_vec(),
        };
        let key = (view.index(), view.term());
        let is_new = !observed.entries.contains_key(&key);
        if is_new && entry.kind == EntryKind::Expire {
            let (ids, _) = entry.payload.as_chunks();
            expiries.extend(ids.iter().map(|id| SessionExpiry {
                group: view.group(),
                session: SessionId::new(u64::from_le_bytes(*id)),
                entry: key,
            }));
        }
        let first = observed.entries.entry(key).or_insert_with(|| known.clone());
        if *first != known {
            return Err(format!("two different entries have index and term {key:?}"));
        }
    }
    Ok(())
}
