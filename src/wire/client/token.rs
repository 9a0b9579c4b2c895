//! Formats and parses *tokens*. A token records the last log index that a program has seen in each of several Raft
//! groups.
//!
//! A replica that lags behind may answer a query from an old state. To avoid stale reads, a writer can pass a token to
//! another program. That program's reads then reflect the writes, at any replica.
//!
//! ```text
//!   m1-CLUSTER-GROUP.STAMP.RECOVERY.INDEX-GROUP.STAMP.RECOVERY.INDEX-CHECKSUM        all hexadecimal
//! ```
//!
//! Each `GROUP.STAMP.RECOVERY.INDEX` is one `Position`. The checksum covers all text before it. Without the checksum, a
//! truncated token could still be valid, and name an earlier index.

use core::fmt::{self, Write};
use core::str::FromStr;
use margay_types::{ClusterId, GroupId, Index, Stamp};

/// The start of every token. It includes the version of the format.
const PREFIX: &str = "m1";

/// Records the last log index that a program has seen in each of several groups. With it, another program can read a
/// state that is at least as new. The text form needs no quoting in shells, URLs or HTTP headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    cluster: ClusterId,
    positions: Vec<Position>,
}

/// A log index in one group, with the numbers that identify the log to which the index refers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Position {
    /// The id of the group.
    pub group: GroupId,
    /// The number that distinguishes the group from other groups with the same id.
    pub stamp: Stamp,
    /// The group's recovery number. It changes when an operator lets the group continue without its quorum. After such
    /// a recovery, the same index may refer to a different entry.
    pub recovery: u32,
    /// The index of the last log entry that was seen.
    pub index: Index,
}

/// The error for a text that is not a valid token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is not a whole token: it is cut off, was changed, or is something else")]
#[non_exhaustive]
pub struct MalformedToken;

impl Token {
    /// Creates a token for these positions in `cluster`.
    #[must_use]
    pub const fn new(cluster: ClusterId, positions: Vec<Position>) -> Self {
        Self { cluster, positions }
    }

    /// Returns the id of the cluster that the token belongs to.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns the token's positions, one for each group.
    #[must_use]
    pub fn positions(&self) -> &[Position] {
        &self.positions
    }
}

impl Position {
    /// Creates a position from its fields.
    #[must_use]
    pub const fn new(group: GroupId, stamp: Stamp, recovery: u32, index: Index) -> Self {
        Self {
            group,
            stamp,
            recovery,
            index,
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let mut next_number = || u64::from_str_radix(parts.next()?, 16).ok();
        let position = Self {
            group: GroupId::new(next_number()?.try_into().ok()?),
            stamp: Stamp::new(next_number()?),
            recovery: next_number()?.try_into().ok()?,
            index: Index::new(next_number()?),
        };
        parts.next().is_none().then_some(position)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cluster = u128::from_be_bytes(self.cluster.bytes());
        let mut text = format!("{PREFIX}-{cluster:032x}");
        for position in &self.positions {
            let (group, stamp, index) = (
                position.group.number(),
                position.stamp.number(),
                position.index.number(),
            );
            write!(
                text,
                "-{group:x}.{stamp:x}.{:x}.{index:x}",
                position.recovery
            )?;
        }
        write!(formatter, "{text}-{:08x}", crc32c::crc32c(text.as_bytes()))
    }
}

impl FromStr for Token {
    type Err = MalformedToken;

    /// Parses a token. Surrounding white space is ignored, because tokens often come from files.
    fn from_str(text: &str) -> Result<Self, MalformedToken> {
        parse(text.trim()).ok_or(MalformedToken)
    }
}

fn parse(text: &str) -> Option<Token> {
    let (text, checksum) = text.rsplit_once('-')?;
    let mut parts = text.split('-');
    let is_intact = checksum == format!("{:08x}", crc32c::crc32c(text.as_bytes()));
    if !is_intact || parts.next()? != PREFIX {
        return None;
    }
    let cluster = u128::from_str_radix(parts.next()?, 16).ok()?;
    let positions = parts.map(Position::parse).collect::<Option<_>>()?;
    Some(Token::new(ClusterId::new(cluster.to_be_bytes()), positions))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_round_trips_and_a_damaged_one_is_rejected() {
        let position = |group| {
            let (stamp, index) = (Stamp::new(u64::MAX), Index::new(0x1234));
            Position::new(GroupId::new(group), stamp, 3, index)
        };
        for positions in [vec![], vec![position(1), position(70_000)]] {
            let token = Token::new(ClusterId::new([7; 16]), positions);
            let text = token.to_string();
            assert_eq!(format!(" {text}\r\n").parse(), Ok(token));
            for cut in 1..text.len() {
                assert_eq!(text[..cut].parse::<Token>(), Err(MalformedToken));
                assert_eq!(text[cut..].parse::<Token>(), Err(MalformedToken));
            }
            let changed = text.replacen('7', "6", 1);
            assert_eq!(changed.parse::<Token>(), Err(MalformedToken));
        }
    }
}
