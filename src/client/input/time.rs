//! Parses durations as users write them: `500ms`, `5 s`, `1.5s`, `1m30s`, `2 hours`.

use core::time::Duration;

/// The longest accepted duration, in days: about a hundred years.
const DAYS_MAX: u64 = 36_500;

/// The length of the longest accepted number.
const NUMBER_BYTES_MAX: usize = 15;

/// The error message for an invalid duration.
const INVALID_DURATION: &str = "a time has a number and a unit, such as 500ms, 5s or 1m";

/// Parses a duration such as `500ms`, `1.5s` or `1m30s`.
///
/// # Errors
/// Fails if `text` is not a valid duration, or exceeds 36,500 days. The message shows valid examples or states the
/// limit.
pub fn time(text: &str) -> Result<Duration, String> {
    // The parser reads `M` as months, although many people write it for minutes. It joins the digits of `1 30s`, and
    // panics on sums near `u64::MAX`.
    let has_months = text
        .split(|it: char| !it.is_alphabetic())
        .any(|unit| unit == "M");
    let mut numbers = text.split(char::is_alphabetic).map(str::trim);
    let is_odd =
        |number: &str| number.len() > NUMBER_BYTES_MAX || number.contains(char::is_whitespace);
    let is_plain = !has_months && !numbers.any(is_odd);
    let time = is_plain.then(|| humantime::parse_duration(&text.trim().to_lowercase()).ok());
    match time.flatten() {
        None => Err(INVALID_DURATION.to_owned()),
        Some(time) if time > Duration::from_hours(24 * DAYS_MAX) => {
            Err(format!("the longest time is {DAYS_MAX} days"))
        }
        Some(time) => Ok(time),
    }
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
            ("500MS", 500),
            ("0.5s", 500),
            ("1sec", 1_000),
            ("0.5m", 30_000),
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
            "99999999999999999999h",
            "1.2.3s",
            "5s and more",
            "1 30s",
            "18446744073709551615s 1000ms",
        ] {
            assert_eq!(time(text), Err(INVALID_DURATION.to_owned()), "{text}");
        }
    }

    /// A huge timeout could overflow the computation of its deadline, and would then expire at once.
    #[test]
    fn durations_above_the_limit_are_rejected() {
        for text in ["1000000d", "999999999999h"] {
            let error = time(text).expect_err("it is above the limit");
            assert!(error.contains("36500 days"), "{error}");
        }
    }
}
