//! Monitors the node's memory use, and stops its growth before the kernel kills the process.
//!
//! On each tick, a shard compares the memory use of the process with its limit. The thresholds are called *marks*:
//!
//! * *Low*, 80%: the node's health report shows a warning.
//! * *Full*, 90%: leaders hand over to nodes with free memory, or refuse commands that grow the state (`space`,
//!   `admission`).
//! * *Exhausted*, 94%: caches shrink, and followers stop applying entries. If that lasts, the largest state of a paused
//!   replica may be dropped from memory (`unloading`).
//! * *Critical*, 97%: leaders stop applying too, so their states can be dropped as well. This mark has no `MemoryMark`
//!   of its own.
//!
//! The node keeps some memory free as a *reserve* (see `reserve`). For the first two marks, it counts as used.
//!
//! No mark changes the result of an entry. A command is either refused before it is appended, or applied later. Group
//! 0, the cluster's metadata group, continues to accept commands and to apply entries, so that an operator can still
//! delete keyspaces.

mod allowances;
mod reported_mark;
mod reserve;
mod unloading;

use crate::codes::Code;
use crate::limits::{
    GROWTH_REMEMBERED_TICKS, GROWTH_UNMEASURED_TICKS, HOUSEKEEPING_TICKS, MEMORY_CRITICAL_PERCENT,
    MEMORY_FULL_PERCENT, MEMORY_TIGHT_PERCENT, MemoryMark, MemoryUse, PROPOSAL_BYTES_MAX,
    SHRINK_TICKS, UNLOAD_TICKS,
};
use crate::shard::capacity::dropping::{LargestStates, ShardReports, is_tiny};
use crate::shard::capacity::memory_allowance::{CheckpointPace, StateChange};
use crate::shard::capacity::{fragmentation, marks};
use crate::shard::parts::{Environment, Notice, SiblingPayload};
use crate::shard::replica::group::leader::LeaderState;
use crate::shard::replica::{Group, Groups, ShardContext};
use crate::storage::Disk;
use allowances::CheckpointAllowances;
use margay_raft::Replica;
use margay_types::{GroupId, ReplicaNumber, ShardId};
use reserve::MemoryReserve;

pub(crate) use unloading::{OfferOutcome, ReloadState};

/// A command is *heavy* if the memory that it needs when applied is at least the memory limit divided by this number.
const HEAVY_DIVISOR: u64 = 1_000;
/// A state counts as large if its size is at least the memory limit divided by this number. To be worth a new
/// checkpoint, a state must normally have shrunk by at least that many bytes.
const LARGE_STATE_DIVISOR: u64 = 20;

/// A shard's view of the memory use of its process.
#[derive(Debug)]
pub(crate) struct MemoryMonitor {
    mark: MemoryMark,
    reported: reported_mark::ReportedMark,
    in_flight_bytes_max: usize,
    usage: Option<MemoryUse>,
    /// The earliest tick at which the next state may be dropped. `None` unless memory is exhausted.
    unload_tick: Option<u64>,
    /// Whether this shard leads a group whose members with the state in memory do not form a quorum.
    has_too_few_holders: bool,
    /// The estimated bytes that the last heavy command needs, and the ticks since that command was admitted.
    last_heavy: Option<(u64, u64)>,
    reserve: MemoryReserve,
    allowances: CheckpointAllowances,
    /// The largest states of each shard, from which the state to drop is chosen.
    candidates: ShardReports,
}

impl Default for MemoryMonitor {
    fn default() -> Self {
        Self {
            mark: MemoryMark::Free,
            reported: reported_mark::ReportedMark::FREE,
            in_flight_bytes_max: PROPOSAL_BYTES_MAX,
            usage: None,
            unload_tick: None,
            has_too_few_holders: false,
            last_heavy: None,
            reserve: MemoryReserve::default(),
            allowances: CheckpointAllowances::default(),
            candidates: ShardReports::default(),
        }
    }
}

impl MemoryMonitor {
    pub(crate) fn is_full(&self) -> bool {
        self.mark >= MemoryMark::Full
    }

