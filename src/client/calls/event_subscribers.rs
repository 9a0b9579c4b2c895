//! Distributes the events of one session to its readers. An event is a message from the group's state machine to the
//! session.
//!
//! Each reader has its own queue (a `Mailbox`), and receives the events that arrive after it has subscribed. But events
//! can arrive before the program has had a chance to subscribe. So a new session buffers its events for the first
//! reader. If the program sends a command or a query without having subscribed, the buffering stops and the buffer is
//! discarded.

use crate::calls::mailbox::{EventReader, Mailbox, mailbox};
use crate::calls::status::SessionStatus;
use margay_types::{Index, SessionId};
use margay_wire::Refusal;
use std::sync::Arc;

/// The maximum size of the events that are buffered for a first reader that has not subscribed yet. The limit is small,
/// because the program may never read events.
const UNCLAIMED_BYTES_MAX: usize = 2 * margay_machine::EVENT_BYTES_MAX;

/// The event readers of an open session.
#[derive(Debug)]
pub(super) struct EventSubscribers {
    session: SessionId,
    /// The number of the last event that was distributed.
    last_number: u64,
    mailboxes: Vec<Mailbox>,
    /// The reader that buffers events until the program first subscribes, and is then handed over. `None` after that,
    /// or after `stop_buffering` has discarded it.
    unclaimed: Option<EventReader>,
    /// The session's status, from which the readers report `Suspended` and `Resumed`. `None` if the program does not
    /// observe the session's state.
    status: Option<SessionStatus>,
}

impl EventSubscribers {
    pub(super) fn new(session: SessionId, status: Option<SessionStatus>) -> Self {
        let (mailbox, unclaimed) = mailbox(session, 0, status.clone());
        Self {
            session,
            last_number: 0,
            mailboxes: vec![mailbox],
            unclaimed: Some(unclaimed),
            status,
        }
    }

    /// Called when the session submits a command or a query. Discards the buffered events if no reader has claimed
    /// them.
    pub(super) fn stop_buffering(&mut self) {
        if self.unclaimed.take().is_some() {
            self.mailboxes.clear();
        }
    }

    pub(super) fn subscribe(&mut self) -> EventReader {
        self.unclaimed.take().unwrap_or_else(|| {
            let (mailbox, reader) = mailbox(self.session, self.last_number, self.status.clone());
            self.mailboxes.retain(Mailbox::has_reader);
            self.mailboxes.push(mailbox);
            reader
        })
    }

    pub(super) fn on_event(&mut self, number: u64, index: Index, payload: &[u8]) {
        self.last_number = number;
        self.mailboxes.retain(Mailbox::has_reader);
        let mut shared_payload = None;
        for mailbox in &self.mailboxes {
            mailbox.put(
                number,
                index,
                Arc::clone(shared_payload.get_or_insert_with(|| Arc::from(payload))),
            );
            if self.unclaimed.is_some() {
                mailbox.trim(UNCLAIMED_BYTES_MAX);
            }
        }
    }

    /// Wakes all readers, so that they check the session's `status` again.
    pub(super) fn wake(&self) {
        self.mailboxes.iter().for_each(Mailbox::wake);
    }

    /// Notifies all readers that the session was lost for the reason `why`.
    pub(super) fn end(&self, why: Refusal) {
        self.mailboxes.iter().for_each(|mailbox| mailbox.end(why));
    }
}
