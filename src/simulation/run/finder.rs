//! Finds a seed with which the simulator detects a *mutant*, which is a bug that is switched on deliberately. Such a
//! seed shows that the checkers can catch the bug.
//!
//! Seeds are tried in order until a run fails. Which seed fails depends on every random draw of the simulation, so the
//! search must be repeated when the simulation changes. Each result is saved as a line, which a test replays:
//!
//! ```text
//!   vote-not-durable 7 2000 two votes in term 3 of group 5
//!          │         │  │    └ the error that the run reported
//!          │         │  └ for how many milliseconds faults are injected
//!          │         └ the seed
//!          └ the mutant; a line that starts with `#` says that no seed detected it
//! ```

use crate::plan::options::RunOptions;
use crate::run::phases::run_caught;
use crate::trace::Trace;
use margay_types::mutant::{self, Mutant};
use std::fmt;
use std::ops::RangeInclusive;

/// The maximum length of the error message in a line, in characters.
const COMPLAINT_CHARS_MAX: usize = 140;

/// A run that detected a mutant (a deliberate bug).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Detection {
    /// The mutant that was switched on.
    pub mutant: Mutant,
    /// The seed of the run.
    pub seed: u64,
    /// For how long faults were injected, in virtual milliseconds.
    pub faulty_ms: u64,
    /// The error that the run reported. `Display` shortens it to one line.
    pub complaint: String,
}

impl fmt::Display for Detection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            mutant,
            seed,
            faulty_ms,
            complaint,
        } = self;
        let complaint = complaint.replace('\n', " ");
        let complaint: String = complaint.chars().take(COMPLAINT_CHARS_MAX).collect();
        write!(
            formatter,
            "{} {seed} {faulty_ms} {complaint}",
            mutant.name()
        )
    }
}

impl Detection {
    /// Parses a line that `Display` has written. Returns `None` if the line is empty or a comment.
    ///
    /// # Panics
    /// Panics if any other line does not begin with a mutant's name, a seed and a number of milliseconds.
    #[must_use]
    pub fn of_line(line: &str) -> Option<Self> {
        if line.is_empty() || line.starts_with('#') {
            return None;
        }
        let mut words = line.splitn(4, ' ');
        let mut word = || words.next().unwrap_or_default();
        let (name, seed, faulty_ms) = (word(), word().parse(), word().parse());
        let (Some(mutant), Ok(seed), Ok(faulty_ms)) = (Mutant::named(name), seed, faulty_ms) else {
            panic!("`{line}` names no rule, seed and length");
        };
        Some(Self {
            mutant,
            seed,
            faulty_ms,
            complaint: word().to_owned(),
        })
    }
}

/// Runs a seed, with the mutant `enabled` switched on if one is given. Returns the error of the run, or `None` if the
/// run passes.
#[must_use]
pub fn complaint(enabled: Option<Mutant>, seed: u64, faulty_ms: u64) -> Option<String> {
    let options = RunOptions::of_seed(seed, faulty_ms);
    let trace = Trace::new(options.echo);
    mutant::choose(enabled);
    let outcome = run_caught(&options, &trace);
    mutant::choose(None);
    outcome.err()
}

/// Returns the first run that detects the mutant `enabled`. Each item of `searches` is a pair: for how many
/// milliseconds to inject faults, and which seeds to try with that duration.
#[must_use]
pub fn find(enabled: Mutant, searches: &[(u64, RangeInclusive<u64>)]) -> Option<Detection> {
    let runs = searches
        .iter()
        .flat_map(|(faulty_ms, seeds)| seeds.clone().map(|seed| (seed, *faulty_ms)));
    runs.into_iter().find_map(|(seed, faulty_ms)| {
        complaint(Some(enabled), seed, faulty_ms).map(|complaint| Detection {
            mutant: enabled,
            seed,
            faulty_ms,
            complaint,
        })
    })
}