    /// Returns whether this shard has its own reason to refuse commands for lack of memory. Either its node's memory is
    /// full, or too few members of a group that it leads have the state in memory.
    pub(crate) fn may_refuse_commands(&self) -> bool {
        self.is_full() || self.has_too_few_holders
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.mark == MemoryMark::Exhausted
    }

    /// Returns whether memory use has reached `MEMORY_TIGHT_PERCENT`, or would reach it with another command like the
    /// last heavy command.
    pub(crate) fn is_tight(&self) -> bool {
        let heavy_bytes = self.last_heavy.map_or(0, |(bytes, _)| bytes);
        self.usage
            .is_some_and(|it| it.bytes_below(MEMORY_TIGHT_PERCENT) <= heavy_bytes)
    }

    /// Returns whether to admit a command that needs `bytes` of memory in addition to its own size. Records the command
    /// if it is heavy and admitted.
    ///
    /// The memory of the previous heavy command takes some ticks to show in the measurement. During that time, another
    /// heavy command is refused if both together would exceed the full mark.
    #[cold]
    pub(crate) fn admit_growth(&mut self, bytes: u64) -> bool {
        let Some(usage) = self
            .usage
            .filter(|it| bytes >= it.limit_bytes / HEAVY_DIVISOR)
        else {
            return true;
        };
        let must_wait = self.last_heavy.is_some_and(|(unmeasured_bytes, ticks)| {
            ticks < GROWTH_UNMEASURED_TICKS
                && usage.bytes_below(MEMORY_FULL_PERCENT) < unmeasured_bytes + bytes
        });
        if !must_wait {
            self.last_heavy = Some((bytes, 0));
        }
        !must_wait
    }

    /// Returns whether the node would stay below the full mark if it used `bytes` more.
    #[cold]
    pub(crate) fn has_space_for(&self, bytes: u64) -> bool {
        self.usage
            .is_none_or(|it| it.bytes_below(MEMORY_FULL_PERCENT) >= bytes)
    }

    /// Checks whether the group's machine asks the node to keep a reserve of memory free. Called when the group has
    /// started, or has replaced its machine.
    pub(crate) fn on_new_machine(&mut self, group: &Group) {
        self.reserve.on_new_machine(group);
    }

    /// Gives a checkpoint that has just begun its *allowance*: the memory that it may take while it is written. Group 0
    /// and tiny states are not limited.
    pub(crate) fn on_checkpoint(&mut self, group: GroupId, state_bytes: u64) {
        if let Some(usage) = self
            .usage
            .filter(|it| group != GroupId::SYSTEM && !is_tiny(state_bytes, it.limit_bytes))
        {
            self.allowances.begin(
                group,
                MemoryUse::new(usage.used_bytes + self.reserve.bytes(), usage.limit_bytes),
            );
        }
    }

    /// Returns whether the group's checkpoint should be written at full speed, to free its memory sooner.
    pub(crate) fn must_hurry(&self, group: GroupId) -> bool {
        self.mark > MemoryMark::Free || self.allowances.pace(group) > CheckpointPace::Usual
    }

    /// Returns whether `must_hurry` holds for any checkpoint that this shard has begun.
    pub(crate) fn must_hurry_any(&self) -> bool {
        self.mark > MemoryMark::Free || self.allowances.is_any_hurried()
    }

    /// Returns whether the group is slowed, because its checkpoint has used up its allowance of memory.
    #[inline]
    pub(crate) fn is_slowed(&self, group: GroupId) -> bool {
        self.allowances.is_slowed(group)
    }

    /// Returns whether a slowed group may admit a command, and charges the command to its rate limit.
    #[cold]
    pub(crate) fn admit_slowed(
        &mut self,
        group: GroupId,
        change: StateChange,
        now_ns: u64,
    ) -> bool {
        self.allowances.try_charge(group, change, now_ns)
    }

    /// Records the sizes of the largest states that another shard of this node has reported.
    pub(crate) fn on_largest_states(&mut self, sibling: ShardId, largest: LargestStates) {
        self.candidates.set(sibling, largest);
    }

    fn is_above(&self, percent: u64) -> bool {
        self.usage.is_some_and(|it| it.bytes_below(percent) == 0)
    }

