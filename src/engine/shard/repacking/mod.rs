//! A node whose memory is full of holes builds its machines again from their checkpoints, as a start does.
//!
//! ```text
//!   many holes ─> for each state: new checkpoint ─> read back ─> the leader admits ─> dropped ─> built ─> replayed
//! ```
//!
//! The replica votes and stores all the time. Replicas have the same holes, so a leader admits one at a time, and hands
//! over before its own turn.
//!
//! The states of a shard share pages, so dropping one may free nothing. Then the next one is dropped before the first
//! is built. All nodes go by ascending groups, so no two wait for each other.

mod consent;
mod turn;

use crate::codes::Code;
use crate::limits::{MEMORY_FULL_PERCENT, MemoryMark, MemoryUse, REPACK_PATIENCE_NS};
use crate::shard::capacity::dropping::is_tiny;
use crate::shard::capacity::holes::{self, Holes};
use crate::shard::checkpoint::Builds;
use crate::shard::context::ShardContext;
use crate::shard::group::{Group, Groups};
use crate::shard::health::News;
use crate::shard::links::seams::Seams;
use crate::storage::Disk;
use consent::Consent;
use margay_types::{GroupId, Index, Rules};
use margay_wire::peer::{Envelope, KeptSays, Repack};
use std::collections::BTreeMap;
use turn::{Step, Turn};

/// What a dropped state has freed shows after this time.
const FREED_NS: u64 = 2_500_000_000;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Repacking {
    holes: Holes,
    pass: Option<Pass>,
    /// The states that the last pass had to leave out, and the checkpoints that they need.
    skipped: BTreeMap<GroupId, Index>,
}

/// One way through the states of a shard.
#[derive(Debug, Default)]
struct Pass {
    /// With the index that each had applied when the holes were found.
    waiting: BTreeMap<GroupId, Index>,
    turn: Option<Turn>,
    skipped: BTreeMap<GroupId, Index>,
    /// The replicas that do not serve again yet.
    dropped: Vec<GroupId>,
    /// While they wait for room: how much they need, and when the last one was dropped.
    unbuilt: Option<(u64, u64)>,
    has_repacked: bool,
}

impl Repacking {
    /// Periodic. `may_begin` is false while the node stops, or has no room on its disk for checkpoints.
    pub(crate) fn tend<S: Seams>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        builds: &mut Builds,
        may_begin: bool,
    ) {
        let Some(usage) = context.memory.usage() else {
            return;
        };
        if holes::are_many(usage) || self.pass.is_some() {
            context.log.disk().collect_memory();
        } else {
            self.skipped.clear();
        }
        let Some(pass) = &mut self.pass else {
            if self.holes.on_look(usage, context.now_ns) {
                self.begin(groups, usage);
            }
            return;
        };
        let may_begin = may_begin && context.versions.rules() >= Rules::KEEPING;
        if pass.follow_dropped(groups, usage, context.now_ns) {
            pass.take_turn(groups, context, builds, may_begin);
        }
        builds.set_paused(pass.unbuilt.is_some());
        if !pass.has_more() && pass.dropped.is_empty() {
            // What was left out is tried again soon.
            self.holes.on_pass(
                usage,
                pass.has_repacked && pass.skipped.is_empty(),
                context.now_ns,
            );
            self.skipped = std::mem::take(&mut pass.skipped);
            self.pass = None;
        }
    }

    fn begin(&mut self, groups: &Groups, usage: MemoryUse) {
        let is_meant = |it: &Group| {
            it.id() != GroupId::SYSTEM && !is_tiny(it.memory_bytes(), usage.limit_bytes)
        };
        let all = groups.values().filter(|it| is_meant(it));
        let waiting = match self.skipped.is_empty() || self.holes.are_new(usage) {
            true => all
                .map(|it| (it.id(), it.machine.host.applied_index()))
                .collect(),
            false => self.skipped.clone(),
        };
        self.pass = Some(Pass {
            waiting,
            ..Pass::default()
        });
    }

    /// A member asks this leader, or the leader answers.
    pub(crate) fn on_word<S: Seams>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        (envelope, word): (Envelope, Repack),
    ) {
        let Some(group) = groups.get_mut(&envelope.group) else {
            return;
        };
        if let Repack::Asks(asked_ns) = word {
            let answer = match (
                consent::ask(group, context, envelope.from),
                group.as_leader(),
            ) {
                (Consent::Given, Some(leader)) => {
                    leader
                        .state
                        .kept
                        .on_rebuilding(envelope.from, 0, context.now_ns);
                    Repack::Admitted(asked_ns)
                }
                (Consent::Later, _) => Repack::Later,
                // Nor does an older leader answer.
                (Consent::Given | Consent::Refused, _) => return,
            };
            group.send_kept(context, envelope.from, &KeptSays::Repack(answer));
        } else if group.replica.leader() != Some(envelope.from) {
            return;
        }
        let turn = self.pass.as_mut().and_then(|it| it.turn.as_mut());
        if let Some(turn) = turn.filter(|it| it.group() == envelope.group) {
            turn.on_word(word, context.now_ns);
        }
    }

    /// What an operator can do about holes that stay.
    pub(crate) fn advice(&self, usage: Option<MemoryUse>) -> Option<News> {
        let usage = usage.filter(|it| it.mark() > MemoryMark::Free)?;
        Some(News {
            code: Code::LittleMemory,
            group: Some(*self.skipped.keys().next()?),
            text: format!(
                "{} MiB of the node's memory are holes, and this state cannot be repacked: that needs a quorum of \
                 other members that serve, and disk space for a checkpoint. A restart frees them, too",
                usage.hole_bytes >> 20
            ),
        })
    }
}

