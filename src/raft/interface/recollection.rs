//! What the members of a group remember of each other: enough to tell one whose disk went back in time that it did.
//!
//! ```text
//!   byte  0                8               12       14       15      16
//!         committed index  committed term  members  version  zero    32 bytes for each member
//!
//!         0       2     4         8               12            16               24            32
//!         number  zero  answered  committed term  matched term  committed index  matched index
//!
//!   since version 2, behind the members:
//!         0               8             16
//!         state replaced  tail deleted  lineage
//! ```
//!
//! The host stores these bytes as they are.

use crate::interface::configuration::MEMBERS_MAX;
use crate::interface::entry::Position;
use crate::interface::lineage::Lineage;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

const VERSION: u8 = 1;
const VERSION_WITH_LINEAGE: u8 = 2;
const HEADER_BYTES: usize = 16;
const MEMBER_BYTES: usize = 32;

/// What one member promised, as far as another one has seen it. Each part may be older than the truth, never newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberPromises {
    /// The last committed entry that it acknowledged.
    pub committed: Position,
    /// The last entry that it acknowledged to the leader of this term, committed or not. A later leader may have
    /// deleted it.
    pub matched: Position,
    /// The greatest term of its messages. They leave only when their term is durable.
    pub answered: Term,
}

impl MemberPromises {
    /// Both of these, each part as new as it is known.
    #[must_use]
    pub(crate) fn merge(self, other: Self) -> Self {
        let later = |a: Position, b: Position| if b.index > a.index { b } else { a };
        Self {
            committed: later(self.committed, other.committed),
            matched: self.matched.max(other.matched),
            answered: self.answered.max(other.answered),
        }
    }
}

/// What a replica gave up by itself, although it may have been the only copy of something that clients were told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PossibleLosses {
    /// Its machine had stopped at this entry, and got the state of the others.
    pub state_replaced: Option<Index>,
    /// It deleted its entries from this one on, and learnt too late that a member had forgotten what it acknowledged.
    pub tail_deleted: Option<Index>,
}

/// Everything that one member remembers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// The last entry that is both committed and on the own disk.
    pub committed: Position,
    /// What the others promised, sorted by number.
    pub members: Vec<(ReplicaNumber, MemberPromises)>,
    /// The terms of the committed entries, and what may be lost. `None` before the members compare their lineages.
    pub lineage: Option<(Lineage, PossibleLosses)>,
}

impl Memory {
    /// The bytes for the host.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let count = u16::try_from(self.members.len()).expect("a group has few members");
        let mut bytes = Vec::with_capacity(HEADER_BYTES + self.members.len() * MEMBER_BYTES);
        bytes.extend_from_slice(&self.committed.index.number().to_le_bytes());
        bytes.extend_from_slice(&self.committed.term.number().to_le_bytes());
        bytes.extend_from_slice(&count.to_le_bytes());
        let version = self.lineage.as_ref();
        bytes.extend_from_slice(&[version.map_or(VERSION, |_| VERSION_WITH_LINEAGE), 0]);
        for (number, it) in &self.members {
            bytes.extend_from_slice(&number.number().to_le_bytes());
            bytes.extend_from_slice(&[0; 2]);
            for term in [it.answered, it.committed.term, it.matched.term] {
                bytes.extend_from_slice(&term.number().to_le_bytes());
            }
            for index in [it.committed.index, it.matched.index] {
                bytes.extend_from_slice(&index.number().to_le_bytes());
            }
        }
        if let Some((lineage, losses)) = &self.lineage {
            for index in [losses.state_replaced, losses.tail_deleted] {
                bytes.extend_from_slice(&index.unwrap_or_default().number().to_le_bytes());
            }
            bytes.extend_from_slice(&lineage.encode());
        }
        debug_assert!(
            Self::decode(&bytes).as_ref() == Some(self),
            "{self:?} is written as {bytes:?}"
        );
        bytes
    }

    /// Reads the bytes of [`Memory::encode`]; `None` if they are not such bytes.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (header, rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        let count = usize::from(u16::from_le_bytes([header[12], header[13]]));
        if count > MEMBERS_MAX * 2 {
            return None;
        }
        let (rest, after) = rest.split_at_checked(count * MEMBER_BYTES)?;
        let lineage = match header[14] {
            VERSION if after.is_empty() => None,
            VERSION_WITH_LINEAGE => Some(lineage_and_losses(after)?),
            _ => return None,
        };
        let mut members = Vec::with_capacity(count);
        for bytes in rest.chunks_exact(MEMBER_BYTES) {
            let number = u16::from_le_bytes([*bytes.first()?, *bytes.get(1)?]);
            let promises = MemberPromises {
                committed: position(bytes, 8, 16)?,
                matched: position(bytes, 12, 24)?,
                answered: Term::new(u32_at(bytes, 4)?),
            };
            members.push((ReplicaNumber::new(number), promises));
        }
        Some(Self {
            committed: position(header, 8, 0)?,
            members,
            lineage,
        })
    }
}

