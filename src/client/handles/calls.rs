//! The calls of a session. Both the blocking and the Tokio client compile this file; each has its own `sending.rs`.

use super::own_session::OwnSession;
use super::sending::Events;
use super::session::Session;
use super::sessions::OwnSessionGuard;
use super::waits::{awaitable, public_calls};
use crate::calls::answered::Answered;
use crate::calls::fate::{Delivered, Fate, Reply, loose_output};
use crate::calls::request::ExtraAnswer;
use crate::clock::{left, now_ns};
use crate::encoded::{AnyMachine, Until, delivered, encoded};
use crate::error::{ClientError, EventError, SubmitError};
use crate::protocol::SessionKey;
use margay_machine::{Command, Machine, Query};
use margay_types::OperationId;
use margay_wire::client::{QueryLevel, Token};

public_calls!(
    impl<M: Machine> Session<M> {
        /// Runs a command and returns its output. There can be any number of concurrent calls: each call waits for
        /// room, and its command is sent when it is its turn.
        ///
        /// On Tokio, dropping the future does not cancel a command that was sent: the command is still applied.
        ///
        /// # Errors
        /// [`ClientError::conclusion`] says whether the command may have been applied. `OutcomeUnknown`: it was sent
        /// but not answered in time, and is applied once or never. `NoOutput` and `BadAnswer`: it was applied, but its
        /// output is lost. Any other error: it was not applied and never will be.
        pub async fn call<C: Command<M>>(&self, command: &C) -> Result<C::Output, ClientError> {
            self.fate_with(command, || ExtraAnswer::Nothing)
                .await
                .into_result()
        }

        /// Runs a command. If no output arrives, the result says whether the command was applied, as far as that is
        /// known, so that the caller can decide whether to run it again.
        pub async fn fate<C: Command<M>>(&self, command: &C) -> Fate<C::Output> {
            self.fate_with(command, || ExtraAnswer::Nothing).await
        }

        /// Runs a command of level `Linearizable`: it returns when every session has received the events that the
        /// command published. It waits up to five seconds for a slow session, so give this handle more time than that.
        ///
        /// # Errors
        /// See [`Self::call`].
        pub async fn call_linearizable<C: Command<M>>(
            &self,
            command: &C,
        ) -> Result<Delivered<C::Output>, ClientError> {
            let mut receipt = None;
            let output = self
                .fate_with(
                    command,
                    ExtraAnswer::per_attempt(ExtraAnswer::Receipt, &mut receipt),
                )
                .await
                .into_result()?;
            Ok(Delivered {
                is_repeated: false,
                output,
                is_received_by_all: ExtraAnswer::take_answer(receipt),
            })
        }

        /// Runs a command of level `None`, which needs no session. It has no order with other commands, and may be
        /// applied more than once. The machine must allow that: `Machine::TAKES_LOOSE_COMMANDS`.
        ///
        /// # Errors
        /// `OutcomeUnknown` if it was not answered in time. Otherwise the refusal of its last sending.
        pub async fn call_loose<C: Command<M>>(
            &self,
            command: &C,
        ) -> Result<C::Output, ClientError> {
            loose_output(self.send_loose(C::OPERATION, encoded(command)?).await?)
        }

        /// Runs a command, and returns its output and the events that follow its answer. Readers of [`Self::events`]
        /// get all these events, too.
        ///
        /// # Errors
        /// As [`Self::call`].
        pub async fn call_and_listen<C: Command<M>>(
            &self,
            command: &C,
        ) -> Result<(C::Output, Events<M::Event>), ClientError> {
            let mut reader = None;
            let fate = self
                .fate_with(
                    command,
                    ExtraAnswer::per_attempt(ExtraAnswer::Events, &mut reader),
                )
                .await;
            Ok((
                fate.into_result()?,
                Events::new(ExtraAnswer::take_answer(reader)),
            ))
        }

        /// Runs a command, then waits for the first event after its answer that `is_wanted` accepts. Both together take
        /// at most the timeout of this handle. Use [`Self::call_and_listen`] if you need the output to recognize the
        /// event, or to undo the command when none comes.
        ///
        /// # Errors
        /// `Call` if the command has no output. After any other error, the command was applied.
        pub async fn call_until<C: Command<M>>(
            &self,
            command: &C,
            is_wanted: impl FnMut(&M::Event) -> bool,
        ) -> Result<(C::Output, M::Event), EventError> {
            let until_ns = self.client.driver().deadline_ns();
            let (output, mut events) = awaitable(self.call_and_listen(command)).await?;
            let event = awaitable(events.until(left(until_ns), is_wanted)).await?;
            Ok((output, event))
        }

        /// The events of the session from now on. Ask for them before the command that causes them. If the session
        /// ends, so do these events: ask again for those of the next one.
        ///
        /// # Errors
        /// `Refused` or `TimedOut` if the session cannot be opened.
        pub async fn events(&self) -> Result<Events<M::Event>, ClientError> {
            let until_ns = self.client.driver().deadline_ns();
            loop {
                let session = self.open_until(until_ns).await?;
                match self.listen(&session).await {
                    Err(ClientError::Submit(SubmitError::NotOpen)) => {
                        self.forget_ended(session.key()).await?
                    }
                    events => return events,
                }
            }
        }

        /// Asks a query. The answer is at least as fresh as everything that this session has seen, and as `level`
        /// demands.
        ///
        /// # Errors
        /// `TimedOut`, or the refusal. A query changes nothing.
        pub async fn ask<Q: Query<M>>(
            &self,
            query: &Q,
            level: QueryLevel,
        ) -> Result<Answered<M, Q>, ClientError> {
            let mut bytes = encoded(query)?;
            let until_ns = self.client.driver().deadline_ns();
            let _permit = self.acquire_permit(bytes.len(), until_ns)?;
            loop {
                let session = self.open_until(until_ns).await?.key();
                let fate = self
                    .send_query(Some(session), Q::OPERATION, level, bytes, until_ns)
                    .await;
                if !fate.has_no_session() || until_ns <= now_ns() {
                    return fate.into_result().map(Answered::new);
                }
                self.forget_ended(session).await?;
                bytes = encoded(query)?;
            }
        }

        /// Asks a query without a session, so none is opened. It reflects the tokens that the client was given, and
        /// what `level` demands of all clients. At the levels `Causal` and `Sequential`, it may miss this program's own
        /// commands and be older than the answer before it.
        ///
        /// # Errors
        /// As [`Self::ask`]. `NotReached` if it is to be answered by a node that has no replica of the group.
        pub async fn read<Q: Query<M>>(
            &self,
            query: &Q,
            level: QueryLevel,
        ) -> Result<Answered<M, Q>, ClientError> {
            let reply = self.reply_in(None, Q::OPERATION, level, encoded(query)?);
            reply.await.map(Answered::new)
        }

        /// A token of all that this client has seen of the group, including the commands that have completed. Give it
        /// to another client, whose queries then reflect at least that.
        ///
        /// # Errors
        /// The first token of a group asks one of its replicas, which may time out, or be too old to know tokens.
        pub async fn token(&self) -> Result<Token, ClientError> {
            let (stamps, driver) = (self.client.stamps(), self.client.driver());
            stamps.token(driver, Some(self.group)).await
        }

        /// Opens another session in the same group, which belongs to the caller alone and never opens again. Use it for
        /// whatever a machine keeps for a session: locks, watches, leases.
        /// On Tokio, if this future is dropped, the session is closed.
        ///
        /// # Errors
        /// `Refused`, or `TimedOut`. `NotReached` if it is to read at a node that has no replica of the group.
        pub async fn open(&self) -> Result<OwnSession<M>, ClientError> {
            let own = awaitable(OwnSessionGuard::open(self.client.driver(), self.group)).await?;
            Ok(OwnSession::new(self, own))
        }
    }
);

