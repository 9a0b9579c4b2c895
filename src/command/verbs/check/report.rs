//! Compares a host with the expectations of a tuning profile, for `check host` and `check disk`. The report has a row
//! for each expectation, and an overall verdict.

use crate::terminal::{columns, table};
use margay_engine::codes::Exit;
use margay_node::config::{Expectation, Fact, Profile, Severity};
use margay_node::runtime::host::inspection::{Fix, InspectedHost, Reading};
use serde::Serialize;

/// The end of the help text of `check host` and `check disk`.
pub(super) const EXIT_CODES: &str = "\
Give it the options of the node. Without --profile, it checks what every node needs.
Exit code: 0 if all critical checks pass, 10 if one fails or is unknown, 3 if it cannot check.";

/// The results of all checks of one subcommand.
#[derive(Serialize)]
pub(super) struct Report {
    /// Whether all critical checks passed.
    good: bool,
    profile: String,
    /// The directory whose disk was checked.
    directory: Option<String>,
    /// The cores that shards may run on.
    cores: Vec<usize>,
    pub(super) checks: Vec<Row>,
    proof: Option<Benchmark>,
}

/// The benchmark with which the operator can measure the profile's effect: the command to run with and without the
/// profile, and the results to compare.
#[derive(Serialize)]
struct Benchmark {
    run: String,
    compare: Option<String>,
}

/// One expectation of the profile, and the value that was found on the host.
#[derive(Serialize)]
pub(super) struct Row {
    pub(super) check: &'static str,
    pub(super) required: String,
    pub(super) current: Option<String>,
    severity: &'static str,
    pub(super) result: Verdict,
    /// The profile's reason for the expectation.
    why: Option<String>,
    /// Why the current value could not be read.
    reason: Option<String>,
    remedy: Option<String>,
    /// The writes that fix a failed check, each as a kernel file and its new value.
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
    pub(super) fn new(
        host: &InspectedHost,
        profile: &Profile,
        is_wanted: impl Fn(Fact) -> bool,
    ) -> Self {
        let wanted = profile.expects.values().filter(|it| is_wanted(it.fact));
        let checks: Vec<Row> = wanted.map(|it| Row::new(host, it)).collect();
        let compare = profile.proof_compare.clone();
        Self {
            good: !checks.iter().any(Row::is_fatal),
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

    pub(super) fn exit(&self) -> Exit {
        if self.good {
            Exit::Done
        } else {
            Exit::ConditionFalse
        }
    }

    /// Formats the table of checks, notes on those that did not pass, the profile's benchmark, and the verdict.
    pub(super) fn text(&self) -> String {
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
        if let Some(Benchmark { run, compare }) = &self.proof {
            let compare = compare.as_deref().unwrap_or("the figures");
            parts.push(format!(
                "with and without the profile, compare {compare}:\n  {run}"
            ));
        }
        parts.push(self.summary());
        parts.join("\n\n")
    }

    /// Formats the overall verdict as one line.
    pub(super) fn summary(&self) -> String {
        let count = |result| {
            self.checks
                .iter()
                .filter(|row| row.result == result)
                .count()
        };
        let fatal = self.checks.iter().filter(|row| row.is_fatal());
        let fatal: Vec<&str> = fatal.map(|row| row.check).collect();
        let (verdict, critical) = match self.good {
            true => ("good", "all critical checks passed".to_owned()),
            false => ("not good", format!("critical: {}", fatal.join(", "))),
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
            severity: match host.required.contains(&expectation.fact) {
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

    /// Returns the explanatory texts that this row has, each with its label.
    pub(super) fn notes(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [
            ("why", &self.why),
            ("unknown", &self.reason),
            ("do", &self.remedy),
        ];
        all.into_iter()
            .filter_map(|(key, text)| Some((key, text.as_deref()?)))
    }

    fn is_fatal(&self) -> bool {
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
    /// Evaluates an expectation. A reading with several values, such as one for each core or device, passes only if all
    /// values pass.
    fn new(expectation: &Expectation, reading: &Reading) -> Self {
        let Ok(values) = reading else {
            return Self::Unknown;
        };
        let met = |all: bool, value: &String| Some(expectation.is_met_by(value)? && all);
        match values.iter().try_fold(true, met) {
            Some(true) => Self::Passed,
            Some(false) => Self::Failed,
            None => Self::Unknown,
        }
    }
}
