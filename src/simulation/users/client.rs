//! A simulated client. It runs the same `Protocol` as real clients, but on virtual connections and in virtual time.
//!
//! On top of the protocol, a simulated *application* opens sessions, submits commands and sends queries at random. It
//! remembers its requests, checks each answer, and records the answers in the `History` that all clients share.

use crate::network::{
    CloseMode, ConnectionNumber, Network, NetworkSlot, Packet, Transport, between,
};
use crate::trace::Trace;
use crate::users::client_event::ClientEvent;
use crate::users::client_variation::{DriftingClock, draw_strategy};
use crate::users::deliveries::Delivery;
use crate::users::dialing::{clear_hello_shard, new_protocol, node_at};
use crate::users::history::{ClientCommand, DoneCommand, History};
use crate::users::query_tracker::{QueryTracker, publish_token};
use crate::users::session_status;
use crate::users::workload::{
    ClientSession, MachineKind, PendingCommand, WorkloadOptions, draw_command, unknown_command,
};
use margay_client::ConnectionId;
use margay_client::{Options, Protocol, ReadFrom, SessionKey, Strategy};
use margay_types::{ClientId, GroupId, Index, Random, SequenceNumber, SessionId};
use std::collections::BTreeMap;

/// A group that clients may use, with the kind of its state machine.
pub type OfferedGroup = (GroupId, MachineKind);

/// The maximum number of queries that a client draws in one action.
const QUERIES_AT_ONCE_MAX: u64 = 3;

/// A simulated client: the real client protocol, and the application that uses it.
pub struct Client {
    /// Whether the client's hello (the first message on a connection) names a shard. If not, the client imitates a
    /// simpler client library, and the node has to forward its frames to the right shard.
    names_shards: bool,
    /// The client's slot in the simulated network.
    pub slot: NetworkSlot,
    protocol: Protocol,
    /// The client's own clock, which may drift. The protocol sees only this clock.
    clock: DriftingClock,
    node_count: usize,
    options: WorkloadOptions,
    random: Random,
    trace: Trace,
    /// The id by which the protocol knows each connection, by the connection's number in the simulated network.
    sockets: BTreeMap<ConnectionNumber, ConnectionId>,
    /// The reverse of `sockets`.
    connection_numbers: BTreeMap<ConnectionId, ConnectionNumber>,
    sessions: Vec<ClientSession>,
    queries: QueryTracker,
    /// The virtual time of the application's next random action.
    next_action_ns: u64,
    /// A counter that is incremented for each command, and is used to generate the command's content.
    command_counter: u64,
    /// Whether the client's random actions are switched off. It still completes its pending requests. Despite the name,
    /// this is set not only at the end of a run, but also from the start for a client that a script controls.
    pub is_finishing: bool,
    /// The virtual time until which the client's process is stopped. `drive` does nothing before then.
    pub paused_until_ns: u64,
}

impl Client {
    /// Creates a client that knows the cluster by the addresses in `endpoints`. `seed` determines its random behaviour.
    #[must_use]
    pub fn new(
        slot: NetworkSlot,
        seed: u64,
        options: WorkloadOptions,
        endpoints: Vec<String>,
        trace: Trace,
    ) -> Self {
        let mut random = Random::new(seed);
        let mut id = [0_u8; 16];
        let (low, high) = id.split_at_mut(8);
        low.copy_from_slice(&random.next_number().to_le_bytes());
        high.copy_from_slice(&random.next_number().to_le_bytes());
        let read_from = match random.below(3) {
            0 => ReadFrom::Followers,
            1 => ReadFrom::Any,
            _ => ReadFrom::Leader,
        };
        let names_shards = random.chance(2, 3);
        let settings = Options {
            read_from,
            session_timeout_ms: options.session_timeout_ms,
            connections_per_shard: options.connections_per_shard,
            ..Options::default()
        };
        let node_count = endpoints.len();
        let protocol = new_protocol(settings, endpoints, ClientId::new(id), random.next_number());
        Self {
            names_shards,
            slot,
            protocol,
            clock: DriftingClock::draw(&mut random),
            node_count,
            queries: QueryTracker::new(Random::new(random.next_number()), options),
            options,
            random,
            trace,
            sockets: BTreeMap::new(),
            connection_numbers: BTreeMap::new(),
            sessions: Vec::new(),
            next_action_ns: 0,
            command_counter: u64::try_from(slot).unwrap_or(0) << 32,
            is_finishing: false,
            paused_until_ns: 0,
        }
    }

