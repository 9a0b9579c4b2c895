//! Defines a replica's *memory*, the durable record of what the other members have promised, and its encoding.
//!
//! A member's *promises* are its term, its vote, and the entries that it has acknowledged. A member whose disk was
//! rolled back may not notice by itself that it has lost promises, but another member's memory can prove the loss.
//!
//! The encoding consists of these parts, with their sizes in bytes:
//!
//! ```text
//!   header          committed index (8), committed term (4), member count (2), version (1), padding (1)
//!   each member     replica number (2), padding (2), highest term (4), committed term (4), matched term (4),
//!                   committed index (8), matched index (8)
//!   version 2 only  the two indexes of `PossibleLosses` (8 each, 0 for none), the encoded `Lineage`
//! ```

use crate::interface::configuration::MEMBERS_MAX;
use crate::interface::entry::Position;
use crate::interface::lineage::Lineage;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

const VERSION: u8 = 1;
const VERSION_WITH_LINEAGE: u8 = 2;
const HEADER_BYTES: usize = 16;
const MEMBER_BYTES: usize = 32;

/// The promises of one member, as another member has recorded them. The record may lag behind the member's actual
/// state, but is never ahead of what the member has reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberPromises {
    /// The last committed entry that the member is known to have had on disk. A follower reveals this by its
    /// acknowledgements, and a leader reports it explicitly.
    pub committed: Position,
    /// The last index that the member acknowledged, whether committed or not. The term is that of the leader that
    /// received the acknowledgement, not that of the entry. A later leader may have deleted the entry.
    pub matched: Position,
    /// The greatest term that was recorded from the member's messages. The member's current term cannot be lower unless
    /// its disk was rolled back.
    pub highest_term: Term,
}

impl MemberPromises {
    /// Combines two records of the same member, by taking the newer value of each field.
    #[must_use]
    pub(crate) fn merge(self, other: Self) -> Self {
        let later = |a: Position, b: Position| if b.index > a.index { b } else { a };
        Self {
            committed: later(self.committed, other.committed),
            matched: self.matched.max(other.matched),
            highest_term: self.highest_term.max(other.highest_term),
        }
    }
}

/// Records that a replica has discarded or lost data without an operator's approval. That data may have been the only
/// copy, and clients may have seen results that depend on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PossibleLosses {
    /// The index at which the replica's state machine had stopped, if its state was then replaced by another member's
    /// snapshot. The code that drives the replica decides which of these replacements count as a possible loss.
    pub state_replaced: Option<Index>,
    /// The index of the first lost entry that may have been committed. There are two causes:
    /// * The replica's own disk was rolled back.
    /// * The replica deleted uncommitted entries, and later learned that another member had forgotten acknowledgements.
    pub tail_deleted: Option<Index>,
}

/// A replica's durable record of its own commit progress and of the other members' acknowledgements. It is used to
/// detect that a member's disk was rolled back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// The last entry that is both committed and on this replica's disk.
    pub committed: Position,
    /// The terms and entries that each other member has acknowledged, sorted by replica number.
    pub members: Vec<(ReplicaNumber, MemberPromises)>,
    /// The lineage (the sequence of terms) of the committed entries, and the data that this replica may have lost.
    /// `None` if the group does not compare lineages yet.
    pub lineage: Option<(Lineage, PossibleLosses)>,
}

impl Memory {
    /// Encodes the memory, so that the caller can store it.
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
            for term in [it.highest_term, it.committed.term, it.matched.term] {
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

    /// Decodes the output of [`Memory::encode`]. Returns `None` if the bytes are malformed.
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
            VERSION_WITH_LINEAGE => Some(decode_lineage_and_losses(after)?),
            _ => return None,
        };
        let mut members = Vec::with_capacity(count);
        for bytes in rest.as_chunks::<MEMBER_BYTES>().0 {
            let number = u16::from_le_bytes([bytes[0], bytes[1]]);
            let promises = MemberPromises {
                committed: position_at(bytes, 8, 16)?,
                matched: position_at(bytes, 12, 24)?,
                highest_term: Term::new(u32_at(bytes, 4)?),
            };
            members.push((ReplicaNumber::new(number), promises));
        }
        Some(Self {
            committed: position_at(header, 8, 0)?,
            members,
            lineage,
        })
    }
}

/// Decodes the part that follows the members in version 2.
fn decode_lineage_and_losses(bytes: &[u8]) -> Option<(Lineage, PossibleLosses)> {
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

/// Decodes a position whose term and index are at the given byte offsets.
fn position_at(bytes: &[u8], term_at: usize, index_at: usize) -> Option<Position> {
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
            highest_term: Term::new(5),
        };
        Memory {
            committed: position(3, 71),
            members: vec![(ReplicaNumber::new(2), promises)],
            lineage: None,
        }
    }

    #[test]
    fn a_memory_round_trips_through_its_encoding() {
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
    fn decode_rejects_truncated_bytes_and_unknown_versions() {
        let mut bytes = memory().encode();
        for cut in 0..bytes.len() {
            assert_eq!(Memory::decode(&bytes[..cut]), None);
        }
        bytes[14] = 9;
        assert_eq!(Memory::decode(&bytes), None);
    }

    #[test]
    fn merge_takes_the_newer_value_of_each_field() {
        let old = MemberPromises {
            committed: position(3, 70),
            matched: position(3, 90),
            highest_term: Term::new(6),
        };
        let new = MemberPromises {
            committed: position(4, 80),
            matched: position(4, 80),
            highest_term: Term::new(4),
        };
        let both = MemberPromises {
            highest_term: Term::new(6),
            ..new
        };
        assert_eq!(old.merge(new), both);
        assert_eq!(new.merge(old), both);
    }
}
