//! The events that the clients of one group have got, and where answers stood between them.

use crate::users::publisher::EventPayload;
use margay_types::{Index, SessionId};
use std::collections::BTreeMap;

/// Something that a session has passed to its application.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Delivery {
    /// With its number.
    Event(u64, Index, EventPayload),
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
pub struct Deliveries {
    pub(crate) sessions: BTreeMap<SessionId, Vec<Delivery>>,
    /// The last event that has arrived at the library of each session.
    pub(crate) arrived: BTreeMap<SessionId, u64>,
    /// The present commit index.
    pub(crate) committed: Index,
    pub(crate) receipts: Vec<Receipt>,
}

impl Deliveries {
    pub(crate) fn note(&mut self, session: SessionId, delivery: Delivery) {
        self.sessions.entry(session).or_default().push(delivery);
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
        let mut delivery = self.sessions.get(&session).into_iter().flatten().rev();
        let last = delivery.find_map(|delivery| match delivery {
            Delivery::Event(number, ..) => Some(*number),
            Delivery::Answer(_) | Delivery::QueryAnswer(_) => None,
        });
        last.unwrap_or(0)
    }
}
