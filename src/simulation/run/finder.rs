//! Finds a seed that detects a rule broken on purpose.
//!
//! Seeds are tried in order, short runs before long ones, until a run fails. Which seed fails depends on every random
//! draw of the world. So the search is repeated when the world changes, and its results are kept as lines that a test
//! repeats:
//!
//! ```text
//!   vote-not-durable 7 2000 two votes in term 3 of group 5
//!          │         │  │    └ what the run reported
//!          │         │  └ milliseconds in which faults may come
//!          │         └ seed
//!          └ the broken rule; a line that starts with `#` says that no seed detected it
//! ```

use crate::plan::options::RunOptions;
use crate::run::phases::run_caught;
use crate::trace::Trace;
use margay_types::mutant::{self, Mutant};
use std::fmt;
use std::ops::RangeInclusive;

/// Longest complaint that is kept in a line, in characters.
const COMPLAINT_CHARS_MAX: usize = 140;

/// A run that detected a broken rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Detection {
    /// The rule that was broken.
    pub mutant: Mutant,
    /// The seed of the run.
    pub seed: u64,
    /// How long faults may come, in virtual milliseconds.
    pub faulty_ms: u64,
    /// What the run reported, shortened to one line.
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
    /// Reads a line. Returns `None` if it is blank or a comment.
    ///
    /// # Panics
    /// If the line is neither of these, nor a valid entry.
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

/// Runs a seed, with a rule broken if one is given. Returns what went wrong, in words.
#[must_use]
pub fn complaint(broken: Option<Mutant>, seed: u64, faulty_ms: u64) -> Option<String> {
    let options = RunOptions::of_seed(seed, faulty_ms);
    let trace = Trace::new(options.echo);
    mutant::choose(broken);
    let outcome = run_caught(&options, &trace);
    mutant::choose(None);
    outcome.err()
}

/// The first seed that detects the broken rule. `lengths` gives the milliseconds with faults, and the seeds to try.
#[must_use]
pub fn find(broken: Mutant, lengths: &[(u64, RangeInclusive<u64>)]) -> Option<Detection> {
    let runs = lengths
        .iter()
        .flat_map(|(faulty_ms, seeds)| seeds.clone().map(|seed| (seed, *faulty_ms)));
    runs.into_iter().find_map(|(seed, faulty_ms)| {
        complaint(Some(broken), seed, faulty_ms).map(|complaint| Detection {
            mutant: broken,
            seed,
            faulty_ms,
            complaint,
        })
    })
}
