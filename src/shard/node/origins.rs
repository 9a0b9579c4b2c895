//! What a shard knows about the groups that group 0 created and deleted.

use crate::storage::Sequence;
use margay_types::{GroupId, Index, Stamp};
use margay_wire::admin::{Census, Standing};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a shard knows about the groups that group 0 created and deleted.
#[derive(Debug, Default)]
pub(crate) struct Origins {
    /// `None` until group 0 has applied what it had applied in earlier lives, and under rules without stamps.
    pub(crate) census: Option<Arc<Census>>,
    /// Replicas that were born or found on the disk, and that no peer was told about.
    pub(crate) adopted: Vec<GroupId>,
    /// Deleted replicas whose removal is not durable yet.
    pub(crate) removing: BTreeMap<GroupId, Sequence>,
    /// The log had no room to remove a replica, so all are compared again later.
    pub(crate) is_behind: bool,
    /// Replicas that were deleted since the log of the process last said so.
    pub(crate) deleted: usize,
    /// Why this node creates no groups: an entry of group 0 that it has carried out is another one now.
    pub(crate) barred: Option<String>,
}

impl Origins {
    /// What became of a group. `None` if that is not known.
    pub(crate) fn standing_of(
        &self,
        group: GroupId,
        (created, stamp): (Index, Stamp),
    ) -> Option<Standing> {
        let census = self.census.as_ref()?;
        (group != GroupId::SYSTEM && created <= census.taken)
            .then(|| census.standing_of(group, stamp))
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
        let census = self.census.as_ref();
        match census.is_some_and(|census| census.is_deleted(group)) {
            true => Refusal::NotFound,
            false => Refusal::UnknownGroup,
        }
    }

    /// Everything up to this batch is durable.
    pub(crate) fn on_durable(&mut self, durable: Sequence) {
        self.removing.retain(|_, removed| *removed > durable);
    }
}
