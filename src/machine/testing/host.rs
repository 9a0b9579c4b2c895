//! Runs a state machine in a unit test, without Raft, disks or a network.
//!
//! The test `Host` wraps the real `Host` that runs machines in a server, and turns method calls into committed log
//! entries. *Log time*, the machine's clock, advances only when the test says so.
//!
//! A machine can *keep* log entries, so that their data need not go into its checkpoints. Kept entries are also called
//! *live*. To *rebuild* the machine is to restore it from a checkpoint and from its kept entries, as a restart would.

use crate::encoding::codec::{Decode, Encode};
use crate::entries::command_header::CommandHeader;
use crate::entries::input::Input;
use crate::entries::limits::Limits;
use crate::entries::payload::{Open, SessionNumber};
use crate::entries::settings::Settings;
use crate::host::registry::Registry;
use crate::host::stopped::Stopped;
use crate::interface::operations::{Command, Operations, Query};
use crate::interface::timers::{Timer, TimerKey};
use crate::kept::entry::KeepingEntry;
use crate::results::answers::{Answers, Recipient};
use crate::results::code::Code;
use crate::testing::workload::{Drawn, DrawnQuery};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::any::Any;
use core::marker::PhantomData;
use core::time::Duration;
use margay_types::{ClientId, Index, LogTime, OperationId, Rules, SequenceNumber, SessionId, Term};

const NAME: &str = "tested";
pub(super) const SESSION_TIMEOUT_MS: u32 = 5_000;
const TERM: Term = Term::new(1);

/// The part of a failure message that explains why a rebuilt machine can differ from the running one.
pub(super) const LOST_STATE: &str = "`freeze` or `restore` misses a field, `reinstate` does not do what `apply` \
                                     did, or there is state that neither the residual nor a kept entry has";

/// Runs the state machine `M` in a test, like a group with a single replica. Commands and session changes are applied
/// at once, each as the next log entry.
///
/// # Examples
///
/// `Tickets` is a machine that starts with 100 tickets. It has the command `Buy` and the query `Left`.
///
/// ```
/// # use margay_machine::{Answer, Apply, Commit, Context, Machine, Never, Residual, View, operations};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)]
/// # pub struct Buy(u32);
/// # #[derive(Serialize, Deserialize)]
/// # pub struct Left;
/// # pub struct Tickets(u32);
/// # operations! { Tickets { command 1 Buy; query 1 Left; residual } }
/// # impl Machine for Tickets { type Options = (); type Event = Never; fn new(_: ()) -> Self { Self(100) } }
/// # impl Apply<Buy> for Tickets {
/// #     type Output = Option<u32>;
/// #     fn apply(&mut self, commit: Commit<Buy>, _: &mut Context<Self>) -> Option<u32> {
/// #         self.0 = self.0.checked_sub(commit.command.0)?;
/// #         Some(self.0)
/// #     }
/// # }
/// # impl Answer<Left> for Tickets {
/// #     type Output<'a> = u32;
/// #     fn answer(&self, _: Left, _: &View) -> u32 { self.0 }
/// # }
/// # impl Residual for Tickets {
/// #     type Frozen = u32;
/// #     fn freeze(&self) -> u32 { self.0 }
/// #     fn restore(_: (), left: u32) -> Self { Self(left) }
/// # }
/// use margay_machine::testing;
///
/// let mut host = testing::Host::<Tickets>::new();
/// let session = host.open();
/// assert_eq!(host.call(session, &Buy(70)), Some(30));
/// host.rebuild(); // restores the machine from a checkpoint, as a restart does
/// assert_eq!(host.query(session, &Left, |left| left), 30);
/// ```
pub struct Host<M> {
    registry: Registry,
    pub(super) host: crate::host::host::Host,
    answers: Answers,
    now: LogTime,
    /// The number of clients that `open` has created.
    client_count: u64,
    /// The encoded events that each session has received, and that the test has not taken yet.
    pub(super) received_events: BTreeMap<SessionId, Vec<Vec<u8>>>,
    /// The encoded events of the last entry with their receivers, in the order in which they were published.
    pub(super) last_events: Vec<(SessionId, Vec<u8>)>,
    /// The log time and payload of each command that the machine may keep as part of its state. `rebuild` passes the
    /// kept commands to the new machine, and removes the others from this map.
    log: BTreeMap<Index, (LogTime, Vec<u8>)>,
    /// Whether the machine is rebuilt after each log entry.
    always_rebuilds: bool,
    machine: PhantomData<fn(&M)>,
}

