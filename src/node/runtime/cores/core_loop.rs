//! `CoreLoop` is the event loop of a *core*, which is the thread that runs one shard. Its field `core` holds that
//! shard, and is named after the trait `Core` that the shard implements.
//!
//! The loop shares its thread with *cold tasks*: futures that do background work, such as reading files. To keep these
//! tasks from delaying commands, the loop decides when they run. The loop blocks only in the *ring*, the core's I/O
//! driver (io_uring or epoll). Each iteration has three steps:
//!
//! 1. **Turn.** Pass the I/O completions and the messages from other threads to the shard, and call its `end_turn`.
//!    Then start the resulting sends, log writes and other operations in the ring.
//! 2. **Cold slice.** Wake cold tasks one at a time and yield to them, until none is ready or 200 µs have passed. Then
//!    start the operations that they have requested.
//! 3. **Enter the ring**, which submits the started operations to the kernel and collects completions. If work is left,
//!    do not wait. Otherwise busy-poll for the configured time, and then block.
//!
//! Invariants:
//! * The I/O of a turn is submitted to the kernel before cold tasks run.
//! * The loop does not block in an iteration in which a cold task ran. That task may have woken another task, which is
//!   still waiting in the executor's queue.
//! * Unless the ring itself fails, the loop ends only when all operations in the ring have completed and no cold task
//!   can make progress.

use super::busy_meter::BusyMeter;
use super::mailbox_message::{MailboxMessage, ShardVisitor};
use super::shards::Shards;
use crate::runtime::clock::{BootClock, nanoseconds, thread_cpu_ns};
use crate::runtime::cold::blocking_threads::BlockingThreads;
use crate::runtime::cold::disk::RingDisk;
use crate::runtime::cold::io::{ColdIo, Request};
use crate::runtime::core_trait::Core;
use crate::runtime::error::RuntimeError;
use crate::runtime::kernel::operation::{Descriptor, Operation, Purpose};
use crate::runtime::kernel::ring::{Completion, Ring, Wait};
use crate::runtime::limits::{COLD_SLICE_TIME, COMPLETIONS_TIME_MAX, TICK};
use crate::runtime::loop_counters::LoopCounters;
use crate::runtime::mailbox::{Mailbox, MailboxSender};
use crate::runtime::sockets::handed_socket::HandedSocket;
use crate::runtime::sockets::network::{CoreContext, Network};
use margay_engine::shard::{Clock, SiblingMessage};
use margay_engine::storage::{ColdTask, WriteToken};
use margay_types::ShardId;
use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The cell in which the startup task stores the shard, or the error that prevented its creation. It is `None` until
/// the task has finished.
pub(crate) type StartupResult<C> = Rc<RefCell<Option<Result<C, RuntimeError>>>>;

/// The stage of a core between its start and its end. `stage.rs` implements the transitions.
pub(crate) enum Stage {
    /// The shard is being created, which includes recovering its log.
    Starting,
    /// The shard runs and accepts connections.
    Running,
    /// The shard has stopped, or has failed to stop in time. The connections may send their remaining bytes until
    /// `until_ns`.
    Lingering { until_ns: u64 },
    /// The loop waits for the kernel to complete all operations.
    Draining,
}

/// The two functions of the async executor that the loop needs.
pub(crate) struct TaskHooks<'a, Y> {
    /// Spawns a task on the executor.
    pub(crate) spawn: &'a dyn Fn(ColdTask),
    /// Yields to the executor, so that every task that is ready runs once.
    pub(crate) yield_once: Y,
}

/// The resources from which a `CoreLoop` is built.
pub(crate) struct LoopParts<C> {
    pub(crate) ring: Ring,
    /// The queues that the loop shares with the cold tasks.
    pub(crate) io: Rc<ColdIo>,
    pub(crate) disk: RingDisk,
    pub(crate) network: Network,
    /// The number of this core's shard.
    pub(crate) shard: ShardId,
    /// The node's listening socket, which all cores share.
    pub(crate) listener: Descriptor,
    pub(crate) mailbox: Mailbox<MailboxMessage<C>>,
    pub(crate) blocking_threads: BlockingThreads<MailboxMessage<C>>,
    pub(crate) startup: StartupResult<C>,
    pub(crate) counters: Arc<LoopCounters>,
    /// The mailboxes and counters of all shards of the node.
    pub(crate) shards: Shards<C>,
}

