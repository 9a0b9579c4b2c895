//! Implements the client's protocol as a state machine without I/O. Its inputs are the application's requests, the
//! time and received bytes. Its outputs are bytes to send, and *completions*, which are notifications for the
//! application.
//!
//! A *driver* owns the sockets and the clock. It calls these functions repeatedly, in any order and as often as it
//! likes:
//!
//! ```text
//!   on_time(now)                     runs the retries, keep-alives and deadlines that are due
//!   next_dial()                      a connection to dial; report on_connected, or on_closed if that fails
//!   next_hangup()                    a connection to close; the protocol has already forgotten it
//!   next_unsent(), unsent()          bytes to send; report on_sent
//!   on_received(.., bytes, now)      passes received bytes in
//!   next_completion()                the next notification for the application
//!   due_ns()                         the latest time for the next call of on_time
//! ```
//!
//! This module uses these terms:
//!
//! * A *session* numbers its commands, so that each is applied once. It belongs to one Raft group, and is *bound* to a
//!   connection to that group's leader.
//! * The *map* is the client's copy of the cluster's nodes, groups and keyspaces. The client finds the leaders through
//!   it.
//! * A *link* holds the connection to one destination, and persists across reconnects.
//! * An *endpoint* is a node address that the user gave.
//! * A *skip* is a no-op that replaces a command which the client gives up. It has the command's sequence number.
//! * An *event* is a message that a state machine publishes to a session.
//! * A *renewal* is a request by which the leader confirms that a session is still open.
//! * In a *forced recovery*, an operator restarts a group that has lost its quorum.
//!
//! The submodule `state` holds the data structures. The other submodules hold the logic:
//!
//! * Connections: `links`, `link_tls`, `endpoint_fallback` (forwarded ports) and `probes` (silent leaders).
//! * The cluster: `maps` fetches the map, `endpoint_comparison` refuses endpoints of different clusters, and
//!   `contacts` follows nodes that join and leave.
//! * Sessions: `binding` finds the leader, `readers` binds a session to a follower for reading, `renewal` sends the
//!   renewals, and `keyed` handles the sessions of idempotency keys.
//! * Commands and events: `answers` and `reaction` handle responses, `overload` applies backpressure, and `events`
//!   orders events and answers.
//! * Queries: `query_submission`, `queries` (routing), `replies`, and `positions` (the log indexes that reads must
//!   reflect).
//! * Shared parts: `completion`, `keys`, `timers`, and `request_number`, which matches responses to requests.
//!
//! Invariants:
//! * The commands of a session are sent in the order of their sequence numbers, and complete in that order.
//! * A resent command has the same operation id and the same operation bytes as before, unless a skip has replaced it.
//! * Retries back off exponentially, with jitter and up to a maximum. Only the first few retries, such as redirects to
//!   a known leader, are immediate.

mod answers;
mod binding;
mod completion;
mod contacts;
mod endpoint_comparison;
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
use state::recovery_order::RecoveryOrder;
pub(crate) use state::recovery_order::is_count;
use state::renewals::Renewals;
use state::router::Router;
use state::session::{Binding, CloseStage, Session, Sessions};
use state::sightings::Sightings;
use state::timer::Timer;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A connection that the driver should open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dial {
    /// Identifies the connection in all later calls.
    pub connection: ConnectionId,
    /// The address to dial, as `host:port`.
    pub address: String,
}

