//! The methods of `OwnSession` that are specific to the blocking client. An `OwnSession` is a session that a program
//! opens for its exclusive use.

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

    /// Submits a command without waiting, and returns a `Call` on which to wait for the outcome. Commands are applied
    /// in the order of their submission. A command that fails does not stop the later ones.
    ///
    /// * If too many of the session's commands are waiting to be sent, the `Call` fails with `QueueFull`.
    /// * If waiting on the `Call` gives `Fate::UnderWay`, the outcome is not known yet. You can wait again, for as long
    ///   as the session is open.
    ///
    /// # Errors
    /// Fails without submitting the command if the session or the client has ended, or if the command cannot be
    /// encoded. Also fails if the queue of requests to the client's background thread is full.
    pub fn submit<C: Command<M>>(&self, command: &C) -> Result<Call<C::Output>, ClientError> {
        if let SessionState::Ended(why) = self.state() {
            return Err(ClientError::Refused(why));
        }
        self.typed()
            .submit(&mut self.client.driver().clone(), command)
    }

    /// Tries to cancel a submitted command. Wait on `call` to learn the outcome:
    ///
    /// * `Refused(Skipped)` means that the command was cancelled.
    /// * The command's output means that the cancellation came too late.
    /// * `Fate::UnderWay` means that the outcome is not known yet, so wait again.
    ///
    /// # Errors
    /// Returns `NotReached` if the client has ended, and `QueueFull` if the queue of requests to the client's
    /// background thread is full.
    pub fn give_up<O>(&self, call: &Call<O>) -> Result<(), ClientError> {
        self.typed()
            .give_up(&mut self.client.driver().clone(), call)
    }

    /// Closes the session for all its handles, and waits until the group has confirmed that. Commands that were
    /// submitted earlier are processed first.
    ///
    /// # Errors
    /// Returns `TimedOut` if the group did not confirm the close in time. The client then keeps trying to close the
    /// session. Returns `NotReached` if the client has ended, and `QueueFull` if its request queue is full.
    pub fn close(self) -> Result<(), ClientError> {
        self.typed().close(&mut self.client.driver().clone())
    }

    /// Returns the lower-level handle to this session, which sends typed commands to the background thread.
    fn typed(&self) -> typed::Session<M> {
        typed::Session::from_key(self.group, self.own.key)
    }
}
