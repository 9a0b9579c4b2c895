//! Fetches and formats how the nodes use TLS, for `margay status`, `margay access` and a node's web page. Also has two
//! helpers for requests about access roles.
//!
//! A node may run two child processes that have their own certificates: a *door* (etcd proxy) and a *gateway* (JSON
//! proxy).

use super::operator_failure::endpoint_failure;
use super::parallel::in_parallel;
use super::snapshot::ClusterSnapshot;
use crate::terminal::{Globals, counted, date, time};
use margay_client::operator::{Deadline, ask};
use margay_doors::Roles;
use margay_engine::codes::{Code, Failure};
use margay_wire::admin::security::{PlainSpeaker, SecurityReport, SecurityRequest};
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

/// The JSON output for the TLS state of a node.
#[derive(Debug, Serialize)]
pub(crate) struct SecurityOverview {
    pub(crate) node: u16,
    /// Whether the node listens on an address other than loopback, so that other hosts can reach its port.
    exposed: bool,
    /// Whether the node has TLS, but runs a door without TLS.
    plain_door: bool,
    /// The earliest expiry among the certificates of both child processes (door and gateway), in seconds since 1970.
    door_expiry_seconds: Option<u64>,
    #[serde(flatten)]
    pub(crate) report: SecurityReport,
}

impl SecurityOverview {
    /// Asks all nodes that are up for their TLS state. After an error, the mode is `unknown`.
    pub(crate) fn all(snapshot: &ClusterSnapshot, deadline: Deadline) -> Vec<Self> {
        let nodes: Vec<_> = snapshot.up().collect();
        in_parallel(&nodes, |(node, status)| {
            let answer = ask(
                snapshot.contact_address(node),
                &SecurityRequest::default(),
                deadline,
            );
            let report = answer.unwrap_or_else(|_| {
                let mut report = SecurityReport::default();
                report.mode = "unknown".to_owned();
                report
            });
            let state = snapshot.services.get(&node.node);
            let door_url = state.and_then(|it| it.services.door_url.as_deref());
            let listen = status.address.parse::<SocketAddr>();
            Self {
                node: node.node.number(),
                exposed: listen.is_ok_and(|it| !it.ip().to_canonical().is_loopback()),
                plain_door: report.expiry_seconds.is_some()
                    && door_url.is_some_and(|it| it.starts_with("http://")),
                door_expiry_seconds: state.and_then(|it| it.child_expiry_seconds),
                report,
            }
        })
    }

    /// Returns the earliest expiry among the certificates of the node and its child processes, and whether that
    /// certificate belongs to a child.
    fn earliest_expiry(&self) -> Option<(u64, bool)> {
        let node_expiry = self.report.expiry_seconds.map(|it| (it, false));
        let child_expiry = self.door_expiry_seconds.map(|it| (it, true));
        node_expiry.into_iter().chain(child_expiry).min()
    }

    /// Formats the TLS state of the cluster, with these lines:
    ///
    /// * one for each TLS mode in use
    /// * one for the certificate that expires first
    /// * one for each reported use of plain text, by a remote host or by a door
    /// * if no plain text was reported, a line that says so (only if some node has the mode `mixed` and none has `off`)
    ///
    /// Returns no lines if no node has a certificate or listens beyond loopback.
    pub(crate) fn lines(all: &[Self]) -> Vec<String> {
        if all
            .iter()
            .all(|it| it.earliest_expiry().is_none() && !it.exposed)
        {
            return Vec::new();
        }
        let mut modes: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for it in all {
            modes
                .entry(&it.report.mode)
                .or_default()
                .push(it.node.to_string());
        }
        let mode_line = |(mode, nodes): (&&str, &Vec<String>)| {
            let location = (modes.len() > 1).then(|| format!(" at node {}", nodes.join(" ")));
            let meaning = match *mode {
                "off" | "mixed" => format!(
                    ": whoever reaches the port can do everything ({})",
                    Code::Unprotected
                ),
                _ => String::new(),
            };
            format!("TLS {mode}{}{meaning}", location.unwrap_or_default())
        };
        let mut lines: Vec<String> = modes.iter().map(mode_line).collect();
        let expiries = all
            .iter()
            .filter_map(|it| Some((it.earliest_expiry()?, it.node)));
        lines.extend(expiries.min().map(|((seconds, is_of_child), node)| {
            let location = if is_of_child {
                "the door or gateway of "
            } else {
                ""
            };
            format!(
                "the first certificate expires on {}, at {location}node {node}",
                date(seconds)
            )
        }));
        let plain = all.iter().flat_map(|it| {
            it.report
                .plain
                .iter()
                .map(|remote| plain_text_line(it.node, remote))
        });
        let doors = all
            .iter()
            .filter(|it| it.plain_door)
            .map(|Self { node, .. }| {
                format!("plain text at node {node}: its door; see `etcd.options`")
            });
        let plain: Vec<String> = plain.chain(doors).collect();
        if plain.is_empty() && modes.contains_key("mixed") && !modes.contains_key("off") {
            lines.push("nobody has spoken plain text lately".to_owned());
        }
        [lines, plain].concat()
    }
}

/// Formats the line about a remote host that has, or recently had, connections to `node` without TLS.
fn plain_text_line(node: u16, remote: &PlainSpeaker) -> String {
    let when = match remote.connections {
        0 => format!(
            "until {} ago",
            time(remote.closed_ms.next_multiple_of(1_000))
        ),
        count => counted(count as usize, "connection"),
    };
    format!(
        "plain text at node {node}: {} {}, {when}",
        remote.kind, remote.host
    )
}

/// Starts to track the cluster's role grants. A door or gateway needs them to check the roles of its own clients.
///
/// # Errors
/// Fails if no node supplies the grants.
pub(crate) fn follow_roles(globals: &Globals) -> Result<Arc<Roles>, Failure> {
    Roles::follow(globals.addresses(), globals.timeout()).map_err(endpoint_failure)
}
