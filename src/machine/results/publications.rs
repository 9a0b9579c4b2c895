//! What the machine publishes while one entry is applied.
//!
//! A callback may walk through the sessions while it publishes. So its events wait here, and reach the sessions when it
//! has returned.

use crate::entries::limits::OVERFLOWS_PER_ENTRY_MAX;
use crate::shared::session_map::Slot;
use alloc::vec::Vec;
use core::ops::Range;
use margay_types::SessionId;
use margay_types::mutant::{self, Mutant};

/// An event on its way to one session.
#[derive(Clone, Debug)]
pub(crate) struct QueuedEvent {
    pub(crate) session: SessionId,
    /// It stays valid, because no session opens or ends within a callback.
    pub(crate) slot: Slot,
    /// The call of `publish` at this entry.
    pub(crate) ordinal: u64,
    /// Where its bytes are in the list of events that the chain hashes.
    pub(crate) payload: Range<usize>,
}

/// The events of the entry that is being applied.
#[derive(Debug, Default)]
pub(crate) struct Publications {
    /// Events of the present callback.
    pub(crate) waiting: Vec<QueuedEvent>,
    /// Calls of `publish` at this entry.
    pub(crate) count: u64,
    /// Each event that has reached a session: the session, and the event's number there.
    pub(crate) delivered: Vec<(SessionId, u64)>,
    /// Sessions that end after this entry, because they cannot keep up.
    pub(crate) overflowed: Vec<SessionId>,
    /// A session that was not open when the machine published to it. Tests of machines report it.
    pub(crate) missed: Option<SessionId>,
}

impl Publications {
    pub(crate) const fn new() -> Self {
        Self {
            waiting: Vec::new(),
            count: 0,
            delivered: Vec::new(),
            overflowed: Vec::new(),
            missed: None,
        }
    }

    /// A session cannot keep up. If this entry ends too many already, a later one ends it.
    #[cold]
    pub(crate) fn note_overflow(&mut self, session: SessionId) {
        if self.overflowed.len() < OVERFLOWS_PER_ENTRY_MAX && !self.overflowed.contains(&session) {
            self.overflowed.push(session);
        }
    }

    /// Forgets the entry before, which may have ended in a panic.
    pub(crate) fn clear(&mut self) {
        if !mutant::is(Mutant::SkippedPublishes) {
            self.waiting.clear();
        }
        self.count = 0;
        self.missed = None;
        self.delivered.clear();
        self.overflowed.clear();
    }
}
