//! What clients asked and which answers they received. Some checks are made as soon as an answer arrives.
//!
//! Every answer names the index of its entry, or of the state that it saw. So linearizability needs no search. The
//! order of the indexes must be possible in real time, which is checked here at once. The outputs must be those of
//! that order, which `checkers::replay` checks at the end.

use crate::users::ears::Ears;
use margay_types::{GroupId, Index, SequenceNumber, SessionId};
use margay_wire::client::QueryLevel;
use std::collections::BTreeMap;

/// The command that a client submitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asked {
    /// For `bench`: the bytes to count.
    Append(Vec<u8>),
    /// For `map`: one of its commands, by operation and encoded bytes.
    Map(u16, Vec<u8>),
}

/// The query that a client asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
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
    pub asked: Asked,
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
    pub question: Question,
    /// The output in the answer.
    pub output: Vec<u8>,
}

/// The answers of one group.
#[derive(Debug, Default)]
pub struct GroupHistory {
    /// The highest index that an answer has shown so far.
    pub floor: Index,
    /// The commands that were answered, by index.
    pub commands: BTreeMap<Index, DoneCommand>,
    /// The queries that were answered, in the order of their answers.
    pub queries: Vec<AnsweredQuery>,
    /// The events that clients got.
    pub ears: Ears,
}

/// The answers of all groups.
#[derive(Debug, Default)]
pub struct History {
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
    pub(crate) fn ears(&mut self, group: GroupId) -> &mut Ears {
        &mut self.groups.entry(group).or_default().ears
    }

    /// The lowest index that an operation which starts now may see.
    #[must_use]
    pub fn floor(&self, group: GroupId) -> Index {
        self.groups
            .get(&group)
            .map_or(Index::ZERO, |group| group.floor)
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
        known.floor = known.floor.max(index);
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
    pub(crate) fn demand_seen(
        &self,
        group: GroupId,
        (session, issued): (SessionId, SequenceNumber),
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

    /// Notes that a query was answered, and checks its index.
    ///
    /// # Errors
    /// The query saw an older state than its level allows.
    pub fn on_query(
        &mut self,
        group: GroupId,
        (level, at_least): (QueryLevel, Index),
        answered: AnsweredQuery,
    ) -> Result<(), String> {
        self.answered_count += 1;
        let known = self.groups.entry(group).or_default();
        let index = answered.index;
        if index < at_least {
            return Err(format!(
                "{level:?} query {:?} of group {group} saw index {index}, but had to see {at_least}",
                answered.question
            ));
        }
        if level == QueryLevel::Linearizable || level == QueryLevel::BoundedLinearizable {
            known.floor = known.floor.max(index);
        }
        known.queries.push(answered);
        Ok(())
    }
}
