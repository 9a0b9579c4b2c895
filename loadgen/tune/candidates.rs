//! Chooses the *candidates* of `loadgen tune`. A candidate is a set of server settings that are tried together. The
//! most promising candidates come first, because the last ones are skipped if time runs out.

use super::search::Candidate;
use super::site::Site;
use crate::console::Console;
use crate::failure::Failure;
use crate::plan::condition::{Figure, Metric};
use crate::plan::nodes::Setting;
use crate::plan::tune::{Goal, Tuning};
use crate::reports::report_text::count;
use crate::reports::saved_run::SavedRun;

// The keys of the server settings that the default candidates change.
const IOPS: &str = "disk.iops";
const BANDWIDTH: &str = "disk.bandwidth";
const POLL: &str = "shards.poll_us";
const INTERVAL: &str = "log.write_interval_us";
const IN_FLIGHT: &str = "log.in_flight_writes";
const SPARES: &str = "log.spares";

/// One candidate limits the node to this percentage of the disk's IOPS and bandwidth. A node that is allowed the full
/// 100 % may still be throttled by the device.
const REDUCED_LIMIT_PERCENT: u64 = 80;

/// A limit of the disk is tried only if the load uses at least this fraction of it. The fraction is small because a
/// load comes in bursts, for example during a checkpoint.
const NEAR_SHARE_MIN: f64 = 0.25;

/// A node counts this many bytes as one operation of `disk.iops`.
const BYTES_PER_WRITE: f64 = 262_144.0;

/// Returns the candidates that the user has given: one with the disk limits from `--iops` and `--bandwidth`, if any,
/// and one for each value of `--try`.
pub(super) fn from_user(tuning: &Tuning) -> Vec<Candidate> {
    let mut candidates = vec![limits_candidate(tuning.iops, tuning.bandwidth)];
    for (key, values) in &tuning.tries {
        candidates.extend(
            values
                .split(',')
                .map(|it| vec![(key.clone(), it.trim().to_owned())]),
        );
    }
    candidates.retain(|it| !it.is_empty());
    candidates
}

/// Returns the default candidates for `tuning.goal`. `site` is the host on which they will be tried, and `first_run` is
/// the run with the starting settings.
///
/// A candidate is left out if it changes none of the starting settings, or if the server rejects it. Candidates that
/// change polling are left out unless the server's worker threads are pinned to cores.
pub(super) fn defaults(
    tuning: &Tuning,
    site: &Site,
    first_run: &SavedRun,
    console: Console,
) -> Result<Vec<Candidate>, Failure> {
    let mut candidates = Vec::new();
    if first_run.node_settings.contains_key(IOPS) {
        let (iops, bandwidth) = disk_limits(tuning, site, first_run, console)?;
        let at_percent = |percent| {
            let reduced = |limit: u64| limit * percent / 100;
            limits_candidate(iops.map(reduced), bandwidth.map(reduced))
        };
        candidates.extend([100, REDUCED_LIMIT_PERCENT].map(at_percent));
    } else {
        console.print_status(
            "note     this server has no disk.iops, so the disk's limits are not tried",
        );
    }
    let others: &[(&str, u32)] = match tuning.goal {
        Goal::Latency => &[
            (POLL, 2_000),
            (IN_FLIGHT, 2),
            (IN_FLIGHT, 1),
            (INTERVAL, 0),
            (INTERVAL, 1_000),
        ],
        Goal::Throughput => &[
            (INTERVAL, 2_000),
            (INTERVAL, 4_000),
            (IN_FLIGHT, 2),
            (IN_FLIGHT, 1),
            (POLL, 2_000),
            (POLL, 0),
            (SPARES, 8),
        ],
    };
    let others = others
        .iter()
        .filter(|(key, _)| *key != POLL || site.is_pinned());
    candidates.extend(others.map(|(key, value)| vec![((*key).to_owned(), value.to_string())]));
    let is_change = |(key, value): &Setting| first_run.node_settings.get(key) != Some(value);
    candidates.retain(|it| it.iter().any(is_change) && site.require_accepted(it).is_ok());
    Ok(candidates)
}

