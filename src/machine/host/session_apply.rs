//! Applies the entries that open, close, expire and refresh client sessions. A refresh entry records keep-alives.
//!
//! The state machine is notified of the start and end of a session at the entry that causes it. An operator can
//! suppress that call, for example if it panics. When a new session replaces an older one of the same client, the
//! machine is notified of the end first.
//!
//! `Rules` are cluster versions. At the oldest, `Rules::FIRST`, opening a session differs in two ways:
//!
//! * The new session is already in the session table when the machine is notified of the old one's end.
//! * A repeated open entry does not restart the session's timeout.
//!
//! Timeouts are measured in *log time*, the replicated clock that advances with the timestamps of the entries.

use crate::entries::payload::{Open, Refresh, SessionNumber};
use crate::entries::serials::{ERA_SERIALS, serial_base};
use crate::host::host::{ApplyMode, Entry, Host};
use crate::host::pause::CallbackCause;
use crate::host::revoking::answer_as_expired;
use crate::host::stopped::Stopped;
use crate::interface::context::SessionChange;
use crate::results::answers::{Answers, HostAnswer, Recipient};
use crate::results::code::Code;
use crate::sessions::session_table::{End, OpenResult};
use crate::shared::session_map::Slot;
use margay_types::mutant::{self, Mutant};
use margay_types::{Rules, SequenceNumber, SessionId};

impl Host {
    /// Applies the first entry of a term, which restarts the timeouts of all sessions so that clients can find the new
    /// leader. Since `Rules::READERS`, this postpones an expiry by at most one timeout (see `floors.rs`).
    ///
    /// That limit does not apply if the entry advances log time. This happens if the leader knew of later entries,
    /// which have since been overwritten. The jump in time must not bring an expiry nearer, so all sessions then get a
    /// full timeout.
    pub(crate) fn apply_new_term(&mut self, entry: Entry) -> Code {
        let floors = self.sessions.floors_mut();
        match self.rules < Rules::READERS || entry.time > self.log_time {
            true => floors.refresh_all(entry.time),
            false => floors.extend_all(entry.time),
        }
        Code::Output
    }

    /// Must be called after a configuration entry was applied, with the number of forced recoveries that the entry
    /// adds. In a *forced recovery*, an operator lets the group continue without its quorum, so keep-alives and
    /// commands may have been lost.
    ///
    /// All sessions get a full timeout, in which their clients can find out that they are cut off. The serial numbers
    /// that the machine issues, for example as fencing tokens, move to a higher range. That avoids repeating numbers
    /// which lost commands have issued.
    ///
    /// Does nothing before `Rules::READERS`.
    pub fn on_recovered(&mut self, recoveries: usize) {
        if recoveries > 0 && self.rules >= Rules::READERS {
            self.sessions.floors_mut().refresh_all(self.log_time);
            self.serial_base = serial_base(self.serial_base / ERA_SERIALS + recoveries as u64);
        }
    }

    /// Applies an open entry. A new session's id is the index of the entry. A *keyed* session is one that implements an
    /// idempotency key.
    pub(crate) fn apply_open(
        &mut self,
        entry: Entry,
        open: &Open,
        answers: &mut Answers,
    ) -> Result<Code, Stopped> {
        let id = SessionId::new(entry.index.number());
        let opened = match Open::is_keyed(open.attempt()) && self.rules >= Rules::TRUST {
            true => self.decide_keyed_open(open),
            false => self.sessions.on_open(id, open, &self.limits),
        };
        let (session, code) = match opened {
            OpenResult::New { replaced } => {
                let inserts_early = self.rules == Rules::FIRST;
                if inserts_early {
                    self.sessions.begin(id, open, entry.time);
                }
                if let Some(replaced) = replaced {
                    self.notify_machine(entry, replaced, SessionChange::Expired, answers)?;
                    self.report_ended(entry, replaced, Code::SessionReplaced, answers);
                }
                if !inserts_early {
                    self.sessions.begin(id, open, entry.time);
                }
                self.expiry
                    .add_reminder(id, entry.time.plus_ns(open.timeout_ns()));
                self.expiry.prune(&self.sessions);
                self.notify_machine(entry, id, SessionChange::Opened, answers)?;
                (Some(id), Code::Output)
            }
            OpenResult::Same(existing) => {
                assert!(existing < id, "session {existing} is opened again at {id}");
                if self.rules > Rules::FIRST
                    && let Some(slot) = self.sessions.find(existing)
                {
                    let no_acknowledgement = SequenceNumber::new(0);
                    self.sessions
                        .on_activity(slot, entry.time, no_acknowledgement, None);
                }
                (Some(existing), Code::Output)
            }
            OpenResult::Refused(code) => (None, code),
        };
        let number = session.map_or(0, SessionId::number);
        let output = answers.effects.output_mut();
        output.extend_from_slice(&number.to_le_bytes());
        let recipient = Recipient::Opening {
            client: open.client(),
            attempt: open.attempt(),
            session,
        };
        answers.push(HostAnswer {
            recipient,
            index: entry.index,
            event_counter: 0,
            code,
            output: &[],
        });
        Ok(code)
    }

