//! Compares a host with a *tuning profile*, for `check host` and `check disk`. A profile lists expectations about the
//! host, such as the value of a kernel setting.
//!
//! Testing one expectation is a *check*. The report has a row for each check. The host is *good* if all checks of the
//! severity `critical` have passed.

use crate::terminal::{columns, table};
use margay_engine::codes::Exit;
use margay_node::config::{Expectation, Fact, Profile, Severity};
use margay_node::runtime::host::inspection::{Fix, InspectedHost, Reading};
use serde::Serialize;

/// The end of the help text of `check host` and `check disk`.
pub(super) const EXIT_CODES: &str = "\
Give it the options of the node. Without --profile, it checks what every node needs.
Exit code: 0 if all critical checks pass, 10 if one fails or is unknown, 3 if it cannot check.";

/// The results of all checks of one subcommand. `proof` is the benchmark that the profile suggests, if any.
#[derive(Serialize)]
pub(super) struct Report {
    /// Whether all critical checks passed.
    good: bool,
    profile: String,
    /// The directory whose disk was checked.
    directory: Option<String>,
    /// The CPU cores that the node's shards (worker threads) may run on.
    cores: Vec<usize>,
    pub(super) checks: Vec<Row>,
    proof: Option<Benchmark>,
}

/// A benchmark with which the operator can measure the profile's effect. `run` is the command to run with and without
/// the profile. `compare` says which of its results to compare.
#[derive(Serialize)]
struct Benchmark {
    run: String,
    compare: Option<String>,
}

/// One check: the name of the expectation (`check`), the value that it requires, and the value that was found on the
/// host.
#[derive(Serialize)]
pub(super) struct Row {
    pub(super) check: &'static str,
    pub(super) required: String,
    pub(super) current: Option<String>,
    severity: &'static str,
    pub(super) result: Verdict,
    /// The profile's reason for the expectation.
    why: Option<String>,
    /// If the current value could not be read, the error message.
    reason: Option<String>,
    remedy: Option<String>,
    /// The writes that would fix a failed check, each as the path of a kernel setting and the value to write to it.
    #[serde(skip)]
    pub(super) writes: Vec<(String, String)>,
}

/// The result of one check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Passed,
    Failed,
    Unknown,
}

impl Report {
    /// Checks `host` against those expectations of `profile` that `is_wanted` selects. A `Fact` is the property of the
    /// host that an expectation is about.
    pub(super) fn new(
        host: &InspectedHost,
        profile: &Profile,
        is_wanted: impl Fn(Fact) -> bool,
    ) -> Self {
        let wanted = profile.expects.values().filter(|it| is_wanted(it.fact));
        let checks: Vec<Row> = wanted.map(|it| Row::new(host, it)).collect();
        let compare = profile.proof_compare.clone();
        Self {
            good: !checks.iter().any(Row::is_critical_failure),
            profile: profile.name.clone(),
            directory: host.directory.as_ref().map(|it| it.display().to_string()),
            cores: host.cores.clone(),
            checks,
            proof: profile
                .proof_run
                .clone()
                .map(|run| Benchmark { run, compare }),
        }
    }

    pub(super) fn exit_code(&self) -> Exit {
        if self.good {
            Exit::Done
        } else {
            Exit::ConditionFalse
        }
    }

    /// Formats the report. It consists of the table of checks, notes on the checks that did not pass, the profile's
    /// benchmark, and the summary.
    pub(super) fn text(&self) -> String {
        self.text_with(None)
    }

