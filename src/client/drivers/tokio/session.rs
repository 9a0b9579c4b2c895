//! Defines the session handle of the low-level Tokio driver. The commands of a session are applied at most once each,
//! in the order in which they are submitted.
//!
//! Handles send requests to the client's background task through a bounded queue. Functions whose names end in
//! `_in_turn` wait for free capacity instead of failing with `QueueFull`. The outcome of a call is a `Fate`, which
//! holds the output or says whether the command may have been applied.

use super::call::Call;
use super::call_semaphore::CallSemaphore;
use super::client::Client;
use super::events::Events;
use crate::calls::answer::{Permit, answer_channel};
use crate::calls::fate::{Fate, Reply};
use crate::calls::request::ExtraAnswer;
use crate::calls::request::{Command, Request, SessionGuard};
use crate::calls::status::SessionStatus;
use crate::error::{ClientError, SubmitError};
use crate::protocol::Question;
use crate::protocol::SessionKey;
use margay_machine::DecodeOwned;
use margay_types::{GroupId, OperationId};
use margay_wire::Refusal;
use margay_wire::client::QueryLevel;
use std::sync::Arc;
use std::time::Duration;

/// A handle to a session of the low-level Tokio driver. Most programs should use the sessions of [`crate::Client`]
/// instead.
///
/// Clones are handles to the same session. When the last handle is dropped, the session is closed after its last
/// command.
#[derive(Clone, Debug)]
pub struct Session {
    client: Client,
    group: GroupId,
    guard: Arc<SessionGuard>,
    permits: CallSemaphore,
}

impl Session {
    pub(super) fn new(client: Client, group: GroupId, guard: SessionGuard) -> Self {
        Self {
            client,
            group,
            guard: Arc::new(guard),
            permits: CallSemaphore::new(),
        }
    }

    /// Returns whether the command with this session's idempotency key had already been applied when the session was
    /// opened. This is meaningful only for a session that was opened to run a single command with such a key.
    pub(crate) fn was_already_applied(&self) -> bool {
        self.guard.was_key_applied
    }

