//! Decides which settings `loadgen tune` recommends. This file uses no clock, file or process: a `RoundRunner` performs
//! the measurements.
//!
//! A *candidate* is a set of settings. In its *trial*, it is compared with the best settings so far, round by round,
//! until it has won or lost. A *round* is one run of each of two *sides*: side 0 without the new settings, and side 1
//! with them. The *gain* is the factor by which side 1 is better.
//!
//! Among many candidates, some will win by chance, so the trials prove nothing. Two more stages follow, in new rounds:
//!
//! 1. Each winning setting gets an *omission test*, which compares all winners with all winners but this one. Without
//!    these tests, one true gain would carry all chance winners through the next stage.
//! 2. The *confirmation* compares the starting settings with the winners that are left. If only one is left, this is
//!    its omission test too.
//!
//! In both stages, the number of rounds does not depend on their results, and the whole 95 % confidence interval must
//! show a gain. So a useless setting passes in at most about 2.5 % of its tests.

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

/// The number of rounds that the trials leave for each omission test and for the confirmation, once a candidate has
/// won. Together, these reserves take at most half of the time.
const RESERVED_ROUNDS: usize = 6;
/// The maximum number of rounds of an omission test or of the confirmation. They can exceed their reserve if the trials
/// leave time unused.
const TEST_ROUNDS_MAX: usize = 10;

/// Settings that are tried together.
pub(super) type Candidate = Vec<Setting>;

