//! The asynchronous calls with encoded operations: see [`crate::encoded`].

use super::own_session::OwnSession;
use super::session::Session;
use crate::calls::fate::{Delivered, Fate, Reply};
use crate::calls::request::ExtraAnswer;
use crate::calls::status::SessionState;
use crate::clock::left;
use crate::drivers::tokio::Call;
use crate::encoded::{AnyMachine, Until, delivered};
use crate::error::{ClientError, SubmitError};
use crate::strategy::IdempotencyKey;
use margay_types::OperationId;
use margay_wire::client::QueryLevel;

impl Session<AnyMachine> {
    /// Asks a query: like [`Self::ask`] in an [`OwnSession`], and otherwise like [`Self::read`].
    ///
    /// # Errors
    /// See those.
    pub async fn read_encoded(
        &self,
        operation: OperationId,
        bytes: Vec<u8>,
        level: QueryLevel,
    ) -> Result<Reply, ClientError> {
        let own = self.own.as_ref().map(|it| it.session.key());
        self.reply_in(own, operation, level, bytes).await
    }

    /// Runs a command in the session of its key, or gets the output that the group has for that key. It has no order
    /// with other commands. The future may be dropped: the command is then not sent again.
    ///
    /// The fate speaks only of this call, not of earlier ones with the key. Some refusals have a meaning of their own:
    ///
    /// | refusal | meaning |
    /// | --- | --- |
    /// | `AttemptTooLow` | the key is in use with another fingerprint |
    /// | `TooManySessions` | the group has no room for another key |
    /// | `BadRequest` | the cluster is of an older version, or its upgrade is not finalized |
    /// | `DENIED` | the role is lacking, or another principal uses the key |
    pub async fn call_encoded_once(
        &self,
        key: IdempotencyKey,
        operation: OperationId,
        bytes: Vec<u8>,
    ) -> Fate<Delivered<Reply>> {
        let driver = self.client.driver().with(|it| it.key = Some(key));
        // Before the opening, which ties the key to this command.
        let bytes_max = driver.command_bytes_max();
        if bytes.len() > bytes_max {
            return Fate::NotSent(
                SubmitError::TooLarge {
                    bytes: bytes.len(),
                    bytes_max,
                }
                .into(),
            );
        }
        let until_ns = driver.deadline_ns();
        let session = match driver.open_in_turn(self.group).await {
            Ok(session) => session.within(left(until_ns)),
            Err(error) => return Fate::NotSent(error),
        };
        let fate = session.fate_in_turn(operation, bytes, ExtraAnswer::Nothing);
        let mut fate = delivered(fate.await, None);
        if let Fate::Done(done) = &mut fate {
            done.is_repeated = session.was_used();
        }
        fate
    }
}

impl OwnSession<AnyMachine> {
    /// Gives a command its place in the order, like [`Self::submit`], but waits for room in the client's queue. The
    /// future that it returns has the last word on the command, which is never `UnderWay`.
    pub async fn submit_encoded(
        &self,
        operation: OperationId,
        bytes: Vec<u8>,
        until: Until,
    ) -> impl Future<Output = Fate<Delivered<Reply>>> + Send + use<> {
        let (mut receipt, deadline_ns) = (None, self.client.driver().deadline_ns());
        let mut call = match self.state() {
            SessionState::Ended(why) => Call::refused(ClientError::Refused(why)),
            SessionState::Open | SessionState::Suspended => {
                let (session, extra) = (&self.own.session, until.extra_answer(&mut receipt));
                let posted = session.post_in_turn(deadline_ns, operation, bytes, extra, None);
                posted.await.unwrap_or_else(Call::refused)
            }
        };
        async move {
            loop {
                let fate = call.next_fate().await;
                if !matches!(fate, Fate::UnderWay(_)) {
                    return delivered(fate, receipt);
                }
            }
        }
    }
}