/// The event loop of one core.
pub(crate) struct CoreLoop<C> {
    pub(crate) parts: LoopParts<C>,
    /// A sender for this core's own mailbox, to which helper threads send their answers.
    pub(crate) sender: MailboxSender<MailboxMessage<C>>,
    /// The shard. `None` until its creation has succeeded.
    pub(crate) core: Option<C>,
    pub(crate) stage: Stage,
    /// The error that prevented the creation of the shard.
    pub(crate) failure: Option<RuntimeError>,
    /// The results of durable writes that completed while the shard was being created. Like the other `early_*` lists,
    /// this list is delivered when the shard is ready.
    pub(crate) early_writes: Vec<(WriteToken, io::Result<usize>)>,
    /// Closures from other threads that arrived before the shard was ready. They are to be run on the shard.
    pub(crate) early_visits: Vec<ShardVisitor<C>>,
    /// Sockets that other cores handed over before the shard was ready.
    pub(crate) early_sockets: Vec<HandedSocket>,
    /// Messages from other shards that arrived before the shard was ready.
    pub(crate) early_messages: Vec<(ShardId, SiblingMessage)>,
    pub(crate) next_tick_ns: u64,
    /// The time at which a stop request times out. `advance_stage` adds the extra time that the shard asks for
    /// (`Core::stop_delay_ns`). `None` until a running shard is asked to stop.
    pub(crate) stop_deadline_ns: Option<u64>,
    /// The number of accept operations in flight.
    pub(crate) pending_accepts: usize,
    /// Whether a connection was queued on the listening socket when this core last polled it. Always false until the
    /// first shard has recovered its log.
    pub(crate) saw_accept_backlog: bool,
    /// How long the loop busy-polls after `last_work_ns` before it blocks.
    busy_poll_ns: u64,
    /// The start time of the last turn that did work, by handling a message or a completion. The periodic tick does not
    /// count as work.
    pub(super) last_work_ns: u64,
    busy_meter: BusyMeter,
    /// The reason why cold tasks run without glommio. It is taken when it is reported to the shard.
    pub(super) without_glommio_because: Option<String>,
}

