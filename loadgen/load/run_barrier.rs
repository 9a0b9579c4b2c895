//! What the threads of one run share: when they begin, how many have measured, and the first failure.

use crate::failure::Failure;
use crate::stop::StopFlag;
use margay_client::clock::now_ns;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, Ordering};
use std::thread::{self, Thread};

/// The load begins this long after the last thread is ready, so that all have heard of it by then.
const START_DELAY_NS: u64 = 5_000_000;

/// Written a few times in a run, so reading it in every turn costs next to nothing.
#[derive(Debug)]
pub(crate) struct RunBarrier {
    unready_count: AtomicU16,
    measuring_count: AtomicU16,
    begin_ns: OnceLock<u64>,
    failure: OnceLock<Failure>,
    stop: StopFlag,
    /// The thread that made the gate. Every change wakes it.
    coordinator: Thread,
}

impl RunBarrier {
    pub(crate) fn new(threads: u16, stop: &StopFlag) -> Self {
        Self {
            unready_count: AtomicU16::new(threads),
            measuring_count: AtomicU16::new(threads),
            begin_ns: OnceLock::new(),
            failure: OnceLock::new(),
            stop: stop.clone(),
            coordinator: thread::current(),
        }
    }

    /// Notes that a thread has opened its sessions.
    pub(crate) fn on_ready(&self) {
        if self.unready_count.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.begin_ns.get_or_init(|| now_ns() + START_DELAY_NS);
            self.coordinator.unpark();
        }
    }

    /// When the warm-up begins; `None` until all threads are ready.
    pub(crate) fn begin_ns(&self) -> Option<u64> {
        self.begin_ns.get().copied()
    }

    /// Notes that a thread has its last answer.
    pub(crate) fn on_measured(&self) {
        self.measuring_count.fetch_sub(1, Ordering::AcqRel);
        self.coordinator.unpark();
    }

    pub(crate) fn is_measured(&self) -> bool {
        self.measuring_count.load(Ordering::Acquire) == 0
    }

    /// Ends the run for all threads. Returns the first failure, because later ones are mostly its consequences.
    pub(crate) fn fail(&self, failure: Failure) -> Failure {
        let first = self.failure.get_or_init(|| failure);
        self.coordinator.unpark();
        first.clone()
    }

    /// Fails if a thread has failed, or the run was asked to stop.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.failure
            .get()
            .cloned()
            .map_or_else(|| self.stop.check(), Err)
    }
}
