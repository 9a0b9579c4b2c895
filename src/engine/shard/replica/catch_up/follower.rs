//! Sends entries to one follower that is far behind, in small pieces and in order.

use crate::limits::CATCH_UP_PIECES_MAX;
use crate::shard::replica::catch_up::pacer::{LogGrowth, SendPermit};
use margay_raft::{AppendEntries, Position};
use margay_types::{Index, ReplicaNumber};
use std::collections::VecDeque;

/// The entries for one follower that is far behind.
#[derive(Debug)]
pub(super) struct CatchUp {
    pub(super) to: ReplicaNumber,
    /// The entries still to be sent: those after `previous`, up to `last`.
    pub(super) remaining: AppendEntries,
    /// The index after which the newest request begins.
    requested: Index,
    /// The core knows the sizes of the entries that it requested up to here, and counts them as in flight. It requests
    /// no more until all of them are acknowledged.
    in_flight_last: Index,
    /// The last entry of each piece that was sent beyond `requested` and `in_flight_last`.
    sent_ahead: VecDeque<Index>,
    /// Is a piece being read, or does the catch-up wait for its turn or for a place to read?
    pub(super) is_waiting: bool,
    /// The reason why the next piece may be sent, if it may.
    pub(super) permit: Option<SendPermit>,
    pub(super) growth: LogGrowth,
}

impl CatchUp {
    pub(crate) fn new(to: ReplicaNumber, append: AppendEntries, growth: LogGrowth) -> Self {
        Self {
            to,
            remaining: append,
            requested: append.previous.index,
            in_flight_last: last_in_flight(&append),
            sent_ahead: VecDeque::new(),
            is_waiting: false,
            permit: None,
            growth,
        }
    }

    /// Can only the catch-up send this request in order?
    pub(super) fn must_send(&self, append: &AppendEntries) -> bool {
        self.is_waiting || append.previous.index < self.remaining.previous.index
    }

    /// The core requests more entries. While the follower makes progress, each request begins later than the one
    /// before. Then the entries already sent are in flight and are not sent again. Otherwise they were lost, and the
    /// catch-up starts over.
    pub(crate) fn on_request(&mut self, append: AppendEntries) {
        let begin = append.previous.index;
        if begin <= self.requested || begin > self.remaining.last {
            *self = Self {
                is_waiting: self.is_waiting,
                permit: self.permit,
                ..Self::new(self.to, append, self.growth)
            };
            return;
        }
        self.requested = begin;
        self.in_flight_last = self.in_flight_last.max(last_in_flight(&append));
        let known = self.requested.max(self.in_flight_last);
        while self.sent_ahead.front().is_some_and(|last| *last <= known) {
            self.sent_ahead.pop_front();
        }
        let mut previous = self.remaining.previous;
        let last = self.remaining.last;
        // Such a request is the only one in flight, and begins after all entries that were acknowledged.
        if append.may_shorten && previous.index < begin {
            previous = append.previous;
        }
        self.remaining = AppendEntries {
            previous,
            last: last.max(append.last),
            ..append
        };
    }

    /// The next piece to send, if one may be sent now.
    pub(crate) fn next_piece(&self) -> Option<AppendEntries> {
        let has_more = self.remaining.previous.index < self.remaining.last;
        let may_send = !self.is_waiting && self.sent_ahead.len() < CATCH_UP_PIECES_MAX;
        (has_more && may_send).then_some(self.remaining)
    }

    /// A piece was sent. `last` is its last entry.
    pub(crate) fn on_sent(&mut self, last: Position) {
        assert!(
            last.index > self.remaining.previous.index,
            "a piece up to {last:?} behind {:?}",
            self.remaining.previous
        );
        self.remaining.previous = last;
        if last.index > self.requested.max(self.in_flight_last) {
            self.sent_ahead.push_back(last.index);
        }
    }
}

/// The last entry that the core counts as in flight after a request.
fn last_in_flight(append: &AppendEntries) -> Index {
    if append.may_shorten {
        append.previous.index
    } else {
        append.last
    }
}

#[cfg(test)]
#[path = "follower_tests.rs"]
mod tests;
