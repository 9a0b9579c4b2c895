//! Lets the blocking client send a query as an operation id and encoded bytes, instead of as a Rust type. See
//! [`crate::encoded`].

use super::session::Session;
use crate::calls::answer::wait;
use crate::calls::fate::Reply;
use crate::encoded::AnyMachine;
use crate::error::ClientError;
use margay_types::OperationId;
use margay_wire::client::QueryLevel;

impl Session<AnyMachine> {
    /// Sends an encoded query and returns the encoded answer.
    ///
    /// On an [`OwnSession`](super::OwnSession), this works like [`Self::ask`], and sends the query in that session. On
    /// any other handle, it works like [`Self::read`], and needs no session.
    ///
    /// # Errors
    /// Fails in the same cases as `ask` or `read`.
    pub fn read_encoded(
        &self,
        operation: OperationId,
        bytes: &[u8],
        level: QueryLevel,
    ) -> Result<Reply, ClientError> {
        let own_session = self.own.as_ref().map(|it| it.key);
        wait(self.query_once(own_session, operation, level, bytes.to_vec()))
    }
}