    /// Returns a handle to the same session whose calls wait for at most `timeout`.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Self {
            client: self.client.within(timeout),
            group: self.group,
            guard: Arc::clone(&self.guard),
            permits: self.permits.clone(),
        }
    }

    /// Returns the group in which this session was opened.
    #[must_use]
    pub const fn group(&self) -> GroupId {
        self.group
    }

    /// Returns the key that identifies this session within its client.
    #[must_use]
    pub fn key(&self) -> SessionKey {
        self.guard.key
    }

    /// Submits a command. When this returns, the command's position in the order of the session's commands is fixed.
    /// The command is carried out whether or not the call is awaited.
    ///
    /// The call resolves to the output, or to an error:
    ///
    /// * `Submit`: the command was not accepted.
    /// * `TimedOut`: the command was not sent in time, and never will be.
    /// * `OutcomeUnknown`: the command was sent, but was not answered in time, or its session was lost.
    /// * Other errors say why the command was refused or not sent, or why its output is not available.
    ///
    /// [`Call::fate`] returns these cases as an enum.
    pub fn submit(&self, operation: OperationId, bytes: impl Into<Vec<u8>>) -> Call {
        let submitted = self.build_command(
            self.client.deadline_ns(),
            operation,
            bytes.into(),
            ExtraAnswer::Nothing,
            None,
        );
        let submitted = submitted.and_then(|(request, call)| {
            self.client.post(request)?;
            Ok(call)
        });
        submitted.unwrap_or_else(Call::failed)
    }

    /// Runs a command and returns its output. If the session has too many concurrent calls, this waits for free
    /// capacity, whereas [`Self::submit`] would fail. The command gets its position in the session's order only after
    /// that wait.
    ///
    /// # Errors
    /// Fails like a call from [`Self::submit`]. Also returns `TimedOut` if no capacity became free in time.
    pub async fn call_in_turn(
        &self,
        operation: OperationId,
        bytes: impl Into<Vec<u8>>,
    ) -> Result<Reply, ClientError> {
        let fate = self
            .run_in_turn(operation, bytes.into(), ExtraAnswer::Nothing)
            .await;
        fate.into_result()
    }

    /// Waits for free capacity, and then runs a command and returns its outcome. `extra` says what the client's task
    /// should report besides the command's output.
    pub(crate) async fn run_in_turn(
        &self,
        operation: OperationId,
        bytes: Vec<u8>,
        extra: ExtraAnswer,
    ) -> Fate {
        let deadline_ns = self.client.deadline_ns();
        let Some(permit) = self.permits.acquire(bytes.len(), deadline_ns).await else {
            return Fate::NotSent(ClientError::TimedOut);
        };
        match self
            .post_in_turn(deadline_ns, operation, bytes, extra, permit)
            .await
        {
            Ok(call) => call.fate().await,
            Err(error) => Fate::NotSent(error),
        }
    }

    /// Runs a command like `run_in_turn`, but cancels it if its deadline passes or this future is dropped.
    pub(crate) async fn run_or_cancel(
        &self,
        operation: OperationId,
        bytes: Vec<u8>,
        extra: ExtraAnswer,
    ) -> Fate {
        let deadline_ns = self.client.deadline_ns();
        let Some(permit) = self.permits.acquire(bytes.len(), deadline_ns).await else {
            return Fate::NotSent(ClientError::TimedOut);
        };
        let mut cancel_guard = match self
            .post_in_turn(deadline_ns, operation, bytes, extra, permit)
            .await
        {
            Ok(call) => CancelOnDrop {
                session: self,
                call,
                is_armed: true,
            },
            Err(error) => return Fate::NotSent(error),
        };
        let fate = cancel_guard.call.next_fate().await;
        if matches!(fate, Fate::UnderWay(_)) {
            let (session, call) = (self.guard.key, cancel_guard.call.ticket());
            let _ = self
                .client
                .post_in_turn(Request::Cancel { session, call })
                .await;
        }
        cancel_guard.is_armed = false;
        fate
    }

    /// Submits a command without waiting for its outcome. Waits only if the client's request queue is full. `permit` is
    /// the capacity that the caller has already acquired for the command, if any.
    pub(crate) async fn post_in_turn(
        &self,
        deadline_ns: u64,
        operation: OperationId,
        bytes: Vec<u8>,
        extra: ExtraAnswer,
        permit: Permit,
    ) -> Result<Call, ClientError> {
        let (request, call) = self.build_command(deadline_ns, operation, bytes, extra, permit)?;
        self.client.post_in_turn(request).await?;
        Ok(call)
    }

    /// Returns the status through which the program can observe the session's state. Only a session that was opened
    /// with `Client::open_with_status` has one.
    pub(crate) fn status(&self) -> Option<&SessionStatus> {
        self.guard.status.as_ref()
    }

    /// Builds the parameters of a query in this session. They do not include the query's payload.
    fn build_question(&self, operation: OperationId, level: QueryLevel) -> Question {
        Question {
            session: Some(self.guard.key),
            group: self.group,
            operation,
            level,
            deadline_ns: self.client.deadline_ns(),
        }
    }

    /// Builds the request for a command, and the call that will receive its outcome. Fails if the command is too large.
    fn build_command(
        &self,
        deadline_ns: u64,
        operation: OperationId,
        bytes: Vec<u8>,
        extra: ExtraAnswer,
        permit: Permit,
    ) -> Result<(Request, Call), ClientError> {
        let bytes_max = self.client.command_bytes_max();
        if bytes.len() > bytes_max {
            let bytes = bytes.len();
            return Err(SubmitError::TooLarge { bytes, bytes_max }.into());
        }
        let (answer, call) = self.client.new_call();
        let session = self.guard.key;
        let command = Command {
            operation,
            bytes,
            deadline_ns,
            answer: answer.with_permit(permit),
            extra,
        };
        Ok((Request::Submit { session, command }, call))
    }

    /// Cancels a command of this session. Await the call again to learn the outcome. The error `Refused` with `Skipped`
    /// means that the command was not applied and never will be. An output means that it was too late to cancel.
    ///
    /// # Errors
    /// Returns `NotReached` if the client has ended, and `QueueFull` if its request queue is full.
    pub fn give_up(&self, call: &Call) -> Result<(), ClientError> {
        let session = self.guard.key;
        let call = call.ticket();
        self.client.post(Request::Cancel { session, call })
    }

    /// Submits a query, which is queued by the time this returns. The result is at least as fresh as everything that
    /// this session has seen. The returned call fails with `TimedOut` if the query is not answered in time, and with
    /// `Refused` if the cluster refuses it.
    pub fn query(
        &self,
        operation: OperationId,
        level: QueryLevel,
        bytes: impl Into<Vec<u8>>,
    ) -> Call {
        let question = self.build_question(operation, level);
        self.client.post_query(question, bytes.into())
    }

    /// Returns a stream of the events that this session receives from now on. The first stream of a session also has
    /// the events since the session opened, unless the session has already sent a command or a query. Each stream gets
    /// its own copy of every event.
    ///
    /// # Errors
    /// Returns `Submit` with `NotOpen` if the session has ended.
    pub async fn events<E: DecodeOwned>(&self) -> Result<Events<E>, ClientError> {
        let (session, (answer, receiver)) = (self.guard.key, answer_channel());
        self.client
            .post_in_turn(Request::Events { session, answer })
            .await?;
        receiver
            .await
            .ok_or_else(|| self.client.ended_error())?
            .map(Events::new)
    }

    /// Returns why the session was lost, or `None` if it is still open or was closed on request. The client remembers
    /// only the last `limits::ENDED_SESSIONS_MAX` losses, and returns `None` for older ones too.
    ///
    /// # Errors
    /// Returns `NotReached` if the client has ended, and `QueueFull` if its request queue is full.
    pub async fn ended(&self) -> Result<Option<Refusal>, ClientError> {
        let (answer, receiver) = answer_channel();
        let session = self.guard.key;
        self.client.post(Request::WhyLost { session, answer })?;
        receiver.await.ok_or_else(|| self.client.ended_error())
    }

    /// Closes the session for all its handles, after the commands that were already submitted.
    ///
    /// # Errors
    /// Returns `TimedOut` if the group did not confirm the close in time. The client then keeps trying to close the
    /// session. Returns `NotReached` if the client has ended, and `QueueFull` if its request queue is full.
    pub async fn close(self) -> Result<(), ClientError> {
        let (session, deadline_ns) = (self.guard.key, self.client.deadline_ns());
        self.client
            .request(|answer| Request::Close {
                session,
                deadline_ns,
                answer,
            })
            .await
    }
}

/// A guard that cancels a command if the future that waits for it is dropped.
struct CancelOnDrop<'a> {
    session: &'a Session,
    call: Call,
    /// Whether dropping this guard cancels the command.
    is_armed: bool,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if self.is_armed
            && self.session.give_up(&self.call).is_err()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            // The request queue may be full. The command must still be cancelled, so let a new task wait for a free
            // slot.
            let (client, session, call) = (
                self.session.client.clone(),
                self.session.guard.key,
                self.call.ticket(),
            );
            runtime
                .spawn(async move { client.post_in_turn(Request::Cancel { session, call }).await });
        }
    }
}
