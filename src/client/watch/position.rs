//! How far a watch has come, in a form that a program can store.
//!
//! Its text is the fingerprint of the keys, a dash, and a token with a version for each group. The token has a
//! checksum; a damaged fingerprint belongs to other keys. So no damaged text leads to a wrong place.

use super::group_access::History;
use core::fmt;
use core::str::FromStr;
use margay_types::{ClusterId, GroupId, Index};
use margay_wire::client::{self, Token};
use std::collections::BTreeMap;

/// A place from which a watch can go on without missing a change. Store its text together with your copy of the keys.
///
/// Only a watch gives out positions, because no version from a list or a write is safe to go on from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    pub(super) keys: u64,
    /// Of a group that is missing here, nothing was delivered.
    pub(super) marks: BTreeMap<GroupId, Mark>,
}

/// The changes of one history of a group were delivered up to this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) history: History,
    pub(super) version: u64,
}

/// A text is not a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is not a whole position of a watch")]
#[non_exhaustive]
pub struct MalformedPosition;

impl Position {
    /// The version up to which the changes of a group were delivered; 0 if none were.
    #[must_use]
    pub fn version(&self, group: GroupId) -> u64 {
        self.marks.get(&group).map_or(0, |mark| mark.version)
    }

    fn parse(text: &str) -> Option<Self> {
        let (keys, token) = text.trim().split_once('-')?;
        let token: Token = token.parse().ok()?;
        let marks = token.positions().iter().map(|it| {
            let history = History {
                cluster: token.cluster(),
                stamp: it.stamp,
                recovery: it.recovery,
            };
            let version = it.index.number();
            (it.group, Mark { history, version })
        });
        Some(Self {
            keys: u64::from_str_radix(keys, 16)
                .ok()
                .filter(|_| keys.len() == 16)?,
            marks: marks.collect(),
        })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cluster = self.marks.values().next().map(|it| it.history.cluster);
        let positions = self.marks.iter().map(|(group, Mark { history, version })| {
            client::Position::new(
                *group,
                history.stamp,
                history.recovery,
                Index::new(*version),
            )
        });
        let token = Token::new(
            cluster.unwrap_or(ClusterId::new([0; 16])),
            positions.collect(),
        );
        write!(formatter, "{:016x}-{token}", self.keys)
    }
}

impl FromStr for Position {
    type Err = MalformedPosition;

    fn from_str(text: &str) -> Result<Self, MalformedPosition> {
        Self::parse(text).ok_or(MalformedPosition)
    }
}