    /// Returns the limit on the total size of one group's commands in flight.
    pub(crate) fn in_flight_bytes_max(&self) -> usize {
        self.in_flight_bytes_max
    }

    /// Returns the bytes that the node keeps free for its caches and for the timers of state machines. States must not
    /// grow into this reserve.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.reserve.bytes()
    }

    /// Returns the memory use that was measured at the last tick.
    pub(crate) fn usage(&self) -> Option<MemoryUse> {
        self.usage
    }

    /// Returns a warning for operators if a mark has been reached. All shards share the node's memory, so only the
    /// first shard returns the warning.
    pub(crate) fn notice(&self, shard: ShardId) -> Option<Notice> {
        let (code, effect) = match self.mark {
            MemoryMark::Free => return None,
            MemoryMark::Low => (
                Code::LittleMemory,
                format!("at {MEMORY_FULL_PERCENT} % it refuses to grow"),
            ),
            MemoryMark::Full => (
                Code::MemoryFull,
                "commands that grow the state are refused, unless a quorum has room".to_owned(),
            ),
            MemoryMark::Exhausted if self.is_above(MEMORY_CRITICAL_PERCENT) => {
                (Code::MemoryFull, "its replicas apply nothing".to_owned())
            }
            MemoryMark::Exhausted => (Code::MemoryFull, "its followers apply nothing".to_owned()),
        };
        let text = format!("{}; {effect}", self.usage_text());
        (shard == ShardId::FIRST).then_some(Notice {
            code,
            group: None,
            text,
        })
    }

    /// Returns a text such as `it uses 470 of 512 MiB of memory (91 %)`. If memory is badly fragmented, the text also
    /// gives the size of the *holes*, which are unused parts of allocated pages.
    fn usage_text(&self) -> String {
        let MemoryUse {
            used_bytes,
            limit_bytes,
            ..
        } = self.usage.unwrap_or(MemoryUse::new(0, 0));
        let percent = (used_bytes * 100).checked_div(limit_bytes).unwrap_or(0);
        let reserve = match self.reserve.bytes() >> 20 {
            0 => String::new(),
            mib => format!(
                ", and keeps {mib} MiB free for timers, such as the expiry of a large lease, \
                 and for its caches"
            ),
        };
        let holes = self
            .usage
            .filter(|it| fragmentation::is_worth_repacking(*it));
        let holes = holes.map_or_else(String::new, |it| {
            format!(", of which {} MiB are holes", it.hole_bytes >> 20)
        });
        format!(
            "it uses {} of {} MiB of memory ({percent} %){holes}{reserve}",
            used_bytes >> 20,
            limit_bytes >> 20
        )
    }

    /// Records a new measurement, and returns whether its mark gets a line in the text log.
    fn measure(&mut self, usage: MemoryUse, now_ns: u64) -> bool {
        self.mark = marks::next_mark(self.mark, usage, self.reserve.bytes());
        self.last_heavy = self
            .last_heavy
            .map(|(bytes, ticks)| (bytes, ticks + 1))
            .filter(|(_, ticks)| *ticks < GROWTH_REMEMBERED_TICKS);
        self.in_flight_bytes_max = marks::in_flight_bytes_max(usage, self.reserve.bytes());
        self.usage = Some(usage);
        self.reported.update(self.mark, now_ns)
    }
}

/// Tracks on a leader whether a quorum of its group still has the state in memory.
#[derive(Debug, Default)]
pub(crate) struct StateHolders {
    /// The number of consecutive checks that found too few members with the state.
    failed_checks: u8,
    /// Whether the state counts as large (see `LARGE_STATE_DIVISOR`). Only then is a member that does not apply assumed
    /// to have dropped the state.
    is_large: bool,
    /// The members that were rebuilding their machines at the last check. They do not apply entries either, but that
    /// does not mean that they lack memory.
    rebuilding: Vec<ReplicaNumber>,
}

impl StateHolders {
    /// Returns whether the members with the state do not form a quorum. This takes two consecutive checks, because a
    /// single check may catch a member that is restarting.
    pub(crate) const fn are_too_few(&self) -> bool {
        self.failed_checks > 1
    }