fn lineage_and_losses(bytes: &[u8]) -> Option<(Lineage, PossibleLosses)> {
    let (replaced, bytes) = bytes.split_first_chunk()?;
    let (deleted, lineage) = bytes.split_first_chunk()?;
    let index = |bytes| Some(Index::new(u64::from_le_bytes(bytes))).filter(|it| *it > Index::ZERO);
    let losses = PossibleLosses {
        state_replaced: index(*replaced),
        tail_deleted: index(*deleted),
    };
    Some((Lineage::decode(lineage)?, losses))
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    let bytes = bytes.get(at..)?.first_chunk()?;
    Some(u32::from_le_bytes(*bytes))
}

fn position(bytes: &[u8], term_at: usize, index_at: usize) -> Option<Position> {
    let index = bytes.get(index_at..)?.first_chunk()?;
    Some(Position {
        term: Term::new(u32_at(bytes, term_at)?),
        index: Index::new(u64::from_le_bytes(*index)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::stage::position;
    use alloc::vec;

    fn memory() -> Memory {
        let promises = MemberPromises {
            committed: position(3, 70),
            matched: position(4, 75),
            answered: Term::new(5),
        };
        Memory {
            committed: position(3, 71),
            members: vec![(ReplicaNumber::new(2), promises)],
            lineage: None,
        }
    }

    #[test]
    fn what_is_written_down_is_read_again() {
        let mut lineage = Lineage::default();
        lineage.add(Term::new(3), Index::new(9), Index::new(71));
        let losses = PossibleLosses {
            tail_deleted: Some(Index::new(12)),
            ..PossibleLosses::default()
        };
        let with_lineage = Memory {
            lineage: Some((lineage, losses)),
            ..memory()
        };
        for memory in [Memory::default(), memory(), with_lineage] {
            assert_eq!(Memory::decode(&memory.encode()), Some(memory));
        }
    }

    #[test]
    fn bytes_that_are_cut_or_of_another_version_are_no_memory() {
        let mut bytes = memory().encode();
        for cut in 0..bytes.len() {
            assert_eq!(Memory::decode(&bytes[..cut]), None);
        }
        bytes[14] = 9;
        assert_eq!(Memory::decode(&bytes), None);
    }

    #[test]
    fn the_newer_of_two_memories_counts_in_each_part() {
        let old = MemberPromises {
            committed: position(3, 70),
            matched: position(3, 90),
            answered: Term::new(6),
        };
        let new = MemberPromises {
            committed: position(4, 80),
            matched: position(4, 80),
            answered: Term::new(4),
        };
        let both = MemberPromises {
            answered: Term::new(6),
            ..new
        };
        assert_eq!(old.merge(new), both);
        assert_eq!(new.merge(old), both);
    }
}
