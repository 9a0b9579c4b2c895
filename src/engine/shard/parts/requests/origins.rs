//! Remembers the *origin* of each connection of a client or an operator. An origin consists of the remote address and
//! the *principal*, which is the identity in the certificate. Origins are needed to check roles, and to log the
//! commands of operators.
//!
//! A principal is *limited* if its roles must be checked. Administrators and the nodes of the cluster are not limited.

use crate::shard::parts::links::address::ConnectionId;
use crate::shard::parts::links::principal::{Origin, Principal};
use std::collections::BTreeMap;

/// The origins of the open connections that this shard serves. A connection is absent unless it was passed to
/// `on_open`.
#[derive(Debug, Default)]
pub(crate) struct Origins {
    all: BTreeMap<ConnectionId, Origin>,
    /// The number of connections whose principal is limited.
    limited_count: usize,
}

impl Origins {
    pub(crate) fn on_open(&mut self, connection: ConnectionId, origin: Origin) {
        self.on_closed(connection);
        self.limited_count += usize::from(origin.principal_to_check().is_some());
        self.all.insert(connection, origin);
    }

    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        let origin = self.all.remove(&connection).unwrap_or_default();
        self.limited_count -= usize::from(origin.principal_to_check().is_some());
    }

    pub(crate) fn get(&self, connection: ConnectionId) -> Option<&Origin> {
        self.all.get(&connection)
    }

    /// Returns the remote `host:port` of the connection.
    pub(crate) fn address_of(&self, connection: ConnectionId) -> Option<&str> {
        self.get(connection).map(|it| it.address.as_str())
    }

    pub(crate) fn principal(&self, connection: ConnectionId) -> Option<&Principal> {
        self.get(connection)?.principal.as_ref()
    }

    /// Returns whether any connection has a limited principal.
    #[inline]
    pub(crate) fn has_limited(&self) -> bool {
        self.limited_count > 0
    }

    /// Returns the connections that have a limited principal, each with that principal.
    pub(crate) fn limited(&self) -> impl Iterator<Item = (ConnectionId, &Principal)> {
        let all = self.all.iter();
        all.filter_map(|(connection, origin)| Some((*connection, origin.principal_to_check()?)))
    }
}
