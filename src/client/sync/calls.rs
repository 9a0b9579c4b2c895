//! The blocking calls of a session.

use super::session::Session;
use crate::calls::answer::wait;
use crate::calls::answered::Answered;
use crate::calls::fate::Fate;
use crate::calls::fate::{Delivered, Reply, loose_output};
use crate::calls::request::Request;
use crate::calls::request::Wish;
use crate::clock::now_ns;
use crate::drivers::blocking::Events;
use crate::error::ClientError;
use crate::error::{EventError, SubmitError};
use crate::protocol::SessionKey;
use core::time::Duration;
use margay_machine::{Command, Machine, Query};
use margay_types::OperationId;
use margay_wire::client::{QueryLevel, Token};

impl<M: Machine> Session<M> {
    /// Runs a command and returns its output. Any number of threads can call at once: each call waits for room, and its
    /// command is sent when it is its turn.
    ///
    /// # Errors
    /// [`ClientError::conclusion`] says whether the command may have been applied. `OutcomeUnknown`: it was sent but
    /// not answered in time, and is applied once or never. `NoOutput` and `BadAnswer`: it was applied, but its output
    /// is lost. Any other error: it was not applied and never will be.
    pub fn call<C: Command<M>>(&self, command: &C) -> Result<C::Output, ClientError> {
        self.fate(command).into_result()
    }

    /// Runs a command. Without an output, the result says what is known, so that the caller can decide whether to run
    /// it again.
    pub fn fate<C: Command<M>>(&self, command: &C) -> Fate<C::Output> {
        self.fate_with(command, || Wish::Nothing)
    }

    /// Runs a command of level `Linearizable`: it returns when every session has received the events that the command
    /// published. It waits up to five seconds for a slow session, so give this handle more time than that.
    ///
    /// # Errors
    /// See [`Self::call`].
    pub fn call_linearizable<C: Command<M>>(
        &self,
        command: &C,
    ) -> Result<Delivered<C::Output>, ClientError> {
        let mut receipt = None;
        let output = self
            .fate_with(command, Wish::each(Wish::Receipt, &mut receipt))
            .into_result()?;
        Ok(Delivered {
            output,
            is_received_by_all: Wish::granted(receipt),
        })
    }

    /// Runs a command of level `None`, which needs no session. It has no order with other commands, and may be applied
    /// more than once. The machine must allow that: `Machine::TAKES_LOOSE_COMMANDS`.
    ///
    /// # Errors
    /// `OutcomeUnknown` if it was not answered in time. Otherwise the refusal of its last sending.
    pub fn call_loose<C: Command<M>>(&self, command: &C) -> Result<C::Output, ClientError> {
        let mut bytes = Vec::new();
        command.encode(&mut bytes);
        let (driver, group) = (self.client.driver(), self.group);
        let mut call = driver.post_command((C::OPERATION, &bytes), Wish::Nothing, |command| {
            Request::Loose { group, command }
        })?;
        loose_output(call.wait(Duration::MAX))
    }

