//! The workload of a simulated client: its parameters, its random commands and queries, and the state with which each
//! session checks the answers to its commands.

use crate::users::deliveries::Delivery;
use crate::users::history::History;
use crate::users::history::{ClientCommand, ClientQuery};
use crate::users::keepers::{self, Keeper};
use margay_client::{ReadAt, SessionKey, Strategy};
use margay_machine::{Encode, OperationId};
use margay_resources::bench;
use margay_resources::map::{CompareAndSet, Delete, Get, Put};
use margay_types::{GroupId, Index, NodeId, Random, SequenceNumber, SessionId};
use margay_wire::client::QueryLevel;
use std::collections::VecDeque;

/// One command in this many names an operation that no machine has, in order to test how such a command is refused.
const UNKNOWN_OPERATION_EVERY: u64 = 64;
/// An operation id that no machine has.
const UNKNOWN_OPERATION: u16 = 77;

/// The kind of state machine that a group runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineKind {
    /// The machine `bench`, which counts commands and hashes their bytes.
    Bench,
    /// The machine `map`, which stores keys and values.
    Map,
    /// The test machine that answers like `bench`, and also has events and timers.
    Publisher,
    /// A test machine that keeps log entries as part of its state.
    Keeper(Keeper),
}

impl MachineKind {
    pub(crate) fn keeper(self) -> Option<Keeper> {
        match self {
            Self::Keeper(keeper) => Some(keeper),
            Self::Bench | Self::Map | Self::Publisher => None,
        }
    }
}

/// The sizes and rates of a workload, drawn per seed.
#[derive(Clone, Copy, Debug)]
pub struct WorkloadOptions {
    /// How many clients there are.
    pub client_count: usize,
    /// How many sessions a client keeps open for its random actions. The client opens one more for each group with a
    /// `Keeper` machine.
    pub sessions_per_client: usize,
    /// The maximum number of unanswered commands in one session.
    pub in_flight_max: usize,
    /// Shortest pause between two actions of a client.
    pub think_ns_min: u64,
    /// Longest pause between two actions of a client.
    pub think_ns_max: u64,
    /// The chance, in thousandths, that a client's action closes a session.
    pub close_permille: u64,
    /// The chance, in thousandths, that an action resends a session's unanswered commands. It applies to the actions
    /// that close no session.
    pub repeat_permille: u64,
    /// The chance, in thousandths, that an action sends queries. It applies to the actions that neither close a session
    /// nor resend commands.
    pub query_permille: u64,
    /// How many keys the commands of a `map` use. For a `Keeper` machine, this is the number of frequently used keys.
    pub key_count: u64,
    /// The maximum number of filler bytes in a command. `Keeper` machines have their own maximum.
    pub filler_bytes_max: u64,
    /// How many connections a client has to each shard of a node.
    pub connections_per_shard: u16,
    /// The timeout of all sessions, in milliseconds.
    pub session_timeout_ms: u32,
}

/// A command that has no answer yet.
#[derive(Clone, Debug)]
pub struct PendingCommand {
    /// The number of the command within its session, from 1.
    pub sequence: SequenceNumber,
    /// The command as it was submitted.
    pub command: ClientCommand,
    /// The highest log index that any answer had shown when the command was submitted. The command's own index must be
    /// higher.
    pub floor: Index,
    /// The virtual time at which the command was submitted.
    pub at_ns: u64,
    /// Whether the command has the level `Linearizable`. Its answer then waits until the recipients have received the
    /// events that it publishes.
    pub is_linearizable: bool,
}

/// A session, as its client knows it.
#[derive(Debug)]
pub struct ClientSession {
    /// Identifies the session in the client's protocol.
    pub key: SessionKey,
    /// The group that the session belongs to.
    pub group: GroupId,
    /// The kind of state machine that the session's group runs.
    pub machine: MachineKind,
    /// Where the session prefers to read, and how it is renewed.
    pub strategy: Strategy,
    /// The node at which the session currently reads, or `None` if it reads at the leader.
    pub reads_at: Option<NodeId>,
    /// The time, by the client's clock, at which the client suspends the session unless the group confirms it again.
    /// *Suspended* means that the session may expire at any moment, so the application must not rely on it. The time
    /// stays 0 for a session that is not renewed.
    pub suspension_ns: u64,
    /// Whether the application was notified that the session is suspended.
    pub is_suspended: bool,
    /// The id from the server; `None` until the session is open.
    pub id: Option<SessionId>,
    /// Whether the client has asked to close the session.
    pub is_closing: bool,
    /// The unanswered commands, in the order of their sequence numbers.
    pub submitted: VecDeque<PendingCommand>,
    /// The highest index in any event or successful answer of this session.
    pub seen: Index,
    /// The log index that the session's last answered query saw.
    pub last_query: Index,
    /// The log index of the session's last command that was applied and answered.
    pub last_command: Index,
    /// The bounds that answered queries put on earlier commands that may still be unanswered. Each pair has the number
    /// of the newest command that a query had to see, and the log index that the query saw. `on_done` checks a
    /// command's index against these pairs, and drops those that are no longer needed.
    pub query_bounds: Vec<(SequenceNumber, Index)>,
    /// The number of this session's commands that the machine `bench` must have counted.
    pub count: u64,
    /// The hash that the machine `bench` must have computed over this session's commands.
    pub hash: u64,
}

