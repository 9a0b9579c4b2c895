//! Parses sizes as users write them: `4096`, `256B`, `64 MiB`, `1.5GiB`, `1_000_000`.
//!
//! Units such as `k`, `M` and `kB` are rejected, because they can mean powers of either 1,000 or 1,024.
//!
//! The server includes this file with `#[path]`, to parse the settings of a node. The file must therefore not use any
//! other part of the client crate.

/// Units and their size in bytes. A number without a unit is in bytes.
const UNITS: [(&str, u64); 6] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("B", 1),
    ("", 1),
];

/// The error message for an invalid size.
const INVALID_SIZE: &str = "it must be a size in bytes, such as 67108864 or 64MiB";

/// Parses a size such as `4096` or `1.5GiB`, and returns it in bytes.
///
/// # Errors
/// Fails if `text` is not a valid size or has an ambiguous unit such as `kB`. The message shows a valid form.
pub fn size(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let is_number_char = |character: char| character.is_ascii_digit() || "._".contains(character);
    let end = text
        .find(|character| !is_number_char(character))
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let unit = unit.trim_start();
    let matched_unit = UNITS
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(unit));
    let Some((_, factor)) = matched_unit else {
        return Err(match unit.trim_end_matches(['b', 'B']) {
            "k" | "K" | "m" | "M" | "g" | "G" | "t" | "T" if !number.is_empty() => {
                let character = unit.chars().next().unwrap_or('K').to_ascii_uppercase();
                format!(
                    "`{unit}` may mean thousands or {character}iB: write {number}{character}iB, or the bytes"
                )
            }
            _ => INVALID_SIZE.to_owned(),
        });
    };
    scale_exactly(number, *factor).ok_or_else(|| INVALID_SIZE.to_owned())
}

/// Multiplies the decimal `number` by `factor`. Returns `None` if `number` is malformed, if the computation overflows,
/// or if the product is not a whole number.
pub(super) fn scale_exactly(number: &str, factor: u64) -> Option<u64> {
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
    fn parses_sizes_with_and_without_a_unit() {
        for (text, bytes) in [
            ("8388608", 8 << 20),
            ("8MiB", 8 << 20),
            (" 1 GiB ", 1 << 30),
            ("64mib", 64 << 20),
            ("256B", 256),
            ("1.5KiB", 1_536),
            ("1_000", 1_000),
            ("0", 0),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn invalid_sizes_are_rejected_with_an_example() {
        for text in [
            "",
            "MiB",
            "-8MiB",
            "1.2.3KiB",
            "1.5",
            "0.3B",
            "1,000",
            "8 apples",
            "99999999999999999GiB",
            ".5KiB",
            "5.",
        ] {
            assert_eq!(size(text), Err(INVALID_SIZE.to_owned()), "{text}");
        }
    }

    /// `MB` could mean 10^6 or 2^20 bytes, and a wrong guess would set a limit that the user did not intend.
    #[test]
    fn ambiguous_units_are_rejected_with_a_suggestion() {
        for (text, suggestion) in [("1k", "1KiB"), ("64MB", "64MiB"), ("2 G", "2GiB")] {
            let error = size(text).expect_err("it may be either");
            assert!(error.contains(suggestion), "{text}: {error}");
        }
    }
}
