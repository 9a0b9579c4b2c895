//! Passes the calls of a `Session` to the blocking driver, the thread that owns the client's connections.
//!
//! A `Session` handle uses either the *shared* session of its group, or the exclusive session of an `OwnSession`. A
//! parameter `until_ns` is a deadline, and a `Fate` is the outcome of a call.
//!
//! Most methods are `async`, but only because their callers in `handles` are also compiled for the Tokio client. They
//! block the calling thread, so their futures complete on the first poll.

use super::call_semaphore::CallPermit;
use super::session::Session;
use crate::calls::fate::Fate;
use crate::calls::request::{ExtraAnswer, Request};
use crate::error::ClientError;
use crate::protocol::SessionKey;
use core::time::Duration;
use margay_machine::Machine;
use margay_types::OperationId;
use margay_wire::client::QueryLevel;

pub(super) use crate::drivers::blocking::{Client as DriverClient, Events};

/// The key of a session that has been opened. The session may have ended since.
pub(super) struct OpenSession(SessionKey);

impl OpenSession {
    pub(super) const fn key(&self) -> SessionKey {
        self.0
    }
}

impl<M: Machine> Session<M> {
    /// Blocks until the client has capacity for a call of this size. Returns `TimedOut` if that takes too long.
    pub(super) fn acquire_permit(
        &self,
        bytes: usize,
        until_ns: u64,
    ) -> Result<CallPermit<'_>, ClientError> {
        let permit = self.client.sessions().permits.acquire(bytes, until_ns);
        permit.ok_or(ClientError::TimedOut)
    }

    /// Returns the session of this handle. Opens the shared session if necessary.
    pub(super) async fn open_until(&self, until_ns: u64) -> Result<OpenSession, ClientError> {
        let (sessions, driver) = (self.client.sessions(), self.client.driver());
        match &self.own {
            Some(own) => Ok(OpenSession(own.key)),
            None => sessions.open(driver, self.group, until_ns).map(OpenSession),
        }
    }

    /// Forgets the shared session `ended`, so that the next call opens a new one. Fails for an `OwnSession`, which is
    /// never reopened.
    pub(super) async fn forget_ended(&self, ended: SessionKey) -> Result<(), ClientError> {
        self.client.sessions().forget_ended(self.group, ended);
        self.own_session_error().map_or(Ok(()), Err)
    }

    /// Sends a command in `session`, and waits for its outcome. `extra` can request a second result: whether all
    /// recipients have received the command's events, or a reader of the events that follow the command.
    pub(super) async fn send_command(
        &self,
        session: &OpenSession,
        operation: OperationId,
        bytes: Vec<u8>,
        extra: ExtraAnswer,
        until_ns: u64,
    ) -> Fate {
        let (driver, session) = (self.client.driver().until(until_ns), session.key());
        let request = |command| Request::Submit { session, command };
        let call = driver.post_command(operation, bytes, extra, request);
        call.map_or_else(Fate::NotSent, |mut call| call.wait(Duration::MAX))
    }

    /// Sends a *loose* command, which has no session, and waits for its outcome.
    pub(super) async fn send_loose(
        &self,
        operation: OperationId,
        bytes: Vec<u8>,
    ) -> Result<Fate, ClientError> {
        let (driver, group) = (self.client.driver(), self.group);
        let request = |command| Request::SubmitSessionless { group, command };
        let mut call = driver.post_command(operation, bytes, ExtraAnswer::Nothing, request)?;
        Ok(call.wait(Duration::MAX))
    }

    pub(super) async fn send_query(
        &self,
        session: Option<SessionKey>,
        operation: OperationId,
        level: QueryLevel,
        bytes: Vec<u8>,
        until_ns: u64,
    ) -> Fate {
        let driver = self.client.driver();
        driver.query_fate(self.group, session, operation, level, bytes, until_ns)
    }

    /// Returns a reader for the events that the state machine sends to `session`.
    pub(super) async fn listen(
        &self,
        session: &OpenSession,
    ) -> Result<Events<M::Event>, ClientError> {
        self.client.driver().events(session.key())
    }
}