/// The part of the search to which a round belongs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stage<'a> {
    /// The trial of one candidate: its number, counted from 1, and its settings.
    Trial(usize, &'a [Setting]),
    /// The omission test of one setting.
    Omission(&'a Setting),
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

/// The omission test of one setting that had won its trial.
#[derive(Debug)]
pub(super) struct OmissionResult {
    pub(super) setting: Setting,
    /// Side 0 lacks the setting. There are no rounds if time ran out.
    pub(super) rounds: Rounds,
    pub(super) is_kept: bool,
}

#[derive(Debug, Default)]
pub(super) struct SearchResult {
    pub(super) tried: Vec<CandidateResult>,
    pub(super) omissions: Vec<OmissionResult>,
    /// The settings that went into the confirmation, each key once.
    pub(super) winners: Vec<Setting>,
    pub(super) confirmation: Rounds,
    /// Whether the confirmation succeeded, so that `winners` are recommended.
    pub(super) is_confirmed: bool,
}

pub(super) struct Search<'a> {
    /// The quantity to improve.
    goal: Figure,
    /// The latency objectives.
    slo: &'a [Condition],
}

/// Returns the number of rounds that a search with this many candidates typically takes.
pub(super) fn typical_rounds(candidates: usize) -> usize {
    candidates * (WINS_TO_ACCEPT + LOSSES_TO_REJECT) / 2
        + RESERVED_ROUNDS * test_count(candidates.min(2))
}

/// Returns the number of omission tests and confirmations that this many winning settings need at most.
const fn test_count(settings: usize) -> usize {
    if settings > 1 { settings + 1 } else { 1 }
}

/// Returns `settings` with those of `candidate` in place of earlier values of the same keys.
fn combined(settings: &[Setting], candidate: &[Setting]) -> Vec<Setting> {
    let others = settings
        .iter()
        .filter(|(key, _)| candidate.iter().all(|it| it.0 != *key));
    others.chain(candidate).cloned().collect()
}

/// Formats settings as `key=value`, separated by spaces.
pub(super) fn settings_text(settings: &[Setting]) -> String {
    Vec::from_iter(settings.iter().map(|(key, value)| format!("{key}={value}"))).join(" ")
}

impl<'a> Search<'a> {
    pub(super) const fn new(goal: Figure, slo: &'a [Condition]) -> Self {
        Self { goal, slo }
    }

    /// Runs the trial of each candidate in order. If any has won, then runs the omission tests and the confirmation.
    pub(super) fn run(
        &self,
        candidates: &[Candidate],
        runner: &mut impl RoundRunner,
    ) -> Result<SearchResult, Failure> {
        let mut result = SearchResult::default();
        self.run_trials(candidates, &mut result, runner)?;
        self.run_omission_tests(&mut result, runner)?;
        if !result.winners.is_empty() {
            let count = runner.rounds_left().clamp(ROUNDS_MIN, TEST_ROUNDS_MAX);
            let rounds = Rounds::run(runner, Stage::Confirmation, [&[], &result.winners], count)?;
            result.is_confirmed = self.is_gain_proven(&rounds) && !self.is_harmful(&rounds);
            result.confirmation = rounds;
        }
        Ok(result)
    }

    fn run_trials(
        &self,
        candidates: &[Candidate],
        result: &mut SearchResult,
        runner: &mut impl RoundRunner,
    ) -> Result<(), Failure> {
        let reserve_max = (runner.rounds_left() / 2).max(ROUNDS_MIN);
        for (candidate, number) in candidates.iter().cloned().zip(1..) {
            let (with_candidate, mut rounds) =
                (combined(&result.winners, &candidate), Rounds::default());
            // While nothing has won, a full reserve would probably stay unused, and leave candidates untried.
            let reserve = match result.winners.is_empty() {
                true => ROUNDS_MIN,
                false => (RESERVED_ROUNDS * test_count(with_candidate.len())).min(reserve_max),
            };
            let outcome = loop {
                if let Some(outcome) =
                    self.outcome(&rounds, runner.rounds_left().saturating_sub(reserve))
                {
                    break outcome;
                }
                let sides = [&result.winners[..], &with_candidate];
                if !rounds.run_round(runner, Stage::Trial(number, &candidate), sides)? {
                    break Outcome::Unfinished;
                }
            };
            if outcome == Outcome::Won {
                result.winners = with_candidate;
            }
            result.tried.push(CandidateResult {
                candidate,
                rounds,
                outcome,
            });
        }
        Ok(())
    }

    /// Tests the winners one by one, and removes each that shows no gain before the next is tested. Two settings that
    /// can replace each other therefore do not both fail.
    ///
    /// The setting with the smallest gain in its trial goes first, because it is the most likely chance winner. If time
    /// is short, it is removed without a test.
    fn run_omission_tests(
        &self,
        result: &mut SearchResult,
        runner: &mut impl RoundRunner,
    ) -> Result<(), Failure> {
        let trial_gain = |setting: &Setting| {
            let trial = result
                .tried
                .iter()
                .rfind(|it| it.outcome == Outcome::Won && it.candidate.contains(setting));
            trial
                .and_then(|it| it.rounds.ratio(self.goal))
                .map_or(1.0, |it| self.goal.gain(it.ratio))
        };
        // Among the settings of one candidate, the first is the most important, so it is tested last.
        let mut untested = Vec::from_iter(result.winners.iter().rev().cloned());
        untested.sort_by(|a, b| trial_gain(a).total_cmp(&trial_gain(b)));
        for (index, setting) in untested.iter().enumerate() {
            if result.winners.len() == 1 {
                break;
            }
            let tests_left = untested.len() - index + 1;
            let count = (runner.rounds_left() / tests_left).min(TEST_ROUNDS_MAX);
            let others = Vec::from_iter(result.winners.iter().filter(|it| *it != setting).cloned());
            let rounds = match count < ROUNDS_MIN {
                true => Rounds::default(),
                false => Rounds::run(
                    runner,
                    Stage::Omission(setting),
                    [&others, &result.winners],
                    count,
                )?,
            };
            let is_kept = self.is_gain_proven(&rounds);
            if !is_kept {
                result.winners = others;
            }
            result.omissions.push(OmissionResult {
                setting: setting.clone(),
                rounds,
                is_kept,
            });
        }
        Ok(())
    }

    /// Returns the outcome of a candidate after `rounds`, or `None` if another round is needed to decide. `rounds_left`
    /// excludes the rounds that are reserved for the later stages.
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
    /// Runs `count` rounds. Stops early if a round does not finish, or if time runs out after `ROUNDS_MIN` rounds.
    fn run(
        runner: &mut impl RoundRunner,
        stage: Stage<'_>,
        sides: [&[Setting]; 2],
        count: usize,
    ) -> Result<Self, Failure> {
        let mut rounds = Self::default();
        for done in 0..count {
            let is_out_of_time = done >= ROUNDS_MIN && runner.rounds_left() == 0;
            if is_out_of_time || !rounds.run_round(runner, stage, sides)? {
                break;
            }
        }
        Ok(rounds)
    }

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

    /// Returns the values that each of 200 searches recommends. `effects` has the p99 factor of each candidate.
    fn recommendations(
        effects: &[&str],
        rounds_left: usize,
        slo: &[Condition],
    ) -> Vec<Vec<String>> {
        let candidate =
            |(key, effect): (usize, &&str)| vec![(key.to_string(), (*effect).to_owned())];
        let candidates = Vec::from_iter(effects.iter().enumerate().map(candidate));
        let recommend = |seed| {
            let mut noise = NoisyRunner {
                random: Random::new(seed),
                run: SavedRun::of(&report()),
                rounds_left,
            };
            let result = Search::new(Figure::Of(Metric::P99), slo)
                .run(&candidates, &mut noise)
                .unwrap();
            Vec::from_iter(
                result
                    .winners
                    .into_iter()
                    .filter(|_| result.is_confirmed)
                    .map(|it| it.1),
            )
        };
        (0..200).map(recommend).collect()
    }

    fn count_confirmed(effects: [&str; 5], rounds_left: usize, slo: &[Condition]) -> usize {
        recommendations(&effects, rounds_left, slo)
            .iter()
            .filter(|it| !it.is_empty())
            .count()
    }

    #[test]
    fn a_true_gain_does_not_carry_the_chance_winners() {
        let effects = ["1", "1", "1", "0.2", "1", "1", "1"];
        let found = recommendations(&effects, typical_rounds(effects.len()), &[]);
        let exact = found.iter().filter(|it| *it == &["0.2"]).count();
        assert!(exact >= 180, "{exact} of 200");
    }

    #[test]
    fn time_is_not_left_unused_while_candidates_are_untried() {
        let candidates = Vec::from_iter((0..5).map(|key| vec![(key.to_string(), "9".to_owned())]));
        let mut noise = NoisyRunner {
            random: Random::new(1),
            run: SavedRun::of(&report()),
            rounds_left: 10,
        };
        let search = Search::new(Figure::Of(Metric::P99), &[]);
        search.run(&candidates, &mut noise).unwrap();
        assert!(noise.rounds_left <= ROUNDS_MIN + 1, "{}", noise.rounds_left);
    }

    #[test]
    fn two_true_gains_are_both_kept() {
        let found = recommendations(&["0.3", "1", "0.2"], typical_rounds(3), &[]);
        let exact = found.iter().filter(|it| *it == &["0.3", "0.2"]).count();
        assert!(exact >= 150, "{exact} of 200");
    }

    #[test]
    fn a_later_winner_replaces_the_earlier_value_of_its_key() {
        let setting = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let both = combined(
            &[setting("a", "1"), setting("b", "1")],
            &[setting("a", "2")],
        );
        assert_eq!(settings_text(&both), "b=1 a=2");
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