    /// Like [`Self::text`], but inserts `section` after the notes.
    pub(super) fn text_with(&self, section: Option<String>) -> String {
        let header = ["CHECK", "REQUIRED", "CURRENT", "SEVERITY", "PASSED"];
        let mut parts = vec![table(&header, self.checks.iter().map(Row::cells))];
        let mut notes = Vec::new();
        for row in self
            .checks
            .iter()
            .filter(|row| row.result != Verdict::Passed)
        {
            for (at, (key, text)) in row.notes().enumerate() {
                let check = if at == 0 { row.check } else { "" };
                notes.push(vec![check.to_owned(), format!("{key}: {text}")]);
            }
        }
        if !notes.is_empty() {
            parts.push(columns(notes.into_iter()));
        }
        parts.extend(section);
        if let Some(Benchmark { run, compare }) = &self.proof {
            let compare = compare.as_deref().unwrap_or("the figures");
            parts.push(format!(
                "with and without the profile, compare {compare}:\n  {run}"
            ));
        }
        parts.push(self.summary());
        parts.join("\n\n")
    }

    /// Formats one line that says whether the host is good, and counts the checks by their result.
    pub(super) fn summary(&self) -> String {
        let count = |result| {
            self.checks
                .iter()
                .filter(|row| row.result == result)
                .count()
        };
        let critical_failures = self.checks.iter().filter(|row| row.is_critical_failure());
        let critical_failures: Vec<&str> = critical_failures.map(|row| row.check).collect();
        let (verdict, critical) = match self.good {
            true => ("good", "all critical checks passed".to_owned()),
            false => (
                "not good",
                format!("critical: {}", critical_failures.join(", ")),
            ),
        };
        format!(
            "{verdict} for profile {}: {} passed, {} failed, {} unknown; {critical}",
            self.profile,
            count(Verdict::Passed),
            count(Verdict::Failed),
            count(Verdict::Unknown),
        )
    }
}

impl Row {
    fn new(host: &InspectedHost, expectation: &Expectation) -> Self {
        let reading = host.read(expectation.fact);
        let result = Verdict::new(expectation, &reading);
        let fix = (result == Verdict::Failed).then(|| Fix::new(host, expectation));
        let (remedy, writes) = fix.map(|fix| (fix.remedy, fix.writes)).unzip();
        Self {
            check: expectation.fact.name(),
            required: expectation.condition.to_string(),
            current: reading.as_ref().ok().map(|values| values.join(", ")),
            severity: match host.required_facts.contains(&expectation.fact) {
                true => Severity::Critical.name(),
                false => expectation.severity.name(),
            },
            result,
            why: expectation.why.clone(),
            reason: reading.err(),
            remedy,
            writes: writes.unwrap_or_default(),
        }
    }

    /// Returns those of `why`, `reason` and `remedy` that are present, each with its label for the text output.
    pub(super) fn notes(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [
            ("why", &self.why),
            ("unknown", &self.reason),
            ("do", &self.remedy),
        ];
        all.into_iter()
            .filter_map(|(key, text)| Some((key, text.as_deref()?)))
    }

    /// Returns whether this is a critical check that has failed or whose result is unknown.
    fn is_critical_failure(&self) -> bool {
        self.severity == Severity::Critical.name() && self.result != Verdict::Passed
    }

    fn cells(&self) -> Vec<String> {
        let passed = match self.result {
            Verdict::Passed => "yes",
            Verdict::Failed => "NO",
            Verdict::Unknown => "unknown",
        };
        let current = self.current.as_deref().unwrap_or("-");
        [self.check, &self.required, current, self.severity, passed]
            .map(str::to_owned)
            .to_vec()
    }
}

impl Verdict {
    /// Evaluates an expectation against `reading`, the values found on the host. There can be several values, such as
    /// one for each core or device, and all must meet the expectation. The result is `Unknown` if the values could not
    /// be read, or if one of them cannot be evaluated.
    fn new(expectation: &Expectation, reading: &Reading) -> Self {
        let Ok(values) = reading else {
            return Self::Unknown;
        };
        let all_met = |all: bool, value: &String| Some(expectation.is_met_by(value)? && all);
        match values.iter().try_fold(true, all_met) {
            Some(true) => Self::Passed,
            Some(false) => Self::Failed,
            None => Self::Unknown,
        }
    }
}
