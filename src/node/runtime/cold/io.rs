//! Cold work: ordinary futures that do their I/O through the ring of the core.
//!
//! ```text
//!     future ── Io::run(operation) ──> requests ──> ring ──> kernel
//!       ^                                                      │
//!       └── polled <── loop wakes one at a time <── ready <── Io::complete
//! ```
//!
//! A completion only queues the waker; the loop wakes tasks between two turns, so that the foreground always
//! goes first. Answers of the helper thread arrive the same way.
//!
//! Invariants:
//! * The operation, with its memory, belongs to the ring until it completes; a future that is dropped leaves an
//!   orphan behind, whose operation is cancelled and whose completion frees the place.
//! * After `stop` nothing starts: what is asked for answers with ECANCELED at once.

use super::blocking_threads::{Job, JobAnswer};
use crate::runtime::kernel::operation::Operation;
use crate::runtime::kernel::ring::{Completion, OperationOutput};
use crate::runtime::slots::{Key, Slots};
use margay_engine::storage::ColdTask;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// The result of an operation of a cold task.
#[derive(Debug)]
pub(crate) struct OperationResult {
    /// Bytes moved, or the error.
    pub(crate) result: io::Result<u32>,
    /// What it made.
    pub(crate) output: OperationOutput,
    /// The operation, with its memory.
    pub(crate) operation: Operation,
}

/// What a future waits for.
enum WaitState {
    /// For the kernel.
    Kernel(Option<Waker>),
    /// For the helper thread.
    Job(Option<Waker>),
    /// The kernel is done.
    Finished(OperationResult),
    /// The helper is done.
    Answered(JobAnswer),
    /// The core stops, and the helper's answer is not waited for.
    Stopped,
    /// The future is gone; the kernel or the helper is not done.
    Orphan,
}

impl WaitState {
    fn is_under_way(&self) -> bool {
        match self {
            Self::Kernel(_) | Self::Job(_) | Self::Orphan => true,
            Self::Finished(_) | Self::Answered(_) | Self::Stopped => false,
        }
    }
}

/// What the loop takes out of [`ColdIo`] for the ring.
pub(crate) enum Request {
    /// Start this for that place.
    Start(Key, Operation),
    /// The future of that place is gone.
    Cancel(Key),
}

/// All cold work of a core.
pub(crate) struct ColdIo {
    waiting: RefCell<Slots<WaitState>>,
    requests: RefCell<VecDeque<Request>>,
    jobs: RefCell<VecDeque<(Key, Job)>>,
    ready: RefCell<VecDeque<Waker>>,
    spawned: RefCell<VecDeque<ColdTask>>,
    polls: Cell<u64>,
    live: Cell<usize>,
    stopping: Cell<bool>,
    woken: Arc<AtomicBool>,
}

impl ColdIo {
    /// No cold work yet.
    pub(crate) fn new() -> Rc<Self> {
        Rc::new(Self {
            waiting: RefCell::new(Slots::new()),
            requests: RefCell::default(),
            jobs: RefCell::default(),
            ready: RefCell::default(),
            spawned: RefCell::default(),
            polls: Cell::new(0),
            live: Cell::new(0),
            stopping: Cell::new(false),
            woken: Arc::default(),
        })
    }

    /// Runs one operation in the ring.
    pub(crate) fn run(self: &Rc<Self>, operation: Operation) -> OperationFuture {
        if self.stopping.get() {
            return OperationFuture::Refused(Some(operation));
        }
        let key = self.waiting.borrow_mut().insert(WaitState::Kernel(None));
        self.requests
            .borrow_mut()
            .push_back(Request::Start(key, operation));
        OperationFuture::Started(SlotGuard {
            io: Rc::clone(self),
            key,
        })
    }

    /// Has the helper thread do something that may block.
    pub(crate) async fn run_job(self: &Rc<Self>, job: Job) -> io::Result<JobAnswer> {
        if self.stopping.get() {
            return Err(cancelled());
        }
        let key = self.waiting.borrow_mut().insert(WaitState::Job(None));
        self.jobs.borrow_mut().push_back((key, job));
        let slot = SlotGuard {
            io: Rc::clone(self),
            key,
        };
        match std::future::poll_fn(|context| slot.poll(context)).await {
            WaitState::Answered(answer) => Ok(answer),
            WaitState::Stopped => Err(cancelled()),
            WaitState::Kernel(_)
            | WaitState::Job(_)
            | WaitState::Finished(_)
            | WaitState::Orphan => {
                unreachable!("the helper answers what the helper was asked")
            }
        }
    }

