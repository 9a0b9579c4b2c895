//! Parses rates as users write them: `5000`, `200k`, `1.5M`, `10_000/s`.

/// Units and their factors.
const UNITS: [(&str, u64); 4] = [("k", 1_000), ("K", 1_000), ("M", 1_000_000), ("", 1)];

/// The error message for an invalid rate.
const INVALID_RATE: &str = "a rate is operations per second: 5000, 200k or 1.5M";

/// Parses a rate such as `5000`, `200k` or `1.5M/s`, and returns it in operations per second.
///
/// # Errors
/// Fails if `text` is not a valid rate, with a message that shows valid examples.
pub fn rate(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let text = text.strip_suffix("/s").unwrap_or(text).trim_end();
    let unit = UNITS
        .iter()
        .find_map(|(unit, factor)| Some((text.strip_suffix(*unit)?, *factor)));
    let (number, factor) = unit.unwrap_or((text, 1));
    scale_exactly(number.trim_end(), factor).ok_or_else(|| INVALID_RATE.to_owned())
}

/// Multiplies the decimal `number` by `factor`. Returns `None` if `number` is malformed, if the computation overflows,
/// or if the product is not a whole number.
fn scale_exactly(number: &str, factor: u64) -> Option<u64> {
    let digits = number.replace('_', "");
    let (whole, fraction) = digits.split_once('.').unwrap_or((&digits, "0"));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number(whole) || !is_number(fraction) {
        return None;
    }
    let fraction = fraction.trim_end_matches('0');
    let denominator = 10_u64.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let scaled_fraction = match fraction {
        "" => 0,
        digits => digits.parse::<u64>().ok()?.checked_mul(factor)?,
    };
    if !scaled_fraction.is_multiple_of(denominator) {
        return None;
    }
    let whole: u64 = whole.parse().ok()?;
    whole
        .checked_mul(factor)?
        .checked_add(scaled_fraction / denominator)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_rates_with_and_without_a_unit() {
        for (text, per_s) in [
            ("5000", 5_000),
            ("10_000", 10_000),
            ("200k", 200_000),
            (" 5 K ", 5_000),
            ("1.5M", 1_500_000),
            ("0.25k", 250),
            ("7.0/s", 7),
            ("0", 0),
        ] {
            assert_eq!(rate(text), Ok(per_s), "{text}");
        }
    }

    #[test]
    fn invalid_rates_are_rejected_with_an_example() {
        for text in [
            "",
            "k",
            "-1",
            "1.5",
            "5m",
            "1e6",
            "fast",
            "99999999999999999M",
        ] {
            assert_eq!(rate(text), Err(INVALID_RATE.to_owned()), "{text}");
        }
    }
}
