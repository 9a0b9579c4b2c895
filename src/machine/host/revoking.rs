//! An operator ends a session: its client is cut off at once, and the machine sees the end one timeout later.
//!
//! ```text
//!   open ── revocation ──> revoked ── one timeout, then an ordinary expiry ──> ended
//!                          for its client it has expired; for the machine it is open
//! ```
//!
//! All that confirmed the session to its client was sent before the revocation was stamped, and nothing confirms it
//! afterwards. So even a client that hears nothing is suspended before the machine gives its locks to another. Its
//! client cannot bring the end nearer: closing and opening again change nothing.
//!
//! The entry is an expiry whose list begins with 0, which is no session. Before [`Rules::RESTORING`] it means no more
//! than any other expiry.

use crate::entries::payload::SessionNumber;
use crate::host::host::{Entry, Host};
use crate::host::reading::SessionView;
use crate::results::answers::{Answers, HostAnswer, Recipient};
use crate::results::code::Code;
use crate::sessions::session::Session;
use margay_types::{LogTime, Rules, SessionId};

/// An open session, as operators see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedSession {
    /// Its id.
    pub id: SessionId,
    /// The facts that a leader needs.
    pub view: SessionView,
    /// Log time of the last entry of its client, or of its revocation.
    pub heard: LogTime,
    /// Whether an operator has ended it, and the machine has not been told yet.
    pub is_revoked: bool,
}

impl SessionNumber {
    /// The payload of the expire entry that revokes a session.
    #[must_use]
    pub fn revocation(session: SessionId) -> [Self; 2] {
        [Self::new(SessionId::new(0)), Self::new(session)]
    }
}

impl Host {
    /// A session that the machine counts as open. Unlike [`Self::session`], this finds a revoked one, too.
    #[must_use]
    pub fn listed_session(&self, id: SessionId) -> Option<ListedSession> {
        let slot = self.sessions.find(id)?;
        Some(self.listed(self.sessions.at(slot)))
    }

    /// All such sessions from this id on, ascending. Finding the first one takes no walk.
    pub fn sessions_from(&self, first: SessionId) -> impl Iterator<Item = ListedSession> {
        self.sessions.iter_from(first).map(|it| self.listed(it))
    }

    fn listed(&self, session: &Session) -> ListedSession {
        ListedSession {
            id: session.id,
            view: self.view(session),
            heard: session.refreshed,
            is_revoked: session.is_revoked,
        }
    }

    /// The session that the list of an expire entry revokes, if it is a revocation.
    pub(super) fn revoked_by(&self, list: &[SessionNumber]) -> Option<SessionId> {
        let session = list.last()?.session();
        let is_revocation = list == SessionNumber::revocation(session);
        (is_revocation && self.rules >= Rules::RESTORING).then_some(session)
    }

    pub(super) fn apply_revocation(
        &mut self,
        entry: Entry,
        session: SessionId,
        answers: &mut Answers,
    ) -> Code {
        if let Some(slot) = self.sessions.find(session) {
            self.sessions.revoke(slot, entry.time);
        }
        answer_as_expired(entry, session, answers)
    }
}

/// Tells whoever waits for a revoked session that it has expired, and adds that to the effect chain.
pub(super) fn answer_as_expired(entry: Entry, session: SessionId, answers: &mut Answers) -> Code {
    let output = answers.effects.output_mut();
    output.extend_from_slice(&session.number().to_le_bytes());
    answers.push(HostAnswer {
        recipient: Recipient::Ended { session },
        index: entry.index,
        event_counter: 0,
        code: Code::SessionExpired,
        output: &[],
    });
    Code::SessionExpired
}
