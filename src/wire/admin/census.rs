//! All groups that exist, and those that were deleted: what a node compares its replicas with.

use margay_types::{GroupId, Index, Stamp};
use serde::{Deserialize, Serialize};

/// Groups that one entry of group 0 created. Their numbers follow each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The first of the groups.
    pub first: GroupId,
    /// The last of the groups.
    pub last: GroupId,
    /// The entry that created them.
    pub created: Index,
    /// Their stamp. Another history of group 0 may have given the same numbers with another one.
    pub stamp: Stamp,
}

/// Asks for the census, unless nothing was created or deleted since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CensusRequest {
    /// [`Census::changed`] of the last answer.
    pub known: Option<Index>,
}

/// All groups that exist or existed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Census {
    /// The last entry of group 0 that created or deleted a keyspace.
    pub changed: Index,
    /// The index of group 0 at which the census was taken. It does not know later groups.
    pub taken: Index,
    /// The groups that exist, by number.
    pub living: Vec<Origin>,
    /// The groups that were deleted, by number. The oldest may be missing.
    pub deleted: Vec<Origin>,
    /// Deleted groups that are missing were created by this entry or an earlier one.
    pub forgotten: Index,
}

/// What group 0 knows about a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It exists.
    Living,
    /// It was deleted.
    Deleted,
    /// Group 0 never created this group, or has forgotten that it was deleted.
    Unknown,
}

impl Census {
    /// The stamp of a group that exists.
    #[must_use]
    pub fn stamp_of(&self, group: GroupId) -> Option<Stamp> {
        find(&self.living, group).map(|origin| origin.stamp)
    }

    /// Whether a group of this number was deleted.
    #[must_use]
    pub fn is_deleted(&self, group: GroupId) -> bool {
        find(&self.deleted, group).is_some()
    }

    /// What became of a group with this stamp.
    #[must_use]
    pub fn standing_of(&self, group: GroupId, stamp: Stamp) -> Standing {
        let is_in = |origins| find(origins, group).is_some_and(|origin| origin.stamp == stamp);
        if is_in(&self.living) {
            Standing::Living
        } else if is_in(&self.deleted) {
            Standing::Deleted
        } else {
            Standing::Unknown
        }
    }

    /// The stamp of the groups that this entry created. 0 if it is not known.
    #[must_use]
    pub fn stamp_at(&self, created: Index) -> Stamp {
        let mut origins = self.living.iter().chain(&self.deleted);
        let found = origins.find(|origin| origin.created == created);
        found.map_or(Stamp::new(0), |origin| origin.stamp)
    }

    /// Whether the entry at this index may have created groups with this stamp. A stamp of 0 fits any entry.
    #[must_use]
    pub fn fits(&self, created: Index, stamp: Stamp) -> bool {
        let mut origins = self.living.iter().chain(&self.deleted);
        let is_known = |origin: &Origin| (origin.created, origin.stamp) == (created, stamp);
        stamp == Stamp::new(0) || created <= self.forgotten || origins.any(is_known)
    }
}

/// The groups among which this one was created.
fn find(origins: &[Origin], group: GroupId) -> Option<&Origin> {
    let at = origins.partition_point(|origin| origin.last < group);
    origins.get(at).filter(|origin| origin.first <= group)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(first: u32, last: u32, created: u64) -> Origin {
        Origin {
            first: GroupId::new(first),
            last: GroupId::new(last),
            created: Index::new(created),
            stamp: Stamp::new(created * 100),
        }
    }

    #[test]
    fn a_group_is_its_number_and_its_stamp() {
        let census = Census {
            changed: Index::new(9),
            taken: Index::new(9),
            living: vec![origin(1, 2, 3), origin(6, 6, 8)],
            deleted: vec![origin(3, 5, 5)],
            forgotten: Index::ZERO,
        };
        let standing = |group, stamp| census.standing_of(GroupId::new(group), Stamp::new(stamp));
        assert_eq!(standing(2, 300), Standing::Living);
        assert_eq!(standing(2, 301), Standing::Unknown);
        assert_eq!(standing(4, 500), Standing::Deleted);
        assert_eq!(standing(4, 300), Standing::Unknown);
        assert_eq!(standing(7, 800), Standing::Unknown);
        assert!(census.is_deleted(GroupId::new(5)) && !census.is_deleted(GroupId::new(6)));
    }

    #[test]
    fn an_entry_is_another_one_if_it_created_other_groups() {
        let mut census = Census {
            living: vec![origin(6, 6, 8)],
            deleted: vec![origin(3, 5, 5)],
            ..Census::default()
        };
        let fits =
            |census: &Census, created, stamp| census.fits(Index::new(created), Stamp::new(stamp));
        assert!(fits(&census, 8, 800) && fits(&census, 5, 500) && fits(&census, 7, 0));
        assert!(!fits(&census, 8, 801) && !fits(&census, 7, 800));
        census.forgotten = Index::new(7);
        assert!(fits(&census, 7, 800));
    }
}