    /// Prepares the client for a script: opens one session with the default strategy in each group of `offered`, and
    /// switches off random actions and the rewriting of nodes' hellos. The client then submits commands only through
    /// [`Self::submit_in_newest`].
    pub(crate) fn with_scripted_sessions(
        mut self,
        offered: &[OfferedGroup],
        names_shards: bool,
    ) -> Self {
        (self.is_finishing, self.names_shards) = (true, names_shards);
        for offered in offered {
            let key = self.protocol.open_session(offered.0);
            let session = ClientSession::new(key, *offered, Strategy::default());
            self.sessions.push(session);
        }
        self
    }

    /// Returns the virtual time at which `drive` must be called next.
    #[must_use]
    pub fn next_event_ns(&self) -> u64 {
        let action_ns = if self.is_finishing {
            u64::MAX
        } else {
            self.next_action_ns
        };
        action_ns
            .min(self.clock.virtual_ns_at(self.protocol.due_ns()))
            .max(self.paused_until_ns)
    }

    /// Handles a packet that arrived on one of the client's connections.
    pub fn on_arrival(&mut self, now_ns: u64, number: ConnectionNumber, packet: &Packet) {
        let Some(connection) = self.sockets.get(&number).copied() else {
            return;
        };
        let now_ns = self.clock.at(now_ns);
        match packet {
            Packet::Connected => self.protocol.on_connected(connection, now_ns),
            Packet::Bytes(bytes) => {
                self.protocol.on_received(connection, bytes, now_ns);
            }
            Packet::End => {
                self.sockets.remove(&number);
                self.connection_numbers.remove(&connection);
                self.protocol
                    .on_closed(connection, now_ns, "the connection ended");
            }
        }
    }

    /// Runs the protocol and the application, and sends their output. Returns the connections that the client has
    /// opened, each with the slot of the node that it dialed.
    ///
    /// # Errors
    /// Fails if an answer violates one of Margay's guarantees.
    pub fn drive(
        &mut self,
        now_ns: u64,
        network: &mut Network,
        history: &mut History,
        offered: &[OfferedGroup],
    ) -> Result<Vec<(ConnectionNumber, NetworkSlot)>, String> {
        if now_ns < self.paused_until_ns {
            return Ok(Vec::new());
        }
        self.protocol.on_time(self.clock.at(now_ns));
        if now_ns >= self.next_action_ns && !self.is_finishing {
            self.act(now_ns, history, offered);
            let pause_ns = between(
                &mut self.random,
                self.options.think_ns_min,
                self.options.think_ns_max,
            );
            self.next_action_ns = now_ns + pause_ns;
        }
        // Record how many events have reached each session's client library. `attach_elsewhere` only serves to read
        // that count, and attaches nothing.
        for attach in self
            .listeners()
            .filter_map(|it| self.protocol.attach_elsewhere(it.key))
        {
            history
                .deliveries(attach.group)
                .arrived
                .insert(attach.session, attach.events_received);
        }
        while let Some(completion) = self.protocol.next_completion() {
            let client_event = ClientEvent::from_completion(completion);
            self.on_event(now_ns, client_event, history)?;
        }
        let (protocol, sessions) = (&mut self.protocol, &mut self.sessions);
        session_status::sync_session_status(protocol, sessions, now_ns, self.clock, history)?;
        Ok(self.perform_io(now_ns, network))
    }

