//! The subcommand `loadgen report`: writes a Markdown page with a section for each directory of saved runs, and SVG
//! charts next to the page.
//!
//! A directory may hold:
//!
//! * One run.
//! * A *pair*: an A/B comparison, whose two *sides* are measured in several rounds.
//! * A *sweep*: runs at rising rates. A rate *holds* if the cluster sustains it within the latency objectives. The
//!   highest such rate is the *knee*.
//! * The runs of `loadgen scale`, with more and more shards.

use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::options::{Compare, Output, Page};
use crate::plan::condition::{Condition, Metric};
use crate::reports::directory::ReportDirectory;
use crate::reports::markdown;
use crate::reports::report::PerSecond;
use crate::reports::report_text::{count, header_line, percent, time, value};
use crate::reports::saved_run::{SavedRun, read_json};
use crate::studies::picture::{ChartKind, Line, NAMES_MAX, Picture};
use crate::studies::scaling::{self, Scaling};
use crate::studies::sweep::{self, Summary};
use crate::studies::{compare, pair, rate_curves};
use hdrhistogram::Histogram;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The number of points on a percentile curve per "nine". One nine is, for example, the step from the 99th to the
/// 99.9th percentile.
const POINTS_PER_NINE: f64 = 25.0;

/// A section of the page: the runs of one directory, sorted by rate.
struct Section<'a> {
    directory: &'a Path,
    runs: Vec<SavedRun>,
    sweep: Option<Summary>,
    scaling: Option<Scaling>,
}

/// Writes the page and its charts, and prints their paths. Writes nothing if a report or a needed latency log cannot be
/// read, or if a file would be overwritten.
pub(crate) fn execute(options: &Page) -> Result<(), Failure> {
    let path = options
        .out
        .clone()
        .unwrap_or_else(|| options.directories[0].join("report.md"));
    let written = write(
        &path,
        "# Margay under load".to_owned(),
        &options.directories,
    )?;
    written
        .iter()
        .try_for_each(|it| Console::new(Output::Table).print_result(&it.to_string_lossy()))
}

/// Writes a page that begins with the Markdown text `preamble`, and its charts. Returns the paths of the written files.
pub(crate) fn write(
    path: &Path,
    preamble: String,
    directories: &[PathBuf],
) -> Result<Vec<PathBuf>, Failure> {
    let stem = path
        .file_name()
        .and_then(|name| name.to_str()?.strip_suffix(".md"));
    let (Some(stem), Some(parent)) = (stem, path.parent()) else {
        return Err(
            Failure::new(Exit::Usage, "--out must name a file that ends in .md")
                .with("path", path.display()),
        );
    };
    let (mut parts, mut files) = (vec![preamble], Vec::new());
    let mut add_picture = |parts: &mut Vec<String>, picture: Picture, section_name: &str| {
        if let Some(svg) = picture.svg() {
            let name = format!("{stem}-{section_name}-{}.svg", picture.kind.name());
            parts.push(format!(
                "![{}]({})",
                picture.kind.title(),
                link_target(&name)
            ));
            files.push((name, svg));
        }
    };
    let sections = directories.iter().map(|it| Section::read(it));
    let sections = sections.collect::<Result<Vec<_>, _>>()?;
    let series = sections.iter().map(|it| (it.directory, &it.runs[..]));
    add_picture(&mut parts, rate_curves::picture(series), "all");
    for (section, number) in sections.iter().zip(1_usize..) {
        parts.extend(section.paragraphs());
        let scaling = section.scaling.iter().flat_map(Scaling::pictures);
        for picture in scaling.chain(section.pictures()?) {
            add_picture(&mut parts, picture, &number.to_string());
        }
    }
    files.push((format!("{stem}.md"), parts.join("\n\n")));
    ReportDirectory::create_at(parent.to_owned())?.write_all(&files)?;
    Ok(files.iter().map(|(name, _)| parent.join(name)).collect())
}

