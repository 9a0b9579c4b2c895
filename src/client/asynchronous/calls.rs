//! The asynchronous calls of a session.

use super::session::Session;
use crate::calls::answered::Answered;
use crate::calls::fate::Fate;
use crate::calls::fate::{Delivered, loose_output};
use crate::calls::request::Wish;
use crate::clock::{left, now_ns};
use crate::drivers::tokio::Events;
use crate::drivers::tokio::typed;
use crate::error::ClientError;
use crate::error::{EventError, SubmitError};
use core::time::Duration;
use margay_machine::{Command, Machine, Query};
use margay_types::OperationId;
use margay_wire::client::{QueryLevel, Token};

impl<M: Machine> Session<M> {
    /// Runs a command and returns its output. There can be any number of concurrent calls: each call waits for room,
    /// and its command is sent when it is its turn.
    ///
    /// Dropping the future does not cancel a command that was sent: the command is still applied.
    ///
    /// # Errors
    /// [`ClientError::conclusion`] says whether the command may have been applied. `OutcomeUnknown`: it was sent but
    /// not answered in time, and is applied once or never. `NoOutput` and `BadAnswer`: it was applied, but its output
    /// is lost. Any other error: it was not applied and never will be.
    pub async fn call<C: Command<M>>(&self, command: &C) -> Result<C::Output, ClientError> {
        self.fate(command).await.into_result()
    }

    /// Runs a command. Without an output, the result says what is known, so that the caller can decide whether to run
    /// it again.
    pub async fn fate<C: Command<M>>(&self, command: &C) -> Fate<C::Output> {
        self.fate_with(command, || Wish::Nothing).await
    }

    /// Runs a command of level `Linearizable`: it returns when every session has received the events that the command
    /// published. It waits up to five seconds for a slow session, so give this handle more time than that.
    ///
    /// # Errors
    /// See [`Self::call`].
    pub async fn call_linearizable<C: Command<M>>(
        &self,
        command: &C,
    ) -> Result<Delivered<C::Output>, ClientError> {
        let mut receipt = None;
        let output = self
            .fate_with(command, Wish::each(Wish::Receipt, &mut receipt))
            .await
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
    pub async fn call_loose<C: Command<M>>(&self, command: &C) -> Result<C::Output, ClientError> {
        let mut bytes = Vec::new();
        command.encode(&mut bytes);
        loose_output(
            self.client
                .driver()
                .loose(self.group, C::OPERATION, bytes)
                .await?,
        )
    }

    /// Runs a command, and returns its output and the events that follow its answer. Readers of [`Self::events`] get
    /// all these events, too.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn call_and_listen<C: Command<M>>(
        &self,
        command: &C,
    ) -> Result<(C::Output, Events<M::Event>), ClientError> {
        let mut reader = None;
        let fate = self
            .fate_with(command, Wish::each(Wish::Events, &mut reader))
            .await;
        Ok((fate.into_result()?, Events::new(Wish::granted(reader))))
    }

    /// Runs a command, then waits for the first event after its answer that `is_wanted` accepts. Both together take
    /// at most the timeout of this handle. Use [`Self::call_and_listen`] if you need the output to recognize the event,
    /// or to undo the command when none comes.
    ///
    /// # Errors
    /// `Call` if the command has no output. After any other error, the command was applied.
    pub async fn call_until<C: Command<M>>(
        &self,
        command: &C,
        is_wanted: impl FnMut(&M::Event) -> bool,
    ) -> Result<(C::Output, M::Event), EventError> {
        let until_ns = self.client.driver().deadline_ns();
        let (output, mut events) = self.call_and_listen(command).await?;
        let left = Duration::from_nanos(until_ns.saturating_sub(now_ns()));
        Ok((output, events.until(left, is_wanted).await?))
    }

    /// The events of the session from now on. Ask for them before the command that causes them. If the session ends, so
    /// do these events: ask again for those of the next one.
    ///
    /// # Errors
    /// `Refused` or `TimedOut` if the session cannot be opened.
    pub async fn events(&self) -> Result<Events<M::Event>, ClientError> {
        let until_ns = self.client.driver().deadline_ns();
        loop {
            let session = self.open_until(until_ns).await?;
            match session.events().await {
                Err(ClientError::Submit(SubmitError::NotOpen)) => self.forget(&session).await?,
                events => return events,
            }
        }
    }

