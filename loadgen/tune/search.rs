//! Decides which settings `loadgen tune` recommends. This file uses no clock, file or process: a `RoundRunner` performs
//! the measurements.
//!
//! A *candidate* is a set of settings. In its *trial*, it is compared with the best settings so far, round by round,
//! until it has won or lost. A *round* is one run of each of two *sides*: side 0 without the new settings, and side 1
//! with them. The *gain* is the factor by which side 1 is better.
//!
//! Among many candidates, some will win by chance, so the trials prove nothing. The search therefore ends with a
//! *confirmation*: new rounds that compare the starting settings with all winners combined. The number of these rounds
//! does not depend on their results. The whole 95 % confidence interval must show a gain, so useless settings are
//! confirmed in at most about 2.5 % of searches.

use crate::failure::Failure;
use crate::plan::condition::{Condition, Figure, Metric};
use crate::plan::nodes::Setting;
use crate::reports::saved_run::SavedRun;
use crate::studies::ratio::Ratio;
use serde::Serialize;

/// The smallest gain that justifies changing a setting: 5 %.
const GAIN_MIN: f64 = 1.05;

/// The number of *good* rounds after which a trial ends at the latest. A round is good if it shows a gain of at least
/// `GAIN_MIN`. The candidate is then accepted unless it is `Harmful`, even if the confidence interval is still too wide
/// to prove the gain.
const WINS_TO_ACCEPT: usize = 4;
/// The number of *bad* rounds after which a candidate is rejected. A round is bad if it does not show a gain of at
/// least `GAIN_MIN`. The number is above 1, so that a single stall of the host does not reject the candidate.
const LOSSES_TO_REJECT: usize = 2;

/// The smallest number of rounds for which a confidence interval can be computed.
pub(super) const ROUNDS_MIN: usize = 2;

/// The maximum number of rounds that are reserved for the confirmation before the trials begin.
const RESERVED_ROUNDS_MAX: usize = 6;
/// The maximum number of rounds that the confirmation runs. It can exceed its reserve if the trials leave time unused.
const CONFIRMATION_ROUNDS_MAX: usize = 10;

/// Settings that are tried together.
pub(super) type Candidate = Vec<Setting>;

/// The part of the search to which a round belongs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stage<'a> {
    /// The trial of one candidate: its number, counted from 1, and its settings.
    Trial(usize, &'a [Setting]),
    Confirmation,
}

/// Performs the runs for the search. The real implementation starts nodes, and tests simulate results with seeded
/// noise.
pub(super) trait RoundRunner {
    /// Returns how many more rounds fit into the remaining time.
    fn rounds_left(&self) -> usize;

    /// Runs each side once, with the settings in `sides`. `number` counts the rounds of this stage from 1. Returns
    /// `None` if one of the runs did not finish.
    fn round(
        &mut self,
        stage: Stage<'_>,
        number: u16,
        sides: [&[Setting]; 2],
    ) -> Result<Option<[SavedRun; 2]>, Failure>;
}

/// The runs of two sides, round by round.
#[derive(Debug, Default)]
pub(super) struct Rounds(Vec<[SavedRun; 2]>);

/// The outcome of a candidate's trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Outcome {
    Won,
    NoGain,
    /// The candidate improved the goal, but caused more failed operations or broke a latency objective.
    Harmful,
    /// One of the runs did not finish.
    Unfinished,
    /// Time ran out before the trial was decided.
    NoTime,
}

#[derive(Debug)]
pub(super) struct CandidateResult {
    pub(super) candidate: Candidate,
    pub(super) rounds: Rounds,
    pub(super) outcome: Outcome,
}

#[derive(Debug, Default)]
pub(super) struct SearchResult {
    pub(super) tried: Vec<CandidateResult>,
    pub(super) confirmation: Rounds,
    /// Whether the confirmation succeeded, so that the winning candidates are recommended.
    pub(super) is_confirmed: bool,
}

pub(super) struct Search<'a> {
    /// The quantity to improve.
    goal: Figure,
    /// The latency objectives.
    slo: &'a [Condition],
}

/// Returns the number of rounds that a search with this many candidates typically takes.
pub(super) const fn typical_rounds(candidates: usize) -> usize {
    candidates * (WINS_TO_ACCEPT + LOSSES_TO_REJECT) / 2 + RESERVED_ROUNDS_MAX
}

