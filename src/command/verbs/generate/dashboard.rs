//! `margay generate dashboard`: prints a Grafana dashboard with a panel for each metric in `METRICS`, and with further
//! panels for queues and for doors (etcd proxies).

use crate::terminal::{Console, Outcome};
use clap::Args;
use margay_engine::codes::Exit;
use margay_node::monitor::table::{INFO, MACHINE, METRICS, Metric, Source};
use serde_json::{Value, json};

/// The number of panels side by side.
const COLUMNS: usize = 3;
/// The width of a panel when `COLUMNS` panels are side by side, in units of Grafana's grid.
const WIDTH: usize = 8;
/// The height of a panel, in units of Grafana's grid.
const HEIGHT: usize = 7;

/// The PromQL selector for the nodes that the viewer has chosen in the dashboard.
const SELECTOR: &str = r#"{job="$job",instance=~"$instance"}"#;

/// Print a dashboard for Grafana
#[derive(Args, Debug)]
pub(super) struct Dashboard {}

impl Dashboard {
    #[expect(
        clippy::unused_self,
        reason = "a verb without options is a verb all the same"
    )]
    pub(super) fn execute(&self, console: &Console) -> Outcome {
        let dashboard = json!({
            "uid": "margay",
            "title": "Margay",
            "tags": ["margay"],
            "schemaVersion": 39,
            "graphTooltip": 1,
            "refresh": "30s",
            "time": { "from": "now-1h", "to": "now" },
            "templating": { "list": variables() },
            "panels": panels(),
        });
        console.print_bare_result(&dashboard, |dashboard| format!("{dashboard:#}"));
        Ok(Exit::Done)
    }
}

/// Returns a reference to the Prometheus data source that the viewer has chosen.
fn source() -> Value {
    json!({ "type": "prometheus", "uid": "${source}" })
}

/// Returns the dashboard's variables, with which the viewer chooses the data source, the job and the nodes.
fn variables() -> Value {
    let name = INFO.name;
    json!([
        { "name": "source", "label": "Prometheus", "type": "datasource", "query": "prometheus" },
        {
            "name": "job", "label": "Job", "type": "query", "datasource": source(), "refresh": 2,
            "query": format!("label_values({name}, job)"),
        },
        {
            "name": "instance", "label": "Node", "type": "query", "datasource": source(),
            "query": format!("label_values({name}{{job=\"$job\"}}, instance)"),
            "refresh": 2, "multi": true, "includeAll": true, "allValue": ".*",
            "current": { "text": "All", "value": "$__all" },
        },
    ])
}

/// The panels for queues, as `(title, regular expression for the gauge names, PromQL aggregation, unit)`.
const QUEUE_PANELS: [(&str, &str, &str, &str); 2] = [
    ("Items in queues", "queue_.*_items", "sum", "short"),
    (
        "Longest wait in a queue",
        "queue_oldest_seconds",
        "max",
        "s",
    ),
];

/// The panels for doors, as `(title, query, legend, unit)`. The queries do not use `SELECTOR`, because doors are
/// scraped by a separate Prometheus job.
const DOOR_PANELS: [(&str, &str, &str, &str); 6] = [
    (
        "Keyspace answers",
        "margay_etcd_has_leader",
        "{{instance}}",
        "short",
    ),
    (
        "Calls",
        "sum by (job, grpc_code) (rate(grpc_server_handled_total[$__rate_interval]) \
         and on (job, instance) margay_etcd_has_leader)",
        "{{job}} {{grpc_code}}",
        "ops",
    ),
    (
        "Time of a call, p99",
        "histogram_quantile(0.99, sum by (job, method, le) \
         (rate(margay_etcd_request_duration_seconds_bucket[$__rate_interval])))",
        "{{job}} {{method}}",
        "s",
    ),
    (
        "Store in use",
        "max by (job) (margay_etcd_store_bytes / margay_etcd_store_limit_bytes)",
        "{{job}}",
        "percentunit",
    ),
    ("Watchers", "margay_etcd_watchers", "{{instance}}", "short"),
    (
        "Memory of callers",
        "margay_etcd_buffered_bytes",
        "{{instance}}",
        "bytes",
    ),
];

/// Returns the Grafana row that holds the panels for doors. `id` is the row's id, and `top` is its y position. The row
/// is collapsed, because many clusters have no door.
fn door_row(id: usize, top: usize) -> Value {
    let panel = |(position, (title, query, legend, unit)): (usize, (&str, &str, &str, &str))| {
        let (x, y) = (
            position % COLUMNS * WIDTH,
            top + 1 + position / COLUMNS * HEIGHT,
        );
        json!({
            "id": id + 1 + position, "type": "timeseries", "title": title, "datasource": source(),
            "gridPos": { "x": x, "y": y, "w": WIDTH, "h": HEIGHT },
            "fieldConfig": { "defaults": { "unit": unit, "min": 0 }, "overrides": [] },
            "targets": [{ "refId": "A", "expr": query, "legendFormat": legend }],
        })
    };
    json!({
        "id": id, "type": "row", "title": "etcd doors", "collapsed": true,
        "gridPos": { "x": 0, "y": top, "w": COLUMNS * WIDTH, "h": 1 },
        "panels": Vec::from_iter(DOOR_PANELS.into_iter().enumerate().map(panel)),
    })
}

