//! Collects the metrics of a door (the etcd proxy), and renders them for `/metrics` in Prometheus's text format.
//!
//! Some values are published twice: under Margay's names, which start with `margay_etcd`, and under etcd's names, so
//! that etcd's alerts and dashboards work. The *store* is the keyspace that the door serves.

use super::failure::Code;
use super::maintenance::VERSION;
use super::members::{Members, node_member_id};
use super::protocol::Traffic;
use super::store::Store;
use crate::disconnects::Disconnects;
use margay_client::clock::now_ns;
use margay_resources::kv::Situation;
use prometheus_client::encoding::prometheus_text::encode;
use prometheus_client::encoding::{EncodeLabelSet, LabelSetEncoder};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::time::Duration;

pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

type DurationsByMethod = Family<[(&'static str, &'static str); 1], Histogram, fn() -> Histogram>;

/// A gRPC method, with the metric labels that etcd gives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Method {
    pub(super) service: &'static str,
    pub(super) name: &'static str,
    /// The label `grpc_type`, such as `unary` or `server_stream`.
    pub(super) kind: &'static str,
}

/// Hashes only the name, to save time: a `Method` is hashed for every call.
impl std::hash::Hash for Method {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl EncodeLabelSet for Method {
    fn encode(&self, encoder: &mut LabelSetEncoder<'_>) -> std::fmt::Result {
        [
            ("grpc_method", self.name),
            ("grpc_service", self.service),
            ("grpc_type", self.kind),
        ]
        .encode(encoder)
    }
}

/// The labels for the calls of one method that ended with one status code. The code is `None` for success.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct OutcomeLabels(Method, Option<Code>);

impl EncodeLabelSet for OutcomeLabels {
    fn encode(&self, encoder: &mut LabelSetEncoder<'_>) -> std::fmt::Result {
        let code = self.1.map_or("OK".to_owned(), |it| format!("{it:?}"));
        [("grpc_code", code.as_str())].encode(encoder)?;
        self.0.encode(encoder)
    }
}

/// Counts a unary call when it is dropped. A call whose client goes away is dropped in the middle of its work, and
/// counts as `Canceled`. Such calls tend to be the slowest, so the histograms must have them.
pub(super) struct CallRecord<'a> {
    metrics: &'a Metrics,
    method: Method,
    /// When the call began, or `None` if its duration stays out of the histograms.
    began_ns: Option<u64>,
    error_code: Option<Code>,
}

impl<'a> CallRecord<'a> {
    pub(super) fn timed(metrics: &'a Metrics, method: Method) -> Self {
        let mut record = Self::untimed(metrics, method);
        record.began_ns = Some(now_ns());
        record
    }

    /// Starts the record of a call that waits for other clients, so that its duration says nothing about the store.
    pub(super) const fn untimed(metrics: &'a Metrics, method: Method) -> Self {
        Self {
            metrics,
            method,
            began_ns: None,
            error_code: Some(Code::Canceled),
        }
    }

    /// Counts the call with its result. `error_code` is `None` if the call succeeded.
    pub(super) fn finish(mut self, error_code: Option<Code>) {
        self.error_code = error_code;
    }
}

impl Drop for CallRecord<'_> {
    fn drop(&mut self) {
        let (metrics, method) = (self.metrics, self.method);
        metrics.note_handled(method, self.error_code);
        if let Some(began_ns) = self.began_ns {
            let seconds = Duration::from_nanos(now_ns() - began_ns).as_secs_f64();
            let name = [("method", method.name)];
            metrics.durations.get_or_create(&name).observe(seconds);
            metrics
                .etcd_durations
                .get_or_create(&method)
                .observe(seconds);
        }
    }
}

