//! The methods of `Session` that send commands and queries, and that subscribe to events.
//!
//! All handles of a client use one *shared* session in each group, and a `Session` is normally a handle to that
//! session. The shared session is opened on demand, and is replaced when it has ended. An `OwnSession` has the same
//! methods, but its session is exclusive and is never replaced.
//!
//! Both the blocking and the Tokio client compile this file. For the blocking client, `public_calls!` turns each
//! `async fn` into a blocking function, and `awaitable` wraps the result of a blocking call in a ready future. Each
//! client has its own `sending.rs`, with the methods that pass requests to its I/O driver.

use super::own_session::OwnSession;
use super::sending::Events;
use super::session::Session;
use super::sessions::OwnSessionGuard;
use super::waits::{awaitable, public_calls};
use crate::calls::answered::Answered;
use crate::calls::fate::{Delivered, Fate, Reply, sessionless_output};
use crate::calls::request::ExtraAnswer;
use crate::clock::{now_ns, time_left};
use crate::encoded::{AnyMachine, Until, encoded, with_delivery_status};
use crate::error::{ClientError, EventError, SubmitError};
use crate::protocol::SessionKey;
use margay_machine::{Command, Machine, Query};
use margay_types::OperationId;
use margay_wire::client::{QueryLevel, Token};