impl<'a> Section<'a> {
    fn read(directory: &'a Path) -> Result<Self, Failure> {
        let mut runs = SavedRun::read_all_in(directory)?;
        runs.sort_by_key(SavedRun::rate_per_s);
        Ok(Self {
            directory,
            runs,
            sweep: read_json_if_exists(&directory.join(sweep::SUMMARY_FILE))?,
            scaling: read_json_if_exists(&directory.join(scaling::SUMMARY_FILE))?,
        })
    }

    /// Returns the Markdown text of the section, without the charts.
    fn paragraphs(&self) -> Vec<String> {
        let mut parts = vec![format!(
            "## {}",
            markdown::text(&self.directory.to_string_lossy())
        )];
        parts.extend(
            self.scaling
                .iter()
                .map(|it| format!("**Scaling:** {}.", markdown::text(it.text()))),
        );
        // The steps of `scale` differ only in what follows from their shards, so the last step stands for all.
        let skipped = self.scaling.as_ref().map_or(0, |_| self.runs.len() - 1);
        parts.extend(
            self.runs[skipped..]
                .iter()
                .map(describe_setup)
                .collect::<BTreeSet<_>>(),
        );
        parts.extend(
            self.sweep
                .iter()
                .map(|it| format!("**Knee:** {}.", markdown::text(&it.text))),
        );
        parts.extend(self.comparison());
        parts.push(self.table());
        parts.extend(self.write_time_table());
        if self.runs.iter().any(|run| !self.is_drawn_valid(run)) {
            parts.push("In the pictures, invalid runs are dashed or crossed out.".to_owned());
        }
        if self.scaling.as_ref().is_some_and(Scaling::has_shared_cores) {
            parts.push(
                "In the pictures by shards, steps on shared cores are crossed out.".to_owned(),
            );
        }
        let (drawn_runs, all) = (self.drawn_runs().len(), self.runs.len());
        if drawn_runs < all {
            parts.push(format!(
                "The pictures by percentile and by second show {drawn_runs} of these {all} runs."
            ));
        }
        if self.runs.iter().any(|run| run.rate_per_s().is_none()) {
            parts.push(
                "A closed loop shows service time: while a client waits, it sends nothing."
                    .to_owned(),
            );
        }
        for run in &self.runs {
            parts.extend(
                run.faults
                    .iter()
                    .map(|it| markdown::text(&format!("Fault in {}: {it}.", self.name(run)))),
            );
        }
        parts
    }

    /// Returns the comparison of the two sides as Markdown, or `None` if the directory does not hold a pair that can be
    /// compared.
    fn comparison(&self) -> Option<String> {
        let mut side_names = [pair::SIDES, pair::TUNED_SIDES].into_iter();
        let [base, new] = side_names.find(|it| self.directory.join(it[0]).exists())?;
        let sides = [base, new].map(|side| self.directory.join(side));
        let table = compare::table(&Compare::of(sides, Output::Table))?;
        Some(format!(
            "The first side is `{base}` (base), the second `{new}` (new).\n\n{}",
            markdown::block("", &table)
        ))
    }

    /// Returns a Markdown table with a row for each kind of operation in each run.
    fn table(&self) -> String {
        let names = Metric::ALL.map(Metric::name).join(" | ");
        let mut table =
            format!("| run | op | offered in all | {names} | generator busy | verdict |\n");
        table += &format!(
            "| --- | --- |{} --- |",
            " ---: |".repeat(Metric::ALL.len() + 2)
        );
        for run in &self.runs {
            let name = self.name(run);
            let result = self.sweep.as_ref().and_then(|it| it.result_of(&name));
            let verdict = result.as_deref().unwrap_or(run.verdict_text());
            let (name, verdict) = (markdown::text(&name), markdown::text(verdict));
            let offered = run.rate_per_s().map_or("closed".to_owned(), count);
            let busy = run.client_busy.map_or("-".to_owned(), percent);
            for (kind, of_kind) in run.operations.by_kind() {
                let cells = Metric::ALL
                    .map(|it| value(it, of_kind.value(it)))
                    .join(" | ");
                table +=
                    &format!("\n| {name} | {kind} | {offered} | {cells} | {busy} | {verdict} |");
            }
        }
        table
    }

