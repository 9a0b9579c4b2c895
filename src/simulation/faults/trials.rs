//! Lists the *trials*: the faults, operator activities and checkers that can be enabled individually for a simulated
//! run.
//!
//! Each seed has the trials in [`Trials::ALWAYS_ON`]. The others make runs longer, so each seed draws only some of
//! them. Trials that are named on the command line replace this draw. A run with `Trial::Recovery` ignores all other
//! trials except `Moving` and `Replacing`.
//!
//! Some tests rely on what happens in the run of a particular seed, and an additional trial would change that run. To
//! protect those seeds, several trials are drawn only for seeds from a certain minimum on.

use crate::faults::faulty_machine::Mistake;
use margay_types::Random;
use std::fmt;

/// The lowest seed that can draw [`Trial::Principals`].
const FIRST_WITH_PRINCIPALS: u64 = 3_500_000;
/// The lowest seed that can draw [`Trial::BusyShards`].
const FIRST_WITH_BUSY_SHARDS: u64 = 4_000_000;

/// The lowest seed that can draw [`Trial::DamagedFrames`], [`Trial::Twins`] and [`Trial::Holds`].
const FIRST_WITH_TWINS: u64 = 7_000_000;
/// The lowest seed that can draw [`Trial::ShortMemory`] and [`Trial::Options`].
const FIRST_WITH_MEMORY: u64 = 7_500_000;
/// The lowest seed that can draw [`Trial::Pauses`].
const FIRST_WITH_PAUSES: u64 = 8_100_000;
/// The lowest seed that can draw [`Trial::Holes`] and [`Trial::Reserve`].
const FIRST_WITH_HOLES: u64 = 9_500_000;
/// The lowest seed that can draw [`Trial::Paced`].
const FIRST_WITH_PACING: u64 = 9_700_000;

/// A fault, an operator activity or a checker that can be enabled for a simulated run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trial {
    /// A fault: the state machine of one group may have this deliberate bug.
    Mistake(Mistake),
    /// A fault: the state of one group may be larger than several segments (log files).
    LargeState,
    /// An operator replaces replicas while other faults occur.
    Replacing,
    /// An operator moves replicas to other nodes, changes the number of replicas, and cancels some of these changes.
    Moving,
    /// An operator creates and deletes keyspaces while other faults occur.
    Deleting,
    /// Nodes join the cluster, are drained, get new addresses, leave and are removed.
    Nodes,
    /// A majority of the nodes is lost, and operators force the groups to continue on the remaining nodes. Such a run
    /// has its own final phase and checks.
    Recovery,
    /// A fault: bits flip on the disk of one node at a time.
    Flips,
    /// A fault: the disk of one node is replaced by an older copy of itself.
    OlderDisk,
    /// A checker: an idle cluster writes almost nothing, and its logs stay within a size limit.
    Quiescence,
    /// A checker: a session does not expire if the leader has heard from it within its timeout.
    SessionActivity,
    /// Clients have certificates that give them an identity (a *principal*), which owns their sessions. The commands of
    /// operators are audited.
    Principals,
    /// A fault: the background I/O of each node is slow, as if it shared its rate limits with 31 more shards that are
    /// always busy.
    BusyShards,
    /// A fault: bits flip in the traffic between nodes, and between nodes and clients.
    DamagedFrames,
    /// A fault: a second process (a *twin*) is started on a copy of a node's disk, and takes the node's place while the
    /// node is paused.
    Twins,
    /// While other faults occur, an operator takes backups that are meant to show all their groups at a single point in
    /// time. For such a backup, each leader briefly *holds* its log, and appends nothing.
    Holds,
    /// A fault: nodes are short of memory, so they refuse commands, stop applying entries, or drop the states of their
    /// machines.
    ShortMemory,
    /// An operator changes one of the options of a `map` machine: it sets the size limit so low that the clients'
    /// writes reach it.
    Options,
    /// A test machine sometimes pauses partway through applying an entry, and resumes the entry later.
    Pauses,
    /// A fault: the memory of all nodes is fragmented (full of holes). The nodes rebuild their machines from
    /// checkpoints to defragment it.
    Holes,
    /// Logs reserve disk space for their next checkpoints.
    Reserve,
    /// Disk writes are rate-limited (*paced*). Each node may limit the IOPS and the bandwidth of its disk, and may keep
    /// a minimum interval between writes.
    Paced,
}

impl Trial {
    /// All trials. Those of `Trials::ALWAYS_ON` come first.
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

    /// Returns the trial's name on the command line.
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

    /// Returns the trial whose name on the command line is `name`, or `None` if there is no such trial.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|trial| trial.name() == name)
    }

    /// Returns `n` such that one seed in `n` draws this trial, among the seeds from `first_seed` on. Expensive trials
    /// are rare, to keep the average run short.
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

    /// Returns the lowest seed that can draw this trial.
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
    /// The trials that are enabled for every seed. A run with `Trial::Recovery` ignores them.
    pub const ALWAYS_ON: [Trial; 10] = *Trial::ALL.first_chunk().expect("some of all");

    /// Returns the set that contains only [`Self::ALWAYS_ON`].
    #[must_use]
    pub fn always_on() -> Self {
        Self::ALWAYS_ON.into_iter().fold(Self(0), Self::with)
    }

    /// Draws the trials of an ordinary run of `seed`. The draw uses its own random generator, so it does not shift the
    /// run's other random choices.
    #[must_use]
    pub fn drawn(seed: u64) -> Self {
        // The constant is "trials" in ASCII. It separates this generator from the others of the same seed.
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

    /// Returns whether the set contains `trial`.
    #[must_use]
    pub fn has(self, trial: Trial) -> bool {
        self.0 & trial.bit() != 0
    }

    /// Returns the deliberate bugs of state machines that the set enables.
    #[must_use]
    pub fn mistakes(self) -> Vec<Mistake> {
        let is_enabled = |mistake: &Mistake| self.has(Trial::Mistake(*mistake));
        Mistake::ALL.into_iter().filter(is_enabled).collect()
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
    fn each_trial_has_its_own_name_and_bit() {
        for trial in Trial::ALL {
            assert_eq!(Trial::named(trial.name()), Some(trial));
            let alone = Trials::default().with(trial);
            let members = Trial::ALL.into_iter().filter(|it| alone.has(*it));
            assert!(members.eq([trial]));
        }
    }

    #[test]
    fn every_trial_is_drawn_and_always_on_trials_are_in_every_seed() {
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
