//! Publishes the result of `loadgen tune` as a Markdown page, and as a JSON object whose keys scripts rely on. If new
//! settings are recommended, it also writes them to a *profile*, which is a configuration file for the server.
//!
//! By this point, the search has tried several *candidates*, which are sets of settings. It measured each in *rounds*.
//! A round is one run without the candidate (side 0) and one with it (side 1).
//!
//! If any candidates won, the search ended with the *confirmation*: new rounds that compare the starting settings with
//! all winners combined. The winners are recommended only if they also won that comparison.

use super::candidates::hidden_cost;
use super::search::{CandidateResult, Outcome, Rounds, SearchResult, settings_text};
use super::trials::{CONFIRMATION_FOLDER, START_FOLDER};
use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::options::{Output, Tune};
use crate::plan::condition::{Condition, Figure, Metric};
use crate::reports::directory::ReportDirectory;
use crate::reports::report::SCHEMA;
use crate::reports::report_text::{figure, value};
use crate::reports::saved_run::SavedRun;
use crate::servers::build;
use crate::studies::page;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

const PROFILE: &str = "profile.toml";
const PAGE: &str = "report.md";

/// A quantity counts as having got worse if its gain is below this value. The *gain* is the factor by which the
/// quantity improved, so 1 means no change.
const WORSE_BELOW_GAIN: f64 = 0.95;

/// The result of a search, with the context that is needed to report it.
pub(super) struct Advice<'a> {
    options: &'a Tune,
    /// The quantity that the search tried to improve.
    goal: Figure,
    /// The first run, which had the starting settings.
    first_run: SavedRun,
    result: SearchResult,
}

impl<'a> Advice<'a> {
    pub(super) const fn new(options: &'a Tune, first_run: SavedRun, result: SearchResult) -> Self {
        Self {
            options,
            goal: options.tuning.goal.figure(options.run.rate),
            first_run,
            result,
        }
    }

    /// Writes and prints the result. Then fails if no candidate could be measured, or if a latency objective of `--slo`
    /// is missed.
    pub(super) fn publish(&self, out: &ReportDirectory, console: Console) -> Result<(), Failure> {
        let (text, json) = (self.text(), self.json().to_string());
        console.print_status(&format!("\n{text}"));
        let mut opening = format!("# Tuning for {}\n\n```\n{text}\n```", self.goal.name());
        if self.result.is_confirmed {
            let profile = self.profile();
            out.write(PROFILE, &profile)?;
            opening += &format!("\n\n```toml\n{profile}\n```");
            console.print_status(&format!(
                "use      margay run --profile {}",
                out.path().join(PROFILE).display()
            ));
        }
        out.write("tune.json", &json)?;
        let page_folder = self
            .result
            .confirmation
            .side(0)
            .next()
            .map_or(START_FOLDER, |_| CONFIRMATION_FOLDER);
        page::write(
            &out.path().join(PAGE),
            opening,
            &[out.path().join(page_folder)],
        )?;
        console.print_status(&format!("report   {}", out.path().join(PAGE).display()));
        if console.output() == Output::Json {
            console.print_result(&json)?;
        }
        self.require_success()
    }

    /// Fails if no candidate could be measured, or if a latency objective is missed.
    fn require_success(&self) -> Result<(), Failure> {
        if self
            .result
            .tried
            .iter()
            .all(|it| it.rounds.side(0).next().is_none())
        {
            return Err(Failure::new(
                Exit::Invalid,
                "no candidate could be measured",
            ));
        }
        let missed = self.missed_objectives();
        if missed.is_empty() {
            return Ok(());
        }
        Err(Failure::new(
            Exit::ConditionFalse,
            "no setting that was tried reaches --slo",
        )
        .with("at best", missed.join("\n"))
        .remedy("lower the load, or take a faster disk: `loadgen floor` shows its own latency"))
    }

    /// Describes each latency objective that the recommended settings miss, judged by the median of their runs. If no
    /// change is recommended, the starting settings are judged instead.
    fn missed_objectives(&self) -> Vec<String> {
        let result = &self.result;
        let mut runs = Vec::from_iter(result.confirmation.side(result.is_confirmed.into()));
        if runs.is_empty() {
            let before_first_win = result
                .tried
                .iter()
                .take_while(|it| it.outcome != Outcome::Won);
            runs.extend(
                before_first_win
                    .flat_map(|it| it.rounds.side(0))
                    .chain([&self.first_run]),
            );
        }
        let describe = |slo: &Condition| {
            let mut values =
                Vec::from_iter(runs.iter().filter_map(|it| it.operations.value(slo.metric)));
            values.sort_by(f64::total_cmp);
            let median = values.get(values.len() / 2).copied();
            let text = format!(
                "{} is {} ({})",
                slo.metric.name(),
                value(slo.metric, median),
                slo.text
            );
            median.is_none_or(|it| slo.is_true_for(it)).then_some(text)
        };
        self.options
            .tuning
            .slo
            .iter()
            .filter_map(describe)
            .collect()
    }

