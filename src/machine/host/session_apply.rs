//! Applying the entries about sessions: open, close, expire, refresh.
//!
//! The machine is told of every beginning and end at its place in the log. When a session replaces
//! another, the end comes first. The first rules listed the new one before that already, and took no
//! second opening for a sign of life.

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
    /// The first entry of a term. Its time is that of the entry before, unless its leader knew of later entries that
    /// were overwritten since. No real time has passed in such a leap, so it must not bring any expiry nearer.
    pub(crate) fn apply_new_term(&mut self, entry: Entry) -> Code {
        let floors = self.sessions.floors_mut();
        match self.rules < Rules::READERS || entry.time > self.log_time {
            true => floors.refresh_all(entry.time),
            false => floors.extend_all(entry.time),
        }
        Code::Output
    }

    /// The entry that was just applied continues the group after so many more forced recoveries. Refreshes and commands
    /// may be lost before it. So the old sessions get a whole timeout, in which their clients find out that they are
    /// cut off, and serial numbers go on above all that were lost.
    pub fn on_recovered(&mut self, recoveries: usize) {
        if recoveries > 0 && self.rules >= Rules::READERS {
            self.sessions.floors_mut().refresh_all(self.log_time);
            self.serial_base = serial_base(self.serial_base / ERA_SERIALS + recoveries as u64);
        }
    }

    pub(crate) fn apply_open(
        &mut self,
        entry: Entry,
        open: &Open,
        answers: &mut Answers,
    ) -> Result<Code, Stopped> {
        let id = SessionId::new(entry.index.number());
        let opened = match Open::is_keyed(open.attempt()) && self.rules >= Rules::TRUST {
            true => self.opening_of_key(open),
            false => self.sessions.on_open(id, open, &self.limits),
        };
        let (session, code) = match opened {
            OpenResult::New { replaced } => {
                let lists_early = self.rules == Rules::FIRST;
                if lists_early {
                    self.sessions.begin(id, open, entry.time);
                }
                if let Some(replaced) = replaced {
                    self.notify_machine(entry, replaced, SessionChange::Expired, answers)?;
                    self.on_ended(entry, replaced, Code::SessionReplaced, answers);
                }
                if !lists_early {
                    self.sessions.begin(id, open, entry.time);
                }
                self.expiry
                    .on_opened(id, entry.time.plus_ns(open.timeout_ns()));
                self.expiry.prune(&self.sessions);
                self.notify_machine(entry, id, SessionChange::Opened, answers)?;
                (Some(id), Code::Output)
            }
            OpenResult::Same(same) => {
                assert!(same < id, "session {same} is opened again at {id}");
                if self.rules > Rules::FIRST
                    && let Some(slot) = self.sessions.find(same)
                {
                    let none = SequenceNumber::new(0);
                    self.sessions.on_heard(slot, entry.time, none, None);
                }
                (Some(same), Code::Output)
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
            let code = self.sessions.why_missing(session);
            self.on_ended(entry, session, code, answers);
            return Ok(code);
        };
        if self.sessions.at(slot).is_revoked {
            return Ok(answer_as_expired(entry, session, answers));
        }
        self.end(entry, slot, End::Closed, answers)?;
        Ok(Code::Output)
    }

    /// Ends those of the listed sessions that still were not heard from: input that was committed
    /// since the entry was proposed saves them.
    pub(crate) fn apply_expire(
        &mut self,
        entry: Entry,
        sessions: &[SessionNumber],
        answers: &mut Answers,
    ) -> Result<Code, Stopped> {
        if self.try_ownership(sessions, answers) {
            return Ok(Code::Output);
        }
        if let Some(session) = self.revoked_by(sessions) {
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

    /// Ends the sessions that came with a backup. Their clients know only the group of before.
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
                self.sessions.on_refresh(slot, refresh, entry.time);
                self.bound_events(entry, slot, &mut answers.effects.side);
            }
        }
        Code::Output
    }

    /// Ends the sessions that could not keep up with their events. What the machine publishes then may end more.
    pub(crate) fn end_overflowed(
        &mut self,
        entry: Entry,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        let mut position = 0;
        while let Some(&session) = answers.effects.side.publications.overflowed.get(position) {
            position += 1;
            // The entry itself may have brought receipts since.
            if let Some(slot) = self.sessions.find(session)
                && !self.sessions.try_bound_events(slot, entry.time)
            {
                self.end(entry, slot, End::Expired, answers)?;
            }
        }
        answers.effects.side.publications.overflowed.clear();
        Ok(())
    }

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
        self.on_ended(entry, session, end.code(), answers);
        Ok(())
    }

    /// Tells the attached client that its session has ended, and adds the end to the effect chain.
    fn on_ended(&mut self, entry: Entry, session: SessionId, code: Code, answers: &mut Answers) {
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

    /// Tells the machine.
    fn notify_machine(
        &mut self,
        entry: Entry,
        session: SessionId,
        change: SessionChange,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        if entry.mode == ApplyMode::Skip {
            // What the machine does with this news is what was put out of the way.
            return Ok(());
        }
        let cause = CallbackCause::Session(session, change);
        self.call(entry, cause, &mut answers.effects, |machine, scope, _| {
            machine.on_session(session, change, scope)
        })?;
        Ok(())
    }
}
