//! The text of `/metrics`.

use super::failure::Code;
use super::store::Store;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::time::Duration;

pub(super) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

type ByMethod = Family<[(&'static str, &'static str); 1], Histogram, fn() -> Histogram>;

/// What is counted as it happens.
pub(super) struct Metrics {
    durations: ByMethod,
    failures: Family<[(&'static str, String); 1], Counter>,
}

impl Metrics {
    pub(super) fn new() -> Self {
        Self {
            durations: ByMethod::new_with_constructor(|| {
                Histogram::new(exponential_buckets(0.000_25, 2.0, 16))
            }),
            failures: Family::default(),
        }
    }

    pub(super) fn note_request(&self, method: &'static str, took: Duration) {
        self.durations
            .get_or_create(&[("method", method)])
            .observe(took.as_secs_f64());
    }

    pub(super) fn note_failure(&self, code: Code) {
        self.failures
            .get_or_create(&[("code", format!("{code:?}"))])
            .inc();
    }

    /// `counts` has the name, the description and the value of what the door holds now.
    pub(super) fn text(&self, store: &Store, counts: &[(&str, &str, usize)]) -> String {
        let mut registry = Registry::with_prefix("margay_etcd");
        let help = "Time until the answer to a single request";
        registry.register("request_duration_seconds", help, self.durations.clone());
        registry.register(
            "failures",
            "Calls that failed, by gRPC's code",
            self.failures.clone(),
        );
        registry.register(
            "thread_calls",
            "Calls, by the thread of their connection",
            store.threads.calls(),
        );
        let mut gauge = |name: &str, help: &str, value: u64| {
            registry.register(name, help, ConstGauge::new(value.cast_signed()));
        };
        for (name, help, count) in counts {
            gauge(name, help, *count as u64);
        }
        let standing = store.standing();
        gauge(
            "has_leader",
            "Whether the keyspace answers",
            standing.is_some().into(),
        );
        if let Some(it) = standing {
            gauge("revision", "The revision of the store", it.revision);
            gauge(
                "compacted_revision",
                "The oldest revision that can be read",
                it.compacted,
            );
            gauge("keys", "Keys in the store", it.keys);
            gauge("leases", "Leases in the store", it.leases);
            gauge("store_bytes", "Size of keys, history and leases", it.bytes);
            gauge(
                "history_bytes",
                "The part of it that compacting can free",
                it.history_bytes,
            );
            gauge(
                "store_limit_bytes",
                "The size at which puts are refused",
                it.bytes_max,
            );
        }
        let mut text = String::new();
        encode(&mut text, &registry).expect("a string takes any text");
        text
    }
}
