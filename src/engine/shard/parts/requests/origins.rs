//! Where the connections of clients and operators come from, and whose they are.

use crate::shard::parts::links::address::ConnectionId;
use crate::shard::parts::links::principal::{Origin, Principal};
use std::collections::BTreeMap;

/// The origins of the open connections that this shard serves, as far as the driver has told them.
#[derive(Debug, Default)]
pub(crate) struct Origins {
    all: BTreeMap<ConnectionId, Origin>,
    /// How many of them have a principal whose roles must be checked.
    limited_count: usize,
}

impl Origins {
    pub(crate) fn on_open(&mut self, connection: ConnectionId, origin: Origin) {
        self.on_closed(connection);
        self.limited_count += usize::from(origin.limited().is_some());
        self.all.insert(connection, origin);
    }

    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        let origin = self.all.remove(&connection).unwrap_or_default();
        self.limited_count -= usize::from(origin.limited().is_some());
    }

    pub(crate) fn get(&self, connection: ConnectionId) -> Option<&Origin> {
        self.all.get(&connection)
    }

    /// The `host:port` at the other end.
    pub(crate) fn of(&self, connection: ConnectionId) -> Option<&str> {
        self.get(connection).map(|it| it.address.as_str())
    }

    pub(crate) fn principal(&self, connection: ConnectionId) -> Option<&Principal> {
        self.get(connection)?.principal.as_ref()
    }

    /// Whether any connection has roles to check.
    #[inline]
    pub(crate) fn has_limited(&self) -> bool {
        self.limited_count > 0
    }

    pub(crate) fn limited(&self) -> impl Iterator<Item = (ConnectionId, &Principal)> {
        let all = self.all.iter();
        all.filter_map(|(connection, origin)| Some((*connection, origin.limited()?)))
    }
}
