//! What this replica remembers of the other members, and what it asked them about itself.

use crate::interface::configuration::Configuration;
use crate::interface::entry::{Position, Standing};
use crate::interface::lineage::Lineage;
use crate::interface::recollection::{MemberPromises, Memory, PossibleLosses};
use crate::state::log::Log;
use alloc::boxed::Box;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

/// The memory of one replica. The fields that every message and tick needs come first.
#[derive(Clone, Debug, Default)]
#[repr(C)]
pub(crate) struct MemoryState {
    /// Present while there is something to ask.
    pub(crate) recall: Option<Box<RecallState>>,
    /// Do all members know how to ask and how to answer?
    pub(crate) healing_enabled: bool,
    /// Was the replica created by this process?
    pub(crate) is_newly_created: bool,
    /// Ticks since the last write, saturating.
    pub(crate) since_write_ticks: u32,
    /// Did a member promise something since then?
    pub(crate) is_changed: bool,
    /// The last committed entry of the last write.
    committed: Position,
    /// Sorted by number.
    members: Vec<(ReplicaNumber, MemberPromises)>,
    /// What proved that this replica forgot something, or that others did.
    pub(crate) evidence: Option<Box<Evidence>>,
    /// The members to write down when this replica leads, because an operator lets it take over.
    pub(crate) takeover_configuration: Option<Box<Configuration>>,
    /// The standing from before a take-over. The disk keeps it until it has those members: a crash brings the old
    /// voters back, who must not count on this replica.
    pub(crate) stored_standing: Option<Standing>,
    /// Present since the members compare their lineages.
    pub(crate) lineage_state: Option<Box<LineageState>>,
    /// The first entry that this process appended as a leader, until it follows another one.
    pub(crate) own_term_start: Option<Position>,
}

/// What a replica knows of its history beyond the entries that it holds.
#[derive(Clone, Debug, Default)]
pub(crate) struct LineageState {
    /// The terms up to the floor, and the marks of later ones.
    pub(crate) past_terms: Lineage,
    /// The term of the last leader whose lineage has all that is committed here.
    pub(crate) compared_term: Term,
    /// Where that leader's log contradicts entries here that are not known to be committed.
    pub(crate) conflict: Option<Index>,
    /// A member that forgot its promises, and the last entry here when that was proven.
    pub(crate) forgetful_member: Option<(ReplicaNumber, Position)>,
    /// The term in which entries were deleted last, and the first of them.
    pub(crate) last_deletion: Option<(Term, Index)>,
    pub(crate) losses: PossibleLosses,
    /// What was remembered of members when their processes were restarted.
    pub(crate) promises_before_restart: Vec<(ReplicaNumber, MemberPromises)>,
}

/// What a replica found out about itself since its start.
#[derive(Clone, Debug)]
pub(crate) struct RecallState {
    /// Do promises wait for the answers, as long as the start is silent? Not of a replica that is alone.
    pub(crate) is_startup_check: bool,
    /// The term and the last entry when it began to ask.
    pub(crate) term: Term,
    pub(crate) last: Index,
    /// Who answered.
    pub(crate) responders: Vec<ReplicaNumber>,
    /// Who may remember promises that were given since.
    pub(crate) contacted: Vec<ReplicaNumber>,
    /// The age of the replica when it asked all others last.
    pub(crate) sent_at_ticks: u32,
}

/// What a member remembers, and this replica forgot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// The member that remembers.
    pub by: ReplicaNumber,
    /// What it remembers.
    pub promises: MemberPromises,
}

impl MemoryState {
    /// What an earlier process wrote down, whose log now begins behind `floor`.
    pub(crate) fn new(memory: Option<Memory>, floor: Index) -> Self {
        let healing_enabled = memory.is_some();
        let memory = memory.unwrap_or_default();
        let lineage_state = memory.lineage.map(|(lineage, losses)| LineageState {
            past_terms: lineage.up_to(floor),
            losses,
            ..LineageState::default()
        });
        Self {
            healing_enabled,
            committed: memory.committed,
            members: memory.members,
            lineage_state: lineage_state.map(Box::new),
            since_write_ticks: u32::MAX,
            ..Self::default()
        }
    }

    /// What was written down as committed is committed, unless the log lost it since.
    pub(crate) fn committed_in(&self, log: &Log) -> Index {
        let is_held = log.position_at(self.committed.index) == Some(self.committed);
        match is_held {
            true => self.committed.index,
            false => Index::ZERO,
        }
    }

    /// What is remembered of a member.
    pub(crate) fn of(&self, member: ReplicaNumber) -> MemberPromises {
        let search = self.search(member).ok();
        search
            .and_then(|at| self.members.get(at))
            .map_or_else(MemberPromises::default, |(_, promises)| *promises)
    }

    /// A member promised this, and perhaps more before.
    pub(crate) fn add(&mut self, member: ReplicaNumber, seen: MemberPromises) {
        self.replace(member, self.of(member).merge(seen));
    }

    /// Forgets what a member promised before this.
    pub(crate) fn replace(&mut self, member: ReplicaNumber, seen: MemberPromises) {
        if self.of(member) == seen {
            return;
        }
        self.is_changed = true;
        match self.search(member) {
            Ok(at) => self.members[at].1 = seen,
            Err(at) => self.members.insert(at, (member, seen)),
        }
    }

    /// A message of that term came from a member.
    pub(crate) fn note_term(&mut self, member: ReplicaNumber, answered: Term) {
        if self.healing_enabled && self.of(member).answered < answered {
            let seen = MemberPromises {
                answered,
                ..MemberPromises::default()
            };
            self.add(member, seen);
        }
    }

    /// A member gets promises of this process, or word of its log.
    pub(crate) fn note_contact(&mut self, member: ReplicaNumber) {
        if let Some(recall) = self
            .recall
            .as_mut()
            .filter(|it| !it.contacted.contains(&member))
        {
            recall.contacted.push(member);
        }
    }

    /// The term of an entry below the floor, if it is known.
    pub(crate) fn past_term_at(&self, index: Index) -> Option<Term> {
        self.lineage_state.as_ref()?.past_terms.term_at(index)
    }

    /// Is there something new since the last write?
    pub(crate) fn is_stale(&self, committed: Position) -> bool {
        self.is_changed || self.committed != committed
    }

    /// What is to be written down now; only of those that are still members.
    pub(crate) fn take_snapshot(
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
