//! Counts and logs the client connections that a proxy has closed on its own initiative. The log is rate-limited for
//! each cause.

use margay_client::clock::now_ns;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

/// The minimum time between two log lines with the same cause.
const LOG_INTERVAL_NS: u64 = 10_000_000_000;

#[derive(Debug, Default)]
pub(crate) struct Disconnects {
    counts: Family<[(&'static str, &'static str); 1], Counter>,
    /// The time of the last log line for each cause.
    last_logged_ns: Mutex<BTreeMap<&'static str, u64>>,
}

impl Disconnects {
    /// Records that the connection of `client` was closed. `cause` is a single word, which becomes the metric's label.
    /// `reason` is the explanation for the log.
    pub(crate) fn record(&self, client: SocketAddr, cause: &'static str, reason: impl Display) {
        let total = self.counts.get_or_create(&[("cause", cause)]).inc() + 1;
        let mut last_logged_ns = self
            .last_logged_ns
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if last_logged_ns
            .get(cause)
            .is_none_or(|it| now_ns() - it > LOG_INTERVAL_NS)
        {
            last_logged_ns.insert(cause, now_ns());
            match cause {
                // An idle timeout does not deserve a warning, because healthy clients also leave pooled connections
                // idle.
                "timeout" => {
                    tracing::info!(%client, cause, total, "a connection is ended: {reason}")
                }
                _ => tracing::warn!(%client, cause, total, "a connection is ended: {reason}"),
            }
        }
    }

    #[cfg(feature = "etcd")]
    pub(crate) fn register(&self, registry: &mut prometheus_client::registry::Registry) {
        registry.register(
            "connections_ended",
            "Connections that the door has ended, by cause",
            self.counts.clone(),
        );
    }
}
