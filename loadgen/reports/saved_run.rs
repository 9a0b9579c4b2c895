//! Reads the saved reports (`run.json`) of earlier runs, for comparisons and for Markdown pages. A report from an older
//! version of the load generator may lack some keys.

use crate::failure::{Exit, Failure};
use crate::host::facts::Host;
use crate::latency::histogram::histogram;
use crate::latency::interval_log::IntervalLog;
use crate::plan::condition::Figure;
use crate::reports::report::{Operations, PerSecond, Report, SCHEMA, ServerVersion, Verdict};
use crate::reports::write_time::WriteTime;
use crate::servers::faults::InjectedFault;
use hdrhistogram::Histogram;
use margay_client::input::{REPORT_BYTES_MAX, read_file};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

/// How many levels of subdirectories are searched for runs. An A/B comparison needs two, because it saves its runs as
/// `SIDE/ROUND/run.json`.
const DEPTH_MAX: usize = 2;

/// The parts of a `run.json` that comparisons and report pages need.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct SavedRun {
    #[serde(skip)]
    pub(crate) directory: PathBuf,
    schema: u32,
    /// The version of the server, which may also be etcd.
    pub(crate) margay: ServerVersion,
    pub(crate) host: Host,
    cluster: Map<String, Value>,
    workload: Map<String, Value>,
    pub(crate) operations: Operations,
    pub(crate) per_second: Vec<PerSecond>,
    pub(crate) client_busy: Option<f64>,
    pub(crate) durable: Option<String>,
    pub(crate) driver: Option<String>,
    /// The title of the failure that ended the run, if any.
    incomplete: Option<String>,
    /// How well the generator kept its schedule. `None` for a run without `--rate`.
    generator: Option<Value>,
    pub(crate) verdict: Option<Verdict>,
    pub(crate) round: Option<String>,
    #[serde(default)]
    pub(crate) faults: Vec<InjectedFault>,
    #[serde(default)]
    pub(crate) command: Vec<String>,
    #[serde(default)]
    pub(crate) unoptimised: Vec<String>,
    server: Option<String>,
    profile: Option<String>,
    #[serde(default, rename = "settings")]
    pub(crate) node_settings: BTreeMap<String, String>,
    pub(crate) write_time: Option<WriteTime>,
    server_cpu_us_per_operation: Option<f64>,
    log_bytes_per_operation: Option<f64>,
}

impl SavedRun {
    /// Converts a report into a `SavedRun`, as if it had been saved and read back. `directory` is left empty.
    pub(crate) fn of(report: &Report) -> Self {
        serde_json::from_str(&report.json()).expect("a report can be read back")
    }

    /// Reads the run in `directory`, or else the runs in its subdirectories, ordered by name. Fails if there is no run.
    pub(crate) fn read_all_in(directory: &Path) -> Result<Vec<Self>, Failure> {
        let runs = Self::find(directory, DEPTH_MAX)?;
        if runs.is_empty() {
            let failure = unreadable(directory, "there is no run.json in it or below it");
            return Err(failure.remedy("name a directory that --out has written"));
        }
        Ok(runs)
    }

    /// Looks for the directory of a failed run. A run creates its directory first and writes its report only after the
    /// measurement, so a failed run can leave a directory without a report. A run that fails later, while it writes its
    /// latency logs, is not found.
    ///
    /// `runs` are the runs that were found in or below `root`. The search covers the subdirectories of `root`, and the
    /// sibling directories of each run below `root`. Returns the first directory, by name, that is not hidden and
    /// contains none of `runs`.
    pub(crate) fn find_failed_run(runs: &[Self], root: &Path) -> Option<PathBuf> {
        let parents = runs.iter().filter(|run| run.directory != root);
        let parents = parents
            .filter_map(|run| run.directory.parent())
            .chain([root]);
        let candidates = parents.flat_map(fs::read_dir).flatten().flatten();
        let visible = candidates.filter(|it| !it.file_name().as_encoded_bytes().starts_with(b"."));
        let has_no_run = |path: &PathBuf| !runs.iter().any(|run| run.directory.starts_with(path));
        visible
            .map(|it| it.path())
            .filter(|it| it.is_dir())
            .filter(has_no_run)
            .min()
    }

    /// Returns the keys of the report that describe the cluster and the load.
    pub(crate) fn cluster_and_load(&self) -> Map<String, Value> {
        let mut cluster_and_load = self.cluster.clone();
        cluster_and_load.extend(self.workload.clone());
        cluster_and_load
    }

    /// Returns the keys and values that must be equal in runs that are compared, unless `--vary` names them. These are
    /// `cluster_and_load`, and whether the log was durable.
    ///
    /// `durable` is reduced to "yes" or "no". The server tests its disk by timing flushes, so the same noisy disk can
    /// be reported as `proven` in one run and as `unproven` in the next.
    pub(crate) fn comparison_basis(&self) -> Map<String, Value> {
        let mut conditions = self.cluster_and_load();
        // A report has this key only if it is true. Runs are compared only in the keys that both have, so without the
        // default, a run with `--incompressible` would be accepted as equal to a run without it.
        conditions
            .entry("incompressible")
            .or_insert(Value::Bool(false));
        let durable = self.durable.as_deref();
        let durable = durable.map(|it| if it == "no" { it } else { "yes" });
        conditions.extend(durable.map(|it| ("durable".to_owned(), it.into())));
        conditions
    }