    /// Returns a Markdown table of the time that a write spends in each stage at the leader, or `None` if no run
    /// recorded these times.
    fn write_time_table(&self) -> Option<String> {
        let row = |run: &SavedRun| {
            let (write, name) = (run.write_time.as_ref()?, markdown::text(&self.name(run)));
            let cells = write.stages().map(|(_, us)| time(us)).join(" | ");
            Some(format!(
                "\n| {name} | {cells} | {} |",
                markdown::text(&write.advice)
            ))
        };
        let rows: String = self.runs.iter().filter_map(row).collect();
        let head = "The mean time of a write at its leader:\n\n\
            | run | batch | disk | quorum | applying | largest |\n\
            | --- | ---: | ---: | ---: | ---: | --- |";
        (!rows.is_empty()).then(|| format!("{head}{rows}"))
    }

    /// Returns whether a run is drawn as valid. A run is invalid if, for example, the load generator fell behind its
    /// schedule. In a sweep, such a run is still drawn as valid if the rate held in that run, because the generator's
    /// delay can only have made the latencies worse.
    fn is_drawn_valid(&self, run: &SavedRun) -> bool {
        run.is_valid() || self.sweep.iter().any(|it| it.has_held(&self.name(run)))
    }

    /// Returns the path of the run relative to the section's directory, such as `a/001`. If the two are the same
    /// directory, returns that directory's name.
    fn name(&self, run: &SavedRun) -> String {
        let relative = run
            .directory
            .strip_prefix(self.directory)
            .ok()
            .map(Path::as_os_str);
        let name = relative
            .filter(|it| !it.is_empty())
            .or(run.directory.file_name());
        name.map_or("run".to_owned(), |it| it.display().to_string())
    }

    /// Returns the runs to draw in the charts by percentile and by second, each with its label. All rounds of one side
    /// share a label, and so do all attempts at one rate.
    ///
    /// A long sweep has more rates than a chart has colours. So a sweep shows only its first rate, the knee, a few
    /// rates in between, and the next rate above the knee.
    fn drawn_runs(&self) -> Vec<(String, &SavedRun)> {
        let label = |run: &SavedRun| {
            let name = self.name(run);
            match (run.rate_per_s(), name.split_once('/')) {
                (Some(rate), _) if self.sweep.is_some() => format!("{}/s", count(rate)),
                (_, Some((side, _))) if run.round.is_some() => side.to_owned(),
                _ => name,
            }
        };
        let mut runs: Vec<_> = self.runs.iter().map(|run| (label(run), run)).collect();
        if let Some(sweep) = &self.sweep {
            let up_to_knee = self
                .runs
                .iter()
                .filter(|run| run.rate_per_s() <= sweep.knee_per_s);
            let mut names: Vec<String> = up_to_knee.clone().map(label).collect();
            let above_knee = self.runs.get(up_to_knee.count()).map(label);
            names.dedup();
            let intervals = NAMES_MAX / self.runs[0].operations.kinds().count().max(1) - 2;
            let last = names.len().saturating_sub(1);
            runs.retain(|(name, _)| {
                let mut selected = (0..=intervals).map(|at| names.get(at * last / intervals));
                above_knee.as_ref() == Some(name) || selected.any(|it| it == Some(name))
            });
        }
        runs
    }

    fn pictures(&self) -> Result<[Picture; 4], Failure> {
        let mut pictures = [
            self.rates(),
            self.percentile_chart()?,
            self.time_chart(ChartKind::MaxLatency, |it| it.max_us),
            self.time_chart(ChartKind::Throughput, |it| Some(it.per_s)),
        ];
        let objectives = self.sweep.iter().flat_map(|it| &it.slo);
        let limit = |text: &String| {
            Some((
                Condition::parse_objective(text).ok()?.limit,
                format!("--slo {text}"),
            ))
        };
        for picture in &mut pictures[..2] {
            picture.limits = objectives.clone().filter_map(limit).collect();
        }
        Ok(pictures)
    }

