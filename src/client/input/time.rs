//! Parses durations as users write them: `500ms`, `5 s`, `1.5s`, `1m30s`, `2 hours`.

use core::time::Duration;

/// Units and their length in nanoseconds.
const UNITS: [(&[&str], u64); 8] = [
    (&["ns", "nsec", "nanos"], 1),
    (&["us", "usec", "micros"], 1_000),
    (&["ms", "msec", "millis"], 1_000_000),
    (&["s", "sec", "secs", "second", "seconds"], SECOND_NS),
    (&["m", "min", "mins", "minute", "minutes"], 60 * SECOND_NS),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600 * SECOND_NS),
    (&["d", "day", "days"], DAY_NS),
    (&["w", "week", "weeks"], 7 * DAY_NS),
];

const SECOND_NS: u64 = 1_000_000_000;
const DAY_NS: u64 = 24 * 3_600 * SECOND_NS;

/// The longest accepted duration, in days: about a hundred years.
const DAYS_MAX: u64 = 36_500;

/// The error message for an invalid duration.
const INVALID_DURATION: &str = "a time has a number and a unit, such as 500ms, 5s or 1m";

/// Parses a duration such as `500ms`, `1.5s` or `1m30s`.
///
/// # Errors
/// Fails if `text` is not a valid duration, or exceeds 36,500 days. The message shows valid examples or states the
/// limit.
pub fn time(text: &str) -> Result<Duration, String> {
    let mut rest = text.trim();
    let mut sum_ns: u64 = 0;
    let invalid = || INVALID_DURATION.to_owned();
    loop {
        let is_number_char =
            |character: char| character.is_ascii_digit() || "._".contains(character);
        let end = rest
            .find(|character| !is_number_char(character))
            .ok_or_else(invalid)?;
        let (number, tail) = rest.split_at(end);
        let tail = tail.trim_start();
        let end = tail.find(|character: char| !character.is_ascii_alphabetic());
        let (unit, tail) = tail.split_at(end.unwrap_or(tail.len()));
        let factor_ns = unit_ns(unit).ok_or_else(invalid)?;
        let part_ns = nanoseconds(number, factor_ns).ok_or_else(invalid)?;
        sum_ns = sum_ns.saturating_add(part_ns);
        rest = tail.trim_start();
        if rest.is_empty() {
            break;
        }
    }
    if sum_ns > DAYS_MAX.saturating_mul(DAY_NS) {
        return Err(format!("the longest time is {DAYS_MAX} days"));
    }
    Ok(Duration::from_nanos(sum_ns))
}

/// Returns the length of a unit in nanoseconds. Case is ignored, except that `M` is rejected, because some people use
/// it for months.
fn unit_ns(unit: &str) -> Option<u64> {
    let mut units = UNITS.iter();
    let matches_unit = |name: &&str| name.eq_ignore_ascii_case(unit) && unit != "M";
    let matched_unit = units.find(|(names, _)| names.iter().any(&matches_unit));
    matched_unit.map(|(_, factor_ns)| *factor_ns)
}

/// Converts a decimal `number` of units, each `factor_ns` long, to nanoseconds. Fractions of a nanosecond are dropped,
/// and the result saturates at `u64::MAX`. Returns `None` if `number` is malformed.
fn nanoseconds(number: &str, factor_ns: u64) -> Option<u64> {
    let digits = number.replace('_', "");
    let (whole, fraction) = digits.split_once('.').unwrap_or((&digits, "0"));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number(whole) || !is_number(fraction) {
        return None;
    }
    let whole_ns = whole
        .parse::<u64>()
        .unwrap_or(u64::MAX)
        .saturating_mul(factor_ns);
    let mut fraction_ns = 0;
    let mut digit_unit_ns = factor_ns;
    for digit in fraction.bytes() {
        let digit = u64::from(digit - b'0');
        fraction_ns += digit_unit_ns * digit / 10;
        digit_unit_ns /= 10;
    }
    Some(whole_ns.saturating_add(fraction_ns))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_common_forms_of_durations() {
        for (text, milliseconds) in [
            ("500ms", 500),
            ("5s", 5_000),
            ("5 s", 5_000),
            ("5S", 5_000),
            ("0.5s", 500),
            ("1sec", 1_000),
            ("0.01m", 600),
            ("1m30s", 90_000),
            ("2 hours 5 min", 7_500_000),
            ("0s", 0),
        ] {
            assert_eq!(
                time(text),
                Ok(Duration::from_millis(milliseconds)),
                "{text}"
            );
        }
    }

    #[test]
    fn invalid_durations_are_rejected_with_an_example() {
        for text in [
            "",
            "soon",
            "5",
            "-1s",
            "5M",
            "s",
            "1 5s",
            "1.2.3s",
            "5s and more",
        ] {
            assert_eq!(time(text), Err(INVALID_DURATION.to_owned()), "{text}");
        }
    }

    /// A huge timeout could overflow the computation of its deadline, and would then expire at once.
    #[test]
    fn durations_above_the_limit_are_rejected() {
        for text in ["1000000d", "99999999999999999999h"] {
            let error = time(text).expect_err("nobody lives so long");
            assert!(error.contains("36500 days"), "{error}");
        }
    }
}
