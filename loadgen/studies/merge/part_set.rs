//! Reads the reports of the parts of a load, and makes sure that they are exactly one run.
//!
//! A missing part would understate the throughput, and a repeated part would overstate it. A part of another run would
//! add load that the cluster never carried at the same time.

use crate::failure::{Exit, Failure};
use crate::reports::parts::PartRecord;
use crate::reports::report::{Report, Verdict};
use crate::reports::saved_run::{SavedRun, read_json};
use serde_json::{Map, Value};
use std::path::{Path, PathBuf};

/// Clocks that differ by more than this cause a warning. NTP keeps hosts well within it.
const CLOCK_DIFFERENCE_S_MAX: f64 = 0.1;

/// The merged run is invalid if clocks differ by more than this fraction of the measured time. Each part then had the
/// cluster to itself for so long that the sum of their throughputs means little.
const CLOCK_DIFFERENCE_SHARE_MAX: f64 = 0.1;

/// The saved report of one part.
pub(super) struct SavedPart {
    pub(super) directory: PathBuf,
    pub(super) report: Report,
    pub(super) record: PartRecord,
    pub(super) verdict: Verdict,
}

/// All parts of one run, each once, in the order of their numbers.
pub(super) struct PartSet {
    parts: Vec<SavedPart>,
}

impl SavedPart {
    /// Returns what all parts of one run must agree in, by the names of the JSON keys.
    fn identity(&self) -> Map<String, Value> {
        let Ok(Value::Object(mut identity)) = serde_json::to_value(&self.record.run) else {
            unreachable!("a struct becomes an object");
        };
        identity.insert("parts".to_owned(), self.record.part.count.into());
        identity
    }
}

impl PartSet {
    /// Reads the parts in or below `directories`. Merged reports below a directory are skipped, so that the result of
    /// an earlier merge may lie beside its parts.
    pub(super) fn read(directories: &[PathBuf]) -> Result<Self, Failure> {
        let mut parts = Vec::new();
        for directory in directories {
            for run in SavedRun::read_all_in(directory)? {
                let report: Report = read_json(&run.directory.join("run.json"))?;
                match (report.part.clone(), report.verdict.clone()) {
                    (Some(record), Some(verdict)) => {
                        parts.push(SavedPart {
                            directory: run.directory,
                            report,
                            record,
                            verdict,
                        });
                    }
                    _ if report.merged.is_some() && run.directory != *directory => {}
                    _ => return Err(no_part(&run.directory)),
                }
            }
        }
        parts.sort_by_key(|it| it.record.part.number);
        let first = parts.first().ok_or_else(|| no_part(&directories[0]))?;
        parts
            .iter()
            .try_for_each(|it| require_same_run(first, it))?;
        require_each_once(&parts)?;
        Ok(Self { parts })
    }

    pub(super) fn parts(&self) -> &[SavedPart] {
        &self.parts
    }

    /// Returns whether the clocks differ so much that the parts have not measured the same period.
    pub(super) fn are_periods_apart(&self) -> bool {
        let limit_s = self.parts[0].report.workload.duration_s * CLOCK_DIFFERENCE_SHARE_MAX;
        let clocks = || self.parts.iter().map(|it| &it.record.clock);
        let mut differences_s =
            clocks().flat_map(|one| clocks().filter_map(|other| one.ahead_of_s(other)));
        differences_s.any(|it| it > limit_s.max(CLOCK_DIFFERENCE_S_MAX))
    }

    /// Returns a warning for each part whose clock disagrees with the first part's, or cannot be compared with it.
    pub(super) fn clock_warnings(&self) -> Vec<String> {
        let first = &self.parts[0].record;
        let warning = |part: &SavedPart| {
            let name = format!(
                "the clock of part {} ({})",
                part.record.part, part.record.host_name
            );
            let Some(ahead_s) = part.record.clock.ahead_of_s(&first.clock) else {
                return Some(format!("{name} could not be compared with that of part 1"));
            };
            let direction = if ahead_s > 0.0 { "ahead of" } else { "behind" };
            (ahead_s.abs() > CLOCK_DIFFERENCE_S_MAX).then(|| {
                format!(
                    "{name} is {:.1} s {direction} that of part 1. The parts did not run together for that long, so \
                     the merged throughput may be too high: synchronise the hosts",
                    ahead_s.abs()
                )
            })
        };
        self.parts[1..].iter().filter_map(warning).collect()
    }
}

fn no_part(directory: &Path) -> Failure {
    Failure::new(Exit::Usage, "this is not a part of a load")
        .with("path", directory.display())
        .remedy("name only directories that `loadgen run --part` has written")
}

fn require_same_run(first: &SavedPart, other: &SavedPart) -> Result<(), Failure> {
    let (expected, found) = (first.identity(), other.identity());
    let mut keys = expected.keys().chain(found.keys());
    let Some(key) = keys.find(|key| expected.get(*key) != found.get(*key)) else {
        return Ok(());
    };
    let describe = |part: &SavedPart, identity: &Map<String, Value>| {
        format!(
            "{} in {}",
            identity.get(key).unwrap_or(&Value::Null),
            part.directory.display()
        )
    };
    Err(Failure::new(
        Exit::Usage,
        format!("the parts are from different runs: they differ in `{key}`"),
    )
    .with("one", describe(first, &expected))
    .with("other", describe(other, &found))
    .remedy("give all generators the same options, apart from --part, --threads, --pin and --out"))
}

/// Fails if a part is repeated or missing. `parts` is sorted by number, and is not empty.
fn require_each_once(parts: &[SavedPart]) -> Result<(), Failure> {
    if let Some(pair) = parts
        .windows(2)
        .find(|it| it[0].record.part == it[1].record.part)
    {
        return Err(Failure::new(
            Exit::Usage,
            format!("part {} is repeated", pair[0].record.part),
        )
        .with("one", pair[0].directory.display())
        .with("other", pair[1].directory.display()));
    }
    let count = parts[0].record.part.count;
    let missing =
        (1..=count).filter(|number| parts.iter().all(|it| it.record.part.number != *number));
    let missing = Vec::from_iter(missing.map(|number| format!("{number}/{count}")));
    match missing.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(Exit::Usage, "parts are missing")
            .with("missing", missing.join(" "))
            .remedy("copy the directory of each generator to this host; if one has failed to start, run all again")),
    }
}
