//! Revokes a session, which is how an operator ends it. To the client, the session has expired immediately. The state
//! machine sees it end through an ordinary expiry, at least one session timeout later.
//!
//! The delay protects locks that the session holds. A client trusts its locks for less than one timeout after sending a
//! request that the group confirms. The group confirms no request that is sent after the revocation. So within one
//! timeout, the client stops trusting its locks, even if it never learns of the revocation. Only then can the machine
//! give them to another client.
//!
//! The client cannot shorten the delay: closing or reopening the session has no effect.
//!
//! A revocation is logged as an *expire entry*, which normally lists the ids of sessions to expire. No session has the
//! id 0, so the list `[0, session]` marks a revocation. Before cluster version [`Rules::RESTORING`], the mark is not
//! recognized, and the entry is applied as an ordinary expire entry.

use crate::entries::payload::SessionNumber;
use crate::host::host::{Entry, Host};
use crate::host::reading::SessionView;
use crate::results::answers::{Answers, HostAnswer, Recipient};
use crate::results::code::Code;
use crate::sessions::session::Session;
use margay_types::{LogTime, Rules, SessionId};

/// An open session, as it is listed for operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedSession {
    /// The id of the session.
    pub id: SessionId,
    /// The session's client, timeout and counters.
    pub view: SessionView,
    /// The log time (the group's replicated clock) of the client's last logged activity, or of the revocation.
    pub heard: LogTime,
    /// Whether an operator has revoked the session. The client can then no longer use it, but the state machine regards
    /// it as open until its timeout elapses.
    pub is_revoked: bool,
}

impl SessionNumber {
    /// Returns the payload of the expire entry that revokes `session`, which ends it on behalf of an operator.
    #[must_use]
    pub fn revocation(session: SessionId) -> [Self; 2] {
        [Self::new(SessionId::new(0)), Self::new(session)]
    }
}

impl Host {
    /// Returns a session that the state machine regards as open. Unlike [`Self::session`], this also finds a session
    /// that an operator has revoked.
    #[must_use]
    pub fn listed_session(&self, id: SessionId) -> Option<ListedSession> {
        let slot = self.sessions.find(id)?;
        Some(self.listed(self.sessions.at(slot)))
    }

    /// Returns the open sessions with ids from `first` on, in ascending order, including revoked ones. The first one is
    /// found without scanning the earlier sessions.
    pub fn sessions_from(&self, first: SessionId) -> impl Iterator<Item = ListedSession> {
        self.sessions.iter_from(first).map(|it| self.listed(it))
    }

    fn listed(&self, session: &Session) -> ListedSession {
        ListedSession {
            id: session.id,
            view: self.view(session),
            heard: session.active_at,
            is_revoked: session.is_revoked,
        }
    }

    /// Returns the session to revoke, if the list of an expire entry encodes a revocation.
    pub(super) fn session_to_revoke(&self, list: &[SessionNumber]) -> Option<SessionId> {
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

/// Adds an answer which tells the client that its revoked session has expired. Also writes the session's id to the
/// entry's output, which replicas hash and compare to detect divergence.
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
