//! Faults and checkers that can be turned on one by one.
//!
//! Every run has those of [`Trials::ALWAYS_ON`]. The others make runs longer, so each seed draws some of them, unless
//! some are named on the command line.

use crate::faults::faulty_machine::Mistake;
use margay_types::Random;
use std::fmt;

/// Lower seeds are kept in tests for what happens in them, which [`Trial::Principals`] would change.
const FIRST_WITH_PRINCIPALS: u64 = 3_500_000;
/// The same for [`Trial::BusyShards`].
const FIRST_WITH_BUSY_SHARDS: u64 = 4_000_000;

/// The same for [`Trial::DamagedFrames`], [`Trial::Twins`] and [`Trial::Holds`].
const FIRST_WITH_TWINS: u64 = 7_000_000;
/// The same for [`Trial::ShortMemory`] and [`Trial::Options`].
const FIRST_WITH_MEMORY: u64 = 7_500_000;
/// The same for [`Trial::Pauses`].
const FIRST_WITH_PAUSES: u64 = 8_100_000;
/// The same for [`Trial::Holes`] and [`Trial::Reserve`].
const FIRST_WITH_HOLES: u64 = 9_500_000;
/// The same for [`Trial::Paced`].
const FIRST_WITH_PACING: u64 = 9_700_000;

/// A fault or a checker that can be turned on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trial {
    /// A fault: a group whose machine has this mistake.
    Mistake(Mistake),
    /// A fault: a group whose state is larger than several segments.
    LargeState,
    /// An operator replaces replicas, whatever else goes wrong.
    Replacing,
    /// An operator moves replicas to other nodes, changes their number, and cancels that.
    Moving,
    /// An operator creates keyspaces and deletes them, whatever else goes wrong.
    Deleting,
    /// Nodes join, drain, get new addresses, leave and are removed.
    Nodes,
    /// The majority of the nodes is lost, and operators recover the rest. Such a run has an end of its own.
    Recovery,
    /// A fault: bits flip on the disk of one node at a time.
    Flips,
    /// A fault: one node gets an older copy of its disk back.
    OlderDisk,
    /// A checker: a cluster at rest writes almost nothing, and its logs do not grow.
    Quiescence,
    /// A checker: a session that a leader heard within its timeout does not expire.
    SessionActivity,
    /// Clients have certificates, so their sessions have an owner, and the commands of operators are audited.
    Principals,
    /// A fault: all background work shares its budgets with 31 more shards, which are always busy.
    BusyShards,
    /// A fault: bits flip on their way between nodes, and between nodes and clients.
    DamagedFrames,
    /// A fault: a copy of a node's disk is started beside it, and takes its place while it is paused.
    Twins,
    /// An operator takes backups of one moment, whatever else goes wrong.
    Holds,
    /// A fault: nodes are short of memory, so they refuse commands, apply nothing, or drop their states.
    ShortMemory,
    /// An operator changes the limit of a map, to sizes that clients meet.
    Options,
    /// The machine with events and timers takes many turns for some of its entries.
    Pauses,
    /// The memory of all nodes is full of holes, so they repack their states.
    Holes,
    /// Logs keep a reserve for their checkpoints.
    Reserve,
    /// Nodes have budgets for their disks, or a least time between writes.
    Paced,
}

impl Trial {
    /// All trials. Those that every run has come first.
    pub const ALL: [Self; 29] = [
        Self::Mistake(Mistake::New),
        Self::Mistake(Mistake::Apply),
        Self::Mistake(Mistake::Answer),
        Self::Mistake(Mistake::Freeze),
        Self::Mistake(Mistake::Encode),
        Self::Mistake(Mistake::Restore),
        Self::Mistake(Mistake::Unreadable),
        Self::Mistake(Mistake::Differs),
        Self::LargeState,
        Self::SessionActivity,
        Self::Replacing,
        Self::Moving,
        Self::Flips,
        Self::Deleting,
        Self::OlderDisk,
        Self::Quiescence,
        Self::Nodes,
        Self::Recovery,
        Self::Principals,
        Self::BusyShards,
        Self::DamagedFrames,
        Self::Twins,
        Self::Holds,
        Self::ShortMemory,
        Self::Options,
        Self::Pauses,
        Self::Holes,
        Self::Reserve,
        Self::Paced,
    ];