/// Formats settings as `key=value`, separated by spaces.
pub(super) fn settings_text(settings: &[Setting]) -> String {
    Vec::from_iter(settings.iter().map(|(key, value)| format!("{key}={value}"))).join(" ")
}

impl<'a> Search<'a> {
    pub(super) const fn new(goal: Figure, slo: &'a [Condition]) -> Self {
        Self { goal, slo }
    }

    /// Runs the trial of each candidate in order, and then the confirmation if any candidate has won.
    pub(super) fn run(
        &self,
        candidates: &[Candidate],
        runner: &mut impl RoundRunner,
    ) -> Result<SearchResult, Failure> {
        let reserve = (runner.rounds_left() / 2).clamp(ROUNDS_MIN, RESERVED_ROUNDS_MAX);
        let (mut result, mut best) = (SearchResult::default(), Vec::new());
        for (candidate, number) in candidates.iter().cloned().zip(1..) {
            let (combined, mut rounds) = ([&best[..], &candidate].concat(), Rounds::default());
            let outcome = loop {
                if let Some(outcome) =
                    self.outcome(&rounds, runner.rounds_left().saturating_sub(reserve))
                {
                    break outcome;
                }
                if !rounds.run_round(
                    runner,
                    Stage::Trial(number, &candidate),
                    [&best, &combined],
                )? {
                    break Outcome::Unfinished;
                }
            };
            if outcome == Outcome::Won {
                best = combined;
            }
            result.tried.push(CandidateResult {
                candidate,
                rounds,
                outcome,
            });
        }
        if best.is_empty() {
            return Ok(result);
        }
        let rounds = &mut result.confirmation;
        for done in 0..runner
            .rounds_left()
            .clamp(ROUNDS_MIN, CONFIRMATION_ROUNDS_MAX)
        {
            let is_out_of_time = done >= ROUNDS_MIN && runner.rounds_left() == 0;
            if is_out_of_time || !rounds.run_round(runner, Stage::Confirmation, [&[], &best])? {
                break;
            }
        }
        result.is_confirmed = self.is_gain_proven(rounds) && !self.is_harmful(rounds);
        Ok(result)
    }

    /// Returns the outcome of a candidate after `rounds`, or `None` if another round is needed to decide. `rounds_left`
    /// excludes the rounds that are reserved for the confirmation.
    fn outcome(&self, rounds: &Rounds, rounds_left: usize) -> Option<Outcome> {
        let count = rounds.0.len();
        if count < ROUNDS_MIN {
            return (count == 0 && rounds_left < ROUNDS_MIN).then_some(Outcome::NoTime);
        }
        let gain = |[a, b]: &[SavedRun; 2]| {
            Some(
                self.goal
                    .gain(b.figure(self.goal, None)? / a.figure(self.goal, None)?),
            )
        };
        let wins = rounds
            .0
            .iter()
            .filter(|it| gain(it) >= Some(GAIN_MIN))
            .count();
        if count - wins >= LOSSES_TO_REJECT {
            Some(Outcome::NoGain)
        } else if self.is_gain_proven(rounds)
            || wins == WINS_TO_ACCEPT
            || (rounds_left == 0 && wins == count)
        {
            Some(if self.is_harmful(rounds) {
                Outcome::Harmful
            } else {
                Outcome::Won
            })
        } else {
            (rounds_left == 0).then_some(Outcome::NoTime)
        }
    }

    /// Returns whether the whole confidence interval shows a gain, and the estimated gain is at least `GAIN_MIN`.
    fn is_gain_proven(&self, rounds: &Rounds) -> bool {
        let gains = rounds.ratio(self.goal).map(|it| it.gains(self.goal));
        gains.is_some_and(|[worst, estimate, _]| worst > 1.0 && estimate >= GAIN_MIN)
    }

    /// Returns whether side 1 does harm: either it has more failed operations than side 0, or one of its latencies is
    /// worse than on side 0 and misses an objective.
    fn is_harmful(&self, rounds: &Rounds) -> bool {
        let errors = |side| {
            rounds
                .side(side)
                .filter_map(|it| it.operations.value(Metric::Errors))
                .sum::<f64>()
        };
        // A `Condition` describes a failure, so `is_true_for` means that the objective is missed.
        let is_broken = |slo: &Condition| {
            let ratio = rounds.ratio(Figure::Of(slo.metric));
            ratio.is_some_and(|it| it.ratio > 1.0 && slo.is_true_for(it.new))
        };
        errors(1) > errors(0) || self.slo.iter().any(is_broken)
    }
}

