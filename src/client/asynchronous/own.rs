//! The asynchronous calls of a session of the program's own.

use super::own_session::OwnSession;
use crate::calls::status::SessionState;
use crate::drivers::tokio::typed::{self, Call};
use crate::error::ClientError;
use margay_machine::{Command, Machine};
use margay_wire::Refusal;

impl<M: Machine> OwnSession<M> {
    /// Waits until the state is another than `from`, and returns it.
    pub async fn changed(&self, from: SessionState) -> SessionState {
        self.own.status.changed(from).await
    }

    /// Waits for the end of the session, and returns its reason.
    pub async fn ended(&self) -> Refusal {
        self.own.status.ended().await
    }

    /// Submits a command without waiting. Commands are applied in the order of their submission, but one that fails
    /// does not stop the later ones. It fails with `QueueFull` if too many wait to be sent.
    ///
    /// While [`Call::next_fate`] returns `Fate::UnderWay`, it can be called again, for as long as the session lives.
    /// After any other result it panics.
    pub fn submit<C: Command<M>>(&self, command: &C) -> Call<C::Output> {
        match self.state() {
            SessionState::Ended(why) => Call::refused(ClientError::Refused(why)),
            SessionState::Open | SessionState::Suspended => self.typed().call(command),
        }
    }

    /// Cancels a command. Its call then ends with `Refused` and `Skipped`, or with its output if it was too late.
    /// It may say `UnderWay` once more before that.
    ///
    /// # Errors
    /// `NotReached` when the client has ended. `QueueFull` when its queue is full.
    pub fn give_up<O>(&self, call: &Call<O>) -> Result<(), ClientError> {
        self.typed().give_up(call)
    }

    /// Closes the session for all its handles, after the commands that were submitted before, and waits for that.
    ///
    /// # Errors
    /// `TimedOut` when the end was not confirmed. The session then ends by its timeout.
    pub async fn close(self) -> Result<(), ClientError> {
        self.typed().close().await
    }

    fn typed(&self) -> typed::Session<M> {
        typed::Session::of(self.own.session.within(self.client.driver().timeout()))
    }
}
