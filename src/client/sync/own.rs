//! The methods of `OwnSession` that are specific to the blocking client.

use super::own_session::OwnSession;
use crate::calls::answer::wait_within;
use crate::calls::status::SessionState;
use crate::drivers::blocking::typed::{self, Call};
use crate::error::ClientError;
use margay_machine::{Command, Machine};
use margay_wire::Refusal;
use std::time::Duration;

impl<M: Machine> OwnSession<M> {
    /// Waits for at most `timeout` until the state of the session differs from `from`. Returns the state at the end of
    /// the wait.
    #[must_use]
    pub fn changed(&self, from: SessionState, timeout: Duration) -> SessionState {
        wait_within(timeout, self.own.status.changed(from)).unwrap_or_else(|| self.state())
    }

    /// Waits for at most `timeout` until the session has ended. Returns the reason, or `None` if the session has not
    /// ended in that time.
    #[must_use]
    pub fn ended(&self, timeout: Duration) -> Option<Refusal> {
        wait_within(timeout, self.own.status.ended())
    }

    /// Submits a command, and returns a handle to its outcome without waiting. Commands are applied in the order of
    /// their submission, but a command that fails does not stop the later ones. If too many of the session's commands
    /// are waiting to be sent, `submit` succeeds and the returned call fails with `QueueFull`.
    ///
    /// If waiting for the returned call gives `Fate::UnderWay`, the outcome is not known yet. You can then wait again,
    /// for as long as the session is open.
    ///
    /// # Errors
    /// Fails if the session or the client has ended, if the command cannot be encoded, or if the client's request queue
    /// is full. The command was then not accepted.
    pub fn submit<C: Command<M>>(&self, command: &C) -> Result<Call<C::Output>, ClientError> {
        if let SessionState::Ended(why) = self.state() {
            return Err(ClientError::Refused(why));
        }
        self.typed()
            .submit(&mut self.client.driver().clone(), command)
    }

    /// Cancels a submitted command. The call then fails with `Refused(Skipped)`, or returns the command's output if the
    /// cancellation came too late. Wait for the call to learn the outcome. If that gives `Fate::UnderWay`, wait again.
    ///
    /// # Errors
    /// Returns `NotReached` if the client has ended, and `QueueFull` if the client's request queue is full.
    pub fn give_up<O>(&self, call: &Call<O>) -> Result<(), ClientError> {
        self.typed()
            .give_up(&mut self.client.driver().clone(), call)
    }

    /// Closes the session for all its handles, and waits until the group has confirmed that. Commands that were
    /// submitted earlier are processed first.
    ///
    /// # Errors
    /// Returns `TimedOut` if the group did not confirm the close in time. The session then expires after its timeout.
    pub fn close(self) -> Result<(), ClientError> {
        self.typed().close(&mut self.client.driver().clone())
    }

    fn typed(&self) -> typed::Session<M> {
        typed::Session::of(self.group, self.own.key)
    }
}