impl<M: Operations> Default for Host<M> {
    fn default() -> Self {
        Self::new()
    }
}

/// The result of a call: the encoded output, or the code that says why there is none.
pub(super) type CallResult = Result<Vec<u8>, Code>;

impl<M: Operations> Host<M> {
    /// Creates a group with the machine's default options.
    #[must_use]
    pub fn new() -> Self {
        Self::with_options(&[])
    }

    /// Creates a group with the machine options `options`.
    #[must_use]
    pub fn of(options: &M::Options) -> Self
    where
        M::Options: Encode,
    {
        let mut bytes = Vec::new();
        options.encode(&mut bytes);
        Self::with_options(&bytes)
    }

    /// Creates a group with options that are already encoded.
    ///
    /// # Panics
    /// If the machine does not accept the options.
    #[must_use]
    pub fn with_options(options: &[u8]) -> Self {
        Self::of_version(M::VERSION, options)
    }

    /// Creates a group that runs version `version` of the machine. `options` must be encoded as that version expects,
    /// or be empty to select the default options. The group refuses commands whose [`crate::Apply::SINCE`] is a later
    /// version.
    ///
    /// # Panics
    /// If the machine does not support the version, or does not accept the options.
    #[must_use]
    pub fn of_version(version: u32, options: &[u8]) -> Self {
        let registry = Registry::new().machine::<M>(NAME);
        let (oldest, newest) = (M::VERSION_OLDEST, M::VERSION);
        assert!(
            (oldest..=newest).contains(&version),
            "the machine has the versions {oldest} to {newest}, and not {version}"
        );
        let machine = (NAME, version);
        let mut host =
            crate::host::host::Host::of_version(&registry, machine, options, Limits::default())
                .expect("options of a test are the machine's");
        host.rules = Rules::NEWEST;
        Self {
            registry,
            host,
            answers: Answers::new(),
            now: LogTime::ZERO,
            client_count: 0,
            received_events: BTreeMap::new(),
            last_events: Vec::new(),
            log: BTreeMap::new(),
            always_rebuilds: false,
            machine: PhantomData,
        }
    }

    /// Advances log time (the machine's clock) without applying an entry. The next entry has the new time.
    pub fn advance(&mut self, by: Duration) {
        let nanoseconds = u64::try_from(by.as_nanos()).expect("a test is shorter than 584 years");
        self.now = self.now.plus_ns(nanoseconds);
    }

    /// Lets `time` pass on the machine's clock, and fires the timers that become due. Unlike `advance`, this calls
    /// `tick` at the deadline of each timer. Sessions do not expire by themselves.
    pub fn pass(&mut self, time: Duration) {
        let begin = self.now;
        self.advance(time);
        let end = core::mem::replace(&mut self.now, begin);
        while let Some(due) = self
            .host
            .timers
            .as_ref()
            .and_then(|it| it.next_deadline())
            .filter(|due| *due <= end)
        {
            self.now = self.now.max(due);
            self.tick();
        }
        self.now = end;
    }

    /// Makes this host call [`Self::rebuild`] after each log entry.
    #[must_use]
    pub fn rebuilding(self) -> Self {
        Self {
            always_rebuilds: true,
            ..self
        }
    }

    /// Takes the events that `session` has received since they were last taken.
    pub fn events(&mut self, session: SessionId) -> Vec<M::Event> {
        let events = self.received_events.remove(&session).unwrap_or_default();
        let events = events.iter().map(|bytes| M::Event::decode(bytes));
        events
            .map(|event| event.expect("it was read when it was published"))
            .collect()
    }

    /// Returns the keys of the pending timers, in the order in which they fire.
    #[must_use]
    pub fn timers(&self) -> Vec<TimerKey> {
        self.pending_timers().map(|timer| timer.key).collect()
    }

    /// Returns the pending timers, in the order in which they fire.
    pub(super) fn pending_timers(&self) -> impl Iterator<Item = &Timer> {
        self.host.timers.iter().flat_map(|timers| timers.iter())
    }

    /// Returns the log time that the next entry gets.
    pub(super) const fn now(&self) -> LogTime {
        self.now
    }

    /// Returns how many events the timers that are due would publish at the next entry. This tries a tick on a copy.
    pub(super) fn due_event_count(&self) -> usize {
        let (mut copy, mut answers) = (self.rebuilt_copy(), Answers::new());
        // If a timer panics, the real entry reports that.
        let _ = copy.apply(
            self.index().next(),
            self.now,
            TERM,
            Input::Tick,
            &mut answers,
        );
        answers.events().len()
    }

