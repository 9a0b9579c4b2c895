//! The readers of one session's events. Each gets all events from the moment at which it joined.

use crate::calls::mailbox::{EventReader, Mailbox, mailbox};
use crate::calls::status::SessionStatus;
use margay_types::{Index, SessionId};
use margay_wire::Refusal;
use std::sync::Arc;

/// What is kept for a session that has made no call yet, and may never want events.
const UNCLAIMED_BYTES_MAX: usize = 2 * margay_machine::EVENT_BYTES_MAX;

/// The readers of an open session. Without any, no event is kept.
#[derive(Debug)]
pub(super) struct EventSubscribers {
    session: SessionId,
    /// The last event that was passed on.
    last: u64,
    mailboxes: Vec<Mailbox>,
    /// Has the events from the opening on, in case the first call of the session asks for events.
    first: Option<EventReader>,
    status: Option<SessionStatus>,
}

impl EventSubscribers {
    pub(super) fn new(session: SessionId, status: Option<SessionStatus>) -> Self {
        let (mailbox, first) = mailbox(session, 0, status.clone());
        Self {
            session,
            last: 0,
            mailboxes: vec![mailbox],
            first: Some(first),
            status,
        }
    }

    /// The session has a command or a query.
    pub(super) fn on_call(&mut self) {
        if self.first.take().is_some() {
            self.mailboxes.clear();
        }
    }

    pub(super) fn subscribe(&mut self) -> EventReader {
        self.first.take().unwrap_or_else(|| {
            let (mailbox, reader) = mailbox(self.session, self.last, self.status.clone());
            self.mailboxes.retain(Mailbox::has_reader);
            self.mailboxes.push(mailbox);
            reader
        })
    }

    pub(super) fn on_event(&mut self, number: u64, index: Index, payload: &[u8]) {
        self.last = number;
        self.mailboxes.retain(Mailbox::has_reader);
        let mut shared = None;
        for mailbox in &self.mailboxes {
            mailbox.put(
                number,
                index,
                Arc::clone(shared.get_or_insert_with(|| Arc::from(payload))),
            );
            if self.first.is_some() {
                mailbox.trim(UNCLAIMED_BYTES_MAX);
            }
        }
    }

    /// The state of the session may have changed.
    pub(super) fn wake(&self) {
        self.mailboxes.iter().for_each(Mailbox::wake);
    }

    /// The session is lost.
    pub(super) fn end(&self, why: Refusal) {
        self.mailboxes.iter().for_each(|mailbox| mailbox.end(why));
    }
}
