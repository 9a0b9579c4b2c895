//! `margay generate alerts`: prints alerting rules for Prometheus. The names of a node's metrics come from
//! `margay_node::monitor::table`.
//!
//! In the `*_alerts` functions, the parameter `job` is a complete PromQL label matcher, such as `job="margay"`.

use crate::terminal::{Console, Outcome, argument_value};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use margay_engine::codes::{Code, Exit, program};
use margay_node::monitor::table::{self, Metric};
use serde_json::{Value, json};
use std::time::Duration;

/// Print alerting rules for Prometheus
#[derive(Args, Debug)]
pub(super) struct Alerts {
    /// The job of Prometheus that scrapes the cluster
    #[arg(long, value_name = "NAME", default_value = "margay")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    job: String,

    /// Add alerts for the etcd doors that this job scrapes
    #[arg(long, value_name = "NAME")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    etcd_job: Option<String>,

    /// Add alerts for the gateways that this job scrapes
    #[arg(long, value_name = "NAME")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    gateway_job: Option<String>,

    /// Warn of a keyspace that has no backup as young as this
    #[arg(long, value_name = "TIME", value_parser = argument_value::time, default_value = "26h")]
    backup_age: Duration,

    /// Let each alert fire after this time, to try them [default: its own]
    #[arg(long = "for", value_name = "TIME", value_parser = argument_value::time)]
    pending_time: Option<Duration>,
}

/// One alerting rule. It fires when `expression` has held for `minutes`.
struct Alert {
    name: &'static str,
    severity: &'static str,
    minutes: u64,
    expression: String,
    summary: &'static str,
    remedy: &'static str,
}

/// Builds a list of `Alert`s from rows of the form `name, severity, minutes, summary, remedy, expression;`.
macro_rules! alerts {
    ($(
        $name:literal, $severity:ident, $minutes:expr,
        $summary:literal, $remedy:literal, $expression:expr;
    )*) => {
        vec![$(Alert {
            name: concat!("Margay", $name),
            severity: stringify!($severity),
            minutes: $minutes,
            expression: $expression,
            summary: $summary,
            remedy: $remedy,
        }),*]
    };
}

impl Alerts {
    pub(super) fn execute(&self, console: &Console) -> Outcome {
        // A JSON string literal is also a valid string in PromQL and in YAML.
        let job = format!("job={}", json!(self.job));
        let alerts = failure_alerts(&job).into_iter().chain(warning_alerts(&job));
        let job_matcher = |job: &String| format!("job={}", json!(job));
        let alerts = alerts.chain(backup_alerts(&job, self.backup_age.as_secs()));
        let alerts = alerts.chain(
            self.etcd_job
                .iter()
                .flat_map(|it| door_alerts(&job_matcher(it))),
        );
        let alerts = alerts.chain(
            self.gateway_job
                .iter()
                .flat_map(|it| gateway_alerts(&job_matcher(it))),
        );
        let rules: Vec<Value> = alerts.map(|alert| self.rule(&alert)).collect();
        let file = json!({ "groups": [{ "name": self.job, "rules": rules }] });
        console.print_bare_result(&file, |_| yaml(&self.job, &rules));
        Ok(Exit::Done)
    }

    /// Converts an alert into a Prometheus rule, as JSON. `--for` overrides the alert's own delay.
    fn rule(&self, alert: &Alert) -> Value {
        let delay = match self.pending_time {
            Some(time) => format!("{}ms", time.as_millis()),
            None => format!("{}m", alert.minutes),
        };
        json!({
            "alert": alert.name,
            "expr": alert.expression,
            "for": delay,
            "labels": { "severity": alert.severity },
            "annotations": {
                "summary": alert.summary,
                "description": program::short_commands(alert.remedy),
            },
        })
    }
}

/// Returns the alerts for nodes and groups that are already failing.
fn failure_alerts(job: &str) -> Vec<Alert> {
    let series = |metric: &Metric| format!("{}{{{job}}}", metric.name);
    let reasons = table::REASONS.name;
    let urgent = table::URGENT_REASONS.map(|code| code.to_string()).join("|");
    alerts! {
        "NodeDown", critical, 1, "{{ $labels.instance }} does not answer",
            "`margay health` shows whether the other nodes reach it, and whether groups lack a quorum.",
            format!("up{{{job}}} == 0");
        "NotScraped", critical, 5, "Prometheus knows no node of job {{ $labels.job }}",
            "No other alert can fire. Add the nodes to this job, or generate the rules with another --job.",
            format!("absent(up{{{job}}})");
        "ShardHangs", critical, 1, "A shard of {{ $labels.instance }} hangs",
            "Its /livez names the shard. See `margay explain M215`.",
            format!("{} == 0", series(&table::LIVE));
        "NoLeader", critical, 1, "{{ $value }} replicas on {{ $labels.instance }} know no leader",
            "Their groups have no quorum, or this node is cut off. `margay health` says which.",
            format!("{} > 0", series(&table::WITHOUT_LEADER));
        "InDanger", critical, 1, "{{ $labels.instance }} reports {{ $labels.code }}",
            "See `margay health`, and `margay explain {{ $labels.code }}`.",
            format!("{reasons}{{{job},code=~\"{urgent}\"}} > 0");
        "Unwell", warning, 10, "{{ $labels.instance }} has reported {{ $labels.code }} for a while",
            "See `margay health`, and `margay explain {{ $labels.code }}`.",
            format!("{reasons}{{{job},code!~\"{urgent}|{}\"}} > 0", Code::CertificateExpires);
        "PeerSilent", warning, 2, "{{ $labels.instance }} does not hear node {{ $labels.peer }}",
            "That node is down, or the network between the two is. See `margay health`.",
            format!("{} == 0", series(&table::PEER_UP));
        "NotReady", warning, 15, "{{ $labels.instance }} is not ready",
            "Its /readyz says why.",
            format!("{} == 0", series(&table::READY));
    }
}