    /// Returns the chart of latency by offered rate. It has no lines unless the runs have at least two different rates.
    fn rates(&self) -> Picture {
        let point = |run: &SavedRun, metric| {
            Some((run.rate_per_s()? as f64, run.operations.value(metric)?))
        };
        let line = |metric: Metric| Line {
            name: metric.name().to_owned(),
            is_valid: true,
            points: self
                .runs
                .iter()
                .filter_map(|run| point(run, metric))
                .collect(),
        };
        let rates: BTreeSet<u64> = self.runs.iter().filter_map(SavedRun::rate_per_s).collect();
        let metrics = [Metric::P50, Metric::P99, Metric::P999];
        let knee = self.sweep.as_ref().and_then(|it| it.knee_per_s);
        // Mark the knee only if a higher rate was tried. Otherwise the true knee may be higher.
        let knee = knee.filter(|knee| rates.last() > Some(knee));
        let lines = metrics
            .into_iter()
            .filter(|_| rates.len() > 1)
            .map(line)
            .collect();
        let marks = Vec::from_iter(knee.map(|rate| (rate as f64, "knee".to_owned())));
        let invalid = self.runs.iter().filter(|run| !self.is_drawn_valid(run));
        Picture {
            crosses: invalid
                .flat_map(|run| metrics.map(|it| point(run, it)))
                .flatten()
                .collect(),
            ..Picture::new(ChartKind::Rate, lines, marks)
        }
    }

    /// Returns the chart of latency by percentile.
    fn percentile_chart(&self) -> Result<Picture, Failure> {
        let mut lines = Vec::new();
        for (name, run) in self.drawn_runs() {
            for (kind, latencies) in run.latencies()? {
                lines.push(Line {
                    name: format!("{name} {kind}"),
                    is_valid: self.is_drawn_valid(run),
                    points: curve(&latencies),
                });
            }
        }
        Ok(Picture::new(ChartKind::Percentiles, lines, Vec::new()))
    }

    /// Returns a chart over time. `y_value` selects the value to plot for each second.
    fn time_chart(&self, chart_kind: ChartKind, y_value: fn(&PerSecond) -> Option<f64>) -> Picture {
        let mut lines = Vec::new();
        let point = |it: &PerSecond| Some((it.second as f64, y_value(it)?));
        for (name, run) in self.drawn_runs() {
            // Break the line at each second that has no value, because a line across that second would hide an outage.
            for segment in run.per_second.split(|it| y_value(it).is_none()) {
                lines.push(Line {
                    name: name.clone(),
                    is_valid: self.is_drawn_valid(run),
                    points: segment.iter().filter_map(point).collect(),
                });
            }
        }
        let faults = self.runs.iter().flat_map(|run| &run.faults);
        let mut marks: Vec<_> = faults.map(|it| (it.at_s, it.action.clone())).collect();
        // Every round of a pair has the same faults at almost the same times, so mark each fault only once.
        marks.sort_by(|a, b| a.0.total_cmp(&b.0));
        marks.dedup_by(|later, first| later.1 == first.1 && later.0 - first.0 < 0.1);
        Picture::new(chart_kind, lines, marks)
    }
}

fn read_json_if_exists<Object: DeserializeOwned>(path: &Path) -> Result<Option<Object>, Failure> {
    path.exists().then(|| read_json(path)).transpose()
}

/// Returns the percentile curve as points `(nines, latency in microseconds)`, where 3 nines stand for the 99.9th
/// percentile. The curve ends at the highest percentile that the number of samples can resolve. For example, a thousand
/// samples reach 3 nines.
fn curve(latencies: &Histogram<u64>) -> Vec<(f64, f64)> {
    let end = (latencies.len() as f64).log10();
    let nines = (0..).map(|step| f64::from(step) / POINTS_PER_NINE);
    let points = nines.take_while(|nines| *nines < end).map(|nines| {
        (
            nines,
            latencies.value_at_quantile(1.0 - 0.1_f64.powf(nines)),
        )
    });
    let last = (!latencies.is_empty()).then(|| (end, latencies.max()));
    points
        .chain(last)
        .map(|(nines, ns)| (nines, ns as f64 / 1e3))
        .collect()
}

