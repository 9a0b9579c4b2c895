//! Chooses the *candidates* of `loadgen tune`. A candidate is a set of server settings that are tried together. The
//! most promising candidates come first, because the last ones are skipped if time runs out.

use super::search::Candidate;
use super::site::Site;
use crate::console::Console;
use crate::failure::Failure;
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
        let (iops, bandwidth) = disk_limits(tuning, site, console)?;
        let at_percent =
            |percent| limits_candidate(Some(iops * percent / 100), Some(bandwidth * percent / 100));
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

/// Returns the disk's IOPS and its bandwidth in bytes per second. Measures the disk unless the user has given both.
fn disk_limits(tuning: &Tuning, site: &Site, console: Console) -> Result<(u64, u64), Failure> {
    if let Some(given) = tuning.iops.zip(tuning.bandwidth) {
        return Ok(given);
    }
    let (iops, bandwidth) = site.measure_disk()?;
    console.print_status(&format!(
        "disk     {} writes and {} MiB a second",
        count(iops),
        count(bandwidth >> 20)
    ));
    console.print_status(
        "note     a volume with burst credit looks faster than it is: give --iops and --bandwidth",
    );
    Ok((
        tuning.iops.unwrap_or(iops),
        tuning.bandwidth.unwrap_or(bandwidth),
    ))
}

/// Returns a candidate that sets the given disk limits. It is empty if both are `None`.
fn limits_candidate(iops: Option<u64>, bandwidth: Option<u64>) -> Candidate {
    let both = [(IOPS, iops), (BANDWIDTH, bandwidth)].into_iter();
    both.filter_map(|(key, it)| Some((key.to_owned(), it?.to_string())))
        .collect()
}