    /// Performs the I/O that the protocol asks for: closes connections, opens connections, and sends bytes. Returns the
    /// new connections, each with the slot of its node.
    fn perform_io(
        &mut self,
        now_ns: u64,
        network: &mut Network,
    ) -> Vec<(ConnectionNumber, NetworkSlot)> {
        while let Some(connection) = self.protocol.next_hangup() {
            if let Some(number) = self.connection_numbers.remove(&connection) {
                self.sockets.remove(&number);
                network.close(now_ns, number, self.slot, CloseMode::SomeBytes);
            }
        }
        let mut dialed = Vec::new();
        while let Some(dial) = self.protocol.next_dial() {
            let Some(node) = node_at(&dial.address) else {
                continue;
            };
            let number = network.open(Transport::Stream, self.slot, node);
            self.sockets.insert(number, dial.connection);
            self.connection_numbers.insert(dial.connection, number);
            dialed.push((number, node));
        }
        while let Some(connection) = self.protocol.next_unsent() {
            let mut bytes = self.protocol.unsent(connection).to_vec();
            if !self.names_shards {
                clear_hello_shard(&mut bytes);
            }
            if let Some(number) = self.connection_numbers.get(&connection) {
                network.send(now_ns, *number, self.slot, &bytes);
            }
            self.protocol.on_sent(connection, bytes.len());
        }
        dialed
    }

    /// Performs one action of the application. It opens a session if the client has too few. Otherwise it picks a
    /// session, and closes it, resends its pending commands, sends queries or submits commands.
    fn act(&mut self, now_ns: u64, history: &mut History, offered: &[OfferedGroup]) {
        if offered.is_empty() {
            return;
        }
        // A *keeper* is a state machine that keeps log entries as part of its state, and is best tested with full log
        // segments. So always have a session in each keeper's group, on top of `sessions_per_client`.
        let keepers = || offered.iter().filter(|it| it.1.keeper().is_some());
        if let Some(unvisited) =
            keepers().find(|it| self.sessions.iter().all(|own| own.group != it.0))
        {
            return self.open_session(*unvisited);
        }
        if self.sessions.len() < self.options.sessions_per_client + keepers().count() {
            let choice = self.random.below(offered.len() as u64);
            // Prefer the group that publishes events, because events are best tested with several sessions in one
            // group.
            let publisher = offered
                .iter()
                .find(|it| it.1 == MachineKind::Publisher && self.random.chance(1, 2));
            self.open_session(*publisher.unwrap_or(&offered[usize::try_from(choice).unwrap_or(0)]));
            return;
        }
        let choice = self.random.below(self.sessions.len() as u64);
        let at = usize::try_from(choice).unwrap_or(0);
        if self.random.chance(self.options.close_permille, 1000) {
            let session = &mut self.sessions[at];
            session.is_closing = true;
            self.protocol.close_session(session.key);
        } else if self.random.chance(self.options.repeat_permille, 1000) {
            self.protocol.repeat_in_flight(self.sessions[at].key);
        } else if self.random.chance(self.options.query_permille, 1000) {
            self.send_queries(now_ns, at, history);
        } else {
            let count = 1 + self.random.below(self.options.in_flight_max as u64);
            for _ in 0..count {
                self.submit(now_ns, at, history);
            }
        }
    }

