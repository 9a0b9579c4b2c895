//! The sequence number that the next command of a session must have, as the leader counts it.
//!
//! A sequence number belongs to one command for ever. So the next number of a session is one more than the greatest
//! number in its applied record *and* in the unapplied part of the leader's own log. Counting from the applied record
//! alone would assign a number twice: a command that the old leader appended, and that is not applied here yet, would
//! share its number with a new command, and a retry of it would be executed a second time.
//!
//! ```text
//!   applied ............. | unapplied part of the log when this replica became leader | own entries
//!   record says 5         | holds 6, 7                                               | next is 8
//! ```
//!
//! Only a leader counts, from the moment it becomes leader. If the unapplied part is no longer in memory, the leader
//! first applies all of it and answers `not ready` meanwhile.

use margay_types::{Index, SequenceNumber, SessionId};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// How a command relates to the earlier commands of its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SequencePosition {
    /// It is the next one: append it.
    Next,
    /// A command with its number was appended before, usually itself: answer it, or attach to the one under way.
    Earlier,
    /// Earlier commands are missing. The client sends all commands again in order, starting with `next`.
    Gap {
        /// The number that must come next.
        next: SequenceNumber,
    },
}

/// An upper bound for the output size of each command under way, without a list of the commands.
///
/// The commands are counted in two generations. When all commands of the older generation are applied, the newer one
/// replaces it, and another one begins. So a large output stops counting soon after its command is applied, and no
/// output under way is ever underestimated.
#[derive(Clone, Copy, Debug, Default)]
struct OutputBound {
    older_bytes: u64,
    newer_bytes: u64,
    /// The first number of the newer generation.
    newer_from: u64,
}

impl OutputBound {
    fn count(&mut self, output_bytes_max: u64) {
        self.newer_bytes = self.newer_bytes.max(output_bytes_max);
    }

    /// The largest output of a command under way, in bytes. `applied` is the last number that is applied, `next` the
    /// next one to be counted.
    fn bytes(&mut self, applied: u64, next: u64) -> u64 {
        if self.newer_from <= applied + 1 {
            *self = Self {
                older_bytes: self.newer_bytes,
                newer_bytes: 0,
                newer_from: next,
            };
        }
        self.older_bytes.max(self.newer_bytes)
    }
}

/// What the leader knows about the commands of a session.
#[derive(Clone, Copy, Debug)]
struct SessionCounter {
    next: SequenceNumber,
    largest: OutputBound,
}

impl SessionCounter {
    fn before(next: SequenceNumber) -> Self {
        Self {
            next,
            largest: OutputBound::default(),
        }
    }
}

/// The next numbers of all sessions that sent commands since this replica became leader, or that have commands in its
/// unapplied tail.
#[derive(Debug)]
pub(crate) struct Sequencing {
    /// The session with the latest command. Each command causes several lookups, and with few sessions this saves the
    /// search.
    cached: Option<(SessionId, SessionCounter)>,
    /// All other sessions, and perhaps an outdated copy of the one at hand.
    sessions: BTreeMap<SessionId, SessionCounter>,
    /// The largest output over all sessions, counted by index.
    largest: OutputBound,
    /// Numbers are known when everything up to this index is applied.
    ready_at: Index,
}

impl Sequencing {
    /// For a leader that could not read its unapplied tail. It must first apply everything up to `tail_last`.
    pub(crate) fn waiting(tail_last: Index) -> Self {
        Self {
            cached: None,
            sessions: BTreeMap::new(),
            largest: OutputBound::default(),
            ready_at: tail_last,
        }
    }

    /// For a leader that has read its whole unapplied tail.
    pub(crate) fn from_tail(commands: impl Iterator<Item = (SessionId, SequenceNumber)>) -> Self {
        let mut sequencing = Self::waiting(Index::ZERO);
        for (session, sequence) in commands {
            sequencing.count(session, sequence, 0);
        }
        sequencing
    }

