//! The client's protocol as a state machine: time and bytes in, bytes and completions out.
//!
//! A driver calls these functions repeatedly, in any order and as often as it likes:
//!
//! ```text
//!   on_time(now)                            does what is due: retries, keep-alives, deadlines
//!   next_dial() -> dial it                  then on_connected, or on_closed when it fails
//!   next_hangup() -> close it               the protocol has forgotten it already
//!   next_unsent(), unsent() -> send         then on_sent
//!   on_received(connection, bytes)          bytes in
//!   next_completion()                       events for the application
//!   due_ns()                                the latest time for the next on_time
//! ```
//!
//! Files in this folder: `links` (connections) and `link_tls` (their TLS),
//! `binding` (sessions find their leader), `answers` and `reaction` (what
//! a response means), `overload`, `events`, `query_submission`, `queries` and `replies`, `readers` (sessions at
//! followers), `renewal` (whether a session lives), `positions` (for tokens), `maps`, `contacts` (nodes come and go),
//! `endpoint_fallback` (forwarded ports), `keyed` (sessions of idempotency keys), `probes` (silent leaders) and
//! `timers`. `request_number` packs into a request number what is needed to find the request of an answer. These files
//! make the decisions; their data is in `state`.
//!
//! Invariants:
//! * Commands of a session are sent and complete in the order of their numbers.
//! * A command that is resent has the same operation and bytes as before.
//! * Each retry waits longer than the one before. Only the first redirects to a known leader do not wait.

mod answers;
mod binding;
mod completion;
mod contacts;
mod endpoint_fallback;
mod events;
mod keyed;
pub mod keys;
mod link_tls;
mod links;
mod maps;
mod overload;
mod positions;
mod probes;
mod queries;
mod query_submission;
mod reaction;
mod readers;
mod renewal;
mod replies;
mod request_number;
mod state;
mod timers;

pub use crate::strategy::IdempotencyKey;
pub use completion::{Completion, Outcome};
pub use keys::{ConnectionId, QueryKey, SessionKey};
pub use state::contact::Contact;
pub use state::query::Question;
pub(crate) use state::renewals::suspension_ns;

use crate::error::SubmitError;
use crate::options::Options;
use crate::strategy::{ReadAt, Renewal, Strategy};
use crate::tls::Tls;
use completion::Completions;
use margay_machine::{CommandHeader, Level};
use margay_types::Overflow;
use margay_types::{ClientId, GroupId, Index, OperationId, Random, SequenceNumber};
use margay_wire::Refusal;
use margay_wire::admin::{Map, SlotMap};
use margay_wire::client::Attach;
use state::link::{Link, Target};
use state::map_search::MapSearch;
use state::overload_queue::OverloadQueue;
use state::query::Queries;
use state::read_binding::ReadBinding;
use state::renewals::Renewals;
use state::router::Router;
use state::session::{Binding, CloseStage, Session, Sessions};
use state::timer::Timer;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A connection that the driver should open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dial {
    /// Identifies the connection in all later calls.
    pub connection: ConnectionId,
    /// `host:port`.
    pub address: String,
}

