//! The blocking calls of a session of the program's own.

use super::own_session::OwnSession;
use crate::calls::answer::wait_within;
use crate::calls::status::SessionState;
use crate::drivers::blocking::typed::{self, Call};
use crate::error::ClientError;
use margay_machine::{Command, Machine};
use margay_wire::Refusal;
use std::time::Duration;

impl<M: Machine> OwnSession<M> {
    /// Waits until the state is another than `from`, for at most `timeout`. Returns the state then.
    #[must_use]
    pub fn changed(&self, from: SessionState, timeout: Duration) -> SessionState {
        wait_within(timeout, self.own.status.changed(from)).unwrap_or_else(|| self.state())
    }

    /// Waits for the end of the session, for at most `timeout`. Returns its reason.
    #[must_use]
    pub fn ended(&self, timeout: Duration) -> Option<Refusal> {
        wait_within(timeout, self.own.status.ended())
    }

    /// Submits a command without waiting. Commands are applied in the order of their submission, but one that fails
    /// does not stop the later ones. It fails with `QueueFull` if too many wait to be sent.
    ///
    /// After `Fate::UnderWay` the call can be waited for again, for as long as the session lives.
    ///
    /// # Errors
    /// When the session or the client has ended, or the queue is full. The command was not accepted.
    pub fn submit<C: Command<M>>(&self, command: &C) -> Result<Call<C::Output>, ClientError> {
        if let SessionState::Ended(why) = self.state() {
            return Err(ClientError::Refused(why));
        }
        self.typed()
            .submit(&mut self.client.driver().clone(), command)
    }

    /// Cancels a command. Its call then ends with `Refused` and `Skipped`, or with its output if it was too late.
    /// It may say `UnderWay` once more before that.
    ///
    /// # Errors
    /// `NotReached` when the client has ended. `QueueFull` when its queue is full.
    pub fn give_up<O>(&self, call: &Call<O>) -> Result<(), ClientError> {
        self.typed()
            .give_up(&mut self.client.driver().clone(), call)
    }

    /// Closes the session for all its handles, after the commands that were submitted before, and waits for that.
    ///
    /// # Errors
    /// `TimedOut` when the end was not confirmed. The session then ends by its timeout.
    pub fn close(self) -> Result<(), ClientError> {
        self.typed().close(&mut self.client.driver().clone())
    }

    fn typed(&self) -> typed::Session<M> {
        typed::Session::of(self.group, self.own.key)
    }
}