/// Returns the alerts for lesser problems, such as slowness, overload, or resources that are running out.
fn warning_alerts(job: &str) -> Vec<Alert> {
    let series = |metric: &Metric| format!("{}{{{job}}}", metric.name);
    let p99 = |metric: &Metric| {
        let name = metric.name;
        format!("histogram_quantile(0.99, rate({name}_bucket{{{job}}}[5m]))")
    };
    let gauge = table::MACHINE.name;
    let (refusals, limit) = (table::REFUSALS.name, series(&table::CONNECTIONS_LIMIT));
    alerts! {
        "DiskFilling", warning, 5, "{{ $labels.instance }} has less than 15 % of its disk left",
            "Commands are refused when the disks of a quorum are full. See `margay explain M212`.",
            format!("{} / {} < 0.15", series(&table::DISK_FREE), series(&table::DISK_SIZE));
        "MemoryFilling", warning, 2, "{{ $labels.instance }} uses over 80 % of its memory",
            "At 90 % it refuses to grow. See `margay explain M254`.",
            format!("{} / {} > 0.8", series(&table::MEMORY_USED), series(&table::MEMORY_LIMIT));
        "KeyspaceFilling", warning, 5, "Keyspace {{ $labels.keyspace }} is above 85 % of its limit",
            "Its machine refuses to grow at the limit. `margay keyspace show {{ $labels.keyspace }}` shows it.",
            format!("max by (job, keyspace) ({}) > 0.85", series(&table::FULL));
        "DeadItems", warning, 5, "The queues of keyspace {{ $labels.keyspace }} have {{ $value }} dead items",
            "`margay queue dead` shows them, and `margay queue retry` returns them.",
            format!("sum by (job, keyspace) ({gauge}{{{job},name=\"queue_dead_items\"}}) > 0");
        "QueueStalled", warning, 5, "An item of keyspace {{ $labels.keyspace }} has waited for over 15 minutes",
            "Its workers are away or too slow. `margay queue list` shows the queues.",
            format!("max by (job, keyspace) ({gauge}{{{job},name=\"queue_oldest_seconds\"}}) > 900");
        "CertificateExpiring", warning, 5, "A certificate of {{ $labels.instance }} expires soon",
            "Replace its files; the node reads them by itself. See `margay explain M271`.",
            format!("{}{{{job},code=\"{}\"}} > 0", table::REASONS.name, Code::CertificateExpires);
        "SlowDisk", warning, 10, "One in 100 log writes of {{ $labels.instance }} takes over 100 ms",
            "Check the device, and what else writes to it.",
            format!("{} > 0.1", p99(&table::WRITE_TIME));
        "SlowCommands", warning, 10, "One in 100 commands at {{ $labels.instance }} takes over 1 s",
            "Compare the latencies of log writes and of apply, and the round trips between the nodes.",
            format!("{} > 1", p99(&table::COMMAND_TIME));
        "ShardFull", warning, 10, "Shard {{ $labels.shard }} of {{ $labels.instance }} is over 90 % busy",
            "Its core limits all of its groups. `margay status` names the busiest: spread their keys over more groups.",
            format!("rate({}[2m]) > 0.9", series(&table::BUSY));
        "ManyElections", warning, 15, "Leaders on {{ $labels.instance }} change again and again",
            "Look for pauses of the hosts or of the network, or raise `election_timeout`.",
            format!("increase({}[10m]) > 3 * {}", series(&table::ELECTIONS), series(&table::REPLICAS));
        "Refusing", warning, 10, "{{ $labels.instance }} keeps refusing: {{ $labels.code }}",
            "Clients ask for more than the node can take.",
            format!("rate({refusals}{{{job},code=~\"overloaded|no_space|too_many_sessions\"}}[2m]) > 0");
        "ManyConnections", warning, 5, "A shard of {{ $labels.instance }} nears its limit of connections",
            "See `margay explain M406`.",
            format!("{} / ignoring (shard) group_left {limit} > 0.85", series(&table::CONNECTIONS));
    }
}

