//! Opens and leaves *keyed* sessions, each of which serves one idempotency key.
//!
//! An idempotency key lets any client repeat a command without applying it twice. The key identifies a session, and the
//! command always has sequence number 1 in that session. Several clients may use the session at once.
//!
//! Every client that repeats the command must get the same answer. A keyed session therefore differs from an ordinary
//! one:
//!
//! * The client never acknowledges the command's output, so the Raft group keeps the output.
//! * If the client gives up the command, it leaves sequence number 1 unused. An ordinary session would fill the number
//!   with a no-op.
//! * The client does not subscribe to the state machine's events, and no answer waits for them.
//! * The field `attempt` holds a fingerprint of the command, and never changes. In an ordinary session, it counts the
//!   attempts to open the session.
//! * The client detaches from the session without ending it. The group lets the session expire.

use super::Protocol;
use super::request_number::{RequestKind, RequestNumber};
use crate::protocol::keys::SessionKey;
use crate::protocol::state::session::{Binding, Session};
use crate::strategy::IdempotencyKey;
use margay_types::{GroupId, SequenceNumber};
use margay_wire::Refusal;
use margay_wire::client::Close;

impl Protocol {
    /// Starts to open the session of an idempotency key in `group`, and returns the client's handle for that session.
    pub(super) fn open_keyed(&mut self, group: GroupId, key: IdempotencyKey) -> SessionKey {
        let key = self.sessions.insert(Session {
            attempt: key.attempt,
            ..Session::new(group, key.client, key.timeout_ms)
        });
        self.bind(key);
        key
    }

    /// Returns whether the command of this keyed session had already been applied when this client opened the session.
    pub(crate) fn was_already_applied(&self, key: SessionKey) -> bool {
        self.sessions.get(key).is_some_and(|it| it.was_used)
    }

    /// Detaches from a keyed session and forgets it immediately. An unfinished command completes as refused with
    /// `refusal`, or as `Unknown` if a leader may have accepted it.
    pub(super) fn leave_keyed(&mut self, key: SessionKey, refusal: Refusal) {
        if let Some(session) = self.sessions.get(key)
            && let Binding::Bound(connection, attachment) = session.binding
        {
            // For a keyed session, `Close` only detaches the session from this connection.
            let number =
                RequestNumber::of_session(key, session, RequestKind::Close, SequenceNumber::new(0));
            self.write(connection, |out| {
                Close { attachment }.write(out, number.pack());
            });
        }
        self.end_session(key, refusal);
    }
}
