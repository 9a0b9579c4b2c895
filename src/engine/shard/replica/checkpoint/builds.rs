//! Builds large state machines from their checkpoints in the background, after a node has started.
//!
//! Decoding a large state is slow, and small groups on the same shard should not have to wait for it. So a replica with
//! a large state starts without its machine. Meanwhile it takes part in Raft, but applies no entries. The shard decodes
//! such states one at a time, the smallest first. `repacking`, which rebuilds a machine to defragment its memory, uses
//! the same queue.
//!
//! A finished build has one of these outcomes:
//!
//! * The machine is restored, and applies entries.
//! * The state does not fit into memory, so the machine stays unloaded.
//! * The checkpoint cannot be restored, so the machine stops with an error.
//!
//! Each machine then replays the entries after its checkpoint. If the entries of eight groups are interleaved, and each
//! group replayed as soon as it was decoded, the same part of the log would be read eight times. So if several groups
//! have long replays, they *defer* the end of their builds until the other checkpoints are decoded. They then replay
//! together, and share their reads.
//!
//! A build is abandoned if the replica is removed, or installs its leader's state first.
//!
//! The replica does not wait for the build before it contacts the other members. Those members may reveal that this
//! node's disk was rolled back to an older state. The node must learn of a rollback early, to stop its other replicas
//! from voting.

use crate::limits::STREAM_REPEAT_NS;
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::checkpoint::decoding::{DecodeFailure, DecodedState};
use crate::shard::replica::{ColdResult, Group, Groups, ShardContext};
use margay_machine::{Host, HostError, StopReason, Stopped};
use margay_types::GroupId;
use margay_wire::peer::KeptBody;
use std::collections::BTreeMap;

/// A build is deferred only if the checkpoints that remain to be decoded are at most this many times as large as the
/// part of the log that its replay reads. One of the remaining groups must have an equally long replay, or there would
/// be nothing to share.
/// Test: `large_groups_replay_together_only_if_they_can_share_a_long_read`.
const DEFERRAL_FACTOR_MAX: u64 = 2;

/// The queue of a shard's replicas whose machines have yet to be built.
#[derive(Debug, Default)]
pub(crate) struct MachineBuilds {
    /// The replicas whose build is queued or in progress, ordered by the size of their state in bytes. If memory is
    /// short, this order prevents a large state from displacing many smaller ones. Each value is the time, in
    /// nanoseconds, at which the replica next reports the pending build to its leader.
    waiting: BTreeMap<(u64, GroupId), u64>,
    /// The decoded states of the replicas in `waiting` whose builds are deferred. Empty unless `is_decoding` is set.
    deferred: BTreeMap<GroupId, Box<DecodedState>>,
    /// Whether a checkpoint is being read and decoded.
    is_decoding: bool,
    /// The replicas that were recovered from disk, and may still be starting (see `Group::is_starting`).
    starting: Vec<GroupId>,
}

impl MachineBuilds {
    pub(crate) fn add(&mut self, group: GroupId, state_bytes: u64) {
        self.waiting.insert((state_bytes, group), 0);
    }

    /// Records that the replica of `group` was recovered from disk.
    pub(crate) fn on_recovered(&mut self, group: GroupId) {
        self.starting.push(group);
    }

    /// Returns the number of replicas that were recovered from disk and are still starting.
    pub(crate) fn starting_count(&self, groups: &Groups) -> usize {
        self.starting
            .iter()
            .filter(|id| is_starting(groups, **id))
            .count()
    }

