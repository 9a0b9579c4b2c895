//! Parses the setting `shards.cores`, which selects the cores that a node's shards (its per-core threads) run on.
//! Examples: `auto`, `3` (only core number 3), `2-15`, `0,2,4-7`, `anywhere:2`.

use super::setting::Setting;
use std::fmt;

/// The highest accepted core number, and the highest accepted count after `anywhere:`. A greater number is assumed to
/// be a typo.
const CORE_MAX: usize = 4095;

/// The prefix of a value that gives a number of shards and does not pin them to cores.
const ANYWHERE: &str = "anywhere:";

/// The cores on which a node runs its shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cores {
    /// Margay chooses the cores. An existing data directory keeps its number of shards.
    ///
    /// For a new directory, Margay counts the physical cores that the process may use within its CPU quota. The number
    /// of shards is seven eighths of that count, rounded up. It is lower if file descriptors or disk space are short,
    /// and never exceeds the maximum number of shards.
    Auto,
    /// Run this many shards, and do not pin them to cores. Meant for running several nodes on one host.
    Anywhere(usize),
    /// These cores, in ascending order and without duplicates. The list is never empty, and shard `n` runs on the core
    /// at index `n`.
    List(Vec<usize>),
}

impl Cores {
    /// Parses the value of `shards.cores`.
    ///
    /// # Errors
    /// Returns a message for the user if the text is invalid.
    pub(super) fn parse(_: &Setting, text: &str) -> Result<Self, String> {
        if text == "auto" {
            return Ok(Self::Auto);
        }
        if let Some(count) = text.strip_prefix(ANYWHERE) {
            let count = count
                .parse()
                .ok()
                .filter(|count| (1..=CORE_MAX).contains(count));
            return count.map(Self::Anywhere).ok_or_else(|| {
                "`anywhere:` needs a number of shards, such as anywhere:2".to_owned()
            });
        }
        let mut cores = Vec::new();
        for part in text.split(',') {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last) = (core_number(first)?, core_number(last)?);
            if first > last {
                return Err(format!(
                    "`{part}` is not a range: its end is below its start"
                ));
            }
            cores.extend(first..=last);
        }
        let count = cores.len();
        cores.sort_unstable();
        cores.dedup();
        if cores.len() < count {
            return Err("a core is named twice".to_owned());
        }
        Ok(Self::List(cores))
    }
}

fn core_number(text: &str) -> Result<usize, String> {
    let number = text.trim().parse();
    number
        .ok()
        .filter(|core| *core <= CORE_MAX)
        .ok_or_else(|| format!("`{text}` is not the number of a core"))
}

impl fmt::Display for Cores {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Auto => formatter.write_str("auto"),
            Self::Anywhere(count) => write!(formatter, "{ANYWHERE}{count}"),
            Self::List(cores) => {
                let texts: Vec<String> = cores.iter().map(usize::to_string).collect();
                formatter.write_str(&texts.join(","))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::setting::CORES;
    use super::*;

    #[test]
    fn ranges_and_single_cores_become_an_ascending_list() {
        let cores = Cores::parse(&CORES, "4-6,0, 2");
        assert_eq!(cores, Ok(Cores::List(vec![0, 2, 4, 5, 6])));
        assert_eq!(Cores::parse(&CORES, "auto"), Ok(Cores::Auto));
        assert_eq!(Cores::parse(&CORES, "anywhere:2"), Ok(Cores::Anywhere(2)));
    }

    #[test]
    fn an_invalid_list_is_refused() {
        for text in [
            "",
            "5-3",
            "1,1",
            "0-2,2",
            "a",
            "-1",
            "99999",
            "anywhere",
            "anywhere:0",
        ] {
            assert!(Cores::parse(&CORES, text).is_err(), "{text}");
        }
    }
}
