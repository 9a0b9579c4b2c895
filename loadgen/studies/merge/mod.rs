//! The subcommand `loadgen merge`: joins the reports of the generators that have shared one load.
//!
//! One host may be too small to load a large cluster, so several generators each run one *part* of the load. Their
//! percentiles cannot be averaged, and none of them can check the number of applied commands by itself.
//!
//! * `part_set` reads the parts, and refuses a set that is not exactly one run.
//! * `latencies` merges their histograms.
//! * This module sums the rest, finishes the check, and writes a report like that of `loadgen run`.

mod latencies;
mod part_set;

use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::load::results::command_line;
use crate::options::Merge;
use crate::plan::condition::Condition;
use crate::reports::directory::ReportDirectory;
use crate::reports::parts::{GroupTotals, MergeRecord};
use crate::reports::report::{CheckReport, GeneratorReport, Report, Verdict};
use crate::reports::workload_shape::WorkloadShape;
use crate::run::{print_outcome, require_within_limits};
use latencies::MergedLatencies;
use part_set::{PartSet, SavedPart};
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) fn execute(options: &Merge) -> Result<(), Failure> {
    let console = Console::new(options.output);
    let set = PartSet::read(&options.directories)?;
    let parts = set.parts();
    let fail_if = conditions(&options.fail_if, parts)?;
    let latencies = MergedLatencies::read(parts)?;
    let out = ReportDirectory::for_one_run(options.out.as_deref(), options.output)?;
    let check = finish_check(parts);
    let record = MergeRecord {
        hosts: parts.iter().map(|it| it.record.host_name.clone()).collect(),
        warnings: set.clock_warnings(),
    };
    console.print_status(&format!(
        "merged  {} parts, from {}",
        parts.len(),
        record.hosts.join(", ")
    ));
    for warning in &record.warnings {
        console.print_status(&format!("warning {warning}"));
    }
    let mut report = Report {
        operations: latencies.operations(),
        per_second: latencies.per_second(),
        check: check.clone().unwrap_or_default(),
        merged: Some(record),
        ..summed(parts)
    };
    let mut verdict = worst_verdict(parts);
    if set.are_periods_apart() {
        let text = "INVALID: the generators' clocks disagree, so the parts did not run together";
        (verdict.valid, verdict.text) = (false, text.to_owned());
    }
    if let Err(failure) = &check {
        report.incomplete = Some(failure.title().to_owned());
        (verdict.valid, verdict.text) = (false, format!("INVALID: {}", failure.title()));
    }
    report.verdict = Some(verdict.clone());
    if let Some(out) = &out {
        let started_s = parts[0].record.run.start_at_s + report.workload.warmup_s;
        out.save(
            &report,
            latencies.logs(),
            Duration::try_from_secs_f64(started_s).unwrap_or_default(),
        )?;
    }
    print_outcome(console, &report, out.as_ref())?;
    check?;
    let invalid = Failure::new(Exit::Invalid, "the run is invalid").with("verdict", &verdict.text);
    let validity = verdict.valid.ok_or(invalid);
    Failure::first_of(validity, require_within_limits(&fail_if, &report))
}

/// Returns the conditions of `merge --fail-if`, together with those that any part was given.
fn conditions(own: &[Condition], parts: &[SavedPart]) -> Result<Vec<Condition>, Failure> {
    let mut all = own.to_vec();
    for text in parts.iter().flat_map(|it| &it.record.fail_if) {
        let unreadable = |why: String| {
            Failure::new(Exit::Usage, "a part has an unreadable --fail-if").with("problem", why)
        };
        let condition = text.parse().map_err(unreadable)?;
        if !all.contains(&condition) {
            all.push(condition);
        }
    }
    Ok(all)
}

