//! Holds the state with which a replica detects that its own disk or another member's was rolled back.
//!
//! A replica's *promises* are its term, its vote and the entries that it has acknowledged. After a rollback it may have
//! forgotten some of them. It cannot notice that by itself, so the members keep track of each other. The protocol is in
//! `agreement`, and uses these terms:
//!
//! * The *memory* (not RAM) is a replica's record of the other members' promises. It is saved to disk periodically.
//! * In a *recall*, a replica asks the other members what they remember about it, for example after startup.
//! * A *lineage* lists the terms of a log with their index ranges, including compacted entries. Replicas compare
//!   lineages to detect diverged logs.
//! * A *mark* is a random number that a leader chooses for its term. Lineages include the marks.
//! * A replica's *standing* says whether it counts towards quorums. A replica is excluded if it has forgotten promises
//!   or its log has diverged.
//! * In a *forced recovery*, an operator lets one replica continue the group alone.
//! * The log's *floor* is the position just before its first entry. The entries up to there were compacted away.

use crate::interface::configuration::Configuration;
use crate::interface::entry::{Position, Standing};
use crate::interface::lineage::Lineage;
use crate::interface::recollection::{MemberPromises, Memory, PossibleLosses};
use crate::state::log::Log;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

/// A replica's memory, and the state of the checks that use it. For cache locality, the most used fields are declared
/// first.
#[derive(Clone, Debug, Default)]
#[repr(C)]
pub(crate) struct MemoryState {
    /// The recall in progress, if there is one.
    pub(crate) recall: Option<Box<RecallState>>,
    /// Whether rollback detection is enabled, which requires that all members understand its messages.
    pub(crate) detects_rollbacks: bool,
    /// Whether this process created the replica, as opposed to reading it from disk.
    pub(crate) is_newly_created: bool,
    /// Ticks since the last periodic save of the memory, saturating. It is set to `u32::MAX` to make a save due at
    /// once.
    pub(crate) since_write_ticks: u32,
    /// Whether the memory has unsaved changes. A new commit index does not set this flag: see `is_stale`.
    pub(crate) is_changed: bool,
    /// The last committed entry, as recorded in the last saved memory.
    committed: Position,
    /// The promises of the other members, sorted by replica number.
    members: Vec<(ReplicaNumber, MemberPromises)>,
    /// The reason why this replica is excluded from quorums, if it is known.
    pub(crate) evidence: Option<Box<Evidence>>,
    /// During a forced recovery, the configuration that this replica appends once it is the leader.
    pub(crate) takeover_configuration: Option<Box<Configuration>>,
    /// The standing from before a forced recovery, if it excluded this replica from quorums. It is saved to disk
    /// instead of the current standing until the new configuration has been appended. A crash before then brings back
    /// the old configuration, in which this replica must remain excluded.
    pub(crate) standing_to_save: Option<Standing>,
    /// The state of the lineage comparison, or `None` until that comparison is enabled.
    pub(crate) lineage_state: Option<Box<LineageState>>,
    /// The first entry of the latest term in which this replica was the leader, since its process started. Cleared when
    /// the replica follows another leader, or is excluded from quorums because it has forgotten promises.
    pub(crate) own_term_start: Option<Position>,
}

/// The state with which a replica detects that its log has diverged from the leader's.
#[derive(Clone, Debug, Default)]
pub(crate) struct LineageState {
    /// The terms of the compacted entries. It also holds the known marks, even those of terms after the floor.
    pub(crate) past_terms: Lineage,
    /// The term of the last leader whose lineage passed the comparison: it contradicted no committed local entry. Reset
    /// to zero when a snapshot replaces the log, which forces a new comparison.
    pub(crate) compared_term: Term,
    /// The index at which uncommitted local entries conflict with the leader's log, according to the last comparison.
    /// Cleared when these entries are deleted.
    pub(crate) conflict: Option<Index>,
    /// A member that is known to have forgotten promises, and the last local entry when that was discovered.
    pub(crate) forgetful_member: Option<(ReplicaNumber, Position)>,
    /// The term in which this replica last deleted conflicting entries, and the first index that it deleted.
    pub(crate) last_deletion: Option<(Term, Index)>,
    /// The data that this replica may have lost, to be reported to an operator.
    pub(crate) losses: PossibleLosses,
    /// For each member that has restarted, what this replica remembered of its promises when it noticed the restart.
    pub(crate) promises_before_restart: Vec<(ReplicaNumber, MemberPromises)>,
}

