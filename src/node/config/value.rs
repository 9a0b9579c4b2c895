//! Parsers for the common types of setting values. Each parser takes the setting's definition and the text, and returns
//! the value or a message for the user.

use super::endpoint::Endpoint;
use super::setting::{NONE, Setting};
use super::size::size;
use core::net::SocketAddr;
use std::path::PathBuf;

/// Direct I/O writes whole blocks of this size, so file sizes are multiples of it.
const BLOCK_BYTES: u64 = 4096;
/// The smallest accepted `memory.limit`. Even a node without data needs most of this much. A smaller value is probably
/// a number whose unit was forgotten.
const MEMORY_BYTES_MIN: u64 = 128 << 20;

pub(super) fn path(_: &Setting, text: &str) -> Result<PathBuf, String> {
    if text.is_empty() {
        return Err("it is empty".to_owned());
    }
    Ok(PathBuf::from(text))
}

/// Parses an IP address with an optional port. Without a port, the default port is used.
pub(super) fn address(_: &Setting, text: &str) -> Result<SocketAddr, String> {
    let endpoint: Endpoint = text.parse()?;
    let address = endpoint.to_string().parse();
    address.map_err(|_| "it must be an IP address with a port, such as 0.0.0.0:7400".to_owned())
}

/// Parses an IP address with an explicit, non-zero port. Returns `None` for `off`.
pub(super) fn optional_address(_: &Setting, text: &str) -> Result<Option<SocketAddr>, String> {
    match text.trim().parse::<SocketAddr>() {
        Ok(address) if address.port() != 0 => Ok(Some(address)),
        _ if text.trim() == "off" => Ok(None),
        _ => Err("it must be off, or an IP address with a port, such as 127.0.0.1:7480".to_owned()),
    }
}

/// Parses a whole number, which must be within the setting's range.
pub(super) fn number(setting: &Setting, text: &str) -> Result<u64, String> {
    let number = text
        .parse()
        .map_err(|_| "it must be a whole number".to_owned())?;
    check_range(setting, number)
}

pub(super) fn boolean(_: &Setting, text: &str) -> Result<bool, String> {
    text.trim()
        .parse()
        .map_err(|_| "it must be true or false".to_owned())
}

/// Parses `true` or `false`. Returns `None` for `auto`.
pub(super) fn auto_boolean(_: &Setting, text: &str) -> Result<Option<bool>, String> {
    match text.trim() {
        "auto" => Ok(None),
        other => other
            .parse()
            .map(Some)
            .map_err(|_| "it must be auto, true or false".to_owned()),
    }
}

/// Parses a size in bytes, which must be within the setting's range and a multiple of `BLOCK_BYTES`.
pub(super) fn block_aligned_size(setting: &Setting, text: &str) -> Result<u64, String> {
    let bytes = check_range(setting, size(text)?)?;
    if bytes % BLOCK_BYTES != 0 {
        return Err(format!("it must be a multiple of {BLOCK_BYTES}"));
    }
    Ok(bytes)
}

/// Parses a number of operations per second. Returns `None` for `none`.
pub(super) fn iops(setting: &Setting, text: &str) -> Result<Option<u64>, String> {
    (text.trim() != NONE)
        .then(|| number(setting, text.trim()).map_err(|it| format!("{it}, or {NONE}")))
        .transpose()
}

/// Parses a number of bytes per second, such as `125MiB` or `125 MB/s`. Returns `None` for `none`.
pub(super) fn bandwidth(setting: &Setting, text: &str) -> Result<Option<u64>, String> {
    let text = text.trim().trim_end_matches("/s");
    if text == NONE {
        return Ok(None);
    }
    if ["Mb", "Gb", "bit", "bps"]
        .iter()
        .any(|it| text.ends_with(it))
    {
        return Err("that may mean bits: write the bytes of a second, such as 125MB".to_owned());
    }
    check_range(setting, size(text)?).map(Some)
}

/// Parses a memory limit in bytes. Returns `None` for `auto`.
pub(super) fn memory(_: &Setting, text: &str) -> Result<Option<u64>, String> {
    if text.trim() == "auto" {
        return Ok(None);
    }
    match size(text)? {
        bytes @ MEMORY_BYTES_MIN.. => Ok(Some(bytes)),
        _ => Err(format!(
            "it must be auto, or at least {}MiB",
            MEMORY_BYTES_MIN >> 20
        )),
    }
}

fn check_range(setting: &Setting, number: u64) -> Result<u64, String> {
    match setting.range {
        Some(range) if number < range.min() || number > range.max() => Err(format!(
            "it must be between {}",
            range.format_bounds().join(" and ")
        )),
        Some(_) | None => Ok(number),
    }
}

#[cfg(test)]
mod tests {
    use super::super::setting::{DISK_BANDWIDTH, LISTEN, SEGMENT_BYTES, SPARES};
    use super::*;

    #[test]
    fn a_bandwidth_is_read_as_providers_write_it() {
        let read = |text| bandwidth(&DISK_BANDWIDTH, text);
        assert_eq!(
            ["125 MB/s", "2MiB", "none"].map(read),
            [Ok(Some(125_000_000)), Ok(Some(2 << 20)), Ok(None)]
        );
        assert!(read("1Gb").unwrap_err().contains("bits") && read("125").is_err());
    }

    #[test]
    fn sizes_are_written_with_and_without_a_unit() {
        assert_eq!(block_aligned_size(&SEGMENT_BYTES, "8MiB"), Ok(8 << 20));
        assert_eq!(block_aligned_size(&SEGMENT_BYTES, "8388608"), Ok(8 << 20));
        assert_eq!(block_aligned_size(&SEGMENT_BYTES, "1 GiB"), Ok(1 << 30));
    }

    #[test]
    fn a_refusal_names_the_ends_of_the_range_with_their_units() {
        assert_eq!(
            block_aligned_size(&SEGMENT_BYTES, "1MiB"),
            Err("it must be between 4MiB and 1GiB".to_owned())
        );
    }

    #[test]
    fn a_malformed_or_out_of_range_value_is_refused() {
        for text in [
            "1MiB",
            "2GiB",
            "8388609",
            "MiB",
            "-8MiB",
            "99999999999999999GiB",
        ] {
            assert!(block_aligned_size(&SEGMENT_BYTES, text).is_err(), "{text}");
        }
        assert!(number(&SPARES, "1").is_err());
        let wildcard = "0.0.0.0:7400".parse().unwrap();
        assert_eq!(address(&LISTEN, " 0.0.0.0 "), Ok(wildcard));
        assert!(address(&LISTEN, "localhost:7400").is_err());
        assert!(address(&LISTEN, "0.0.0.0:0").is_err());
    }
}