    /// Starts a task; the loop runs it between two turns.
    pub(crate) fn spawn(self: &Rc<Self>, task: ColdTask) {
        self.live.set(self.live.get() + 1);
        self.spawned.borrow_mut().push_back(Box::pin(CountedTask {
            io: Rc::clone(self),
            task,
        }));
    }

    /// Drops the tasks that never ran. They refer to this and it refers to them, so without this call they would
    /// outlive a loop that could not start, and nothing that they own would ever be released.
    pub(crate) fn abandon_spawned(&self) {
        drop(self.spawned.take());
    }

    /// A task for the executor, if one was spawned.
    pub(crate) fn take_spawned(&self) -> Option<ColdTask> {
        self.spawned.borrow_mut().pop_front()
    }

    /// Something for the ring, if anything was asked for.
    pub(crate) fn take_request(&self) -> Option<Request> {
        self.requests.borrow_mut().pop_front()
    }

    /// Something for the helper thread, if anything was asked for.
    pub(crate) fn take_job(&self) -> Option<(Key, Job)> {
        self.jobs.borrow_mut().pop_front()
    }

    /// The kernel completed the operation of `key`.
    pub(crate) fn complete(&self, key: Key, completion: Completion) {
        let operation = completion.operation.expect("cold operations complete once");
        self.settle(
            key,
            WaitState::Finished(OperationResult {
                result: completion.result,
                output: completion.output,
                operation,
            }),
        );
    }

    /// The helper thread did the job of `key`.
    pub(crate) fn answer(&self, key: Key, answer: JobAnswer) {
        // If the core has stopped, nothing waits for it any more.
        if self
            .waiting
            .borrow()
            .find(key)
            .is_some_and(WaitState::is_under_way)
        {
            self.settle(key, WaitState::Answered(answer));
        }
    }

    /// Wakes one task that can go on.
    pub(crate) fn wake_one(&self) -> bool {
        let waker = self.ready.borrow_mut().pop_front();
        let woke = waker.is_some();
        if let Some(waker) = waker {
            waker.wake();
        }
        woke
    }

    /// Can a task go on?
    pub(crate) fn has_ready(&self) -> bool {
        !self.ready.borrow().is_empty()
            || !self.spawned.borrow().is_empty()
            || self.woken.load(Ordering::Relaxed)
    }

    /// Was a task woken since the last call? It is in the executor's queue now.
    pub(crate) fn take_woken(&self) -> bool {
        self.woken.swap(false, Ordering::Relaxed)
    }

    /// Polls of tasks so far. If a yield does not change it, no task ran.
    pub(crate) fn polls(&self) -> u64 {
        self.polls.get()
    }

    /// Tasks that have not ended.
    pub(crate) fn live_count(&self) -> usize {
        self.live.get()
    }

    /// From now on nothing starts, and what has not reached the ring is answered.
    pub(crate) fn stop(&self) {
        self.stopping.set(true);
        let unsent: Vec<Request> = self.requests.borrow_mut().drain(..).collect();
        for request in unsent {
            match request {
                Request::Start(key, operation) => self.settle(
                    key,
                    WaitState::Finished(OperationResult {
                        result: Err(cancelled()),
                        output: OperationOutput::Nothing,
                        operation,
                    }),
                ),
                // The ring cancels all that waits when the core stops.
                Request::Cancel(_) => {}
            }
        }
        for key in self.pending_job_keys() {
            self.settle(key, WaitState::Stopped);
        }
    }

    fn pending_job_keys(&self) -> Vec<Key> {
        let waiting = self.waiting.borrow();
        let pending = waiting
            .iter()
            .filter(|(_, state)| matches!(state, WaitState::Job(_)));
        pending.map(|(key, _)| key).collect()
    }