    /// Returns the recorded setup of the run as names and values. It covers the server, its settings, the host, and
    /// everything in `comparison_basis`.
    pub(crate) fn setup(&self) -> BTreeMap<String, String> {
        let (host, mut facts) = (&self.host, self.node_settings.clone());
        let described = [
            ("server", self.server.clone()),
            ("version", Some(self.margay.version.clone())),
            ("commit", self.margay.commit.clone()),
            ("profile", self.profile.clone().or(Some("none".to_owned()))),
            ("driver", self.driver.clone()),
            // Reports omit `tls` when it is false. If it is true, the entries of `comparison_basis`, which are added
            // last, overwrite this value.
            ("tls", Some(false.to_string())),
            ("kernel", Some(host.kernel.clone())),
            ("cores", Some(format!("{} x {}", host.cores, host.cpu))),
            ("file system", host.disk.clone().map(|it| it.file_system)),
        ];
        facts.extend(
            described
                .into_iter()
                .filter_map(|(name, it)| Some((name.to_owned(), it?))),
        );
        facts.extend(
            self.comparison_basis()
                .into_iter()
                .map(|(key, it)| (key, it.to_string())),
        );
        facts
    }

    /// Returns the value of `figure`. Returns `None` if the value is missing or 0, because callers form ratios of these
    /// values.
    ///
    /// `kind` ("write" or "read") restricts `Figure::Of` to those operations. It is ignored for `Figure::CpuTime` and
    /// `Figure::Written`.
    pub(crate) fn figure(&self, figure: Figure, kind: Option<&str>) -> Option<f64> {
        let of_kind = self
            .operations
            .by_kind()
            .find(|(name, _)| Some(*name) == kind);
        let found = match figure {
            Figure::Of(metric) if kind.is_some() => of_kind?.1.value(metric),
            Figure::Of(metric) => self.operations.value(metric),
            Figure::CpuTime => self.server_cpu_us_per_operation,
            Figure::Written => self.log_bytes_per_operation,
        };
        found.filter(|it| *it > 0.0)
    }

    /// Returns the scheduled operations per second, or `None` for a closed loop (a run without `--rate`).
    pub(crate) fn rate_per_s(&self) -> Option<u64> {
        self.workload.get("rate_per_s")?.as_u64()
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.incomplete.is_none()
            && self.generator.as_ref().is_none_or(|it| it["valid"] == true)
            && self.verdict.as_ref().is_none_or(|it| it.valid)
    }

    /// Returns the text of the run's verdict. For an older report without a verdict, returns "-" if the run is valid,
    /// and otherwise "INVALID".
    pub(crate) fn verdict_text(&self) -> &str {
        let fallback = if self.is_valid() { "-" } else { "INVALID" };
        self.verdict.as_ref().map_or(fallback, |it| &it.text)
    }

    /// Reads the run's latency logs, and returns a histogram in nanoseconds for each kind of operation that the run
    /// had.
    pub(crate) fn latencies(&self) -> Result<Vec<(&'static str, Histogram<u64>)>, Failure> {
        let kinds = [
            self.operations.write.map(|_| "write"),
            self.operations.read.map(|_| "read"),
        ];
        let read = |kind| Ok((kind, read_latencies(&self.directory, kind)?.1));
        kinds.into_iter().flatten().map(read).collect()
    }

    /// Reads the run in `directory`. If there is none, searches up to `depth` levels of subdirectories.
    fn find(directory: &Path, depth: usize) -> Result<Vec<Self>, Failure> {
        let path = directory.join("run.json");
        if path.exists() {
            let mut run: Self = read_json(&path)?;
            if run.schema != SCHEMA {
                return Err(unreadable(
                    &path,
                    format!("its schema is {}, not {SCHEMA}", run.schema),
                ));
            }
            directory.clone_into(&mut run.directory);
            return Ok(vec![run]);
        }
        let mut children: Vec<PathBuf> = fs::read_dir(directory)
            .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
            .map_err(|error| unreadable(directory, error))?;
        children.sort_by_cached_key(|it| natural_sort_key(&it.to_string_lossy()));
        let mut runs = Vec::new();
        for path in children.iter().filter(|path| depth > 0 && path.is_dir()) {
            runs.extend(Self::find(path, depth - 1)?);
        }
        Ok(runs)
    }
}

/// Returns a sort key that compares sequences of digits as numbers, so that `c16` comes before `c128`.
fn natural_sort_key(name: &str) -> Vec<(usize, Vec<u8>)> {
    let parts = name
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_digit() && b.is_ascii_digit());
    // A number with more digits sorts later. Any other byte sorts after all numbers.
    let width = |part: &[u8]| {
        if part[0].is_ascii_digit() {
            part.len()
        } else {
            usize::MAX
        }
    };
    parts.map(|it| (width(it), it.to_vec())).collect()
}

/// Reads the latency log of `kind` ("write" or "read") in `directory`. Returns the log, and the sum of its intervals.
pub(crate) fn read_latencies(
    directory: &Path,
    kind: &str,
) -> Result<(IntervalLog, Histogram<u64>), Failure> {
    let (path, mut total) = (directory.join(format!("{kind}.hlog")), histogram());
    let log = read_file(&path, REPORT_BYTES_MAX).and_then(|text| IntervalLog::parse(&text));
    let log = log.and_then(|log| log.add_all_to(&mut total).map(|()| log));
    Ok((log.map_err(|error| unreadable(&path, error))?, total))
}

/// Reads a file that contains one JSON object.
pub(crate) fn read_json<Object: DeserializeOwned>(path: &Path) -> Result<Object, Failure> {
    let bytes = read_file(path, REPORT_BYTES_MAX).map_err(|error| unreadable(path, error))?;
    serde_json::from_slice(&bytes).map_err(|error| unreadable(path, error))
}

fn unreadable(path: &Path, reason: impl Display) -> Failure {
    Failure::new(Exit::Usage, "cannot read the results")
        .with("path", path.display())
        .with("reason", reason)
}