impl Pass {
    fn has_more(&self) -> bool {
        self.turn.is_some() || !self.waiting.is_empty()
    }

    /// Returns whether it is time for the next state.
    fn follow_dropped(&mut self, groups: &Groups, usage: MemoryUse, now_ns: u64) -> bool {
        self.dropped
            .retain(|id| groups.get(id).is_some_and(|it| it.is_starting()));
        let Some((bytes, dropped_ns)) = self.unbuilt else {
            return self.dropped.is_empty();
        };
        let is_needed = |id: &GroupId| groups.get(id).is_some_and(|it| it.is_leading());
        let patience_ns = if self.has_more() {
            2 * REPACK_PATIENCE_NS
        } else {
            FREED_NS
        };
        if usage.room_bytes(MEMORY_FULL_PERCENT) > 2 * bytes
            || now_ns - dropped_ns > patience_ns
            || self.dropped.is_empty()
            || self.dropped.iter().any(is_needed)
        {
            self.unbuilt = None;
            // Its patience would run out while the others are built.
            self.waiting
                .extend(self.turn.take().map(|it| (it.group(), it.checkpoint_min())));
        }
        self.unbuilt.is_some() && now_ns - dropped_ns > FREED_NS
    }

    fn take_turn<S: Seams>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        builds: &mut Builds,
        may_begin: bool,
    ) {
        let now_ns = context.now_ns;
        let next = || {
            self.waiting
                .pop_first()
                .map(|(id, index)| Turn::new(id, index, now_ns))
        };
        let Some(mut turn) = self.turn.take().or_else(next) else {
            return;
        };
        let id = turn.group();
        let Some(group) = groups.get_mut(&id) else {
            return;
        };
        match if may_begin {
            turn.step(group, context)
        } else {
            Step::Skip
        } {
            Step::Wait => self.turn = Some(turn),
            Step::Skip => self.skipped.extend([(id, turn.checkpoint_min())]),
            Step::Drop => {
                let bytes = group.memory_bytes();
                group.drop_for_build(context);
                builds.add(id, bytes);
                self.dropped.push(id);
                self.unbuilt = Some((self.unbuilt.map_or(0, |it| it.0) + bytes, now_ns));
                self.has_repacked = true;
                context.news.tell(News::of_repacking(id));
            }
        }
    }
}