/// The progress of a recall, in which this replica asks the other members what they remember about it.
#[derive(Clone, Debug)]
pub(crate) struct RecallState {
    /// Whether the recall checks the state that was found on disk at startup. If so, the replica briefly withholds
    /// votes and acknowledgements while it waits for the responses. A newly created replica and a group's sole voter
    /// skip this check.
    pub(crate) is_startup_check: bool,
    /// The replica's term when the recall began.
    pub(crate) term: Term,
    /// The replica's last index when the recall began.
    pub(crate) last: Index,
    /// The members that have responded.
    pub(crate) responders: Vec<ReplicaNumber>,
    /// The members that may already know of promises that this replica made during the recall.
    pub(crate) contacted: Vec<ReplicaNumber>,
    /// When the recall requests were last sent, in ticks since the replica started.
    pub(crate) sent_at_ticks: u32,
}

/// The reason why a replica is excluded from quorums. Usually it is a proof that the replica has lost data, or that its
/// log has diverged from another member's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// The member that revealed the problem, or in whose favor an operator excluded the replica.
    pub by: ReplicaNumber,
    /// The terms and log positions that show the problem. Not every field need conflict with the replica's own state.
    /// If an operator excluded the replica, all fields are zero.
    pub promises: MemberPromises,
}

impl MemoryState {
    /// Restores the state from the memory that was saved before a restart, if there is one. `floor` is the index of the
    /// log's current floor.
    pub(crate) fn new(memory: Option<Memory>, floor: Index) -> Self {
        let detects_rollbacks = memory.is_some();
        let memory = memory.unwrap_or_default();
        let lineage_state = memory.lineage.map(|(lineage, losses)| LineageState {
            past_terms: lineage.up_to(floor),
            losses,
            ..LineageState::default()
        });
        Self {
            detects_rollbacks,
            committed: memory.committed,
            members: memory.members,
            lineage_state: lineage_state.map(Box::new),
            since_write_ticks: u32::MAX,
            ..Self::default()
        }
    }

    /// Returns the commit index that was saved in the memory, or zero if `log` no longer has that entry.
    pub(crate) fn committed_in(&self, log: &Log) -> Index {
        let is_in_log = log.position_at(self.committed.index) == Some(self.committed);
        match is_in_log {
            true => self.committed.index,
            false => Index::ZERO,
        }
    }

    /// Returns the remembered promises of `member`.
    pub(crate) fn promises_of_member(&self, member: ReplicaNumber) -> MemberPromises {
        let search = self.search(member).ok();
        search
            .and_then(|at| self.members.get(at))
            .map_or_else(MemberPromises::default, |(_, promises)| *promises)
    }

    /// Merges `observed` into the remembered promises of `member`.
    pub(crate) fn add(&mut self, member: ReplicaNumber, observed: MemberPromises) {
        self.replace(member, self.promises_of_member(member).merge(observed));
    }

    /// Replaces the remembered promises of `member` with `observed`.
    pub(crate) fn replace(&mut self, member: ReplicaNumber, observed: MemberPromises) {
        if self.promises_of_member(member) == observed {
            return;
        }
        self.is_changed = true;
        match self.search(member) {
            Ok(at) => self.members[at].1 = observed,
            Err(at) => self.members.insert(at, (member, observed)),
        }
    }

    /// Records that `member` has sent a message in the term `highest_term`, and so has reached that term.
    pub(crate) fn note_term(&mut self, member: ReplicaNumber, highest_term: Term) {
        if self.detects_rollbacks && self.promises_of_member(member).highest_term < highest_term {
            let observed = MemberPromises {
                highest_term,
                ..MemberPromises::default()
            };
            self.add(member, observed);
        }
    }

    /// Adds `member` to `RecallState::contacted`. Does nothing outside a recall.
    pub(crate) fn note_contact(&mut self, member: ReplicaNumber) {
        if let Some(recall) = self
            .recall
            .as_mut()
            .filter(|it| !it.contacted.contains(&member))
        {
            recall.contacted.push(member);
        }
    }

    /// Returns the term of an entry at or below the floor, if it is known.
    pub(crate) fn past_term_at(&self, index: Index) -> Option<Term> {
        self.lineage_state.as_ref()?.past_terms.term_at(index)
    }

    /// Returns whether the saved memory is outdated, given that `committed` is now the last committed entry.
    pub(crate) fn is_stale(&self, committed: Position) -> bool {
        self.is_changed || self.committed != committed
    }

    /// Returns the memory for the caller to save, and marks it as saved. First forgets the promises of replicas that
    /// are no longer members.
    pub(crate) fn take_for_saving(
        &mut self,
        committed: Position,
        lineage: Option<(Lineage, PossibleLosses)>,
        is_member: impl Fn(ReplicaNumber) -> bool,
    ) -> Memory {
        self.members.retain(|(number, _)| is_member(*number));
        self.committed = committed;
        self.is_changed = false;
        Memory {
            committed,
            members: self.members.clone(),
            lineage,
        }
    }

    fn search(&self, member: ReplicaNumber) -> Result<usize, usize> {
        self.members
            .binary_search_by_key(&member, |(number, _)| *number)
    }
}
