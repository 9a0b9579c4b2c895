//! The Tokio-specific methods of `OwnSession`, a session that the program opens and closes explicitly.

use super::own_session::OwnSession;
use crate::calls::status::SessionState;
use crate::drivers::tokio::typed::{self, Call};
use crate::error::ClientError;
use margay_machine::{Command, Machine};
use margay_wire::Refusal;

impl<M: Machine> OwnSession<M> {
    /// Waits until the state of the session differs from `from`, and returns the new state.
    pub async fn changed(&self, from: SessionState) -> SessionState {
        self.own.status.changed(from).await
    }

    /// Waits until the session has ended, and returns the reason.
    pub async fn ended(&self) -> Refusal {
        self.own.status.ended().await
    }

    /// Submits a command, and returns a handle to its outcome without waiting. Commands are applied in the order of
    /// their submission, but a command that fails does not stop the later ones. The returned call fails with
    /// `QueueFull` if too many commands are waiting to be sent.
    ///
    /// If [`Call::next_fate`] returns `Fate::UnderWay`, the outcome is not known yet. You can then call `next_fate`
    /// again, for as long as the session is open. Calling it again after any other result panics.
    pub fn submit<C: Command<M>>(&self, command: &C) -> Call<C::Output> {
        match self.state() {
            SessionState::Ended(why) => Call::failed(ClientError::Refused(why)),
            SessionState::Open | SessionState::Suspended => self.typed().call(command),
        }
    }

    /// Cancels a submitted command. Await `call` to learn the result: `Refused(Skipped)` if the command was cancelled,
    /// or its output if the cancellation came too late. The call may first report `Fate::UnderWay` once more.
    ///
    /// # Errors
    /// Returns `NotReached` if the client has ended, and `QueueFull` if the client's request queue is full.
    pub fn give_up<O>(&self, call: &Call<O>) -> Result<(), ClientError> {
        self.typed().give_up(call)
    }

    /// Closes the session for all its handles, and waits until the group has confirmed that. Commands that were
    /// submitted earlier are processed first.
    ///
    /// # Errors
    /// Returns `TimedOut` if the group did not confirm the close in time. The client then keeps trying to close the
    /// session. Returns `NotReached` if the client has ended, and `QueueFull` if its request queue is full.
    pub async fn close(self) -> Result<(), ClientError> {
        self.typed().close().await
    }

    /// Returns the driver's typed handle to this session, with the client's timeout.
    fn typed(&self) -> typed::Session<M> {
        typed::Session::of(self.own.session.within(self.client.driver().timeout()))
    }
}
