//! Builds the output that `margay dev` prints once its cluster is running: the nodes, and example commands to try.

use super::folder::DevFolder;
use super::nodes::DevNode;
use super::own_machines;
use super::tls::DevTls;
use crate::terminal::{columns, shell_word};
use margay_engine::codes::program;
use margay_json::Catalog;
use serde::Serialize;
use std::path::{Path, PathBuf};

/// The description of the running cluster, which is also the JSON output. `cluster` is the cluster's id, and `name` is
/// its name.
#[derive(Serialize)]
pub(super) struct Report {
    pub(super) cluster: String,
    pub(super) name: &'static str,
    pub(super) folder: String,
    /// The name of the general key-value keyspace (`kv`); null if `dev` could not create it.
    pub(super) keyspace: Option<&'static str>,
    /// The name of the keyspace for locks; null if `dev` could not create it.
    pub(super) locks: Option<&'static str>,
    /// The name of the keyspace for queues; null if `dev` could not create it.
    pub(super) queues: Option<&'static str>,
    /// The keyspaces for the binary's custom state machines. Each has the name of its machine.
    pub(super) own: Vec<&'static str>,
    /// The URL of the etcd proxy, if it was requested.
    pub(super) etcd: Option<String>,
    /// The paths of the administrator's certificate files, if TLS is enabled.
    pub(super) tls: Option<DevTls>,
    pub(super) endpoints: Vec<String>,
    pub(super) nodes: Vec<ReportNode>,
    pub(super) elapsed_ms: u128,
    /// The name of the keyspace for the `margay kv` examples; null if `dev` did not create it.
    pub(super) demo: Option<&'static str>,
    /// The URL of the JSON gateway, if it was requested.
    pub(super) gateway: Option<String>,
}

/// A node of the running cluster. `http` is the URL of its HTTP port, and `process` is its process id. `data` and `log`
/// are the paths of its data directory and its log file.
#[derive(Serialize)]
pub(super) struct ReportNode {
    name: String,
    address: String,
    http: Option<String>,
    process: Option<u32>,
    data: String,
    log: String,
}

impl ReportNode {
    pub(super) fn new(node: &DevNode) -> Self {
        let spec = &node.spec;
        Self {
            name: spec.name.clone(),
            address: spec.address.to_string(),
            http: spec.http.map(|address| format!("http://{address}/")),
            process: node.pid(),
            data: spec.data.display().to_string(),
            log: spec.log.display().to_string(),
        }
    }
}

/// Formats the report as text: the nodes and their addresses, followed by the commands to try next.
pub(super) fn text(report: &Report, folder: &DevFolder, catalog: &Catalog) -> String {
    let rows = report.nodes.iter().map(|node| {
        vec![
            node.name.clone(),
            node.address.clone(),
            node.http.clone().unwrap_or_default(),
            format!("process {}", node.process.unwrap_or_default()),
            format!("log {}", node.log),
        ]
    });
    let mut lines = vec![columns(rows)];
    if let Some(page) = report.nodes.iter().find_map(|node| node.http.as_ref()) {
        lines.push(format!(
            "In a browser: {page}   for Prometheus: {page}metrics"
        ));
    }
    lines.push("In another terminal:".to_owned());
    lines.extend(path_line());
    let endpoints = report.endpoints.join(",");
    lines.push(format!("  export MARGAY_ENDPOINTS={endpoints}"));
    lines.extend(report.tls.iter().flat_map(DevTls::example_commands));
    lines.extend(
        report
            .own
            .iter()
            .flat_map(|it| own_machines::call_examples(catalog, it)),
    );
    lines.extend(own_machines::keyspace_create_examples(catalog));
    if let Some(keyspace) = report.demo.or(report.keyspace) {
        lines.push(format!("  margay kv put {keyspace} greeting hello"));
        lines.push(format!("  margay kv get {keyspace} greeting"));
        lines.push(format!(
            "  margay kv watch {keyspace} greeting --after 0 --count 1"
        ));
    }
    if let Some(keyspace) = report.demo {
        lines.push(format!(
            "  margay kv put {keyspace} session alive --ttl 30s"
        ));
    }
    if report.locks.is_some() {
        lines.push("  margay lock nightly -- printenv MARGAY_FENCE".to_owned());
    }
    if report.queues.is_some() {
        lines.push("  margay queue push jobs hello".to_owned());
        lines.push("  margay queue work jobs --count 1 -- cat".to_owned());
    }
    if let Some(url) = &report.etcd {
        lines.push(format!("  etcdctl --endpoints '{url}' put greeting hello"));
        lines.push(format!("  etcdctl --endpoints '{url}' get greeting"));
        // The key is `greeting` in base64.
        let body = r#"{"key":"Z3JlZXRpbmc="}"#;
        lines.push(format!("  curl '{url}/v3/kv/range' -d '{body}'"));
    }
    if let Some((url, keyspace)) = report.gateway.as_ref().zip(report.keyspace) {
        let body = r#"{"key":"greeting","value":"hello"}"#;
        lines.push(format!(
            "  curl '{url}/v1/{keyspace}/commands/Put' -d '{body}'"
        ));
    }
    for verb in ["status", "health", "keyspace list", "group list"] {
        lines.push(format!("  margay {verb}"));
    }
    lines.push(if folder.will_be_removed() {
        "Ctrl-C stops the nodes and removes their data.".to_owned()
    } else {
        "Ctrl-C stops the nodes and keeps their data.".to_owned()
    });
    program::short_commands(&lines.join("\n"))
}

/// Returns an `export PATH=..` line that lets a shell find this program. Returns `None` unless the program was started
/// by a path with a directory, as under `cargo run`.
fn path_line() -> Option<String> {
    let started_as = PathBuf::from(std::env::args_os().next()?);
    let folder = started_as.parent().filter(|it| *it != Path::new(""))?;
    let folder = std::path::absolute(folder).ok()?;
    let folder = shell_word::quoted(&folder.to_string_lossy());
    Some(format!("  export PATH={folder}:\"$PATH\""))
}
