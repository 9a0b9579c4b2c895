//! The events that the clients of one group have got, and where answers stood between them.

use crate::users::herald::Said;
use margay_types::{Index, SessionId};
use std::collections::BTreeMap;

/// Something that a session has passed to its application.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Heard {
    /// With its number.
    Event(u64, Index, Said),
    Answer(Index),
    QueryAnswer(Index),
}

/// A command of level `Linearizable` that was answered as received by all.
#[derive(Debug)]
pub(crate) struct Receipt {
    pub(crate) index: Index,
    /// The commit index at that moment.
    pub(crate) committed: Index,
    /// What had arrived at each client then.
    pub(crate) arrived: BTreeMap<SessionId, u64>,
}

/// What all sessions of a group have heard.
#[derive(Debug, Default)]
pub struct Ears {
    pub(crate) sessions: BTreeMap<SessionId, Vec<Heard>>,
    /// The last event that has arrived at the library of each session.
    pub(crate) arrived: BTreeMap<SessionId, u64>,
    /// The present commit index.
    pub(crate) committed: Index,
    pub(crate) receipts: Vec<Receipt>,
}

impl Ears {
    pub(crate) fn note(&mut self, session: SessionId, heard: Heard) {
        self.sessions.entry(session).or_default().push(heard);
    }

    pub(crate) fn note_receipt(&mut self, index: Index) {
        self.receipts.push(Receipt {
            index,
            committed: self.committed,
            arrived: self.arrived.clone(),
        });
    }

    /// The last event that a session has passed to its application.
    pub(crate) fn last_of(&self, session: SessionId) -> u64 {
        let mut heard = self.sessions.get(&session).into_iter().flatten().rev();
        let last = heard.find_map(|heard| match heard {
            Heard::Event(number, ..) => Some(*number),
            Heard::Answer(_) | Heard::QueryAnswer(_) => None,
        });
        last.unwrap_or(0)
    }
}
