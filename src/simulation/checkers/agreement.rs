//! Checks that logs match, that committed entries stay, and that machines agree.
//!
//! * An entry is named by its index and term. All logs that hold it hold the same bytes.
//! * Each index has one committed entry. It stays the same on every replica and in every life.
//! * At the same index, all machines have the same effect chain.
//! * A leader moves its commit index only to entries of its own term, or to entries that every member has (thesis
//!   3.6.2).
//!
//! Replicas are checked after each of their turns.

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

/// Most requests that may wait for one group.
const WAITERS_MAX: usize = 2 * 16_384;

/// An entry as a log holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownEntry {
    /// The kind of its payload.
    pub kind: EntryKind,
    /// The log time that its leader gave it.
    pub log_time: LogTime,
    /// The bytes after the record's header.
    pub payload: Vec<u8>,
}

/// What the logs and machines of one group have shown so far.
#[derive(Debug, Default)]
pub struct ObservedGroup {
    /// All entries that any log held, committed or not.
    pub entries: BTreeMap<(Index, Term), KnownEntry>,
    /// The term of each committed entry.
    pub committed: BTreeMap<Index, Term>,
    /// How long a leader had not heard a session when it proposed its end, in nanoseconds.
    pub silences: BTreeMap<(Index, Term, SessionId), u64>,
    /// When each entry that ends sessions was first seen: virtual time, plus all jumps of the nodes' clocks by then.
    pub proposed_ns: BTreeMap<(Index, Term), u64>,
    /// The rules of a machine that had applied nothing yet.
    pub first_rules: Option<Rules>,
    pub(crate) kept: KeptStates,
    chains: BTreeMap<Index, [u8; 16]>,
    /// The chains of the machine that is planned to differ.
    mistaken_chains: BTreeMap<Index, [u8; 16]>,
    /// Has that machine passed on its state while no majority could compare it? Other chains may then be wrong, too.
    is_mistake_copied: bool,
    /// The node of each replica that a committed configuration has named.
    replica_nodes: BTreeMap<ReplicaNumber, NodeId>,
}

impl ObservedGroup {
    fn note_first_rules(&mut self, view: &ReplicaView<'_>) {
        if view.host.applied_index() == Index::ZERO {
            self.first_rules = self.first_rules.max(Some(view.host.rules()));
        }
    }

    /// Checks the terms of the entries that a replica has committed behind `before`.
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

    fn note_chain(&mut self, host: &Host) -> Result<(), String> {
        let (applied, chain) = (host.applied_index(), host.chain());
        match *self.chains.entry(applied).or_insert(chain) == chain {
            true => Ok(()),
            false => Err(format!(
                "the effect chain at index {applied} differs from another replica's"
            )),
        }
    }

    /// Checks that no number of a committed configuration was another replica's before. A forced recovery cannot know
    /// all numbers.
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

    /// Whether the machine that is planned to differ did so at the last index at which it and another were seen.
    pub(crate) fn has_diverged(&self) -> bool {
        let mut newest_first = self.mistaken_chains.iter().rev();
        let differs = newest_first.find_map(|(at, chain)| Some(self.chains.get(at)? != chain));
        differs == Some(true) && !self.is_mistake_copied
    }

    /// The highest committed index.
    #[must_use]
    pub fn commit_index(&self) -> Index {
        self.committed
            .last_key_value()
            .map_or(Index::ZERO, |(index, _)| *index)
    }

    /// How many committed entries are of this kind.
    #[must_use]
    pub fn count_committed(&self, kind: EntryKind) -> u64 {
        let entries = self
            .committed
            .iter()
            .map(|name| self.entries.get(&(*name.0, *name.1)));
        entries.flatten().filter(|it| it.kind == kind).count() as u64
    }
}

/// The end of a session, as a leader proposes it.
#[derive(Clone, Copy, Debug)]
pub struct SessionExpiry {
    /// The group of the session.
    pub group: GroupId,
    /// The session that ends.
    pub session: SessionId,
    /// The index and term of the entry that ends it.
    pub entry: (Index, Term),
}

/// The progress of a replica when it was last checked. None of it goes back within a life.
#[derive(Clone, Copy, Debug, Default)]
struct ReplicaProgress {
    /// Another replica may have taken the place of the last one.
    replica: ReplicaNumber,
    commit: Index,
    last: (Term, Index),
    applied: Index,
    /// The term in which it leads, if it does.
    leader_term: Option<Term>,
    /// The index at which its state was compared, if it keeps entries and is not being rebuilt.
    compared: Option<Index>,
}

/// What all groups have shown, on all nodes.
#[derive(Debug, Default)]
pub struct AgreementChecker {
    /// The entries and effect chains of each group.
    pub groups: BTreeMap<GroupId, ObservedGroup>,
    /// The planned mistakes of machines, for the groups that have any.
    pub mistake_plans: BTreeMap<GroupId, MistakePlan>,
    /// Ends of sessions that were seen for the first time since this list was last taken.
    pub expiries: Vec<SessionExpiry>,
    /// The replicas that have dropped their state for lack of memory.
    pub unloaded: BTreeSet<(NetworkSlot, GroupId)>,
    /// How often a machine that had applied entries was built again.
    pub repacks: u64,
    seen: BTreeMap<(NetworkSlot, GroupId), ReplicaProgress>,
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
    /// The process of a node ended. Its next life is checked from the start.
    pub fn on_crash(&mut self, slot: NetworkSlot) {
        self.seen.retain(|(node, _), _| *node != slot);
    }

