//! The blocking calls with encoded operations: see [`crate::encoded`].

use super::session::Session;
use crate::calls::answer::wait;
use crate::calls::fate::Reply;
use crate::encoded::AnyMachine;
use crate::error::ClientError;
use margay_types::OperationId;
use margay_wire::client::QueryLevel;

impl Session<AnyMachine> {
    /// Asks a query: like [`Self::ask`] in an [`OwnSession`](super::OwnSession), and otherwise like [`Self::read`].
    ///
    /// # Errors
    /// See those.
    pub fn read_encoded(
        &self,
        operation: OperationId,
        bytes: &[u8],
        level: QueryLevel,
    ) -> Result<Reply, ClientError> {
        let own = self.own.as_ref().map(|it| it.key);
        wait(self.reply_in(own, operation, level, bytes.to_vec()))
    }
}
