//! Builds the machines of large states after a start, so that small groups need not wait for them. `repacking` has
//! machines built in the same way.
//!
//! ```text
//!   start ──> votes and stores ──> its turn: a thread reads the checkpoint ─┬─> applies
//!                                                                           ├─> no memory: unloaded
//!                                                                           └─> unreadable or refused: stopped
//! ```
//!
//! Only the machine is put off. The replica asks its members from the start, so what they prove of an older disk fences
//! the small groups in time.

use crate::limits::STREAM_REPEAT_NS;
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::checkpoint::decoding::{DecodeFailure, DecodedState};
use crate::shard::replica::{ColdResult, Group, Groups, ShardContext};
use margay_machine::{Host, HostError, StopReason, Stopped};
use margay_types::{GroupId, Rules};
use margay_wire::peer::KeptSays;
use std::collections::BTreeMap;

/// The replicas of a shard that wait for their machines.
#[derive(Debug, Default)]
pub(crate) struct MachineBuilds {
    /// By the size of the state: if not all fit, a large one must not keep out many smaller ones. Each has the time of
    /// its next report to the leader.
    waiting: BTreeMap<(u64, GroupId), u64>,
    is_reading: bool,
    /// Those, and the ones that get their kept entries back, or replay.
    starting: Vec<GroupId>,
}

impl MachineBuilds {
    pub(crate) fn add(&mut self, group: GroupId, state_bytes: u64) {
        self.waiting.insert((state_bytes, group), 0);
    }

    /// A replica has come from the disk.
    pub(crate) fn on_recovered(&mut self, group: GroupId) {
        self.starting.push(group);
    }

    /// The replicas from the disk whose machines are on their way to serving.
    pub(crate) fn starting_count(&self, groups: &Groups) -> usize {
        self.starting
            .iter()
            .filter(|id| is_starting(groups, **id))
            .count()
    }

    /// Reads the next checkpoint, and tells the leaders that these replicas need no state of theirs.
    pub(crate) fn maintain<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
    ) {
        self.starting.retain(|id| is_starting(groups, *id));
        let is_reading = &mut self.is_reading;
        self.waiting.retain(|(_, id), report_ns| {
            let Some(group) = groups.get(id).filter(|it| it.is_being_built()) else {
                return false;
            };
            if let Some(leader) = group.replica.leader()
                && *report_ns <= context.now_ns
                && context.versions.rules() >= Rules::KEEPING
            {
                *report_ns = context.now_ns + STREAM_REPEAT_NS;
                group.send_kept(context, leader, &KeptSays::Rebuilds(0));
            }
            if !*is_reading
                && !group.is_being_refilled()
                && let Some(chunks) = context.log.read_newest_checkpoint(*id)
            {
                *is_reading = true;
                let group = *id;
                context.decode_checkpoint(group, chunks, move |result| ColdResult::Built {
                    group,
                    result,
                });
            }
            true
        });
    }

    /// A checkpoint was read. Its replica may have gone meanwhile, or have got the state of its leader.
    pub(crate) fn on_read<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        id: GroupId,
        result: Result<Box<DecodedState>, DecodeFailure>,
    ) {
        self.is_reading = false;
        // No thread was free, or the shard stops. The next upkeep is soon enough.
        let is_cancelled = matches!(result, Err(DecodeFailure::Cancelled));
        match groups.get_mut(&id).filter(|it| it.is_being_built()) {
            Some(group) => finish_build(group, context, result),
            None => context.drop_in_background(result, u64::MAX),
        }
        if !is_cancelled {
            self.maintain(groups, context);
        }
    }
}

fn is_starting(groups: &Groups, id: GroupId) -> bool {
    groups.get(&id).is_some_and(|it| it.is_starting())
}

impl Group {
    /// Is its machine on the way to serving?
    pub(crate) fn is_starting(&self) -> bool {
        !self.machine.has_stopped()
            && !self.is_set_aside()
            && (self.is_being_built() || self.is_rebuilding() || self.is_replaying())
    }
}

fn finish_build<S: Environment>(
    group: &mut Group,
    context: &mut ShardContext<S>,
    result: Result<Box<DecodedState>, DecodeFailure>,
) {
    let applied = group.machine.host.applied_index();
    let (machine, members) = (
        &group.identity.created().machine,
        &group.machine.applied_configuration,
    );
    let refused = |error: &HostError| (Host::refused(machine, applied, error), members.clone());
    let unreadable = |why: &str| Stopped {
        index: applied.next(),
        operation: None,
        reason: StopReason::Unreadable,
        message: format!("its checkpoint cannot be read: {why}"),
    };
    let ((host, members), damage) = match result {
        Ok(state) if state.is_at(applied) => (
            state
                .restore(&context.registry)
                .unwrap_or_else(|it| refused(&it)),
            None,
        ),
        Ok(_) => (
            refused(&HostError::Checkpoint),
            Some(unreadable("it has another index")),
        ),
        Err(DecodeFailure::Unreadable(why)) => {
            (refused(&HostError::Checkpoint), Some(unreadable(&why)))
        }
        Err(DecodeFailure::Unsupported(error)) => (refused(&error), None),
        Err(DecodeFailure::NoMemory) => {
            group.unload(context);
            return context
                .notices
                .push(Notice::of_state_not_fitting(group.id()));
        }
        Err(DecodeFailure::Cancelled) => return,
    };
    let Some(stopped) = damage.or_else(|| host.stopped().cloned()) else {
        return group.load_host(context, Some((host, members)));
    };
    group.replace_host(context, host, members);
    group.on_stopped(context, stopped);
    group.mark_ready(context);
}