public_calls!(
    impl Session<AnyMachine> {
        /// Runs a command, like [`Self::fate`].
        pub async fn call_encoded(
            &self,
            operation: OperationId,
            bytes: &[u8],
            until: Until,
        ) -> Fate<Delivered<Reply>> {
            let mut receipt = None;
            let extra_answer = || until.extra_answer(&mut receipt);
            let fate = self.fate_of(operation, || Ok(bytes.to_vec()), extra_answer);
            let fate = fate.await;
            delivered(fate, receipt)
        }
    }
);

impl<M: Machine> Session<M> {
    async fn fate_with<C: Command<M>>(
        &self,
        command: &C,
        extra: impl FnMut() -> ExtraAnswer,
    ) -> Fate<C::Output> {
        let fate = self.fate_of(C::OPERATION, || encoded(command), extra);
        fate.await.decoded()
    }

    /// Sending takes the bytes, so `encode` makes them again for each further session that is tried.
    async fn fate_of(
        &self,
        operation: OperationId,
        encode: impl Fn() -> Result<Vec<u8>, ClientError>,
        mut extra: impl FnMut() -> ExtraAnswer,
    ) -> Fate {
        let mut bytes = match encode() {
            Ok(bytes) => bytes,
            Err(error) => return Fate::NotSent(error),
        };
        let until_ns = self.client.driver().deadline_ns();
        let _permit = match self.acquire_permit(bytes.len(), until_ns) {
            Ok(permit) => permit,
            Err(error) => return Fate::NotSent(error),
        };
        loop {
            let session = match self.open_until(until_ns).await {
                Ok(session) => session,
                Err(error) => return Fate::NotSent(error),
            };
            let fate = self
                .send_command(&session, operation, bytes, extra(), until_ns)
                .await;
            // The command was not sent, so another session may take it.
            if !fate.has_no_session() || until_ns <= now_ns() {
                return fate;
            }
            bytes = match self
                .forget_ended(session.key())
                .await
                .and_then(|()| encode())
            {
                Ok(bytes) => bytes,
                Err(error) => return Fate::NotSent(error),
            };
        }
    }

    /// Asks a query once, in this session or in none.
    pub(super) async fn reply_in(
        &self,
        session: Option<SessionKey>,
        operation: OperationId,
        level: QueryLevel,
        bytes: Vec<u8>,
    ) -> Result<Reply, ClientError> {
        let until_ns = self.client.driver().deadline_ns();
        let _permit = self.acquire_permit(bytes.len(), until_ns)?;
        let fate = self.send_query(session, operation, level, bytes, until_ns);
        fate.await.into_result()
    }
}
