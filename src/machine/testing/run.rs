//! Takes the steps of one run on two replicas, checks each step, and records it.
//!
//! The steps come from a random generator or from a script. Both use this module, so a recorded run fails again in the
//! same way. A failed check is a panic, after which only the records of the `Run` may be used.

use crate::entries::limits::{TIMER_NS_MAX, TIMERS_PER_ENTRY_MAX};
use crate::guard;
use crate::interface::context::SessionChange;
use crate::results::code::Code;
use crate::testing::coverage::{Coverage, LARGE_OUTPUT};
use crate::testing::host::{CallResult, Host, SESSION_TIMEOUT_MS};
use crate::testing::law::Replicas;
use crate::testing::model::AppliedCommand;
use crate::testing::observer::{Effect, Observer};
use crate::testing::script::{Client, Step};
use crate::testing::transcript::{Record, Transcript};
use crate::testing::values::Values;
use crate::testing::workload::{Drawn, Past, PastOutput, Workload};
use alloc::vec::Vec;
use core::marker::PhantomData;
use core::time::Duration;
use margay_types::{Index, Random, SequenceNumber, SessionId};

/// The number of random queries that are compared at each log index.
const QUERIES_PER_INDEX: usize = 2;

/// The largest number of ticks with which the end of a run waits for timers. Timers that always set new ones would
/// never settle.
const SETTLING_TICKS_MAX: usize = 1_000;

/// The state of one run.
pub(super) struct Run<'a, M> {
    replicas: Replicas<M>,
    observer: Observer<M>,
    values: Values<'a>,
    coverage: &'a mut Coverage,
    /// The session of each client, in the order in which they were opened. Ended sessions stay in the list.
    sessions: Vec<(Client, SessionId)>,
    outputs: Vec<PastOutput>,
    /// The command of the previous step and its result, if that step was a command in a session.
    last_call: Option<(SessionId, SequenceNumber, CallResult)>,
    /// The generator for the queries that follow each entry. `None` in a script, which has its queries as steps.
    query_random: Option<Random>,
    transcript: Transcript<M>,
}

impl<'a, M: Workload> Run<'a, M> {
    /// Creates a run that begins with this `version` of the machine, and adds what it reaches to `coverage`.
    pub(super) fn new(
        version: u32,
        query_random: Option<Random>,
        values: Values<'a>,
        coverage: &'a mut Coverage,
    ) -> Self {
        Self {
            replicas: Replicas::new(version),
            observer: Observer::new(),
            values,
            coverage,
            sessions: Vec::new(),
            outputs: Vec::new(),
            last_call: None,
            query_random,
            transcript: Transcript::new(version),
        }
    }

    pub(super) fn into_transcript(self) -> Transcript<M> {
        self.transcript
    }

    /// Returns the host that is never restarted.
    pub(super) const fn host(&self) -> &Host<M> {
        self.replicas.running()
    }

    /// Returns the clients in the order in which they were opened, each with whether its session is still open.
    pub(super) fn clients(&self) -> impl Iterator<Item = (Client, bool)> {
        let sessions = self.sessions.iter();
        sessions.map(|(client, session)| (*client, self.is_open(*session)))
    }

    /// Lets the workload draw a command for `client`.
    pub(super) fn draw(&self, client: Option<Client>, random: &mut Random) -> Drawn<M> {
        let past = Past {
            version: self.host().version(),
            session: client.and_then(|it| self.session_of(it)),
            outputs: &self.outputs,
            events: &self.host().received_events,
            machine: PhantomData,
        };
        let mut drawn = None;
        let outcome =
            guard::catch(&mut || drawn = Some(self.host().machine().draw_from(&past, random)));
        outcome.unwrap_or_else(|message| {
            panic!("the workload has panicked while drawing a command: {message}")
        });
        drawn.expect("it has not panicked")
    }

    /// Takes a step, and checks its result. Ignores a step that is impossible here, such as a command of a client that
    /// was never opened. Shrinking produces such steps.
    pub(super) fn take(&mut self, mut step: Step<M>) {
        let client = step.client_mut().copied();
        let session = client.and_then(|it| self.session_of(it));
        let last_call = self.last_call.take();
        let is_impossible = match step {
            Step::Open(_) => session.is_some(),
            Step::Repeat(_) => last_call.is_none(),
            Step::Upgrade => self.host().version() == M::VERSION,
            Step::Close(_)
            | Step::Expire(_)
            | Step::ProposeExpiry(_)
            | Step::Command(..)
            | Step::Query(..) => client.is_some() != session.is_some(),
            Step::Advance(_) | Step::Pass(_) | Step::Restart | Step::Recover | Step::Alter(_) => {
                false
            }
        };
        if !is_impossible {
            self.transcript
                .push(Record::new(step.clone(), self.host().index()));
            self.perform(&step, session, last_call);
        }
    }