    /// Starts to decode the next checkpoint, unless one is being decoded.
    ///
    /// Each waiting replica also periodically reports to its leader that its machine is being built, so that the leader
    /// does not send a snapshot. The report is the message `KeptBody::Rebuilds(0)`.
    pub(crate) fn maintain<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
    ) {
        self.starting.retain(|id| is_starting(groups, *id));
        let (is_decoding, deferred) = (&mut self.is_decoding, &mut self.deferred);
        self.waiting.retain(|(_, id), report_ns| {
            let Some(group) = groups.get(id).filter(|it| it.is_being_built()) else {
                if let Some(state) = deferred.remove(id) {
                    context.drop_in_background(state, u64::MAX);
                }
                return false;
            };
            if let Some(leader) = group.replica.leader()
                && *report_ns <= context.now_ns
            {
                *report_ns = context.now_ns + STREAM_REPEAT_NS;
                group.send_kept(context, leader, &KeptBody::Rebuilds(0));
            }
            if !*is_decoding
                && !deferred.contains_key(id)
                && !group.is_receiving_state()
                && let Some(chunks) = context.log.read_newest_checkpoint(*id)
            {
                *is_decoding = true;
                let group = *id;
                context.decode_checkpoint(group, chunks, move |result| ColdResult::Decoded {
                    group,
                    result,
                });
            }
            true
        });
    }

    /// Finishes or defers a build after its checkpoint was decoded, and starts the next build. If no further build
    /// starts, finishes the deferred builds.
    pub(crate) fn on_read<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        id: GroupId,
        result: Result<Box<DecodedState>, DecodeFailure>,
    ) {
        self.is_decoding = false;
        // A build is cancelled if no thread was available, or the shard is stopping. Leave the retry to the next
        // periodic call of `maintain`.
        let is_cancelled = matches!(result, Err(DecodeFailure::Cancelled));
        match result {
            Ok(state)
                if groups
                    .get(&id)
                    .is_some_and(|it| self.should_defer(it, groups, context)) =>
            {
                self.deferred.insert(id, state);
            }
            result => finish_build(groups, context, id, result),
        }
        if !is_cancelled {
            self.maintain(groups, context);
        }
        if !self.is_decoding {
            for (id, state) in std::mem::take(&mut self.deferred) {
                finish_build(groups, context, id, Ok(state));
            }
        }
    }

    /// Returns whether `group`, whose checkpoint has just been decoded, should wait for the remaining checkpoints.
    fn should_defer<S: Environment>(
        &self,
        group: &Group,
        groups: &Groups,
        context: &ShardContext<S>,
    ) -> bool {
        let is_remaining = |id: &GroupId| *id != group.id() && !self.deferred.contains_key(id);
        let remaining = || self.waiting.keys().filter(|(_, id)| is_remaining(id));
        let remaining_bytes: u64 = remaining().map(|(bytes, _)| bytes).sum();
        let has_long_replay = |group: &Group| {
            group.is_being_built() && {
                let first = group.machine.host.applied_index().next();
                let replay_bytes = context.log.shareable_read_bytes(group.id(), first);
                remaining_bytes <= replay_bytes.saturating_mul(DEFERRAL_FACTOR_MAX)
            }
        };
        has_long_replay(group)
            && remaining()
                .filter_map(|(_, id)| groups.get(id))
                .any(|it| has_long_replay(it))
    }
}

fn is_starting(groups: &Groups, id: GroupId) -> bool {
    groups.get(&id).is_some_and(|it| it.is_starting())
}

impl Group {
    /// Returns whether the machine is still preparing to serve, in one of these ways:
    ///
    /// * It is being built from its checkpoint.
    /// * It is reloading old log entries that are part of its state.
    /// * It is replaying the log.
    ///
    /// Returns `false` if the machine has stopped, or the replica is set aside (quarantined).
    pub(crate) fn is_starting(&self) -> bool {
        !self.machine.has_stopped()
            && !self.is_set_aside()
            && (self.is_being_built() || self.is_rebuilding() || self.is_replaying())
    }
}

/// Gives the group the machine that `result` describes, or handles the failure. If the machine cannot be restored,
/// `Host::refused` provides a stopped placeholder for it. The result is discarded if the replica was removed in the
/// meantime, or has received its leader's state.
fn finish_build<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    id: GroupId,
    result: Result<Box<DecodedState>, DecodeFailure>,
) {
    let Some(group) = groups.get_mut(&id).filter(|it| it.is_being_built()) else {
        return context.drop_in_background(result, u64::MAX);
    };
    let applied = group.machine.host.applied_index();
    let (machine, configuration) = (
        &group.identity.created().machine,
        &group.machine.applied_configuration,
    );
    let placeholder = |error: &HostError| {
        (
            Host::refused(machine, applied, error),
            configuration.clone(),
        )
    };
    let unreadable = |why: &str| Stopped {
        index: applied.next(),
        operation: None,
        reason: StopReason::Unreadable,
        message: format!("its checkpoint cannot be read: {why}"),
    };
    let ((host, configuration), damage) = match result {
        Ok(state) if state.is_at(applied) => (
            state
                .restore(&context.registry)
                .unwrap_or_else(|it| placeholder(&it)),
            None,
        ),
        Ok(_) => (
            placeholder(&HostError::Checkpoint),
            Some(unreadable("it has another index")),
        ),
        Err(DecodeFailure::Unreadable(why)) => {
            (placeholder(&HostError::Checkpoint), Some(unreadable(&why)))
        }
        Err(DecodeFailure::Unsupported(error)) => (placeholder(&error), None),
        Err(DecodeFailure::NoMemory) => {
            group.unload(context);
            return context
                .notices
                .push(Notice::of_state_not_fitting(group.id()));
        }
        Err(DecodeFailure::Cancelled) => return,
    };
    let Some(stopped) = damage.or_else(|| host.stopped().cloned()) else {
        return group.load_host(context, Some((host, configuration)));
    };
    group.replace_host(context, host, configuration);
    group.on_stopped(context, stopped);
    group.mark_ready(context);
}