    /// Returns whether the member is assumed to have dropped this group's large state. Its node may report free memory
    /// again, but does not have enough for this group.
    pub(crate) fn has_dropped(&self, replica: &Replica, number: ReplicaNumber) -> bool {
        self.is_large && is_not_applying(replica, number) && !self.rebuilding.contains(&number)
    }

    fn update(&mut self, replica: &Replica, is_rebuilding: impl Fn(ReplicaNumber) -> bool) {
        let members = replica.progress().map(|it| it.number);
        self.rebuilding = members.filter(|it| is_rebuilding(*it)).collect();
        let lacks_quorum = !replica.is_true_of_quorum(|number| !self.has_dropped(replica, number));
        self.failed_checks = if lacks_quorum {
            self.failed_checks.saturating_add(1)
        } else {
            0
        };
    }
}

/// Returns whether the member `number` has reported to `leader` that its machine does not apply entries. `sticky_ticks`
/// is `None` until a member has reported anything.
fn is_not_applying(leader: &Replica, number: ReplicaNumber) -> bool {
    number != leader.number()
        && leader
            .progress()
            .any(|it| it.number == number && !it.applies && it.sticky_ticks.is_some())
}

/// Measures the memory use, and acts on the mark that it has reached. Called on each tick.
pub(crate) fn on_tick<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    let Some(usage) = context.log.disk().memory() else {
        return;
    };
    let (tick, shard) = (context.alarms.tick(), context.facts.shard);
    let was_critical = context.memory.is_above(MEMORY_CRITICAL_PERCENT);
    context
        .memory
        .reserve
        .on_tick(tick, groups, context.memory.mark, &mut context.log);
    if context.memory.measure(usage, context.now_ns) {
        let text = format!(
            "there is enough memory again: {}",
            context.memory.usage_text()
        );
        let all_clear = (shard == ShardId::FIRST).then_some(Notice {
            code: Code::LittleMemory,
            group: None,
            text,
        });
        if let Some(notice) = context.memory.notice(shard).or(all_clear) {
            context.notices.push(notice);
        }
    }
    let used_bytes = usage.used_bytes + context.memory.reserve.bytes();
    for id in context.memory.allowances.on_tick(groups, used_bytes) {
        if context.memory.is_slowed(id) {
            context.notices.push(Notice::of_throttling(id));
        } else if let Some(group) = groups.get_mut(&id) {
            group.resume_applying(context);
        }
    }
    let has_exhaustion_ended =
        !context.memory.is_exhausted() && context.memory.unload_tick.take().is_some();
    if has_exhaustion_ended {
        broadcast_largest(context, LargestStates::default());
    } else if context.memory.is_exhausted() {
        unload_largest(groups, context, usage);
    }
    // Memory has fallen below the exhausted or the critical mark, so resume all groups. Those that must still wait will
    // pause again.
    if has_exhaustion_ended || (was_critical && !context.memory.is_above(MEMORY_CRITICAL_PERCENT)) {
        groups
            .values_mut()
            .for_each(|group| group.resume_applying(context));
    }
    if tick.is_multiple_of(SHRINK_TICKS) {
        context.memory.has_too_few_holders = false;
        groups
            .values_mut()
            .for_each(|group| check_state_size(group, context, usage));
    }
}

/// Reports this shard's largest states to the other shards. From these reports, each shard computes which shard should
/// drop a state. If this shard is chosen, it drops the largest state among its paused replicas.
///
/// A state is dropped only after a delay of `UNLOAD_TICKS`. Another shard may just have freed memory, and the delay
/// lets that show in the measurement.
fn unload_largest<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    usage: MemoryUse,
) {
    let tick = context.alarms.tick();
    let is_due = *context
        .memory
        .unload_tick
        .get_or_insert(tick + UNLOAD_TICKS)
        <= tick;
    if !is_due && !tick.is_multiple_of(HOUSEKEEPING_TICKS) {
        return;
    }
    let states = groups.values().filter(|it| it.id() != GroupId::SYSTEM);
    let bytes = states.map(|it| it.memory_bytes()).max().unwrap_or(0);
    let is_writing = groups.values().any(|it| it.is_writing_checkpoint());
    let paused = groups.values_mut().filter(|it| {
        it.machine.state.is_running()
            && !it.is_set_aside()
            && it.pauses_when_exhausted(&context.memory)
    });
    let largest = paused.max_by_key(|it| it.memory_bytes());
    broadcast_largest(
        context,
        LargestStates::new(
            bytes,
            largest.as_ref().map_or(0, |it| it.memory_bytes()),
            is_writing,
        ),
    );
    let is_chosen = context.memory.candidates.choose(usage) == Some(context.facts.shard);
    if let Some(largest) = largest.filter(|_| is_chosen) {
        if !is_due || !largest.unload(context) {
            return;
        }
        context
            .notices
            .push(Notice::of_state_not_fitting(largest.id()));
    }
    context.memory.unload_tick = Some(tick + UNLOAD_TICKS);
}

