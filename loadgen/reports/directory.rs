//! Creates and writes the directories in which reports are saved. The directory of a run contains `run.json`, and a
//! latency log for each kind of operation (`write.hlog`, `read.hlog`).
//!
//! A measurement may have taken hours, and cannot be repeated exactly. So no file is ever overwritten.

use crate::failure::{Exit, Failure};
use crate::latency::interval_log::IntervalLog;
use crate::options::Output;
use crate::reports::report::Report;
use rustix::time::{ClockId, clock_gettime};
use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The directory below which reports are saved if `--out` is not given.
const OUT_DEFAULT: &str = "loadgen-out";

/// The files that the report of a run can consist of.
const RUN_FILES: [&str; 3] = ["run.json", "write.hlog", "read.hlog"];

/// A report directory that has been created.
#[derive(Debug)]
pub(crate) struct ReportDirectory(PathBuf);

impl ReportDirectory {
    /// Creates the directory for the report of a single run. Returns `None` if the output is JSON and `--out` is not
    /// given, because no report is saved in that case.
    ///
    /// Call this before the run, so that an unusable directory is noticed early. Fails if the directory already
    /// holds a report.
    pub(crate) fn for_one_run(out: Option<&Path>, output: Output) -> Result<Option<Self>, Failure> {
        let directory = match (out, output) {
            (Some(directory), _) => directory.to_owned(),
            (None, Output::Json) => return Ok(None),
            (None, Output::Table) => {
                let name = date_and_time(wall_time().as_secs());
                return Self::create_unique(Path::new(OUT_DEFAULT), &name).map(Some);
            }
        };
        for name in RUN_FILES {
            require_absent(&directory.join(name))?;
        }
        Self::create_at(directory).map(Some)
    }

    /// Creates the directory for a series of runs. Fails if the directory `out` already contains files, because older
    /// runs would be mistaken for a part of the series.
    pub(crate) fn for_series(out: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = out else {
            return Self::create_unique(
                Path::new(OUT_DEFAULT),
                &date_and_time(wall_time().as_secs()),
            );
        };
        if fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some()) {
            return Err(
                Failure::new(Exit::Usage, "the directory of --out is not empty")
                    .with("path", path.display())
                    .remedy("name a new one, so that older runs are not mixed with these"),
            );
        }
        Self::create_at(path.to_owned())
    }

    /// Creates the directory at `path`, unless it exists.
    pub(crate) fn create_at(path: PathBuf) -> Result<Self, Failure> {
        fs::create_dir_all(&path)
            .map_err(|error| Failure::of_path("make a directory", &path, &error))?;
        Ok(Self(path))
    }

    /// Creates a new directory `name` in `parent`. If the name is taken, a number is appended, so that no earlier
    /// report is overwritten.
    fn create_unique(parent: &Path, name: &str) -> Result<Self, Failure> {
        let to_failure = |path: &Path, error| Failure::of_path("make a directory", path, &error);
        fs::create_dir_all(parent).map_err(|error| to_failure(parent, error))?;
        let mut directory = parent.join(name);
        let mut number = 1;
        loop {
            match fs::create_dir(&directory) {
                Ok(()) => return Ok(Self(directory)),
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                    number += 1;
                    directory = parent.join(format!("{name}-{number}"));
                }
                Err(error) => return Err(to_failure(&directory, error)),
            }
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Writes the report and the latency logs of a run. `started` is the start of the measurement, as time since the
    /// Unix epoch.
    pub(crate) fn save(
        &self,
        report: &Report,
        [write_log, read_log]: [&IntervalLog; 2],
        started: Duration,
    ) -> Result<(), Failure> {
        self.write("run.json", &report.json())?;
        let kinds = [
            ("write.hlog", report.operations.write, write_log),
            ("read.hlog", report.operations.read, read_log),
        ];
        for (name, operation, log) in kinds {
            if operation.is_some() {
                self.write_with(name, |out| log.write(started, out))?;
            }
        }
        Ok(())
    }

    /// Writes `text` and a newline to the file `name` in this directory.
    pub(crate) fn write(&self, name: &str, text: &str) -> Result<(), Failure> {
        self.write_with(name, |out| writeln!(out, "{text}"))
    }

    /// Writes several files like [`Self::write`], or none if one of them would replace a file. A file that already has
    /// the right text is left alone, so that a page can be made again from the same runs.
    pub(crate) fn write_all(&self, files: &[(String, String)]) -> Result<(), Failure> {
        let is_written = |name: &str, text: &str| {
            fs::read_to_string(self.0.join(name))
                .is_ok_and(|it| it.strip_suffix('\n') == Some(text))
        };
        let missing = Vec::from_iter(files.iter().filter(|(name, text)| !is_written(name, text)));
        for (name, _) in &missing {
            require_absent(&self.0.join(name))?;
        }
        missing
            .iter()
            .try_for_each(|(name, text)| self.write(name, text))
    }

    /// Removes the named subdirectories, and then this directory if it is empty. If this directory was the last entry
    /// in `OUT_DEFAULT`, removes `OUT_DEFAULT` too. Errors are ignored.
    pub(crate) fn discard(&self, subdirectories: &[&str]) {
        for subdirectory in subdirectories {
            let _ = fs::remove_dir_all(self.0.join(subdirectory));
        }
        if fs::remove_dir(&self.0).is_ok() && self.0.starts_with(OUT_DEFAULT) {
            let _ = fs::remove_dir(OUT_DEFAULT);
        }
    }

    /// Creates the file `name` in this directory, and lets `fill` write its content. Fails if the file exists.
    fn write_with(
        &self,
        name: &str,
        fill: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
    ) -> Result<(), Failure> {
        let path = self.0.join(name);
        let write = || {
            let mut out = BufWriter::new(File::create_new(&path)?);
            fill(&mut out)?;
            out.flush()
        };
        write().map_err(|error| Failure::of_path("keep the report", &path, &error))
    }
}