impl ClientSession {
    /// Returns whether the client keeps this session alive with renewals that go through the log. The client then knows
    /// whether the session is open or suspended.
    pub(crate) fn is_renewed(&self) -> bool {
        self.strategy.renewal.is_some() || self.strategy.read_at != ReadAt::Leader
    }

    /// Records an event or answer that the application has received, if the session's machine publishes events.
    pub(crate) fn note_delivery(&self, history: &mut History, delivery: Delivery) {
        if let (MachineKind::Publisher, Some(id)) = (self.machine, self.id) {
            history.deliveries(self.group).note(id, delivery);
        }
    }

    /// Handles a command that was applied but has no output. Only a `Linearizable` command may end so, because its
    /// session may end while the answer waits for events to be received. For any other command, this fails with `why`.
    pub(crate) fn on_no_output(
        &mut self,
        sequence: SequenceNumber,
        why: String,
    ) -> Result<(), String> {
        let PendingCommand {
            command: ClientCommand::Append(payload),
            is_linearizable: true,
            ..
        } = self.take_submitted(sequence)?
        else {
            return Err(why);
        };
        self.count += 1;
        self.hash = bench::next_hash(self.hash, &payload);
        Ok(())
    }

    /// Creates the state of a session that is not open yet.
    #[must_use]
    pub fn new(
        key: SessionKey,
        (group, machine): (GroupId, MachineKind),
        strategy: Strategy,
    ) -> Self {
        Self {
            key,
            group,
            machine,
            strategy,
            reads_at: None,
            suspension_ns: 0,
            is_suspended: false,
            last_query: Index::ZERO,
            id: None,
            is_closing: false,
            submitted: VecDeque::new(),
            seen: Index::ZERO,
            last_command: Index::ZERO,
            query_bounds: Vec::new(),
            count: 0,
            hash: 0,
        }
    }

    /// Removes and returns the pending command with this number. Commands must complete in the order of their
    /// submission.
    ///
    /// # Errors
    /// Fails if the command is not the oldest pending command.
    pub fn take_submitted(&mut self, sequence: SequenceNumber) -> Result<PendingCommand, String> {
        match self.submitted.pop_front() {
            Some(submitted) if submitted.sequence == sequence => Ok(submitted),
            other => Err(format!(
                "command {sequence} of session {:?} completes, but {:?} should",
                self.id,
                other.map(|submitted| submitted.sequence)
            )),
        }
    }

    /// Checks the log index of an answered command, and its output as far as this session can predict it.
    ///
    /// # Errors
    /// Fails if the index is not above that of the session's previous command, or if an answered query had to see the
    /// command and did not. Also fails if the output of `bench` shows that a command was lost, duplicated or reordered.
    pub fn on_done(
        &mut self,
        submitted: &PendingCommand,
        index: Index,
        output: &[u8],
    ) -> Result<(), String> {
        let (id, sequence) = (self.id, submitted.sequence);
        if index <= self.last_command {
            return Err(format!(
                "command {sequence} of session {id:?} stands at {index}, the one before it at {}",
                self.last_command
            ));
        }
        self.last_command = index;
        for (last_sequence, seen_index) in &self.query_bounds {
            if sequence <= *last_sequence && index > *seen_index {
                return Err(format!(
                    "a sequential query of session {id:?} saw {seen_index}, but command {sequence}, \
                     issued before it, stands at {index}"
                ));
            }
        }
        self.query_bounds
            .retain(|(last_sequence, _)| *last_sequence > sequence);
        if let ClientCommand::Append(payload) = &submitted.command {
            self.count += 1;
            self.hash = bench::next_hash(self.hash, payload);
            let reported = bench_output(output)?;
            if reported.0 != self.count || reported.1 != self.hash {
                return Err(format!(
                    "command {sequence} of session {id:?} is number {} of it with hash {:x}; it should be number {} \
                     with {:x}: lost, doubled or swapped",
                    reported.0, reported.1, self.count, self.hash
                ));
            }
        }
        self.seen = self.seen.max(index);
        Ok(())
    }
}

