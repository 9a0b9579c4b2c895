//! Reports how much memory and disk space a node uses, and how close its groups are to their size limits.
//!
//! Shard 0 first queries the free disk space in the background. It then sends a `GatherQuery` to all shards of the
//! node, and merges their answers into one report.
//!
//! *Free space* here is the number of bytes that the log of shard 0 can still write before leaders refuse ordinary
//! commands. That point is called the *soft mark*.

use super::Health;
use crate::shard::parts::links::gather_query::GatherQuery;
use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::{ColdResult, Group, Groups, ShardContext};
use crate::storage::Disk;
use margay_types::GroupId;
use margay_wire::admin::{GroupUsage, UsageReport};

impl Health {
    /// Begins a usage report for the requester `to`.
    ///
    /// Normally starts a background query for the free disk space, and returns `None`. The report then continues in
    /// `on_disk_space`.
    ///
    /// If an earlier disk query is still pending, the disk may be hung, so no second query is started. The result is
    /// then a `GatherQuery` with the last known free space, which the caller sends to the shards at once.
    pub(crate) fn query_disk_space<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        to: Requester,
    ) -> Option<GatherQuery> {
        if std::mem::replace(&mut self.is_disk_query_pending, true) {
            return Some(GatherQuery::Usage(self.disk_free_bytes));
        }
        let (space, inbox) = (context.log.bytes_before_soft_mark(), context.cold.clone());
        context.log.disk().spawn(Box::pin(async move {
            let (in_log, on_disk) = space.await;
            inbox.push(ColdResult::DiskSpace(to, in_log.saturating_add(on_disk)));
        }));
        None
    }

    /// Records the result of the disk query, and returns the `GatherQuery` that asks the shards for their usage.
    pub(crate) fn on_disk_space(&mut self, bytes: u64) -> GatherQuery {
        (self.is_disk_query_pending, self.disk_free_bytes) = (false, Some(bytes));
        GatherQuery::Usage(Some(bytes))
    }
}

/// Returns this shard's part of the usage report. It omits the metadata group, and groups whose state machines are not
/// running or are being rebuilt.
pub(super) fn usage_part<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
) -> UsageReport {
    let is_reportable = |it: &&Group| {
        it.id() != GroupId::SYSTEM && it.machine.state.is_running() && !it.is_rebuilding()
    };
    let mut part = UsageReport::default();
    part.memory_bytes = context.memory.usage().map(|it| {
        (
            it.used_bytes + context.memory.reserve_bytes(),
            it.limit_bytes,
        )
    });
    part.log_bytes = context.log.used_bytes();
    part.groups = groups
        .values()
        .map(|it| &**it)
        .filter(is_reportable)
        .map(usage_of)
        .collect();
    part
}

/// Merges the shards' parts into one report. The memory figures cover the whole process, so they are not summed.
pub(super) fn merge_usage(
    parts: impl Iterator<Item = UsageReport>,
    disk_free_bytes: Option<u64>,
) -> UsageReport {
    let mut all = UsageReport::default();
    all.disk_room_bytes = disk_free_bytes;
    for part in parts {
        all.memory_bytes = all.memory_bytes.or(part.memory_bytes);
        all.log_bytes += part.log_bytes;
        all.groups.extend(part.groups);
    }
    all
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "a cast from a float saturates"
)]
fn usage_of(group: &Group) -> GroupUsage {
    let host = &group.machine.host;
    let fullness = host.fullness();
    let mut usage = GroupUsage::default();
    usage.group = group.id();
    usage.state_bytes =
        fullness.map_or_else(|| group.state_bytes_at_checkpoint(), |it| it.state_bytes);
    usage.percent = fullness
        .and_then(|it| it.ratio)
        .map(|it| (it * 100.0) as u16);
    usage.options_hash = crc32c::crc32c(host.options());
    usage
}
