//! Formats counts, durations, sizes and dates in a human-readable form.

pub(crate) use margay_client::input::exact_size;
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

/// Formats a size approximately, as in `1.5 GiB`.
pub(crate) fn rough_size(bytes: u64) -> String {
    bytesize::ByteSize(bytes).display().iec().to_string()
}

/// Formats seconds since 1970 as a date, as in `2027-01-31T08:00:00Z`.
pub(crate) fn date(seconds: u64) -> String {
    /// The last second of the year 9999. Later years would have five digits.
    const SECONDS_MAX: u64 = 253_402_300_799;
    let since = std::time::Duration::from_secs(seconds.min(SECONDS_MAX));
    humantime::format_rfc3339_seconds(std::time::UNIX_EPOCH + since).to_string()
}