/// Fails if the file `path` exists.
fn require_absent(path: &Path) -> Result<(), Failure> {
    match path.symlink_metadata() {
        Ok(_) => Err(
            Failure::new(Exit::Usage, "an earlier result would be overwritten")
                .with("path", path.display())
                .remedy("name a new place with --out, or remove the earlier result"),
        ),
        Err(_) => Ok(()),
    }
}

/// Returns the wall-clock time since the Unix epoch. Used for names and dates, never for measurements.
pub(crate) fn wall_time() -> Duration {
    let now = clock_gettime(ClockId::Realtime);
    let seconds = u64::try_from(now.tv_sec).unwrap_or_default();
    Duration::new(seconds, u32::try_from(now.tv_nsec).unwrap_or_default())
}

/// Formats seconds since the Unix epoch as `YYYYMMDD-HHMM`, in UTC. Such names sort chronologically.
fn date_and_time(seconds: u64) -> String {
    let time = jiff::Timestamp::from_second(seconds.cast_signed()).unwrap_or_default();
    time.strftime("%Y%m%d-%H%M").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_runs_in_one_minute_have_a_directory_each() {
        let parent = tempfile::tempdir().expect("a directory can be made");
        let names = ["now", "now-2", "now-3"].map(|name| parent.path().join(name));
        for name in names {
            let directory =
                ReportDirectory::create_unique(parent.path(), "now").expect("it can be made");
            assert_eq!(directory.path(), name);
        }
    }

    /// Two runs that start together both find the directory empty.
    #[test]
    fn a_report_does_not_replace_one_that_was_saved_during_its_run() {
        let parent = tempfile::tempdir().expect("a directory can be made");
        let directory = ReportDirectory(parent.path().to_owned());
        let other = parent.path().join("run.json");
        fs::write(&other, "other").expect("it can be written");
        let report = crate::reports::report::tests::report();
        let kept = directory.save(&report, [&IntervalLog::default(); 2], Duration::ZERO);
        assert!(kept.is_err());
        assert_eq!(fs::read(&other).expect("it is there"), b"other");
    }

    #[test]
    fn a_directory_is_named_by_date_and_time() {
        for (seconds, name) in [
            (0, "19700101-0000"),
            (951_782_400, "20000229-0000"),
            (1_764_029_520, "20251125-0012"),
            (4_107_542_399, "21000228-2359"),
        ] {
            assert_eq!(date_and_time(seconds), name);
        }
    }
}
