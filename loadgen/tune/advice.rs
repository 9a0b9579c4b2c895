//! Publishes the result of `loadgen tune` as a Markdown page, and as a JSON object whose keys scripts rely on. If new
//! settings are recommended, it also writes them to a *profile*, which is a configuration file for the server.
//!
//! By this point, the search has tried several *candidates*, which are sets of settings. It measured each in *rounds*.
//! A round is one run without the candidate (side 0) and one with it (side 1).
//!
//! If several settings won, each was then left out in an *omission test*. The search ended with the *confirmation*: new
//! rounds that compare the starting settings with the remaining winners. These are recommended only if they also won
//! that comparison.

use super::candidates::hidden_cost;
use super::node_config::NodeConfig;
use super::profile::{ProfileLine, StartingProfile};
use super::search::{
    CandidateResult, OmissionResult, Outcome, Rounds, SearchResult, settings_text,
};
use super::trials::{CONFIRMATION_FOLDER, START_FOLDER};
use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::options::{Output, Tune};
use crate::plan::condition::{Condition, Figure, Metric};
use crate::reports::directory::ReportDirectory;
use crate::reports::markdown;
use crate::reports::report::SCHEMA;
use crate::reports::report_text::figure;
use crate::reports::saved_run::SavedRun;
use crate::reports::verdict::missed_limit;
use crate::servers::build;
use crate::studies::page;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const PROFILE: &str = "profile.toml";
const PAGE: &str = "report.md";

/// A quantity counts as having got worse if its gain is below this value. The *gain* is the factor by which the
/// quantity improved, so 1 means no change.
const WORSE_BELOW_GAIN: f64 = 0.95;

/// The result of a search, with the context that is needed to report it.
pub(super) struct Advice<'a> {
    options: &'a Tune,
    config: &'a NodeConfig,
    /// The quantity that the search tried to improve.
    goal: Figure,
    /// The first run, which had the starting settings.
    first_run: SavedRun,
    result: SearchResult,
}

impl<'a> Advice<'a> {
    pub(super) const fn new(
        options: &'a Tune,
        config: &'a NodeConfig,
        first_run: SavedRun,
        result: SearchResult,
    ) -> Self {
        Self {
            options,
            config,
            goal: options.tuning.goal.figure(options.run.rate),
            first_run,
            result,
        }
    }