    /// A bit has flipped on the disk of this node.
    pub(crate) fn on_flip(&mut self, slot: NetworkSlot) {
        self.flipped.insert(slot);
    }

    /// Whether some machine may stop. Entries that it has not applied stay in the log.
    #[must_use]
    pub fn may_keep_entries(&self) -> bool {
        self.mistake_plans
            .values()
            .any(MistakePlan::stops_somewhere)
    }

    /// Whether logs may stay full for good. A large state needs as much room again before its old copy is reclaimed.
    #[must_use]
    pub fn may_stay_full(&self) -> bool {
        let mut mistake_plans = self.mistake_plans.values();
        self.may_keep_entries() || mistake_plans.any(|mistake_plan| mistake_plan.ballast_kib > 0)
    }

    /// Checks all replicas of a node.
    ///
    /// # Errors
    /// A promise that is broken, in words.
    pub fn check_shard(
        &mut self,
        slot: NetworkSlot,
        shard: &Shard<VirtualEnvironment>,
    ) -> Result<(), String> {
        let mut views = shard.replicas();
        views.try_for_each(|view| self.check_replica(slot, shard, &view))
    }

    /// Checks one replica.
    pub(crate) fn check_replica(
        &mut self,
        slot: NetworkSlot,
        shard: &Shard<VirtualEnvironment>,
        view: &ReplicaView<'_>,
    ) -> Result<(), String> {
        let group = view.group;
        let mistake_plan = self.mistake_plans.get(&group);
        let may_stop = mistake_plan.is_some_and(|mistake_plan| mistake_plan.may_stop(slot));
        // If one machine differs and too few others are heard, nobody can tell which is right, and all of them
        // stop.
        let differs =
            mistake_plan.is_some_and(|mistake_plan| mistake_plan.mistake == Some(Mistake::Differs));
        let may_stop_with = |it: &&Stopped| differs && it.reason == StopReason::Diverged;
        // The client that created the keyspace may not have heard of it yet.
        let is_unannounced =
            |it: &&Stopped| mistake_plan.is_none() && it.message.contains(PLANNED_PANIC);
        // A new replica may wait for the state of the others.
        let is_uninitialized = |it: &&Stopped| {
            it.reason == StopReason::Refused && view.host.applied_index() == Index::ZERO
        };
        // The others may have released a kept entry that is damaged here. Their state must come before the run ends.
        let is_damaged = |it: &&Stopped| {
            it.reason == StopReason::Unreadable
                && view.host.next_to_reinstate().is_some()
                && self.flipped.contains(&slot)
        };
        let is_excused = |it: &&Stopped| {
            may_stop
                || is_unannounced(it)
                || is_uninitialized(it)
                || is_damaged(it)
                || it.lacks_memory()
                || it.is_being_built()
        };
        let stopped = view.stopped.filter(|it| !is_excused(it));
        if let Some(stopped) = stopped.filter(|it| !may_stop_with(it)) {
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

    /// Notes when an end was proposed, and how long its leader had not heard the session then.
    pub fn note_expiry(&mut self, expiry: SessionExpiry, at_ns: u64, silence_ns: Option<u64>) {
        if let Some(observed) = self.groups.get_mut(&expiry.group) {
            let (index, term) = expiry.entry;
            observed.proposed_ns.insert(expiry.entry, at_ns);
            let silence = silence_ns.map(|it| ((index, term, expiry.session), it));
            observed.silences.extend(silence);
        }
    }

    /// Notes the entries in the logs of a node that is about to die: its last writes may have reached the disk.
    ///
    /// # Errors
    /// A promise that is broken, in words.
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
        // A state that was dropped for lack of memory, or is not read yet, begins again at its checkpoint.
        let is_built = view.stopped.is_some_and(Stopped::is_being_built);
        let is_unloaded = is_built || view.stopped.is_some_and(Stopped::lacks_memory);
        self.repacks += u64::from(is_built && seen.applied > Index::ZERO);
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
            && mistake_plan.is_some_and(|mistake_plan| mistake_plan.is_at(Mistake::Differs, slot))
        {
            observed.mistaken_chains.insert(applied, view.host.chain());
            observed.is_mistake_copied |= view.awaits_witness;
        } else if !is_unloaded && !observed.is_mistake_copied {
            observed.note_chain(view.host)?;
        }
        let is_known = seen.compared == Some(applied) && view.host.next_to_reinstate().is_none();
        let compared = (is_known || observed.kept.compare(view.host)?).then_some(applied);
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
    let is_own = view.replica.term_at(commit) == leader_term;
    let mut members = view.replica.progress();
    if is_own || members.all(|member| member.match_index >= commit) {
        return Ok(());
    }
    Err(format!(
        "the leader of term {leader_term:?} commits up to {commit}, an entry of another term"
    ))
}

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
        let name = (view.index(), view.term());
        let is_new = !observed.entries.contains_key(&name);
        if is_new && entry.kind == EntryKind::Expire {
            let ids = entry.payload.chunks_exact(8);
            expiries.extend(ids.map(|id| SessionExpiry {
                group: view.group(),
                session: SessionId::new(u64::from_le_bytes(id.try_into().expect("8 bytes"))),
                entry: name,
            }));
        }
        let first = observed
            .entries
            .entry(name)
            .or_insert_with(|| known.clone());
        if *first != known {
            return Err(format!(
                "two different entries have index and term {name:?}"
            ));
        }
    }
    Ok(())
}