    /// Runs a command, and returns its output and the events that follow its answer. Readers of [`Self::events`] get
    /// all these events, too.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub fn call_and_listen<C: Command<M>>(
        &self,
        command: &C,
    ) -> Result<(C::Output, Events<M::Event>), ClientError> {
        let mut reader = None;
        let fate = self.fate_with(command, Wish::each(Wish::Events, &mut reader));
        Ok((fate.into_result()?, Events::new(Wish::granted(reader))))
    }

    /// Runs a command, then waits for the first event after its answer that `is_wanted` accepts. Both together take
    /// at most the timeout of this handle. Use [`Self::call_and_listen`] if you need the output to recognize the event,
    /// or to undo the command when none comes.
    ///
    /// # Errors
    /// `Call` if the command has no output. After any other error, the command was applied.
    pub fn call_until<C: Command<M>>(
        &self,
        command: &C,
        is_wanted: impl FnMut(&M::Event) -> bool,
    ) -> Result<(C::Output, M::Event), EventError> {
        let until_ns = self.client.driver().deadline_ns();
        let (output, mut events) = self.call_and_listen(command)?;
        let left = Duration::from_nanos(until_ns.saturating_sub(now_ns()));
        Ok((output, events.until(left, is_wanted)?))
    }

    /// The events of the session from now on. Ask for them before the command that causes them. If the session ends, so
    /// do these events: ask again for those of the next one.
    ///
    /// # Errors
    /// `Refused` or `TimedOut` if the session cannot be opened.
    pub fn events(&self) -> Result<Events<M::Event>, ClientError> {
        let until_ns = self.client.driver().deadline_ns();
        loop {
            let session = self.open_until(until_ns)?;
            match self.client.driver().events(session) {
                Err(ClientError::Submit(SubmitError::NotOpen)) => self.forget(session)?,
                events => return events,
            }
        }
    }

    fn fate_with<C: Command<M>>(&self, command: &C, wish: impl FnMut() -> Wish) -> Fate<C::Output> {
        let mut bytes = Vec::new();
        command.encode(&mut bytes);
        self.fate_of(C::OPERATION, &bytes, wish).decoded()
    }

    pub(super) fn fate_of(
        &self,
        operation: OperationId,
        bytes: &[u8],
        mut wish: impl FnMut() -> Wish,
    ) -> Fate {
        let until_ns = self.client.driver().deadline_ns();
        let Some(_turn) = self.client.shared().turns.wait(bytes.len(), until_ns) else {
            return Fate::NotSent(ClientError::TimedOut);
        };
        loop {
            let session = match self.open_until(until_ns) {
                Ok(session) => session,
                Err(error) => return Fate::NotSent(error),
            };
            let driver = self.client.driver().until(until_ns);
            let call = driver.post_command((operation, bytes), wish(), |command| Request::Submit {
                session,
                command,
            });
            let fate = call.map_or_else(Fate::NotSent, |mut call| call.wait(Duration::MAX));
            // The command was not sent, so another session may take it.
            if !fate.has_no_session() || until_ns <= now_ns() {
                return fate;
            }
            if let Err(error) = self.forget(session) {
                return Fate::NotSent(error);
            }
        }
    }

    /// Asks a query. The answer is at least as fresh as everything that this session has seen, and as `level` demands.
    ///
    /// # Errors
    /// `TimedOut`, or the refusal. A query changes nothing.
    pub fn ask<Q: Query<M>>(
        &self,
        query: &Q,
        level: QueryLevel,
    ) -> Result<Answered<M, Q>, ClientError> {
        let mut bytes = Vec::new();
        query.encode(&mut bytes);
        let until_ns = self.client.driver().deadline_ns();
        let turn = self.client.shared().turns.wait(bytes.len(), until_ns);
        let _turn = turn.ok_or(ClientError::TimedOut)?;
        loop {
            let session = self.open_until(until_ns)?;
            let driver = self.client.driver().until(until_ns);
            let place = (self.group, Some(session));
            let fate = driver.query_fate(place, Q::OPERATION, level, &bytes);
            if !fate.has_no_session() || until_ns <= now_ns() {
                return fate.into_result().map(Answered::new);
            }
            self.forget(session)?;
        }
    }

    /// Asks a query without a session, so none is opened. It reflects the tokens that the client was given, and what
    /// `level` demands of all clients. At the levels `Causal` and `Sequential`, it may miss this program's own commands
    /// and be older than the answer before it.
    ///
    /// # Errors
    /// As [`Self::ask`]. `NotReached` if it is to be answered by a node that has no replica of the group.
    pub fn read<Q: Query<M>>(
        &self,
        query: &Q,
        level: QueryLevel,
    ) -> Result<Answered<M, Q>, ClientError> {
        let mut bytes = Vec::new();
        query.encode(&mut bytes);
        self.reply_in(None, (Q::OPERATION, level), &bytes)
            .map(Answered::new)
    }

    pub(super) fn reply_in(
        &self,
        session: Option<SessionKey>,
        (operation, level): (OperationId, QueryLevel),
        bytes: &[u8],
    ) -> Result<Reply, ClientError> {
        let until_ns = self.client.driver().deadline_ns();
        let turn = self.client.shared().turns.wait(bytes.len(), until_ns);
        let _turn = turn.ok_or(ClientError::TimedOut)?;
        let driver = self.client.driver().until(until_ns);
        let fate = driver.query_fate((self.group, session), operation, level, bytes);
        fate.into_result()
    }

    /// A token of all that this client has seen of the group, including the commands that have completed. Give it to
    /// another client, whose queries then reflect at least that.
    ///
    /// # Errors
    /// The first token of a group asks one of its replicas, which may time out, or be too old to know tokens.
    pub fn token(&self) -> Result<Token, ClientError> {
        wait(
            self.client
                .stamps()
                .token(self.client.driver(), Some(self.group)),
        )
    }

    fn open_until(&self, until_ns: u64) -> Result<SessionKey, ClientError> {
        let sessions = &self.client.shared().sessions;
        match &self.own {
            Some(own) => Ok(own.key),
            None => sessions.open(self.client.driver(), self.group, until_ns),
        }
    }

    /// The session has ended. Fails unless another one may take its place.
    fn forget(&self, ended: SessionKey) -> Result<(), ClientError> {
        self.client.shared().sessions.forget(self.group, ended);
        self.end_of_own().map_or(Ok(()), Err)
    }
}
