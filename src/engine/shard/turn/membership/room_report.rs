//! Tells the leader of group 0 (the metadata group) how much room this shard has, and how large its groups are. That
//! leader places new replicas only where they fit.

use crate::limits::MEMORY_FULL_PERCENT;
use crate::shard::parts::Environment;
use crate::shard::replica::{ColdResult, Group, Groups, ShardContext};
use crate::storage::Disk;
use margay_types::{GroupId, NodeId};
use margay_wire::peer::{Footprint, RoomReport, StepWord};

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
        let memory_bytes = context.memory.usage().map_or(u64::MAX, |it| {
            (it.bytes_below(MEMORY_FULL_PERCENT)).saturating_sub(context.memory.reserve_bytes())
        });
        let user_groups = || groups.values().filter(|it| it.id() != GroupId::SYSTEM);
        let whole = user_groups().filter(|it| it.machine.state.is_running() && !it.is_rebuilding());
        let unloaded = user_groups().filter(|it| it.lacks_memory() && !it.is_receiving_state());
        let report = RoomReport {
            shard: context.facts.shard,
            free: Footprint {
                memory_bytes,
                disk_bytes,
            },
            replicas: whole.map(|it| (it.id(), footprint_of(it))).collect(),
            unloaded: unloaded.map(|it| it.id()).collect(),
        };
        context
            .steps
            .queue_message(Some(to), StepWord::Room(report));
    }
}

/// Estimates what a new replica of `group` needs. On disk, that is the last checkpoint, the entries after it, and the
/// next checkpoint.
fn footprint_of(group: &Group) -> Footprint {
    Footprint {
        memory_bytes: group.memory_bytes(),
        disk_bytes: group.state_bytes() + group.next_checkpoint_bytes(),
    }
}
