//! Queues the events that a state machine publishes while one log entry is applied.
//!
//! A callback of the machine may iterate over the sessions while it publishes, so the session table cannot be changed
//! during the callback. The events are queued here, and are added to their sessions after the callback has returned.

use crate::entries::limits::OVERFLOWS_PER_ENTRY_MAX;
use crate::shared::session_map::Slot;
use alloc::vec::Vec;
use core::ops::Range;
use margay_types::SessionId;
use margay_types::mutant::{self, Mutant};

/// An event that is queued for one session.
#[derive(Clone, Debug)]
pub(crate) struct QueuedEvent {
    pub(crate) session: SessionId,
    /// The position of the session in the session table. It stays valid, because no session opens or ends during a
    /// callback.
    pub(crate) slot: Slot,
    /// The position of the event among all events of this entry, counted from 1.
    pub(crate) ordinal: u64,
    /// The range of the encoded event in `SideEffects::events`.
    pub(crate) payload: Range<usize>,
}

/// The events of the entry that is being applied.
#[derive(Debug, Default)]
pub(crate) struct Publications {
    /// The events that the current callback has published, and that have not been added to their sessions yet.
    pub(crate) queued: Vec<QueuedEvent>,
    /// The number of events that this entry has published so far. An event for several sessions counts once.
    pub(crate) count: u64,
    /// For each event that was added to a session: the session, and the sequence number of the event in that session.
    pub(crate) added: Vec<(SessionId, u64)>,
    /// The sessions whose unacknowledged events have exceeded their limits. They are checked again at the end of this
    /// entry, and are ended if the overflow remains. This list is used only before the cluster version
    /// `Rules::READERS`.
    pub(crate) overflowed: Vec<SessionId>,
    /// The last session that the machine tried to publish to although it was not open. The test helper `testing::check`
    /// reports this as a mistake of the machine.
    pub(crate) missing_receiver: Option<SessionId>,
}

impl Publications {
    pub(crate) const fn new() -> Self {
        Self {
            queued: Vec::new(),
            count: 0,
            added: Vec::new(),
            overflowed: Vec::new(),
            missing_receiver: None,
        }
    }

    /// Adds a session to `overflowed`, unless that list is full. A session that does not fit is left for a later
    /// entry to end.
    #[cold]
    pub(crate) fn note_overflow(&mut self, session: SessionId) {
        if self.overflowed.len() < OVERFLOWS_PER_ENTRY_MAX && !self.overflowed.contains(&session) {
            self.overflowed.push(session);
        }
    }

    /// Discards the data of the previous entry. That includes queued events, which remain if a callback has panicked.
    pub(crate) fn clear(&mut self) {
        // A mutant is a deliberate bug that tests switch on. In production, `mutant::is` returns false.
        if !mutant::is(Mutant::SkippedPublishes) {
            self.queued.clear();
        }
        self.count = 0;
        self.missing_receiver = None;
        self.added.clear();
        self.overflowed.clear();
    }
}