    /// If the last entry tried to publish an event to a session that was not open, returns that session.
    pub(super) fn missed_receiver(&self) -> Option<SessionId> {
        self.answers.effects.side.publications.missing_receiver
    }

    /// Opens a session for a new client.
    pub fn open(&mut self) -> SessionId {
        self.client_count += 1;
        let client = ClientId::new(u128::from(self.client_count).to_le_bytes());
        let open = Open::new(client, 1, SESSION_TIMEOUT_MS);
        SessionId::new(self.apply(Input::Open(&open)).number())
    }

    /// Closes a session, as its client would.
    pub fn close(&mut self, session: SessionId) {
        self.apply(Input::Close(session));
    }

    /// Simulates a client that falls silent. Lets the session's timeout of five seconds pass, as [`Self::pass`] does,
    /// and then expires the session. Other sessions stay open.
    ///
    /// # Panics
    /// If the session is not open.
    pub fn time_out(&mut self, session: SessionId) {
        let is_open = self.host.session(session).is_some();
        assert!(is_open, "session {session} is not open");
        self.pass(Duration::from_millis(SESSION_TIMEOUT_MS.into()));
        self.expire(session);
    }

    /// Applies a leader's proposal to expire a session. The session ends only if it has been silent for five seconds:
    /// see [`Self::time_out`].
    pub fn expire(&mut self, session: SessionId) {
        self.apply(Input::Expire(&[SessionNumber::new(session)]));
    }

    /// Applies a tick, which is an entry that only carries the current log time. Timers that are due fire, at most 32
    /// per tick (`TIMERS_PER_ENTRY_MAX`).
    pub fn tick(&mut self) {
        self.apply(Input::Tick);
    }

    /// Simulates a disaster recovery in which no entries were lost. A real one is a restore from a backup, or a forced
    /// recovery. The [`crate::Context::serial`] of the next entry jumps to a higher range.
    pub fn recover(&mut self) {
        self.host.on_recovered(1);
    }

    /// Sets the cluster version (`Rules`), which selects how Margay itself applies entries. Use this to test a machine
    /// in a cluster whose upgrade is not finalized.
    #[doc(hidden)]
    pub fn set_rules(&mut self, rules: Rules) {
        self.host.rules = rules;
    }

    /// Raises the group to the newest version of the machine, as `margay upgrade finalize` does.
    ///
    /// # Panics
    /// If the group already runs the newest version, or if that version does not accept the group's options.
    pub fn raise(&mut self) {
        let (from, to) = (self.version(), M::VERSION);
        assert!(from < to, "version {to} is in force already");
        let settings = self.host.raised_settings(Rules::NEWEST, to);
        let settings = settings
            .unwrap_or_else(|| panic!("version {to} does not accept the options of {from}"));
        let settings = Settings::decode(&settings).expect("they were written just now");
        self.apply(Input::Raise(settings));
    }

    /// Changes the options of the group, as `margay keyspace alter` does.
    ///
    /// # Errors
    /// Returns the reason if the options cannot change, such as the error of
    /// [`Machine::may_alter`](crate::Machine::may_alter).
    pub fn alter(&mut self, options: &M::Options) -> Result<(), String> {
        let mut bytes = Vec::new();
        M::write_options(options, &mut bytes);
        self.alter_encoded(&bytes)
    }

    /// Like [`Self::alter`], for options that are already encoded.
    pub(super) fn alter_encoded(&mut self, options: &[u8]) -> Result<(), String> {
        let settings = self.host.altered_settings(options)?;
        self.apply(Input::Raise(
            Settings::decode(&settings).expect("they were written just now"),
        ));
        Ok(())
    }

    /// Returns the version of the machine that the group runs.
    pub(super) fn version(&self) -> u32 {
        self.host.machine().1
    }

    /// Applies a command in a session, and returns its output.
    ///
    /// # Panics
    /// If there is no output, for example because the session has ended or the output is too large.
    pub fn call<C: Command<M>>(&mut self, session: SessionId, command: &C) -> C::Output {
        let drawn = Drawn::command(command);
        let sequence = self.next_sequence(session);
        let bytes = self.call_encoded(session, sequence, &drawn);
        let bytes = bytes.unwrap_or_else(|code| panic!("the call came to {code:?}"));
        C::Output::decode(&bytes).expect("an output decodes as its own type")
    }

