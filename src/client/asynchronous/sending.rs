//! Passes the calls of a `Session` to the Tokio driver, the task that owns the client's connections.
//!
//! `handles/calls.rs` is compiled into both the Tokio client and the blocking client. It sends through the private
//! methods of this file, or through the methods with the same names in `sync/sending.rs`.
//!
//! A `Session` handle refers either to an `OwnSession`, which the program has opened explicitly, or to the group's
//! *shared session*, which the client opens on demand.

use super::session::Session;
use crate::calls::fate::Fate;
use crate::calls::request::ExtraAnswer;
use crate::clock::time_left;
use crate::drivers::tokio::{self as driver, typed};
use crate::error::ClientError;
use crate::protocol::SessionKey;
use margay_machine::Machine;
use margay_types::OperationId;
use margay_wire::client::QueryLevel;

pub(super) use crate::drivers::tokio::{Client as DriverClient, Events};

/// An empty stand-in for the permit with which the blocking client limits concurrent calls. On Tokio, the driver
/// applies backpressure when a call is sent, so the caller needs no permit beforehand.
pub(super) struct CallPermit;

impl<M: Machine> Session<M> {
    /// Opens the session if necessary, and returns the driver's low-level handle to it. Most programs should use
    /// [`Self::open`] instead.
    ///
    /// With the low-level handle, a command's position in the session's order is fixed as soon as it is submitted, and
    /// the command can be cancelled. When the session ends, that handle does not open a new one.
    ///
    /// # Errors
    /// Returns `Refused` or `TimedOut` if the session cannot be opened.
    pub async fn opened(&self) -> Result<typed::Session<M>, ClientError> {
        let until_ns = self.client.driver().deadline_ns();
        let timeout = self.client.driver().timeout();
        let session = self.open_until(until_ns).await?;
        Ok(typed::Session::of(session.within(timeout)))
    }

    /// Returns a handle to the same session that cancels a command when its call times out or is dropped. The command
    /// is then not sent again, so it cannot take effect long after its caller saw a failure. A copy that has already
    /// reached a node may still be applied.
    #[must_use]
    pub fn giving_up(&self) -> Self {
        let mut session = self.clone();
        session.gives_up = true;
        session
    }

    /// Always succeeds at once: see `CallPermit`.
    pub(super) const fn acquire_permit(
        &self,
        _bytes: usize,
        _until_ns: u64,
    ) -> Result<CallPermit, ClientError> {
        Ok(CallPermit)
    }

    /// Returns the driver's handle to the session, and opens the shared session if necessary. Calls through that handle
    /// time out at `until_ns`.
    pub(super) async fn open_until(&self, until_ns: u64) -> Result<driver::Session, ClientError> {
        let (sessions, driver) = (self.client.sessions(), self.client.driver());
        match &self.own {
            Some(own) => Ok(own.session.within(time_left(until_ns))),
            None => sessions.open(driver, self.group, until_ns).await,
        }
    }

    /// Forgets the shared session `ended`, so that the next call opens a new one. Fails if this handle belongs to an
    /// `OwnSession`, which is never reopened.
    pub(super) async fn forget_ended(&self, ended: SessionKey) -> Result<(), ClientError> {
        self.own_session_error().map_or(Ok(()), Err)?;
        let (sessions, timeout) = (self.client.sessions(), self.client.driver().timeout());
        Box::pin(sessions.forget_ended(self.group, ended, timeout)).await;
        Ok(())
    }

    /// Sends a command in `session`, and waits for its outcome. `extra` says what the driver should report besides the
    /// output. The deadline comes from `session`.
    pub(super) async fn send_command(
        &self,
        session: &driver::Session,
        operation: OperationId,
        bytes: Vec<u8>,
        extra: ExtraAnswer,
        _until_ns: u64,
    ) -> Fate {
        match self.gives_up {
            true => session.run_or_cancel(operation, bytes, extra).await,
            false => session.run_in_turn(operation, bytes, extra).await,
        }
    }

    /// Submits a command without a session. Such a command may be applied more than once.
    pub(super) async fn send_loose(
        &self,
        operation: OperationId,
        bytes: Vec<u8>,
    ) -> Result<Fate, ClientError> {
        self.client
            .driver()
            .call_sessionless(self.group, operation, bytes)
            .await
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
        let fate = driver.query_in_turn(self.group, session, operation, level, bytes, until_ns);
        fate.await
    }

    /// Subscribes to the session's events.
    pub(super) async fn listen(
        &self,
        session: &driver::Session,
    ) -> Result<Events<M::Event>, ClientError> {
        session.events().await
    }
}
