//! Synchronises the threads of one run. They share the time at which the warm-up begins, the number of worker threads
//! that are still measuring, and the first failure.

use crate::failure::{Exit, Failure};
use crate::stop::StopFlag;
use margay_client::clock::now_ns;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, Ordering};
use std::thread::{self, Thread};

/// The delay between the moment when the last worker is ready and the beginning of the warm-up. It lets the other
/// workers see `begin_ns` before that time arrives.
const BEGIN_DELAY_NS: u64 = 5_000_000;

/// The state that the threads of a run share. It is written only a few times per run, so the workers can cheaply read
/// it in every iteration of their event loops.
#[derive(Debug)]
pub(crate) struct RunBarrier {
    /// The number of workers that have not called `on_ready` yet.
    unready_count: AtomicU16,
    measuring_count: AtomicU16,
    /// The time at which the warm-up must begin, if the user has set one.
    planned_ns: Option<u64>,
    begin_ns: OnceLock<u64>,
    failure: OnceLock<Failure>,
    stop: StopFlag,
    /// The thread that created the barrier. It is unparked when all workers are ready, when a worker has finished
    /// measuring, and when the run fails.
    coordinator: Thread,
}

impl RunBarrier {
    pub(crate) fn new(threads: u16, planned_ns: Option<u64>, stop: &StopFlag) -> Self {
        Self {
            unready_count: AtomicU16::new(threads),
            measuring_count: AtomicU16::new(threads),
            planned_ns,
            begin_ns: OnceLock::new(),
            failure: OnceLock::new(),
            stop: stop.clone(),
            coordinator: thread::current(),
        }
    }

    /// Records that a worker is ready for the warm-up. The last worker's call sets `begin_ns`, or fails the run if the
    /// planned time has passed. A late start would measure a different period than the other generators.
    pub(crate) fn on_ready(&self) {
        if self.unready_count.fetch_sub(1, Ordering::AcqRel) > 1 {
            return;
        }
        let earliest_ns = now_ns() + BEGIN_DELAY_NS;
        let begin_ns = self.planned_ns.unwrap_or(earliest_ns);
        if begin_ns < earliest_ns {
            let late_s = (earliest_ns - begin_ns) as f64 / 1e9;
            self.fail(
                Failure::new(
                    Exit::NotReached,
                    "the generator was not ready at --start-at",
                )
                .with("late by", format!("{late_s:.1} s"))
                .remedy(
                    "give all generators a later time: they open sessions and fill keys before it",
                ),
            );
            return;
        }
        self.begin_ns.get_or_init(|| begin_ns);
        self.coordinator.unpark();
    }

    /// Returns the time at which the warm-up begins, or `None` until all workers are ready.
    pub(crate) fn begin_ns(&self) -> Option<u64> {
        self.begin_ns.get().copied()
    }

    /// Records that a worker has finished measuring, including its wait for the last answers.
    pub(crate) fn on_measured(&self) {
        self.measuring_count.fetch_sub(1, Ordering::AcqRel);
        self.coordinator.unpark();
    }

    /// Returns whether all workers have finished measuring.
    pub(crate) fn have_all_measured(&self) -> bool {
        self.measuring_count.load(Ordering::Acquire) == 0
    }

    /// Fails the run for all threads. Returns the first failure of the run, which may be an earlier one than `failure`.
    /// Later failures are dropped, because they are mostly consequences of the first.
    pub(crate) fn fail(&self, failure: Failure) -> Failure {
        let first = self.failure.get_or_init(|| failure);
        self.coordinator.unpark();
        first.clone()
    }

    /// Fails if a thread has failed, or the run was asked to stop.
    pub(crate) fn require_running(&self) -> Result<(), Failure> {
        self.failure
            .get()
            .cloned()
            .map_or_else(|| self.stop.check(), Err)
    }
}
