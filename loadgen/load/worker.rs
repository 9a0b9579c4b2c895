//! Runs one thread of the load generator, which drives its share of the simulated clients.
//!
//! ```text
//!   open sessions ──> warm up ──> measure ──> wait for the last answers ──> close sessions
//! ```
//!
//! Every phase runs the same event loop, one iteration of which is called a *turn*. A turn flushes the sockets, waits
//! for input, and reads it. It then checks and records each answer, and issues new operations (see the module `issue`).
//!
//! In a *closed loop*, a client issues an operation whenever it is below its limit of operations in flight. Latency
//! counts from the time of issue. In an *open loop*, operations follow a schedule (see the module `pacer`). Latency
//! counts from the scheduled time.
//!
//! A *checked* run fails if an answer is wrong. In a checked run on the state machine `bench`, a `Repeater` thread
//! sends a few commands a second time. These *repeats* must receive the same outputs as the originals.

use crate::checks::check::Checker;
use crate::checks::repeat::{Members, Repeater};
use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::load::client_states::{ClientState, ClientStates};
use crate::load::keys::KeyLoad;
use crate::load::pacer::Pacer;
use crate::load::queues::{Phase, QueueLoad};
use crate::load::run_barrier::RunBarrier;
use crate::options::Run;
use crate::plan::reads::ReadTarget;
use crate::plan::schedule::Schedule;
use crate::plan::workload::{Workload, mix};
use crate::reports::report_text;
use margay_client::epoll::Driver;
use margay_client::{Options, Protocol};
use margay_types::{ClientId, GroupId, Index};
use margay_wire::admin::{Map, Slots};
use margay_wire::client::QueryLevel;
use rustix::rand::{GetRandomFlags, getrandom};
use rustix::thread::set_current_timer_slack;
use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::Duration;

/// The session timeout. It is long, so that sessions survive short pauses of the cluster and of this process.
const SESSION_TIMEOUT_MS: u32 = 30_000;

/// The longest wait in one turn. It bounds how late the worker notices a request to stop.
pub(crate) const TURN_NS_MAX: u64 = 100_000_000;

/// A turn that takes longer than this counts as a *stall*. A turn never chooses to wait this long, so the thread was
/// probably suspended or had no processor.
const STALL_NS_MIN: u64 = 2 * TURN_NS_MAX;

/// The interval at which the worker polls for the results of repeats.
const REPEATS_POLL_NS: u64 = 1_000_000;

/// The interval at which the worker polls whether the other threads are ready.
const BARRIER_POLL_NS: u64 = 1_000_000;

/// The timeout for opening all sessions.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait without progress while answers are outstanding.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for the results of the last repeats.
const REPEATS_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for closing all sessions.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The timer slack: how late the kernel may wake a sleeping thread. The kernel's default is 50 microseconds.
pub(crate) const TIMER_SLACK_NS: u64 = 1;

/// The state of one load thread and its clients.
#[derive(Debug)]
pub(crate) struct Worker<'a> {
    pub(crate) options: &'a Run,
    pub(crate) console: Console,
    barrier: &'a RunBarrier,
    thread: u16,
    seed: u64,
    pub(crate) driver: Driver,
    pub(crate) states: ClientStates,
    pub(crate) repeater: Option<Repeater>,
    /// The schedule of an open loop. Set when the warm-up starts.
    pub(crate) pacer: Option<Pacer>,
    /// The number of commands issued to `bench`. It determines which commands are repeated.
    pub(crate) issued_count: u64,
    /// Whether a closed loop issues new operations when answers arrive.
    pub(crate) is_issuing: bool,
    /// The time at which the last turn finished reading its input, for detecting stalls. `u64::MAX` before the first
    /// turn.
    last_wake_ns: u64,
    /// The total length of the stalls. `warm_up` resets it at the start of the measured time.
    pub(crate) stalled_ns: u64,
}