impl Rounds {
    /// Returns the runs of side 0 or 1, one per round.
    pub(super) fn side(&self, side: usize) -> impl Iterator<Item = &SavedRun> {
        self.0.iter().map(move |it| &it[side])
    }

    /// Returns the paired ratio of side 1 to side 0, as `loadgen compare` computes it. Returns `None` if there are too
    /// few rounds, or if a run lacks the figure.
    pub(super) fn ratio(&self, figure: Figure) -> Option<Ratio> {
        let values = |side| {
            self.side(side)
                .map(|it| it.figure(figure, None))
                .collect::<Option<Vec<_>>>()
        };
        let (base, new) = (values(0)?, values(1)?);
        (base.len() >= ROUNDS_MIN).then(|| Ratio::paired(&base, &new))
    }

    /// Runs one more round and records it. Returns `false`, and records nothing, if the round did not finish.
    fn run_round(
        &mut self,
        runner: &mut impl RoundRunner,
        stage: Stage<'_>,
        sides: [&[Setting]; 2],
    ) -> Result<bool, Failure> {
        let number = u16::try_from(self.0.len() + 1).expect("a stage has few rounds");
        Ok(runner
            .round(stage, number, sides)?
            .map(|it| self.0.push(it))
            .is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::report::tests::report;
    use margay_types::Random;

    /// Simulates noisy runs. Each setting is a factor that multiplies the p99 and divides the p50. About one run in
    /// thirty also has a stall.
    struct NoisyRunner {
        random: Random,
        run: SavedRun,
        rounds_left: usize,
    }

    impl RoundRunner for NoisyRunner {
        fn rounds_left(&self) -> usize {
            self.rounds_left
        }

        fn round(
            &mut self,
            _: Stage<'_>,
            _: u16,
            sides: [&[Setting]; 2],
        ) -> Result<Option<[SavedRun; 2]>, Failure> {
            self.rounds_left = self.rounds_left.checked_sub(1).expect("it keeps its time");
            Ok(Some(sides.map(|settings| {
                let effect: f64 = settings
                    .iter()
                    .map(|it| it.1.parse::<f64>().unwrap())
                    .product();
                let noise = 1.0 + (self.random.next_number() % 500) as f64 / 1e3;
                let stall = if self.random.next_number().is_multiple_of(30) {
                    8.0
                } else {
                    1.0
                };
                let mut run = self.run.clone();
                let latency = run
                    .operations
                    .write
                    .as_mut()
                    .unwrap()
                    .latency_us
                    .as_mut()
                    .unwrap();
                latency.p99 *= effect * noise * stall;
                latency.p50 /= effect;
                run
            })))
        }
    }

    /// Returns how many of 200 searches recommend a change. `effects` has the p99 factor of each candidate.
    fn count_confirmed(effects: [&str; 5], rounds_left: usize, slo: &[Condition]) -> usize {
        let candidates = effects.map(|it| vec![("key".to_owned(), it.to_owned())]);
        let is_recommended = |seed: &u64| {
            let mut noise = NoisyRunner {
                random: Random::new(*seed),
                run: SavedRun::of(&report()),
                rounds_left,
            };
            let result = Search::new(Figure::Of(Metric::P99), slo).run(&candidates, &mut noise);
            result.unwrap().is_confirmed
        };
        (0..200).filter(is_recommended).count()
    }

    #[test]
    fn candidates_that_are_all_the_same_are_hardly_ever_recommended() {
        for rounds in [4, 7, typical_rounds(5), 100] {
            let count = count_confirmed(["1"; 5], rounds, &[]);
            assert!(count <= 5, "{count} in {rounds} rounds");
        }
    }

    #[test]
    fn a_true_gain_is_found_unless_it_breaks_an_objective() {
        let effects = ["1", "2", "0.2", "1", "1"];
        let count = count_confirmed(effects, typical_rounds(5), &[]);
        assert!(count >= 190, "{count}");
        let slo = [Condition::parse_objective("p50=1ms").unwrap()];
        assert!(count_confirmed(effects, typical_rounds(5), &slo) <= 5);
    }
}
