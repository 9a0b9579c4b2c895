//! Which groups exist, and which were deleted.

use crate::storage::Sequence;
use margay_types::{GroupId, Index, Stamp};
use margay_wire::admin::{Census, Standing};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a shard knows about the groups that group 0 created and deleted.
#[derive(Debug, Default)]
pub(crate) struct GroupInventory {
    /// `None` until group 0 has applied what it had applied in earlier lives, and under rules without stamps.
    census: Option<Arc<Census>>,
    /// After a recovery of group 0: the census knows all groups up to this one. The index at which a forgotten group
    /// was created may lie ahead for ever.
    last_group: GroupId,
    /// Deleted replicas whose removal is not durable yet.
    removing: BTreeMap<GroupId, Sequence>,
}

impl GroupInventory {
    /// What became of a group. `None` if that is not known.
    pub(crate) fn standing_of(
        &self,
        group: GroupId,
        (created, stamp): (Index, Stamp),
    ) -> Option<Standing> {
        let census = self.census.as_ref()?;
        (group != GroupId::SYSTEM && (created <= census.taken || group <= self.last_group))
            .then(|| census.standing_of(group, stamp))
    }

    pub(crate) fn set_census(&mut self, census: Arc<Census>, last_group: GroupId) {
        (self.census, self.last_group) = (Some(census), last_group);
    }

    pub(crate) fn forget_census(&mut self) {
        self.census = None;
    }

    /// The entry that has last changed the census, if that was taken with this `last_group`.
    pub(crate) fn last_change(&self, last_group: GroupId) -> Option<Index> {
        let census = self.census.as_ref()?;
        (last_group == self.last_group).then_some(census.changed)
    }

    pub(crate) fn is_deleted(&self, group: GroupId) -> bool {
        self.census.as_ref().is_some_and(|it| it.is_deleted(group))
    }

    /// Is it known that no group was ever deleted?
    pub(crate) fn has_all_groups(&self) -> bool {
        let has_no_deletions =
            |it: &Arc<Census>| it.deleted.is_empty() && it.forgotten == Index::ZERO;
        self.census.as_ref().is_some_and(has_no_deletions)
    }

    /// The removal of a replica is in this batch.
    pub(crate) fn on_removed(&mut self, group: GroupId, batch: Sequence) {
        self.removing.insert(group, batch);
    }

    pub(crate) fn is_removing(&self, group: GroupId) -> bool {
        self.removing.contains_key(&group)
    }

    /// Has group 0 said which groups there are?
    pub(crate) fn has_census(&self) -> bool {
        self.census.is_some()
    }

    /// The stamp of a group that exists.
    pub(crate) fn stamp_of(&self, group: GroupId) -> Stamp {
        let census = self.census.as_ref();
        census
            .and_then(|census| census.stamp_of(group))
            .unwrap_or_default()
    }

    /// The stamp of the groups that this entry of group 0 created.
    pub(crate) fn stamp_at(&self, created: Index) -> Stamp {
        let census = self.census.as_ref();
        census.map_or(Stamp::new(0), |census| census.stamp_at(created))
    }

    /// The answer to requests for a group that has no replica here. That it was deleted is said only when a restart
    /// cannot bring it back.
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

    /// Everything up to this batch is durable.
    pub(crate) fn on_durable(&mut self, durable: Sequence) {
        self.removing.retain(|_, removed| *removed > durable);
    }
}