/// Returns the alerts for old and missing backups. One fires if a keyspace's last backup is older than `age_seconds`.
/// The other fires if a keyspace has had no backup at all for that long.
fn backup_alerts(job: &str, age_seconds: u64) -> Vec<Alert> {
    let last_backup = format!("max by (job, keyspace) ({}{{{job}}})", table::BACKUP.name);
    alerts! {
        "BackupOld", warning, 5, "The last backup of keyspace {{ $labels.keyspace }} is too old",
            "See the unit that takes the backups, and its timer. `margay audit` shows which backups have finished.",
            format!("time() - ({last_backup} > 0) > {age_seconds}");
        "BackupMissing", warning, age_seconds.div_ceil(60), "Keyspace {{ $labels.keyspace }} was never saved",
            "`margay generate systemd --backup` sets up nightly backups.",
            format!("{last_backup} == 0");
    }
}

/// Returns the alerts for gateways (JSON proxies).
fn gateway_alerts(job: &str) -> Vec<Alert> {
    alerts! {
        "GatewayDown", critical, 1, "The gateway {{ $labels.instance }} does not answer, or reaches no node",
            "See `margay health`, and the log of the gateway.",
            format!("up{{{job}}} == 0 or absent(up{{{job}}}) or margay_gateway_connected{{{job}}} == 0");
        "GatewayCertificate", warning, 5, "A certificate of the gateway {{ $labels.instance }} needs attention",
            "It expires soon, or its successor was refused. The log of the gateway says which: M271 or M273.",
            format!("margay_gateway_certificate_problems{{{job}}} > 0");
    }
}

/// Returns the alerts for doors (etcd proxies), and for the keyspace that stores the etcd clients' keys.
fn door_alerts(job: &str) -> Vec<Alert> {
    let series = |name: &str| format!("margay_etcd_{name}{{{job}}}");
    let calls = |codes: &str| {
        format!("sum by (job, instance) (rate(grpc_server_handled_total{{{job}{codes}}}[5m]))")
    };
    alerts! {
        "DoorDown", critical, 1, "The etcd door {{ $labels.instance }} does not answer",
            "Its clients go to the other doors. Its log says why it has ended.",
            format!("up{{{job}}} == 0 or absent(up{{{job}}})");
        "DoorWithoutStore", critical, 1, "The keyspace does not answer the etcd door {{ $labels.instance }}",
            "See `margay health`, and the log of the door.",
            format!("{} == 0", series("has_leader"));
        "StoreFull", critical, 1, "The store of the etcd doors refuses puts",
            "Delete keys, or raise `bytes_max` with `margay keyspace alter`.",
            format!("max by (job) ({}) > 0", series("no_space"));
        "StoreFilling", warning, 5, "Keys and leases take over 85 % of the store of the etcd doors",
            "Delete keys, or raise `bytes_max` with `margay keyspace alter`.",
            format!("max by (job) (({} - {}) / {}) > 0.85",
                series("store_bytes"), series("history_bytes"), series("store_limit_bytes"));
        "DoorFailing", warning, 10, "Over 5 % of the calls at the etcd door {{ $labels.instance }} fail",
            "The metric `grpc_server_handled_total` has their methods and codes.",
            format!("{} / {} > 0.05", calls(",grpc_code=~\"Unavailable|ResourceExhausted\""), calls(""));
        "DoorCrowded", warning, 5, "The etcd door {{ $labels.instance }} nears its limit of connections",
            "Raise its `--memory-budget`, or add a door.",
            format!("{} / {} > 0.85", series("connections"), series("connections_limit"));
        "DoorCertificate", warning, 5, "A certificate of the etcd door {{ $labels.instance }} needs attention",
            "It expires soon, or its successor was refused. The log of the door says which: M271 or M273.",
            format!("{} > 0", series("certificate_problems"));
    }
}

/// Formats the rules as a Prometheus rule file with one group, whose name is `job`.
fn yaml(job: &str, rules: &[Value]) -> String {
    let mut text = format!("groups:\n  - name: {}\n    rules:", json!(job));
    for rule in rules {
        let (labels, annotations) = (&rule["labels"], &rule["annotations"]);
        for (key, value) in [
            ("- alert:", &rule["alert"]),
            ("  expr:", &rule["expr"]),
            ("  for:", &rule["for"]),
            ("  labels:\n          severity:", &labels["severity"]),
            (
                "  annotations:\n          summary:",
                &annotations["summary"],
            ),
            ("    description:", &annotations["description"]),
        ] {
            // In a single-quoted YAML string, only the single quote must be escaped.
            let value = value.as_str().unwrap_or_default().replace('\'', "''");
            text += &format!("\n      {key} '{value}'");
        }
    }
    text
}
