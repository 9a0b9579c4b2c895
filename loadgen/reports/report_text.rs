//! Formats the report of a run for people: a table of the results, and the lines that are printed before and after it.
//! Most functions return one line. *The generator* is this program, the load generator.
//!
//! Numbers are rounded. `run.json` has the full precision.

use crate::host::facts::{Disk, Host};
use crate::host::floor::FloorSummary;
use crate::latency::histogram::SecondSummary;
use crate::plan::condition::{Figure, Metric};
use crate::reports::report::{
    CheckReport, ETCD, GeneratorReport, LatencyUs, Operation, Report, ServerVersion,
};
use crate::reports::workload_shape::WorkloadShape;
use crate::reports::write_time::WriteTime;
use crate::servers::leadership::LeaderCounts;
use crate::servers::shard_usage::ShardUsage;
use std::path::Path;

/// The width to which the first part of a two-part line is padded.
const REMARK_COLUMN: usize = 92;

/// How many hexadecimal digits of the *effect chain* are shown. The effect chain is the hash by which replicas are
/// compared.
const CHAIN_DIGITS: usize = 6;

/// Formats the heading of a run: the server's version, and the host's kernel, cores and disk.
pub(crate) fn header_line(margay: &ServerVersion, host: &Host) -> String {
    let name = if margay.version.starts_with(ETCD) {
        ""
    } else {
        "margay "
    };
    let commit = margay.commit.as_deref();
    let commit = commit.map(|commit| format!(" ({commit})"));
    let mut line = format!(
        "{name}{}{}  {}kernel {}  {}",
        margay.version,
        commit.unwrap_or_default(),
        // `disk` is set only if the nodes were started on this host. Otherwise the kernel and the cores describe the
        // generator's host, not the servers'.
        if host.disk.is_none() {
            "generator's "
        } else {
            ""
        },
        host.kernel,
        core_count(host)
    );
    if let Some(disk) = &host.disk {
        line += &format!("  data {} ({})", disk.path, disk.file_system);
    }
    if host.is_virtual {
        line += "   virtual machine";
    }
    line
}

fn core_count(host: &Host) -> String {
    let noun = if host.cores == 1 { "core" } else { "cores" };
    format!("{} {noun}", host.cores)
}

/// Formats the *floor*: the latency of the disk and the network without Margay.
pub(crate) fn floor(floor: FloorSummary) -> String {
    let line = format!(
        "floor   4 KiB O_DSYNC write p50 {} p99 {}   loopback round trip p50 {}",
        time(floor.sync_write_us_p50),
        time(floor.sync_write_us_p99),
        time(floor.round_trip_us_p50)
    );
    let estimate = time(floor.replicated_write_us());
    format!("{line:<REMARK_COLUMN$} => a replicated write takes about {estimate} here")
}

/// Formats the warning that the servers and the generator share one host.
pub(crate) fn caveat(host: &Host) -> String {
    format!(
        "note    servers and generator share {}: this run shows that Margay works, not how fast it is \
         (see tuning/README.md#measuring)",
        core_count(host)
    )
}

/// Formats the table of results, with a row for each kind of operation. The text begins with an empty line.
pub(crate) fn table(report: &Report) -> String {
    let mut lines = vec![
        String::new(),
        row(
            " op",
            [
                "offered", "done/s", "p50", "p90", "p99", "p99.9", "max", "errors",
            ]
            .map(str::to_owned),
        ),
    ];
    let shape = &report.workload;
    let operations = [
        (" write", report.operations.write, 1.0 - shape.reads),
        match shape.watchers {
            Some(watchers) => (" event", report.operations.read, watchers.into()),
            None => (" read", report.operations.read, shape.reads),
        },
    ];
    for (name, operation, share) in operations {
        if let Some(operation) = operation {
            lines.push(row(name, cells(operation, offered(shape, share))));
        }
    }
    lines.join("\n")
}

/// Formats the scheduled rate per second of one row of the table, which is `share` times the total rate. For watch
/// events, `share` is the number of watchers. Returns "closed" for a closed loop (a run without `--rate`), which has no
/// schedule.
fn offered(shape: &WorkloadShape, share: f64) -> String {
    match shape.rate_per_s {
        Some(rate) => count(rounded(rate as f64 * share)),
        None => "closed".to_owned(),
    }
}

