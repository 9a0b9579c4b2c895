//! Renders the response to `/metrics` in Prometheus' text exposition format. All metrics of `table::METRICS` are read
//! from the same snapshot of the node.

use super::snapshot::Snapshot;
use super::table::{METRICS, Metric, Source};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use std::fmt;

/// Returns the body of the response to `/metrics`.
pub(super) fn exposition(snapshot: Snapshot) -> String {
    let (mut registry, mut text) = (Registry::default(), String::new());
    registry.register_collector(Box::new(snapshot));
    prometheus_text::encode(&mut text, &registry).expect("a string takes all");
    text
}

impl Collector for Snapshot {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for metric in METRICS {
            encode(metric, self, &mut encoder)?;
        }
        Ok(())
    }
}

/// Writes the description of one metric, followed by its values.
fn encode(metric: &Metric, snapshot: &Snapshot, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
    // The Prometheus library appends `_total` to the name of a counter itself.
    let (name, help) = (metric.name.trim_end_matches("_total"), metric.help);
    let (kind, read) = match metric.source {
        Source::Gauge(read) => (MetricType::Gauge, read),
        Source::Counter(read) => (MetricType::Counter, read),
        Source::Histogram(read) => {
            let latencies = read(snapshot);
            let mut out = out.encode_descriptor(name, help, None, MetricType::Histogram)?;
            let (sum, buckets) = (latencies.sum_seconds(), latencies.buckets());
            return out.encode_histogram::<NoLabelSet>(sum, latencies.count(), &buckets, None);
        }
    };
    let mut out = out.encode_descriptor(name, help, None, kind)?;
    let write = |out: &mut MetricEncoder<'_>, value: f64| match metric.source {
        Source::Counter(_) => out.encode_counter::<NoLabelSet, _, f64>(&value, None),
        Source::Gauge(_) | Source::Histogram(_) => out.encode_gauge(&value),
    };
    for (label_values, value) in read(snapshot) {
        let labels: Vec<_> = metric.labels.iter().copied().zip(label_values).collect();
        if labels.is_empty() {
            write(&mut out, value)?;
        } else {
            write(&mut out.encode_family(&labels)?, value)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_engine::limits::monitor::METRICS_KEYSPACES_MAX;
    use margay_engine::shard::KeyspaceInventory;

    /// Users' dashboards and alerts rely on the metrics in `metrics.txt`. Add lines to that file, but change none.
    #[test]
    fn names_types_and_labels_are_stable() {
        let line = |metric: &&Metric| {
            let kind = match metric.source {
                Source::Gauge(_) => "gauge",
                Source::Counter(_) => "counter",
                Source::Histogram(_) => "histogram",
            };
            [&[metric.name, kind], metric.labels].concat().join(" ")
        };
        let lines: Vec<String> = METRICS.iter().map(line).collect();
        let released = include_str!("../../../tests/released/metrics.txt");
        assert_eq!(lines, released.lines().collect::<Vec<_>>());
    }

    #[test]
    fn the_manual_names_every_metric() {
        let manual = include_str!("../../manual/monitoring.md");
        for metric in METRICS {
            let name = metric.name.trim_start_matches("margay_");
            assert!(manual.contains(&format!(" {name}")), "{name}");
        }
    }

    #[test]
    fn only_the_fullest_keyspaces_have_series() {
        let mut snapshot = Snapshot::default();
        for number in 0..1_000 {
            let keyspace = KeyspaceInventory {
                ratio: Some(f64::from(number) / 1_000.0),
                ..KeyspaceInventory::default()
            };
            snapshot
                .inventory
                .keyspaces
                .insert(format!("k{number}"), keyspace);
        }
        let text = exposition(snapshot);
        let count = text.matches("\nmargay_keyspace_full_ratio{").count();
        assert_eq!(count, METRICS_KEYSPACES_MAX);
        assert!(text.contains("\"k900\"") && !text.contains("\"k899\""));
        assert!(text.contains("\nmargay_keyspaces_omitted 900"), "{text}");
    }
}
