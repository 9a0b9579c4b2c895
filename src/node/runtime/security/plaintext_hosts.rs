//! Records which hosts connect without TLS while `security.mode` is `mixed`, the mode in which TLS is optional.
//!
//! Operators need this list before they make TLS mandatory. A client's host stays in the list for a while after its
//! connections have closed. Otherwise a script that connects briefly every few minutes would go unnoticed.

use crate::runtime::clock::{BootClock, nanoseconds};
use crate::runtime::limits::{PLAINTEXT_HOST_RETENTION, PLAINTEXT_HOSTS_MAX};
use margay_engine::shard::Clock;
use margay_wire::admin::security::PlainSpeaker;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// The kind of a connection, and its remote host. The kind is `"client"`, `"operator"`, or `"peer"` for another node.
type HostKey = (&'static str, String);

/// For each key, the number of open connections, and the time at which a connection was last closed.
type Table = BTreeMap<HostKey, (u32, u64)>;

#[derive(Debug, Default)]
pub(crate) struct PlaintextHosts(Mutex<Table>);

/// A guard that counts one plaintext connection as open until the guard is dropped.
pub(crate) struct PlaintextGuard(Arc<PlaintextHosts>, HostKey);

impl PlaintextHosts {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().expect("nobody panics while it counts")
    }

    /// Counts a new plaintext connection as open until the returned guard is dropped. If the table is full, a new host
    /// is counted under the name `"others"`.
    pub(crate) fn on_open(self: &Arc<Self>, kind: &'static str, host: &str) -> PlaintextGuard {
        let (mut table, mut key) = (self.table(), (kind, host.to_owned()));
        if table.len() >= PLAINTEXT_HOSTS_MAX && !table.contains_key(&key) {
            key.1 = "others".to_owned();
        }
        table.entry(key.clone()).or_default().0 += 1;
        PlaintextGuard(Arc::clone(self), key)
    }

    /// Removes the expired entries, and returns one report row (`PlainSpeaker`) for each remaining entry.
    pub(crate) fn list(&self) -> Vec<PlainSpeaker> {
        let (mut table, now_ns) = (self.table(), BootClock.now_ns());
        // A peer (another node) normally stays connected. If it has no open plaintext connection, it is assumed to have
        // switched to TLS, and is removed immediately.
        table.retain(|(kind, _), (open, closed_ns)| {
            *open > 0
                || (*kind != "peer" && now_ns < *closed_ns + nanoseconds(PLAINTEXT_HOST_RETENTION))
        });
        let row = |((kind, host), (open, closed_ns)): (&HostKey, &(u32, u64))| {
            let mut row = PlainSpeaker::default();
            (row.kind, row.host, row.connections) = ((*kind).to_owned(), host.clone(), *open);
            if *open == 0 {
                row.closed_ms = now_ns.saturating_sub(*closed_ns) / 1_000_000;
            }
            row
        };
        table.iter().map(row).collect()
    }
}

impl Drop for PlaintextGuard {
    fn drop(&mut self) {
        if let Some((open, closed_ns)) = self.0.table().get_mut(&self.1) {
            (*open, *closed_ns) = (*open - 1, BootClock.now_ns());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_beyond_the_limit_are_counted_together_and_closed_ones_are_remembered() {
        let plaintext_hosts = Arc::new(PlaintextHosts::default());
        drop(plaintext_hosts.on_open("peer", "n1:7400"));
        assert_eq!(plaintext_hosts.list(), []);
        let hosts = (0..PLAINTEXT_HOSTS_MAX + 5).map(|number| number.to_string());
        let open: Vec<_> = hosts
            .map(|it| plaintext_hosts.on_open("client", &it))
            .collect();
        let others = || {
            plaintext_hosts
                .list()
                .pop()
                .map(|it| (it.host, it.connections))
        };
        assert_eq!(others(), Some(("others".to_owned(), 5)));
        drop(open);
        assert_eq!(others(), Some(("others".to_owned(), 0)));
        assert_eq!(plaintext_hosts.list().len(), PLAINTEXT_HOSTS_MAX + 1);
    }
}
