//! Tokens, by which one program tells another how far it has seen the logs of groups.
//!
//! ```text
//!   m1-CLUSTER-GROUP.STAMP.RECOVERY.INDEX-GROUP.STAMP.RECOVERY.INDEX-CHECKSUM        all hexadecimal
//! ```
//!
//! The checksum covers all text before it. Without it, a token that lost its end would name an earlier index.

use core::fmt::{self, Write};
use core::str::FromStr;
use margay_types::{ClusterId, GroupId, Index, Stamp};

/// The start of each token, with the version of its form.
const PREFIX: &str = "m1";

/// How far a program has seen the logs of some groups. Its text needs no quoting in shells, URLs or HTTP headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    cluster: ClusterId,
    positions: Vec<Position>,
}

/// A place in one history of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Position {
    /// The number of the group.
    pub group: GroupId,
    /// Tells it from other groups with that number.
    pub stamp: Stamp,
    /// Its recovery number.
    pub recovery: u32,
    /// The last entry that was seen.
    pub index: Index,
}

/// A text is not a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is not a whole token: it is cut off, was changed, or is something else")]
#[non_exhaustive]
pub struct MalformedToken;

impl Token {
    /// The token of these positions in a cluster.
    #[must_use]
    pub const fn new(cluster: ClusterId, positions: Vec<Position>) -> Self {
        Self { cluster, positions }
    }

    /// The cluster that it belongs to.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// One position for each group.
    #[must_use]
    pub fn positions(&self) -> &[Position] {
        &self.positions
    }
}

impl Position {
    /// The position with these parts.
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
        let mut next = || u64::from_str_radix(parts.next()?, 16).ok();
        let position = Self {
            group: GroupId::new(next()?.try_into().ok()?),
            stamp: Stamp::new(next()?),
            recovery: next()?.try_into().ok()?,
            index: Index::new(next()?),
        };
        parts.next().is_none().then_some(position)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cluster = u128::from_be_bytes(self.cluster.bytes());
        let mut text = format!("{PREFIX}-{cluster:032x}");
        for it in &self.positions {
            let (group, stamp, index) = (it.group.number(), it.stamp.number(), it.index.number());
            write!(text, "-{group:x}.{stamp:x}.{:x}.{index:x}", it.recovery)?;
        }
        write!(formatter, "{text}-{:08x}", crc32c::crc32c(text.as_bytes()))
    }
}

impl FromStr for Token {
    type Err = MalformedToken;

    /// White space around the token is ignored, because it often comes from a file.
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
    fn a_token_is_read_back_whole_or_not_at_all() {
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