    /// Its name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Mistake(Mistake::New) => "new-panics",
            Self::Mistake(Mistake::Apply) => "apply-panics",
            Self::Mistake(Mistake::Answer) => "answer-panics",
            Self::Mistake(Mistake::Freeze) => "freeze-panics",
            Self::Mistake(Mistake::Encode) => "encode-panics",
            Self::Mistake(Mistake::Restore) => "restore-panics",
            Self::Mistake(Mistake::Unreadable) => "unreadable-state",
            Self::Mistake(Mistake::Differs) => "replica-differs",
            Self::LargeState => "large-state",
            Self::Replacing => "replacing",
            Self::Moving => "moving",
            Self::Deleting => "deleting",
            Self::Nodes => "nodes",
            Self::Recovery => "recovery",
            Self::Flips => "flips",
            Self::OlderDisk => "older-disk",
            Self::Quiescence => "rest",
            Self::SessionActivity => "heard",
            Self::Principals => "principals",
            Self::BusyShards => "busy-shards",
            Self::DamagedFrames => "damaged-frames",
            Self::Twins => "twins",
            Self::Holds => "holds",
            Self::ShortMemory => "short-memory",
            Self::Options => "options",
            Self::Pauses => "pauses",
            Self::Holes => "holes",
            Self::Reserve => "reserve",
            Self::Paced => "paced",
        }
    }

    /// The trial with this name; `None` if there is none.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|trial| trial.name() == name)
    }

    /// One seed in this many draws it. The dear ones are so rare that all add about half to the average run.
    const fn rarity(self) -> u64 {
        match self {
            Self::Mistake(_) | Self::LargeState | Self::SessionActivity => 1,
            Self::Replacing
            | Self::Flips
            | Self::Principals
            | Self::ShortMemory
            | Self::Options
            | Self::Holes
            | Self::Reserve
            | Self::Paced
            | Self::Pauses => 4,
            Self::Moving | Self::BusyShards | Self::DamagedFrames | Self::Holds => 5,
            Self::Deleting => 8,
            Self::Twins => 12,
            Self::Quiescence | Self::Nodes => 20,
            Self::OlderDisk => 32,
            Self::Recovery => 64,
        }
    }

    /// No lower seed draws it.
    const fn first_seed(self) -> u64 {
        match self {
            Self::Principals => FIRST_WITH_PRINCIPALS,
            Self::BusyShards => FIRST_WITH_BUSY_SHARDS,
            Self::DamagedFrames | Self::Twins | Self::Holds => FIRST_WITH_TWINS,
            Self::ShortMemory | Self::Options => FIRST_WITH_MEMORY,
            Self::Pauses => FIRST_WITH_PAUSES,
            Self::Holes | Self::Reserve => FIRST_WITH_HOLES,
            Self::Paced => FIRST_WITH_PACING,
            Self::Mistake(_)
            | Self::LargeState
            | Self::Replacing
            | Self::Moving
            | Self::Deleting
            | Self::Nodes
            | Self::Recovery
            | Self::Flips
            | Self::OlderDisk
            | Self::Quiescence
            | Self::SessionActivity => 0,
        }
    }

    fn bit(self) -> u32 {
        let at = Self::ALL.iter().position(|it| *it == self);
        1 << at.expect("all are listed")
    }
}

/// A set of trials, one bit for each.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Trials(u32);

impl Trials {
    /// The trials that every run has.
    pub const ALWAYS_ON: [Trial; 10] = *Trial::ALL.first_chunk().expect("some of all");

    /// The set of [`Self::ALWAYS_ON`].
    #[must_use]
    pub fn always_on() -> Self {
        Self::ALWAYS_ON.into_iter().fold(Self(0), Self::with)
    }

    /// The trials of an ordinary run of this seed. The random source is separate.
    #[must_use]
    pub fn drawn(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0x7472_6961_6C73);
        let all = Trial::ALL.into_iter();
        let drawn = all.filter(|trial| random.below(trial.rarity()) == 0);
        let drawn = drawn.filter(|it| seed >= it.first_seed());
        drawn.fold(Self(0), Self::with)
    }

    /// Adds a trial to the set.
    #[must_use]
    pub fn with(self, trial: Trial) -> Self {
        Self(self.0 | trial.bit())
    }

    /// Whether the set contains this trial.
    #[must_use]
    pub fn has(self, trial: Trial) -> bool {
        self.0 & trial.bit() != 0
    }

    /// The mistakes of machines that are in the set.
    #[must_use]
    pub fn mistakes(self) -> Vec<Mistake> {
        let is_tried = |mistake: &Mistake| self.has(Trial::Mistake(*mistake));
        Mistake::ALL.into_iter().filter(is_tried).collect()
    }
}

impl fmt::Debug for Trials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Trial::ALL.into_iter().filter(|trial| self.has(*trial));
        formatter
            .debug_list()
            .entries(names.map(Trial::name))
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_has_a_name_and_a_place_of_its_own() {
        for trial in Trial::ALL {
            assert_eq!(Trial::named(trial.name()), Some(trial));
            let alone = Trials::default().with(trial);
            let held = Trial::ALL.into_iter().filter(|it| alone.has(*it));
            assert!(held.eq([trial]));
        }
    }

    #[test]
    fn a_thousand_seeds_draw_each_trial_and_all_have_the_standing_ones() {
        for trial in Trial::ALL {
            let seeds = (trial.first_seed()..)
                .take(1_000)
                .filter(|seed| Trials::drawn(*seed).has(trial));
            match Trials::ALWAYS_ON.contains(&trial) {
                true => assert_eq!(seeds.count(), 1_000, "{trial:?}"),
                false => assert!((5..300).contains(&seeds.count()), "{trial:?}"),
            }
        }
    }
}
