//! Connects *cold tasks* to the event loop of their core (the thread of a shard).
//!
//! A cold task is an ordinary future that does background work, such as reading a file. It submits its I/O to the same
//! *ring* (the core's I/O driver) as the shard, but must not delay the shard's commands. An *operation* of the ring
//! goes through these steps:
//!
//! 1. The task calls `ColdIo::run`, which queues the operation.
//! 2. The event loop takes the operation from the queue, and starts it in the ring.
//! 3. When the operation completes, the loop calls `ColdIo::complete`. This stores the result and queues the task's
//!    waker, but does not wake the task.
//! 4. The loop first finishes its *turn*, in which the shard handles its events. Then it wakes the tasks one at a time.
//!
//! A *job* is a blocking call. It goes through the same steps, but runs on a helper thread and not in the ring.
//!
//! Invariants:
//! * The ring owns an operation and its memory until the operation completes. If the future is dropped earlier, the
//!   operation is cancelled, and its slot in `ColdIo::slots` stays allocated until the completion arrives.
//! * After `stop`, each new operation or job fails immediately with `ECANCELED`.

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
    /// The outcome of the operation. For a read or a write, the number is the count of bytes transferred.
    pub(crate) result: io::Result<u32>,
    /// The descriptor or file size that the operation produced, if any.
    pub(crate) output: OperationOutput,
    /// The completed operation. The caller gets its buffer back from it.
    pub(crate) operation: Operation,
}

/// The state of an operation or job that a future has started.
enum WaitState {
    /// The ring has not completed the operation yet.
    InRing(Option<Waker>),
    /// A helper thread has not answered the job yet.
    Job(Option<Waker>),
    /// The operation has completed, and the future has not taken the result yet.
    Finished(OperationResult),
    /// The job was answered, and the future has not taken the answer yet.
    Answered(JobAnswer),
    /// The job was cancelled by `stop`. Its answer will be discarded.
    Stopped,
    /// The future was dropped before its operation or job completed.
    Abandoned,
}

impl WaitState {
    fn is_in_flight(&self) -> bool {
        match self {
            Self::InRing(_) | Self::Job(_) | Self::Abandoned => true,
            Self::Finished(_) | Self::Answered(_) | Self::Stopped => false,
        }
    }
}

/// A request that the event loop takes from [`ColdIo`] and passes to the ring.
pub(crate) enum Request {
    /// Starts the operation of the slot with this key.
    Start(Key, Operation),
    /// Cancels the operation of the slot with this key, because its future was dropped.
    Cancel(Key),
}

/// The state that the cold tasks of a core share with its event loop.
pub(crate) struct ColdIo {
    /// One slot for each operation or job, from its start until its result is taken or discarded.
    slots: RefCell<Slots<WaitState>>,
    requests: RefCell<VecDeque<Request>>,
    jobs: RefCell<VecDeque<(Key, Job)>>,
    /// The wakers of the tasks whose results have arrived, oldest first.
    ready_wakers: RefCell<VecDeque<Waker>>,
    /// New tasks that have not been passed to the executor yet.
    spawned: RefCell<VecDeque<ColdTask>>,
    poll_count: Cell<u64>,
    /// The number of spawned tasks that have not ended.
    live_tasks: Cell<usize>,
    stopping: Cell<bool>,
    /// Whether a task was woken since the last call of `take_woken`.
    woken: Arc<AtomicBool>,
}

impl ColdIo {
    pub(crate) fn new() -> Rc<Self> {
        Rc::new(Self {
            slots: RefCell::new(Slots::new()),
            requests: RefCell::default(),
            jobs: RefCell::default(),
            ready_wakers: RefCell::default(),
            spawned: RefCell::default(),
            poll_count: Cell::new(0),
            live_tasks: Cell::new(0),
            stopping: Cell::new(false),
            woken: Arc::default(),
        })
    }

    /// Queues an operation for the ring, and returns the future of its result.
    pub(crate) fn run(self: &Rc<Self>, operation: Operation) -> OperationFuture {
        if self.stopping.get() {
            return OperationFuture::Refused(Some(operation));
        }
        let key = self.slots.borrow_mut().insert(WaitState::InRing(None));
        self.requests
            .borrow_mut()
            .push_back(Request::Start(key, operation));
        OperationFuture::Started(SlotGuard {
            io: Rc::clone(self),
            key,
        })
    }

