//! A node refuses growth before the kernel ends it.
//!
//! ```text
//!   80 %  low         `health` has a reason
//!   90 %  full        as on a full disk: leaders hand over, or refuse what grows the state (`space`, `admission`)
//!   94 %  exhausted   followers apply nothing; if that lasts, the largest state is dropped (`unloading`)
//!   97 %  critical    so do leaders
//! ```
//!
//! No mark changes what an entry comes to: it is refused before it is appended, or applied later. Group 0 is exempt,
//! so keyspaces can always be deleted.

mod reserve;
mod unloading;

use crate::codes::Code;
use crate::limits::{
    COMMAND_BYTES_MAX, GROWTH_REMEMBERED_TICKS, GROWTH_UNSEEN_TICKS, MEMORY_CRITICAL_PERCENT,
    MEMORY_EXHAUSTED_PERCENT, MEMORY_FULL_PERCENT, MEMORY_TIGHT_PERCENT, MemoryMark, MemoryUse,
    PROPOSAL_BYTES_MAX, SHRINK_TICKS, UNLOAD_TICKS,
};
use crate::shard::context::ShardContext;
use crate::shard::group::leader::LeaderState;
use crate::shard::group::{Group, Groups};
use crate::shard::health::News;
use crate::shard::links::seams::Seams;
use crate::storage::Disk;
use margay_raft::Replica;
use margay_types::{GroupId, ReplicaNumber, ShardId};
use reserve::Reserve;

pub(crate) use unloading::Unloading;

/// The commands under way in one group may take this share of the room. A state can be several times as large as the
/// commands that make it.
const UNDER_WAY_SHARE: u64 = 8;
/// A mark is left only when this share of the limit is free below it, so that the log has no line for each byte.
const CALM_SHARE: u64 = 200;
/// A command is heavy if it takes this share of the limit.
const HEAVY_SHARE: u64 = 1_000;
/// A state that has lost this share of the node's limit is worth a checkpoint.
const SHRUNK_SHARE: u64 = 20;
/// To drop a state with less than this share of the largest one would not help.
const NEGLIGIBLE_SHARE: u64 = 100;

/// What a shard knows of the memory of its process.
#[derive(Debug)]
pub(crate) struct Memory {
    mark: MemoryMark,
    under_way_bytes_max: usize,
    usage: Option<MemoryUse>,
    /// While memory is exhausted: the tick at which the next state is unloaded.
    unload_tick: Option<u64>,
    /// Does a group that is led here have a state which too few members hold?
    has_lone_holder: bool,
    /// What the last heavy command would take, and the ticks since it was admitted.
    heavy: Option<(u64, u64)>,
    reserve: Reserve,
}

impl Default for Memory {
    fn default() -> Self {
        Self {
            mark: MemoryMark::Free,
            under_way_bytes_max: PROPOSAL_BYTES_MAX,
            usage: None,
            unload_tick: None,
            has_lone_holder: false,
            heavy: None,
            reserve: Reserve::default(),
        }
    }
}

impl Memory {
    pub(crate) fn is_full(&self) -> bool {
        self.mark >= MemoryMark::Full
    }

    /// May a group that is led here refuse commands for lack of memory, though no peer says that it is full?
    pub(crate) fn holds_up_a_group(&self) -> bool {
        self.is_full() || self.has_lone_holder
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.mark == MemoryMark::Exhausted
    }

    pub(crate) fn is_tight(&self) -> bool {
        let heavy_bytes = self.heavy.map_or(0, |(bytes, _)| bytes);
        self.usage
            .is_some_and(|it| it.room_bytes(MEMORY_TIGHT_PERCENT) <= heavy_bytes)
    }

    /// Returns whether a command may take so much more than its own size now. Near the marks, a heavy one waits until
    /// the last one shows in the measure.
    #[cold]
    pub(crate) fn take_growth(&mut self, bytes: u64) -> bool {
        let Some(usage) = self
            .usage
            .filter(|it| bytes >= it.limit_bytes / HEAVY_SHARE)
        else {
            return true;
        };
        let must_wait = self.heavy.is_some_and(|(unseen_bytes, ticks)| {
            ticks < GROWTH_UNSEEN_TICKS
                && usage.room_bytes(MEMORY_FULL_PERCENT) < unseen_bytes + bytes
        });
        if !must_wait {
            self.heavy = Some((bytes, 0));
        }
        !must_wait
    }

    /// Would the node stay below the full mark with so much more?
    #[cold]
    pub(crate) fn has_room_for(&self, bytes: u64) -> bool {
        self.usage
            .is_none_or(|it| it.room_bytes(MEMORY_FULL_PERCENT) >= bytes)
    }

