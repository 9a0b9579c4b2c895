//! Parses sizes as users write them: `4096`, `256B`, `64 MiB`, `1.5GiB`, `1_000_000`.
//!
//! `64MB` is decimal. `64M` is rejected, because it can mean powers of either 1,000 or 1,024. So are `64Mb`,
//! which can mean bits, and a fraction of a byte, where the unit was probably forgotten.
//!
//! The server includes this file with `#[path]`, to parse the settings of a node. The file must therefore not use any
//! other part of the client crate.

use bytesize::ParseOptions;

/// The error message for an invalid size.
const INVALID_SIZE: &str = "it must be a size in bytes, such as 67108864 or 64MiB";

/// Parses a size such as `4096` or `1.5GiB`, and returns it in bytes.
///
/// # Errors
/// Fails if `text` is not a valid size or has an ambiguous unit such as `M`. The message shows a valid form.
pub fn size(text: &str) -> Result<u64, String> {
    let text = text.trim().replace('_', "");
    let unit = text.trim_start_matches(|it: char| !it.is_alphabetic());
    let may_mean_bits = unit.len() == 2 && unit.ends_with('b');
    let is_fraction_of_byte = unit.len() < 2 && text.contains('.');
    // The parser saturates instead of reporting an overflow.
    match ParseOptions::default().reject_short_units().parse(&text) {
        Ok(size) if size.0 < u64::MAX && !may_mean_bits && !is_fraction_of_byte => Ok(size.0),
        Ok(_) | Err(_) => Err(INVALID_SIZE.to_owned()),
    }
}

/// Formats a size so that [`size`] reads the same number back: `64MiB`, or plain bytes such as `1000` if no unit
/// divides it.
#[must_use]
pub fn exact_size(bytes: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units
        .iter()
        .find(|(bits, _)| bytes > 0 && bytes.trailing_zeros() >= *bits)
    {
        Some((bits, name)) => format!("{}{name}", bytes >> bits),
        None => bytes.to_string(),
    }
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
            ("64MB", 64_000_000),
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
            "1,000",
            "8 apples",
            "1k",
            "2 G",
            "1.5",
            "1.5B",
            "100Mb",
            "1gb",
            "99999999999999999GiB",
        ] {
            assert_eq!(size(text), Err(INVALID_SIZE.to_owned()), "{text}");
        }
    }

    #[test]
    fn an_exact_size_is_read_back() {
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