/// The counters and histograms that are updated while calls run. Gauges are not stored, but computed when `/metrics` is
/// rendered.
pub(super) struct Metrics {
    /// The durations of unary calls, for Margay's metric `request_duration_seconds`. `Lock` and `Campaign` are left
    /// out.
    durations: DurationsByMethod,
    failures: Family<[(&'static str, String); 1], Counter>,
    started: Family<Method, Counter>,
    handled: Family<OutcomeLabels, Counter>,
    /// The same measurements as `durations`, under etcd's metric name and labels.
    etcd_durations: Family<Method, Histogram, fn() -> Histogram>,
    traffic: Traffic,
}

impl Metrics {
    pub(super) fn new() -> Self {
        let histogram: fn() -> Histogram =
            || Histogram::new(exponential_buckets(0.000_25, 2.0, 16));
        Self {
            durations: Family::new_with_constructor(histogram),
            failures: Family::default(),
            started: Family::default(),
            handled: Family::default(),
            etcd_durations: Family::new_with_constructor(histogram),
            traffic: Traffic::default(),
        }
    }

    pub(super) fn traffic(&self) -> Traffic {
        self.traffic.clone()
    }

    pub(super) fn note_started(&self, method: Method) {
        self.started.get_or_create(&method).inc();
    }

    /// Counts a call that has ended, for etcd's metric `grpc_server_handled`. `error_code` is `None` if the call
    /// succeeded.
    pub(super) fn note_handled(&self, method: Method, error_code: Option<Code>) {
        self.handled
            .get_or_create(&OutcomeLabels(method, error_code))
            .inc();
    }

    /// Counts a failed call, for Margay's metric `failures`.
    pub(super) fn note_failure(&self, code: Code) {
        self.failures
            .get_or_create(&[("code", format!("{code:?}"))])
            .inc();
    }

    /// Renders all metrics. Each item of `extra_gauges` becomes an additional gauge, and consists of its name, its help
    /// text and its value.
    pub(super) fn text(
        &self,
        store: &Store,
        disconnects: &Disconnects,
        extra_gauges: &[(&str, &str, usize)],
    ) -> String {
        let (mut root, store_status) = (Registry::default(), store.situation());
        self.register_calls(&mut root);
        if let Some(members) = &store.members {
            register_member(&mut root, members, store.member_id);
        }
        register_etcd_gauges(&mut root, store_status);
        let registry = root.sub_registry_with_prefix("margay_etcd");
        disconnects.register(registry);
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
        for (name, help, count) in extra_gauges {
            gauge(name, help, *count as u64);
        }
        let stats = store_status.map(|it| it.standing);
        gauge(
            "no_space",
            "Whether the store has the alarm NOSPACE",
            store_status.is_some_and(|it| it.is_full).into(),
        );
        gauge(
            "has_leader",
            "Whether the keyspace answers",
            stats.is_some().into(),
        );
        if let Some(it) = stats {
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
        encode(&mut text, &root).expect("a string takes any text");
        text
    }

    /// Registers the metrics about calls and traffic, under the names that etcd uses.
    fn register_calls(&self, registry: &mut Registry) {
        let help = "Calls that have begun, also those in JSON";
        registry.register("grpc_server_started", help, self.started.clone());
        let help = "Calls that have ended, also those in JSON";
        registry.register("grpc_server_handled", help, self.handled.clone());
        let help = "Time until the answer to a single request";
        registry.register(
            "grpc_server_handling_seconds",
            help,
            self.etcd_durations.clone(),
        );
        let Traffic { received, sent } = self.traffic();
        let network = registry.sub_registry_with_prefix("etcd_network_client_grpc");
        network.register(
            "received_bytes",
            "Bytes from clients, without TLS",
            received,
        );
        network.register("sent_bytes", "Bytes to clients, without TLS", sent);
    }
}

/// Registers the metrics about the replica on the door's node, under the names that etcd uses for a member.
fn register_member(registry: &mut Registry, members: &Members, own_id: u64) {
    let (registry, replica) = (
        registry.sub_registry_with_prefix("etcd_server"),
        members.replica(),
    );
    let leader = replica.status.as_ref().and_then(|it| it.leader);
    for (name, help, is_set) in [
        (
            "is_leader",
            "Whether its node leads the keyspace",
            leader.map(node_member_id) == Some(own_id),
        ),
        (
            "is_learner",
            "Whether its node has no vote in the keyspace",
            members.is_learner(),
        ),
    ] {
        registry.register(name, help, ConstGauge::new(i64::from(is_set)));
    }
    let changes = ConstCounter::new(replica.leader_changes);
    registry.register(
        "leader_changes_seen",
        "Leaders that its node has had",
        changes,
    );
    let Some(status) = replica.status else { return };
    let (commit, applied) = (status.commit.number(), status.applied.number());
    for (name, help, count) in [
        (
            "proposals_committed_total",
            "Entries that its node knows to be committed",
            commit,
        ),
        (
            "proposals_applied_total",
            "Entries that its node has applied",
            applied,
        ),
        (
            "proposals_pending",
            "Entries of its node that are not committed",
            status.last.number().saturating_sub(commit),
        ),
    ] {
        registry.register(name, help, ConstGauge::new(count.cast_signed()));
    }
}

/// Registers the version and the gauges about the store, under the names that etcd uses. `store_status` is the result
/// of the last poll of the store, or `None` if the store has no leader.
fn register_etcd_gauges(registry: &mut Registry, store_status: Option<Situation>) {
    let version = Family::<[(&str, &str); 1], Gauge>::default();
    version.get_or_create(&[("server_version", VERSION)]).set(1);
    registry.register(
        "etcd_server_version",
        "The version of etcd that the door reports",
        version,
    );
    let mut gauge = |name: &str, help: &str, value: u64| {
        registry.register(
            format!("etcd_{name}"),
            help,
            ConstGauge::new(value.cast_signed()),
        );
    };
    gauge(
        "server_has_leader",
        "Whether the keyspace answers",
        store_status.is_some().into(),
    );
    let Some(Situation {
        standing: stats, ..
    }) = store_status
    else {
        return;
    };
    let size = "Size of keys, history and leases";
    gauge("mvcc_db_total_size_in_bytes", size, stats.bytes);
    gauge("mvcc_db_total_size_in_use_in_bytes", size, stats.bytes);
    gauge(
        "server_quota_backend_bytes",
        "The size at which puts are refused",
        stats.bytes_max,
    );
    gauge("debugging_mvcc_keys_total", "Keys in the store", stats.keys);
    gauge(
        "debugging_mvcc_current_revision",
        "The revision of the store",
        stats.revision,
    );
    gauge(
        "debugging_mvcc_compact_revision",
        "The oldest revision that can be read",
        stats.compacted,
    );
}
