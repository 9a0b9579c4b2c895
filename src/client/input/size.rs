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
const EXAMPLE: &str = "it must be a size in bytes, such as 67108864 or 64MiB";

/// Parses a size such as `4096` or `1.5GiB`, and returns it in bytes.
///
/// # Errors
/// Fails if `text` is not a valid size or has an ambiguous unit such as `kB`. The message shows a valid form.
pub fn size(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let is_digit = |character: char| character.is_ascii_digit() || "._".contains(character);
    let end = text
        .find(|character| !is_digit(character))
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let unit = unit.trim_start();
    let known = UNITS
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(unit));
    let Some((_, factor)) = known else {
        return Err(match unit.trim_end_matches(['b', 'B']) {
            "k" | "K" | "m" | "M" | "g" | "G" | "t" | "T" if !number.is_empty() => {
                let character = unit.chars().next().unwrap_or('K').to_ascii_uppercase();
                format!(
                    "`{unit}` may mean thousands or {character}iB: write {number}{character}iB, or the bytes"
                )
            }
            _ => EXAMPLE.to_owned(),
        });
    };
    scale_exactly(number, *factor).ok_or_else(|| EXAMPLE.to_owned())
}

/// Multiplies the decimal `number` by `factor`. Returns `None` if `number` is malformed, or if the product overflows or
/// is not a whole number.
pub(super) fn scale_exactly(number: &str, factor: u64) -> Option<u64> {
    let digits = number.replace('_', "");
    let (whole, fraction) = digits.split_once('.').unwrap_or((&digits, "0"));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number(whole) || !is_number(fraction) {
        return None;
    }
    let fraction = fraction.trim_end_matches('0');
    let scale = 10_u64.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let part = match fraction {
        "" => 0,
        digits => digits.parse::<u64>().ok()?.checked_mul(factor)?,
    };
    if !part.is_multiple_of(scale) {
        return None;
    }
    let whole: u64 = whole.parse().ok()?;
    whole.checked_mul(factor)?.checked_add(part / scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_written_with_and_without_a_unit() {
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
    fn what_is_no_size_is_answered_by_one() {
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
            assert_eq!(size(text), Err(EXAMPLE.to_owned()), "{text}");
        }
    }

    /// `MB` could mean 10^6 or 2^20 bytes, and a wrong guess would set a limit that the user did not intend.
    #[test]
    fn a_unit_with_two_meanings_is_asked_about() {
        for (text, wanted) in [("1k", "1KiB"), ("64MB", "64MiB"), ("2 G", "2GiB")] {
            let refused = size(text).expect_err("it may be either");
            assert!(refused.contains(wanted), "{text}: {refused}");
        }
    }
}