/// The part of a run that is assigned to one thread.
#[derive(Debug)]
pub(crate) struct Assignment {
    /// The number of the thread, counted from 0.
    pub(crate) thread: u16,
    /// The options of the run, with the clients, connections and rate reduced to this thread's share.
    pub(crate) options: Run,
    /// The core to which the thread is pinned, if any.
    pub(crate) core: Option<usize>,
    pub(crate) endpoints: Vec<String>,
    /// The Raft group of each of the thread's clients.
    pub(crate) groups: Vec<GroupId>,
    /// The members of each Raft group that the load runs on.
    pub(crate) members: BTreeMap<GroupId, Members>,
    /// Which group has which keys, if the keyspace is spread.
    pub(crate) slots: Option<Slots>,
}

/// What the clients observed during the whole run, including the warm-up. After the run, it is compared with the state
/// of the cluster.
#[derive(Debug)]
pub(crate) struct RunTally {
    /// For each group, the number of commands that the clients have counted as applied. Commands of a session that was
    /// lost and replaced are left out.
    pub(crate) applied_counts: BTreeMap<GroupId, u64>,
    /// For each group, the highest log index that the clients have recorded from an answer.
    pub(crate) highest_indexes: BTreeMap<GroupId, Index>,
    pub(crate) checker: Checker,
    /// The number of queue items that were acknowledged. `None` unless the state machine is `queue`.
    pub(crate) acknowledged_items: Option<u64>,
    /// The newest version of the cluster map that a client has seen.
    pub(crate) map: Option<Map>,
}

impl RunTally {
    /// Adds the results of another thread.
    pub(crate) fn merged(mut self, other: Self) -> Self {
        for (group, count) in other.applied_counts {
            *self.applied_counts.entry(group).or_default() += count;
        }
        for (group, index) in other.highest_indexes {
            let known = self.highest_indexes.entry(group).or_default();
            *known = index.max(*known);
        }
        self.checker.add(other.checker);
        self.acknowledged_items = self
            .acknowledged_items
            .zip(other.acknowledged_items)
            .map(|(own, other)| own + other);
        self.map = self
            .map
            .into_iter()
            .chain(other.map)
            .max_by_key(|it| it.version);
        self
    }
}

impl<'a> Worker<'a> {
    /// Opens a session for every client. If the state machine is `map` or `kv`, also gives each key a value.
    pub(crate) fn open(
        assignment: &'a Assignment,
        console: Console,
        barrier: &'a RunBarrier,
    ) -> Result<Self, Failure> {
        let options = &assignment.options;
        let (client, seed) = random_id_and_seed()?;
        let settings = Options {
            session_timeout_ms: SESSION_TIMEOUT_MS,
            connections_per_shard: options.connections(),
            read_from: options.read_target().read_from(),
            ..Options::default()
        };
        let mut protocol = Protocol::new(settings, assignment.endpoints.clone(), client, seed);
        if let Some(name) = options.cluster_name() {
            protocol.expect_cluster(&name);
        }
        let in_flight = usize::from(options.in_flight);
        let clients = assignment
            .groups
            .iter()
            .map(|group| ClientState::new(protocol.open_session(*group), *group, in_flight));
        let clients = clients.collect();
        let driver = Driver::new(protocol)
            .map_err(|error| Failure::of_io("wait for connections by epoll", &error))?;
        let workload = Workload::new(options.size, options.reads, seed)
            .with_incompressible(options.incompressible);
        let checker = Checker::new(&assignment.groups, in_flight);
        let mut worker = Self {
            options,
            console,
            barrier,
            thread: assignment.thread,
            seed,
            driver,
            states: ClientStates::new(clients, workload, checker),
            repeater: repeater(assignment)?,
            pacer: None,
            issued_count: 0,
            is_issuing: false,
            last_wake_ns: u64::MAX,
            stalled_ns: 0,
        };
        if options.read_target() != ReadTarget::Leader {
            let level = options.level().query_level();
            let is_linearizable = level >= QueryLevel::BoundedLinearizable;
            worker.states.use_total_reads(is_linearizable);
        }
        let (groups, slots) = (&assignment.groups, assignment.slots.as_ref());
        if options.target.is_queue() {
            worker.states.queues = Some(QueueLoad::new(options, groups, slots, seed));
        }
        if options.target.has_keys() {
            let keys = KeyLoad::new(options, assignment.thread, groups, slots, seed)?;
            worker.states.keys = Some(keys);
        }
        worker.await_sessions()?;
        worker.fill_keys()?;
        Ok(worker)
    }

