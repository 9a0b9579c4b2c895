//! Defragments a node's memory by building its state machines again from their checkpoints, as a restart would. This is
//! called *repacking*.
//!
//! After many deletions, the remaining values are scattered over pages that the allocator cannot release. The unused
//! parts of those pages are called *holes*. When memory use is high and there are many holes, the shard starts a
//! *pass*, in which it repacks its states one after another:
//!
//! ```text
//!   take a checkpoint ─> verify it ─> get the leader's consent ─> drop the machine ─> build it ─> replay the log
//! ```
//!
//! The replica votes and stores entries throughout. The replicas of a group apply the same deletions, so they tend to
//! need repacking at the same time. A leader therefore consents to one member at a time. A leader hands leadership over
//! before it repacks its own state.
//!
//! Several states can share a page, so dropping one state may free no page at all. The new machine is built on another
//! thread. That thread is allowed to allocate from the shard's holes, so that it can reuse the memory of the dropped
//! state.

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
use margay_types::{GroupId, Index};
use margay_wire::peer::{Envelope, KeptBody, Repack};
use std::collections::BTreeMap;

/// Decides when a shard repacks its states, and runs the passes over them.
#[derive(Debug, Default)]
pub(crate) struct Repacker {
    fragmentation: Fragmentation,
    pass: Option<RepackPass>,
    /// The groups that the last pass had to skip, each with the lowest checkpoint index from which it may be built
    /// again.
    skipped: BTreeMap<GroupId, Index>,
}

/// One pass over the states of a shard.
#[derive(Debug, Default)]
struct RepackPass {
    /// The groups that are still to be repacked, each with the lowest checkpoint index from which it may be built
    /// again. That index starts as the group's applied index at the time when the holes were detected.
    waiting: BTreeMap<GroupId, Index>,
    attempt: Option<RepackAttempt>,
    skipped: BTreeMap<GroupId, Index>,
    /// The group whose machine was dropped, for as long as the new machine is being built or is replaying the log.
    dropped: Option<GroupId>,
    /// The number of states on this shard that were eligible for repacking when the pass began.
    state_count: usize,
}

impl Repacker {
    /// Starts, continues or ends a pass. Called periodically.
    ///
    /// `may_repack` says whether a group may be repacked now. If it is false, the pass skips its groups. The caller
    /// passes false while the node is stopping, or has no disk space for extra checkpoints.
    pub(crate) fn maintain<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        builds: &mut MachineBuilds,
        may_repack: bool,
    ) {
        let Some(usage) = context.memory.usage() else {
            return;
        };
        if !fragmentation::is_worth_repacking(usage) {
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
        if (pass.attempt.is_some() || !pass.waiting.is_empty())
            && !fragmentation::has_few_holes(usage)
        {
            // Loading a state takes some extra memory. If memory is tight, repack only if this is the shard's only
            // eligible state. Otherwise other states may share its pages, and dropping it may free too little.
            let has_memory = !context.memory.is_tight() || pass.state_count == 1;
            pass.advance(groups, context, builds, may_repack && has_memory);
        } else {
            self.fragmentation
                .on_pass_ended(usage, pass.skipped.is_empty(), context.now_ns);
            self.skipped = std::mem::take(&mut pass.skipped);
            self.pass = None;
        }
    }

    /// Starts a pass over all states, except tiny states and that of group 0 (the metadata group). If the last pass
    /// skipped groups and the holes have not grown much since, retries only those groups.
    fn begin(&mut self, groups: &Groups, usage: MemoryUse) {
        let is_candidate = |it: &Group| {
            it.id() != GroupId::SYSTEM && !is_tiny(it.memory_bytes(), usage.limit_bytes)
        };
        let eligible = groups.values().filter(|it| is_candidate(it));
        let waiting = match self.skipped.is_empty() || self.fragmentation.has_grown(usage) {
            true => eligible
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

    /// Handles a message about consent. A leader gets a member's request, and a member gets the leader's response.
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
                // Mark the member as rebuilding at once, so that no other member gets consent meanwhile.
                (Consent::Given, Some(leader)) => {
                    leader
                        .state
                        .kept
                        .on_rebuild_report(envelope.from, 0, context.now_ns);
                    Repack::Admitted(asked_ns)
                }
                (Consent::Later, _) => Repack::Later,
                // A refusal is not sent, so the member's attempt times out. Members must handle silence anyway, because
                // a leader of an older release never responds.
                (Consent::Given | Consent::Refused, _) => return,
            };
            group.send_kept(context, envelope.from, &KeptBody::Repack(answer));
        } else if group.replica.leader() != Some(envelope.from) {
            return;
        }
        let attempt = self.pass.as_mut().and_then(|it| it.attempt.as_mut());
        if let Some(attempt) = attempt.filter(|it| it.group() == envelope.group) {
            attempt.on_message(message, context.now_ns);
        }
    }

    /// Returns advice for the operator if memory is short, and the last pass had to skip a state.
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
    /// Advances the current attempt by one step, or starts an attempt for the next waiting group.
    fn advance<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        builds: &mut MachineBuilds,
        may_repack: bool,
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
        match if may_repack {
            attempt.step(group, context)
        } else {
            RepackAction::Skip
        } {
            RepackAction::Wait => self.attempt = Some(attempt),
            RepackAction::Skip => self.skipped.extend([(id, attempt.checkpoint_index_min())]),
            RepackAction::Drop => {
                builds.add(id, group.memory_bytes());
                group.drop_for_rebuild(context);
                self.dropped = Some(id);
                context.notices.push(Notice::of_repacking(id));
            }
        }
    }
}