public_calls!(
    impl<M: Machine> Session<M> {
        /// Runs a command and returns its output. Any number of calls may run concurrently. If too many commands are in
        /// flight, a call waits for free capacity before its command is sent.
        ///
        /// On Tokio, dropping the future does not cancel a command that was sent. For a handle that does cancel such
        /// commands, call `giving_up`.
        ///
        /// # Errors
        /// [`ClientError::conclusion`] says whether the command may have been applied:
        ///
        /// * After `OutcomeUnknown`, the command was sent but not answered in time, or its session was lost. It is
        ///   applied once or never.
        /// * After `NoOutput` or `BadAnswer`, the command was applied, but its output is lost.
        /// * After any other error, the command was not applied and never will be.
        pub async fn call<C: Command<M>>(&self, command: &C) -> Result<C::Output, ClientError> {
            self.run_typed(command, || ExtraAnswer::Nothing)
                .await
                .into_result()
        }

        /// Runs a command like `call`, and returns its outcome, a `Fate`. If there is no output, the outcome says
        /// whether the command was applied, as far as that is known. The caller can then decide whether to run the
        /// command again.
        pub async fn fate<C: Command<M>>(&self, command: &C) -> Fate<C::Output> {
            self.run_typed(command, || ExtraAnswer::Nothing).await
        }

        /// Runs a command at the consistency level `Linearizable`: the call also waits until the command's events have
        /// reached the sessions to which they were published.
        ///
        /// By default, the group waits up to five seconds for a slow session, so give this handle a longer timeout than
        /// that. `Delivered::is_received_by_all` says whether all those sessions received the events.
        ///
        /// # Errors
        /// Fails in the same cases as [`Self::call`].
        pub async fn call_linearizable<C: Command<M>>(
            &self,
            command: &C,
        ) -> Result<Delivered<C::Output>, ClientError> {
            let mut receipt = None;
            let output = self
                .run_typed(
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

        /// Runs a *loose* command, which is a command without a session (the consistency level `None`). The command is
        /// not ordered with other commands, and may be applied more than once. The state machine must allow such
        /// commands with `Machine::TAKES_LOOSE_COMMANDS`.
        ///
        /// # Errors
        /// Returns `OutcomeUnknown` if the command was not answered in time, or if the state machine has stopped.
        /// Returns `NoOutput` if the output is too large. Returns `Refused` if the cluster refused the command for a
        /// reason that a retry cannot fix. That refusal describes only the last attempt to send the command.
        pub async fn call_loose<C: Command<M>>(
            &self,
            command: &C,
        ) -> Result<C::Output, ClientError> {
            sessionless_output(self.send_loose(C::OPERATION, encoded(command)?).await?)
        }

        /// Runs a command, and returns its output together with a reader of events. The reader yields the events that
        /// the session receives after the command's answer. Readers from [`Self::events`] get these events too.
        ///
        /// # Errors
        /// Fails in the same cases as [`Self::call`].
        pub async fn call_and_listen<C: Command<M>>(
            &self,
            command: &C,
        ) -> Result<(C::Output, Events<M::Event>), ClientError> {
            let mut reader = None;
            let fate = self
                .run_typed(
                    command,
                    ExtraAnswer::per_attempt(ExtraAnswer::Events, &mut reader),
                )
                .await;
            Ok((
                fate.into_result()?,
                Events::new(ExtraAnswer::take_answer(reader)),
            ))
        }

        /// Runs a command, and then waits for an event. Returns the output, and the first event that arrives after the
        /// output and that `is_wanted` accepts. The wait for the event ends when the timeout of this handle has passed,
        /// counted from the start of this call.
        ///
        /// Use [`Self::call_and_listen`] instead if you need the output before the event: for example, to recognize the
        /// event, or to undo the command when no event arrives.
        ///
        /// # Errors
        /// Returns `EventError::Call` if the command has failed or its output is unavailable. After any other error,
        /// the command was applied.
        pub async fn call_until<C: Command<M>>(
            &self,
            command: &C,
            is_wanted: impl FnMut(&M::Event) -> bool,
        ) -> Result<(C::Output, M::Event), EventError> {
            let until_ns = self.client.driver().deadline_ns();
            let (output, mut events) = awaitable(self.call_and_listen(command)).await?;
            let event = awaitable(events.until(time_left(until_ns), is_wanted)).await?;
            Ok((output, event))
        }

        /// Returns a reader of the events that the session receives from now on. Get the reader before you run the
        /// command that causes the events. If the session has not run a command yet, its first reader may also get
        /// earlier events.
        ///
        /// The reader ends when the session ends. If the shared session has ended, call `events` again to read the
        /// events of its replacement.
        ///
        /// # Errors
        /// Returns `Refused` or `TimedOut` if the session cannot be opened.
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

        /// Sends a query in this session, and returns its answer. The answer is as fresh as `level` requires, and never
        /// older than a state that this session has already seen.
        ///
        /// # Errors
        /// Returns `TimedOut` if no answer arrives in time, or `Refused` if the cluster refuses the query. A query
        /// changes nothing, so it is always safe to repeat.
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

        /// Sends a query without a session, and returns its answer. [`Self::ask`] sends it in the session.
        ///
        /// The answer reflects the tokens that were passed to `Client::at_least`. However, the levels `Causal` and
        /// `Sequential` lose the guarantees that depend on a session. At these levels, the answer may miss this
        /// program's own commands, and may be older than the previous answer.
        ///
        /// # Errors
        /// Fails in the same cases as [`Self::ask`]. Returns `NotReached` if `Client::read_at` has selected a node that
        /// has no replica of the group.
        pub async fn read<Q: Query<M>>(
            &self,
            query: &Q,
            level: QueryLevel,
        ) -> Result<Answered<M, Q>, ClientError> {
            let reply = self.query_once(None, Q::OPERATION, level, encoded(query)?);
            reply.await.map(Answered::new)
        }

        /// Returns a token that covers everything that this client has seen of the group, including its completed
        /// commands. Pass the token to `Client::at_least` of another client, whose queries then reflect at least that
        /// state.
        ///
        /// # Errors
        /// The first token of a group needs a request to one of its replicas. Fails if that request times out, or if
        /// the replica runs a version that does not support tokens.
        pub async fn token(&self) -> Result<Token, ClientError> {
            let (stamps, driver) = (self.client.stamps(), self.client.driver());
            stamps.token(driver, Some(self.group)).await
        }

        /// Opens a new session in the same group, for the exclusive use of the caller. Unlike the shared session, it is
        /// never reopened after it has ended. Use it for anything that a state machine ties to a session, such as
        /// locks, watches and leases.
        ///
        /// On Tokio, dropping this future closes the new session.
        ///
        /// # Errors
        /// Returns `Refused` or `TimedOut` if the session cannot be opened. Returns `NotReached` if `Client::read_at`
        /// has selected a node that has no replica of the group.
        pub async fn open(&self) -> Result<OwnSession<M>, ClientError> {
            let own = awaitable(OwnSessionGuard::open(self.client.driver(), self.group)).await?;
            Ok(OwnSession::new(self, own))
        }
    }
);

public_calls!(
    impl Session<AnyMachine> {
        /// Runs a command that is already encoded, and returns its outcome like [`Self::fate`]. `until` selects whether
        /// the call also waits until the command's events are received.
        pub async fn call_encoded(
            &self,
            operation: OperationId,
            bytes: &[u8],
            until: Until,
        ) -> Fate<Delivered<Reply>> {
            let mut receipt = None;
            let extra_answer = || until.extra_answer(&mut receipt);
            let fate = self.run_encoded(operation, || Ok(bytes.to_vec()), extra_answer);
            let fate = fate.await;
            with_delivery_status(fate, receipt)
        }
    }
);

impl<M: Machine> Session<M> {
    /// Runs a typed command, and decodes its output. `extra` selects what the driver reports besides the output.
    async fn run_typed<C: Command<M>>(
        &self,
        command: &C,
        extra: impl FnMut() -> ExtraAnswer,
    ) -> Fate<C::Output> {
        let fate = self.run_encoded(C::OPERATION, || encoded(command), extra);
        fate.await.decoded()
    }

    /// Sends a command and returns its outcome. If the shared session has ended before the command was sent, retries in
    /// a new session. Sending consumes the bytes, so `encode` is called for each attempt.
    async fn run_encoded(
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
            // Retry only if the session ended before the command was sent. Such a command was not applied, so it is
            // safe to send it in a new session.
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

    /// Sends a query in `session`, or without a session if that is `None`. Does not retry in a new session.
    pub(super) async fn query_once(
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