    async fn fate_with<C: Command<M>>(
        &self,
        command: &C,
        wish: impl FnMut() -> Wish,
    ) -> Fate<C::Output> {
        let encoded = || {
            let mut bytes = Vec::new();
            command.encode(&mut bytes);
            bytes
        };
        self.fate_of(C::OPERATION, encoded, wish).await.decoded()
    }

    pub(super) async fn fate_of(
        &self,
        operation: OperationId,
        bytes: impl Fn() -> Vec<u8>,
        mut wish: impl FnMut() -> Wish,
    ) -> Fate {
        let until_ns = self.client.driver().deadline_ns();
        loop {
            let session = match self.open_until(until_ns).await {
                Ok(session) => session,
                Err(error) => return Fate::NotSent(error),
            };
            let fate = session
                .untyped()
                .fate_in_turn(operation, bytes(), wish())
                .await;
            // The command was not sent, so another session may take it.
            if !fate.has_no_session() || until_ns <= now_ns() {
                return fate;
            }
            if let Err(error) = self.forget(&session).await {
                return Fate::NotSent(error);
            }
        }
    }

    /// Asks a query. The answer is at least as fresh as everything that this session has seen, and as `level` demands.
    ///
    /// # Errors
    /// `TimedOut`, or the refusal. A query changes nothing.
    pub async fn ask<Q: Query<M>>(
        &self,
        query: &Q,
        level: QueryLevel,
    ) -> Result<Answered<M, Q>, ClientError> {
        let until_ns = self.client.driver().deadline_ns();
        loop {
            let session = self.open_until(until_ns).await?;
            let mut bytes = Vec::new();
            query.encode(&mut bytes);
            let driver = self.client.driver().until(until_ns);
            let place = (self.group, Some(session.untyped().key()));
            let fate = driver
                .query_in_turn(place, (Q::OPERATION, level), bytes)
                .await;
            if !fate.has_no_session() || until_ns <= now_ns() {
                return fate.into_result().map(Answered::new);
            }
            self.forget(&session).await?;
        }
    }

    /// Asks a query without a session, so none is opened. It reflects the tokens that the client was given, and what
    /// `level` demands of all clients. At the levels `Causal` and `Sequential`, it may miss this program's own commands
    /// and be older than the answer before it.
    ///
    /// # Errors
    /// As [`Self::ask`]. `NotReached` if it is to be answered by a node that has no replica of the group.
    pub async fn read<Q: Query<M>>(
        &self,
        query: &Q,
        level: QueryLevel,
    ) -> Result<Answered<M, Q>, ClientError> {
        let mut bytes = Vec::new();
        query.encode(&mut bytes);
        let (driver, place) = (self.client.driver(), (self.group, None));
        let fate = driver
            .query_in_turn(place, (Q::OPERATION, level), bytes)
            .await;
        fate.into_result().map(Answered::new)
    }

    /// A token of all that this client has seen of the group, including the commands that have completed. Give it to
    /// another client, whose queries then reflect at least that.
    ///
    /// # Errors
    /// The first token of a group asks one of its replicas, which may time out, or be too old to know tokens.
    pub async fn token(&self) -> Result<Token, ClientError> {
        self.client
            .stamps()
            .token(self.client.driver(), Some(self.group))
            .await
    }

    /// The driver's session for this group, for tasks with many concurrent commands. There a command gets its place in
    /// the order as soon as it is submitted, and can be cancelled. When this session ends, it does not open again.
    ///
    /// # Errors
    /// `Refused`, or `TimedOut`.
    pub async fn opened(&self) -> Result<typed::Session<M>, ClientError> {
        let until_ns = self.client.driver().deadline_ns();
        let timeout = self.client.driver().timeout();
        let session = self.open_until(until_ns).await?;
        Ok(typed::Session::of(session.untyped().within(timeout)))
    }

    async fn open_until(&self, until_ns: u64) -> Result<typed::Session<M>, ClientError> {
        if let Some(own) = &self.own {
            return Ok(typed::Session::of(own.session.within(left(until_ns))));
        }
        let driver = self.client.driver();
        let session = self.client.sessions().open(driver, self.group, until_ns);
        session.await.map(typed::Session::of)
    }

    /// The session has ended. Fails unless another one may take its place.
    async fn forget(&self, session: &typed::Session<M>) -> Result<(), ClientError> {
        self.end_of_own().map_or(Ok(()), Err)?;
        let sessions = self.client.sessions();
        sessions.forget(self.group, session.untyped().key()).await;
        Ok(())
    }
}
