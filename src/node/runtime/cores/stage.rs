//! Moves a *core*, the thread that runs one shard, through its stages from startup to shutdown. `CoreLoop` is the
//! thread's event loop, and its field `core` holds the shard.
//!
//! The stages normally follow in this order:
//!
//! 1. `Starting` ends when the shard has been created, which includes recovering its log.
//! 2. `Running` ends when the shard has stopped. After a stop request, it also ends on a timeout, which the shard can
//!    extend.
//! 3. `Lingering` ends when the connections have sent their remaining bytes, or after the time `LINGER`.
//! 4. `Draining` ends when the kernel has completed all operations of the core. The event loop then exits.
//!
//! If the startup fails, or a stop is requested during it, the core goes from `Starting` directly to `Draining`.

use super::core_loop::{CoreLoop, LoopParts, Stage};
use crate::runtime::clock::{BootClock, nanoseconds};
use crate::runtime::core_trait::Core;
use crate::runtime::limits::{LINGER, SHARD_STOP_TIMEOUT};
use crate::runtime::sockets::network::CoreContext;
use margay_engine::codes::Code;
use margay_engine::shard::Clock;

impl<C: Core + 'static> CoreLoop<C> {
    /// Returns whether the core is draining and the kernel has completed all its operations.
    ///
    /// The loop calls this function only when no background task can make progress. If the result is `true`, the loop
    /// exits and the remaining tasks are dropped. This function logs a warning if there are such tasks.
    pub(crate) fn is_drained(&self) -> bool {
        let is_drained =
            matches!(self.stage, Stage::Draining) && self.parts.ring.started_count() == 0;
        let left = self.parts.io.live_count();
        if is_drained && left > 0 {
            tracing::warn!(
                code = %Code::StopTooLong,
                left,
                "dropped tasks that still waited for the disk"
            );
        }
        is_drained
    }

    /// Asks a running shard to stop, and starts the timeout for that. A core that is still starting begins to drain.
    pub(crate) fn request_stop(&mut self, now_ns: u64) {
        self.parts.counters.set_asked_to_stop();
        match (&self.stage, &mut self.core) {
            (Stage::Running, Some(core)) => {
                core.request_stop();
                self.stop_deadline_ns
                    .get_or_insert(now_ns + nanoseconds(SHARD_STOP_TIMEOUT));
            }
            (Stage::Starting, _) => self.begin_draining(),
            (Stage::Running, None) => unreachable!("a shard that runs is there"),
            (Stage::Lingering { .. } | Stage::Draining, _) => {}
        }
    }

    /// Enters the next stage if the current stage has ended.
    pub(crate) fn advance_stage(&mut self, now_ns: u64) {
        match self.stage {
            Stage::Starting => self.take_startup_result(now_ns),
            Stage::Running => {
                let core = self.core.as_mut().expect("a shard that runs is there");
                let is_late = self.stop_deadline_ns.is_some_and(|deadline_ns| {
                    self.parts.counters.raise_stop_delay(core.stop_delay_ns());
                    deadline_ns + self.parts.counters.stop_delay_ns() <= now_ns
                });
                if is_late {
                    tracing::error!(code = %Code::StopTooLong, "the shard was not ready to stop in time");
                }
                if core.is_stopped() || is_late {
                    let mut context = CoreContext { core, now_ns };
                    self.parts.network.close_all_gracefully(&mut context);
                    self.stage = Stage::Lingering {
                        until_ns: now_ns + nanoseconds(LINGER),
                    };
                }
            }
            Stage::Lingering { until_ns } => {
                if now_ns >= until_ns || !self.parts.network.has_unsent_bytes() {
                    self.begin_draining();
                }
            }
            Stage::Draining => {}
        }
    }

    /// Checks whether the task that creates the shard has finished. On success, delivers the events that arrived in the
    /// meantime, and enters `Running`. On failure, begins to drain.
    fn take_startup_result(&mut self, now_ns: u64) {
        let startup = self.parts.startup.borrow_mut().take();
        match startup {
            None => {}
            Some(Ok(mut core)) => {
                core.begin_turn();
                for (token, result) in self.early_writes.drain(..) {
                    core.on_written(token, result);
                }
                for (from, message) in self.early_messages.drain(..) {
                    core.on_sibling_message(from, message);
                }
                for visit in self.early_visits.drain(..) {
                    visit(&mut core);
                }
                for handed in self.early_sockets.drain(..) {
                    let LoopParts { ring, network, .. } = &mut self.parts;
                    let mut context = CoreContext {
                        core: &mut core,
                        now_ns,
                    };
                    network.on_handed_socket(ring, handed, &mut context);
                }
                self.core = Some(core);
                self.stage = Stage::Running;
                self.arm_missing_accepts();
                self.parts.counters.set_recovered();
            }
            Some(Err(error)) => {
                self.failure = Some(error);
                self.begin_draining();
            }
        }
    }

    /// Enters `Draining`: closes all connections, refuses new background I/O, and cancels the operations that could
    /// wait forever. File operations in flight are left to complete.
    fn begin_draining(&mut self) {
        self.stage = Stage::Draining;
        let now_ns = BootClock.now_ns();
        if let Some(core) = &mut self.core {
            self.parts
                .network
                .close_all(&mut CoreContext { core, now_ns });
        }
        self.submit_pending_io();
        self.parts.io.stop();
        self.parts.ring.cancel_sockets_and_timers();
    }
}