/// Decodes the count, the hash and the total from an output of the machine `bench`.
///
/// # Errors
/// Fails if `output` does not have 24 bytes.
pub fn bench_output(output: &[u8]) -> Result<(u64, u64, u64), String> {
    match output.as_chunks() {
        (&[count, hash, total], []) => Ok([count, hash, total].map(u64::from_le_bytes).into()),
        _ => Err(format!("an output of bench has {} bytes", output.len())),
    }
}

/// Draws the next command of a session. `number` is put into the command's value to make the value unique.
///
/// The operation ids of `map` are 1 for `Put`, 2 for `Delete` and 3 for `CompareAndSet`. For `bench`, 1 is `Append`.
pub fn draw_command(
    random: &mut Random,
    machine: MachineKind,
    options: &WorkloadOptions,
    number: u64,
) -> (OperationId, ClientCommand) {
    if let Some(keeper) = machine.keeper() {
        let (operation, bytes) = keeper.draw(random, options.key_count, number);
        return (
            OperationId::new(operation),
            ClientCommand::Map(operation, bytes),
        );
    }
    let filler = random.below(options.filler_bytes_max + 1);
    let mut value = number.to_le_bytes().to_vec();
    value.resize(8 + usize::try_from(filler).unwrap_or(0), 7);
    if machine != MachineKind::Map {
        return (OperationId::new(1), ClientCommand::Append(value));
    }
    let key = draw_key(random, options);
    let (key, value) = (key.as_slice(), value.as_slice());
    let (operation, bytes) = match random.below(4) {
        0 => (2, postcard::to_allocvec(&Delete { key })),
        1 => {
            let expected = random.chance(1, 2).then(|| random.below(200));
            (
                3,
                postcard::to_allocvec(&CompareAndSet {
                    key,
                    expected,
                    value,
                }),
            )
        }
        _ => (1, postcard::to_allocvec(&Put { key, value })),
    };
    let bytes = bytes.expect("plain data encodes");
    (
        OperationId::new(operation),
        ClientCommand::Map(operation, bytes),
    )
}

fn draw_key(random: &mut Random, options: &WorkloadOptions) -> Vec<u8> {
    format!("key-{}", random.below(options.key_count.max(1))).into_bytes()
}

/// Returns a command with an unknown operation for every `UNKNOWN_OPERATION_EVERY`th `number`, and `None` otherwise.
#[must_use]
pub fn unknown_command(number: u64) -> Option<(OperationId, ClientCommand)> {
    let is_unknown = number % UNKNOWN_OPERATION_EVERY == UNKNOWN_OPERATION_EVERY - 1;
    let command = ClientCommand::Map(UNKNOWN_OPERATION, Vec::new());
    is_unknown.then_some((OperationId::new(UNKNOWN_OPERATION), command))
}

/// Draws a query. Returns its operation id, its encoded bytes, its decoded form, and its consistency level.
pub fn draw_query(
    random: &mut Random,
    machine: MachineKind,
    options: &WorkloadOptions,
) -> (OperationId, Vec<u8>, ClientQuery, QueryLevel) {
    let level = match random.below(4) {
        0 => QueryLevel::Causal,
        1 => QueryLevel::Sequential,
        2 => QueryLevel::BoundedLinearizable,
        _ => QueryLevel::Linearizable,
    };
    let key = match machine {
        MachineKind::Map => Some(draw_key(random, options)),
        MachineKind::Keeper(_) => Some(vec![keepers::draw_key(random, options.key_count)]),
        MachineKind::Bench | MachineKind::Publisher => None,
    };
    if let Some(key) = key {
        let bytes = postcard::to_allocvec(&Get { key: &key }).expect("plain data encodes");
        return (OperationId::new(1), bytes, ClientQuery::Get(key), level);
    }
    let mut bytes = Vec::new();
    if random.chance(1, 2) {
        bench::Mine {}.encode(&mut bytes);
        (OperationId::new(1), bytes, ClientQuery::Mine, level)
    } else {
        bench::Total {}.encode(&mut bytes);
        (OperationId::new(2), bytes, ClientQuery::Total, level)
    }
}
