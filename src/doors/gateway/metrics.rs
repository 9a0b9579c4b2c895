//! Collects the gateway's metrics, and renders them for `/metrics` in Prometheus's text format.

use super::outcome::{Outcome, status_of};
use prometheus_client::encoding::prometheus_text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The counters that are updated while requests run. Gauges are not stored here. The caller of `text` supplies their
/// current values.
#[derive(Default)]
pub(super) struct Metrics {
    requests: Family<[(&'static str, &'static str); 1], Counter>,
}

impl Metrics {
    /// Counts a request. Its label is its error code if it failed, and otherwise its status.
    pub(super) fn count_request(&self, outcome: &Outcome) {
        let label = outcome
            .as_ref()
            .map_or_else(|it| it.cause.details().1, |it| status_of(it.kind));
        self.requests.get_or_create(&[("outcome", label)]).inc();
    }

    /// Renders all metrics. `gauges` has the name, the help text and the value of each gauge.
    pub(super) fn text(&self, gauges: Vec<(&str, &str, usize)>, is_connected: bool) -> String {
        let mut registry = Registry::with_prefix("margay_gateway");
        registry.register(
            "requests",
            "Commands and queries, by their status or the code of their error",
            self.requests.clone(),
        );
        for (name, help, count) in gauges.into_iter().chain([(
            "connected",
            "Whether a node is reached",
            is_connected.into(),
        )]) {
            registry.register(name, help, ConstGauge::new((count as u64).cast_signed()));
        }
        let mut text = String::new();
        encode(&mut text, &registry).expect("a string takes any text");
        text
    }
}
