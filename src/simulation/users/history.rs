//! What clients asked and which answers they received. Some checks are made as soon as an answer arrives.
//!
//! Every answer names the index of its entry, or of the state that it saw. So linearizability needs no search. The
//! order of the indexes must be possible in real time, which is checked here at once. The outputs must be those of
//! that order, which `checkers::replay` checks at the end.

use crate::users::deliveries::Deliveries;
use margay_types::{GroupId, Index, SequenceNumber, SessionId};
use std::collections::BTreeMap;
use std::ops::Range;

/// The command that a client submitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientCommand {
    /// For `bench`: the bytes to count.
    Append(Vec<u8>),
    /// For `map`: one of its commands, by operation and encoded bytes.
    Map(u16, Vec<u8>),
}

/// The query that a client asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientQuery {
    /// For `bench`: the total over all sessions.
    Total,
    /// For `bench`: the tally of the session that asks.
    Mine,
    /// For `map`: the value of this key.
    Get(Vec<u8>),
}

/// A command that was applied and answered.
#[derive(Clone, Debug)]
pub struct DoneCommand {
    /// The session that submitted it.
    pub session: SessionId,
    /// Its number within the session, from 1.
    pub sequence: SequenceNumber,
    /// The command as it was submitted.
    pub command: ClientCommand,
    /// The output in the answer.
    pub output: Vec<u8>,
}

/// A query that received an answer.
#[derive(Clone, Debug)]
pub struct AnsweredQuery {
    /// The index of the state that it saw.
    pub index: Index,
    /// The session that asked; `None` if the query named none.
    pub session: Option<SessionId>,
    /// The query as it was asked.
    pub query: ClientQuery,
    /// The output in the answer.
    pub output: Vec<u8>,
}

/// The answers of one group.
#[derive(Debug, Default)]
pub struct GroupHistory {
    /// The highest index that an answer has shown, with each virtual time at which it rose.
    floors: Vec<(u64, Index)>,
    /// Until when the client of each renewed session counted it as open: virtual time, plus all jumps of the nodes'
    /// clocks before the confirmed request was sent.
    pub open_until_ns: BTreeMap<SessionId, u64>,
    /// The commands that were answered, by index.
    pub commands: BTreeMap<Index, DoneCommand>,
    /// The queries that were answered, in the order of their answers.
    pub queries: Vec<AnsweredQuery>,
    /// The events that clients got.
    pub deliveries: Deliveries,
}

/// How often clients did what needs a strategy or a token.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadCounters {
    /// Queries of sessions that read at a follower when they asked, and when the answer came.
    pub follower_reads: u64,
    /// Those of them with the level `Linearizable`.
    pub linearizable_follower_reads: u64,
    /// Events of sessions that listened at a follower.
    pub follower_events: u64,
    /// How often a session left the follower at which it read.
    pub moves: u64,
    /// How often a session was suspended.
    pub suspensions: u64,
    /// How many tokens were taken.
    pub tokens: u64,
}

/// The answers of all groups.
#[derive(Debug, Default)]
pub struct History {
    now_ns: u64,
    /// How far the clocks of the nodes have jumped in all, with each virtual time at which that rose.
    jumps: Vec<(u64, u64)>,
    /// The newest position in each group that a client has left for the others.
    pub(crate) tokens: BTreeMap<GroupId, (u32, Index)>,
    /// Counts for the report.
    pub readings: ReadCounters,
    /// The answers of each group.
    pub groups: BTreeMap<GroupId, GroupHistory>,
    /// Answers may be undone by a recovery, so one that contradicts another is no mistake.
    pub is_void: bool,
    /// How many commands were done.
    pub done_count: u64,
    /// How many queries were answered.
    pub answered_count: u64,
    /// How many sessions were lost, not closed.
    pub lost_count: u64,
    /// How many events reached applications.
    pub event_count: u64,
}

impl History {
    /// The events that the clients of a group got.
    pub(crate) fn deliveries(&mut self, group: GroupId) -> &mut Deliveries {
        &mut self.groups.entry(group).or_default().deliveries
    }

    /// Sets the virtual time of what is noted next, and how far the clocks of the nodes have jumped by then.
    pub(crate) fn advance(&mut self, now_ns: u64, jumped_ns: u64) {
        self.now_ns = now_ns;
        raise(&mut self.jumps, now_ns, jumped_ns);
    }

    /// The lowest index that an operation which starts now may see.
    #[must_use]
    pub fn floor(&self, group: GroupId) -> Index {
        self.floor_at(group, u64::MAX)
    }

    /// The highest index that an answer had shown at a virtual time.
    pub(crate) fn floor_at(&self, group: GroupId, at_ns: u64) -> Index {
        let known = self.groups.get(&group);
        known.map_or(Index::ZERO, |it| value_at(&it.floors, at_ns))
    }

    /// A client counts a session as open, from the sending of a request until it is suspended, in virtual time.
    pub(crate) fn on_confirmed(&mut self, group: GroupId, session: SessionId, open: Range<u64>) {
        let until_ns = open.end + value_at(&self.jumps, open.start);
        let known = self.groups.entry(group).or_default();
        known.open_until_ns.insert(session, until_ns);
    }

    /// Notes that a command was done, and checks its index.
    ///
    /// # Errors
    /// The index is not higher than one that was known when the command was submitted, or another command has it.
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

    /// Checks a sequential query against the commands that were answered before it.
    ///
    /// # Errors
    /// It has missed a command that its session issued earlier.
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

    /// Notes that a query was answered. At any level, what it saw is committed.
    pub(crate) fn on_query(&mut self, group: GroupId, answered: AnsweredQuery) {
        self.answered_count += 1;
        let known = self.groups.entry(group).or_default();
        raise(&mut known.floors, self.now_ns, answered.index);
        known.queries.push(answered);
    }
}

/// Extends the course of a value that never falls.
fn raise<T: Copy + Default + Ord>(series: &mut Vec<(u64, T)>, now_ns: u64, value: T) {
    if value > series.last().map_or_else(T::default, |it| it.1) {
        series.push((now_ns, value));
    }
}

fn value_at<T: Copy + Default>(series: &[(u64, T)], at_ns: u64) -> T {
    let count = series.partition_point(|it| it.0 <= at_ns);
    series[..count].last().map_or_else(T::default, |it| it.1)
}