/// Returns the cells of one row of the table, without the name of the operation.
fn cells(operation: Operation, offered: String) -> [String; 8] {
    let latency = operation.latency_us;
    let latency_cell = |percentile: fn(LatencyUs) -> f64| {
        latency.map_or(EMPTY_CELL.to_owned(), |it| time(percentile(it)))
    };
    [
        offered,
        count(rounded(operation.per_s)),
        latency_cell(|latency| latency.p50),
        latency_cell(|latency| latency.p90),
        latency_cell(|latency| latency.p99),
        latency_cell(|latency| latency.p999),
        latency_cell(|latency| latency.max),
        count(operation.errors),
    ]
}

/// The text of a cell that has no value.
const EMPTY_CELL: &str = "-";

/// Formats one row of the table, with each cell padded to the width of its column.
fn row(name: &str, cells: [String; 8]) -> String {
    let mut line = format!("{name:<6}");
    for (cell, width) in cells.iter().zip([9, 9, 7, 7, 7, 7, 8, 0]) {
        line += &format!(" {cell:<width$}");
    }
    line
}

/// Returns the warning lines of a report, for example about unanswered operations, an overloaded generator or an
/// incomplete run. The list is empty if there is nothing to warn about.
pub(crate) fn warnings(report: &Report) -> Vec<String> {
    let mut remarks = Vec::new();
    let operations = [report.operations.write, report.operations.read];
    let unanswered: u64 = operations.iter().flatten().map(|it| it.unanswered).sum();
    if unanswered > 0 {
        remarks.push(format!(
            "missing  {} operations were not answered; the latencies include the time that they waited",
            count(unanswered)
        ));
    }
    if let Some(busy) = report
        .client_busy
        .filter(|_| report.is_limited_by_generator())
    {
        remarks.push(format!(
            "limit    the generator was busy for {:.0} % of the time: the cluster may be faster than this",
            busy * 100.0
        ));
    }
    if let Some(stalled_s) = report.distorting_stall_s() {
        remarks.push(format!(
            "limit    the generator was suspended for {stalled_s:.1} s: it caused the longest latencies"
        ));
    }
    if !report.faults.is_empty() && report.workload.rate_per_s.is_none() {
        let note = "a closed loop sends nothing in an outage, so its percentiles hide it";
        remarks.push(format!("note     {note}: use --rate"));
    }
    let leader_notes = report.leaders.iter().flat_map(LeaderCounts::notes);
    remarks.extend(leader_notes.map(|note| format!("note     {note}")));
    if let Some(why) = &report.incomplete {
        remarks.push(format!("INCOMPLETE: {why}"));
    }
    remarks
}

/// Formats how well the generator kept its schedule, and whether that makes the result invalid.
pub(crate) fn generator(generator: &GeneratorReport, shape: &WorkloadShape) -> String {
    let verdict = if generator.valid {
        "valid"
    } else {
        "INVALID: the generator distorts the latencies, or too many operations were not sent"
    };
    let mut sends = format!(
        "{} sent late, {} waited for a free client",
        count(generator.late_count),
        count(generator.waited_count)
    );
    if generator.unsent_count > 0 {
        sends += &format!(", {} not sent", count(generator.unsent_count));
    }
    if generator.refused_count > 0 {
        sends += &format!(", {} refused", count(generator.refused_count));
    }
    format!(
        "sends    {} arrivals; {sends}; the generator was late by {} (p99), at most {}: {verdict}",
        shape.arrival.as_deref().unwrap_or("unknown"),
        time(generator.late_us_p99),
        time(generator.late_us_max),
    )
}

/// Formats the processor usage of the generator's threads and of the whole host. Returns `None` if the kernel does not
/// report the host's usage.
pub(crate) fn cpu_usage_line(report: &Report) -> Option<String> {
    let threads: Vec<String> = report
        .client_threads_busy
        .iter()
        .copied()
        .map(percent)
        .collect();
    Some(format!(
        "cores    the generator used {} of a core; this host was {} busy, with {} stolen",
        threads.join(" + "),
        percent(report.host_busy?),
        percent(report.host_stolen?)
    ))
}

/// Formats the utilisation of the busiest shard, and the mean of all shards.
pub(crate) fn shard_usage_line(usage: ShardUsage) -> String {
    format!(
        "shards   the busiest, shard {} of node {}, was {} busy; the mean was {}",
        usage.busiest_shard,
        usage.busiest_node,
        percent(usage.busiest),
        percent(usage.mean)
    )
}

/// Formats the mean time that a write spent in each stage at the leader, with tuning advice for the longest stage.
pub(crate) fn write_time(write: &WriteTime) -> String {
    let stages = write
        .stages()
        .map(|(name, us)| format!("{name} {}", time(us)));
    format!(
        "a write  {} (means, at the leader)\nlargest  {}",
        stages.join(" + "),
        write.advice
    )
}

