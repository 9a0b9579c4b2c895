//! Where the connections of clients and operators come from. Only people read that.

use crate::shard::links::address::ConnectionId;
use std::collections::BTreeMap;

/// The addresses of the open connections that this shard serves, as far as the driver has told them.
#[derive(Debug, Default)]
pub(crate) struct Origins(BTreeMap<ConnectionId, String>);

impl Origins {
    pub(crate) fn on_open(&mut self, connection: ConnectionId, address: String) {
        self.0.insert(connection, address);
    }

    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        self.0.remove(&connection);
    }

    /// The `host:port` at the other end.
    pub(crate) fn of(&self, connection: ConnectionId) -> Option<&str> {
        self.0.get(&connection).map(String::as_str)
    }
}