    /// Submits a random command in the session with index `at`. Does nothing if that session is not open, is closing,
    /// or has too much in flight.
    fn submit(&mut self, now_ns: u64, at: usize, history: &History) {
        let session = &mut self.sessions[at];
        let is_full = session.submitted.len() >= self.options.in_flight_max;
        if is_full || session.is_closing || !self.protocol.has_room(session.key) {
            return;
        }
        self.command_counter += 1;
        let drawn = draw_command(
            &mut self.random,
            session.machine,
            &self.options,
            self.command_counter,
        );
        let unknown_operation =
            unknown_command(self.command_counter).filter(|_| !self.is_finishing);
        let (operation, command) = unknown_operation.unwrap_or(drawn);
        let bytes = match &command {
            ClientCommand::Append(bytes) | ClientCommand::Map(_, bytes) => bytes,
        };
        let deadline_ns = match self.random.below(4) {
            0 => self.clock.at(now_ns) + self.random.below(500_000_000),
            _ => u64::MAX,
        };
        let encode = |out: &mut Vec<u8>| out.extend_from_slice(bytes);
        let is_linearizable = session.machine == MachineKind::Publisher && self.random.chance(1, 4);
        let submit = match is_linearizable {
            true => Protocol::submit_linearizable,
            false => Protocol::submit,
        };
        if let Ok(sequence) = submit(
            &mut self.protocol,
            session.key,
            operation,
            deadline_ns,
            encode,
        ) {
            session.submitted.push_back(PendingCommand {
                sequence,
                command: command.clone(),
                floor: history.floor(session.group),
                at_ns: now_ns,
                is_linearizable,
            });
        }
    }

    fn send_queries(&mut self, now_ns: u64, at: usize, history: &mut History) {
        let (session, protocol) = (&self.sessions[at], &mut self.protocol);
        for _ in 0..=self.random.below(QUERIES_AT_ONCE_MAX) {
            let strategy = draw_strategy(&mut self.random, self.node_count);
            if self.random.chance(1, 4) {
                self.queries
                    .take_token(protocol, session.group, strategy.read_at, history);
            }
            self.queries
                .send_query(protocol, session, strategy, now_ns, history);
        }
    }

    /// Opens one more session, in the given group. [`Self::submit_in_newest`] can then submit a command in it.
    pub fn open_session(&mut self, offered: OfferedGroup) {
        let strategy = draw_strategy(&mut self.random, self.node_count);
        let key = self.protocol.open_session_as(offered.0, strategy);
        self.sessions
            .push(ClientSession::new(key, offered, strategy));
    }

    /// Submits a command in each of the `count` sessions that were opened last. A session that cannot take a command
    /// now is skipped.
    pub fn submit_in_newest(&mut self, now_ns: u64, count: usize, history: &History) {
        for at in self.sessions.len().saturating_sub(count)..self.sessions.len() {
            self.submit(now_ns, at, history);
        }
    }

    fn on_event(
        &mut self,
        now_ns: u64,
        client_event: ClientEvent,
        history: &mut History,
    ) -> Result<(), String> {
        match client_event {
            ClientEvent::Opened(key, id) => {
                if let Some(session) = self.session_mut(key) {
                    session.id = Some(id);
                    let (group, strategy) = (session.group, session.strategy);
                    let (slot, at, renewal) = (self.slot, strategy.read_at, strategy.renewal);
                    let text =
                        format!("client {slot} opened session {group}.{id}: {at:?}, {renewal:?}");
                    self.trace.note(now_ns, &text);
                }
                Ok(())
            }
            ClientEvent::Gone(key, why, is_lost) => {
                history.lost_count += u64::from(is_lost);
                let gone = self.sessions.iter().position(|session| session.key == key);
                if let Some(at) = gone {
                    let session = self.sessions.remove(at);
                    let text = format!("client {} session {:?}: {why}", self.slot, session.id);
                    self.trace.note(now_ns, &text);
                }
                Ok(())
            }
            ClientEvent::Command(key, sequence, index, outcome) => {
                self.on_command(now_ns, key, sequence, index, outcome, history)
            }
            ClientEvent::Query(key, index, outcome) => self.queries.on_answer(
                key,
                index,
                outcome,
                &self.protocol,
                &mut self.sessions,
                history,
            ),
            ClientEvent::NoOutput(key, sequence, why) => self
                .session_mut(key)
                .ok_or(&why)?
                .on_no_output(sequence, why),
            ClientEvent::Event(key, event) => {
                history.event_count += 1;
                let session = self.session_mut(key).ok_or("an event of no session")?;
                history.read_counters.follower_events += u64::from(session.reads_at.is_some());
                if let Delivery::Event(_, index, _) = event {
                    session.seen = session.seen.max(index);
                }
                session.note_delivery(history, event);
                Ok(())
            }
            ClientEvent::TimedOut(key) => {
                self.queries.on_timed_out(key);
                Ok(())
            }
            ClientEvent::Broken(what) => Err(format!("client {}: {what}", self.slot)),
            ClientEvent::Other => Ok(()),
        }
    }

