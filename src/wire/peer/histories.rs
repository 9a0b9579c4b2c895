//! Says to which history a replica belongs, if its group was recovered. It takes the place of the word about the stamp.

use crate::admin::{LogEnd, decode, encode};
use crate::error::WireError;
use crate::frame::{AnyKind, FrameWriter};
use margay_types::{GroupId, History, Index, Stamp};
use serde::{Deserialize, Serialize};

/// What a shard says about its replica of a group that was recovered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryWord {
    /// The group.
    pub group: GroupId,
    /// Its stamp on the sender.
    pub stamp: Stamp,
    /// Whether the sender does not know the peer's history, and asks for it.
    pub asks: bool,
    /// The [`History::number`] of the replica's history.
    pub number: u32,
    /// That history. A new replica knows only a prefix of it until it has the log.
    pub history: History,
    /// The terms of its log up to the last recovery.
    pub terms: Terms,
}

/// The first known entry of each term of a log, oldest first. The oldest terms may be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms(Vec<LogEnd>);

impl FromIterator<LogEnd> for Terms {
    fn from_iter<T: IntoIterator<Item = LogEnd>>(firsts: T) -> Self {
        Self(firsts.into_iter().collect())
    }
}

impl Terms {
    /// Does a log with these terms, which ends at `last`, lack this entry, as far as can be known?
    #[must_use]
    pub fn lack(&self, last: LogEnd, entry: LogEnd) -> bool {
        let run = self.0.iter().rfind(|first| first.index <= entry.index);
        entry.index > Index::ZERO
            && (entry.index > last.index
                || entry.term > last.term
                || run.is_some_and(|run| run.term != entry.term))
    }
}

/// Appends a frame with one word.
///
/// # Errors
/// `BadBody` when serde refuses a value, which does not happen for these types.
pub fn write_history(out: &mut Vec<u8>, word: &HistoryWord) -> Result<(), WireError> {
    let mut frame = FrameWriter::begin(out, AnyKind::PeerHistory, 0);
    encode(frame.body(), word)?;
    frame.finish();
    Ok(())
}

/// Reads the body of that frame.
///
/// # Errors
/// When it does not decode.
pub fn history(body: &[u8]) -> Result<HistoryWord, WireError> {
    decode("history of a group", body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::Term;

    #[test]
    fn a_log_lacks_what_is_behind_its_end_or_has_another_term() {
        let at = |term, index| LogEnd {
            term: Term::new(term),
            index: Index::new(index),
        };
        let terms: Terms = [at(2, 5), at(4, 8)].into_iter().collect();
        for (entry, lacks) in [
            (at(0, 0), false),
            (at(1, 3), false),
            (at(5, 3), true),
            (at(2, 7), false),
            (at(3, 7), true),
            (at(2, 8), true),
            (at(4, 9), false),
            (at(4, 10), true),
        ] {
            assert_eq!(terms.lack(at(4, 9), entry), lacks, "{entry:?}");
        }
    }
}