/// The whole client, without sockets or a clock.
#[derive(Debug)]
pub struct Protocol {
    options: Options,
    tls: Option<Tls>,
    /// A buffer for what records of TLS say.
    plain: Vec<u8>,
    client: ClientId,
    /// Sessions opened so far. Each session gets its own client id.
    opened_count: u64,
    random: Random,
    now_ns: u64,
    endpoints: Vec<String>,
    endpoint_cursor: usize,
    router: Router,
    maps: MapSearch,
    links: Vec<Link>,
    link_of: BTreeMap<Target, u32>,
    sessions: Sessions,
    /// One for each group whose leader is overloaded.
    overload_queues: BTreeMap<GroupId, OverloadQueue>,
    queries: Queries,
    asked_count: usize,
    timers: BTreeSet<(u64, Timer)>,
    /// Lower bound of the deadlines of all commands and queries.
    deadline_ns: u64,
    dials: VecDeque<Dial>,
    hangups: VecDeque<ConnectionId>,
    /// Connections with bytes to send, each at most once.
    unsent: VecDeque<ConnectionId>,
    completions: Completions,
    /// Sessions that have received events, and not acknowledged them yet.
    unacknowledged: Vec<SessionKey>,
    /// Memory of an event that was passed on, for the next one that arrives.
    spare_payload: Vec<u8>,
    /// Commands of level `Linearizable` whose events were not received by all.
    unreceived: BTreeSet<(SessionKey, SequenceNumber)>,
    /// Number of answers that refused a command.
    refused_count: u64,
    /// Why the last failed connection failed; `None` again once a connection is ready.
    last_failure: Option<String>,
    /// Since when every address has belonged to another cluster.
    other_cluster_since_ns: Option<u64>,
    /// Sessions that were confirmed or suspended.
    changed: BTreeSet<SessionKey>,
    /// What the tokens demand that this client was given.
    token_floors: BTreeMap<GroupId, (u32, Index)>,
    /// What sessions had seen that have ended, and requests without a session.
    seen_elsewhere: BTreeMap<GroupId, (u32, Index)>,
}

impl Protocol {
    /// Creates a client of the cluster at these addresses. `client` must be random: if two clients had the same id,
    /// their sessions would replace each other. `seed` determines the jitter. Call [`Self::on_time`] before anything
    /// else, to set the clock.
    ///
    /// # Panics
    /// When there is no address.
    #[must_use]
    pub fn new(options: Options, endpoints: Vec<String>, client: ClientId, seed: u64) -> Self {
        assert!(
            !endpoints.is_empty(),
            "a client needs an address to begin with"
        );
        let mut random = Random::new(seed);
        let start = usize::try_from(random.below(1 << 16)).unwrap_or_default();
        Self {
            options: options.bounded(),
            tls: None,
            plain: Vec::new(),
            client,
            opened_count: 0,
            random,
            now_ns: 0,
            endpoint_cursor: 0,
            endpoints,
            router: Router::new(start),
            maps: MapSearch {
                node_cursor: start,
                ..MapSearch::default()
            },
            links: Vec::new(),
            link_of: BTreeMap::new(),
            sessions: Sessions::default(),
            overload_queues: BTreeMap::new(),
            queries: Queries::new(),
            asked_count: start,
            timers: BTreeSet::new(),
            deadline_ns: u64::MAX,
            dials: VecDeque::new(),
            hangups: VecDeque::new(),
            unsent: VecDeque::new(),
            completions: Completions::default(),
            unacknowledged: Vec::new(),
            spare_payload: Vec::new(),
            unreceived: BTreeSet::new(),
            refused_count: 0,
            last_failure: None,
            other_cluster_since_ns: None,
            changed: BTreeSet::new(),
            token_floors: BTreeMap::new(),
            seen_elsewhere: BTreeMap::new(),
        }
    }

    /// The newest map; `None` until the first one has arrived.
    #[must_use]
    pub const fn map(&self) -> Option<&Map> {
        self.router.map()
    }

    /// The newest map with the slots of keyspaces, which say which group has a key.
    #[must_use]
    pub fn slot_map(&self) -> Option<SlotMap> {
        self.router.slot_map()
    }

    /// Why the last failed connection failed, as text; `None` if a connection became ready since.
    #[must_use]
    pub fn last_failure(&self) -> Option<&str> {
        self.last_failure.as_deref()
    }

    /// Why the commands of a session get no answer at present, as text.
    #[must_use]
    pub fn obstacle(&self, key: SessionKey) -> Option<String> {
        let refusal = self.sessions.get(key).and_then(|session| session.obstacle);
        let overloaded = Refusal::Overloaded { retry_after_ms: 0 };
        let refusal = refusal
            .or(self.awaits_turn(key).then_some(overloaded))
            .or_else(|| self.stranger())
            .map(|refusal| refusal.to_string());
        refusal.or_else(|| self.last_failure.clone())
    }