    /// Returns the summary for people: a line for each candidate, then the confirmation, the notes and the conclusion.
    fn text(&self) -> String {
        let line = |tried: &CandidateResult| {
            let outcome = match tried.outcome {
                Outcome::Won => "won",
                Outcome::NoGain => "no steady gain",
                Outcome::Harmful => "it breaks --slo, or fails operations",
                Outcome::Unfinished => "a run did not finish",
                Outcome::NoTime => "undecided, for lack of --time",
            };
            let change = change_text(&tried.rounds, self.goal).map(|it| format!("; {it}"));
            format!(
                "tried    {}: {outcome}{}",
                settings_text(&tried.candidate),
                change.unwrap_or_default()
            )
        };
        let mut lines = Vec::from_iter(self.result.tried.iter().map(line));
        lines.extend(self.confirmation_text().map(|it| format!("again    {it}")));
        lines.extend(self.notes().iter().map(|it| format!("note     {it}")));
        let may_have_gain = self
            .result
            .tried
            .iter()
            .any(|it| matches!(it.outcome, Outcome::Won | Outcome::NoTime));
        lines.push(match (self.result.is_confirmed, may_have_gain) {
            (true, _) => format!(
                "result   confirmed; cost: {}",
                costs(&self.result.confirmation, None)
            ),
            (false, true) => {
                "result   nothing helped for sure: keep your settings, or give more --time"
                    .to_owned()
            }
            (false, false) if !self.notes().is_empty() => {
                "result   nothing helped, but the notes leave a doubt".to_owned()
            }
            (false, false) => "result   nothing helped: keep your settings".to_owned(),
        });
        lines.join("\n")
    }

    /// Describes the result of the confirmation, or returns `None` if it has no ratio for the goal.
    fn confirmation_text(&self) -> Option<String> {
        let rounds = &self.result.confirmation;
        let (ratio, count) = (rounds.ratio(self.goal)?, rounds.side(0).count());
        Some(format!(
            "{} in {count} new rounds: ratio {:.2}, 95 % interval {:.2} .. {:.2}",
            change_text(rounds, self.goal)?,
            ratio.ratio,
            ratio.low,
            ratio.high
        ))
    }

    /// Returns caveats about the result, such as unoptimised builds or invalid runs.
    fn notes(&self) -> Vec<String> {
        let unoptimised = Vec::from_iter(self.first_run.unoptimised.iter().map(String::as_str));
        let mut notes =
            Vec::from_iter(build::warning(&unoptimised).map(|it| format!("NO MEASUREMENT: {it}")));
        let rounds = self
            .result
            .tried
            .iter()
            .map(|it| &it.rounds)
            .chain([&self.result.confirmation]);
        let runs = Vec::from_iter(rounds.flat_map(|it| it.side(0).chain(it.side(1))));
        let verdicts = runs.iter().flat_map(|it| &it.verdict);
        let suspect_count = verdicts
            .filter(|it| it.limited_by_generator || !it.valid)
            .count();
        if suspect_count > 0 {
            notes.push(format!(
                "{suspect_count} of {} runs were invalid or limited by the generator",
                runs.len()
            ));
        }
        if self.goal == Figure::Of(Metric::P99) && self.options.run.rate.is_none() {
            notes.push("without --rate, this is the latency of a node at its limit".to_owned());
        }
        notes
    }

    /// Maps the key of each recommended setting to its value, and to the rounds in which its candidate won. If several
    /// winners set the same key, the last one counts.
    fn recommended(&self) -> BTreeMap<&str, (&str, &Rounds)> {
        let won = self
            .result
            .tried
            .iter()
            .filter(|it| self.result.is_confirmed && it.outcome == Outcome::Won);
        won.flat_map(|it| {
            it.candidate
                .iter()
                .map(|(key, value)| (&key[..], (&value[..], &it.rounds)))
        })
        .collect()
    }