/// Returns the report of the whole load, apart from its latencies, its check and its verdict. Counts are summed. For
/// the generators' utilisation and lateness, the worst part counts. The description of the cluster and of the
/// generator's host comes from the first part.
fn summed(parts: &[SavedPart]) -> Report {
    let reports = || parts.iter().map(|it| &it.report);
    let highest = |value: fn(&Report) -> Option<f64>| reports().filter_map(value).reduce(f64::max);
    let generator_us =
        reports().map(|it| Some(it.client_cpu_us_per_operation? * it.operations.count() as f64));
    let count: u64 = reports().map(|it| it.operations.count()).sum();
    let mut unoptimised = Vec::from_iter(reports().flat_map(|it| it.unoptimised.clone()));
    unoptimised.sort();
    unoptimised.dedup();
    Report {
        workload: WorkloadShape {
            threads: reports()
                .map(|it| it.workload.threads)
                .fold(0, u16::saturating_add),
            connections: reports()
                .map(|it| it.workload.connections)
                .fold(0, u16::saturating_add),
            ..parts[0].record.run.load.clone()
        },
        incomplete: parts.iter().find_map(|it| {
            let reason = it.report.incomplete.as_ref()?;
            Some(format!("{reason} (part {})", it.record.part))
        }),
        client_cpu_us_per_operation: generator_us
            .sum::<Option<f64>>()
            .map(|it| it / count.max(1) as f64),
        client_busy: highest(|it| it.client_busy),
        client_stalled_s: highest(|it| it.client_stalled_s),
        client_waiting: highest(|it| it.client_waiting),
        host_busy: highest(|it| it.host_busy),
        host_stolen: highest(|it| it.host_stolen),
        client_threads_busy: reports()
            .flat_map(|it| it.client_threads_busy.clone())
            .collect(),
        client_cores: Vec::new(),
        generator: reports().filter_map(|it| it.generator).reduce(merge_pacing),
        unoptimised,
        command: command_line(),
        part: None,
        ..parts[0].report.clone()
    }
}

fn merge_pacing(one: GeneratorReport, other: GeneratorReport) -> GeneratorReport {
    GeneratorReport {
        late_us_p99: one.late_us_p99.max(other.late_us_p99),
        late_us_max: one.late_us_max.max(other.late_us_max),
        valid: one.valid && other.valid,
        late_count: one.late_count + other.late_count,
        waited_count: one.waited_count + other.waited_count,
        unsent_count: one.unsent_count + other.unsent_count,
        refused_count: one.refused_count + other.refused_count,
    }
}

/// Returns the worst verdict of any part. Its text names that part, unless all parts have the same text.
fn worst_verdict(parts: &[SavedPart]) -> Verdict {
    // `max_by_key` returns the last of equal elements, and the first part should be named.
    let worst = parts.iter().rev().max_by_key(|it| it.verdict.severity());
    let worst = worst.expect("a load has a part");
    let text = match parts.iter().all(|it| it.verdict.text == worst.verdict.text) {
        true => worst.verdict.text.clone(),
        false => format!("{} (part {})", worst.verdict.text, worst.record.part),
    };
    Verdict {
        valid: parts.iter().all(|it| it.verdict.valid),
        limited_by_generator: parts.iter().any(|it| it.verdict.limited_by_generator),
        limited_by_host: parts.iter().any(|it| it.verdict.limited_by_host),
        text,
    }
}

/// Fails if the check of a part has failed, or if a group's total differs from what all parts together have counted.
/// Returns `None` if the run was not checked, or if a part has ended before its check.
fn finish_check(parts: &[SavedPart]) -> Result<Option<CheckReport>, Failure> {
    if let Some(failed) = parts.iter().find(|it| it.record.check_failed) {
        let title = failed
            .report
            .incomplete
            .as_deref()
            .unwrap_or("the check failed");
        return Err(Failure::new(Exit::ConditionFalse, title).with("part", failed.record.part));
    }
    let checks: Option<Vec<CheckReport>> = parts.iter().map(|it| it.report.check.clone()).collect();
    let Some(checks) = checks else {
        return Ok(None);
    };
    let mut totals: BTreeMap<u32, GroupTotals> = BTreeMap::new();
    for (group, own) in parts.iter().flat_map(|it| &it.record.totals) {
        totals
            .entry(*group)
            .and_modify(|sum| *sum = sum.merged(*own))
            .or_insert(*own);
    }
    totals
        .iter()
        .try_for_each(|(group, it)| it.verify(*group, false))?;
    Ok(checks.into_iter().reduce(merge_checks))
}

fn merge_checks(one: CheckReport, other: CheckReport) -> CheckReport {
    let (replicas, members) = (one.replicas, one.members).min((other.replicas, other.members));
    CheckReport {
        commands: one.commands + other.commands,
        items: one.items.zip(other.items).map(|(one, other)| one + other),
        repeated: one.repeated + other.repeated,
        replicas,
        members,
        ..if one.index >= other.index { one } else { other }
    }
}