    pub(super) fn assert_quick_freeze(&self) {
        self.replicas.assert_quick_freeze();
    }

    /// Ends the run. Closes all sessions, fires the remaining timers, and checks the rules for the end.
    pub(super) fn finish(&mut self) {
        self.transcript.begin_ending();
        for (_, session) in self.sessions.clone() {
            self.end_session(session, SessionChange::Closed, Host::close);
        }
        let pending = self.host().timers();
        assert!(
            pending.is_empty() || !M::TIMERS_END_WITH_SESSIONS,
            "the timers {pending:?} are not cancelled, although all sessions have ended"
        );
        if self.observer.has_final_rules(self.host()) {
            self.settle_timers();
            self.observer
                .check_end(&self.replicas, &mut self.coverage.rules);
        } else if !pending.is_empty() {
            self.pass(Duration::from_nanos(TIMER_NS_MAX));
        }
    }

    /// Fires each timer at its deadline, until only repeating timers are left.
    fn settle_timers(&mut self) {
        let mut time_left = Duration::from_nanos(TIMER_NS_MAX);
        for _ in 0..SETTLING_TICKS_MAX {
            let Some(time) = self.time_to_next_timer().filter(|it| *it <= time_left) else {
                return;
            };
            time_left -= time;
            self.pass(time);
        }
        // Some timer keeps setting a new one. The other timers must not be starved by it.
        self.pass(time_left);
    }

    /// Returns the time until the next timer that does not repeat is due.
    pub(super) fn time_to_next_timer(&self) -> Option<Duration> {
        let next = self.host().pending_timers().find(|it| it.period_ns == 0)?;
        let time_ns = next
            .deadline
            .number()
            .saturating_sub(self.host().now().number());
        Some(Duration::from_nanos(time_ns))
    }

    fn perform(
        &mut self,
        step: &Step<M>,
        session: Option<SessionId>,
        last_call: Option<(SessionId, SequenceNumber, CallResult)>,
    ) {
        let named = || session.expect("`take` has checked the client");
        match step {
            Step::Open(client) => {
                let due = self.due_timers();
                let opened = self.replicas.on_both(Host::open);
                self.sessions.push((*client, opened));
                self.after_step(&due, &Effect::Session(opened, SessionChange::Opened));
            }
            Step::Close(_) => self.end_session(named(), SessionChange::Closed, Host::close),
            Step::Expire(_) => {
                self.advance(Duration::from_millis(SESSION_TIMEOUT_MS.into()));
                self.end_session(named(), SessionChange::Expired, Host::expire);
            }
            Step::ProposeExpiry(_) => {
                self.end_session(named(), SessionChange::Expired, Host::expire)
            }
            Step::Advance(time) => self.advance(*time),
            Step::Pass(time) => self.pass(*time),
            Step::Command(_, drawn, _) => self.apply_command(session, drawn),
            Step::Repeat(other) => {
                let (session, sequence, first) =
                    last_call.expect("`take` has checked the previous step");
                self.without_effect(|replicas| replicas.repeat(session, sequence, &first, other));
            }
            Step::Query(_, query) => {
                self.replicas
                    .assert_same_answer(&self.host().rebuilt_copy(), query, session)
            }
            Step::Restart => self.without_effect(Replicas::restart),
            Step::Upgrade => self.without_effect(|replicas| replicas.on_both(Host::raise)),
            Step::Recover => self.without_effect(|replicas| replicas.on_both(Host::recover)),
            Step::Alter(options) => {
                self.without_effect(|replicas| replicas.on_both(|it| _ = it.alter_encoded(options)))
            }
        }
    }

    fn advance(&mut self, time: Duration) {
        self.replicas.on_both(|host| host.advance(time));
        self.compare_with_fresh_copy();
    }

    fn pass(&mut self, time: Duration) {
        self.advance(time);
        self.without_effect(|replicas| replicas.on_both(Host::tick));
    }

    /// Applies an entry that may end `session`. The session may also have ended before.
    fn end_session(
        &mut self,
        session: SessionId,
        change: SessionChange,
        end: fn(&mut Host<M>, SessionId),
    ) {
        let (due, was_open) = (self.due_timers(), self.is_open(session));
        self.replicas.on_both(|host| end(host, session));
        match was_open && !self.is_open(session) {
            true => self.after_step(&due, &Effect::Session(session, change)),
            false => self.after_step(&due, &Effect::Nothing),
        }
    }

