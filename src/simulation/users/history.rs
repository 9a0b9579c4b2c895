//! Records the requests of all clients with their answers, in order to check that they are linearizable.
//!
//! The check needs no search over possible orders, because every answer names a log index: that of the command's entry,
//! or of the state that the query saw. Two conditions remain:
//!
//! * The order of the indexes must agree with real time. This is checked as each answer arrives, against the group's
//!   *floor*, which is the highest index that any answer has shown so far.
//! * The outputs must be those of a replay in that order. `checkers::replay` checks this at the end of the run.

use crate::users::deliveries::Deliveries;
use margay_types::{GroupId, Index, SequenceNumber, SessionId};
use std::collections::BTreeMap;
use std::ops::Range;

/// A command that a client submitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientCommand {
    /// A command for the machine `bench` or a machine that answers like it, with the payload that the machine hashes.
    Append(Vec<u8>),
    /// A command for the machine `map` or a machine with the same operations, as its operation id and encoded bytes.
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
    /// For each renewed session, the virtual time until which its client relied on the session being open. Clock jumps
    /// make sessions expire earlier, so the time includes the nodes' clock jumps up to the last confirmed request.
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
    /// The number of queries whose session was reading at a follower both when the query was sent and when it was
    /// answered.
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
    /// The total by which the nodes' clocks have jumped ahead, as pairs of a virtual time and the total from then on.
    jumps: Vec<(u64, u64)>,
    /// The token that a client last published for each group. A client that takes the token must not read an older
    /// state than the publisher has seen.
    ///
    /// A token consists of the group's recovery number, which changes with each forced recovery, and a log index.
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

    /// Sets the virtual time for the answers that are recorded next, and the total by which the nodes' clocks have
    /// jumped ahead by then.
    pub(crate) fn advance(&mut self, now_ns: u64, jumped_ns: u64) {
        self.now_ns = now_ns;
        raise(&mut self.jumps, now_ns, jumped_ns);
    }

    /// Returns the highest index that any answer of this group has shown. A linearizable operation that starts now must
    /// not see an older state.
    #[must_use]
    pub fn floor(&self, group: GroupId) -> Index {
        self.floor_at(group, u64::MAX)
    }

    /// Returns the highest index that any answer of this group had shown by the virtual time `at_ns`.
    pub(crate) fn floor_at(&self, group: GroupId, at_ns: u64) -> Index {
        let known = self.groups.get(&group);
        known.map_or(Index::ZERO, |it| value_at(&it.floors, at_ns))
    }

    /// Records that a client relies on a session being open during `open`, in virtual time. The range begins when the
    /// confirmed request was sent, and ends when the client would suspend the session.
    pub(crate) fn on_confirmed(&mut self, group: GroupId, session: SessionId, open: Range<u64>) {
        let until_ns = open.end + value_at(&self.jumps, open.start);
        let known = self.groups.entry(group).or_default();
        known.open_until_ns.insert(session, until_ns);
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
        let known = self.groups.entry(group).or_default();
        if index <= floor {
            return Err(format!(
                "command {} of session {} of group {group} stands at {index}, though an answer told of {floor} before \
                 it was submitted",
                done.sequence, done.session
            ));
        }
        raise(&mut known.floors, self.now_ns, index);
        if let Some(other) = known.commands.insert(index, done.clone()) {
            return Err(format!(
                "two commands at index {index} of group {group}: {other:?}, {done:?}"
            ));
        }
        Ok(())
    }

    /// Checks that a sequential query, which saw the state at index `saw`, reflects its session's commands up to the
    /// number `issued`. Only the commands that were already answered are checked.
    ///
    /// # Errors
    /// Fails if one of these commands has an index above `saw`.
    pub(crate) fn require_seen(
        &self,
        group: GroupId,
        session: SessionId,
        issued: SequenceNumber,
        saw: Index,
    ) -> Result<(), String> {
        let known = self.groups.get(&group).into_iter();
        let mut later = known.flat_map(|known| known.commands.range(saw.next()..));
        match later.find(|(_, it)| it.session == session && it.sequence <= issued) {
            Some((index, missed)) => Err(format!(
                "a sequential query of session {session} saw {saw}, but its earlier command {} stands at {index}",
                missed.sequence
            )),
            None => Ok(()),
        }
    }

    /// Records an answered query. It raises the floor at every consistency level, because queries see only committed
    /// state.
    pub(crate) fn on_query(&mut self, group: GroupId, answered: AnsweredQuery) {
        self.answered_count += 1;
        let known = self.groups.entry(group).or_default();
        raise(&mut known.floors, self.now_ns, answered.index);
        known.queries.push(answered);
    }
}

/// Appends `value` to a time series that never falls, if it is greater than the last value.
fn raise<T: Copy + Default + Ord>(series: &mut Vec<(u64, T)>, now_ns: u64, value: T) {
    if value > series.last().map_or_else(T::default, |it| it.1) {
        series.push((now_ns, value));
    }
}

fn value_at<T: Copy + Default>(series: &[(u64, T)], at_ns: u64) -> T {
    let count = series.partition_point(|it| it.0 <= at_ns);
    series[..count].last().map_or_else(T::default, |it| it.1)
}