    fn is_above(&self, percent: u64) -> bool {
        self.usage.is_some_and(|it| it.room_bytes(percent) == 0)
    }

    /// The most bytes that the commands under way in one group may have.
    pub(crate) fn under_way_bytes_max(&self) -> usize {
        self.under_way_bytes_max
    }

    /// As of the last tick.
    pub(crate) fn usage(&self) -> Option<MemoryUse> {
        self.usage
    }

    /// What operators should know. The memory is that of the whole node, so only its first shard tells.
    pub(crate) fn news(&self, shard: ShardId) -> Option<News> {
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
        let text = format!("{}; {effect}", self.figures());
        (shard == ShardId::FIRST).then_some(News {
            code,
            group: None,
            text,
        })
    }

    /// `it uses 470 of 512 MiB (91 %)`.
    fn figures(&self) -> String {
        let MemoryUse {
            used_bytes,
            limit_bytes,
        } = self.usage.unwrap_or(MemoryUse::new(0, 0));
        let percent = (used_bytes * 100).checked_div(limit_bytes).unwrap_or(0);
        let reserve = match self.reserve.bytes() >> 20 {
            0 => String::new(),
            mib => format!(
                ", and keeps {mib} MiB free for timers, such as the expiry of a large lease"
            ),
        };
        format!(
            "it uses {} of {} MiB of memory ({percent} %){reserve}",
            used_bytes >> 20,
            limit_bytes >> 20
        )
    }

    /// Returns whether the mark has changed.
    fn measure(&mut self, usage: MemoryUse) -> bool {
        let mark_with = |more_bytes: u64| {
            MemoryUse::new(usage.used_bytes + more_bytes, usage.limit_bytes).mark()
        };
        // The reserve only stops growth. It is there to be used.
        let mark_at = |more_bytes: u64| {
            mark_with(more_bytes + self.reserve.bytes())
                .min(MemoryMark::Full)
                .max(mark_with(more_bytes))
        };
        let mark = self
            .mark
            .clamp(mark_at(0), mark_at(usage.limit_bytes / CALM_SHARE));
        self.heavy = self
            .heavy
            .map(|(bytes, ticks)| (bytes, ticks + 1))
            .filter(|(_, ticks)| *ticks < GROWTH_REMEMBERED_TICKS);
        let share = usize::try_from(usage.room_bytes(MEMORY_EXHAUSTED_PERCENT) / UNDER_WAY_SHARE)
            .unwrap_or(usize::MAX);
        self.under_way_bytes_max = share.clamp(2 * COMMAND_BYTES_MAX, PROPOSAL_BYTES_MAX);
        self.usage = Some(usage);
        std::mem::replace(&mut self.mark, mark) != mark
    }
}

/// What a leader knows of whether a quorum has the state of its group in memory.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    /// The looks in a row that have found too few. One alone may have met a restart.
    misses: u8,
    /// Does a member that drops the state gain much room?
    is_large: bool,
    /// The members that were making their machines at the last look. They have dropped nothing.
    builders: Vec<ReplicaNumber>,
}

impl Holders {
    pub(crate) const fn are_too_few(&self) -> bool {
        self.misses > 1
    }

    /// Has the member dropped a large state? Then it has room again, but not for this group.
    pub(crate) fn lack(&self, replica: &Replica, number: ReplicaNumber) -> bool {
        self.is_large && has_no_machine(replica, number) && !self.builders.contains(&number)
    }

    fn on_look(&mut self, replica: &Replica, is_building: impl Fn(ReplicaNumber) -> bool) {
        let members = replica.progress().map(|it| it.number);
        self.builders = members.filter(|it| is_building(*it)).collect();
        let is_alone = !replica.is_true_of_quorum(|number| !self.lack(replica, number));
        self.misses = if is_alone {
            self.misses.saturating_add(1)
        } else {
            0
        };
    }
}

fn has_no_machine(leader: &Replica, number: ReplicaNumber) -> bool {
    number != leader.number()
        && leader
            .progress()
            .any(|it| it.number == number && !it.applies && it.honoured.is_some())
}

