//! The connections that a door has ended by itself: each is counted, and the log names the causes.

use margay_client::clock::now_ns;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

/// The pause between two lines with the same cause.
const LOG_INTERVAL_NS: u64 = 10_000_000_000;

#[derive(Debug, Default)]
pub(crate) struct Disconnects {
    counts: Family<[(&'static str, &'static str); 1], Counter>,
    logged_ns: Mutex<BTreeMap<&'static str, u64>>,
}

impl Disconnects {
    /// `cause` is one word, for the label of the metric.
    pub(crate) fn note(&self, client: SocketAddr, cause: &'static str, reason: impl Display) {
        let total = self.counts.get_or_create(&[("cause", cause)]).inc() + 1;
        let mut logged_ns = self
            .logged_ns
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if logged_ns
            .get(cause)
            .is_none_or(|it| now_ns() - it > LOG_INTERVAL_NS)
        {
            logged_ns.insert(cause, now_ns());
            match cause {
                // Pools of healthy clients leave their connections idle.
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