    fn await_sessions(&mut self) -> Result<(), Failure> {
        let wanted = self.states.clients.len();
        if self.turn_until(OPEN_TIMEOUT, |worker| worker.states.open_count == wanted)? {
            return Ok(());
        }
        let open = format!("{} of {wanted}", self.states.open_count);
        Err(Failure::new(Exit::NotReached, "sessions are not open")
            .with("open", open)
            .with("reason", self.unanswered_reason()))
    }

    /// Waits until all threads are ready and the warm-up begins, and returns that time. The event loop keeps running
    /// meanwhile, to keep the sessions alive.
    fn await_other_threads(&mut self) -> Result<u64, Failure> {
        self.barrier.on_ready();
        loop {
            if let Some(begin_ns) = self.barrier.begin_ns() {
                return self.run_until(begin_ns).map(|_| begin_ns);
            }
            self.turn(self.driver.now_ns() + BARRIER_POLL_NS)?;
        }
    }

    /// Issues operations without measuring them. Returns the start of the measured time, which all threads share.
    pub(crate) fn warm_up(&mut self) -> Result<u64, Failure> {
        let begin_ns = self.await_other_threads()?;
        let start_ns = begin_ns + nanoseconds(self.options.warmup);
        self.is_issuing = true;
        let clients = self.states.clients.len();
        self.states.free = (0..clients).collect();
        let now_ns = self.driver.now_ns();
        if let Some(rate) = self.options.rate {
            // Reduce the timer slack. If this fails, operations are sent up to 50 microseconds later, and the report
            // shows that lateness.
            let _ = set_current_timer_slack(NonZeroU64::new(TIMER_SLACK_NS));
            let arrival = self.options.arrival();
            // Stagger the schedules of the threads and of the parts. Otherwise, at a constant rate, all threads would
            // send at the same instants, in bursts.
            let gap_ns = 1_000_000_000 / rate.per_s() / u64::from(self.options.threads());
            let part = self.options.part();
            let part_offset_ns = gap_ns * u64::from(part.number - 1) / u64::from(part.count);
            let first_ns = begin_ns + gap_ns * u64::from(self.thread) + part_offset_ns;
            let schedule = Schedule::new(rate, arrival, first_ns, mix(self.seed));
            let timeout_ns = self.options.patience.map_or(u64::MAX, nanoseconds);
            let mut pacer = Pacer::new(schedule, clients).with_timeout(timeout_ns);
            pacer.set_measured_time(start_ns, start_ns + nanoseconds(self.options.duration));
            self.pacer = Some(pacer);
            self.states.measured_from_ns = start_ns;
        }
        self.issue_due(now_ns)?;
        if now_ns < start_ns {
            self.run_until(start_ns)?;
        }
        // Discard the stalls of the warm-up. If a stall extends more than `STALL_NS_MIN` into the measured time, keep
        // that part of it.
        let late_ns = self.driver.now_ns() - start_ns;
        self.stalled_ns = if late_ns > STALL_NS_MIN { late_ns } else { 0 };
        Ok(start_ns)
    }

