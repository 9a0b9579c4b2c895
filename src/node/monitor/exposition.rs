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
fn encode(metric: &Metric, snapshot: &Snapshot, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
    // The Prometheus library appends `_total` to the name of a counter itself.
    let (name, help) = (metric.name.trim_end_matches("_total"), metric.help);
    let (kind, read) = match metric.source {
        Source::Gauge(read) => (MetricType::Gauge, read),
        Source::Counter(read) => (MetricType::Counter, read),
        Source::Histogram(read) => {
            let all = read(snapshot);
            let mut to = to.encode_descriptor(name, help, None, MetricType::Histogram)?;
            let (sum, buckets) = (all.sum_seconds(), all.buckets());
            return to.encode_histogram::<NoLabelSet>(sum, all.count(), &buckets, None);
        }
    };
    let mut to = to.encode_descriptor(name, help, None, kind)?;
    let write = |to: &mut MetricEncoder<'_>, value: f64| match metric.source {
        Source::Counter(_) => to.encode_counter::<NoLabelSet, _, f64>(&value, None),
        Source::Gauge(_) | Source::Histogram(_) => to.encode_gauge(&value),
    };
    for (values, value) in read(snapshot) {
        let labels: Vec<_> = metric.labels.iter().copied().zip(values).collect();
        if labels.is_empty() {
            write(&mut to, value)?;
        } else {
            write(&mut to.encode_family(&labels)?, value)?;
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
    fn names_types_and_labels_stay() {
        let line = |metric: &&Metric| {
            let kind = match metric.source {
                Source::Gauge(_) => "gauge",
                Source::Counter(_) => "counter",
                Source::Histogram(_) => "histogram",
            };
            [&[metric.name, kind], metric.labels].concat().join(" ")
        };
        let lines: Vec<String> = METRICS.iter().map(line).collect();
        let pinned = include_str!("../../../tests/released/metrics.txt");
        assert_eq!(lines, pinned.lines().collect::<Vec<_>>());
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
