//! Evaluates a finished run: whether the measurement is valid, whether the load generator or its host was the
//! bottleneck, and which of the user's limits the run missed.
//!
//! An overloaded generator produces numbers that look like those of a slow cluster. The verdict therefore considers the
//! generator's own processor usage, its stalls, and how late it sent its operations.

use crate::failure::{Exit, Failure};
use crate::latency::lateness::LATENESS_RATIO_MAX;
use crate::plan::condition::Condition;
use crate::reports::report::{BUSY_MAX, ETCD, Operations, Report, Verdict};
use crate::reports::report_text::{count, percent, time, value};
use crate::servers::build;

/// The highest acceptable fraction of time stolen by the hypervisor. Above 1 %, the stolen time alone can determine the
/// 99th percentile of the latencies.
const STOLEN_MAX: f64 = 0.01;

/// The highest acceptable fraction of time that a generator thread waits for a core. A thread that waits longer does
/// not have a core to itself.
const WAITING_MAX: f64 = 0.1;

/// Returns the verdict on a run. `validity` is the result of `require_valid`.
pub(crate) fn of(report: &Report, validity: &Result<(), Failure>) -> Verdict {
    let (generator, host) = (generator_bottlenecks(report), host_bottlenecks(report));
    let (limited_by_generator, limited_by_host) = (!generator.is_empty(), !host.is_empty());
    let mut reasons = Vec::from_iter(report.incomplete.clone());
    if report.operations.count() == 0 {
        reasons.push("nothing was answered".to_owned());
    }
    let errors: u64 = report.operations.kinds().map(|it| it.errors).sum();
    if errors > 0 {
        let noun = if errors == 1 {
            "operation"
        } else {
            "operations"
        };
        reasons.push(format!("{} {noun} failed", count(errors)));
    }
    if let Some(pacing) = report.generator.filter(|it| it.unsent_count > 0) {
        reasons.push(match pacing.unsent_count {
            1 => "1 operation was not sent".to_owned(),
            unsent => format!("{} operations were not sent", count(unsent)),
        });
    }
    let unoptimised = Vec::from_iter(build::warning(&report.unoptimised));
    let reasons = [unoptimised, reasons, generator, host].concat().join("; ");
    let valid = validity.is_ok() && report.incomplete.is_none();
    let text = if !valid {
        format!("INVALID: {reasons}")
    } else if !report.unoptimised.is_empty() {
        format!("NO MEASUREMENT: {reasons}")
    } else if !reasons.is_empty() {
        format!("limited, the cluster may be faster: {reasons}")
    } else if report.client_busy.and(report.host_busy).is_none() {
        "unknown: the kernel did not tell how busy the generator and its host were".to_owned()
    } else {
        "valid: neither the generator nor the cores of its host limited the run".to_owned()
    };
    Verdict {
        valid,
        limited_by_generator,
        limited_by_host,
        text,
    }
}

/// Fails if the measurement is invalid, so that scripts do not mistake it for the speed of the cluster. `loadgen run`
/// still prints the report.
pub(crate) fn require_valid(report: &Report) -> Result<(), Failure> {
    let mut kinds = report.operations.kinds();
    // Failed calls to etcd's API are not retried, so a server that rejects calls quickly would appear to be fast.
    if report.cluster.machine == ETCD && kinds.any(|it| it.errors > it.count) {
        return Err(
            Failure::new(Exit::Invalid, "the run is invalid: most operations failed")
                .with("first", report.failure.as_deref().unwrap_or_default()),
        );
    }
    let busy_remedy = match report.cluster.machine.as_str() {
        ETCD => "lower the load, or give the generator a core of its own",
        _ => "lower the load, or raise --threads and give each thread a core of its own",
    };
    if let Some(kind) = kinds.find(|it| it.errors > 0 && it.count == 0) {
        let title = "the run is invalid: all operations of one kind failed";
        return Err(Failure::new(Exit::Invalid, title)
            .with("failed", kind.errors)
            .remedy("margay health   shows what is wrong with the cluster"));
    }
    if let Some(generator) = &report.generator
        && !generator.valid
    {
        let late = format!("by {:.0} us (p99)", generator.late_us_p99);
        let title =
            "the run is invalid: the generator was too slow, or too many operations were not sent";
        let remedy = if report.is_limited_by_generator() {
            busy_remedy
        } else if generator.unsent_count > 0 && generator.refused_count > 0 {
            "lower --rate: the cluster refused commands as overload"
        } else if generator.unsent_count > 0 {
            "lower --rate, or raise --in-flight or --patience"
        } else {
            "give the generator a core of its own"
        };
        return Err(Failure::new(Exit::Invalid, title)
            .with("late", late)
            .with("busy", busy_text(report))
            .with("not sent", generator.unsent_count)
            .remedy(remedy));
    }
    if let Some(stalled_s) = report.distorting_stall_s()
        && !report.cluster.spawned
    {
        let title = "the run is invalid: the generator was suspended";
        return Err(Failure::new(Exit::Invalid, title)
            .with("suspended for", format!("{stalled_s:.1} s"))
            .remedy("give it a core of its own, and a --warmup for its first burst"));
    }
    // This test for a busy generator, like the one above for a suspended generator, is skipped if the cluster was
    // started for the run. Such a cluster shares the generator's host, so the run only shows that Margay works, not how
    // fast it is. With `--rate`, a busy generator has already failed the test of `generator.valid`.
    if report.is_limited_by_generator() && !report.cluster.spawned {
        let title =
            "the run is invalid: the generator was busy all the time, so it measured its own limit";
        return Err(Failure::new(Exit::Invalid, title)
            .with("busy", busy_text(report))
            .remedy(busy_remedy));
    }
    Ok(())
}

