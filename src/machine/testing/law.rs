//! Checks with random steps that a state machine obeys the basic law of replication: replicas that apply the same
//! entries are equal.
//!
//! Two hosts run the machine and take the same steps. One of them is often *rebuilt*, as after a restart: it is
//! restored from a checkpoint and from the log entries that the machine has asked to keep. A difference between the
//! hosts reveals nondeterminism, or state that a restart would lose.
//!
//! A run also simulates forced recoveries by an operator. Each recovery begins a new *era*. `Context::serial`, the
//! number by which a machine identifies an entry, equals the log index in the first era, and jumps to a higher range in
//! each later one.

use crate::entries::limits::TIMER_NS_MAX;
use crate::guard;
use crate::host::reading::QueryError;
use crate::host::types::Types;
use crate::interface::operations::Operations;
use crate::testing::host::{Host, LOST_STATE, answer};
use crate::testing::workload::{Drawn, Past, PastOutput, Workload};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::time::Duration;
use margay_types::{Index, OperationId, Random, SessionId};
use zerocopy::IntoBytes;

const STEPS_PER_SEED: u64 = 120;
/// The average number of steps between two attempts to change the options.
const STEPS_PER_ALTER: u64 = 25;
/// The average number of steps between two recoveries.
const STEPS_PER_ERA: u64 = 100;

/// The time limit for `freeze`. In a server, `freeze` blocks a thread that many groups share.
const FREEZE_TIME_MAX: Duration = Duration::from_millis(1);
/// The number of attempts to meet `FREEZE_TIME_MAX`. One success is enough, because the computer may be busy.
const FREEZE_TRIES: usize = 50;

/// The number of random queries that are compared at each log index.
const QUERIES_PER_INDEX: usize = 2;

/// The part of a failure message that names the usual causes of nondeterminism.
const NONDETERMINISM: &str = "it uses the order of a hash map, a clock or a random number";

/// A hint about a common mistake: using `Context::serial` while a kept entry is replayed. It is added to the failure
/// message of a machine that keeps entries, if the run has had a recovery.
const SERIAL_HINT: &str = ". A new era has begun, so `context.serial()` is no longer the index: a kept command must \
                           store its serial in the residual";

/// Returns the seeds `0..count`, for `check`.
#[must_use]
pub fn seeds(count: u64) -> core::ops::Range<u64> {
    0..count
}

/// Checks that a state machine is deterministic, and that a restart loses none of its state.
///
/// First checks that the encoding can represent the types of the machine. Then, for each seed, runs two copies of the
/// machine through the same random sessions, commands, queries, repeated commands, delays and recoveries. One copy is
/// often rebuilt from a checkpoint, and both must stay equal. If the machine supports older versions, a run can begin
/// with one of them and upgrade to the newest.
///
/// A run also fails if `freeze` takes more than a millisecond, or if an event is published to a session that has ended.
///
/// # Panics
/// If the encoding cannot represent a type. The message then lists the flaws. Also panics if a run fails or the machine
/// panics. The message then names the seed.
pub fn check<M: Workload>(seeds: impl IntoIterator<Item = u64>) {
    let types = Types::of::<M>(guard::catch);
    let flaws: Vec<String> = types.flaws().iter().map(ToString::to_string).collect();
    assert!(flaws.is_empty(), "{}", flaws.join("\n"));
    for seed in seeds {
        let mut has_recovered = false;
        if let Err(message) =
            guard::catch(&mut || Run::<M>::new(seed).run_steps(&mut has_recovered))
        {
            if let Some(unordered) = types
                .unordered_states()
                .next()
                .filter(|_| message.contains(LOST_STATE))
            {
                panic!("seed {seed}: the rebuilt machine differs: {unordered}");
            }
            let has_hint = has_recovered && M::HAS_KEPT_COMMANDS;
            panic!(
                "seed {seed}: {message}{}",
                if has_hint { SERIAL_HINT } else { "" }
            );
        }
    }
}

/// The run for one seed. Two hosts take the same steps, and one of them is rebuilt repeatedly.
struct Run<M: Workload> {
    random: Random,
    /// A separate generator for queries, so that adding queries does not change the commands of a seed.
    query_random: Random,
    /// A separate generator for changes of options, so that they do not consume numbers from `random`.
    options_random: Random,
    /// A separate generator for the recoveries that begin eras, so that they do not consume numbers from `random`.
    era_random: Random,
    /// The host that is never restarted.
    running: Host<M>,
    /// The host that is often rebuilt.
    rebuilt: Host<M>,
    sessions: Vec<SessionId>,
    outputs: Vec<PastOutput>,
    /// The last index at which `assert_rebuilt_equal` has run.
    last_checked: Option<Index>,
}

