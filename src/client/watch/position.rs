//! Defines `Position`, which records how far a watch has progressed, in a form that a program can store. The progress
//! in each group is a *version*: the number of a change.
//!
//! The text of a position is `FINGERPRINT-TOKEN`. The fingerprint is a hash of the watched key or prefix. The token
//! reuses the format of a consistency `Token`, with versions in place of log indexes.
//!
//! Damaged text cannot make a watch resume at the wrong point: the token has a checksum, and a damaged fingerprint does
//! not match the watched keys.

use super::group_access::History;
use core::fmt;
use core::str::FromStr;
use margay_types::{ClusterId, GroupId, Index};
use margay_wire::client::{self, Token};
use std::collections::BTreeMap;

/// A point from which a watch can resume without missing a change. Store its text together with your copy of the keys.
///
/// Get a position from a running watch. It cannot be built from the version of a key that you listed or wrote, because
/// it is not safe to resume from such a version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The fingerprint of the watched key or prefix.
    pub(super) fingerprint: u64,
    /// The progress in each group. If a group is missing, none of its changes were delivered.
    pub(super) marks: BTreeMap<GroupId, Mark>,
}

/// The progress of a watch in one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    /// Identifies the group and its last forced recovery. Such a recovery may discard changes, so versions from before
    /// and after it cannot be compared.
    pub(super) history: History,
    /// The version up to which the changes were delivered.
    pub(super) version: u64,
}

/// The error for a text that is not a valid `Position`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is not a whole position of a watch")]
#[non_exhaustive]
pub struct MalformedPosition;

impl Position {
    /// Returns the version after which a watch would resume in `group`. Returns 0 if the position records no progress
    /// in that group.
    #[must_use]
    pub fn version(&self, group: GroupId) -> u64 {
        self.marks.get(&group).map_or(0, |mark| mark.version)
    }

    fn parse(text: &str) -> Option<Self> {
        let (fingerprint, token) = text.trim().split_once('-')?;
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
            fingerprint: u64::from_str_radix(fingerprint, 16)
                .ok()
                .filter(|_| fingerprint.len() == 16)?,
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
        write!(formatter, "{:016x}-{token}", self.fingerprint)
    }
}

impl FromStr for Position {
    type Err = MalformedPosition;

    fn from_str(text: &str) -> Result<Self, MalformedPosition> {
        Self::parse(text).ok_or(MalformedPosition)
    }
}