    /// Whether numbers are known when everything up to `applied` is applied.
    pub(crate) fn is_ready(&self, applied: Index) -> bool {
        applied >= self.ready_at
    }

    /// Compares a command with the session's next number. `applied_last` returns the greatest number in the session's
    /// applied record, or `None` if there is no such session. It is called for the first command of a session, and for
    /// a command that comes too early: if a session was forgotten, commands of it may have been under way that nobody
    /// counts, and that are applied by now.
    pub(crate) fn position(
        &mut self,
        session: SessionId,
        sequence: SequenceNumber,
        applied_last: impl Fn() -> Option<SequenceNumber>,
    ) -> Option<SequencePosition> {
        let unknown = || Some(SessionCounter::before(applied_last()?.next()));
        let counter = self.counter(session, unknown)?;
        if sequence > counter.next {
            counter.next = counter.next.max(applied_last()?.next());
        }
        let next = counter.next;
        Some(match sequence.cmp(&next) {
            Ordering::Less => SequencePosition::Earlier,
            Ordering::Equal => SequencePosition::Next,
            Ordering::Greater => SequencePosition::Gap { next },
        })
    }

    /// The number that the session's next command must have. `applied` is the greatest number in its applied record.
    pub(crate) fn next(&self, session: SessionId, applied: SequenceNumber) -> SequenceNumber {
        let cached = self.cached.as_ref().filter(|(known, _)| *known == session);
        let counter = cached.map(|(_, counter)| counter);
        let counter = counter.or_else(|| self.sessions.get(&session));
        counter.map_or(applied.next(), |counter| counter.next.max(applied.next()))
    }

    /// Counts a command that was appended or is in the unapplied tail. Its output takes at most `output_bytes_max` of
    /// the caches. For commands of earlier leaders this size is unknown and counted as 0; the session table then
    /// enforces its limits when they are applied.
    pub(crate) fn count(
        &mut self,
        session: SessionId,
        sequence: SequenceNumber,
        output_bytes_max: u64,
    ) {
        let next = sequence.next();
        if let Some(counter) = self.counter(session, || Some(SessionCounter::before(next))) {
            counter.next = counter.next.max(next);
            counter.largest.count(output_bytes_max);
        }
        self.largest.count(output_bytes_max);
    }

    /// The most bytes that the outputs of a session's unapplied commands can take.
    #[inline(always)]
    pub(crate) fn reserved_bytes(&mut self, session: SessionId, applied: SequenceNumber) -> u64 {
        let Some(counter) = self.counter(session, || None) else {
            return 0;
        };
        let (applied, next) = (applied.number(), counter.next.number());
        let under_way = next.saturating_sub(applied + 1);
        under_way.saturating_mul(counter.largest.bytes(applied, next))
    }

    /// The same for all sessions. `applied` is the last applied entry, `last` the last appended one.
    pub(crate) fn reserved_bytes_of_all(&mut self, applied: Index, last: Index) -> u64 {
        let largest_bytes = self.largest.bytes(applied.number(), last.next().number());
        last.since(applied).saturating_mul(largest_bytes)
    }

    /// Forgets what was counted for a session, so that only its applied record counts. Needed when the session ended
    /// and its record is gone, and when a command was refused on being applied, so that the record is behind the count.
    /// A command may be appended twice as a result, but is applied once, because it has the same number both times.
    pub(crate) fn forget(&mut self, session: SessionId) {
        self.cached.take_if(|(known, _)| *known == session);
        self.sessions.remove(&session);
    }