    /// Handles the completion of a command. A successful command is checked and recorded in `history`. A failed command
    /// is noted in the trace.
    fn on_command(
        &mut self,
        now_ns: u64,
        key: SessionKey,
        sequence: SequenceNumber,
        index: Index,
        outcome: Result<Vec<u8>, String>,
        history: &mut History,
    ) -> Result<(), String> {
        let (slot, trace) = (self.slot, self.trace.clone());
        let has_unreceived_events = self.protocol.take_unreceived(key, sequence);
        let Some(session) = self.sessions.iter_mut().find(|it| it.key == key) else {
            return Err(format!("command {sequence} of no session completes"));
        };
        let submitted = session.take_submitted(sequence)?;
        let output = match outcome {
            Ok(output) => output,
            Err(why) => {
                let text = format!(
                    "client {slot} command {sequence} of {:?}: {why}",
                    session.id
                );
                trace.note(now_ns, &text);
                return Ok(());
            }
        };
        session.on_done(&submitted, index, &output)?;
        session.note_delivery(history, Delivery::Answer(index));
        if submitted.is_linearizable && !has_unreceived_events {
            history.deliveries(session.group).note_receipt(index);
        }
        if session.submitted.is_empty() {
            publish_token(&self.protocol, session.group, session.seen, history)?;
        }
        let done = DoneCommand {
            session: session.id.unwrap_or(SessionId::new(0)),
            sequence,
            command: submitted.command,
            output,
        };
        history.on_command(session.group, (index, submitted.floor), done)
    }

    /// Returns the client's sessions, including those that are not open yet.
    pub(crate) fn sessions(&self) -> &[ClientSession] {
        &self.sessions
    }

    /// Returns the sessions that listen for events, which are those with the machine `Publisher`.
    pub(crate) fn listeners(&self) -> impl Iterator<Item = &ClientSession> {
        self.sessions
            .iter()
            .filter(|it| it.machine == MachineKind::Publisher)
    }

    fn session_mut(&mut self, key: SessionKey) -> Option<&mut ClientSession> {
        self.sessions.iter_mut().find(|session| session.key == key)
    }

    /// Describes what is still pending: sessions that open or close, the oldest unanswered command of each session, and
    /// each unanswered query. Groups for which `is_given_up` is true are skipped.
    #[must_use]
    pub fn unfinished(&self, is_given_up: impl Fn(GroupId) -> bool) -> Vec<String> {
        let mut pending = Vec::new();
        for session in self.sessions.iter().filter(|it| !is_given_up(it.group)) {
            if session.id.is_none() {
                pending.push(format!(
                    "client {}: a session of group {} opens",
                    self.slot, session.group
                ));
            }
            if session.is_closing {
                pending.push(format!(
                    "client {}: session {:?} closes",
                    self.slot, session.id
                ));
            }
            if let Some(first) = session.submitted.front() {
                pending.push(format!(
                    "client {}: command {} of session {:?} of group {} is under way since {} ms",
                    self.slot,
                    first.sequence,
                    session.id,
                    session.group,
                    first.at_ns / 1_000_000
                ));
            }
        }
        for (_, query) in self.queries.unanswered().filter(|it| !is_given_up(it.0)) {
            pending.push(format!("client {}: {query}", self.slot));
        }
        pending
    }
}
