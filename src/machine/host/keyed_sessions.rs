//! Sessions that stand for an idempotency key, since [`Rules::TRUST`].
//!
//! The client id is a hash of the key, and the attempt is a fingerprint of the request: see [`Open::keyed_attempt`].
//! Whoever has the request opens the session and sends it as command 1. Nobody acknowledges the output or closes the
//! session, so the table answers each repetition until the session expires.
//!
//! | the key's session | an opening |
//! | --- | --- |
//! | is open, with this fingerprint | gets it, and starts its timeout anew |
//! | is open, with another one | is refused: `AttemptPassed` |
//! | has ended, or never was | gets a new one, if the group has room to spare |

use crate::entries::payload::Open;
use crate::host::host::Host;
use crate::results::code::Code;
use crate::sessions::session_table::OpenResult;
use margay_types::{ClientId, Rules, SessionId};

/// Keys get sessions and room for outputs only while the group uses less than one in so many parts of its limits. They
/// stay for minutes, and would otherwise crowd out the sessions that hold locks.
/// Test: `keys_leave_half_of_the_sessions_and_of_the_cache_to_others`.
const KEYED_LIMIT_DIVISOR: u32 = 2;

impl Host {
    /// Whether a session is open, and stands for an idempotency key.
    #[must_use]
    pub fn is_keyed(&self, session: SessionId) -> bool {
        let found = self.sessions.find(session);
        self.rules >= Rules::TRUST
            && found.is_some_and(|slot| Open::is_keyed(self.sessions.at(slot).attempt))
    }

    /// The size of all kept outputs up to which the command of a key may be admitted.
    #[must_use]
    pub fn keyed_cache_bytes_max(&self) -> u64 {
        self.limits.group_cache_bytes_max / u64::from(KEYED_LIMIT_DIVISOR)
    }

    /// Whether the key with this client id has a session, or could get one.
    #[must_use]
    pub fn has_place_for_key(&self, client: ClientId) -> bool {
        let largest = u64::from(self.limits.output_bytes_max);
        self.sessions.of_client(client).is_some()
            || ((self.sessions.len() as u64)
                < u64::from(self.limits.sessions_max / KEYED_LIMIT_DIVISOR)
                && self.sessions.cached_bytes() + largest <= self.keyed_cache_bytes_max())
    }

    /// What comes of the opening of a key. Sessions that have ended do not count: their key is free again.
    pub(super) fn opening_of_key(&self, open: &Open) -> OpenResult {
        let Some(session) = self.sessions.of_client(open.client()) else {
            return match self.has_place_for_key(open.client()) {
                true => OpenResult::New { replaced: None },
                false => OpenResult::Refused(Code::SessionsFull),
            };
        };
        match self.session(session) {
            Some(view) if view.attempt == open.attempt() => OpenResult::Same(session),
            Some(_) => OpenResult::Refused(Code::AttemptPassed),
            // An operator has revoked it.
            None => OpenResult::Refused(Code::SessionExpired),
        }
    }
}