    /// Writes and prints the result. Then fails if no candidate could be measured, or if a latency objective of `--slo`
    /// is missed.
    pub(super) fn publish(
        &self,
        start: &StartingProfile,
        out: &ReportDirectory,
        console: Console,
    ) -> Result<(), Failure> {
        let (text, json) = (self.text(), self.json().to_string());
        console.print_status(&format!("\n{text}"));
        let mut opening = format!(
            "# Tuning for {}\n\n{}",
            self.goal.name(),
            markdown::block("", &text)
        );
        if self.result.is_confirmed {
            let profile = self.profile(start);
            out.write(PROFILE, &profile)?;
            opening += &format!("\n\n{}", markdown::block("toml", &profile));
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
        let remedy = "lower the load, or take a faster disk: `loadgen floor` shows its own latency";
        let remedy = match self.notes().is_empty() {
            true => remedy.to_owned(),
            false => format!("first remove the causes of the notes above\nthen {remedy}"),
        };
        Err(Failure::new(
            Exit::ConditionFalse,
            "no setting that was tried reaches --slo",
        )
        .with("at best", missed.join("\n"))
        .remedy(remedy))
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
            missed_limit(slo, values.get(values.len() / 2).copied())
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
        lines.extend(
            self.result
                .omissions
                .iter()
                .map(|it| self.omission_line(it)),
        );
        lines.extend(self.confirmation_text().map(|it| format!("again    {it}")));
        lines.extend(self.notes().iter().map(|it| format!("note     {it}")));
        let may_have_gain = self
            .result
            .tried
            .iter()
            .any(|it| matches!(it.outcome, Outcome::Won | Outcome::NoTime));
        lines.push(match (self.result.is_confirmed, may_have_gain) {
            (true, _) => format!(
                "result   confirmed{}; cost: {}",
                if self.notes().is_empty() {
                    ""
                } else {
                    ", but the notes leave a doubt"
                },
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
        let removal = |key| {
            format!(
                "do       remove {key} from the configuration file, or it overrides the profile"
            )
        };
        lines.extend(self.overridden_keys().into_iter().map(removal));
        lines.join("\n")
    }

    fn omission_line(&self, test: &OmissionResult) -> String {
        let (key, value) = &test.setting;
        let outcome = match (change_text(&test.rounds, self.goal), test.is_kept) {
            (Some(change), true) => format!("kept; {change}"),
            (Some(change), false) => format!("dropped, no sure gain of its own; {change}"),
            (None, _) => "dropped, because it could not be tested in --time".to_owned(),
        };
        format!("omitted  {key}={value}: {outcome}")
    }

    /// Returns the keys of the new profile's own settings that the node's configuration file also states.
    fn overridden_keys(&self) -> BTreeSet<&str> {
        let given = self
            .options
            .run
            .nodes
            .set
            .iter()
            .map(|(key, _)| key.as_str());
        let keys = given.chain(self.recommended().into_keys());
        keys.filter(|key| self.result.is_confirmed && self.config.value(key).is_some())
            .collect()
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
        let warning = build::warning(&self.first_run.unoptimised);
        let mut notes = Vec::from_iter(warning.map(|it| format!("NO MEASUREMENT: {it}")));
        let rounds = self
            .result
            .tried
            .iter()
            .map(|it| &it.rounds)
            .chain(self.result.omissions.iter().map(|it| &it.rounds))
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

    /// Maps the key of each recommended setting to its value, and to the rounds that prove its own gain. These are the
    /// rounds of its omission test, or those of the confirmation if it is the only setting.
    fn recommended(&self) -> BTreeMap<&str, (&str, &Rounds)> {
        let result = &self.result;
        let winners = result.winners.iter().filter(|_| result.is_confirmed);
        let with_rounds = winners.map(|setting| {
            let test = result
                .omissions
                .iter()
                .find(|it| it.setting == *setting && result.winners.len() > 1);
            (
                &setting.0[..],
                (
                    &setting.1[..],
                    test.map_or(&result.confirmation, |it| &it.rounds),
                ),
            )
        });
        with_rounds.collect()
    }

    /// Returns the new profile as TOML. It has the settings of `start`, the user's `--set` values and the recommended
    /// settings.
    fn profile(&self, start: &StartingProfile) -> String {
        let mut lines = vec![
            "# Found by `loadgen tune` on one node. Each gain is against leaving that setting out."
                .to_owned(),
        ];
        lines.extend(
            self.confirmation_text()
                .map(|it| format!("# Together: {it}")),
        );
        lines.extend(self.notes().iter().map(|it| format!("# Note: {it}")));
        let line = |key: &str, value: &str, comment| ProfileLine {
            key: key.to_owned(),
            value: value.to_owned(),
            comment,
        };
        let given = self.options.run.nodes.set.iter();
        let given = given.map(|(key, value)| line(key, value, "from --set".to_owned()));
        let won = self
            .recommended()
            .into_iter()
            .map(|(key, (value, rounds))| {
                let gain = change_text(rounds, self.goal).unwrap_or_default();
                let cost = costs(rounds, hidden_cost(key, value));
                line(key, value, format!("gain: {gain}; cost: {cost}"))
            });
        lines.push(start.text_with(given.chain(won)));
        lines.join("\n")
    }

    fn json(&self) -> Value {
        let tried = self.result.tried.iter().map(|it| {
            let settings = BTreeMap::from_iter(it.candidate.clone());
            json!({"settings": settings, "result": it.outcome, "ratio": it.rounds.ratio(self.goal)})
        });
        let omitted = self.result.omissions.iter().map(|it| {
            let (key, value) = &it.setting;
            let ratio = it.rounds.ratio(self.goal);
            json!({"key": key, "value": value, "kept": it.is_kept, "ratio": ratio})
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
            "omitted": Vec::from_iter(omitted),
            "overridden_by_config": self.overridden_keys(),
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
    fn a_profile_has_what_was_given_and_what_has_won() {
        let line = "loadgen tune --data d --goal latency --profile vm \
            --set a.b=8MiB --set a.c=1 --slo p99=1ms";
        let LoadgenCommand::Tune(options) = Arguments::parse_from(line.split(' ')).verb else {
            unreachable!("`tune` was typed");
        };
        let result = SearchResult {
            winners: vec![("a.c".to_owned(), "3".to_owned())],
            is_confirmed: true,
            ..SearchResult::default()
        };
        let (config, start) = (
            NodeConfig::default(),
            StartingProfile::read(Some("vm"), None).unwrap(),
        );
        let advice = Advice::new(&options, &config, SavedRun::of(&report()), result);
        let expected = "extends = 'vm'\n[node]\na.b = '8MiB'\na.c = 3";
        assert_eq!(
            advice.profile(&start).parse::<toml::Table>(),
            expected.parse()
        );
        assert_eq!(advice.missed_objectives(), ["p99 is 4.8 ms (p99=1ms)"]);
    }
}
