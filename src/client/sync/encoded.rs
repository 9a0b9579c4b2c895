//! The blocking calls with encoded operations: see [`crate::encoded`].

use super::client::Client;
use super::keyspace::Keyspace;
use super::session::Session;
use crate::calls::answer::wait;
use crate::calls::fate::{Delivered, Fate, Reply};
use crate::calls::inquiries::machine_of;
use crate::encoded::{AnyMachine, MachineNames, Until, delivered};
use crate::error::ClientError;
use margay_types::OperationId;
use margay_wire::client::QueryLevel;

impl Client {
    /// Finds a keyspace, whichever machine it runs.
    ///
    /// # Errors
    /// See [`Self::keyspace`].
    pub fn any_keyspace(
        &self,
        name: &str,
    ) -> Result<(Keyspace<AnyMachine>, MachineNames), ClientError> {
        let known = self.driver().slot_map(name)?;
        let (slots, names) = wait(machine_of(self.driver(), &known, name))?;
        Ok((Keyspace::new(self.clone(), slots), names))
    }
}

impl Session<AnyMachine> {
    /// Runs a command, like [`Self::fate`].
    pub fn call_encoded(
        &self,
        operation: OperationId,
        bytes: &[u8],
        until: Until,
    ) -> Fate<Delivered<Reply>> {
        let mut receipt = None;
        let fate = self.fate_of(operation, bytes, || until.wish(&mut receipt));
        delivered(fate, receipt)
    }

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
        self.reply_in(
            self.own.as_ref().map(|it| it.key),
            (operation, level),
            bytes,
        )
    }
}
