//! Records the requests of all clients with their answers, in order to check that they are linearizable.
//!
//! The check needs no search over possible orders, because each recorded answer has a log index. For a command, it is
//! the index of the command's entry. For a query, it is the index of the state that the query saw. Two conditions
//! remain:
//!
//! * The order of the indexes must agree with real time. The answer to a command or a linearizable query is checked
//!   against the group's *floor* at the time of the request. The floor is the highest index in any answer recorded so
//!   far.
//! * The outputs must be those of a replay in that order. `checkers::replay` checks this at the end of the run.

use crate::users::deliveries::Deliveries;
use margay_types::{GroupId, Index, SequenceNumber, SessionId};
use std::collections::BTreeMap;
use std::ops::Range;

/// A command that a client submitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientCommand {
    /// A command for the test machine `bench`, or for a machine that answers like it. It holds the payload, which the
    /// machine hashes.
    Append(Vec<u8>),
    /// A command for the machine `map`, or for a machine with the same operations. It holds the operation id and the
    /// encoded command.
    Map(u16, Vec<u8>),
}

/// A query that a client sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientQuery {
    /// Asks the machine `bench` for the total over all sessions.
    Total,
    /// Asks the machine `bench` for the count and hash of the querying session's commands.
    Mine,
    /// Asks the machine `map` for the value of this key.
    Get(Vec<u8>),
}

/// A command that was applied and answered.
#[derive(Clone, Debug)]
pub struct DoneCommand {
    /// The session that submitted it.
    pub session: SessionId,
    /// The number of the command within its session, from 1.
    pub sequence: SequenceNumber,
    /// The command as it was submitted.
    pub command: ClientCommand,
    /// The output in the answer.
    pub output: Vec<u8>,
}

/// A query that received an answer.
#[derive(Clone, Debug)]
pub struct AnsweredQuery {
    /// The log index of the state that the query saw.
    pub index: Index,
    /// The session that sent the query, or `None` for a query without a session.
    pub session: Option<SessionId>,
    /// The query as it was asked.
    pub query: ClientQuery,
    /// The output in the answer.
    pub output: Vec<u8>,
}

/// The answers that clients have received from one group.
#[derive(Debug, Default)]
pub struct GroupHistory {
    /// Each value that the group's floor has had, with the virtual time at which the floor rose to it.
    floors: Vec<(u64, Index)>,
    /// For each session that its client renews, the time until which the client relied on the session being open. The
    /// session must not expire earlier. `History::on_confirmed` adds the nodes' clock jumps to this time.
    pub open_until_ns: BTreeMap<SessionId, u64>,
    /// The commands that were answered, by index.
    pub commands: BTreeMap<Index, DoneCommand>,
    /// The queries that were answered, in the order of their answers.
    pub queries: Vec<AnsweredQuery>,
    /// The events that clients received, and their order relative to the answers.
    pub deliveries: Deliveries,
}

/// Counters that show how often a run exercised reads at followers, suspended sessions and read tokens.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadCounters {
    /// The number of queries that were served by a follower. A query counts if it was sent in a session that was
    /// reading at a follower, both then and at the answer. Queries with the level `BoundedLinearizable` do not count.
    pub follower_reads: u64,
    /// How many of the `follower_reads` had the level `Linearizable`.
    pub linearizable_follower_reads: u64,
    /// The number of events that sessions received while they were reading at a follower.
    pub follower_events: u64,
    /// How many times a session left the follower at which it was reading.
    pub moves: u64,
    /// How many times a client suspended a session because the group had not confirmed the session in time.
    pub suspensions: u64,
    /// How many times a client took a token from `History::tokens`.
    pub tokens: u64,
}

/// The answers that all clients have received from all groups.
#[derive(Debug, Default)]
pub struct History {
    now_ns: u64,
    /// The nodes' clock jumps so far. Each pair is a virtual time, and the sum of all jumps up to that time.
    jumps: Vec<(u64, u64)>,
    /// The read token that was last published for each group. Clients pass such tokens to each other: a client that
    /// takes a token must not read a state older than the token's index.
    ///
    /// A token consists of the group's recovery number and a log index. The recovery number changes whenever an
    /// operator forces a recovery from a lost quorum.
    pub(crate) tokens: BTreeMap<GroupId, (u32, Index)>,
    /// Counters for the report of the run.
    pub read_counters: ReadCounters,
    /// The answers of each group.
    pub groups: BTreeMap<GroupId, GroupHistory>,
    /// Whether a forced recovery may have undone answered commands. Contradictory answers are then not a bug.
    pub may_be_undone: bool,
    /// How many commands were applied and answered.
    pub done_count: u64,
    /// How many queries were answered.
    pub answered_count: u64,
    /// How many sessions expired or failed to open. Sessions that their client closed do not count.
    pub lost_count: u64,
    /// How many events were delivered to the clients' applications.
    pub event_count: u64,
}

