//! Implements idempotency keys as sessions, since cluster version [`Rules::TRUST`].
//!
//! A request with an idempotency key must be applied only once, even if different clients send it. A session is
//! identified by the client id and the attempt number with which it is opened, so each sender derives both from the
//! request. The client id is a hash of the key, and the attempt number is a fingerprint of the request (see
//! [`Open::keyed_attempt`]).
//!
//! The sender opens that session, and sends the request as command 1. It neither acknowledges the output nor closes the
//! session. So every retry gets the cached output until the session expires.
//!
//! | the key's session | result of opening it |
//! | --- | --- |
//! | is open, with the same fingerprint | returns that session, and restarts its timeout |
//! | is open, with another fingerprint | is refused with `AttemptPassed` |
//! | is open, but an operator has revoked it | is refused with `SessionExpired` |
//! | has ended, or never existed | creates a new session, if the group has spare capacity |

use crate::entries::payload::Open;
use crate::host::host::Host;
use crate::results::code::Code;
use crate::sessions::session_table::OpenResult;
use margay_types::{ClientId, Rules, SessionId};

/// Requests with an idempotency key are admitted only up to half of the group's limits on sessions and on cached
/// outputs. Their sessions can stay open for minutes, and would otherwise crowd out ordinary sessions, which may hold
/// locks. Test: `keys_leave_half_of_the_sessions_and_of_the_cache_to_others`.
const KEYED_LIMIT_DIVISOR: u32 = 2;

impl Host {
    /// Returns whether `session` is open and represents an idempotency key.
    #[must_use]
    pub fn is_keyed(&self, session: SessionId) -> bool {
        let found = self.sessions.find(session);
        self.rules >= Rules::TRUST
            && found.is_some_and(|slot| Open::is_keyed(self.sessions.at(slot).attempt))
    }

    /// Returns the limit on the group's cached outputs, in bytes, that applies when a command with an idempotency key
    /// is admitted.
    #[must_use]
    pub fn keyed_cache_bytes_max(&self) -> u64 {
        self.limits.group_cache_bytes_max / u64::from(KEYED_LIMIT_DIVISOR)
    }

    /// Returns whether the group can accept the idempotency key whose hash is `client`. It can if the key already has a
    /// session, or if another session and its output fit within half of the group's limits.
    #[must_use]
    pub fn has_place_for_key(&self, client: ClientId) -> bool {
        let output_bytes_max = u64::from(self.limits.output_bytes_max);
        self.sessions.of_client(client).is_some()
            || ((self.sessions.len() as u64)
                < u64::from(self.limits.sessions_max / KEYED_LIMIT_DIVISOR)
                && self.sessions.cached_bytes() + output_bytes_max <= self.keyed_cache_bytes_max())
    }

    /// Decides the result of opening the session of an idempotency key. Ended sessions are ignored, so that their keys
    /// can be used again.
    pub(super) fn decide_keyed_open(&self, open: &Open) -> OpenResult {
        let Some(session) = self.sessions.of_client(open.client()) else {
            return match self.has_place_for_key(open.client()) {
                true => OpenResult::New { replaced: None },
                false => OpenResult::Refused(Code::SessionsFull),
            };
        };
        match self.session(session) {
            Some(view) if view.attempt == open.attempt() => OpenResult::Same(session),
            Some(_) => OpenResult::Refused(Code::AttemptPassed),
            // The session is open but unusable, because an operator has revoked it.
            None => OpenResult::Refused(Code::SessionExpired),
        }
    }
}
