//! Tracks on the leader which sequence number the next command of each client session must have.
//!
//! Clients number the commands of a session, so that each command is applied once and in order. The state machine
//! stores the last applied number of each session, but that is not enough for a new leader. Its log may end with an
//! *unapplied tail*: entries of earlier leaders that it has not applied yet. If it ignored them, it would append a
//! second command with the same number.
//!
//! The leader therefore looks at both. For example, if a session's last applied number is 5, and the tail has its
//! commands 6 and 7, then the next number is 8.
//!
//! Tracking starts when a replica is elected. If its unapplied tail is no longer in memory, the new leader first
//! applies the whole tail, and answers `NotReady` meanwhile.
//!
//! The leader also tracks an upper bound for the output sizes of the commands *in flight* (appended, but not applied).
//! Sessions cache their outputs for retries, and the leader reserves space in those caches before it appends a command.

use margay_types::{Index, SequenceNumber, SessionId};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// How a command relates to the earlier commands of its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SequencePosition {
    /// The command has the expected number, and can be appended.
    Next,
    /// A command with this number was already appended, so this one is usually a retry. A retry gets the output of the
    /// original if that is still cached. It waits if the original is still in flight.
    Earlier,
    /// Earlier commands are missing. The client must resend its commands in order, starting with `next`.
    Gap {
        /// The number that must come next.
        next: SequenceNumber,
    },
}

/// An upper bound for the output size of any single command in flight, kept without a list of the commands.
///
/// The commands are grouped into two generations, and only the largest output size of each generation is stored. Once
/// the older generation is fully applied, it is dropped. The newer generation takes its place, and an empty one begins.
/// A large output thus stops counting soon after its command is applied, but never before.
#[derive(Clone, Copy, Debug, Default)]
struct OutputBound {
    older_bytes: u64,
    newer_bytes: u64,
    /// The number of the first command of the newer generation.
    newer_from: u64,
}

impl OutputBound {
    /// Adds a command to the newer generation.
    fn record(&mut self, output_bytes_max: u64) {
        self.newer_bytes = self.newer_bytes.max(output_bytes_max);
    }

    /// Returns the bound in bytes, after dropping the older generation if it is fully applied. `applied` is the number
    /// of the last applied command, and `next` is the number of the next command to be added.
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

/// The next sequence number of a session, and the bound on the outputs of its commands in flight.
#[derive(Clone, Copy, Debug)]
struct SessionCounter {
    next: SequenceNumber,
    output_bound: OutputBound,
}

impl SessionCounter {
    fn starting_at(next: SequenceNumber) -> Self {
        Self {
            next,
            output_bound: OutputBound::default(),
        }
    }
}

/// A leader's counters for its sessions. A session is tracked once it has sent a command to this leader, or if it had
/// commands in the unapplied tail.
#[derive(Debug)]
pub(crate) struct Sequencing {
    /// The counter of the most recently used session. Each command causes several lookups, and this cache saves
    /// repeated searches in `sessions`.
    cached: Option<(SessionId, SessionCounter)>,
    /// The counters of all other tracked sessions. The map may also have an outdated copy of the counter in `cached`.
    sessions: BTreeMap<SessionId, SessionCounter>,
    /// The bound for the output of any command in flight, across all sessions. For this bound, the number of a command
    /// is its log index.
    output_bound: OutputBound,
    /// The index that must be applied before the sequence numbers are known.
    ready_at: Index,
}

impl Sequencing {
    /// Creates the state for a leader that has not read its unapplied tail. The sequence numbers are unknown until the
    /// leader has applied all entries up to `tail_last`.
    pub(crate) fn with_unread_tail(tail_last: Index) -> Self {
        Self {
            cached: None,
            sessions: BTreeMap::new(),
            output_bound: OutputBound::default(),
            ready_at: tail_last,
        }
    }

    /// Creates the state for a leader from all commands in its unapplied tail.
    pub(crate) fn from_tail(commands: impl Iterator<Item = (SessionId, SequenceNumber)>) -> Self {
        let mut sequencing = Self::with_unread_tail(Index::ZERO);
        for (session, sequence) in commands {
            sequencing.record(session, sequence, 0);
        }
        sequencing
    }

    /// Returns whether the sequence numbers are known, given the index of the last applied entry.
    pub(crate) fn is_ready(&self, applied: Index) -> bool {
        applied >= self.ready_at
    }