impl History {
    /// Returns the record of the events that the clients of a group have received.
    pub(crate) fn deliveries(&mut self, group: GroupId) -> &mut Deliveries {
        &mut self.groups.entry(group).or_default().deliveries
    }

    /// Sets the virtual time for the answers that are recorded next. `jumped_ns` is the sum of the nodes' clock jumps
    /// so far.
    pub(crate) fn advance(&mut self, now_ns: u64, jumped_ns: u64) {
        self.now_ns = now_ns;
        push_if_higher(&mut self.jumps, now_ns, jumped_ns);
    }

    /// Returns the highest index that any answer of this group has shown. A linearizable operation that starts now must
    /// not see an older state.
    #[must_use]
    pub fn floor(&self, group: GroupId) -> Index {
        self.floor_at(group, u64::MAX)
    }

    /// Returns the highest index that any answer of this group had shown by the virtual time `at_ns`.
    pub(crate) fn floor_at(&self, group: GroupId, at_ns: u64) -> Index {
        let record = self.groups.get(&group);
        record.map_or(Index::ZERO, |it| value_at(&it.floors, at_ns))
    }

    /// Records that a group has confirmed a request of this session. The client then relies on the session being open
    /// during `open`: from the sending of that request until the client's deadline for the next confirmation.
    ///
    /// The nodes' clocks are ahead of virtual time after a jump. So the recorded end is `open.end` plus all jumps up to
    /// `open.start`.
    pub(crate) fn on_confirmed(&mut self, group: GroupId, session: SessionId, open: Range<u64>) {
        let until_ns = open.end + value_at(&self.jumps, open.start);
        let record = self.groups.entry(group).or_default();
        record.open_until_ns.insert(session, until_ns);
    }

    /// Records an answered command, and checks its `index`. `floor` is the highest index that any answer had shown when
    /// the command was submitted.
    ///
    /// # Errors
    /// Fails if `index` is not above `floor`, or if another command has the same index.
    pub fn on_command(
        &mut self,
        group: GroupId,
        (index, floor): (Index, Index),
        done: DoneCommand,
    ) -> Result<(), String> {
        self.done_count += 1;
        let record = self.groups.entry(group).or_default();
        if index <= floor {
            return Err(format!(
                "command {} of session {} of group {group} stands at {index}, though an answer told of {floor} before \
                 it was submitted",
                done.sequence, done.session
            ));
        }
        push_if_higher(&mut record.floors, self.now_ns, index);
        if let Some(other) = record.commands.insert(index, done.clone()) {
            return Err(format!(
                "two commands at index {index} of group {group}: {other:?}, {done:?}"
            ));
        }
        Ok(())
    }

    /// Checks that a query saw the earlier commands of its own session, as the levels above `Causal` require.
    /// `seen_index` is the index of the state that the query saw. `last_sequence` is the number of the last command
    /// that it must reflect. Commands that are still unanswered are not checked.
    ///
    /// # Errors
    /// Fails if one of these commands has an index above `seen_index`.
    pub(crate) fn require_own_writes(
        &self,
        group: GroupId,
        session: SessionId,
        last_sequence: SequenceNumber,
        seen_index: Index,
    ) -> Result<(), String> {
        let record = self.groups.get(&group).into_iter();
        let mut later = record.flat_map(|record| record.commands.range(seen_index.next()..));
        match later.find(|(_, it)| it.session == session && it.sequence <= last_sequence) {
            Some((index, missed)) => Err(format!(
                "a sequential query of session {session} saw {seen_index}, \
                 but its earlier command {} stands at {index}",
                missed.sequence
            )),
            None => Ok(()),
        }
    }

    /// Records an answered query, and raises the group's floor to its index. That is right for every consistency level,
    /// because queries see only committed state.
    pub(crate) fn on_query(&mut self, group: GroupId, answered: AnsweredQuery) {
        self.answered_count += 1;
        let record = self.groups.entry(group).or_default();
        push_if_higher(&mut record.floors, self.now_ns, answered.index);
        record.queries.push(answered);
    }
}

/// Appends `value` to a rising time series, unless it is at most the last value.
fn push_if_higher<T: Copy + Default + Ord>(series: &mut Vec<(u64, T)>, now_ns: u64, value: T) {
    if value > series.last().map_or_else(T::default, |it| it.1) {
        series.push((now_ns, value));
    }
}

/// Returns the value that a time series had at `at_ns`, or the default before its first value.
fn value_at<T: Copy + Default>(series: &[(u64, T)], at_ns: u64) -> T {
    let count = series.partition_point(|it| it.0 <= at_ns);
    series[..count].last().map_or_else(T::default, |it| it.1)
}
