//! The asynchronous calls of a session of the program's own.

use super::own_session::OwnSession;
use super::session::Session;
use super::sessions::Own;
use crate::calls::standing::SessionState;
use crate::drivers::tokio::typed::{self, Call};
use crate::error::ClientError;
use margay_machine::{Command, Machine};
use margay_wire::Refusal;

impl<M: Machine> Session<M> {
    /// Opens another session in the same group, which belongs to the caller alone and never opens again. Use it for
    /// whatever a machine keeps for a session: locks, watches, leases.
    /// If this future is dropped, the session is closed.
    ///
    /// # Errors
    /// `Refused`, or `TimedOut`. `NotReached` if it is to read at a node that has no replica of the group.
    pub async fn open(&self) -> Result<OwnSession<M>, ClientError> {
        let own = Own::open(self.client.driver(), self.group).await?;
        Ok(OwnSession::new(self, own))
    }
}

impl<M: Machine> OwnSession<M> {
    /// Waits until the state is another than `from`, and returns it.
    pub async fn changed(&self, from: SessionState) -> SessionState {
        self.own.standing.changed(from).await
    }

    /// Waits for the end of the session, and returns its reason.
    pub async fn ended(&self) -> Refusal {
        self.own.standing.ended().await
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
