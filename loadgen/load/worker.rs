//! One thread drives its part of the clients, in a closed loop or an open loop.
//!
//! ```text
//!   open sessions ──> warm up ──> measure ──> drain ──> close
//!
//!   turn    send bytes that wait, wait for events, receive · read the clock once
//!           each answer: record, check · issue (see `issue`): for each client that became free, or sends that are due
//! ```
//!
//! A closed loop measures service time: while a client waits, it issues nothing. An open loop sends by its schedule
//! (see `pacer`) and measures from the scheduled time. It waits for the answer to every send of the measured time,
//! because the last latencies count like all others.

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
use crate::plan::reads::Readers;
use crate::plan::schedule::Schedule;
use crate::plan::workload::{Workload, mix};
use crate::reports::report_text;
use margay_client::epoll::Driver;
use margay_client::{Options, Protocol};
use margay_types::{ClientId, GroupId, Index};
use margay_wire::admin::Map;
use margay_wire::client::QueryLevel;
use rustix::rand::{GetRandomFlags, getrandom};
use rustix::thread::set_current_timer_slack;
use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::Duration;

/// Long enough for sessions to survive pauses of the cluster and of this process.
const SESSION_TIMEOUT_MS: u32 = 30_000;

/// Longest wait in one turn. Signals are checked after it.
pub(crate) const TURN_NS_MAX: u64 = 100_000_000;

/// A turn longer than this was not just waiting for answers: this process was stopped, or had no processor.
const STALL_NS_MIN: u64 = 2 * TURN_NS_MAX;

/// The pause between two checks for the results of repeats.
const REPEATS_POLL_NS: u64 = 1_000_000;

/// The pause between two checks whether the other threads are ready.
const BARRIER_POLL_NS: u64 = 1_000_000;

/// How long the phases around the load may take: opening, draining, the last repeats, and closing.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
const REPEATS_TIMEOUT: Duration = Duration::from_secs(5);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// How late the kernel may wake a thread that waits for a time. The kernel's default is 50 microseconds.
pub(crate) const TIMER_SLACK_NS: u64 = 1;

/// Some clients of one cluster, and the thread that drives them.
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
    pub(crate) issued_count: u64,
    pub(crate) is_issuing: bool,
    /// When the last turn ended. `stalled_ns` is the time that turns took beyond `TURN_NS_MAX`, if they stalled.
    turned_ns: u64,
    pub(crate) stalled_ns: u64,
}

/// What one thread has to do.
#[derive(Debug)]
pub(crate) struct Assignment {
    /// The number of the thread, from 0.
    pub(crate) thread: u16,
    /// Its part of the load.
    pub(crate) options: Run,
    pub(crate) endpoints: Vec<String>,
    /// The group of each of its clients.
    pub(crate) groups: Vec<GroupId>,
    /// The members of all groups of the keyspace.
    pub(crate) members: BTreeMap<GroupId, Members>,
}

/// The results of all commands of the run, including the warm-up.
#[derive(Debug)]
pub(crate) struct RunTally {
    /// How many commands were applied, by group.
    pub(crate) counted: BTreeMap<GroupId, u64>,
    /// The highest index that was seen, by group.
    pub(crate) seen: BTreeMap<GroupId, Index>,
    pub(crate) check: Checker,
    /// How many items were acknowledged; `None` without queues.
    pub(crate) items: Option<u64>,
    /// The newest map that a client has seen.
    pub(crate) map: Option<Map>,
}

impl RunTally {
    /// Adds the results of another thread.
    pub(crate) fn merged(mut self, other: Self) -> Self {
        for (group, count) in other.counted {
            *self.counted.entry(group).or_default() += count;
        }
        for (group, index) in other.seen {
            let known = self.seen.entry(group).or_default();
            *known = index.max(*known);
        }
        self.check.add(other.check);
        self.items = self.items.zip(other.items).map(|(own, other)| own + other);
        self.map = self
            .map
            .into_iter()
            .chain(other.map)
            .max_by_key(|it| it.version);
        self
    }
}