fn busy_text(report: &Report) -> String {
    let busy = report.client_busy.unwrap_or_default();
    format!("{:.0} % of the time", busy * 100.0)
}

/// Returns a description, with the measured value, of each limit that was missed. A condition such as `p99>5ms`
/// describes a failure, so its limit is missed if the condition is true. The limit also counts as missed if its latency
/// was never measured.
pub(crate) fn missed_limits(conditions: &[Condition], operations: &Operations) -> Vec<String> {
    let describe = |it: &Condition| missed_limit(it, operations.value(it.metric));
    conditions.iter().filter_map(describe).collect()
}

/// Describes how `measured` misses the limit of `condition`. Returns `None` if it meets the limit.
pub(crate) fn missed_limit(condition: &Condition, measured: Option<f64>) -> Option<String> {
    let metric = condition.metric;
    let shown = match measured {
        Some(it) if !condition.is_true_for(it) => return None,
        // Rounding must not hide by how much a latency is off.
        Some(us)
            if metric.is_latency()
                && value(metric, measured) == value(metric, Some(condition.limit)) =>
        {
            format!("{us:.1} us")
        }
        Some(_) | None => value(metric, measured),
    };
    Some(format!("{} is {shown} ({})", metric.name(), condition.text))
}

/// Describes each sign that the generator was the bottleneck.
fn generator_bottlenecks(report: &Report) -> Vec<String> {
    let mut signs = Vec::new();
    if let Some(busy) = percent_if_above(report.client_busy, BUSY_MAX) {
        signs.push(format!("a thread of the generator used {busy} of a core"));
    }
    if let Some(stalled_s) = report.distorting_stall_s() {
        signs.push(format!("the generator was suspended for {stalled_s:.1} s"));
    }
    let mut latencies = report.operations.kinds().filter_map(|it| it.latency_us);
    if let Some(pacing) = report.generator
        && latencies.any(|it| pacing.late_us_p99 > it.p99 * LATENESS_RATIO_MAX)
    {
        signs.push(format!(
            "the generator was late by {} (p99)",
            time(pacing.late_us_p99)
        ));
    }
    signs
}

/// Describes each sign that the generator's host was the bottleneck.
fn host_bottlenecks(report: &Report) -> Vec<String> {
    let runnable = report.client_busy.zip(report.client_waiting);
    let runnable = runnable.map(|(busy, waiting)| (busy + waiting).min(1.0));
    let signs = [
        ("the cores were busy", report.host_busy, BUSY_MAX),
        ("the hypervisor took", report.host_stolen, STOLEN_MAX),
        (
            "the generator waited for a core",
            report.client_waiting,
            WAITING_MAX,
        ),
        ("the generator ran or waited to run", runnable, BUSY_MAX),
    ];
    let describe = |(what, share, max)| {
        Some(format!(
            "{what} {} of the time",
            percent_if_above(share, max)?
        ))
    };
    signs.into_iter().filter_map(describe).collect()
}

/// Formats `share` as a percentage if it is known and exceeds `max`.
fn percent_if_above(share: Option<f64>, max: f64) -> Option<String> {
    share.filter(|share| *share > max).map(percent)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::report::tests::open_report;

    #[test]
    fn the_verdict_names_each_bottleneck() {
        let describe = |change: fn(&mut Report), words: &str| {
            let mut report = open_report();
            report.host_busy = Some(0.5);
            change(&mut report);
            let verdict = of(&report, &Ok(()));
            assert!(verdict.text.contains(words), "{verdict:?}");
        };
        describe(|_| {}, "valid: neither");
        describe(
            |it| it.unoptimised = vec!["margay".to_owned()],
            "NO MEASUREMENT: margay is not optimised",
        );
        describe(|it| it.host_busy = None, "unknown");
        describe(|it| it.host_busy = Some(0.95), "busy 95 %");
        describe(|it| it.host_stolen = Some(0.04), "took 4 %");
        describe(|it| it.client_waiting = Some(0.3), "for a core 30 %");
        describe(
            |it| (it.client_busy, it.client_waiting) = (Some(0.88), Some(0.08)),
            "ran or waited to run 96 %",
        );
        describe(|it| it.client_busy = Some(0.97), "97 % of a core");
        describe(
            |it| it.generator.as_mut().unwrap().late_us_p99 = 500.0,
            "late by 500 us",
        );
        describe(
            |it| it.incomplete = Some("stopped".into()),
            "INVALID: stopped",
        );
    }

    #[test]
    fn limits_apply_to_the_slower_kind_and_to_the_sum_of_rates() {
        let conditions = ["p99>5ms", "done/s<300k"].map(|it| it.parse().unwrap());
        let mut operations = open_report().operations;
        assert_eq!(missed_limits(&conditions, &operations), [""; 0]);
        let read = operations.read.as_mut().unwrap();
        read.latency_us.as_mut().unwrap().p99 = 6_000.0;
        assert_eq!(
            missed_limits(&conditions, &operations),
            ["p99 is 6.0 ms (p99>5ms)"]
        );
        assert_eq!(missed_limits(&conditions, &Operations::default()).len(), 2);
    }
}
