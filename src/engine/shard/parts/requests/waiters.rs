//! Keeps the requests that wait on a leader until their log entries are applied. There are two kinds:
//!
//! * A request for which this leader appended an entry. These requests wait in a queue in index order, which is the
//!   order in which entries are applied.
//! * A retry of a command that is appended but not yet applied. A retry gets no entry of its own. It is *attached* to
//!   the command by session and sequence number, and gets the same output.
//!
//! When the replica stops leading, all waiting requests are removed and answered, so that none waits forever.

use crate::shard::parts::requests::requester::Requester;
use margay_machine::CommandDigest;
use margay_types::{Index, SequenceNumber, SessionId};
use std::collections::{BTreeMap, VecDeque};

/// Identifies a command by its session and its sequence number.
pub(crate) type CommandId = (SessionId, SequenceNumber);

/// A request whose entry was appended.
#[derive(Clone, Copy, Debug)]
struct AppendedRequest {
    index: Index,
    requester: Requester,
    payload_bytes: usize,
    /// The time at which the entry was appended.
    appended_ns: u64,
}

/// All requests that wait for an entry of one group.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    appended: VecDeque<AppendedRequest>,
    appended_bytes: usize,
    /// The attached retries of each command. Each retry is stored with the digest of the command bytes that it carried.
    retries: BTreeMap<CommandId, Vec<(Requester, CommandDigest)>>,
    retry_count: usize,
}

impl Waiters {
    /// Returns the number of waiting requests, including attached retries.
    pub(crate) fn count(&self) -> usize {
        self.appended.len() + self.retry_count
    }

