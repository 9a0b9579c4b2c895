//! Tracks which groups exist and which were deleted, so that a shard can remove replicas of deleted groups, and can
//! refuse requests for them with the right reason.
//!
//! The source is the *census*: the list of created and deleted groups that group 0 (the cluster's metadata group)
//! keeps. If an operator recovers group 0 by force, it may lose entries, and then assign a group id a second time. So
//! each group also has a *stamp*, a number that distinguishes groups with the same id.

use crate::storage::Sequence;
use margay_types::{GroupId, Index, Stamp};
use margay_wire::admin::{Census, Standing};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A shard's knowledge of the groups that group 0 has created and deleted.
#[derive(Debug, Default)]
pub(crate) struct GroupInventory {
    /// The latest census, or `None` if this shard has not received one yet. There is no census while the cluster's
    /// version is too old to have stamps. After a restart, there is none until the local replica of group 0 has
    /// replayed the entries that this node has already acted on.
    ///
    /// Shard 0 also discards its census after a forced recovery of group 0.
    census: Option<Arc<Census>>,
    /// The census counts as up to date for all group ids up to this one.
    ///
    /// Normally the census covers a group if it was taken at or after the entry that created the group. But a forced
    /// recovery may lose that entry. Its index may then lie beyond the end of the log, so that no census would cover
    /// the group.
    covered_up_to: GroupId,
    /// The deleted replicas whose removal is not durable yet, each with the log batch that records the removal.
    removing: BTreeMap<GroupId, Sequence>,
}

impl GroupInventory {
    /// Returns whether the census lists a group as existing or deleted, or does not know it. `created` is the index of
    /// the entry of group 0 that created the group.
    ///
    /// Returns `None` if there is no census, if the census is too old to cover the group, or if `group` is group 0.
    pub(crate) fn status_of(
        &self,
        group: GroupId,
        (created, stamp): (Index, Stamp),
    ) -> Option<Standing> {
        let census = self.census.as_ref()?;
        (group != GroupId::SYSTEM && (created <= census.taken || group <= self.covered_up_to))
            .then(|| census.standing_of(group, stamp))
    }

    pub(crate) fn set_census(&mut self, census: Arc<Census>, covered_up_to: GroupId) {
        (self.census, self.covered_up_to) = (Some(census), covered_up_to);
    }

    pub(crate) fn forget_census(&mut self) {
        self.census = None;
    }

    /// Returns the index of the entry of group 0 that last changed the census, so that the caller can skip reading an
    /// unchanged one. Returns `None` if a new census is needed anyway: there is none, or `covered_up_to` has changed.
    pub(crate) fn last_change(&self, covered_up_to: GroupId) -> Option<Index> {
        let census = self.census.as_ref()?;
        (covered_up_to == self.covered_up_to).then_some(census.changed)
    }

    pub(crate) fn is_deleted(&self, group: GroupId) -> bool {
        self.census.as_ref().is_some_and(|it| it.is_deleted(group))
    }

    /// Returns whether there is a census, and it shows that no group was ever deleted.
    pub(crate) fn has_no_deletions(&self) -> bool {
        let has_no_deletions =
            |it: &Arc<Census>| it.deleted.is_empty() && it.forgotten == Index::ZERO;
        self.census.as_ref().is_some_and(has_no_deletions)
    }

    /// Records that the removal of the group's replica was appended to the log in `batch`.
    pub(crate) fn on_removed(&mut self, group: GroupId, batch: Sequence) {
        self.removing.insert(group, batch);
    }

    pub(crate) fn is_removing(&self, group: GroupId) -> bool {
        self.removing.contains_key(&group)
    }

    pub(crate) fn has_census(&self) -> bool {
        self.census.is_some()
    }

    /// Returns the stamp of an existing group, or 0 if it is not known.
    pub(crate) fn stamp_of(&self, group: GroupId) -> Stamp {
        let census = self.census.as_ref();
        census
            .and_then(|census| census.stamp_of(group))
            .unwrap_or_default()
    }

    /// Returns the stamp of the groups that group 0 created with its entry at the index `created`, or 0 if it is not
    /// known.
    pub(crate) fn stamp_at(&self, created: Index) -> Stamp {
        let census = self.census.as_ref();
        census.map_or(Stamp::new(0), |census| census.stamp_at(created))
    }

    /// Returns the refusal for a request to a group that has no replica here. A deletion is reported only after the
    /// replica's removal is durable, because until then a restart could bring the replica back.
    pub(crate) fn refusal_of(&self, group: GroupId) -> Refusal {
        if self.removing.contains_key(&group) {
            return Refusal::NotReady {
                retry_after_ms: crate::limits::NOT_READY_RETRY_MS,
            };
        }
        match self.is_deleted(group) {
            true => Refusal::NotFound,
            false => Refusal::UnknownGroup,
        }
    }

    /// Called when all log batches up to `durable` are durable.
    pub(crate) fn on_durable(&mut self, durable: Sequence) {
        self.removing.retain(|_, removed| *removed > durable);
    }
}
