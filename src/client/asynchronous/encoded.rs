//! The calls of the Tokio client that take an operation as an id and encoded bytes, instead of as a Rust type. See
//! [`crate::encoded`].

use super::own_session::OwnSession;
use super::session::Session;
use crate::calls::fate::{Delivered, Fate, Reply};
use crate::calls::request::ExtraAnswer;
use crate::calls::status::SessionState;
use crate::clock::time_left;
use crate::drivers::tokio::Call;
use crate::encoded::{AnyMachine, Until, with_delivery_status};
use crate::error::{ClientError, SubmitError};
use crate::strategy::IdempotencyKey;
use margay_types::OperationId;
use margay_wire::client::QueryLevel;

impl Session<AnyMachine> {
    /// Sends an encoded query and returns the encoded answer. If this handle belongs to an [`OwnSession`], the query
    /// runs in that session, as with [`Self::ask`]. Otherwise it runs without a session, as with [`Self::read`].
    ///
    /// # Errors
    /// Fails in the same cases as `ask` or `read`.
    pub async fn read_encoded(
        &self,
        operation: OperationId,
        bytes: Vec<u8>,
        level: QueryLevel,
    ) -> Result<Reply, ClientError> {
        let own = self.own.as_ref().map(|it| it.session.key());
        self.query_once(own, operation, level, bytes).await
    }

    /// Runs an encoded command under an idempotency key. If the group still remembers an output for `key`, returns that
    /// output instead of running the command again. The command runs in a separate session that belongs to the key, so
    /// it is not ordered with other commands. If the future is dropped, the client stops retrying the command.
    ///
    /// The returned `Fate` (outcome) describes only this call, not earlier calls with the same key. Some refusals have
    /// a special meaning here:
    ///
    /// | refusal | meaning |
    /// | --- | --- |
    /// | `AttemptTooLow` | the key is in use for another command, as the command hash in `key` shows |
    /// | `TooManySessions` | the group has no capacity for another key |
    /// | `DENIED` | the caller lacks the required role, or another principal (client identity) uses the key |
    pub async fn call_encoded_once(
        &self,
        key: IdempotencyKey,
        operation: OperationId,
        bytes: Vec<u8>,
    ) -> Fate<Delivered<Reply>> {
        let driver = self.client.driver().with_strategy(|it| it.key = Some(key));
        // Check the size first. Opening the session reserves the key for this command, even if the command is never
        // sent.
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
            Ok(session) => session.within(time_left(until_ns)),
            Err(error) => return Fate::NotSent(error),
        };
        let fate = session.run_in_turn(operation, bytes, ExtraAnswer::Nothing);
        let mut fate = with_delivery_status(fate.await, None);
        if let Fate::Done(done) = &mut fate {
            done.is_repeated = session.was_already_applied();
        }
        fate
    }
}

impl OwnSession<AnyMachine> {
    /// Submits an encoded command, and returns a future of its final outcome, which is never `Fate::UnderWay`. `until`
    /// selects whether that future also waits for the command's events to reach their receivers. Once this function has
    /// returned, the command's position in the session's order is fixed.
    ///
    /// Unlike [`Self::submit`], this waits if the request queue of the whole client is full. The session has a separate
    /// limit on its unsent commands. If that limit is reached, the command fails with `QueueFull`.
    pub async fn submit_encoded(
        &self,
        operation: OperationId,
        bytes: Vec<u8>,
        until: Until,
    ) -> impl Future<Output = Fate<Delivered<Reply>>> + Send + use<> {
        let (mut receipt, deadline_ns) = (None, self.client.driver().deadline_ns());
        let mut call = match self.state() {
            SessionState::Ended(why) => Call::failed(ClientError::Refused(why)),
            SessionState::Open | SessionState::Suspended => {
                let (session, extra) = (&self.own.session, until.extra_answer(&mut receipt));
                let posted = session.post_in_turn(deadline_ns, operation, bytes, extra, None);
                posted.await.unwrap_or_else(Call::failed)
            }
        };
        async move {
            loop {
                let fate = call.next_fate().await;
                if !matches!(fate, Fate::UnderWay(_)) {
                    return with_delivery_status(fate, receipt);
                }
            }
        }
    }
}
