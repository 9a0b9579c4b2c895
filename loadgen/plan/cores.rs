//! Parses and formats lists of cores, and defines the value of `--pin`.

use rustix::thread::CpuSet;
use std::str::FromStr;

/// The cores to which the generator pins its threads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Pin {
    /// The generator chooses among the cores that it may use.
    Auto,
    /// The first thread gets the first of these cores, and so on.
    Cores(Vec<usize>),
}

impl FromStr for Pin {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.eq_ignore_ascii_case("auto") {
            true => Ok(Self::Auto),
            false => parse_list(text)
                .map(Self::Cores)
                .ok_or("write auto, or cores such as 0,2-5"),
        }
    }
}

/// Parses a list of cores such as `0,2-5`, and keeps its order. A core that is named twice counts once. Returns `None`
/// for any other text, such as `auto`.
pub(crate) fn parse_list(text: &str) -> Option<Vec<usize>> {
    let mut cores = Vec::new();
    for range in text.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last): (usize, usize) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
        if first > last || last >= CpuSet::MAX_CPU {
            return None;
        }
        for core in first..=last {
            if !cores.contains(&core) {
                cores.push(core);
            }
        }
    }
    Some(cores)
}

/// Formats cores as `parse_list` reads them.
pub(crate) fn list_text(cores: &[usize]) -> String {
    let ranges = cores
        .chunk_by(|one, next| one + 1 == *next)
        .map(|range| match range {
            [first, .., last] => format!("{first}-{last}"),
            _ => range[0].to_string(),
        });
    Vec::from_iter(ranges).join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_keeps_its_order_and_other_texts_are_no_list() {
        let cores = parse_list("7, 2-4,3").unwrap();
        assert_eq!(
            (list_text(&cores).as_str(), cores),
            ("7,2-4", vec![7, 2, 3, 4])
        );
        for text in ["anywhere:2", "auto", "", "3-1", "0-99999"] {
            assert_eq!(parse_list(text), None, "{text}");
        }
    }
}