/// Formats the throughput and the main latency percentiles of a run in one line.
pub(crate) fn summary_line(report: &Report) -> String {
    let cell = |it: Metric| {
        format!(
            "{} {:<9}",
            it.name(),
            value(it, report.operations.value(it))
        )
    };
    Metric::SUMMARY.map(cell).join(" ").trim_end().to_owned()
}

/// Formats the value of a metric, or of the servers' cost per operation.
pub(crate) fn figure(figure: Figure, number: f64) -> String {
    match figure {
        Figure::Of(metric) => value(metric, Some(number)),
        Figure::CpuTime => format!("{number:.1} us"),
        Figure::Written => count(rounded(number)),
    }
}

/// Formats a fraction as a percentage.
pub(crate) fn percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

/// Formats the value of a metric.
pub(crate) fn value(metric: Metric, value: Option<f64>) -> String {
    match value {
        Some(us) if metric.is_latency() => time(us),
        Some(number) => count(rounded(number)),
        None => EMPTY_CELL.to_owned(),
    }
}

/// Formats the progress line for the second that has just ended.
pub(crate) fn progress(second: SecondSummary, errors: u64) -> String {
    let tail = second.tail_latency;
    let p99 = tail.map_or(EMPTY_CELL.to_owned(), |tail| time(tail.p99_us));
    format!(
        "{:>5} s   {} done/s   p99 {p99}   errors {}",
        second.second,
        count(rounded(second.per_s)),
        count(errors)
    )
}

/// Formats the result of a correctness check that passed.
pub(crate) fn check_line(check: &CheckReport) -> String {
    let digits = check.effect_chain.get(..CHAIN_DIGITS);
    let (commands, items) = (count(check.commands), check.items.map(count));
    let claim = match items {
        Some(items) => format!("{items} items: each acknowledged exactly once"),
        None => format!("{commands} commands: each applied exactly once, in order"),
    };
    format!(
        "checked  {claim}; {} of {} replicas agree at index {} (effect chain {}..)",
        check.replicas,
        check.members,
        count(check.index),
        digits.unwrap_or(&check.effect_chain),
    )
}

/// Formats the line that ends the status output of `loadgen run`: whether writes are known to be durable, and where the
/// report was saved.
pub(crate) fn durability_line(report: &Report, directory: Option<&Path>) -> String {
    let default_disk = Disk::default();
    let disk = report.host.disk.as_ref().unwrap_or(&default_disk);
    let device = if report.host.is_virtual && report.cluster.spawned {
        "; virtual device"
    } else {
        ""
    };
    let details = if report.cluster.spawned {
        format!(" ({}{device})", disk.cache_text())
    } else {
        String::new()
    };
    let line = match report.durable.as_deref() {
        Some("proven") => format!("durable  proven: synchronous writes flush{details}"),
        Some("told") => {
            format!(
                "durable  told: the device reports a write-through cache, so the kernel sends no flush{details}"
            )
        }
        Some("unproven") => format!("durable  unproven: no flush was seen{details}"),
        Some(_) => "durable  no: the log is in memory only".to_owned(),
        None => "durable  unknown: no node reported it".to_owned(),
    };
    match directory {
        Some(directory) => format!(
            "{line:<REMARK_COLUMN$} report  {}/  ({})",
            directory.display(),
            file_names(report)
        ),
        None => line,
    }
}

/// Lists the files of the saved report.
fn file_names(report: &Report) -> String {
    let mut files = vec!["run.json"];
    files.extend(report.operations.write.map(|_| "write.hlog"));
    files.extend(report.operations.read.map(|_| "read.hlog"));
    files.join(" ")
}

/// Formats a time, choosing the unit (us, ms or s) by its size.
pub(crate) fn time(us: f64) -> String {
    if us < 1_000.0 {
        format!("{us:.0} us")
    } else if us < 10_000.0 {
        format!("{:.1} ms", us / 1e3)
    } else if us < 1_000_000.0 {
        format!("{:.0} ms", us / 1e3)
    } else {
        format!("{:.1} s", us / 1e6)
    }
}