    pub(crate) fn apply_close(
        &mut self,
        entry: Entry,
        session: SessionId,
        answers: &mut Answers,
    ) -> Result<Code, Stopped> {
        let Some(slot) = self.sessions.find(session) else {
            let code = self.sessions.why_unusable(session);
            self.report_ended(entry, session, code, answers);
            return Ok(code);
        };
        if self.sessions.at(slot).is_revoked {
            return Ok(answer_as_expired(entry, session, answers));
        }
        self.end(entry, slot, End::Closed, answers)?;
        Ok(Code::Output)
    }

    /// Applies an expire entry. A listed session ends only if its timeout has elapsed at this entry, because a command
    /// or keep-alive may have been committed since the expiry was proposed.
    ///
    /// Lists that begin with the id 0 can have other meanings: they record the owner of a session (`owning.rs`), or
    /// that an operator has revoked a session (`revoking.rs`).
    pub(crate) fn apply_expire(
        &mut self,
        entry: Entry,
        sessions: &[SessionNumber],
        answers: &mut Answers,
    ) -> Result<Code, Stopped> {
        if self.try_apply_ownership(sessions, answers) {
            return Ok(Code::Output);
        }
        if let Some(session) = self.session_to_revoke(sessions) {
            if let Some(slot) = self.sessions.find(session)
                && mutant::is(Mutant::RevokedEndsAtOnce)
            {
                self.end(entry, slot, End::Expired, answers)?;
            }
            return Ok(self.apply_revocation(entry, session, answers));
        }
        for number in sessions {
            let Some(slot) = self.sessions.find(number.session()) else {
                continue;
            };
            let is_expired = self.sessions.is_expired(slot, entry.time);
            let is_expired = is_expired || mutant::is(Mutant::ExpiresAlthoughHeard);
            if is_expired {
                self.end(entry, slot, End::Expired, answers)?;
            }
        }
        Ok(Code::Output)
    }

    /// Ends all sessions of a group that was restored from a backup. Those sessions belong to clients of the original
    /// group.
    pub(crate) fn end_all_sessions(
        &mut self,
        entry: Entry,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        if mutant::is(Mutant::SessionsOutliveRestore) {
            return Ok(());
        }
        for session in self.sessions.ids().collect::<alloc::vec::Vec<_>>() {
            if let Some(slot) = self.sessions.find(session) {
                self.end(entry, slot, End::Expired, answers)?;
            }
        }
        Ok(())
    }

    pub(crate) fn apply_refresh(
        &mut self,
        entry: Entry,
        refreshes: &[Refresh],
        answers: &mut Answers,
    ) -> Code {
        for refresh in refreshes {
            if let Some(slot) = self.sessions.find_unrevoked(refresh.session()) {
                self.sessions.on_keep_alive(slot, refresh, entry.time);
                self.trim_events(entry, slot, &mut answers.effects.side);
            }
        }
        Code::Output
    }

    /// Ends the sessions whose event queues have overflowed during this entry. The machine may publish more events when
    /// it is notified, which can end further sessions.
    pub(crate) fn end_overflowed(
        &mut self,
        entry: Entry,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        let mut position = 0;
        while let Some(&session) = answers.effects.side.publications.overflowed.get(position) {
            position += 1;
            // Check again, because this entry may have acknowledged events after the overflow was noted.
            if let Some(slot) = self.sessions.find(session)
                && !self.sessions.try_trim_events(slot, entry.time)
            {
                self.end(entry, slot, End::Expired, answers)?;
            }
        }
        answers.effects.side.publications.overflowed.clear();
        Ok(())
    }

    /// Ends an open session, and notifies the machine and the client.
    fn end(
        &mut self,
        entry: Entry,
        slot: Slot,
        end: End,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        let session = self.sessions.id_at(slot);
        self.sessions.end(slot, end);
        let change = match end {
            End::Closed => SessionChange::Closed,
            End::Expired | End::Replaced => SessionChange::Expired,
        };
        self.notify_machine(entry, session, change, answers)?;
        self.report_ended(entry, session, end.code(), answers);
        Ok(())
    }

    /// Adds an answer which notifies the connected client that its session has ended. Also writes the session's id to
    /// the entry's output, which replicas hash and compare to detect divergence.
    fn report_ended(
        &mut self,
        entry: Entry,
        session: SessionId,
        code: Code,
        answers: &mut Answers,
    ) {
        assert!(
            self.sessions.find(session).is_none(),
            "session {session} is said to have ended with {code:?}, and is open"
        );
        let output = answers.effects.output_mut();
        output.extend_from_slice(&session.number().to_le_bytes());
        let recipient = Recipient::Ended { session };
        answers.push(HostAnswer {
            recipient,
            index: entry.index,
            event_counter: 0,
            code,
            output: &[],
        });
    }

    /// Calls the state machine's `on_session`, unless the entry is skipped.
    fn notify_machine(
        &mut self,
        entry: Entry,
        session: SessionId,
        change: SessionChange,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        if entry.mode == ApplyMode::Skip {
            // A skipped entry can still end sessions, but the machine is not notified.
            return Ok(());
        }
        let cause = CallbackCause::Session(session, change);
        self.call(entry, cause, &mut answers.effects, |machine, scope, _| {
            machine.on_session(session, change, scope)
        })?;
        Ok(())
    }
}
