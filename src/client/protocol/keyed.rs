//! Sessions that stand for an idempotency key. Several clients may have one at once, and all send the same command 1.
//!
//! The session must answer the next client as it has answered this one. So it differs from others:
//!
//! * It never acknowledges the output, and never skips the number. A command that is refused leaves the number free.
//! * It does not listen. Events have no reader, and no answer waits for them.
//! * Its attempt never changes, because that is the fingerprint of its command.
//! * The client only leaves it. The group lets it expire.

use super::Protocol;
use super::request_number::{RequestKind, RequestNumber};
use crate::protocol::keys::SessionKey;
use crate::protocol::state::session::{Binding, Session};
use crate::strategy::IdempotencyKey;
use margay_types::{GroupId, SequenceNumber};
use margay_wire::Refusal;
use margay_wire::client::Close;

impl Protocol {
    pub(super) fn open_keyed(&mut self, group: GroupId, key: IdempotencyKey) -> SessionKey {
        let key = self.sessions.insert(Session {
            attempt: key.attempt,
            ..Session::new(group, key.client, key.timeout_ms)
        });
        self.bind(key);
        key
    }

    /// Was the command of this key applied before the client opened its session?
    pub(crate) fn was_used(&self, key: SessionKey) -> bool {
        self.sessions.get(key).is_some_and(|it| it.was_used)
    }

    /// Forgets the session of a key at once. Its command completes with `why`, unless a leader may have it.
    pub(super) fn leave_keyed(&mut self, key: SessionKey, why: Refusal) {
        if let Some(session) = self.sessions.get(key)
            && let Binding::Bound(connection, attachment) = session.binding
        {
            // For such a session, this ends only the attachment.
            let number =
                RequestNumber::of_session(key, session, RequestKind::Close, SequenceNumber::new(0));
            self.write(connection, |out| {
                Close { attachment }.write(out, number.pack());
            });
        }
        self.end_session(key, why);
    }
}
