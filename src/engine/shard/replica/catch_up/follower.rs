//! Tracks the catch-up of one follower: which entries the leader has sent to it, and which come next.
//!
//! The Raft core (the protocol logic, without I/O) issues *requests* to send a range of entries to a follower. A
//! follower that is far behind gets that range in small *pieces*, so that the transfer does not delay other work. The
//! core knows nothing of pieces, and keeps making requests as acknowledgements arrive. `CatchUp` merges these requests
//! into one range, so that entries leave in order, and are sent again only if they seem to be lost.

use crate::limits::CATCH_UP_PIECES_MAX;
use crate::shard::replica::catch_up::pacer::{LogGrowth, SendPermit};
use margay_raft::{AppendEntries, Position};
use margay_types::{Index, ReplicaNumber};
use std::collections::VecDeque;

/// The state of the catch-up of one follower that is far behind.
#[derive(Debug)]
pub(super) struct CatchUp {
    pub(super) to: ReplicaNumber,
    /// The entries that are still to be sent: those after `remaining.previous`, up to `remaining.last`.
    pub(super) remaining: AppendEntries,
    /// The index after which the Raft core's newest request begins.
    request_start: Index,
    /// The last entry that the Raft core counts as in flight. The core does not request such entries again while it
    /// waits for their acknowledgement.
    in_flight_last: Index,
    /// The last index of each piece that was sent beyond both `request_start` and `in_flight_last`. The Raft core does
    /// not know that these pieces are in flight, so the catch-up itself limits them to `CATCH_UP_PIECES_MAX`.
    sent_ahead: VecDeque<Index>,
    /// Whether the catch-up is waiting for a disk read, for its turn to read, or for the rate limiter (`pacer`).
    pub(super) is_waiting: bool,
    /// The permission to send the next piece, if the catch-up has obtained it.
    pub(super) permit: Option<SendPermit>,
    /// How the leader's log has grown during this catch-up.
    pub(super) growth: LogGrowth,
}

impl CatchUp {
    pub(crate) fn new(to: ReplicaNumber, append: AppendEntries, growth: LogGrowth) -> Self {
        Self {
            to,
            remaining: append,
            request_start: append.previous.index,
            in_flight_last: last_in_flight(&append),
            sent_ahead: VecDeque::new(),
            is_waiting: false,
            permit: None,
            growth,
        }
    }

    /// Returns whether `append` has to go through this catch-up to keep the entries in order. That is the case if the
    /// catch-up is waiting, or has already sent entries that the request covers.
    pub(super) fn must_handle(&self, append: &AppendEntries) -> bool {
        self.is_waiting || append.previous.index < self.remaining.previous.index
    }

    /// Merges a new request of the Raft core into this catch-up.
    ///
    /// While the follower makes progress, each request begins later than the previous request. The entries that were
    /// already sent are then in flight, and are not sent again. If a request does not begin later, those entries count
    /// as lost, and the catch-up starts over. It also starts over if the request begins beyond the remaining range.
    pub(crate) fn on_request(&mut self, append: AppendEntries) {
        let begin = append.previous.index;
        if begin <= self.request_start || begin > self.remaining.last {
            *self = Self {
                is_waiting: self.is_waiting,
                permit: self.permit,
                ..Self::new(self.to, append, self.growth)
            };
            return;
        }
        self.request_start = begin;
        self.in_flight_last = self.in_flight_last.max(last_in_flight(&append));
        let known_to_core = self.request_start.max(self.in_flight_last);
        while self
            .sent_ahead
            .front()
            .is_some_and(|last| *last <= known_to_core)
        {
            self.sent_ahead.pop_front();
        }
        let mut previous = self.remaining.previous;
        let last = self.remaining.last;
        // The Raft core sets `may_shorten` only if it has no other request in flight. It is then not waiting for any
        // entries before this request, so skip them.
        if append.may_shorten && previous.index < begin {
            previous = append.previous;
        }
        self.remaining = AppendEntries {
            previous,
            last: last.max(append.last),
            ..append
        };
    }

    /// Returns the whole remaining range if a piece may be sent. The caller takes the piece from the start of that
    /// range. Returns `None` if nothing remains, if the catch-up is waiting, or if too many pieces are in flight.
    pub(crate) fn sendable_range(&self) -> Option<AppendEntries> {
        let has_more = self.remaining.previous.index < self.remaining.last;
        let may_send = !self.is_waiting && self.sent_ahead.len() < CATCH_UP_PIECES_MAX;
        (has_more && may_send).then_some(self.remaining)
    }

    /// Records that a piece was sent. `last` is the last entry of that piece.
    pub(crate) fn on_sent(&mut self, last: Position) {
        assert!(
            last.index > self.remaining.previous.index,
            "a piece up to {last:?} behind {:?}",
            self.remaining.previous
        );
        self.remaining.previous = last;
        if last.index > self.request_start.max(self.in_flight_last) {
            self.sent_ahead.push_back(last.index);
        }
    }
}

/// Returns the last entry that the Raft core counts as in flight after it has made this request.
///
/// `may_shorten` means that the core does not know the sizes of the entries, so fewer of them may be sent. The core
/// then counts none of them.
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
