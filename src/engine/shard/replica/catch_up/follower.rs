//! Sends entries to one follower that is far behind, in small pieces and in order.

use crate::limits::CATCH_UP_PIECES_MAX;
use crate::shard::replica::catch_up::pacer::{Growth, Turn};
use margay_raft::{AppendEntries, Position};
use margay_types::{Index, ReplicaNumber};
use std::collections::VecDeque;

/// The entries for one follower that is far behind.
#[derive(Debug)]
pub(super) struct CatchUp {
    pub(super) to: ReplicaNumber,
    /// The entries still to be sent: those after `previous`, up to `last`.
    pub(super) rest: AppendEntries,
    /// The index after which the newest request begins.
    asked: Index,
    /// The core knows the sizes of the entries that it requested up to here, and counts them as in flight. It requests
    /// no more until all of them are acknowledged.
    counted: Index,
    /// The last entry of each piece that was sent beyond `asked` and `counted`.
    ahead: VecDeque<Index>,
    /// Is a piece being read, or does the catch-up wait for its turn or for a place to read?
    pub(super) is_waiting: bool,
    /// The reason why the next piece may be sent, if it may.
    pub(super) turn: Option<Turn>,
    pub(super) growth: Growth,
}

impl CatchUp {
    pub(crate) fn new(to: ReplicaNumber, append: AppendEntries, growth: Growth) -> Self {
        Self {
            to,
            rest: append,
            asked: append.previous.index,
            counted: counted_by(&append),
            ahead: VecDeque::new(),
            is_waiting: false,
            turn: None,
            growth,
        }
    }

    /// Can only the catch-up send this request in order?
    pub(super) fn concerns(&self, append: &AppendEntries) -> bool {
        self.is_waiting || append.previous.index < self.rest.previous.index
    }

    /// The core requests more entries. While the follower makes progress, each request begins later than the one
    /// before. Then the entries already sent are in flight and are not sent again. Otherwise they were lost, and the
    /// catch-up starts over.
    pub(crate) fn ask(&mut self, append: AppendEntries) {
        let begin = append.previous.index;
        if begin <= self.asked || begin > self.rest.last {
            *self = Self {
                is_waiting: self.is_waiting,
                turn: self.turn,
                ..Self::new(self.to, append, self.growth)
            };
            return;
        }
        self.asked = begin;
        self.counted = self.counted.max(counted_by(&append));
        let known = self.asked.max(self.counted);
        while self.ahead.front().is_some_and(|last| *last <= known) {
            self.ahead.pop_front();
        }
        let mut previous = self.rest.previous;
        let last = self.rest.last;
        // Such a request is the only one in flight, and begins after all entries that were acknowledged.
        if append.may_shorten && previous.index < begin {
            previous = append.previous;
        }
        self.rest = AppendEntries {
            previous,
            last: last.max(append.last),
            ..append
        };
    }

    /// The next piece to send, if one may be sent now.
    pub(crate) fn next(&self) -> Option<AppendEntries> {
        let has_more = self.rest.previous.index < self.rest.last;
        let may_send = !self.is_waiting && self.ahead.len() < CATCH_UP_PIECES_MAX;
        (has_more && may_send).then_some(self.rest)
    }

    /// A piece was sent. `last` is its last entry.
    pub(crate) fn on_sent(&mut self, last: Position) {
        assert!(
            last.index > self.rest.previous.index,
            "a piece up to {last:?} behind {:?}",
            self.rest.previous
        );
        self.rest.previous = last;
        if last.index > self.asked.max(self.counted) {
            self.ahead.push_back(last.index);
        }
    }
}

/// The last entry that the core counts as in flight after a request.
fn counted_by(append: &AppendEntries) -> Index {
    if append.may_shorten {
        append.previous.index
    } else {
        append.last
    }
}

#[cfg(test)]
#[path = "follower_tests.rs"]
mod tests;