impl<'a> Worker<'a> {
    /// Opens a session for every client, and fills the keys if the machine has any.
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
            read_from: options.readers().read_from(),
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
        let workload = Workload::new(options.size, options.reads, seed);
        let groups: Vec<GroupId> = assignment.members.keys().copied().collect();
        let check = Checker::new(&groups, options.outstanding());
        let mut worker = Self {
            options,
            console,
            barrier,
            thread: assignment.thread,
            seed,
            driver,
            states: ClientStates::new(clients, workload, check),
            repeater: repeater(assignment)?,
            pacer: None,
            issued_count: 0,
            is_issuing: false,
            turned_ns: u64::MAX,
            stalled_ns: 0,
        };
        if options.readers() != Readers::Leader {
            let level = options.level().query_level();
            let is_linearizable = level >= QueryLevel::BoundedLinearizable;
            worker.states.read_totals(is_linearizable);
        }
        if options.target.is_queue() {
            worker.states.queues = Some(QueueLoad::new(options, &assignment.groups, seed));
        }
        if options.target.has_keys() {
            let keys = KeyLoad::new(options, assignment.thread, &assignment.groups, seed);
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
            .with("reason", self.last_failure()))
    }

    /// Waits for the other threads, and returns when the load began. Turns keep the sessions alive meanwhile.
    fn await_others(&mut self) -> Result<u64, Failure> {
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
        let begin_ns = self.await_others()?;
        let start_ns = begin_ns + nanoseconds(self.options.warmup);
        self.is_issuing = true;
        let clients = self.states.clients.len();
        self.states.free = (0..clients).collect();
        let now_ns = self.driver.now_ns();
        if let Some(rate) = self.options.rate {
            // If this fails, sends leave up to 50 microseconds later, and the report shows it.
            let _ = set_current_timer_slack(NonZeroU64::new(TIMER_SLACK_NS));
            let arrival = self.options.arrival();
            // Threads take turns. Otherwise constant arrivals would come in bursts of one for each thread.
            let gap_ns = 1_000_000_000 / rate.per_s() / u64::from(self.options.threads);
            let first_ns = begin_ns + gap_ns * u64::from(self.thread);
            let schedule = Schedule::new(rate, arrival, first_ns, mix(self.seed));
            let timeout_ns = self.options.patience.map_or(u64::MAX, nanoseconds);
            let mut pacer = Pacer::new(schedule, clients).give_up_after(timeout_ns);
            pacer.measure(start_ns, start_ns + nanoseconds(self.options.duration));
            self.pacer = Some(pacer);
            self.states.measured_from_ns = start_ns;
        }
        self.issue_due(now_ns)?;
        if now_ns < start_ns {
            self.run_until(start_ns)?;
        }
        // Of the stalls so far, only one that reaches into the measured time counts.
        let late_ns = self.driver.now_ns() - start_ns;
        self.stalled_ns = if late_ns > STALL_NS_MIN { late_ns } else { 0 };
        Ok(start_ns)
    }

    /// Acknowledges all items that are left, and deletes the queues.
    fn end_queues(&mut self) -> Result<(), Failure> {
        for phase in [Phase::Drain, Phase::Delete] {
            let Some(queues) = &mut self.states.queues else {
                return Ok(());
            };
            queues.phase = phase;
            loop {
                self.states.free = (0..self.states.clients.len()).collect();
                // One round at a time, so that a cluster which stands still is noticed.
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

    /// Closes all sessions. No operation is under way any more (see `measure`).
    pub(crate) fn finish(mut self) -> Result<RunTally, Failure> {
        self.end_queues()?;
        self.verify_keys()?;
        // A repeat without an answer proves nothing. The first outputs were checked in any case.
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
        // A session whose closing is not confirmed ends by its timeout.
        self.turn_until(CLOSE_TIMEOUT, |worker| worker.states.open_count == 0)?;
        Ok(RunTally {
            counted: self.states.counted(),
            seen: self.states.seen(),
            items: self
                .states
                .queues
                .as_ref()
                .map(QueueLoad::acknowledged_count),
            check: self.states.check,
            map: self.driver.protocol.map().cloned(),
        })
    }

    pub(crate) fn run_until(&mut self, until_ns: u64) -> Result<u64, Failure> {
        loop {
            let now_ns = self.turn(until_ns)?;
            if now_ns >= until_ns {
                return Ok(now_ns);
            }
        }
    }

    /// How many repeats are under way.
    fn repeats_pending(&self) -> usize {
        self.repeater.as_ref().map_or(0, Repeater::pending)
    }

    /// Runs turns until a condition is true, for at most `time`. Returns whether it became true.
    pub(crate) fn turn_until(
        &mut self,
        time: Duration,
        is_true: impl Fn(&Self) -> bool,
    ) -> Result<bool, Failure> {
        let until_ns = self.driver.now_ns() + nanoseconds(time);
        loop {
            if is_true(self) {
                return Ok(true);
            }
            // The results of repeats come from another thread, and cause no event here.
            let wait_ns = match self.repeats_pending() {
                0 => TURN_NS_MAX,
                _ => REPEATS_POLL_NS,
            };
            let soon_ns = self.driver.now_ns() + wait_ns;
            if self.turn(until_ns.min(soon_ns))? >= until_ns {
                return Ok(false);
            }
        }
    }

    fn turn(&mut self, until_ns: u64) -> Result<u64, Failure> {
        let due_ns = self.pacer.as_ref().map_or(u64::MAX, Pacer::due_ns);
        let until_ns = until_ns.min(due_ns).min(self.driver.now_ns() + TURN_NS_MAX);
        self.driver
            .turn(until_ns)
            .map_err(|error| Failure::of_io("wait for connections by epoll", &error))?;
        let now_ns = self.driver.now_ns();
        self.stalled_ns += stall_ns(now_ns.saturating_sub(self.turned_ns));
        self.turned_ns = now_ns;
        while let Some(completion) = self.driver.protocol.next_completion() {
            self.states.on_completion(completion, now_ns);
        }
        self.issue_due(now_ns)?;
        self.take_repeats();
        self.on_sessions();
        self.end_seconds(now_ns);
        self.barrier.check()?;
        self.states.verdict(self.options.is_checked())?;
        Ok(now_ns)
    }

    fn end_seconds(&mut self, now_ns: u64) {
        let recorder = self.states.recorder.as_mut();
        if let Some(second) = recorder.and_then(|recorder| recorder.on_time(now_ns)) {
            let errors = self.states.errors.count();
            let line = report_text::progress(second, errors);
            match (self.thread, self.options.threads) {
                (_, 1) => self.console.progress(&line),
                (0, all) => self
                    .console
                    .progress(&format!("{line}   (thread 1 of {all})")),
                _ => {}
            }
        }
    }

    /// Tells the repeater about new sessions, and opens new sessions for those that were lost.
    fn on_sessions(&mut self) {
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

    /// Why operations are not answered: what keeps a session back, such as full disks, or a failed connection.
    pub(crate) fn last_failure(&self) -> String {
        let protocol = &self.driver.protocol;
        let failure = protocol.last_failure();
        let clients = self.states.clients.iter();
        let mut obstacles = clients.filter_map(|client| protocol.obstacle(client.key));
        let refusal = obstacles.find(|it| Some(it.as_str()) != failure);
        refusal.unwrap_or_else(|| failure.unwrap_or("no answer came").to_owned())
    }
}

/// Starts the repeater, if the run is checked. It knows only the outputs of `bench`.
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

/// How long the generator stood still in a turn of this length.
pub(crate) const fn stall_ns(took_ns: u64) -> u64 {
    if took_ns > STALL_NS_MIN {
        took_ns - TURN_NS_MAX
    } else {
        0
    }
}

pub(crate) fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX / 4)
}
