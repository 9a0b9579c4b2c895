//! Holds the state with which a replica detects that a disk was rolled back, whether its own or another member's.
//!
//! After a rollback, a replica may have forgotten *promises*: its term, its vote, or entries that it acknowledged. It
//! cannot notice that by itself, so the members keep track of each other. The protocol is in `agreement`, and uses
//! these terms:
//!
//! * The *memory* is a replica's record of the other members' promises. It is saved to disk periodically.
//! * In a *recall*, a replica asks the other members what they remember about it, for example after startup.
//! * A *lineage* lists the terms of a log with their index ranges, including compacted entries. It also has each term's
//!   *mark*, a random number that the term's leader chose. Replicas compare lineages to detect diverged logs.
//! * A replica's *standing* says whether it counts towards quorums. It does not if it has forgotten promises, or if its
//!   log has diverged.
//!
//! The log's *floor* is the position just before its first entry; the entries up to there were compacted away.

use crate::interface::configuration::Configuration;
use crate::interface::entry::{Position, Standing};
use crate::interface::lineage::Lineage;
use crate::interface::recollection::{MemberPromises, Memory, PossibleLosses};
use crate::state::log::Log;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

/// A replica's memory, and the state of the checks that use it. The fields that every message and tick use come first.
#[derive(Clone, Debug, Default)]
#[repr(C)]
pub(crate) struct MemoryState {
    /// The recall in progress, if there is one.
    pub(crate) recall: Option<Box<RecallState>>,
    /// Whether rollback detection is enabled, which requires that all members understand its messages.
    pub(crate) detects_rollbacks: bool,
    /// Whether this process created the replica, as opposed to reading it from disk.
    pub(crate) is_newly_created: bool,
    /// Ticks since the last periodic save of the memory, saturating.
    pub(crate) since_write_ticks: u32,
    /// Whether the memory has changed since it was last saved.
    pub(crate) is_changed: bool,
    /// The last committed entry, as recorded in the last saved memory.
    committed: Position,
    /// The promises of the other members, sorted by replica number.
    members: Vec<(ReplicaNumber, MemberPromises)>,
    /// The proof that this replica has forgotten promises, or that its log has diverged from another member's.
    pub(crate) evidence: Option<Box<Evidence>>,
    /// During a forced recovery, the configuration to append once this replica is the leader. In a forced recovery, an
    /// operator lets this replica continue the group alone.
    pub(crate) takeover_configuration: Option<Box<Configuration>>,
    /// The standing from before a forced recovery. Until the new configuration has been appended, this standing is
    /// written to disk in place of the current one. After a crash in that period the old voters are in force again, and
    /// this replica must not count towards their quorums.
    pub(crate) stored_standing: Option<Standing>,
    /// The state of the lineage comparison, or `None` until that comparison is enabled.
    pub(crate) lineage_state: Option<Box<LineageState>>,
    /// The first entry of the latest term in which this process was the leader. Cleared when it follows another leader.
    pub(crate) own_term_start: Option<Position>,
}

/// The state with which a replica detects that its log has diverged from the leader's.
#[derive(Clone, Debug, Default)]
pub(crate) struct LineageState {
    /// The terms of the entries up to the floor, and the known marks, including those of later terms.
    pub(crate) past_terms: Lineage,
    /// The term of the last leader whose lineage was compared with the local one and contradicted no committed entry.
    pub(crate) compared_term: Term,
    /// The index at which uncommitted local entries conflict with the leader's log, according to the last comparison.
    pub(crate) conflict: Option<Index>,
    /// A member that was proven to have forgotten promises, and the last entry of the local log at the time of the
    /// proof.
    pub(crate) forgetful_member: Option<(ReplicaNumber, Position)>,
    /// The term in which this replica last deleted conflicting entries, and the first index that it deleted.
    pub(crate) last_deletion: Option<(Term, Index)>,
    /// The data that this replica may have lost, to be reported to an operator.
    pub(crate) losses: PossibleLosses,
    /// For each member that has restarted, the promises that were known when its restart was noticed.
    pub(crate) promises_before_restart: Vec<(ReplicaNumber, MemberPromises)>,
}

/// The progress of a recall, in which this replica asks the other members what they remember about it.
#[derive(Clone, Debug)]
pub(crate) struct RecallState {
    /// Whether the recall checks the state that was found on disk at startup. If so, the replica briefly sends no votes
    /// or acknowledgements while it waits for the responses. The only voter of a group skips this check.
    pub(crate) is_startup_check: bool,
    /// The replica's term when the recall began.
    pub(crate) term: Term,
    /// The replica's last index when the recall began.
    pub(crate) last: Index,
    /// The members that have responded.
    pub(crate) responders: Vec<ReplicaNumber>,
    /// The members that may remember promises which this replica made after the recall began.
    pub(crate) contacted: Vec<ReplicaNumber>,
    /// The age of the replica, in ticks, when it last sent its recall requests.
    pub(crate) sent_at_ticks: u32,
}

/// The proof that a replica has lost data, or that its log has diverged from another member's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// The member that revealed the problem.
    pub by: ReplicaNumber,
    /// The terms and entries that are missing or different in the replica's own state.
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
        let is_held = log.position_at(self.committed.index) == Some(self.committed);
        match is_held {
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

    /// Merges `seen` into the remembered promises of `member`.
    pub(crate) fn add(&mut self, member: ReplicaNumber, seen: MemberPromises) {
        self.replace(member, self.promises_of_member(member).merge(seen));
    }

    /// Replaces the remembered promises of `member` with `seen`.
    pub(crate) fn replace(&mut self, member: ReplicaNumber, seen: MemberPromises) {
        if self.promises_of_member(member) == seen {
            return;
        }
        self.is_changed = true;
        match self.search(member) {
            Ok(at) => self.members[at].1 = seen,
            Err(at) => self.members.insert(at, (member, seen)),
        }
    }

    /// Records that `member` has sent a message in the term `answered`.
    pub(crate) fn note_term(&mut self, member: ReplicaNumber, answered: Term) {
        if self.detects_rollbacks && self.promises_of_member(member).answered < answered {
            let seen = MemberPromises {
                answered,
                ..MemberPromises::default()
            };
            self.add(member, seen);
        }
    }

    /// Records that `member` may learn of new promises of this replica, or of the state of its log. Does nothing
    /// outside a recall.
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

    /// Returns the memory to save, and marks it as saved. The promises of replicas that are no longer members are
    /// dropped.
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