impl<C: Core + 'static> CoreLoop<C> {
    pub(crate) fn new(parts: LoopParts<C>, poll: Duration) -> Self {
        Self {
            sender: parts.mailbox.sender(),
            parts,
            core: None,
            stage: Stage::Starting,
            failure: None,
            early_writes: Vec::new(),
            early_visits: Vec::new(),
            early_sockets: Vec::new(),
            early_messages: Vec::new(),
            next_tick_ns: 0,
            stop_deadline_ns: None,
            pending_accepts: 0,
            saw_accept_backlog: false,
            busy_poll_ns: nanoseconds(poll),
            last_work_ns: 0,
            busy_meter: BusyMeter::new(BootClock.now_ns(), thread_cpu_ns()),
            without_glommio_because: None,
        }
    }

    /// Runs the loop until the core has stopped. Returns the shard, so that the caller can check whether the shard has
    /// failed. Returns `None` if the core was stopped before the shard had been created.
    pub(crate) async fn run<Y: AsyncFn()>(
        mut self,
        tasks: TaskHooks<'_, Y>,
    ) -> Result<Option<C>, RuntimeError> {
        self.arm_wake_and_tick()
            .map_err(|source| RuntimeError::Kernel {
                what: "watch the mailbox",
                source,
            })?;
        // Whether cold tasks may still be ready to run. It starts as `true`, so that the first cold slice runs the
        // tasks that were spawned before the loop began.
        let mut more_cold_work = true;
        loop {
            self.turn();
            let mut ran = false;
            if more_cold_work || self.parts.io.has_ready_task() {
                self.enter_ring(Wait::Poll)?;
                (more_cold_work, ran) = self.run_cold_slice(&tasks).await;
                self.submit_pending_io();
            }
            // While the core drains, ignore the shard's remaining work. Log entries that the shard has not applied yet
            // are applied after a restart.
            let core = self.core.as_ref().filter(|_| self.is_before_draining());
            // Receives that ran out of buffers count as work, because the loop must restart them.
            let has_more = self.parts.network.has_starved_receives()
                || core.is_some_and(Core::has_pending_work);
            let is_idle = !more_cold_work && !ran && !has_more && !self.parts.io.has_ready_task();
            if is_idle && self.is_drained() {
                break;
            }
            if is_idle && self.busy_poll_ns > 0 && self.busy_poll()? {
                continue;
            }
            if is_idle && self.parts.mailbox.prepare_sleep() {
                let began_ns = BootClock.now_ns();
                self.enter_ring(Wait::Block)?;
                self.busy_meter.on_blocked(BootClock.now_ns() - began_ns);
                self.parts.mailbox.mark_awake();
            } else {
                self.enter_ring(Wait::Poll)?;
            }
        }
        match self.failure {
            None => Ok(self.core),
            Some(failure) => Err(failure),
        }
    }

    /// Polls for completions and messages without sleeping, until `busy_poll_ns` has passed since the last work.
    /// Returns whether any have arrived.
    fn busy_poll(&mut self) -> Result<bool, RuntimeError> {
        // The first poll also submits the I/O of the turn. That is work, so the time of polling begins after it.
        let (mut began_ns, mut has_input) = (None, false);
        while !has_input && BootClock.now_ns() < self.last_work_ns + self.busy_poll_ns {
            self.enter_ring(Wait::Poll)?;
            began_ns.get_or_insert_with(|| BootClock.now_ns());
            has_input = self.parts.ring.peek_completion() || self.parts.mailbox.has_input();
            if !has_input {
                // The kernel completes a durable write on one of its own threads, which may need this CPU.
                std::thread::yield_now();
            }
        }
        self.busy_meter
            .on_polled(began_ns.map_or(0, |it| BootClock.now_ns() - it));
        Ok(has_input)
    }

    /// Submits the started operations to the kernel, and collects completions.
    fn enter_ring(&mut self, wait: Wait) -> Result<(), RuntimeError> {
        self.parts
            .ring
            .enter(wait)
            .map_err(|source| RuntimeError::Kernel {
                what: "enter the ring",
                source,
            })
    }

    /// Starts watching the mailbox's eventfd, through which other threads wake this core. Also starts the timer for the
    /// first tick.
    fn arm_wake_and_tick(&mut self) -> io::Result<()> {
        let wake_fd = Rc::new(self.parts.mailbox.wake_fd()?);
        self.parts
            .ring
            .start(Purpose::Wake, Operation::Watch { file: wake_fd });
        self.arm_tick(BootClock.now_ns());
        Ok(())
    }

    /// Starts the timer for the next tick. The tick is due one `TICK` after the previous tick was due, or immediately
    /// if that time has already passed.
    ///
    /// The timer is set with a duration and not a deadline. A deadline would refer to the host's clock, which differs
    /// from this process's clock inside a Linux time namespace.
    fn arm_tick(&mut self, now_ns: u64) {
        self.next_tick_ns = (self.next_tick_ns + nanoseconds(TICK)).max(now_ns);
        let wait_ns = self.next_tick_ns - BootClock.now_ns().min(self.next_tick_ns);
        let duration = Duration::from_nanos(wait_ns);
        self.parts
            .ring
            .start(Purpose::Tick, Operation::Pause { duration });
    }

    /// Runs one turn: handles I/O completions and messages from other threads, lets the shard finish its turn, and
    /// flushes the sockets.
    fn turn(&mut self) {
        let now_ns = BootClock.now_ns();
        if let Some(core) = &mut self.core {
            core.begin_turn();
        }
        self.handle_completions(now_ns);
        self.handle_messages(now_ns);
        if self.parts.mailbox.take_stop_request() {
            self.request_stop(now_ns);
        }
        self.advance_stage(now_ns);
        self.hand_sockets_over(now_ns);
        self.parts.counters.count_turn();
        self.parts
            .counters
            .set_receives(self.parts.network.receives);
        if let Some(core) = &mut self.core {
            core.end_turn();
            self.parts
                .network
                .flush(&mut self.parts.ring, &mut CoreContext { core, now_ns });
        }
        self.send_to_siblings();
        self.submit_pending_io();
    }

    /// Handles the available completions, for at most about `COMPLETIONS_TIME_MAX`. Without the limit, thousands of
    /// small requests could delay ticks, heartbeats and sends.
    fn handle_completions(&mut self, now_ns: u64) {
        let end_ns = BootClock.now_ns() + nanoseconds(COMPLETIONS_TIME_MAX);
        while let Some(completion) = self.parts.ring.next_completion() {
            if completion.purpose != Purpose::Tick {
                self.last_work_ns = now_ns;
            }
            self.on_completion(completion, now_ns);
            if BootClock.now_ns() >= end_ns {
                break;
            }
        }
    }

    /// Passes on the queued I/O. Log writes and the operations of cold tasks go to the ring, and blocking jobs go to
    /// the helper threads.
    pub(crate) fn submit_pending_io(&mut self) {
        let LoopParts {
            ring,
            io,
            disk,
            blocking_threads,
            ..
        } = &mut self.parts;
        while let Some((token, write)) = disk.take_queued_write() {
            ring.start(Purpose::Write(token), write);
        }
        while let Some(request) = io.take_request() {
            match request {
                Request::Start(key, operation) => {
                    ring.start(Purpose::Cold(key), operation);
                }
                Request::Cancel(key) => ring.cancel_by_purpose(Purpose::Cold(key)),
            }
        }
        while let Some((key, job)) = io.take_job() {
            if let Err(job) = blocking_threads.send(job, key, self.sender.clone()) {
                io.answer(key, job.busy_answer());
            }
        }
    }

    /// Runs cold tasks until none is ready, or until `COLD_SLICE_TIME` has passed. Returns `(timed_out, any_task_ran)`.
    /// After a timeout, more tasks may be ready.
    async fn run_cold_slice<Y: AsyncFn()>(&mut self, tasks: &TaskHooks<'_, Y>) -> (bool, bool) {
        let io = Rc::clone(&self.parts.io);
        let begin_ns = BootClock.now_ns();
        let begin_polls = io.poll_count();
        loop {
            let polls = io.poll_count();
            io.wake_one();
            let mut woke = io.take_woken();
            while let Some(task) = io.take_spawned() {
                (tasks.spawn)(task);
                woke = true;
            }
            (tasks.yield_once)().await;
            let ran = io.poll_count() != polls;
            if !ran && !woke && !io.has_ready_task() {
                return (false, io.poll_count() != begin_polls);
            }
            if BootClock.now_ns() - begin_ns > nanoseconds(COLD_SLICE_TIME) {
                return (true, true);
            }
        }
    }

    fn on_completion(&mut self, completion: Completion, now_ns: u64) {
        match completion.purpose {
            Purpose::Accept => self.on_accept(completion, now_ns),
            Purpose::Receive(_) | Purpose::Send(_) | Purpose::Connect(_) => {
                self.on_socket_completion(completion, now_ns);
            }
            Purpose::Write(token) => {
                let result = completion
                    .result
                    .map(|count| usize::try_from(count).expect("a count of 32 bits"));
                match &mut self.core {
                    Some(core) => core.on_written(token, result),
                    None => self.early_writes.push((token, result)),
                }
            }
            Purpose::Cold(key) => self.parts.io.complete(key, completion),
            Purpose::Wake => {
                self.parts.mailbox.clear_wake_fd();
                if let Some(watch) = completion.operation
                    && self.is_before_draining()
                {
                    self.parts.ring.start(Purpose::Wake, watch);
                }
            }
            Purpose::Tick => self.on_tick(now_ns),
            Purpose::Detached => {}
        }
    }

    /// Returns whether the core is in a stage before `Draining`. In those stages, the tick timer and the watch on the
    /// mailbox are restarted when they complete.
    fn is_before_draining(&self) -> bool {
        !matches!(self.stage, Stage::Draining)
    }

    fn on_socket_completion(&mut self, completion: Completion, now_ns: u64) {
        let core = self
            .core
            .as_mut()
            .expect("sockets are opened when the shard is there");
        let LoopParts { ring, network, .. } = &mut self.parts;
        let mut context = CoreContext { core, now_ns };
        match completion.purpose {
            Purpose::Receive(key) => network.on_received(ring, key, completion, &mut context),
            Purpose::Send(key) => network.on_sent(ring, key, completion, &mut context),
            Purpose::Connect(key) => {
                network.on_connected(ring, key, completion.result, &mut context);
            }
            other @ (Purpose::Accept
            | Purpose::Write(_)
            | Purpose::Cold(_)
            | Purpose::Wake
            | Purpose::Tick
            | Purpose::Detached) => unreachable!("{other:?} is no socket's"),
        }
    }

    fn on_tick(&mut self, now_ns: u64) {
        if !self.is_before_draining() {
            return;
        }
        self.arm_tick(now_ns);
        if !matches!(self.stage, Stage::Running | Stage::Lingering { .. }) {
            return;
        }
        if matches!(self.stage, Stage::Running) {
            self.arm_missing_accepts();
        }
        if let Some(core) = &mut self.core {
            core.on_tick();
            if let Some(reason) = self.without_glommio_because.take() {
                core.on_glommio_unavailable(reason);
            }
            if let Some(time) = self.busy_meter.end_period_if_due(now_ns, thread_cpu_ns) {
                core.on_busy_time(time);
            }
            let LoopParts {
                ring,
                network,
                io,
                counters,
                ..
            } = &mut self.parts;
            network.on_tick(ring, io, &mut CoreContext { core, now_ns });
            counters.set_tls_refusals(network.tls_refusals);
            counters.set_broken_frames(network.broken_frames);
            counters.set_connections(network.connection_count(), network.client_count());
        }
    }
}