    /// Compares the number of a command with the next number of its session.
    ///
    /// The callback `applied_last` returns the session's last applied number, or `None` if the session does not exist.
    /// In that case this function returns `None` too. The callback is used only in two cases:
    ///
    /// * The session is not tracked yet.
    /// * `sequence` is higher than expected. The counter may be too low: commands that were in flight when `forget` was
    ///   called may have been applied since.
    pub(crate) fn position(
        &mut self,
        session: SessionId,
        sequence: SequenceNumber,
        applied_last: impl Fn() -> Option<SequenceNumber>,
    ) -> Option<SequencePosition> {
        let initial = || Some(SessionCounter::starting_at(applied_last()?.next()));
        let counter = self.counter(session, initial)?;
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

    /// Returns the number that the session's next command must have. `applied` is the session's last applied number.
    pub(crate) fn next(&self, session: SessionId, applied: SequenceNumber) -> SequenceNumber {
        let cached = self.cached.as_ref().filter(|(known, _)| *known == session);
        let counter = cached.map(|(_, counter)| counter);
        let counter = counter.or_else(|| self.sessions.get(&session));
        counter.map_or(applied.next(), |counter| counter.next.max(applied.next()))
    }

    /// Records a command that was just appended, or is in the unapplied tail.
    ///
    /// `output_bytes_max` is the most space that the command's output can take in the session's cache. For a command of
    /// an earlier leader, the size is unknown, and the caller passes 0. No space is reserved for such a command, so the
    /// limits of the cache are enforced when it is applied.
    pub(crate) fn record(
        &mut self,
        session: SessionId,
        sequence: SequenceNumber,
        output_bytes_max: u64,
    ) {
        let next = sequence.next();
        if let Some(counter) = self.counter(session, || Some(SessionCounter::starting_at(next))) {
            counter.next = counter.next.max(next);
            counter.output_bound.record(output_bytes_max);
        }
        self.output_bound.record(output_bytes_max);
    }

    /// Returns the cache space to reserve for the outputs of a session's unapplied commands: their number times the
    /// bound for a single output.
    #[inline(always)]
    pub(crate) fn reserved_bytes(&mut self, session: SessionId, applied: SequenceNumber) -> u64 {
        let Some(counter) = self.counter(session, || None) else {
            return 0;
        };
        let (applied, next) = (applied.number(), counter.next.number());
        let in_flight = next.saturating_sub(applied + 1);
        in_flight.saturating_mul(counter.output_bound.bytes(applied, next))
    }

    /// Returns the cache space to reserve for the outputs of all unapplied entries: their number times the bound for a
    /// single output. `applied` is the index of the last applied entry, and `last` the index of the last appended
    /// entry.
    pub(crate) fn reserved_bytes_of_all(&mut self, applied: Index, last: Index) -> u64 {
        let largest_bytes = self
            .output_bound
            .bytes(applied.number(), last.next().number());
        last.since(applied).saturating_mul(largest_bytes)
    }

    /// Discards the counter of a session, so that its next number is taken from the applied state again.
    ///
    /// This is needed when the session has ended. It is also needed when an appended command is refused without using
    /// up its sequence number, for example because the cache of outputs is full.
    ///
    /// Commands that are still in flight are forgotten too, so a retry of one may be appended a second time. That
    /// command is still applied only once, because both entries have the same sequence number.
    pub(crate) fn forget(&mut self, session: SessionId) {
        self.cached.take_if(|(known, _)| *known == session);
        self.sessions.remove(&session);
    }

    /// Moves the counter of a session into `cached`, and returns it. `initial` supplies the initial counter for a
    /// session that is not tracked yet.
    fn counter(
        &mut self,
        session: SessionId,
        initial: impl FnOnce() -> Option<SessionCounter>,
    ) -> Option<&mut SessionCounter> {
        let cached = self.cached.as_ref().map(|(known, _)| *known);
        if cached != Some(session) {
            let known = self.sessions.get(&session).copied();
            let counter = known.or_else(initial)?;
            if let Some((evicted, counter)) = self.cached.replace((session, counter)) {
                self.sessions.insert(evicted, counter);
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
    fn the_next_number_follows_the_unapplied_tail() {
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
    fn a_gap_closes_when_the_missing_command_is_applied() {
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
    fn a_large_output_counts_while_it_may_be_in_flight() {
        let mut sequencing = Sequencing::from_tail(std::iter::empty());
        let mut reserved = |number, output_bytes_max, applied| {
            let applied = SequenceNumber::new(applied);
            let of_session = sequencing.reserved_bytes(SESSION, applied);
            // Numbers and indexes are equal in this test.
            let (first, last) = (Index::new(applied.number()), Index::new(number - 1));
            assert_eq!(sequencing.reserved_bytes_of_all(first, last), of_session);
            sequencing.record(SESSION, SequenceNumber::new(number), output_bytes_max);
            of_session
        };
        assert_eq!(reserved(1, 10, 0), 0);
        assert_eq!(reserved(2, 1_000, 0), 10);
        assert_eq!(reserved(3, 10, 0), 2_000);
        assert_eq!(reserved(4, 10, 1), 2_000, "2 and 3 are under way");
        assert_eq!(reserved(5, 10, 2), 2_000, "either 3 or 4 may be as large");
        assert_eq!(reserved(6, 10, 3), 20, "neither 4 nor 5 is");
    }

    #[test]
    fn an_unknown_session_has_no_position() {
        let mut sequencing = Sequencing::from_tail(std::iter::empty());
        assert_eq!(
            sequencing.position(SESSION, SequenceNumber::new(1), || None),
            None
        );
    }

    #[test]
    fn numbers_are_unknown_until_an_unread_tail_is_applied() {
        let sequencing = Sequencing::with_unread_tail(Index::new(40));
        assert!(!sequencing.is_ready(Index::new(39)));
        assert!(sequencing.is_ready(Index::new(40)));
    }
}