    /// Takes and acknowledges all remaining items, and deletes the queues.
    fn drain_and_delete_queues(&mut self) -> Result<(), Failure> {
        for phase in [Phase::Drain, Phase::Delete] {
            let Some(queues) = &mut self.states.queues else {
                return Ok(());
            };
            queues.phase = phase;
            loop {
                self.states.free = (0..self.states.clients.len()).collect();
                // Issue one batch of commands, and then wait for all answers. The wait times out if the cluster stops
                // answering.
                self.is_issuing = true;
                self.issue_due(self.driver.now_ns())?;
                self.is_issuing = false;
                if self.states.outstanding() == 0 {
                    break;
                }
                self.await_answers()?;
            }
        }
        Ok(())
    }

    /// Ends the run of this thread, after `measure` has waited for the operations of the load. Drains the queues or
    /// reads back the keys, if the load has any. Then waits for the last repeats, and closes all sessions.
    pub(crate) fn finish(mut self) -> Result<RunTally, Failure> {
        self.drain_and_delete_queues()?;
        self.verify_keys()?;
        // A timeout is not a failure here. An unanswered repeat is no evidence of a bug, and the output of the original
        // command has been checked.
        self.turn_until(REPEATS_TIMEOUT, |worker| worker.repeats_pending() == 0)?;
        let keys: Vec<_> = self
            .states
            .clients
            .iter()
            .map(|client| client.key)
            .collect();
        for key in keys {
            self.driver.protocol.close_session(key);
        }
        // A timeout is not a failure here either: a session whose closing is not confirmed expires by itself.
        self.turn_until(CLOSE_TIMEOUT, |worker| worker.states.open_count == 0)?;
        Ok(RunTally {
            applied_counts: self.states.command_counts(),
            highest_indexes: self.states.seen(),
            acknowledged_items: self
                .states
                .queues
                .as_ref()
                .map(QueueLoad::acknowledged_count),
            checker: self.states.check,
            map: self.driver.protocol.map().cloned(),
        })
    }

    /// Runs turns until `until_ns`, and returns the time of the last turn.
    pub(crate) fn run_until(&mut self, until_ns: u64) -> Result<u64, Failure> {
        loop {
            let now_ns = self.turn(until_ns)?;
            if now_ns >= until_ns {
                return Ok(now_ns);
            }
        }
    }

    /// Returns the number of repeats that have no result yet.
    fn repeats_pending(&self) -> usize {
        self.repeater.as_ref().map_or(0, Repeater::pending)
    }

    /// Runs turns until a condition is true or the timeout `time` has passed. Returns `false` on timeout.
    pub(crate) fn turn_until(
        &mut self,
        time: Duration,
        condition: impl Fn(&Self) -> bool,
    ) -> Result<bool, Failure> {
        let until_ns = self.driver.now_ns() + nanoseconds(time);
        loop {
            if condition(self) {
                return Ok(true);
            }
            // The results of repeats come from another thread and do not wake the event loop, so poll for them.
            let wait_ns = match self.repeats_pending() {
                0 => TURN_NS_MAX,
                _ => REPEATS_POLL_NS,
            };
            let next_poll_ns = self.driver.now_ns() + wait_ns;
            if self.turn(until_ns.min(next_poll_ns))? >= until_ns {
                return Ok(false);
            }
        }
    }

    /// Runs one turn, which waits for input until `until_ns` at the latest. Returns the time just after the input was
    /// read.
    fn turn(&mut self, until_ns: u64) -> Result<u64, Failure> {
        let due_ns = self.pacer.as_ref().map_or(u64::MAX, Pacer::due_ns);
        let until_ns = until_ns.min(due_ns).min(self.driver.now_ns() + TURN_NS_MAX);
        self.driver
            .turn(until_ns)
            .map_err(|error| Failure::of_io("wait for connections by epoll", &error))?;
        let now_ns = self.driver.now_ns();
        self.stalled_ns += stall_ns(now_ns.saturating_sub(self.last_wake_ns));
        self.last_wake_ns = now_ns;
        while let Some(completion) = self.driver.protocol.next_completion() {
            self.states.on_completion(completion, now_ns);
        }
        self.issue_due(now_ns)?;
        self.check_repeats();
        self.handle_session_changes();
        self.record_progress(now_ns);
        self.barrier.require_running()?;
        self.states.require_no_failure(self.options.is_checked())?;
        Ok(now_ns)
    }

