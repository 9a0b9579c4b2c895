//! Tells the leader of group 0 (the metadata group) how much room this shard has, and how large its groups are. That
//! leader places new replicas only where they fit.

use crate::limits::{MEMORY_FULL_PERCENT, MEMORY_LOW_PERCENT, SHARD_BUFFER_BYTES};
use crate::shard::parts::Environment;
use crate::shard::replica::{ColdResult, Group, Groups, ShardContext};
use crate::storage::Disk;
use margay_types::{GroupId, NodeId};
use margay_wire::peer::{Footprint, RoomReport, StepMessage};

/// The disk space that a log needs beyond the sizes of its states, in segments. It rounds up both its entries and its
/// reserve for checkpoints to whole segments, and adds a margin to that reserve.
const MARGIN_SEGMENTS: u64 = 4;
const SMALL_STATES_BYTES: u64 = 2 << 20;

/// Answers the requests for a `RoomReport`.
#[derive(Debug, Default)]
pub(crate) struct RoomReporter {
    /// Whether the free disk space is being measured. A hung disk must not get a further query for each request.
    is_measuring: bool,
}

impl RoomReporter {
    /// Starts to measure the free disk space in the background. The report for the node `to` follows in `on_measured`.
    pub(crate) fn on_request<S: Environment>(&mut self, context: &ShardContext<S>, to: NodeId) {
        if std::mem::replace(&mut self.is_measuring, true) {
            return;
        }
        let (space, inbox) = (context.log.bytes_before_soft_mark(), context.cold.clone());
        context.log.disk().spawn(Box::pin(async move {
            let (in_log, on_disk) = space.await;
            inbox.push(ColdResult::RoomMeasured(to, in_log.saturating_add(on_disk)));
        }));
    }

    pub(crate) fn on_measured<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        to: NodeId,
        disk_bytes: u64,
    ) {
        self.is_measuring = false;
        let below = |percent| {
            let (usage, reserve_bytes) = (context.memory.usage(), context.memory.reserve_bytes());
            usage.map_or(u64::MAX, |it| {
                it.bytes_below(percent).saturating_sub(reserve_bytes)
            })
        };
        let user_groups = || groups.values().filter(|it| it.id() != GroupId::SYSTEM);
        let whole = user_groups().filter(|it| it.machine.state.is_running() && !it.is_rebuilding());
        let unloaded = user_groups().filter(|it| it.lacks_memory() && !it.is_receiving_state());
        let replicas = Vec::from_iter(whole.map(|it| (it.id(), footprint_of(it))));
        let held =
            |bytes_of: fn(&Footprint) -> u64| replicas.iter().map(|it| bytes_of(&it.1)).sum();
        // New replicas must leave the node healthy. A node that they had just filled would refuse the commands of all
        // its groups as soon as its caches grow, or its log sets segments aside for the next checkpoints.
        let buffer_bytes = context.log.unused_cache_bytes() + SHARD_BUFFER_BYTES;
        let offered = Footprint {
            memory_bytes: offer(
                below(MEMORY_LOW_PERCENT),
                buffer_bytes * u64::from(context.facts.shard_count),
                held(|it| it.memory_bytes),
            ),
            disk_bytes: offer(
                disk_bytes,
                MARGIN_SEGMENTS * context.log.segment_bytes(),
                held(|it| it.disk_bytes),
            ),
        };
        let report = RoomReport {
            shard: context.facts.shard,
            free: Footprint {
                memory_bytes: below(MEMORY_FULL_PERCENT),
                disk_bytes,
            },
            offered,
            replicas,
            unloaded: unloaded.map(|it| it.id()).collect(),
        };
        context
            .steps
            .queue_message(Some(to), StepMessage::Room(report));
    }
}

/// Returns how much of `free_bytes` new replicas may take. A node that has less than the margin still takes replicas
/// until the shard holds `SMALL_STATES_BYTES`, because those hardly use the margin.
fn offer(free_bytes: u64, margin_bytes: u64, held_bytes: u64) -> u64 {
    let for_small_states = SMALL_STATES_BYTES
        .saturating_sub(held_bytes)
        .min(free_bytes / 2);
    free_bytes
        .saturating_sub(margin_bytes)
        .max(for_small_states)
}

/// Estimates what a new replica of `group` needs. On disk, that is the last checkpoint, the entries after it, and the
/// next checkpoint with half as much again. With less free space, a log takes its checkpoints early.
fn footprint_of(group: &Group) -> Footprint {
    Footprint {
        memory_bytes: group.memory_bytes(),
        disk_bytes: group.state_bytes() + group.next_checkpoint_bytes() / 2 * 3,
    }
}