    /// Runs a blocking call on a helper thread, and waits for the answer. Fails with `ECANCELED` if the core is
    /// stopping.
    pub(crate) async fn run_job(self: &Rc<Self>, job: Job) -> io::Result<JobAnswer> {
        if self.stopping.get() {
            return Err(cancelled_error());
        }
        let key = self.slots.borrow_mut().insert(WaitState::Job(None));
        self.jobs.borrow_mut().push_back((key, job));
        let slot = SlotGuard {
            io: Rc::clone(self),
            key,
        };
        match std::future::poll_fn(|context| slot.poll(context)).await {
            WaitState::Answered(answer) => Ok(answer),
            WaitState::Stopped => Err(cancelled_error()),
            WaitState::InRing(_)
            | WaitState::Job(_)
            | WaitState::Finished(_)
            | WaitState::Abandoned => {
                unreachable!("the helper answers what the helper was asked")
            }
        }
    }

    /// Queues a new task. The event loop starts it between two turns.
    pub(crate) fn spawn(self: &Rc<Self>, task: ColdTask) {
        self.live_tasks.set(self.live_tasks.get() + 1);
        self.spawned.borrow_mut().push_back(Box::pin(CountedTask {
            io: Rc::clone(self),
            task,
        }));
    }

    /// Drops the tasks that were spawned but never started, for example because the event loop failed to start. The
    /// queued tasks and this `ColdIo` form an `Rc` cycle, and would leak without this call.
    pub(crate) fn abandon_spawned(&self) {
        drop(self.spawned.take());
    }

    /// Takes the next spawned task that has not been passed to the executor yet.
    pub(crate) fn take_spawned(&self) -> Option<ColdTask> {
        self.spawned.borrow_mut().pop_front()
    }

    /// Takes the next queued request for the ring.
    pub(crate) fn take_request(&self) -> Option<Request> {
        self.requests.borrow_mut().pop_front()
    }

    /// Takes the next queued job for the helper threads.
    pub(crate) fn take_job(&self) -> Option<(Key, Job)> {
        self.jobs.borrow_mut().pop_front()
    }

    /// Stores the result of the operation with this key, and queues the waker of its task.
    pub(crate) fn complete(&self, key: Key, completion: Completion) {
        let operation = completion.operation.expect("cold operations complete once");
        self.complete_slot(
            key,
            WaitState::Finished(OperationResult {
                result: completion.result,
                output: completion.output,
                operation,
            }),
        );
    }

    /// Stores the answer to the job with this key, and queues the waker of its task.
    pub(crate) fn answer(&self, key: Key, answer: JobAnswer) {
        // If `stop` has already cancelled the job, its answer is discarded.
        if self
            .slots
            .borrow()
            .find(key)
            .is_some_and(WaitState::is_in_flight)
        {
            self.complete_slot(key, WaitState::Answered(answer));
        }
    }

    /// Wakes the task whose result has been ready longest. Returns `false` if no waker is queued.
    pub(crate) fn wake_one(&self) -> bool {
        let waker = self.ready_wakers.borrow_mut().pop_front();
        let woke = waker.is_some();
        if let Some(waker) = waker {
            waker.wake();
        }
        woke
    }

    /// Returns whether a task is ready to run: it has a result, was just spawned, or was woken.
    pub(crate) fn has_ready_task(&self) -> bool {
        !self.ready_wakers.borrow().is_empty()
            || !self.spawned.borrow().is_empty()
            || self.woken.load(Ordering::Relaxed)
    }

    /// Returns whether a task was woken since the last call. A woken task is in the executor's run queue.
    pub(crate) fn take_woken(&self) -> bool {
        self.woken.swap(false, Ordering::Relaxed)
    }

    /// Returns how many times the tasks have been polled in total. The event loop compares two readings to find out
    /// whether any task ran in between.
    pub(crate) fn poll_count(&self) -> u64 {
        self.poll_count.get()
    }

    /// Returns the number of spawned tasks that have not ended.
    pub(crate) fn live_count(&self) -> usize {
        self.live_tasks.get()
    }

    /// Refuses all further operations and jobs. Pending jobs, and operations that have not reached the ring yet, fail
    /// with `ECANCELED`.
    pub(crate) fn stop(&self) {
        self.stopping.set(true);
        let unsent: Vec<Request> = self.requests.borrow_mut().drain(..).collect();
        for request in unsent {
            match request {
                Request::Start(key, operation) => self.complete_slot(
                    key,
                    WaitState::Finished(OperationResult {
                        result: Err(cancelled_error()),
                        output: OperationOutput::Nothing,
                        operation,
                    }),
                ),
                // This request is not needed. A stopping core cancels all operations that could wait forever anyway.
                Request::Cancel(_) => {}
            }
        }
        for key in self.pending_job_keys() {
            self.complete_slot(key, WaitState::Stopped);
        }
    }