    fn apply_command(&mut self, session: Option<SessionId>, drawn: &Drawn<M>) {
        let (due, operation) = (self.due_timers(), drawn.operation);
        let result = match session {
            Some(session) => {
                let sequence = self.host().next_sequence(session);
                let result = self.replicas.call(session, sequence, drawn);
                self.last_call = Some((session, sequence, result.clone()));
                result
            }
            None => Ok(self.replicas.on_both(|host| host.apply_loose(drawn))),
        };
        self.coverage.on_command(operation, result.is_ok());
        self.transcript.on_result(result.clone());
        let is_too_large = matches!(result, Err(Code::OutputTooLarge));
        self.coverage.has_large_output |= is_too_large;
        assert!(
            !(is_too_large && self.observer.has_model()),
            "{LARGE_OUTPUT}, so the model cannot see it"
        );
        let Ok(output) = result else {
            return self.after_step(&due, &Effect::Nothing);
        };
        let command = AppliedCommand {
            session,
            operation,
            bytes: &drawn.bytes,
            output: &output,
            machine: PhantomData,
        };
        self.after_step(&due, &Effect::Command(command));
        self.outputs.push(PastOutput {
            operation,
            session,
            bytes: output,
        });
    }

    /// Takes a step that applies no command and changes no session.
    fn without_effect(&mut self, step: impl FnOnce(&mut Replicas<M>)) {
        let due = self.due_timers();
        step(&mut self.replicas);
        self.after_step(&due, &Effect::Nothing);
    }

    /// Looks at the timers that the next entry will fire.
    fn due_timers(&self) -> DueTimers {
        let host = self.host();
        let due = host
            .pending_timers()
            .take_while(|it| it.deadline <= host.now());
        let kinds = Vec::from_iter(due.take(TIMERS_PER_ENTRY_MAX).map(|it| it.key.0));
        let needs_count = self.observer.has_model() && !kinds.is_empty();
        DueTimers {
            index: host.index(),
            version: host.version(),
            event_count: if needs_count {
                host.due_event_count()
            } else {
                0
            },
            kinds,
        }
    }

    /// Runs the checks that follow a step. `due` is from before the step, which may have applied no entry.
    fn after_step(&mut self, due: &DueTimers, effect: &Effect<'_, M>) {
        let has_entry = self.host().index() != due.index;
        if has_entry {
            let host = self.replicas.running();
            self.transcript.on_entry(host, due.kinds.len());
            host.last_events
                .iter()
                .for_each(|(_, bytes)| self.coverage.on_event(self.values, bytes));
            self.coverage.on_timers(
                host.pending_timers().map(|it| it.key.0),
                due.kinds.iter().copied(),
            );
        }
        self.compare_with_fresh_copy();
        self.replicas
            .assert_equal(self.host().version() != due.version);
        if has_entry {
            self.observer.on_entry(
                self.replicas.running(),
                effect,
                due.event_count,
                &mut self.coverage.rules,
            );
        }
        self.observer
            .check_state(&self.replicas, &mut self.coverage.rules);
    }

    /// Asserts that a machine which is rebuilt at the current index equals the running machine, and gives the same
    /// answers to random queries.
    fn compare_with_fresh_copy(&mut self) {
        let (Some(fresh), Some(random)) = (self.replicas.fresh_copy(), &mut self.query_random)
        else {
            return;
        };
        for _ in 0..QUERIES_PER_INDEX {
            let Some(query) = self.replicas.running().machine().draw_query(random) else {
                continue;
            };
            let open = Vec::from_iter(fresh.sessions().map(|(id, _)| Some(id)).chain([None]));
            let session = *random.pick(&open);
            let client = self
                .sessions
                .iter()
                .find(|it| Some(it.1) == session)
                .map(|it| it.0);
            // A query changes nothing, so it stays in the transcript only if it fails.
            self.transcript.push(Record::new(
                Step::Query(client, query.0.clone()),
                fresh.applied_index(),
            ));
            self.replicas.assert_same_answer(&fresh, &query.0, session);
            self.transcript.pop();
        }
    }

    fn session_of(&self, client: Client) -> Option<SessionId> {
        self.sessions
            .iter()
            .find(|it| it.0 == client)
            .map(|it| it.1)
    }

    fn is_open(&self, session: SessionId) -> bool {
        self.host().host.session(session).is_some()
    }
}

/// The timers that are due before a step, and the state of the group at that moment.
struct DueTimers {
    index: Index,
    version: u32,
    /// The first number of each timer's key.
    kinds: Vec<u64>,
    /// The number of events that the timers will publish. It is counted only for a model.
    event_count: usize,
}
