//! Defines the *census*: the list of the groups that group 0 (the metadata group) has created and deleted. Groups are
//! created and deleted in named sets, called *keyspaces*.
//!
//! A node compares its replicas with the census, to find replicas whose groups were deleted or are unknown to the
//! cluster.
//!
//! The group id alone is not enough for this comparison. Group 0 may lose entries, for example when an operator forces
//! it to continue without its quorum, and may then assign an id again. So each group also has a *stamp*, which
//! distinguishes groups with the same id.

use margay_types::{GroupId, Index, Stamp};
use serde::{Deserialize, Serialize};

/// A range of groups with consecutive ids, all created by one entry of group 0 (the metadata group).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The id of the first group in the range.
    pub first: GroupId,
    /// The id of the last group in the range, inclusive.
    pub last: GroupId,
    /// The index of the entry that created the groups.
    pub created: Index,
    /// The stamp of the groups. It distinguishes them from other groups that were given the same ids.
    pub stamp: Stamp,
}

/// A query of group 0 (the metadata group) for the census. The output is `None` if no keyspace was created or deleted
/// since the requester's last census.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CensusRequest {
    /// The [`Census::changed`] of the last answer, if the requester has one.
    pub known: Option<Index>,
}

/// The groups that exist, and the most recently deleted groups, according to group 0 (the metadata group).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Census {
    /// The index of the last entry of group 0 that created or deleted a keyspace.
    pub changed: Index,
    /// The log index of group 0 at which the census was taken. Groups that were created later are not listed.
    pub taken: Index,
    /// The groups that exist, sorted by id.
    pub living: Vec<Origin>,
    /// The groups that were deleted, sorted by id. The oldest ones may have been dropped from the list.
    pub deleted: Vec<Origin>,
    /// `deleted` is complete for the groups that were created after this log index of group 0. Deletions of older
    /// groups may have been dropped from that list. The value is 0 if none was dropped.
    pub forgotten: Index,
}

/// The status of a group according to the census.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The group exists.
    Living,
    /// The group was deleted.
    Deleted,
    /// The census lists no group with this id and stamp. Group 0 had not created the group when the census was taken,
    /// has lost the entry that created it, or has dropped it from the list of deleted groups.
    Unknown,
}

impl Census {
    /// Returns the stamp of `group`, or `None` if no group with this id exists.
    #[must_use]
    pub fn stamp_of(&self, group: GroupId) -> Option<Stamp> {
        find_range(&self.living, group).map(|origin| origin.stamp)
    }

    /// Returns whether a group with this id is listed as deleted, whatever its stamp.
    #[must_use]
    pub fn is_deleted(&self, group: GroupId) -> bool {
        find_range(&self.deleted, group).is_some()
    }

    /// Returns the status of the group that has both this id and this stamp.
    #[must_use]
    pub fn standing_of(&self, group: GroupId, stamp: Stamp) -> Standing {
        let is_in =
            |origins| find_range(origins, group).is_some_and(|origin| origin.stamp == stamp);
        if is_in(&self.living) {
            Standing::Living
        } else if is_in(&self.deleted) {
            Standing::Deleted
        } else {
            Standing::Unknown
        }
    }

    /// Returns the stamp of the groups that group 0 created at the log index `created`, or 0 if the census lists no
    /// such groups.
    #[must_use]
    pub fn stamp_at(&self, created: Index) -> Stamp {
        let mut origins = self.living.iter().chain(&self.deleted);
        let found = origins.find(|origin| origin.created == created);
        found.map_or(Stamp::new(0), |origin| origin.stamp)
    }

    /// Returns whether the census is consistent with groups that were created at the log index `created` and have
    /// `stamp`. This is true in three cases:
    ///
    /// * The census lists such groups.
    /// * `stamp` is 0, which means that there is no stamp to compare.
    /// * `created` is at most `forgotten`, so the groups may have been dropped from the census.
    #[must_use]
    pub fn fits(&self, created: Index, stamp: Stamp) -> bool {
        let mut origins = self.living.iter().chain(&self.deleted);
        let is_known = |origin: &Origin| (origin.created, origin.stamp) == (created, stamp);
        stamp == Stamp::new(0) || created <= self.forgotten || origins.any(is_known)
    }
}

/// Returns the range that contains `group`.
fn find_range(origins: &[Origin], group: GroupId) -> Option<&Origin> {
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
    fn a_group_is_identified_by_its_id_and_stamp() {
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
    fn fits_compares_the_creation_index_and_the_stamp() {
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