/// The complete logic of a client, as a state machine without sockets or a clock. The caller does the I/O and supplies
/// the time.
#[derive(Debug)]
pub struct Protocol {
    options: Options,
    tls: Option<Tls>,
    /// A reusable buffer for the plaintext of received TLS records.
    plain: Vec<u8>,
    client: ClientId,
    /// The number of sessions opened so far, apart from those of idempotency keys. Each new session presents the client
    /// id `client` XOR this number, so that the sessions do not replace each other.
    opened_count: u64,
    random: Random,
    now_ns: u64,
    endpoints: Vec<String>,
    /// A rotating index that spreads the requests for the map. It selects the next endpoint to dial, and the first link
    /// to try.
    endpoint_cursor: usize,
    /// The current map, and the presumed leader of each group.
    router: Router,
    /// The progress of the requests for the map.
    maps: MapSearch,
    sightings: Sightings,
    links: Vec<Link>,
    /// The position in `links` of the link to each destination.
    link_by_target: BTreeMap<Target, u32>,
    sessions: Sessions,
    /// The queue of waiting sessions for each group whose leader is overloaded.
    overload_queues: BTreeMap<GroupId, OverloadQueue>,
    queries: Queries,
    /// A counter with a random start. It spreads reads over the members of a group, both for single queries and for
    /// sessions that read at a follower.
    spread_counter: usize,
    timers: BTreeSet<(u64, Timer)>,
    /// No command or query has a deadline before this time.
    deadline_ns: u64,
    dials: VecDeque<Dial>,
    hangups: VecDeque<ConnectionId>,
    /// The connections that have new bytes to send.
    unsent: VecDeque<ConnectionId>,
    completions: Completions,
    /// The sessions that have received events and have not acknowledged them yet.
    unacknowledged: Vec<SessionKey>,
    /// The buffer of the last delivered event, kept for reuse by the next event that arrives.
    spare_payload: Vec<u8>,
    /// The commands that were answered before all recipients had received their events. See `take_unreceived`.
    unreceived: BTreeSet<(SessionKey, SequenceNumber)>,
    /// The number of responses that refused a command.
    refused_count: u64,
    /// The reason for the most recent connection failure. It is reset when a connection becomes ready.
    last_failure: Option<String>,
    /// The time since which every endpoint has refused this client, for example because another cluster uses the
    /// addresses.
    refused_since_ns: Option<u64>,
    /// The sessions that have been confirmed by a renewal, or suspended for lack of one. `next_changed` reports and
    /// removes them.
    renewal_changed: BTreeSet<SessionKey>,
    /// For each group, the oldest log position that queries may read, as set by `at_least`. A position is a pair: how
    /// many forced recoveries the group has had, and a log index.
    token_floors: BTreeMap<GroupId, (u32, Index)>,
    /// For each group, the highest log position that the client has seen outside its current sessions: in sessions that
    /// have ended, or in requests without a session.
    seen_elsewhere: BTreeMap<GroupId, (u32, Index)>,
    recovery_order: RecoveryOrder,
}

impl Protocol {
    /// Creates a client of the cluster at the addresses `endpoints`. Call [`Self::on_time`] before anything else, to
    /// set the clock.
    ///
    /// The id `client` must be random: if two clients had the same id, their sessions would replace each other. `seed`
    /// determines the client's random choices, such as the jitter of retries.
    ///
    /// # Panics
    /// Panics if `endpoints` is empty.
    #[must_use]
    pub fn new(options: Options, endpoints: Vec<String>, client: ClientId, seed: u64) -> Self {
        assert!(
            !endpoints.is_empty(),
            "a client needs an address to begin with"
        );
        let mut random = Random::new(seed);
        let random_start = usize::try_from(random.below(1 << 16)).unwrap_or_default();
        Self {
            options: options.clamped(),
            tls: None,
            plain: Vec::new(),
            client,
            opened_count: 0,
            random,
            now_ns: 0,
            endpoint_cursor: 0,
            endpoints,
            router: Router::new(random_start),
            sightings: Sightings::default(),
            maps: MapSearch {
                node_cursor: random_start,
                ..MapSearch::default()
            },
            links: Vec::new(),
            link_by_target: BTreeMap::new(),
            sessions: Sessions::default(),
            overload_queues: BTreeMap::new(),
            queries: Queries::new(),
            spread_counter: random_start,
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
            refused_since_ns: None,
            renewal_changed: BTreeSet::new(),
            token_floors: BTreeMap::new(),
            seen_elsewhere: BTreeMap::new(),
            recovery_order: RecoveryOrder::default(),
        }
    }

    /// Returns the newest map of the cluster's nodes, groups and keyspaces, or `None` until the first map has arrived.
    #[must_use]
    pub const fn map(&self) -> Option<&Map> {
        self.router.map()
    }

    /// Returns the newest map of the cluster together with the slots of its keyspaces. Each key belongs to a slot, and
    /// each slot to a group. Returns `None` until the first map has arrived.
    #[must_use]
    pub fn slot_map(&self) -> Option<SlotMap> {
        self.router.slot_map()
    }