    fn pending_job_keys(&self) -> Vec<Key> {
        let slots = self.slots.borrow();
        let pending = slots
            .iter()
            .filter(|(_, state)| matches!(state, WaitState::Job(_)));
        pending.map(|(key, _)| key).collect()
    }

    /// Stores the outcome in the slot of `key` and queues the task's waker. Frees the slot if the future was dropped.
    fn complete_slot(&self, key: Key, outcome: WaitState) {
        let mut slots = self.slots.borrow_mut();
        let slot = slots
            .find_mut(key)
            .expect("a place is kept until its completion");
        let waker = match std::mem::replace(slot, outcome) {
            WaitState::InRing(waker) | WaitState::Job(waker) => waker,
            WaitState::Abandoned => {
                let outcome = slots.remove(key);
                drop(slots);
                // Dropping the outcome closes a file that the operation opened, and returns its buffers to their pools.
                drop(outcome);
                return;
            }
            WaitState::Finished(_) | WaitState::Answered(_) | WaitState::Stopped => {
                unreachable!("place {key} completed twice")
            }
        };
        drop(slots);
        self.ready_wakers.borrow_mut().extend(waker);
    }
}

/// Returns the error for an operation or job that is abandoned because the core is stopping.
pub(crate) fn cancelled_error() -> io::Error {
    io::Error::from_raw_os_error(libc::ECANCELED)
}

/// A future's handle to its slot in `ColdIo::slots`. Dropping it cancels an operation that is still in flight.
pub(crate) struct SlotGuard {
    io: Rc<ColdIo>,
    key: Key,
}

impl SlotGuard {
    fn poll(&self, context: &mut Context<'_>) -> Poll<WaitState> {
        let mut slots = self.io.slots.borrow_mut();
        let state = slots
            .find_mut(self.key)
            .expect("a future that ended is not polled");
        match state {
            WaitState::InRing(waker) | WaitState::Job(waker) => {
                *waker = Some(context.waker().clone());
                Poll::Pending
            }
            WaitState::Finished(_) | WaitState::Answered(_) | WaitState::Stopped => {
                Poll::Ready(slots.remove(self.key).expect("found above"))
            }
            WaitState::Abandoned => unreachable!("an orphan's future is gone"),
        }
    }
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        let mut slots = self.io.slots.borrow_mut();
        let outcome = match slots.find_mut(self.key) {
            None => None,
            Some(state @ WaitState::InRing(_)) => {
                *state = WaitState::Abandoned;
                self.io
                    .requests
                    .borrow_mut()
                    .push_back(Request::Cancel(self.key));
                None
            }
            Some(state @ WaitState::Job(_)) => {
                *state = WaitState::Abandoned;
                None
            }
            Some(
                WaitState::Finished(_)
                | WaitState::Answered(_)
                | WaitState::Stopped
                | WaitState::Abandoned,
            ) => slots.remove(self.key),
        };
        drop(slots);
        drop(outcome);
    }
}

/// The future of one operation.
pub(crate) enum OperationFuture {
    /// The operation was queued for the ring.
    Started(SlotGuard),
    /// The operation was refused because the core is stopping.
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
                    WaitState::InRing(_)
                    | WaitState::Job(_)
                    | WaitState::Answered(_)
                    | WaitState::Stopped
                    | WaitState::Abandoned,
                ) => unreachable!("the ring answers what the ring was asked"),
            },
            Self::Refused(operation) => Poll::Ready(OperationResult {
                result: Err(cancelled_error()),
                output: OperationOutput::Nothing,
                operation: operation.take().expect("a future that ended is not polled"),
            }),
        }
    }
}

/// Wraps a task in order to count its polls, and to record when it is woken and when it ends.
struct CountedTask {
    io: Rc<ColdIo>,
    task: ColdTask,
}

impl Future for CountedTask {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.io.poll_count.set(self.io.poll_count.get() + 1);
        let waker = Waker::from(Arc::new(NotifyingWaker {
            waker: context.waker().clone(),
            woken: Arc::clone(&self.io.woken),
        }));
        self.task.as_mut().poll(&mut Context::from_waker(&waker))
    }
}

/// A waker that also sets `ColdIo::woken`. The shard may wake a task directly, without any I/O result. The executor
/// does not reveal whether a task is ready, so the event loop needs this flag to notice the wake-up.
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
        self.io.live_tasks.set(self.io.live_tasks.get() - 1);
    }
}

#[cfg(test)]
#[path = "io_tests.rs"]
mod tests;