    /// Applies a *loose* command, and returns its output. A loose command is sent without a session (the consistency
    /// level `None`).
    ///
    /// # Panics
    /// If the machine does not set `TAKES_LOOSE_COMMANDS`, or if there is no output.
    pub fn call_loose<C: Command<M>>(&mut self, command: &C) -> C::Output {
        assert!(M::TAKES_LOOSE_COMMANDS, "set `TAKES_LOOSE_COMMANDS`");
        let bytes = self.apply_loose(&Drawn::command(command));
        C::Output::decode(&bytes).expect("the command has an output")
    }

    /// Applies an already encoded command without a session, and returns its encoded output.
    pub(super) fn apply_loose(&mut self, drawn: &Drawn<M>) -> Vec<u8> {
        let mut payload = CommandHeader::without_session(drawn.operation)
            .bytes()
            .to_vec();
        payload.extend_from_slice(&drawn.bytes);
        self.host
            .check_command(&payload)
            .unwrap_or_else(|refusal| panic!("the command is refused: {refusal:?}"));
        self.apply_command(drawn.operation, payload);
        let answer = self
            .answers
            .iter()
            .find(|it| it.recipient == Recipient::WithoutSession);
        answer.expect("every command is answered").output.to_vec()
    }

    /// Runs a query in a session, and passes the answer to `inspect`.
    ///
    /// # Panics
    /// If the query fails.
    pub fn query<Q: Query<M>, R>(
        &self,
        session: SessionId,
        query: &Q,
        inspect: impl FnOnce(Q::Output<'_>) -> R,
    ) -> R {
        let answer = answer(&self.host, &DrawnQuery::new(query).0, Some(session));
        inspect(Q::Output::decode(&answer).expect("an answer decodes as its own type"))
    }

    /// Returns the indexes of the *live* log entries, in ascending order. These are the entries that the machine keeps:
    /// see `ApplyKept`.
    #[must_use]
    pub fn live(&self) -> Vec<Index> {
        let entries = self.host.live().into_iter();
        let entries = entries.flat_map(|live| live.from(Index::ZERO));
        entries.map(|entry| entry.index).collect()
    }

    /// Returns the numbers of the parts that the machine keeps of the entry at `index`, in ascending order. A command
    /// that carries several items can be kept in parts, which are released separately.
    #[must_use]
    pub fn live_parts(&self, index: Index) -> Vec<u16> {
        let live = self.host.live().filter(|live| live.get(index).is_some());
        live.map_or_else(Vec::new, |live| live.parts(index).collect())
    }

    /// Returns the index of the last applied entry. Right after `call`, this is the index of that command.
    #[must_use]
    pub fn index(&self) -> Index {
        self.host.applied_index()
    }

    /// Returns the machine in its current state.
    ///
    /// # Panics
    /// If the machine has panicked before.
    #[must_use]
    pub fn machine(&self) -> &M {
        let machine: &dyn Any = self.host.machine.as_deref().expect("it has not stopped");
        machine.downcast_ref().expect("the host has no other type")
    }

    /// Returns the underlying `Host`, the type that runs machines in a server.
    #[must_use]
    pub fn host(&self) -> &crate::host::host::Host {
        &self.host
    }

    /// Simulates a restart. Takes a checkpoint, restores a new machine from the checkpoint and the kept log entries,
    /// and continues with the new machine.
    ///
    /// # Panics
    /// If the restored machine differs from the running one.
    pub fn rebuild(&mut self) {
        self.host = self.rebuilt_copy();
        let live = self.host.live();
        self.log
            .retain(|index, _| live.is_some_and(|live| live.get(*index).is_some()));
    }

    /// Returns a new host that is restored from a checkpoint of this one and from the kept entries. Panics if its
    /// digest differs.
    pub(super) fn rebuilt_copy(&self) -> crate::host::host::Host {
        let frozen = self
            .host
            .freeze()
            .unwrap_or_else(|stopped| panic!("{stopped:?}"));
        let mut bytes = Vec::new();
        frozen.encode(&mut bytes);
        let mut host = crate::host::host::Host::restore(&self.registry, &bytes)
            .unwrap_or_else(|error| panic!("its own checkpoint does not restore: {error:?}"));
        while let Some(next) = host.next_to_reinstate() {
            let (time, payload) = &self.log[&next.index];
            host.reinstate(&keeping_entry(next.index, *time, payload))
                .unwrap_or_else(|stopped| panic!("the rebuild has stopped: {}", stopped.message));
        }
        assert!(
            host.digest() == self.host.digest(),
            "the machine rebuilt at {} differs from the running one: {LOST_STATE}",
            self.index()
        );
        host
    }

    pub(super) fn next_sequence(&self, session: SessionId) -> SequenceNumber {
        let view = self.host.session(session);
        view.map_or(SequenceNumber::new(1), |view| view.applied.next())
    }

    /// Applies the already encoded command `drawn` in `session`, under the given sequence number.
    pub(super) fn call_encoded(
        &mut self,
        session: SessionId,
        sequence: SequenceNumber,
        drawn: &Drawn<M>,
    ) -> CallResult {
        let header = CommandHeader::new(session, sequence, sequence, drawn.operation);
        let mut payload = header.bytes().to_vec();
        payload.extend_from_slice(&drawn.bytes);
        self.host
            .check_command(&payload)
            .unwrap_or_else(|refusal| panic!("the command is refused: {refusal:?}"));
        self.apply_command(drawn.operation, payload);
        let wanted = Recipient::Command { session, sequence };
        let mut found = self
            .answers
            .iter()
            .filter(|answer| answer.recipient == wanted);
        let answer = found.next().expect("every command is answered");
        if answer.code == Code::Output {
            // A repeated sequence number gets the cached output of the earlier command, which may have a different
            // type. So check only outputs that the entry just applied has produced.
            assert!(
                answer.index < self.host.applied_index() || (drawn.is_valid_output)(answer.output),
                "the output of command {} does not read back",
                drawn.operation
            );
            Ok(answer.output.to_vec())
        } else {
            Err(answer.code)
        }
    }

    /// Applies a command as the next entry. If the machine may keep commands of this operation, also stores the payload
    /// in `log`. The 3 below is the entry kind `COMMAND_PLAIN`, for a command that cannot be kept.
    fn apply_command(&mut self, operation: OperationId, payload: Vec<u8>) {
        if !self.host.keeps(operation) {
            self.apply(Input::decode(3, &payload).expect("it was checked before"));
            return;
        }
        self.answers.clear();
        let index = self.host.applied_index().next();
        let entry = keeping_entry(index, self.now, &payload);
        let applied = self.host.apply_keeping(&entry, &mut self.answers);
        self.log.insert(index, (self.now, payload));
        self.after_apply(applied);
    }

    fn apply(&mut self, input: Input<'_>) -> Index {
        self.answers.clear();
        let index = self.host.applied_index().next();
        let applied = (self.host).apply(index, self.now, TERM, input, &mut self.answers);
        self.after_apply(applied);
        index
    }

    /// Collects the events that the entry has published, and rebuilds the machine if `always_rebuilds` is set.
    fn after_apply(&mut self, applied: Result<(), Stopped>) {
        applied.unwrap_or_else(|stopped| panic!("the host has stopped: {stopped:?}"));
        self.last_events.clear();
        for &(session, number) in self.answers.events() {
            let mut pending = self.host.events_after(session, number - 1);
            if let Some((_, event)) = pending.next().filter(|(first, _)| *first == number) {
                let decodes = M::Event::decode(event.bytes).is_ok();
                assert!(decodes, "the event at {} does not read back", event.index);
                self.last_events.push((session, event.bytes.to_vec()));
                self.received_events
                    .entry(session)
                    .or_default()
                    .push(event.bytes.to_vec());
            }
        }
        if self.always_rebuilds {
            self.rebuild();
        }
    }
}

/// Runs a query, and returns its encoded answer.
pub(super) fn answer<M>(
    host: &crate::host::host::Host,
    query: &Drawn<M>,
    session: Option<SessionId>,
) -> Vec<u8> {
    let mut answer = Vec::new();
    let answered = host.answer(query.operation, &query.bytes, session, &mut answer);
    answered.unwrap_or_else(|error| panic!("the query came to {error:?}"));
    assert!(
        (query.is_valid_output)(&answer),
        "the answer to query {} does not read back",
        query.operation
    );
    answer
}

/// Decodes `payload` as a command entry that the machine may keep.
fn keeping_entry(index: Index, time: LogTime, payload: &[u8]) -> KeepingEntry<'_> {
    let bytes = u32::try_from(payload.len()).expect("a command is smaller than 4 GiB");
    KeepingEntry::decode((index, time, TERM), (0, bytes), payload).expect("it was checked before")
}