    /// Brings a session to hand. `unknown` provides the start value for a session that is not counted yet.
    fn counter(
        &mut self,
        session: SessionId,
        unknown: impl FnOnce() -> Option<SessionCounter>,
    ) -> Option<&mut SessionCounter> {
        let cached = self.cached.as_ref().map(|(known, _)| *known);
        if cached != Some(session) {
            let known = self.sessions.get(&session).copied();
            let counter = known.or_else(unknown)?;
            if let Some((before, counter)) = self.cached.replace((session, counter)) {
                self.sessions.insert(before, counter);
            }
        }
        self.cached.as_mut().map(|(_, counter)| counter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: SessionId = SessionId::new(9);

    #[test]
    fn the_tail_counts_as_well_as_the_applied_record() {
        let tail = [6, 7].map(|number| (SESSION, SequenceNumber::new(number)));
        let mut sequencing = Sequencing::from_tail(tail.into_iter());
        let applied = || Some(SequenceNumber::new(5));
        let position = |sequencing: &mut Sequencing, number| {
            sequencing.position(SESSION, SequenceNumber::new(number), applied)
        };
        assert_eq!(
            position(&mut sequencing, 7),
            Some(SequencePosition::Earlier)
        );
        assert_eq!(position(&mut sequencing, 8), Some(SequencePosition::Next));
        assert_eq!(
            position(&mut sequencing, 9),
            Some(SequencePosition::Gap {
                next: SequenceNumber::new(8)
            })
        );
    }

    #[test]
    fn a_refusal_consumes_no_number() {
        let mut sequencing = Sequencing::from_tail(std::iter::empty());
        let applied = || Some(SequenceNumber::new(0));
        for _ in 0..2 {
            let position = sequencing.position(SESSION, SequenceNumber::new(1), applied);
            assert_eq!(position, Some(SequencePosition::Next));
        }
    }

    /// A command was refused when it was applied, so the session was forgotten, and the client repeats the command. A
    /// later command arrives too early, and then the repetition is applied. The next number has moved on meanwhile.
    #[test]
    fn what_was_applied_since_a_gap_was_seen_is_no_gap() {
        let mut sequencing = Sequencing::from_tail(std::iter::empty());
        let mut position = |applied| {
            let applied = SequenceNumber::new(applied);
            sequencing.position(SESSION, SequenceNumber::new(6), || Some(applied))
        };
        let next = SequenceNumber::new(5);
        assert_eq!(position(4), Some(SequencePosition::Gap { next }));
        assert_eq!(position(5), Some(SequencePosition::Next));
        let applied = SequenceNumber::new(6);
        assert_eq!(sequencing.next(SESSION, applied), SequenceNumber::new(7));
    }

    /// One command has a large output. While it may be under way, every command under way counts as that large;
    /// afterwards none does.
    #[test]
    fn a_large_output_counts_as_long_as_it_may_be_under_way() {
        let mut sequencing = Sequencing::from_tail(std::iter::empty());
        let mut promised = |number, output_bytes_max, applied| {
            let applied = SequenceNumber::new(applied);
            let of_session = sequencing.reserved_bytes(SESSION, applied);
            // Numbers and indexes are equal in this test.
            let (first, last) = (Index::new(applied.number()), Index::new(number - 1));
            assert_eq!(sequencing.reserved_bytes_of_all(first, last), of_session);
            sequencing.count(SESSION, SequenceNumber::new(number), output_bytes_max);
            of_session
        };
        assert_eq!(promised(1, 10, 0), 0);
        assert_eq!(promised(2, 1_000, 0), 10);
        assert_eq!(promised(3, 10, 0), 2_000);
        assert_eq!(promised(4, 10, 1), 2_000, "2 and 3 are under way");
        assert_eq!(promised(5, 10, 2), 2_000, "either 3 or 4 may be as large");
        assert_eq!(promised(6, 10, 3), 20, "neither 4 nor 5 is");
    }

    #[test]
    fn a_session_without_a_record_has_no_place() {
        let mut sequencing = Sequencing::from_tail(std::iter::empty());
        assert_eq!(
            sequencing.position(SESSION, SequenceNumber::new(1), || None),
            None
        );
    }

    #[test]
    fn numbers_are_unknown_until_an_unread_tail_is_applied() {
        let sequencing = Sequencing::waiting(Index::new(40));
        assert!(!sequencing.is_ready(Index::new(39)));
        assert!(sequencing.is_ready(Index::new(40)));
    }
}
