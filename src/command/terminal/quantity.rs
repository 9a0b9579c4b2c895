//! Formats counts, durations, sizes and dates in a human-readable form.

use std::time::Duration;

/// Formats a number with its noun, as in `1 group` or `4 groups`.
pub(crate) fn counted(count: usize, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// Formats a duration. Durations below a second are shown in milliseconds, and longer ones are rounded down to seconds.
pub(crate) fn time(milliseconds: u64) -> String {
    if milliseconds < 1_000 {
        return format!("{milliseconds}ms");
    }
    let seconds = Duration::from_secs(milliseconds / 1_000);
    humantime::format_duration(seconds).to_string()
}

/// The units of sizes, largest first.
const SIZE_UNITS: [(u64, &str); 4] = [
    (1 << 40, "TiB"),
    (1 << 30, "GiB"),
    (1 << 20, "MiB"),
    (1 << 10, "KiB"),
];

/// Formats a size exactly, in the syntax of command-line options: `64MiB`, or plain bytes such as `1000` if the size is
/// not a multiple of any unit.
pub(crate) fn exact_size(bytes: u64) -> String {
    let divides_evenly = |(unit, _): &&(u64, &str)| bytes > 0 && bytes.is_multiple_of(*unit);
    match SIZE_UNITS.iter().find(divides_evenly) {
        Some((unit, name)) => format!("{}{name}", bytes / unit),
        None => bytes.to_string(),
    }
}

/// Formats a size approximately, as in `1.5 GiB`.
pub(crate) fn rough_size(bytes: u64) -> String {
    match SIZE_UNITS.iter().find(|(unit, _)| bytes >= *unit) {
        Some((unit, name)) => format!("{}.{} {name}", bytes / unit, bytes % unit * 10 / unit),
        None => format!("{bytes} B"),
    }
}

/// Formats seconds since 1970 as a date, as in `2027-01-31T08:00:00Z`.
pub(crate) fn date(seconds: u64) -> String {
    /// The last second of the year 9999. Later years would have five digits.
    const SECONDS_MAX: u64 = 253_402_300_799;
    let since = std::time::Duration::from_secs(seconds.min(SECONDS_MAX));
    humantime::format_rfc3339_seconds(std::time::UNIX_EPOCH + since).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_client::input::size;

    #[test]
    fn an_exact_size_parses_as_an_option_value() {
        for (bytes, text) in [
            (0, "0"),
            (1_000, "1000"),
            (64 << 20, "64MiB"),
            (3 << 29, "1536MiB"),
        ] {
            assert_eq!(exact_size(bytes), text);
            assert_eq!(size(text), Ok(bytes));
        }
    }
}