    /// Passes the time to the recorder, which keeps statistics per second. If a second has ended, the first thread
    /// prints a line of progress.
    fn record_progress(&mut self, now_ns: u64) {
        let recorder = self.states.recorder.as_mut();
        if let Some(second) = recorder.and_then(|recorder| recorder.on_time(now_ns)) {
            let errors = self.states.errors.count();
            let line = report_text::progress(second, errors);
            match (self.thread, self.options.threads()) {
                (_, 1) => self.console.progress(&line),
                (0, thread_count) => self
                    .console
                    .progress(&format!("{line}   (thread 1 of {thread_count})")),
                _ => {}
            }
        }
    }

    /// Passes newly opened sessions to the repeater, and opens new sessions to replace lost ones.
    fn handle_session_changes(&mut self) {
        while let Some(client) = self.states.opened.pop() {
            let key = self.states.clients[client].key;
            let attach = self.driver.protocol.attach_elsewhere(key);
            if let (Some(repeater), Some(attach)) = (&self.repeater, attach) {
                repeater.on_session(attach);
            }
        }
        while let Some(client) = self.states.lost.pop() {
            let group = self.states.clients[client].group;
            let key = self.driver.protocol.open_session(group);
            self.states.reopen(client, key);
        }
    }

    /// Returns the most likely reason why operations are not answered. Prefers the reason for which the cluster refuses
    /// a session's commands, such as full disks. Otherwise returns the last connection failure.
    pub(crate) fn unanswered_reason(&self) -> String {
        let protocol = &self.driver.protocol;
        let failure = protocol.last_failure();
        let clients = self.states.clients.iter();
        let mut obstacles = clients.filter_map(|client| protocol.obstacle(client.key));
        let refusal = obstacles.find(|it| Some(it.as_str()) != failure);
        refusal.unwrap_or_else(|| failure.unwrap_or("no answer came").to_owned())
    }
}

/// Starts the repeater if the run is checked and the state machine is `bench`. Repeats are limited to `bench`, because
/// the checker cannot decode other outputs.
fn repeater(assignment: &Assignment) -> Result<Option<Repeater>, Failure> {
    if !assignment.options.is_checked() || !assignment.options.target.is_bench() {
        return Ok(None);
    }
    Repeater::start(assignment.members.clone())
        .map(Some)
        .map_err(|error| Failure::of_io("start a thread", &error))
}

/// Draws a random client id, which no other client has, and a seed.
fn random_id_and_seed() -> Result<(ClientId, u64), Failure> {
    let mut bytes = [0; 24];
    getrandom(&mut bytes, GetRandomFlags::empty())
        .map_err(|error| Failure::of_io("draw random bytes", &error.into()))?;
    let (client, seed) = bytes
        .split_first_chunk::<16>()
        .expect("24 bytes are more than 16");
    let seed = seed.first_chunk().expect("8 bytes are left");
    Ok((ClientId::new(*client), u64::from_le_bytes(*seed)))
}

/// Returns the length of the stall in a turn that took `took_ns`, or 0 if there was none. The first `TURN_NS_MAX` do
/// not count, because they may have been an ordinary wait.
pub(crate) const fn stall_ns(took_ns: u64) -> u64 {
    if took_ns > STALL_NS_MIN {
        took_ns - TURN_NS_MAX
    } else {
        0
    }
}

/// Converts a duration to nanoseconds. If they overflow a `u64`, returns a huge value that can still be added to a
/// time.
pub(crate) fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX / 4)
}