fn broadcast_largest<S: Environment>(context: &mut ShardContext<S>, largest: LargestStates) {
    if context.memory.candidates.set(context.facts.shard, largest) {
        context.notify_siblings(|| SiblingPayload::LargestStates(largest));
    }
}

/// Updates which members hold the group's state, and triggers a new checkpoint if the state has shrunk considerably.
///
/// Without the new checkpoint, a restart would have to load the old, larger state. A member that lacks the memory for
/// the old state would also never be offered the smaller state.
fn check_state_size<S: Environment>(
    group: &mut Group,
    context: &mut ShardContext<S>,
    usage: MemoryUse,
) {
    group.classify_state_size(&context.memory);
    if let Some(leader) = group.as_leader() {
        let LeaderState { holders, kept, .. } = &mut *leader.state;
        holders.update(&leader.replica, |it| kept.is_rebuilding(it, context.now_ns));
        context.memory.has_too_few_holders |= leader.state.holders.are_too_few();
    }
    // A member that does not apply may be waiting for a smaller state, so waive the minimum in bytes. `on_size` still
    // requires the state to have shrunk by a quarter.
    let has_waiting_member = group.is_leading()
        && group
            .replica
            .progress()
            .any(|it| !it.applies && it.sticky_ticks.is_some());
    let min_shrink_bytes = if has_waiting_member {
        1
    } else {
        usage.limit_bytes / LARGE_STATE_DIVISOR
    };
    if group.state_bytes() >= min_shrink_bytes
        && !group.is_rebuilding()
        && let Some(fullness) = group.machine.host.fullness()
    {
        group
            .machine
            .triggers
            .on_size(fullness.state_bytes, min_shrink_bytes);
        group.schedule_visit(context);
    }
}

impl Group {
    /// Returns whether this replica would have to pause if memory were exhausted. The caller checks whether it is. The
    /// metadata group never pauses.
    ///
    /// A leader continues up to the critical mark, because some replica must serve the deletions that free memory. This
    /// includes a new leader that is still loading its state.
    pub(crate) fn pauses_when_exhausted(&self, memory: &MemoryMonitor) -> bool {
        self.id() != GroupId::SYSTEM
            && (!self.is_leading() || memory.is_above(MEMORY_CRITICAL_PERCENT))
    }

    /// Called when this replica becomes leader. Resumes applying, because a leader pauses only at the critical mark.
    pub(crate) fn resume_as_leader<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.classify_state_size(&context.memory);
        self.resume_applying(context);
    }

    /// On a leader, updates `StateHolders::is_large`.
    fn classify_state_size(&mut self, memory: &MemoryMonitor) {
        let is_large = self.is_leading()
            && memory
                .usage
                .is_some_and(|it| self.memory_bytes() >= it.limit_bytes / LARGE_STATE_DIVISOR);
        if let Some(leader) = self.as_leader() {
            leader.state.holders.is_large = is_large;
        }
    }

    /// Returns the approximate memory size of the group's state. A machine that is being rebuilt has only a part of its
    /// state, so the size is then estimated from the checkpoint and the log.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let fullness = self
            .machine
            .host
            .fullness()
            .filter(|_| !self.is_rebuilding());
        fullness.map_or_else(|| self.state_bytes(), |it| it.state_bytes)
    }
}
