//! The loop of a core: a task of its executor that blocks only in the ring of the core.
//!
//! ```text
//!     turn     completions -> shard;  letters;  end_turn;  sends, writes and cold requests -> ring
//!     slice    for at most 200 µs: wake one cold task, yield; what it asks for -> ring
//!     enter    poll for a while and then block when nothing can go on, else take what is there
//! ```
//!
//! Invariants:
//! * The foreground's requests are submitted before cold code runs.
//! * The loop blocks only after a yield that ran nothing: a task that was woken by a task may sit behind the loop
//!   in the executor's queue.
//! * It ends only when the kernel has completed everything and every cold task has ended.

use super::mailbox_message::{MailboxMessage, ShardVisitor};
use super::shards::Shards;
use crate::runtime::clock::{BootClock, nanoseconds};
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

/// A shard that is being made, or why it cannot be.
pub(crate) type StartupResult<C> = Rc<RefCell<Option<Result<C, RuntimeError>>>>;

/// The stage of the loop.
pub(crate) enum Stage {
    /// The shard is being made; its log is read.
    Starting,
    /// The shard runs and accepts connections.
    Running,
    /// Last bytes leave, until this time at most.
    Leaving { until_ns: u64 },
    /// Waiting for the kernel to complete all operations.
    Draining,
}

/// The executor, as far as the loop needs it.
pub(crate) struct TaskHooks<'a, Y> {
    /// Hands a task to the executor.
    pub(crate) spawn: &'a dyn Fn(ColdTask),
    /// Lets every task that is ready run once.
    pub(crate) yield_once: Y,
}

/// The parts of a loop.
pub(crate) struct LoopParts<C> {
    pub(crate) ring: Ring,
    pub(crate) io: Rc<ColdIo>,
    pub(crate) disk: RingDisk,
    pub(crate) network: Network,
    /// The shard of this core.
    pub(crate) shard: ShardId,
    /// The port of the node. All cores have the same socket.
    pub(crate) listener: Descriptor,
    pub(crate) mailbox: Mailbox<MailboxMessage<C>>,
    pub(crate) blocking_threads: BlockingThreads<MailboxMessage<C>>,
    pub(crate) startup: StartupResult<C>,
    pub(crate) counters: Arc<LoopCounters>,
    /// All shards of the process.
    pub(crate) shards: Shards<C>,
}

/// The loop of a core.
pub(crate) struct CoreLoop<C> {
    pub(crate) parts: LoopParts<C>,
    pub(crate) sender: MailboxSender<MailboxMessage<C>>,
    pub(crate) core: Option<C>,
    pub(crate) stage: Stage,
    pub(crate) failure: Option<RuntimeError>,
    /// Writes of the shard that is being made; it hears of them when it is there.
    pub(crate) early_writes: Vec<(WriteToken, io::Result<usize>)>,
    /// Visits of a shard that is being made.
    pub(crate) early_visits: Vec<ShardVisitor<C>>,
    /// Sockets for it.
    pub(crate) early_sockets: Vec<HandedSocket>,
    /// Messages from other shards that arrived before the shard was ready.
    pub(crate) early_messages: Vec<(ShardId, SiblingMessage)>,
    pub(crate) next_tick_ns: u64,
    pub(crate) stop_by_ns: Option<u64>,
    /// Accepts that are under way.
    pub(crate) pending_accepts: usize,
    /// Whether a connection waited at the last look at the port.
    pub(crate) saw_accept_backlog: bool,
    /// For how long it polls after its last work, and when that was. A tick is no work.
    poll_ns: u64,
    pub(super) last_work_ns: u64,
}