    /// Returns the new profile as TOML. It extends the profile that the runs used, and adds the user's `--set` values
    /// and the recommended settings.
    fn profile(&self) -> String {
        let nodes = &self.options.run.nodes;
        let parent = nodes.profile.as_deref().unwrap_or("base");
        // Make the path of the parent profile absolute. The server would resolve a relative path from the directory of
        // the new profile.
        let file = Path::new(parent)
            .canonicalize()
            .ok()
            .filter(|it| it.is_file());
        let parent = file.map_or(parent.to_owned(), |it| it.display().to_string());
        let mut lines = vec![
            "# Found by `loadgen tune` on one node. Each gain is on top of earlier ones."
                .to_owned(),
        ];
        lines.extend(
            self.confirmation_text()
                .map(|it| format!("# Together: {it}")),
        );
        lines.extend(self.notes().iter().map(|it| format!("# Note: {it}")));
        lines.push(format!("extends = {}\n\n[node]", toml::Value::from(parent)));
        let user_settings = nodes
            .set
            .iter()
            .map(|(key, value)| (&key[..], (&value[..], "from --set".to_owned())));
        let won = self
            .recommended()
            .into_iter()
            .map(|(key, (value, rounds))| {
                let gain = change_text(rounds, self.goal).unwrap_or_default();
                (
                    key,
                    (
                        value,
                        format!(
                            "gain: {gain}; cost: {}",
                            costs(rounds, hidden_cost(key, value))
                        ),
                    ),
                )
            });
        for (key, (value, why)) in BTreeMap::from_iter(user_settings.chain(won)) {
            let value = value
                .parse()
                .map_or_else(|_| value.into(), toml::Value::Integer);
            lines.push(format!("{key} = {value}  # {why}"));
        }
        lines.join("\n")
    }

    fn json(&self) -> Value {
        let tried = self.result.tried.iter().map(|it| {
            let settings = BTreeMap::from_iter(it.candidate.clone());
            json!({"settings": settings, "result": it.outcome, "ratio": it.rounds.ratio(self.goal)})
        });
        let settings = self
            .recommended()
            .into_iter()
            .map(|(key, (value, _))| (key, value));
        json!({
            "schema": SCHEMA,
            "metric": self.goal.name(),
            "changed": self.result.is_confirmed,
            "settings": BTreeMap::from_iter(settings),
            "confirmation": self.result.confirmation.ratio(self.goal),
            "tried": Vec::from_iter(tried),
            "missed": self.missed_objectives(),
            "notes": self.notes(),
        })
    }
}

/// Formats the change of a quantity as "NAME BEFORE -> AFTER". Returns `None` if the rounds give no ratio for it.
fn change_text(rounds: &Rounds, quantity: Figure) -> Option<String> {
    let ratio = rounds.ratio(quantity)?;
    Some(format!(
        "{} {} -> {}",
        quantity.name(),
        figure(quantity, ratio.base),
        figure(quantity, ratio.new)
    ))
}

/// Lists which of the throughput, p50, p99 and the servers' costs per operation got worse in `rounds`. Appends
/// `extra_cost`, which describes a cost that the runs cannot measure.
fn costs(rounds: &Rounds, extra_cost: Option<&str>) -> String {
    let figures = [Metric::Throughput, Metric::P50, Metric::P99]
        .map(Figure::Of)
        .into_iter()
        .chain(Figure::COSTS);
    let worse = figures.filter(|quantity| {
        rounds
            .ratio(*quantity)
            .is_some_and(|it| quantity.gain(it.ratio) < WORSE_BELOW_GAIN)
    });
    let costs = worse
        .filter_map(|quantity| change_text(rounds, quantity))
        .chain(extra_cost.map(str::to_owned));
    costs
        .reduce(|all, next| format!("{all}, {next}"))
        .unwrap_or("none seen".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::{Arguments, LoadgenCommand};
    use crate::reports::report::tests::report;
    use clap::Parser;

    #[test]
    fn a_profile_has_what_was_given_and_the_last_winner_of_each_key() {
        let line = "loadgen tune --data d --goal latency --profile vm \
            --set a.b=8MiB --set a.c=1 --slo p99=1ms";
        let LoadgenCommand::Tune(options) = Arguments::parse_from(line.split(' ')).verb else {
            unreachable!("`tune` was typed");
        };
        let tried = [
            ("2", Outcome::Won),
            ("3", Outcome::Won),
            ("4", Outcome::NoGain),
        ];
        let tried = tried.map(|(value, outcome)| CandidateResult {
            candidate: vec![("a.c".to_owned(), value.to_owned())],
            rounds: Rounds::default(),
            outcome,
        });
        let result = SearchResult {
            tried: tried.into(),
            is_confirmed: true,
            ..SearchResult::default()
        };
        let advice = Advice::new(&options, SavedRun::of(&report()), result);
        let expected = "extends = 'vm'\n[node]\na.b = '8MiB'\na.c = 3";
        assert_eq!(advice.profile().parse::<toml::Table>(), expected.parse());
        assert_eq!(advice.missed_objectives(), ["p99 is 4.8 ms (p99=1ms)"]);
    }
}
