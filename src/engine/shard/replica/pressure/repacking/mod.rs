//! A node whose memory is full of holes builds its machines again from their checkpoints, as a start does.
//!
//! ```text
//!   many holes ─> for each state: new checkpoint ─> read back ─> the leader admits ─> dropped ─> built ─> replayed
//! ```
//!
//! The replica votes and stores all the time. Replicas have the same holes, so a leader admits one at a time, and hands
//! over before its own turn.
//!
//! States share pages, so dropping one may free none. The thread that builds it again therefore gets the holes of the
//! shard, among them those that the state has just left.

mod attempt;
mod consent;

use crate::codes::Code;
use crate::limits::{MemoryMark, MemoryUse};
use crate::shard::capacity::dropping::is_tiny;
use crate::shard::capacity::fragmentation::{self, Fragmentation};
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::checkpoint::MachineBuilds;
use crate::shard::replica::{Group, Groups, ShardContext};
use crate::storage::Disk;
use attempt::{RepackAction, RepackAttempt};
use consent::Consent;
use margay_types::{GroupId, Index, Rules};
use margay_wire::peer::{Envelope, KeptSays, Repack};
use std::collections::BTreeMap;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Repacker {
    fragmentation: Fragmentation,
    pass: Option<RepackPass>,
    /// The states that the last pass had to leave out, and the checkpoints that they need.
    skipped: BTreeMap<GroupId, Index>,
}

/// One way through the states of a shard.
#[derive(Debug, Default)]
struct RepackPass {
    /// With the index that each had applied when the holes were found.
    waiting: BTreeMap<GroupId, Index>,
    attempt: Option<RepackAttempt>,
    skipped: BTreeMap<GroupId, Index>,
    /// The replica that does not serve again yet.
    dropped: Option<GroupId>,
    state_count: usize,
}

impl Repacker {
    /// Periodic. `may_begin` is false while the node stops, or has no room on its disk for checkpoints.
    pub(crate) fn maintain<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        builds: &mut MachineBuilds,
        may_begin: bool,
    ) {
        let Some(usage) = context.memory.usage() else {
            return;
        };
        if !fragmentation::is_high(usage) {
            self.skipped.clear();
        }
        let Some(pass) = &mut self.pass else {
            if self.fragmentation.on_sample(usage, context.now_ns) {
                self.begin(groups, usage);
            }
            return;
        };
        context.log.disk().share_free_pages();
        pass.dropped
            .take_if(|id| groups.get(id).is_none_or(|it| !it.is_starting()));
        if pass.dropped.is_some() {
            return;
        }
        if (pass.attempt.is_some() || !pass.waiting.is_empty()) && !fragmentation::is_low(usage) {
            // Reading takes a little, and only a state that shares no pages is sure to free that much.
            let has_memory = !context.memory.is_tight() || pass.state_count == 1;
            let may_begin = may_begin && has_memory && context.versions.rules() >= Rules::KEEPING;
            pass.advance(groups, context, builds, may_begin);
        } else {
            self.fragmentation
                .on_pass(usage, pass.skipped.is_empty(), context.now_ns);
            self.skipped = std::mem::take(&mut pass.skipped);
            self.pass = None;
        }
    }

    fn begin(&mut self, groups: &Groups, usage: MemoryUse) {
        let is_candidate = |it: &Group| {
            it.id() != GroupId::SYSTEM && !is_tiny(it.memory_bytes(), usage.limit_bytes)
        };
        let all = groups.values().filter(|it| is_candidate(it));
        let waiting = match self.skipped.is_empty() || self.fragmentation.has_grown(usage) {
            true => all
                .map(|it| (it.id(), it.machine.host.applied_index()))
                .collect(),
            false => self.skipped.clone(),
        };
        self.pass = Some(RepackPass {
            waiting,
            state_count: groups.values().filter(|it| is_candidate(it)).count(),
            ..RepackPass::default()
        });
    }

    /// A member asks this leader, or the leader answers.
    pub(crate) fn on_message<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        (envelope, message): (Envelope, Repack),
    ) {
        let Some(group) = groups.get_mut(&envelope.group) else {
            return;
        };
        if let Repack::Asks(asked_ns) = message {
            let answer = match (
                consent::decide(group, context, envelope.from),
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
        let attempt = self.pass.as_mut().and_then(|it| it.attempt.as_mut());
        if let Some(attempt) = attempt.filter(|it| it.group() == envelope.group) {
            attempt.on_message(message, context.now_ns);
        }
    }

    /// What an operator can do about holes that stay.
    pub(crate) fn advice(&self, usage: Option<MemoryUse>) -> Option<Notice> {
        let usage = usage.filter(|it| it.mark() > MemoryMark::Free)?;
        Some(Notice {
            code: Code::LittleMemory,
            group: Some(*self.skipped.keys().next()?),
            text: format!(
                "{} MiB of the node's memory are holes, and this state cannot be repacked: that needs a quorum of \
                 other members that serve, and some room on disk and in memory. A restart frees them, too; ask \
                 `margay node stop-check` first",
                usage.hole_bytes >> 20
            ),
        })
    }
}

impl RepackPass {
    fn advance<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        builds: &mut MachineBuilds,
        may_begin: bool,
    ) {
        let now_ns = context.now_ns;
        let next = || {
            self.waiting
                .pop_first()
                .map(|(id, index)| RepackAttempt::new(id, index, now_ns))
        };
        let Some(mut attempt) = self.attempt.take().or_else(next) else {
            return;
        };
        let id = attempt.group();
        let Some(group) = groups.get_mut(&id) else {
            return;
        };
        match if may_begin {
            attempt.step(group, context)
        } else {
            RepackAction::Skip
        } {
            RepackAction::Wait => self.attempt = Some(attempt),
            RepackAction::Skip => self.skipped.extend([(id, attempt.checkpoint_min())]),
            RepackAction::Drop => {
                builds.add(id, group.memory_bytes());
                group.drop_for_build(context);
                self.dropped = Some(id);
                context.notices.push(Notice::of_repacking(id));
            }
        }
    }
}