    /// Returns the session of each command that has attached retries.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = SessionId> {
        self.retries.keys().map(|(session, _)| *session)
    }

    /// Returns the total payload size of the appended entries that requests wait for.
    pub(crate) const fn bytes(&self) -> usize {
        self.appended_bytes
    }

    /// Returns the index of the first entry that a request waits for.
    pub(crate) fn first(&self) -> Option<Index> {
        self.appended.front().map(|first| first.index)
    }

    /// Returns the index of the last entry that a request waits for.
    pub(crate) fn last(&self) -> Option<Index> {
        self.appended.back().map(|last| last.index)
    }

    /// Returns the time at which the first entry that a request waits for was appended.
    pub(crate) fn oldest_ns(&self) -> Option<u64> {
        self.appended.front().map(|oldest| oldest.appended_ns)
    }

    /// Adds the request whose entry was just appended at `index`.
    #[inline(always)]
    pub(crate) fn push(
        &mut self,
        index: Index,
        requester: Requester,
        payload_bytes: usize,
        now_ns: u64,
    ) {
        assert!(
            self.appended.back().is_none_or(|last| last.index < index),
            "requests wait in index order, and {index} is not behind the last"
        );
        self.appended_bytes += payload_bytes;
        self.appended.push_back(AppendedRequest {
            index,
            requester,
            payload_bytes,
            appended_ns: now_ns,
        });
    }

    /// Attaches a retry to a command that is in flight.
    pub(crate) fn add_retry(&mut self, id: CommandId, requester: Requester, digest: CommandDigest) {
        self.retries
            .entry(id)
            .or_default()
            .push((requester, digest));
        self.retry_count += 1;
    }

    /// Removes and returns the request that waits for the entry at `index`, if there is one. Requests that still wait
    /// for earlier entries have got no output. They are removed too, and each is handed to the callback `skipped`.
    pub(crate) fn take_appended(
        &mut self,
        index: Index,
        mut skipped: impl FnMut(Requester),
    ) -> Option<Requester> {
        while let Some(first) = self.appended.pop_front_if(|first| first.index <= index) {
            self.appended_bytes -= first.payload_bytes;
            if self.appended.is_empty() {
                // The queue is already empty, but `clear` also moves the start of the ring buffer back to its first
                // slot. The next request then reuses memory that is still in the processor's caches.
                self.appended.clear();
            }
            if first.index == index {
                return Some(first.requester);
            }
            skipped(first.requester);
        }
        None
    }

    /// Removes and returns the retries that are attached to this command.
    pub(crate) fn take_retries(&mut self, id: CommandId) -> Vec<(Requester, CommandDigest)> {
        if self.retries.is_empty() {
            return Vec::new();
        }
        let taken = self.retries.remove(&id).unwrap_or_default();
        self.retry_count -= taken.len();
        taken
    }

    /// Removes and returns the retries that are attached to any command of a session.
    pub(crate) fn take_retries_of(&mut self, session: SessionId) -> Vec<Requester> {
        let (first, last) = (SequenceNumber::new(0), SequenceNumber::new(u64::MAX));
        let of_session = (session, first)..=(session, last);
        let taken = self.retries.extract_if(of_session, |_, _| true);
        let taken: Vec<Requester> = taken
            .flat_map(|(_, waiting)| waiting)
            .map(|(to, _)| to)
            .collect();
        self.retry_count -= taken.len();
        taken
    }

    /// Removes and returns all requests. Called when this replica stops leading, or when its state machine stops.
    pub(crate) fn take_all(&mut self) -> Vec<Requester> {
        let mut all: Vec<Requester> = self
            .appended
            .drain(..)
            .map(|appended| appended.requester)
            .collect();
        self.appended_bytes = 0;
        for (_, retries) in std::mem::take(&mut self.retries) {
            all.extend(retries.into_iter().map(|(to, _)| to));
        }
        self.retry_count = 0;
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::parts::links::address::ConnectionId;
    use crate::shard::parts::requests::requester::Purpose;

    fn requester(request: u64) -> Requester {
        Requester {
            connection: ConnectionId {
                shard: margay_types::ShardId::FIRST,
                number: 1,
            },
            request,
            purpose: Purpose::Output,
        }
    }

    #[test]
    fn a_request_is_not_taken_before_its_index() {
        let mut waiters = Waiters::default();
        waiters.push(Index::new(4), requester(1), 100, 1);
        waiters.push(Index::new(6), requester(2), 100, 2);
        assert_eq!(
            waiters.take_appended(Index::new(3), |_| unreachable!()),
            None
        );
        assert_eq!(
            waiters.take_appended(Index::new(4), |_| unreachable!()),
            Some(requester(1))
        );
        assert_eq!(
            waiters.take_appended(Index::new(5), |_| unreachable!()),
            None
        );
        assert_eq!(waiters.count(), 1);
        assert_eq!((waiters.bytes(), waiters.oldest_ns()), (100, Some(2)));
        waiters.take_all();
        assert_eq!((waiters.bytes(), waiters.oldest_ns()), (0, None));
    }

    #[test]
    fn requests_for_earlier_entries_go_to_the_callback() {
        let mut waiters = Waiters::default();
        waiters.push(Index::new(4), requester(1), 100, 1);
        waiters.push(Index::new(5), requester(2), 100, 2);
        let mut skipped = Vec::new();
        let taken = waiters.take_appended(Index::new(5), |requester| skipped.push(requester));
        assert_eq!((taken, skipped), (Some(requester(2)), vec![requester(1)]));
    }

    #[test]
    fn take_retries_of_takes_only_that_session() {
        let mut waiters = Waiters::default();
        let id = |session, sequence| (SessionId::new(session), SequenceNumber::new(sequence));
        waiters.add_retry(id(8, 3), requester(1), CommandDigest::UNKNOWN);
        waiters.add_retry(id(9, 3), requester(2), CommandDigest::UNKNOWN);
        waiters.add_retry(id(9, 7), requester(3), CommandDigest::UNKNOWN);
        waiters.add_retry(id(10, 1), requester(4), CommandDigest::UNKNOWN);
        let taken = waiters.take_retries_of(SessionId::new(9));
        assert_eq!(taken, [requester(2), requester(3)]);
        assert_eq!(waiters.count(), 2);
    }

    #[test]
    fn all_retries_of_a_command_are_taken_together() {
        let mut waiters = Waiters::default();
        let id = (SessionId::new(9), SequenceNumber::new(3));
        waiters.add_retry(id, requester(1), CommandDigest::UNKNOWN);
        waiters.add_retry(id, requester(2), CommandDigest::UNKNOWN);
        assert_eq!(
            waiters.take_retries(id),
            [requester(1), requester(2)].map(|to| (to, CommandDigest::UNKNOWN))
        );
        assert_eq!(waiters.count(), 0);
    }
}
