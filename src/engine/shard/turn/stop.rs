//! How a shard gets ready for the end of its process.
//!
//! ```text
//!   Running ── asked to stop ──> Looking for its files ──> Rewriting, if some are lost ──> HandingOver ──> ready
//! ```
//!
//! What a lost segment held may be in no other place than the memory of the nodes, so that comes first.

use crate::codes::Code;
use crate::limits::{STOP_REWRITE_IDLE_TICKS, STOP_REWRITE_TICKS_MAX, STOP_TICKS, STOP_TICKS_MAX};
use crate::shard::parts::{Environment, Notice};
use crate::shard::repair::Repairs;
use crate::shard::replica::{Groups, ShardContext};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopPhase {
    Running,
    CheckingFiles {
        until_tick: u64,
    },
    Rewriting {
        until_tick: u64,
        /// What the log had written when it last grew, and that tick.
        written: (u64, u64),
    },
    HandingOver {
        until_tick: u64,
        has_given_up: bool,
    },
}

/// Why a shard that stops lacks segments of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RewriteStatus {
    /// The stop waits until they are written again.
    Awaited,
    /// The stop has waited in vain.
    GivenUp,
}

impl StopPhase {
    pub(crate) const fn rewrite(self) -> Option<RewriteStatus> {
        match self {
            Self::Rewriting { .. } => Some(RewriteStatus::Awaited),
            Self::HandingOver {
                has_given_up: true, ..
            } => Some(RewriteStatus::GivenUp),
            Self::Running | Self::CheckingFiles { .. } | Self::HandingOver { .. } => None,
        }
    }

    pub(crate) fn begin(&mut self, tick: u64) {
        if *self == Self::Running {
            let until_tick = tick + STOP_TICKS;
            *self = Self::CheckingFiles { until_tick };
        }
    }

    /// Periodic: goes on with a stop that has begun.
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
            let (until_tick, written) = (tick + STOP_REWRITE_TICKS_MAX, (0, tick));
            *self = Self::Rewriting {
                until_tick,
                written,
            };
        }
        if let Self::Rewriting {
            until_tick,
            written,
        } = self
        {
            if context.log.written_bytes() != written.0 {
                *written = (context.log.written_bytes(), tick);
            }
            let is_rewriting = repairs.is_rewriting(context);
            if is_rewriting && tick < (*until_tick).min(written.1 + STOP_REWRITE_IDLE_TICKS) {
                return;
            }
            if is_rewriting {
                context.notices.push(unfinished_rewrite_notice());
            }
            let until_tick = tick + STOP_TICKS_MAX.min(STOP_TICKS + context.timing.extra_ticks());
            *self = Self::HandingOver {
                until_tick,
                has_given_up: is_rewriting,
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