/// Describes in Markdown what is needed to repeat a run: the command, the versions, the host, the cluster and the load.
fn describe_setup(run: &SavedRun) -> String {
    let mut host = run.host.clone();
    // Leave out the data path, because it is temporary and differs between otherwise identical runs.
    let disk = host
        .disk
        .take()
        .map(|it| format!(" ({}, {})", it.file_system, it.cache_text()));
    let settings = run
        .cluster_and_load()
        .into_iter()
        .filter(|(key, value)| key != "rate_per_s" && !value.is_null());
    let settings: Vec<String> = settings
        .map(|(key, value)| (key, value.to_string()))
        .chain(run.node_settings.clone())
        .map(|(key, value)| markdown::code(&format!("{key}={value}")))
        .collect();
    let command = shlex::try_join(run.command.iter().map(String::as_str)).unwrap_or_default();
    let command = (!command.is_empty()).then(|| markdown::block("sh", &command) + "\n\n");
    format!(
        "{}* {}; {}\n* durable: {}{}\n* driver: {}\n* {}",
        command.unwrap_or_default(),
        markdown::text(&header_line(&run.margay, &host)),
        markdown::text(&host.cpu),
        markdown::text(run.durable.as_deref().unwrap_or("unknown")),
        markdown::text(&disk.unwrap_or_default()),
        markdown::text(run.driver.as_deref().unwrap_or("unknown")),
        settings.join(" ")
    )
}

/// Percent-encodes a file name for use as the target of a Markdown link.
fn link_target(name: &str) -> String {
    let encoded = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    name.bytes().map(encoded).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::latency::histogram::histogram;
    use crate::reports::report::tests::report;

    #[test]
    fn a_curve_passes_through_the_percentiles_and_ends_at_the_maximum() {
        let mut latencies = histogram();
        assert_eq!(curve(&latencies), []);
        (1..=1_000).for_each(|us| latencies.saturating_record(us * 1_000));
        let points = curve(&latencies);
        assert!(
            points[25].0 == 1.0 && (points[25].1 - 900.0).abs() < 2.0,
            "{points:?}"
        );
        assert_eq!(points.last(), Some(&(3.0, latencies.max() as f64 / 1e3)));
    }

    #[test]
    fn any_name_can_be_linked() {
        assert_eq!(link_target("r (1)#x.svg"), "r%20%281%29%23x.svg");
    }

    #[test]
    fn names_and_texts_of_a_run_stay_text() {
        const MARKUP: &str = "<img src=x>\n\n![a](b)";
        let mut run = SavedRun::of(&report());
        run.directory = MARKUP.into();
        (run.margay.version, run.host.cpu) = (MARKUP.to_owned(), MARKUP.to_owned());
        (run.durable, run.driver) = (Some(MARKUP.to_owned()), Some(MARKUP.to_owned()));
        let section = Section {
            directory: Path::new(MARKUP),
            runs: vec![run],
            sweep: None,
            scaling: None,
        };
        let text = section.paragraphs().concat();
        assert!(
            text.contains("&lt;img") && !text.contains("<img") && !text.contains("!["),
            "{text}"
        );
    }

    #[test]
    fn an_outage_is_a_gap_and_the_command_can_be_pasted() {
        let mut run = SavedRun::of(&report());
        run.per_second = vec![run.per_second[0]; 3];
        run.per_second[1].max_us = None;
        run.command = vec!["--fail-if".to_owned(), "p99>5ms".to_owned()];
        let section = Section {
            directory: Path::new(""),
            runs: vec![run],
            sweep: None,
            scaling: None,
        };
        assert_eq!(
            section
                .time_chart(ChartKind::MaxLatency, |it| it.max_us)
                .lines
                .len(),
            2
        );
        let text = section.paragraphs().concat();
        for words in [
            "--fail-if 'p99>5ms'",
            "| write | closed | 200,000 | 900 us |",
        ] {
            assert!(text.contains(words), "{text}");
        }
    }
}