impl<C: Core + 'static> CoreLoop<C> {
    /// A loop that has not begun.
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
            stop_by_ns: None,
            pending_accepts: 0,
            saw_accept_backlog: false,
            poll_ns: nanoseconds(poll),
            last_work_ns: 0,
        }
    }

    /// Runs until the core has stopped; gives the shard back, for its last words, unless it was stopped before the
    /// shard was there.
    pub(crate) async fn run<Y: AsyncFn()>(
        mut self,
        tasks: TaskHooks<'_, Y>,
    ) -> Result<Option<C>, RuntimeError> {
        self.arm_wake_and_tick()
            .map_err(|source| RuntimeError::Kernel {
                what: "watch the mailbox",
                source,
            })?;
        // The first slice starts the tasks that were spawned before the loop began.
        let mut again = true;
        loop {
            self.turn();
            let mut ran = false;
            if again || self.parts.io.has_ready() {
                self.enter(Wait::Poll)?;
                (again, ran) = self.run_cold_slice(&tasks).await;
                self.submit_pending_io();
            }
            // What machines have not applied when a shard stops, its next life applies.
            let core = self.core.as_ref().filter(|_| self.is_armed());
            let has_more =
                self.parts.network.has_starved_receives() || core.is_some_and(Core::has_more);
            let is_quiet = !again && !ran && !has_more && !self.parts.io.has_ready();
            if is_quiet && self.is_drained() {
                break;
            }
            if is_quiet && self.poll_ns > 0 && self.busy_poll()? {
                continue;
            }
            if is_quiet && self.parts.mailbox.prepare_sleep() {
                self.enter(Wait::Block)?;
                self.parts.mailbox.mark_awake();
            } else {
                self.enter(Wait::Poll)?;
            }
        }
        match self.failure {
            None => Ok(self.core),
            Some(failure) => Err(failure),
        }
    }

    /// Looks for work without sleeping, until the time for that is over. Returns whether there is some.
    fn busy_poll(&mut self) -> Result<bool, RuntimeError> {
        while BootClock.now_ns() < self.last_work_ns + self.poll_ns {
            self.enter(Wait::Poll)?;
            if self.parts.ring.peek_completion() || self.parts.mailbox.has_input() {
                return Ok(true);
            }
            // The kernel ends a durable write on a thread of its own, which may need this core.
            std::thread::yield_now();
        }
        Ok(false)
    }

    fn enter(&mut self, wait: Wait) -> Result<(), RuntimeError> {
        self.parts
            .ring
            .enter(wait)
            .map_err(|source| RuntimeError::Kernel {
                what: "enter the ring",
                source,
            })
    }

    fn arm_wake_and_tick(&mut self) -> io::Result<()> {
        let wake_fd = Rc::new(self.parts.mailbox.wake_fd()?);
        self.parts
            .ring
            .start(Purpose::Wake, Operation::Watch { file: wake_fd });
        self.arm_tick(BootClock.now_ns());
        Ok(())
    }

    /// The next tick is one tick after the one before, unless the process slept through it. The ring is told how long
    /// to wait and not until when: it counts by the machine's clock, which is another one in a name space of time.
    fn arm_tick(&mut self, now_ns: u64) {
        self.next_tick_ns = (self.next_tick_ns + nanoseconds(TICK)).max(now_ns);
        let wait_ns = self.next_tick_ns - BootClock.now_ns().min(self.next_tick_ns);
        let duration = Duration::from_nanos(wait_ns);
        self.parts
            .ring
            .start(Purpose::Tick, Operation::Pause { duration });
    }

    /// Everything that is there, once.
    fn turn(&mut self) {
        let now_ns = BootClock.now_ns();
        if let Some(core) = &mut self.core {
            core.begin_turn();
        }
        self.take_completions(now_ns);
        self.take_messages(now_ns);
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

    /// Takes what the kernel has done, while the turn has time: small questions by the thousand would else hold up
    /// ticks, heartbeats and sends.
    fn take_completions(&mut self, now_ns: u64) {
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

    /// Hands to the ring what the disk and cold tasks ask for.
    pub(crate) fn submit_pending_io(&mut self) {
        let LoopParts {
            ring,
            io,
            disk,
            blocking_threads,
            ..
        } = &mut self.parts;
        while let Some((token, write)) = disk.take_write() {
            ring.start(Purpose::Write(token), write);
        }
        while let Some(request) = io.take_request() {
            match request {
                Request::Start(key, operation) => {
                    ring.start(Purpose::Cold(key), operation);
                }
                Request::Cancel(key) => ring.cancel_for(Purpose::Cold(key)),
            }
        }
        while let Some((key, job)) = io.take_job() {
            if let Err(job) = blocking_threads.send(job, key, self.sender.clone()) {
                io.answer(key, job.busy_answer());
            }
        }
    }

    /// Lets cold tasks run. Says whether more of them can go on, and whether any ran.
    async fn run_cold_slice<Y: AsyncFn()>(&mut self, tasks: &TaskHooks<'_, Y>) -> (bool, bool) {
        let io = Rc::clone(&self.parts.io);
        let begin_ns = BootClock.now_ns();
        let begin_polls = io.polls();
        loop {
            let polls = io.polls();
            io.wake_one();
            let mut woke = io.take_woken();
            while let Some(task) = io.take_spawned() {
                (tasks.spawn)(task);
                woke = true;
            }
            (tasks.yield_once)().await;
            let ran = io.polls() != polls;
            if !ran && !woke && !io.has_ready() {
                return (false, io.polls() != begin_polls);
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
                self.on_socket(completion, now_ns);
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
                    && self.is_armed()
                {
                    self.parts.ring.start(Purpose::Wake, watch);
                }
            }
            Purpose::Tick => self.on_tick(now_ns),
            Purpose::Detached => {}
        }
    }

    /// Are many-shot requests still wanted?
    fn is_armed(&self) -> bool {
        !matches!(self.stage, Stage::Draining)
    }

    fn on_socket(&mut self, completion: Completion, now_ns: u64) {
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
        if !self.is_armed() {
            return;
        }
        self.arm_tick(now_ns);
        if !matches!(self.stage, Stage::Running | Stage::Leaving { .. }) {
            return;
        }
        if matches!(self.stage, Stage::Running) {
            self.arm_missing_accepts();
        }
        if let Some(core) = &mut self.core {
            core.on_tick();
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
