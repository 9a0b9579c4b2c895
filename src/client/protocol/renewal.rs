//! Renews sessions, so that the application knows whether a session is certainly still open.
//!
//! The answer to an ordinary keep-alive does not prove that, because a deposed leader answers too. A *renewal* is a
//! keep-alive that the leader confirms only after a log entry has refreshed the session.
//!
//! A confirmation is valid for 5/6 of the session timeout. That time counts from when the request was *sent*, because
//! the answer may have been delayed. Afterwards the session is *suspended*: it may expire at any moment. The suspension
//! ends when a recent enough renewal is confirmed.
//!
//! A suspended session has not necessarily ended. Sessions expire by the group's clock, which stands still while the
//! group has no leader.

use super::Protocol;
use super::request_number::{RequestKind, RequestNumber, SEQUENCE_MASK};
use crate::protocol::keys::{ConnectionId, SessionKey};
use crate::protocol::state::renewals::suspension_ns;
use crate::protocol::state::session::{Binding, CloseStage};
use crate::protocol::state::timer::Timer;
use crate::strategy::Renewal;
use margay_types::SequenceNumber;
use margay_wire::client::{Answer, Renew, Response};
use margay_wire::{Code, Refusal, WireError};

impl Protocol {
    /// Returns when the client sent the newest request that has confirmed this session. The session cannot expire until
    /// one session timeout after that time, as measured by the group's clock.
    ///
    /// Returns `None` unless the session is open and uses renewals (see [`Renewal`]).
    #[must_use]
    pub fn confirmed_ns(&self, key: SessionKey) -> Option<u64> {
        let session = self.sessions.get(key)?;
        session.identity?;
        Some(session.renewals.as_ref()?.confirmed_ns())
    }

    /// Returns the time at which the session becomes suspended if no further confirmation arrives. A suspended session
    /// may expire at any moment. Returns `None` in the same cases as [`Self::confirmed_ns`].
    #[must_use]
    pub fn suspension_ns(&self, key: SessionKey) -> Option<u64> {
        let timeout_ms = self.options.session_timeout_ms;
        Some(suspension_ns(self.confirmed_ns(key)?, timeout_ms))
    }

    /// Removes and returns one of the sessions that have been confirmed or suspended. A session is returned again after
    /// its next confirmation or suspension.
    pub fn next_changed(&mut self) -> Option<SessionKey> {
        self.renewal_changed.pop_first()
    }

    /// Starts the periodic renewals of a newly opened session, if it uses renewals. Their timer runs until the session
    /// ends.
    pub(super) fn begin_renewing(&mut self, key: SessionKey) {
        self.arm_suspension_timer(key);
        self.renew_later(key);
    }

    pub(super) fn on_renewal_timer(&mut self, key: SessionKey) {
        self.renew(key);
        self.renew_later(key);
    }

    fn renew_later(&mut self, key: SessionKey) {
        let renewals = self.sessions.get(key).and_then(|it| it.renewals.as_ref());
        if let Some(renewals) = renewals {
            let due_ns = self.now_ns + renewals.interval_ns(self.options.session_timeout_ms);
            self.timers.insert((due_ns, Timer::Renewal(key)));
        }
    }

    fn arm_suspension_timer(&mut self, key: SessionKey) {
        if let Some(due_ns) = self.suspension_ns(key) {
            self.timers.insert((due_ns, Timer::Suspension(key)));
        }
    }

    /// Sends a renewal to the leader, if the session is bound, uses renewals, and is not closing.
    pub(super) fn renew(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let (Binding::Bound(connection, attachment), Some(renewals), CloseStage::NotClosing) =
            (session.binding, &mut session.renewals, session.closing)
        else {
            return;
        };
        let renew = Renew::new(attachment, renewals.pace == Renewal::Eager);
        let renewal_number = SequenceNumber::new(renewals.on_sent(self.now_ns, SEQUENCE_MASK));
        let number =
            RequestNumber::of_session(key, session, RequestKind::KeepAlive, renewal_number).pack();
        self.write(connection, |out| renew.write(out, number));
    }

    pub(super) fn on_renewal_answer(
        &mut self,
        connection: ConnectionId,
        number: RequestNumber,
        response: Response<'_>,
    ) -> Result<(), WireError> {
        let Some(key) = self.session_of(number) else {
            return Ok(());
        };
        if let Answer::Refused(refusal) = response.answer {
            self.on_renewal_refused(key, connection, number, refusal);
            return Ok(());
        }
        if let Some(due_ns) = self.suspension_ns(key) {
            self.timers.remove(&(due_ns, Timer::Suspension(key)));
        }
        let renewals = self
            .sessions
            .get_mut(key)
            .and_then(|it| it.renewals.as_mut());
        if let Some(renewals) = renewals {
            renewals.on_confirmed(number.sequence);
            self.renewal_changed.insert(key);
        }
        self.arm_suspension_timer(key);
        self.expect_events(key, response.head.events);
        Ok(())
    }

    /// Handles a refused renewal. Ignores a temporary refusal, because the next renewal tries again anyway. Also
    /// ignores a stale refusal, from an earlier connection or `epoch` of the session.
    fn on_renewal_refused(
        &mut self,
        key: SessionKey,
        connection: ConnectionId,
        number: RequestNumber,
        refusal: Refusal,
    ) {
        let is_current = self
            .sessions
            .get(key)
            .is_some_and(|it| it.connection() == Some(connection) && it.epoch == number.epoch);
        let is_temporary = matches!(
            refusal.code(),
            Code::NotReady | Code::Overloaded | Code::NoSpace | Code::TooManySessions
        );
        if is_current && !is_temporary {
            self.on_session_refused(key, refusal);
        }
    }
}