    /// Whether a connection to some node is ready.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.links.iter().any(Link::is_ready)
    }

    /// The timeout of its sessions.
    #[must_use]
    pub const fn session_timeout_ms(&self) -> u32 {
        self.options.session_timeout_ms
    }

    /// Largest payload of a command or a query, in bytes.
    #[must_use]
    pub const fn command_bytes_max(&self) -> usize {
        self.options.command_bytes_max
    }

    /// Number of answers so far that refused a command, even if the command succeeded later. It grows quickly when the
    /// cluster is overloaded.
    #[must_use]
    pub const fn refused_count(&self) -> u64 {
        self.refused_count
    }

    /// Opens a session in a group. `Opened` or `NotOpened` reports the result later.
    pub fn open_session(&mut self, group: GroupId) -> SessionKey {
        self.open_session_with(group, Overflow::default())
    }

    /// The same, with a policy for the case that the session cannot keep up with its events.
    pub fn open_session_with(&mut self, group: GroupId, overflow: Overflow) -> SessionKey {
        let strategy = Strategy {
            overflow,
            ..Strategy::default()
        };
        self.open_session_as(group, strategy)
    }

    /// The same, with all choices.
    pub fn open_session_as(&mut self, group: GroupId, strategy: Strategy) -> SessionKey {
        if let Some(key) = strategy.key {
            return self.open_keyed(group, key);
        }
        let mut bytes = self.client.bytes();
        for (byte, count) in bytes.iter_mut().zip(self.opened_count.to_le_bytes()) {
            *byte ^= count;
        }
        self.opened_count += 1;
        let timeout_ms = self.options.session_timeout_ms;
        let session = Session::new(group, ClientId::new(bytes), timeout_ms);
        let read_at = Some(strategy.read_at).filter(|at| *at != ReadAt::Leader);
        self.asked_count = self.asked_count.wrapping_add(read_at.is_some().into());
        // The answers to renewals also show whether a follower is behind with events.
        let renewal = strategy.renewal.or(read_at.map(|_| Renewal::Steady));
        let key = self.sessions.insert(Session {
            overflow: strategy.overflow,
            reading: read_at.map(|at| Box::new(ReadBinding::new(at, self.asked_count))),
            renewals: renewal.map(|pace| Box::new(Renewals::new(pace))),
            ..session
        });
        self.bind(key);
        key
    }

    /// Closes a session after the outcomes of all its commands are known.
    pub fn close_session(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        if session.closing == CloseStage::No {
            session.closing = CloseStage::Wanted;
        }
        if session.is_keyed() {
            return self.leave_keyed(key, Refusal::SessionClosed);
        }
        self.transmit(key);
    }

    /// Whether the session accepts another command now.
    #[must_use]
    pub fn has_room(&self, key: SessionKey) -> bool {
        self.sessions.get(key).is_some_and(|session| {
            session.identity.is_some()
                && session.closing == CloseStage::No
                && session.has_capacity(self.options.session_bytes_max)
        })
    }

    /// Number of commands of a session that are not completed.
    #[must_use]
    pub fn in_flight(&self, key: SessionKey) -> usize {
        self.sessions
            .get(key)
            .map_or(0, |session| session.sequencer.len())
    }

    /// Highest index that a session has seen. Another session that starts from it reads no older state.
    #[must_use]
    pub fn seen(&self, key: SessionKey) -> Option<Index> {
        self.sessions.get(key).map(|session| session.seen)
    }

    /// How often an operator has recovered the group of a session. `None` while the session is not open.
    #[must_use]
    pub fn recoveries(&self, key: SessionKey) -> Option<u32> {
        Some(self.sessions.get(key)?.identity?.incarnation)
    }

    /// The request that attaches a session on a connection outside of this client. Test programs use it to send
    /// commands a second time and check that they are not applied twice. `None` while the session is not open.
    #[must_use]
    pub fn attach_elsewhere(&self, key: SessionKey) -> Option<Attach> {
        let session = self.sessions.get(key)?;
        let identity = session.identity?;
        Some(Attach {
            client: session.client,
            session: identity.session,
            events_received: session.events_received,
            group: session.group,
            incarnation: identity.incarnation,
        })
    }

    /// Submits a command. `encode` appends the operation's bytes. When the deadline passes, the protocol only reports
    /// `Pending`.
    ///
    /// # Errors
    /// When the command was not accepted. Nothing has changed.
    pub fn submit(
        &mut self,
        key: SessionKey,
        operation: OperationId,
        deadline_ns: u64,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<SequenceNumber, SubmitError> {
        self.submit_at(key, operation, Level::Sequential, deadline_ns, encode)
    }

    /// Submits a command that completes when the events that it publishes are received, or when it has waited long
    /// enough for that. [`Self::take_unreceived`] then says which.
    ///
    /// # Errors
    /// See [`Self::submit`].
    pub fn submit_linearizable(
        &mut self,
        key: SessionKey,
        operation: OperationId,
        deadline_ns: u64,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<SequenceNumber, SubmitError> {
        self.submit_at(key, operation, Level::Linearizable, deadline_ns, encode)
    }

    pub(crate) fn submit_at(
        &mut self,
        key: SessionKey,
        operation: OperationId,
        level: Level,
        deadline_ns: u64,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<SequenceNumber, SubmitError> {
        let session = self.sessions.get_mut(key).ok_or(SubmitError::NotOpen)?;
        let identity = session.identity.ok_or(SubmitError::NotOpen)?;
        if session.closing != CloseStage::No {
            return Err(SubmitError::NotOpen);
        }
        if !session.has_capacity(self.options.session_bytes_max) {
            return Err(SubmitError::WindowFull);
        }
        let received = Some(session.events_received).filter(|it| *it > session.events_logged);
        session.events_logged = session.events_received;
        let encode = |out: &mut Vec<u8>| {
            CommandHeader::amend(out, level, received);
            encode(out);
        };
        let sequence = session
            .sequencer
            .submit(identity.session, operation, deadline_ns, encode);
        let (bytes, bytes_max) = (
            session.sequencer.newest_bytes(),
            self.options.command_bytes_max,
        );
        if bytes > bytes_max {
            session.sequencer.take_back();
            return Err(SubmitError::TooLarge { bytes, bytes_max });
        }
        if session.is_paused(self.now_ns) {
            self.skip_blocker_of(key, operation);
        }
        self.deadline_ns = self.deadline_ns.min(deadline_ns);
        self.transmit(key);
        Ok(sequence)
    }

    /// Cancels a command by skipping its number. The command still completes, and its outcome says whether the command
    /// or the skip was applied. `Skipped` means that the command never will be.
    pub fn give_up(&mut self, key: SessionKey, sequence: SequenceNumber) {
        self.cancel(key, sequence);
    }

    /// Resends everything in flight, on another connection if there are several to the shard. Test programs use it to
    /// create duplicates. Nothing is applied twice, and each command completes once.
    pub fn repeat_in_flight(&mut self, key: SessionKey) {
        self.resend_in_flight(key);
    }

    /// The next event for the application.
    pub fn next_completion(&mut self) -> Option<Completion<'_>> {
        self.completions.take()
    }

    /// Whether a session is bound to a connection now, so that its commands are sent at once.
    #[must_use]
    pub fn is_bound(&self, key: SessionKey) -> bool {
        self.sessions
            .get(key)
            .is_some_and(|session| matches!(session.binding, Binding::Bound(..)))
    }
}

#[cfg(test)]
mod tests;