/// Returns those of `settings` that may leave a lasting change in a node's data directory.
pub(super) fn persistent_settings(settings: &[Setting]) -> Vec<Setting> {
    let transient = [IOPS, BANDWIDTH, POLL, INTERVAL, IN_FLIGHT];
    settings
        .iter()
        .filter(|it| !transient.contains(&&it.0[..]))
        .cloned()
        .collect()
}

/// Describes the cost of a setting that a short run does not reveal. Returns `None` if no such cost is known.
pub(super) fn hidden_cost(key: &str, value: &str) -> Option<&'static str> {
    match key {
        _ if matches!(value, "0" | "none") => None,
        IOPS | BANDWIDTH => Some("the node uses no more of the disk than this"),
        POLL => Some("polling keeps a core busy"),
        INTERVAL => Some("a write may wait this long"),
        SPARES => Some("each spare takes disk space"),
        _ => None,
    }
}

/// Returns the limits to try for the disk's IOPS, and for its bandwidth in bytes per second. Measures the disk unless
/// the user has given both.
///
/// A measured rate is left out if it is no limit of the disk, or if the load does not come near it. It could then win
/// only by chance, and would throttle the node once the load has grown.
fn disk_limits(
    tuning: &Tuning,
    site: &Site,
    first_run: &SavedRun,
    console: Console,
) -> Result<(Option<u64>, Option<u64>), Failure> {
    if tuning.iops.is_some() && tuning.bandwidth.is_some() {
        return Ok((tuning.iops, tuning.bandwidth));
    }
    let disk = site.measure_disk()?;
    let (writes, mebibytes) = (count(disk.iops), count(disk.bandwidth_bytes >> 20));
    console.print_status(&format!(
        "disk     {writes} writes and {mebibytes} MiB a second"
    ));
    console.print_status(
        "note     a volume with burst credit looks faster than it is: give --iops and --bandwidth",
    );
    let (used_iops, used_bytes) = disk_usage(first_run);
    let relevant = |key: &str, rate: u64, is_limit: Option<bool>, used: f64| {
        let reason = match is_limit {
            Some(false) => "the measurement found no limit",
            Some(true) | None if used < rate as f64 * NEAR_SHARE_MIN => {
                "the load is far below the limit"
            }
            Some(true) | None => return Some(rate),
        };
        console.print_status(&format!("note     {key} is not tried: {reason}"));
        None
    };
    Ok((
        tuning
            .iops
            .or_else(|| relevant(IOPS, disk.iops, disk.iops_is_limit, used_iops)),
        tuning.bandwidth.or_else(|| {
            relevant(
                BANDWIDTH,
                disk.bandwidth_bytes,
                disk.bandwidth_is_limit,
                used_bytes,
            )
        }),
    ))
}

/// Estimates how many disk writes per second `run` has made at most, and returns that with its bytes per second.
///
/// A node does not report its writes. But each write of the log holds at least one command, and large amounts count as
/// one write for each `BYTES_PER_WRITE`.
fn disk_usage(run: &SavedRun) -> (f64, f64) {
    let per_s = |kind| {
        run.figure(Figure::Of(Metric::Throughput), kind)
            .unwrap_or(0.0)
    };
    // If the kernel does not count written bytes, no limit can be ruled out.
    let bytes = run
        .figure(Figure::Written, None)
        .map_or(f64::INFINITY, |it| it * per_s(None));
    (per_s(Some("write")) + bytes / BYTES_PER_WRITE, bytes)
}

/// Returns a candidate that sets the given disk limits. It is empty if both are `None`.
fn limits_candidate(iops: Option<u64>, bandwidth: Option<u64>) -> Candidate {
    let both = [(IOPS, iops), (BANDWIDTH, bandwidth)].into_iter();
    both.filter_map(|(key, it)| Some((key.to_owned(), it?.to_string())))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::report::tests::report;

    #[test]
    fn the_disk_usage_counts_commands_and_large_writes() {
        let mut report = report();
        report.operations.write.as_mut().unwrap().per_s = 1_000.0;
        report.log_bytes_per_operation = Some(BYTES_PER_WRITE / 2.0);
        assert_eq!(
            disk_usage(&SavedRun::of(&report)),
            (1_500.0, 500.0 * BYTES_PER_WRITE)
        );
    }
}