/// Each tick: looks at the memory, and acts on its marks.
pub(crate) fn watch<S: Seams>(groups: &mut Groups, context: &mut ShardContext<S>) {
    let Some(usage) = context.log.disk().memory() else {
        return;
    };
    let (tick, shard) = (context.alarms.tick(), context.facts.shard);
    let was_critical = context.memory.is_above(MEMORY_CRITICAL_PERCENT);
    context
        .memory
        .reserve
        .on_tick(tick, groups, context.log.disk());
    if context.memory.measure(usage) {
        let text = format!("there is enough memory again: {}", context.memory.figures());
        let relief = (shard == ShardId::FIRST).then_some(News {
            code: Code::LittleMemory,
            group: None,
            text,
        });
        if let Some(news) = context.memory.news(shard).or(relief) {
            context.news.tell(news);
        }
    }
    if context.memory.is_exhausted()
        && *context
            .memory
            .unload_tick
            .get_or_insert(tick + UNLOAD_TICKS)
            <= tick
        && unload_largest(groups, context)
    {
        context.memory.unload_tick = Some(tick + UNLOAD_TICKS);
    }
    let is_relieved = !context.memory.is_exhausted() && context.memory.unload_tick.take().is_some();
    // Leaders go on below their own mark. Followers that must still wait pause again.
    if is_relieved || (was_critical && !context.memory.is_above(MEMORY_CRITICAL_PERCENT)) {
        groups
            .values_mut()
            .for_each(|group| group.resume_applying(context));
    }
    if tick.is_multiple_of(SHRINK_TICKS) {
        context.memory.has_lone_holder = false;
        groups
            .values_mut()
            .for_each(|group| note_size(group, context, usage));
    }
}

/// Returns false if the largest state cannot be dropped at this moment.
fn unload_largest<S: Seams>(groups: &mut Groups, context: &mut ShardContext<S>) -> bool {
    let is_loaded = |it: &Group| {
        it.id() != GroupId::SYSTEM && it.machine.state.is_running() && !it.is_set_aside()
    };
    let sizes = groups
        .values()
        .filter(|it| is_loaded(it))
        .map(|it| it.memory_bytes());
    let least_bytes = sizes.max().unwrap_or(0) / NEGLIGIBLE_SHARE;
    let waiting = groups.values_mut().filter(|it| {
        is_loaded(it)
            && it.must_wait_for_memory(&context.memory)
            && it.memory_bytes() >= least_bytes
    });
    waiting
        .max_by_key(|it| it.memory_bytes())
        .is_none_or(|largest| {
            let is_unloaded = largest.unload(context);
            if is_unloaded {
                context.news.tell(News::of_misfit(largest.id()));
            }
            is_unloaded
        })
}

/// The checkpoint of a state that has shrunk is renewed. Otherwise a restart would need the memory of the old state,
/// and a member that has no room for that would never be offered the new one.
fn note_size<S: Seams>(group: &mut Group, context: &mut ShardContext<S>, usage: MemoryUse) {
    group.weigh_state(&context.memory);
    if let Some(leader) = group.as_leader() {
        let LeaderState { holders, kept, .. } = &mut *leader.state;
        holders.on_look(&leader.replica, |it| kept.is_rebuilding(it, context.now_ns));
        context.memory.has_lone_holder |= leader.state.holders.are_too_few();
    }
    let is_awaited = group.is_leading()
        && group
            .replica
            .progress()
            .any(|it| !it.applies && it.honoured.is_some());
    let worth_bytes = if is_awaited {
        1
    } else {
        usage.limit_bytes / SHRUNK_SHARE
    };
    if group.state_bytes() >= worth_bytes
        && !group.is_rebuilding()
        && let Some(fullness) = group.machine.host.fullness()
    {
        group
            .machine
            .triggers
            .on_size(fullness.state_bytes, worth_bytes);
        group.arrange_visit(context);
    }
}

impl Group {
    /// Does exhausted memory hold up this replica? A leader goes on to the last mark, because somebody must serve
    /// the deletions. A new one, too: to read a state in takes a little more than to hold it.
    pub(crate) fn must_wait_for_memory(&self, memory: &Memory) -> bool {
        self.id() != GroupId::SYSTEM
            && (!self.is_leading() || memory.is_above(MEMORY_CRITICAL_PERCENT))
    }

    /// A new leader is held up only by the last mark.
    pub(crate) fn review_memory_as_leader<S: Seams>(&mut self, context: &mut ShardContext<S>) {
        self.weigh_state(&context.memory);
        self.resume_applying(context);
    }

    fn weigh_state(&mut self, memory: &Memory) {
        let is_large = self.is_leading()
            && memory
                .usage
                .is_some_and(|it| self.memory_bytes() >= it.limit_bytes / SHRUNK_SHARE);
        if let Some(leader) = self.as_leader() {
            leader.state.holders.is_large = is_large;
        }
    }

    /// About the memory of its state. A machine that is being rebuilt has only a part of that yet.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let fullness = self
            .machine
            .host
            .fullness()
            .filter(|_| !self.is_rebuilding());
        fullness.map_or_else(|| self.state_bytes(), |it| it.state_bytes)
    }
}