/// Formats a count with separators between the thousands.
pub(crate) fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (position, digit) in digits.chars().enumerate() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Rounds a number that is not negative to a whole number.
pub(crate) fn rounded(rate: f64) -> u64 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a rate is not negative, and far below 2^53"
    )]
    let whole = rate.round() as u64;
    whole
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::latency::histogram::TailLatency;
    use crate::reports::report::tests::{open_report, report};

    #[test]
    fn the_text_of_a_run_matches_the_golden_file() {
        let report = report();
        let line = FloorSummary {
            sync_write_us_p50: 380.0,
            sync_write_us_p99: 1_240.0,
            round_trip_us_p50: 21.0,
        };
        let text = [
            header_line(&report.margay, &report.host),
            floor(line),
            caveat(&report.host),
            table(&report),
            check_line(report.check.as_ref().expect("it was checked")),
            durability_line(&report, Some(Path::new("loadgen-out/20251125-0012"))),
        ]
        .join("\n");
        let golden = include_str!("report_text_golden.txt");
        assert_eq!(text + "\n", golden);
    }

    #[test]
    fn an_open_loop_shows_its_offered_rates_and_its_validity() {
        let mut report = open_report();
        let table = table(&report);
        let rows: Vec<&str> = table.lines().skip(2).collect();
        assert!(rows[0].starts_with(" write 150,000   200,000 "), "{table}");
        assert!(rows[1].starts_with(" read  50,000    200,000 "), "{table}");
        let line = |report: &Report| {
            let latency_cell = report.generator.as_ref();
            generator(latency_cell.expect("it is open"), &report.workload)
        };
        let valid = "sends    poisson arrivals; 1,204 sent late, 1,100 waited for a free client; \
                     the generator was late by 62 us (p99), at most 80 us: valid";
        assert_eq!(line(&report), valid);
        let latency_cell = report.generator.as_mut().expect("it is open");
        latency_cell.valid = false;
        (latency_cell.unsent_count, latency_cell.refused_count) = (20_000, 7);
        let told = line(&report);
        assert!(told.contains(": INVALID"), "{told}");
        assert!(
            told.contains("1,100 waited for a free client, 20,000 not sent, 7 refused;"),
            "{told}"
        );
    }

    #[test]
    fn the_line_of_progress_fits_on_a_terminal() {
        let second = SecondSummary {
            second: 7,
            per_s: 1_234_567.0,
            tail_latency: Some(TailLatency {
                p99_us: 4_800.0,
                max_us: 61_000.0,
            }),
        };
        assert_eq!(
            progress(second, 3),
            "    7 s   1,234,567 done/s   p99 4.8 ms   errors 3"
        );
    }

    /// Printing 0 instead would look like a very short latency.
    #[test]
    fn a_missing_latency_is_not_shown_as_zero() {
        let mut report = report();
        let write = report.operations.write.as_mut().expect("it writes");
        (write.count, write.per_s, write.latency_us) = (0, 0.0, None);
        let row = table(&report).lines().last().expect("a row").to_owned();
        let cells: Vec<&str> = row.split_whitespace().collect();
        assert_eq!(
            cells,
            ["write", "closed", "0", "-", "-", "-", "-", "-", "0"]
        );
        let second = SecondSummary {
            second: 8,
            per_s: 0.0,
            tail_latency: None,
        };
        assert_eq!(progress(second, 0), "    8 s   0 done/s   p99 -   errors 0");
    }

    #[test]
    fn problems_of_a_run_produce_warnings() {
        let mut report = report();
        assert_eq!(warnings(&report), [""; 0]);
        report.client_busy = Some(0.97);
        report.incomplete = Some("stopped by a signal".to_owned());
        let write = report.operations.write.as_mut().expect("it writes");
        write.unanswered = 1_024;
        let told = warnings(&report).join("\n");
        for words in ["1,024 operations", "busy for 97 %", "INCOMPLETE: stopped"] {
            assert!(told.contains(words), "{told}");
        }
    }

    #[test]
    fn no_local_disk_is_shown_for_a_remote_cluster() {
        let mut report = report();
        report.cluster.spawned = false;
        report.host.disk = None;
        report.durable = None;
        assert_eq!(
            durability_line(&report, None),
            "durable  unknown: no node reported it"
        );
        assert!(!header_line(&report.margay, &report.host).contains("data"));
    }

    #[test]
    fn times_and_counts_have_few_digits() {
        let times = [12.4, 999.4, 1_234.0, 12_345.0, 61_000.0, 2_340_000.0].map(time);
        assert_eq!(
            times,
            ["12 us", "999 us", "1.2 ms", "12 ms", "61 ms", "2.3 s"]
        );
        assert_eq!(
            [0, 999, 1_000, 1_234_567].map(count),
            ["0", "999", "1,000", "1,234,567"]
        );
    }
}
