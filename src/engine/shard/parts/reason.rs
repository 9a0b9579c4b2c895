//! Helpers that build the *reasons* that `margay health` shows. A reason describes one problem. The module
//! `turn::health` collects the reasons of a shard.

use crate::codes::Code;
use margay_types::{GroupId, ShardId};
use margay_wire::admin::HealthReason;

/// Limits how many groups a reason names as blocking the removal of the log's oldest segment file. The reason for a
/// full log may name this many damaged groups in addition.
pub(crate) const BLOCKING_GROUPS_MAX: usize = 4;

/// Returns the health reason for a problem of a shard.
pub(crate) fn reason(
    shard: ShardId,
    code: Code,
    group: Option<GroupId>,
    text: String,
) -> HealthReason {
    HealthReason {
        code: code.number(),
        since_ms: 0,
        shard: Some(shard),
        group,
        text,
    }
}

/// Estimates how many seconds the remaining work takes. `left` and `done` are amounts of work in the same unit, and
/// `done` took `took_ns`. Returns `None` if `done` is zero.
pub(crate) fn estimate_seconds(left: u64, done: u64, took_ns: u64) -> Option<u64> {
    let left_ns = (u128::from(left) * u128::from(took_ns)).checked_div(u128::from(done))?;
    u64::try_from(left_ns / 1_000_000_000).ok()
}

/// Formats a number of entries, such as `1 entry` or `4 entries`.
pub(crate) fn format_entry_count(count: u64) -> String {
    let noun = if count == 1 { "entry" } else { "entries" };
    format!("{count} {noun}")
}

/// Formats a duration in the largest unit that fits into it at least twice, such as `90 minutes` or `2 hours`.
pub(crate) fn format_duration(seconds: u64) -> String {
    const UNITS: [(u64, &str); 3] = [(86_400, "days"), (3_600, "hours"), (60, "minutes")];
    let unit = UNITS.iter().find(|(length, _)| seconds >= 2 * length);
    match unit {
        Some((length, name)) => format!("{} {name}", seconds / length),
        None if seconds == 1 => "1 second".to_owned(),
        None => format!("{seconds} seconds"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_formatted_in_a_suitable_unit() {
        let told = [0, 119, 120, 7_199, 7_200, 172_799, 172_800].map(format_duration);
        let expected = [
            "0 seconds",
            "119 seconds",
            "2 minutes",
            "119 minutes",
            "2 hours",
            "47 hours",
            "2 days",
        ];
        assert_eq!(told, expected);
    }
}
