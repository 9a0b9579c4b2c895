//! Helpers for the reasons in `health`. `turn::health` collects them.

use crate::codes::Code;
use margay_types::{GroupId, ShardId};
use margay_wire::admin::HealthReason;

/// A text names at most this many holders of the oldest segment.
pub(crate) const HOLDERS_NAMED_MAX: usize = 4;

/// The health reason for a problem of a shard.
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

/// How many seconds `left` takes at the pace at which `done` was done in `took_ns`. `None` if nothing was done.
pub(crate) fn seconds_at_pace(left: u64, done: u64, took_ns: u64) -> Option<u64> {
    let left_ns = (u128::from(left) * u128::from(took_ns)).checked_div(u128::from(done))?;
    u64::try_from(left_ns / 1_000_000_000).ok()
}

/// `1 entry`, `4 format_entry_count`.
pub(crate) fn format_entry_count(count: u64) -> String {
    let noun = if count == 1 { "entry" } else { "entries" };
    format!("{count} {noun}")
}

/// A duration in words, in the largest unit of which it has at least two.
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
    fn a_time_is_told_in_its_unit() {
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