    fn settle(&self, key: Key, outcome: WaitState) {
        let mut waiting = self.waiting.borrow_mut();
        let slot = waiting
            .find_mut(key)
            .expect("a place is kept until its completion");
        let waker = match std::mem::replace(slot, outcome) {
            WaitState::Kernel(waker) | WaitState::Job(waker) => waker,
            WaitState::Orphan => {
                let outcome = waiting.remove(key);
                drop(waiting);
                // An opened file is closed here, and blocks go back to their pools.
                drop(outcome);
                return;
            }
            WaitState::Finished(_) | WaitState::Answered(_) | WaitState::Stopped => {
                unreachable!("place {key} completed twice")
            }
        };
        drop(waiting);
        self.ready.borrow_mut().extend(waker);
    }
}

/// The error of what is not done because the core stops.
pub(crate) fn cancelled() -> io::Error {
    io::Error::from_raw_os_error(libc::ECANCELED)
}

/// A future's place in the table.
pub(crate) struct SlotGuard {
    io: Rc<ColdIo>,
    key: Key,
}

impl SlotGuard {
    fn poll(&self, context: &mut Context<'_>) -> Poll<WaitState> {
        let mut waiting = self.io.waiting.borrow_mut();
        let state = waiting
            .find_mut(self.key)
            .expect("a future that ended is not polled");
        match state {
            WaitState::Kernel(waker) | WaitState::Job(waker) => {
                *waker = Some(context.waker().clone());
                Poll::Pending
            }
            WaitState::Finished(_) | WaitState::Answered(_) | WaitState::Stopped => {
                Poll::Ready(waiting.remove(self.key).expect("found above"))
            }
            WaitState::Orphan => unreachable!("an orphan's future is gone"),
        }
    }
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        let mut waiting = self.io.waiting.borrow_mut();
        let outcome = match waiting.find_mut(self.key) {
            None => None,
            Some(state @ WaitState::Kernel(_)) => {
                *state = WaitState::Orphan;
                self.io
                    .requests
                    .borrow_mut()
                    .push_back(Request::Cancel(self.key));
                None
            }
            Some(state @ WaitState::Job(_)) => {
                *state = WaitState::Orphan;
                None
            }
            Some(
                WaitState::Finished(_)
                | WaitState::Answered(_)
                | WaitState::Stopped
                | WaitState::Orphan,
            ) => waiting.remove(self.key),
        };
        drop(waiting);
        drop(outcome);
    }
}

/// The future of one operation.
pub(crate) enum OperationFuture {
    /// It is under way.
    Started(SlotGuard),
    /// The core stops.
    Refused(Option<Operation>),
}

impl Future for OperationFuture {
    type Output = OperationResult;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<OperationResult> {
        match self.get_mut() {
            Self::Started(slot) => match slot.poll(context) {
                Poll::Pending => Poll::Pending,
                Poll::Ready(WaitState::Finished(finished)) => Poll::Ready(finished),
                Poll::Ready(
                    WaitState::Kernel(_)
                    | WaitState::Job(_)
                    | WaitState::Answered(_)
                    | WaitState::Stopped
                    | WaitState::Orphan,
                ) => unreachable!("the ring answers what the ring was asked"),
            },
            Self::Refused(operation) => Poll::Ready(OperationResult {
                result: Err(cancelled()),
                output: OperationOutput::Nothing,
                operation: operation.take().expect("a future that ended is not polled"),
            }),
        }
    }
}

/// Counts the polls and the end of a task, and notices when it is woken.
struct CountedTask {
    io: Rc<ColdIo>,
    task: ColdTask,
}

impl Future for CountedTask {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.io.polls.set(self.io.polls.get() + 1);
        let waker = Waker::from(Arc::new(NotifyingWaker {
            waker: context.waker().clone(),
            woken: Arc::clone(&self.io.woken),
        }));
        self.task.as_mut().poll(&mut Context::from_waker(&waker))
    }
}

/// Wakes a task and tells the loop that it did: a shard may wake tasks itself, and the executor cannot be asked
/// whether something is ready.
struct NotifyingWaker {
    waker: Waker,
    woken: Arc<AtomicBool>,
}

impl Wake for NotifyingWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.woken.store(true, Ordering::Relaxed);
        self.waker.wake_by_ref();
    }
}

impl Drop for CountedTask {
    fn drop(&mut self) {
        self.io.live.set(self.io.live.get() - 1);
    }
}

#[cfg(test)]
#[path = "io_tests.rs"]
mod tests;