/// Lays out the dashboard: a Grafana row for each section of `METRICS`, then the panels for queues, then the row for
/// doors.
fn panels() -> Vec<Value> {
    let (mut panels, mut top) = (Vec::new(), 0);
    for section in METRICS.chunk_by(|previous, next| previous.section == next.section) {
        panels.push(json!({
            "id": panels.len() + 1, "type": "row", "title": section[0].section, "collapsed": false,
            "gridPos": { "x": 0, "y": top, "w": COLUMNS * WIDTH, "h": 1 },
        }));
        top += 1;
        for line in section.chunks(COLUMNS) {
            let width = COLUMNS * WIDTH / line.len();
            for (column, metric) in line.iter().enumerate() {
                panels.push(json!({
                    "id": panels.len() + 1,
                    "type": "timeseries",
                    "title": title(metric),
                    "description": metric.help,
                    "datasource": source(),
                    "gridPos": { "x": column * width, "y": top, "w": width, "h": HEIGHT },
                    "fieldConfig": { "defaults": { "unit": unit(metric), "min": 0 }, "overrides": [] },
                    "targets": targets(metric),
                }));
            }
            top += HEIGHT;
        }
    }
    let width = COLUMNS * WIDTH / QUEUE_PANELS.len();
    for (column, (title, names, aggregation, unit)) in QUEUE_PANELS.into_iter().enumerate() {
        let selector = SELECTOR.replace('}', &format!(",name=~\"{names}\"}}"));
        let query = format!(
            "{aggregation} by (keyspace, name) ({}{selector})",
            MACHINE.name
        );
        panels.push(json!({
            "id": panels.len() + 1, "type": "timeseries", "title": title,
            "description": MACHINE.help,
            "datasource": source(),
            "gridPos": { "x": column * width, "y": top, "w": width, "h": HEIGHT },
            "fieldConfig": { "defaults": { "unit": unit, "min": 0 }, "overrides": [] },
            "targets": [{ "refId": "A", "expr": query, "legendFormat": "{{keyspace}} {{name}}" }],
        }));
    }
    panels.push(door_row(panels.len() + 1, top + HEIGHT));
    panels
}

/// Returns whether the metric's value is a time since the Unix epoch.
fn is_moment(metric: &Metric) -> bool {
    metric.name.ends_with("_timestamp_seconds")
}

/// Returns whether a metric that is a moment normally lies in the future.
fn is_deadline(metric: &Metric) -> bool {
    metric.name.contains("_expiry_")
}

fn title(metric: &Metric) -> String {
    match (is_moment(metric), is_deadline(metric)) {
        (true, true) => format!("{}: time left", metric.title),
        (true, false) => format!("{}: age", metric.title),
        (false, _) => metric.title.to_owned(),
    }
}

/// Returns the queries of a metric's panel, which Grafana calls *targets*.
fn targets(metric: &Metric) -> Vec<Value> {
    let name = metric.name;
    let labels = ["instance"].iter().chain(metric.labels);
    let legend: Vec<String> = labels.map(|label| format!("{{{{{label}}}}}")).collect();
    let target = |id: &str, query: String, suffix: &str| {
        let legend = legend.join(" ") + suffix;
        json!({ "refId": id, "expr": query, "legendFormat": legend })
    };
    let rate = |suffix: &str| format!("rate({name}{suffix}{SELECTOR}[$__rate_interval])");
    let quantile = |level: f64| format!("histogram_quantile({level}, {})", rate("_bucket"));
    let query = match metric.source {
        // A moment would be drawn as the decades since 1970, so draw its distance from now. Zero means "never".
        Source::Gauge(_) if is_moment(metric) => match is_deadline(metric) {
            true => format!("({name}{SELECTOR} > 0) - time()"),
            false => format!("time() - ({name}{SELECTOR} > 0)"),
        },
        Source::Gauge(_) => format!("{name}{SELECTOR}"),
        Source::Counter(_) => rate(""),
        Source::Histogram(_) => {
            return vec![
                target("A", quantile(0.5), " p50"),
                target("B", quantile(0.99), " p99"),
            ];
        }
    };
    if metric.labels != ["code"] {
        return vec![target("A", query, "")];
    }
    // The label `code` has many values, and their series are mostly zero. To keep the legend short, show only the
    // nonzero series. If a node has none, show its sum, which is zero.
    let total = format!("sum by (instance) ({query})");
    let shown = format!("{query} > 0 or on (instance) {total}");
    vec![target("A", shown, "")]
}

/// Returns Grafana's name for the unit of a metric, which follows from the suffix of the metric's name.
fn unit(metric: &Metric) -> &'static str {
    let units = [
        ("_bytes_total", "binBps"),
        ("_seconds_total", "percentunit"),
        ("_total", "ops"),
        ("_bytes", "bytes"),
        ("_seconds", "s"),
        ("_ratio", "percentunit"),
    ];
    let unit = units
        .iter()
        .find(|(suffix, _)| metric.name.ends_with(suffix));
    unit.map_or("short", |(_, unit)| unit)
}
