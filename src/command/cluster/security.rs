//! How the nodes protect their connections, as `status` and `access` show it.

use super::operator_failure::endpoint_failure;
use super::parallel::at_once;
use super::survey::Survey;
use crate::terminal::{Globals, counted, date, refused, time};
use margay_client::operator::{Deadline, OperatorError, ask};
use margay_doors::Roles;
use margay_engine::codes::{Code, Failure};
use margay_types::Rules;
use margay_wire::Refusal;
use margay_wire::admin::ServicesRequest;
use margay_wire::admin::security::{PlainSpeaker, SecurityReport, SecurityRequest};
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

/// The security of a node, for programs.
#[derive(Debug, Serialize)]
pub(crate) struct SecurityOverview {
    pub(crate) node: u16,
    /// Whether other machines can reach its port.
    exposed: bool,
    /// Whether it has TLS, and runs a door that has none.
    plain_door: bool,
    #[serde(flatten)]
    pub(crate) report: SecurityReport,
}

impl SecurityOverview {
    /// Asks the nodes that are up. One of an older version has no TLS.
    pub(crate) fn all(survey: &Survey, deadline: Deadline) -> Vec<Self> {
        let nodes: Vec<_> = survey.up().collect();
        at_once(&nodes, |(node, status)| {
            let asked = ask(survey.reach(node), &SecurityRequest::default(), deadline);
            let report = asked.unwrap_or_else(|error| {
                let is_older = error.refusal() == Some(&Refusal::BadRequest);
                let mut report = SecurityReport::default();
                report.mode = if is_older { "off" } else { "unknown" }.to_owned();
                report
            });
            let door_url = || {
                ask(survey.reach(node), &ServicesRequest::default(), deadline)
                    .ok()?
                    .door_url
            };
            let listen = status.address.parse::<SocketAddr>();
            Self {
                node: node.node.number(),
                exposed: listen.is_ok_and(|it| !it.ip().to_canonical().is_loopback()),
                plain_door: report.expiry_seconds.is_some()
                    && door_url().is_some_and(|it| it.starts_with("http://")),
                report,
            }
        })
    }

    /// A line for each mode, and one for each who speaks plain text. Nothing for a cluster on one machine without TLS.
    pub(crate) fn lines(all: &[Self]) -> Vec<String> {
        if all
            .iter()
            .all(|it| it.report.expiry_seconds.is_none() && !it.exposed)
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
            let place = (modes.len() > 1).then(|| format!(" at node {}", nodes.join(" ")));
            let meaning = match *mode {
                "off" | "mixed" => format!(
                    ": whoever reaches the port can do everything ({})",
                    Code::Unprotected
                ),
                _ => String::new(),
            };
            format!("TLS {mode}{}{meaning}", place.unwrap_or_default())
        };
        let mut lines: Vec<String> = modes.iter().map(mode_line).collect();
        let expiries = all
            .iter()
            .filter_map(|it| Some((it.report.expiry_seconds?, it.node)));
        lines.extend(expiries.min().map(|(seconds, node)| {
            format!(
                "the first certificate expires on {}, at node {node}",
                date(seconds)
            )
        }));
        let plain = all
            .iter()
            .flat_map(|it| it.report.plain.iter().map(|who| plain_line(it.node, who)));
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

fn plain_line(node: u16, who: &PlainSpeaker) -> String {
    let when = match who.connections {
        0 => format!("until {} ago", time(who.closed_ms.next_multiple_of(1_000))),
        count => counted(count as usize, "connection"),
    };
    format!(
        "plain text at node {node}: {} {}, {when}",
        who.kind, who.host
    )
}

/// The failure of a request for grants or the audit, which a cluster with older rules does not know yet.
pub(crate) fn access_failure(error: OperatorError, needed: Rules) -> Failure {
    if error.refusal() != Some(&Refusal::BadRequest) {
        return endpoint_failure(error);
    }
    let reason = format!("this needs rules {needed}, but older ones are in force");
    refused::because(reason)
        .remedy("margay upgrade finalize   puts them in force once all nodes run the new version")
}

/// Follows the grants, for a door or a gateway at which they hold for callers.
///
/// # Errors
/// No node tells them.
pub(crate) fn caller_roles(globals: &Globals) -> Result<Arc<Roles>, Failure> {
    Roles::follow(globals.addresses(), globals.timeout()).map_err(|error| {
        match error.refusal() == Some(&Refusal::BadRequest) {
            true => {
                refused::because("--caller-roles needs nodes of this version: upgrade them first")
            }
            false => endpoint_failure(error),
        }
    })
}
