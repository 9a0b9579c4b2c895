//! Records the order in which the sessions of one group delivered events and answers to their applications.
//! `checkers::events` checks that order at the end of a run. Deliveries are recorded only for groups that run the test
//! machine `Publisher`.

use crate::users::publisher::EventPayload;
use margay_types::{Index, SessionId};
use std::collections::BTreeMap;

/// Something that a session has delivered to its application: an event, or the answer to a command or query. The
/// `Index` is the position in the log at which it was produced.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Delivery {
    /// An event. The `u64` is its number within the session.
    Event(u64, Index, EventPayload),
    Answer(Index),
    QueryAnswer(Index),
}

/// A snapshot that is taken when a `Linearizable` command is answered. Such an answer promises that the command's
/// events have reached their recipients. The checker compares that promise with this snapshot.
#[derive(Debug)]
pub(crate) struct Receipt {
    /// The log index of the command.
    pub(crate) index: Index,
    /// The group's commit index when the answer arrived.
    pub(crate) committed: Index,
    /// The number of the last event that had reached each session's client library when the answer arrived.
    pub(crate) arrived: BTreeMap<SessionId, u64>,
}

/// The events and answers that the sessions of one group have received.
#[derive(Debug, Default)]
pub struct Deliveries {
    /// The deliveries of each session, oldest first.
    pub(crate) sessions: BTreeMap<SessionId, Vec<Delivery>>,
    /// The number of the last event that has reached each session's client library. The application may not have seen
    /// it yet.
    pub(crate) arrived: BTreeMap<SessionId, u64>,
    /// The group's current commit index.
    pub(crate) committed: Index,
    pub(crate) receipts: Vec<Receipt>,
}

impl Deliveries {
    pub(crate) fn note(&mut self, session: SessionId, delivery: Delivery) {
        self.sessions.entry(session).or_default().push(delivery);
    }

    /// Records a `Receipt` for the command at `index`, which has just been answered.
    pub(crate) fn note_receipt(&mut self, index: Index) {
        self.receipts.push(Receipt {
            index,
            committed: self.committed,
            arrived: self.arrived.clone(),
        });
    }

    /// Returns the number of the last event that a session has delivered to its application, or 0 if there is none.
    pub(crate) fn last_event_of(&self, session: SessionId) -> u64 {
        let mut delivery = self.sessions.get(&session).into_iter().flatten().rev();
        let last = delivery.find_map(|delivery| match delivery {
            Delivery::Event(number, ..) => Some(*number),
            Delivery::Answer(_) | Delivery::QueryAnswer(_) => None,
        });
        last.unwrap_or(0)
    }
}
