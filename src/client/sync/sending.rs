//! How the calls of a session reach the driver's thread. These block, so their futures are ready at once.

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

/// A session that was open a moment ago.
pub(super) struct OpenSession(SessionKey);

impl OpenSession {
    pub(super) const fn key(&self) -> SessionKey {
        self.0
    }
}

impl<M: Machine> Session<M> {
    /// Waits until there is room for a call of this size.
    pub(super) fn acquire_permit(
        &self,
        bytes: usize,
        until_ns: u64,
    ) -> Result<CallPermit<'_>, ClientError> {
        let permit = self.client.sessions().permits.acquire(bytes, until_ns);
        permit.ok_or(ClientError::TimedOut)
    }

    pub(super) async fn open_until(&self, until_ns: u64) -> Result<OpenSession, ClientError> {
        let (sessions, driver) = (self.client.sessions(), self.client.driver());
        match &self.own {
            Some(own) => Ok(OpenSession(own.key)),
            None => sessions.open(driver, self.group, until_ns).map(OpenSession),
        }
    }

    /// The session has ended. Fails unless another one may take its place.
    pub(super) async fn forget_ended(&self, ended: SessionKey) -> Result<(), ClientError> {
        self.client.sessions().forget_ended(self.group, ended);
        self.own_session_error().map_or(Ok(()), Err)
    }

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

    pub(super) async fn send_loose(
        &self,
        operation: OperationId,
        bytes: Vec<u8>,
    ) -> Result<Fate, ClientError> {
        let (driver, group) = (self.client.driver(), self.group);
        let request = |command| Request::Loose { group, command };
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

    pub(super) async fn listen(
        &self,
        session: &OpenSession,
    ) -> Result<Events<M::Event>, ClientError> {
        self.client.driver().events(session.key())
    }
}