    /// Returns a description of the most recent connection failure, or `None` if a connection has become ready since.
    #[must_use]
    pub fn last_failure(&self) -> Option<&str> {
        self.last_failure.as_deref()
    }

    /// Returns a description of what currently delays the commands of a session, such as a refusal or a failed
    /// connection. Returns `None` if no reason is known.
    #[must_use]
    pub fn obstacle(&self, key: SessionKey) -> Option<String> {
        let refusal = self
            .sessions
            .get(key)
            .and_then(|session| session.last_refusal);
        let overloaded = Refusal::Overloaded { retry_after_ms: 0 };
        let refusal = refusal
            .or(self.awaits_turn(key).then_some(overloaded))
            .or_else(|| self.stranger())
            .map(|refusal| refusal.to_string());
        refusal.or_else(|| self.last_failure.clone())
    }

    /// Returns whether a connection to any node is ready.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.links.iter().any(Link::is_ready)
    }

    /// Returns the timeout of this client's sessions, in milliseconds.
    #[must_use]
    pub const fn session_timeout_ms(&self) -> u32 {
        self.options.session_timeout_ms
    }

    /// Returns the largest allowed payload of a command or a query, in bytes. The payload of a command includes its
    /// header.
    #[must_use]
    pub const fn command_bytes_max(&self) -> usize {
        self.options.command_bytes_max
    }

    /// Returns the number of responses so far that refused a command, including commands that succeeded later. The
    /// number grows quickly when the cluster is overloaded.
    #[must_use]
    pub const fn refused_count(&self) -> u64 {
        self.refused_count
    }

    /// Opens a session in a group. The completion `Opened` or `NotOpened` reports the result later.
    pub fn open_session(&mut self, group: GroupId) -> SessionKey {
        self.open_session_with(group, Overflow::default())
    }

    /// Opens a session in a group, like `open_session`. `overflow` decides what happens if the session cannot keep up
    /// with its events.
    pub fn open_session_with(&mut self, group: GroupId, overflow: Overflow) -> SessionKey {
        let strategy = Strategy {
            overflow,
            ..Strategy::default()
        };
        self.open_session_as(group, strategy)
    }

    /// Opens a session in a group, like `open_session`. `strategy` decides where the session reads, how it is renewed,
    /// and what happens if it cannot keep up with its events. If `strategy` has an idempotency key, the session of that
    /// key is opened instead.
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
        self.spread_counter = self.spread_counter.wrapping_add(read_at.is_some().into());
        // A session that reads at a follower needs renewals even if the application asked for none. Their answers show
        // whether the follower lags behind in sending events.
        let renewal = strategy.renewal.or(read_at.map(|_| Renewal::Steady));
        let key = self.sessions.insert(Session {
            overflow: strategy.overflow,
            read_binding: read_at.map(|at| Box::new(ReadBinding::new(at, self.spread_counter))),
            renewals: renewal.map(|pace| Box::new(Renewals::new(pace))),
            ..session
        });
        self.bind(key);
        key
    }

    /// Closes a session once the outcomes of all its commands are known. The session of an idempotency key stays open
    /// for other clients, and this client detaches from it immediately.
    pub fn close_session(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        if session.closing == CloseStage::NotClosing {
            session.closing = CloseStage::Wanted;
        }
        if session.is_keyed() {
            return self.leave_keyed(key, Refusal::SessionClosed);
        }
        self.transmit(key);
    }

    /// Returns whether the session is open and has the capacity to accept another command.
    #[must_use]
    pub fn has_room(&self, key: SessionKey) -> bool {
        self.sessions.get(key).is_some_and(|session| {
            session.identity.is_some()
                && session.closing == CloseStage::NotClosing
                && session.has_capacity(self.options.session_bytes_max)
        })
    }

    /// Returns the number of the session's commands that have not completed.
    #[must_use]
    pub fn in_flight(&self, key: SessionKey) -> usize {
        self.sessions
            .get(key)
            .map_or(0, |session| session.sequencer.len())
    }

    /// Returns the highest log index that a session has seen, or `None` if the session does not exist.
    #[must_use]
    pub fn seen(&self, key: SessionKey) -> Option<Index> {
        self.sessions.get(key).map(|session| session.seen)
    }

    /// Returns the *recovery number* of the session's group, or `None` while the session is not open.
    ///
    /// Despite the name of this function, the number is an identifier and not a count. It is 0 at first. It changes
    /// whenever an operator restarts the group by force, after the group has lost its quorum.
    #[must_use]
    pub fn recoveries(&self, key: SessionKey) -> Option<u32> {
        Some(self.sessions.get(key)?.identity?.incarnation)
    }

    /// Returns a request with which the caller can attach this session to a connection of its own. Returns `None` while
    /// the session is not open. Test programs use this to send commands a second time, and to check that they are not
    /// applied twice.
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

    /// Submits a command, and returns its sequence number. `encode` appends the operation's bytes. When the deadline
    /// passes, the protocol reports `Pending`, but does not cancel the command.
    ///
    /// # Errors
    /// Fails if the session is not open or is closing, if it has too many commands or bytes in flight, or if the
    /// command is too large. The command is then not submitted.
    pub fn submit(
        &mut self,
        key: SessionKey,
        operation: OperationId,
        deadline_ns: u64,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<SequenceNumber, SubmitError> {
        self.submit_at_level(key, operation, Level::Sequential, deadline_ns, encode)
    }

    /// Submits a command that completes only when its recipients have received the events that it publishes. If that
    /// wait times out, the command completes anyway. [`Self::take_unreceived`] says whether the wait timed out.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::submit`].
    pub fn submit_linearizable(
        &mut self,
        key: SessionKey,
        operation: OperationId,
        deadline_ns: u64,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<SequenceNumber, SubmitError> {
        self.submit_at_level(key, operation, Level::Linearizable, deadline_ns, encode)
    }

    /// Implements `submit` and `submit_linearizable`, which differ only in `level`.
    pub(crate) fn submit_at_level(
        &mut self,
        key: SessionKey,
        operation: OperationId,
        level: Level,
        deadline_ns: u64,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<SequenceNumber, SubmitError> {
        let session = self.sessions.get_mut(key).ok_or(SubmitError::NotOpen)?;
        let identity = session.identity.ok_or(SubmitError::NotOpen)?;
        if session.closing != CloseStage::NotClosing {
            return Err(SubmitError::NotOpen);
        }
        if !session.has_capacity(self.options.session_bytes_max) {
            return Err(SubmitError::WindowFull);
        }
        // If events have arrived since the last command, this command carries their acknowledgement into the log.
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
            session.sequencer.remove_newest();
            return Err(SubmitError::TooLarge { bytes, bytes_max });
        }
        if session.is_paused(self.now_ns) {
            self.skip_blocking_command(key, operation);
        }
        self.deadline_ns = self.deadline_ns.min(deadline_ns);
        self.transmit(key);
        Ok(sequence)
    }

    /// Tries to cancel a command, by sending a skip (a no-op) under its sequence number. The command still gets a
    /// completion, which shows whether the cancellation succeeded. If the outcome is the refusal `Skipped`, the command
    /// was not applied and never will be.
    ///
    /// In the session of an idempotency key, no skip is sent. The client detaches from that session instead.
    pub fn give_up(&mut self, key: SessionKey, sequence: SequenceNumber) {
        self.cancel(key, sequence);
    }

    /// Resends all unanswered commands of a session. Uses another connection if `Options::connections_per_shard` is
    /// above 1. Test programs call this to create duplicates. No command is applied twice, and each completes once.
    pub fn repeat_in_flight(&mut self, key: SessionKey) {
        self.resend_in_flight(key);
    }

    /// Returns the next notification for the application, if there is any.
    pub fn next_completion(&mut self) -> Option<Completion<'_>> {
        self.completions.take()
    }

    /// Returns whether a session is currently bound to a connection to its leader, on which it can send commands.
    #[must_use]
    pub fn is_bound(&self, key: SessionKey) -> bool {
        self.sessions
            .get(key)
            .is_some_and(|session| matches!(session.binding, Binding::Bound(..)))
    }
}

#[cfg(test)]
mod tests;