impl<M: Workload> Run<M> {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let versions: Vec<u32> = (M::VERSION_OLDEST..=M::VERSION).collect();
        let version = *random.pick(&versions);
        Self {
            random,
            query_random: Random::new(!seed),
            options_random: Random::new(seed.rotate_left(32) ^ 1),
            era_random: Random::new(seed.rotate_left(32) ^ 2),
            running: Host::of_version(version, &[]),
            rebuilt: Host::of_version(version, &[]),
            sessions: Vec::new(),
            outputs: Vec::new(),
            last_checked: None,
        }
    }

    /// Takes all steps of the run. Sets `has_recovered` at the first recovery, so that the caller learns of it even if
    /// the run panics.
    fn run_steps(&mut self, has_recovered: &mut bool) {
        let upgrade_step = self.random.below(STEPS_PER_SEED);
        for step in 0..STEPS_PER_SEED {
            let is_upgrade = step == upgrade_step && self.running.version() < M::VERSION;
            let when = if is_upgrade {
                self.on_both(Host::raise);
                "after its version was raised at"
            } else {
                if self.era_random.below(STEPS_PER_ERA) == 0 {
                    *has_recovered = true;
                    self.on_both(Host::recover);
                }
                self.maybe_alter_options();
                self.step();
                "at"
            };
            assert!(
                self.running.host.digest() == self.rebuilt.host.digest(),
                "the rebuilt machine differs {when} {}: {NONDETERMINISM}, or {LOST_STATE}",
                self.running.host.applied_index()
            );
            if self.random.below(3) == 0 {
                self.rebuilt.rebuild();
            }
        }
        self.assert_quick_freeze();
        // In some runs, let timers with distant deadlines fire while their sessions are still open.
        if self.random.below(4) == 0 {
            self.fire_timers();
        }
        self.end_sessions();
    }

    /// Occasionally changes the options, but only once the group runs the newest version of the machine. An older
    /// version may be unable to decode the current type of the options.
    fn maybe_alter_options(&mut self) {
        if self.running.version() == M::VERSION
            && self.options_random.below(STEPS_PER_ALTER) == 0
            && let Some(options) = M::draw_options(&mut self.options_random)
        {
            self.on_both(|host| _ = host.alter(&options));
        }
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "this measures a machine, and decides nothing in it"
    )]
    fn assert_quick_freeze(&self) {
        extern crate std;
        let is_quick = (0..FREEZE_TRIES).any(|_| {
            let begun = std::time::Instant::now();
            let _frozen = self.running.host.freeze();
            begun.elapsed() <= FREEZE_TIME_MAX
        });
        assert!(
            is_quick,
            "`freeze` takes more than {FREEZE_TIME_MAX:?}: keep the state in a `shared::Map`"
        );
    }

    /// Closes all sessions. If the machine sets `TIMERS_END_WITH_SESSIONS`, asserts that this has left no timer. Then
    /// calls `fire_timers`.
    fn end_sessions(&mut self) {
        for session in core::mem::take(&mut self.sessions) {
            self.on_both(|host| host.close(session));
        }
        let pending = self.running.timers();
        assert!(
            pending.is_empty() || !M::TIMERS_END_WITH_SESSIONS,
            "the timers {pending:?} are not cancelled, although all sessions have ended"
        );
        self.fire_timers();
    }

    /// Advances the clock past every deadline and applies one tick, which fires up to 32 timers. Does nothing if no
    /// timer is pending.
    fn fire_timers(&mut self) {
        if !self.running.timers().is_empty() {
            self.on_both(|host| host.advance(Duration::from_nanos(TIMER_NS_MAX)));
            self.on_both(Host::tick);
        }
    }

    /// Asserts that a machine which is rebuilt at the current index equals the running machine, and gives the same
    /// answers to random queries.
    fn assert_rebuilt_equal(&mut self) {
        let index = self.running.index();
        if self.last_checked.replace(index) == Some(index) {
            return;
        }
        let fresh = self.running.rebuilt_copy();
        for _ in 0..QUERIES_PER_INDEX {
            let Some(query) = self.running.machine().draw_query(&mut self.query_random) else {
                continue;
            };
            let open: Vec<_> = fresh
                .sessions()
                .map(|(id, _)| Some(id))
                .chain([None])
                .collect();
            let session = *self.query_random.pick(&open);
            let first = answer(&self.running.host, &query, session);
            assert!(
                first == answer(&fresh, &query, session),
                "the machine rebuilt at {index} answers query {} otherwise: {NONDETERMINISM}, or {LOST_STATE}",
                query.0.operation
            );
        }
    }

    /// Asserts that the last entry did not publish an event to a session that has ended.
    fn assert_receivers_open(&self) {
        if let Some(session) = self.running.missed_receiver() {
            panic!(
                "an event goes to session {session}, which has ended: forget it, and cancel its timers, in `on_session`"
            );
        }
    }

    /// Advances the clock by less than 400 ms, and takes one random action. Most actions are commands.
    fn step(&mut self) {
        let elapsed = Duration::from_millis(self.random.below(400));
        self.on_both(|host| host.advance(elapsed));
        match self.random.below(20) {
            0 | 1 => {
                self.on_both(|host| _ = host.open());
                let opened = self.running.host.applied_index();
                self.sessions.push(SessionId::new(opened.number()));
            }
            2 => self.on_random_session(Host::close),
            3 => self.on_random_session(Host::expire),
            4 => {
                let silence = Duration::from_secs(self.random.below(8));
                self.on_both(|host| host.advance(silence));
            }
            5 => self.on_both(Host::tick),
            6 if M::TAKES_LOOSE_COMMANDS => {
                let drawn = self.draw(None);
                let output = self.running.apply_loose(&drawn);
                self.rebuilt.apply_loose(&drawn);
                self.record_output(&drawn, None, output);
                self.assert_receivers_open();
                self.assert_rebuilt_equal();
            }
            _ => self.apply_command(),
        }
    }

    /// Takes `step` on both hosts, and then runs the checks that follow each entry.
    fn on_both(&mut self, step: impl Fn(&mut Host<M>)) {
        step(&mut self.running);
        step(&mut self.rebuilt);
        self.assert_receivers_open();
        self.assert_rebuilt_equal();
    }

    /// Takes `step` on both hosts for a random session, which may already have ended.
    fn on_random_session(&mut self, step: impl Fn(&mut Host<M>, SessionId)) {
        if !self.sessions.is_empty() {
            let session = *self.random.pick(&self.sessions);
            self.on_both(|host| step(host, session));
        }
    }

    fn draw(&mut self, session: Option<SessionId>) -> Drawn<M> {
        let past = Past {
            version: self.running.version(),
            session,
            outputs: &self.outputs,
            machine: PhantomData,
        };
        self.running.machine().draw_from(&past, &mut self.random)
    }

    fn record_output(&mut self, drawn: &Drawn<M>, session: Option<SessionId>, bytes: Vec<u8>) {
        self.outputs.push(PastOutput {
            operation: drawn.operation,
            session,
            bytes,
        });
    }

    /// Applies a random command in a random session on both hosts, and compares the results. One time in five, then
    /// sends another random command under the same sequence number, which must return the first result.
    fn apply_command(&mut self) {
        if self.sessions.is_empty() {
            return;
        }
        let session = *self.random.pick(&self.sessions);
        let drawn = self.draw(Some(session));
        let sequence = self.running.next_sequence(session);
        let first = self.running.call_encoded(session, sequence, &drawn);
        self.assert_receivers_open();
        let other = self.rebuilt.call_encoded(session, sequence, &drawn);
        assert!(
            first == other,
            "the rebuilt machine answers otherwise at {sequence} of {session}: {NONDETERMINISM}, or {LOST_STATE}"
        );
        self.assert_rebuilt_equal();
        if let Ok(output) = &first {
            self.record_output(&drawn, Some(session), output.clone());
        }
        if self.random.below(5) == 0 {
            let other = self.draw(Some(session));
            let again = self.running.call_encoded(session, sequence, &other);
            assert!(
                first == again,
                "the repetition of {sequence} of {session} was executed"
            );
            self.rebuilt.rebuild();
            let again = self.rebuilt.call_encoded(session, sequence, &other);
            assert!(first == again, "a repetition after a rebuild was executed");
            self.assert_rebuilt_equal();
        }
    }
}

/// Checks that a machine does not panic on malformed requests. For each seed, picks an operation id below 16, decodes
/// random bytes as that command, and runs them as that query.
///
/// # Panics
/// If a decoder or a query panics. The message names the seed.
pub fn check_decoding<M: Operations>(seeds: impl IntoIterator<Item = u64>) {
    let host = Host::<M>::new();
    for seed in seeds {
        let mut random = Random::new(seed);
        let length = random.below(64);
        let bytes: Vec<u8> = (0..length)
            .map(|_| random.next_number().as_bytes()[0])
            .collect();
        let operation = u16::try_from(random.below(16)).expect("it is below 16");
        let operation = OperationId::new(operation);
        let outcome = guard::catch(&mut || _ = M::check_operation(operation, &bytes));
        outcome.unwrap_or_else(|message| panic!("seed {seed}: {message}"));
        let answered = host.host.answer(operation, &bytes, None, &mut Vec::new());
        if let Err(QueryError::Panicked { message }) = answered {
            panic!("seed {seed}: {message}");
        }
    }
}
