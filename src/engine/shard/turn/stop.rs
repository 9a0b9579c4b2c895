//! Prepares a shard for the shutdown of its node. A shard is one thread, with one log for all its Raft groups.
//!
//! A *segment* (a file of the log) may have been deleted or damaged while the node ran. If its data survives only in
//! memory, stopping the node could lose that data. So a shutdown has three phases, each with a timeout:
//!
//! 1. `CheckingFiles` waits for a check that the file of each segment exists. Meanwhile it already begins to transfer
//!    the shard's leaderships to other nodes.
//! 2. `Rewriting` waits until the data of deleted or damaged segments is written to the log again. This phase ends at
//!    once if there are no such segments.
//! 3. `HandingOver` transfers the remaining leaderships.

use crate::codes::Code;
use crate::limits::{STOP_REWRITE_IDLE_TICKS, STOP_REWRITE_TICKS_MAX, STOP_TICKS, STOP_TICKS_MAX};
use crate::shard::parts::{Environment, Notice};
use crate::shard::repair::Repairs;
use crate::shard::replica::{Groups, ShardContext};

/// How far the shutdown of a shard has come. In each phase, `until_tick` is the tick at which the phase times out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopPhase {
    Running,
    CheckingFiles {
        until_tick: u64,
    },
    Rewriting {
        until_tick: u64,
        /// The log's total of written bytes, and the tick at which that total last changed. Used to detect a stalled
        /// rewrite.
        last_progress: (u64, u64),
    },
    HandingOver {
        until_tick: u64,
        /// Whether the wait for the rewrite timed out.
        rewrite_timed_out: bool,
    },
}

/// The state of the rewrite of damaged or deleted log segments during a shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RewriteStatus {
    /// The shutdown is waiting for the segments to be rewritten.
    Awaited,
    /// The shutdown has timed out waiting for the rewrite, and continues without it.
    GivenUp,
}

impl StopPhase {
    pub(crate) const fn rewrite_status(self) -> Option<RewriteStatus> {
        match self {
            Self::Rewriting { .. } => Some(RewriteStatus::Awaited),
            Self::HandingOver {
                rewrite_timed_out: true,
                ..
            } => Some(RewriteStatus::GivenUp),
            Self::Running | Self::CheckingFiles { .. } | Self::HandingOver { .. } => None,
        }
    }

    /// Begins the shutdown, unless it has already begun.
    pub(crate) fn begin(&mut self, tick: u64) {
        if *self == Self::Running {
            let until_tick = tick + STOP_TICKS;
            *self = Self::CheckingFiles { until_tick };
        }
    }

    /// Advances a shutdown that has begun. Called periodically.
    ///
    /// In the phases `CheckingFiles` and `HandingOver`, each call also tries to transfer the leadership of each group.
    /// A member whose state machine is applying entries is preferred as the new leader.
    pub(crate) fn advance<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        repairs: &Repairs,
    ) {
        let tick = context.alarms.tick();
        if let Self::CheckingFiles { until_tick } = *self
            && (!repairs.is_checking_files() || tick >= until_tick)
        {
            let (until_tick, last_progress) = (tick + STOP_REWRITE_TICKS_MAX, (0, tick));
            *self = Self::Rewriting {
                until_tick,
                last_progress,
            };
        }
        if let Self::Rewriting {
            until_tick,
            last_progress,
        } = self
        {
            if context.log.written_bytes() != last_progress.0 {
                *last_progress = (context.log.written_bytes(), tick);
            }
            let is_rewriting = repairs.is_rewriting(context);
            if is_rewriting && tick < (*until_tick).min(last_progress.1 + STOP_REWRITE_IDLE_TICKS) {
                return;
            }
            if is_rewriting {
                context.notices.push(unfinished_rewrite_notice());
            }
            let until_tick = tick + STOP_TICKS_MAX.min(STOP_TICKS + context.timing.extra_ticks());
            *self = Self::HandingOver {
                until_tick,
                rewrite_timed_out: is_rewriting,
            };
        }
        if *self != Self::Running {
            for group in groups.values_mut() {
                group.hand_over(context, |member| member.applies);
                group.hand_over(context, |_| true);
            }
        }
    }
}

fn unfinished_rewrite_notice() -> Notice {
    let text = "the node stops before it has written its lost segments again; stop no other node until this one is \
                healthy";
    Notice {
        code: Code::DamageFound,
        group: None,
        text: text.to_owned(),
    }
}
