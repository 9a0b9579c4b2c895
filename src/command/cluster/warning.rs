//! Finds risks that an operator should know about, although the cluster serves normally.
//!
//! A warning does not make `margay health` fail, because the situation may be intended. For example, a test cluster may
//! keep its data only in memory, and a node may be drained for maintenance.

use super::groups::GroupOverview;
use super::outage::find_outages;
use super::redundancy::shortages;
use super::snapshot::ClusterSnapshot;
use crate::terminal::{Console, Globals, counted};
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, program};
use margay_types::NodeId;
use margay_wire::admin::{Durability, IoSettings, NodeRow, NodeState};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The maximum time that `print_shortages` spends on asking the nodes for their state.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(4);

/// A risk that concerns a node, a zone (a set of nodes that may fail together), or an endpoint (an address that the
/// user has named).
#[derive(Debug, Serialize)]
pub(crate) struct Warning {
    code: u16,
    title: &'static str,
    /// The number of the node, or 0 for an endpoint that is not a node of the cluster. A warning about a zone names the
    /// zone's first node.
    node: u16,
    address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
}

impl Warning {
    /// Returns the warnings about data that is not durable, drained nodes, keyspaces with too few voters, and zones.
    pub(super) fn all(snapshot: &ClusterSnapshot, groups: &[GroupOverview<'_>]) -> Vec<Self> {
        let not_durable = snapshot.up().filter_map(|(node, status)| {
            let shard = status.shards.first()?;
            let code = match shard.durability {
                Durability::Memory => Code::DataInMemory,
                Durability::Unproven if shard.io.sync == IoSettings::WITHOUT_FLUSHES => {
                    Code::NoFlushes
                }
                Durability::Unproven | Durability::Proven => return None,
            };
            Some(Self::new(snapshot, code, node.node, None))
        });
        let drained = snapshot
            .member_rows()
            .filter(|it| it.state == NodeState::Draining && snapshot.status(it.node).is_some());
        let drained = drained.map(|row| {
            let text = program::rename_commands(&format!(
                "when its host is ready: `margay node undrain {}`",
                row.node
            ));
            Self::new(snapshot, Code::DrainForgotten, row.node, Some(text))
        });
        not_durable
            .chain(drained)
            .chain(Self::shortage_warnings(snapshot, groups))
            .chain(Self::zone_warnings(snapshot, groups))
            .collect()
    }

    /// Prints the warnings about keyspaces that have too few voters. Prints nothing if the cluster does not answer,
    /// because the calling subcommand has already done its work.
    pub(crate) fn print_shortages(console: &Console, globals: &Globals) {
        let deadline = Deadline::after(globals.timeout().min(SNAPSHOT_TIMEOUT));
        if let Ok(snapshot) = ClusterSnapshot::of(&globals.addresses(), deadline) {
            for warning in Self::shortage_warnings(&snapshot, &GroupOverview::all(&snapshot)) {
                console.warn(&warning.to_string());
            }
        }
    }

    /// Returns the warnings about keyspaces that have too few voters. If there are many such keyspaces, only the first
    /// ones get their own warning.
    fn shortage_warnings(snapshot: &ClusterSnapshot, groups: &[GroupOverview<'_>]) -> Vec<Self> {
        let warning = |(node, text)| Self::new(snapshot, Code::NodeStopsGroups, node, Some(text));
        shortages(snapshot, groups)
            .into_iter()
            .map(warning)
            .collect()
    }

    /// Returns a warning for each zone whose failure would cost groups their quorum. Counts only groups for which a
    /// better placement of the voters would avoid that.
    fn zone_warnings(snapshot: &ClusterSnapshot, groups: &[GroupOverview<'_>]) -> Vec<Self> {
        let mut zones: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
        for NodeRow { zone, node, .. } in snapshot.member_rows().filter(|it| !it.zone.is_empty()) {
            zones.entry(zone).or_default().push(*node);
        }
        // An outage is avoidable if the voters can be placed so that each zone has only a minority of them.
        let is_avoidable = |group| {
            let index = groups.binary_search_by_key(&group, |it| it.group);
            let voters = index.map_or(0, |index| groups[index].voters().count());
            let minority = voters.saturating_sub(1) / 2;
            minority > 0
                && zones
                    .values()
                    .map(|it| it.len().min(minority))
                    .sum::<usize>()
                    >= voters
        };
        // A rebalance cannot move replicas into a zone that is down.
        let is_down = |nodes: &[NodeId]| nodes.iter().all(|it| snapshot.status(*it).is_none());
        let advice = match zones.iter().find(|(_, nodes)| is_down(nodes)) {
            Some((zone, _)) => {
                format!("bring zone {zone} back first, because none of its nodes answers")
            }
            None => "`margay group rebalance --apply`".to_owned(),
        };
        let warning = |(zone, nodes): (&&str, &Vec<NodeId>)| {
            // Count only groups that have too few voters outside the zone. `find_outages` also lists groups that have
            // enough voters there, but unhealthy ones. That problem is reported separately.
            let outages = find_outages(snapshot, groups, nodes, |_, _| true).into_iter();
            let misplaced = outages.filter(|it| {
                it.connected_ready.len() + it.unready.len() < it.quorum && is_avoidable(it.group)
            });
            let count = misplaced.count();
            let text = format!(
                "{} would stop without zone {zone}: {advice}",
                counted(count, "group")
            );
            (count > 0).then(|| {
                Self::new(
                    snapshot,
                    Code::ZoneStopsGroups,
                    nodes[0],
                    Some(program::rename_commands(&text)),
                )
            })
        };
        zones.iter().filter_map(warning).collect()
    }

    /// Returns a warning about an endpoint that is not a node of the cluster.
    pub(super) fn for_endpoint(code: Code, endpoint: &str, text: String) -> Self {
        Self {
            code: code.number(),
            title: code.title(),
            node: 0,
            address: endpoint.to_owned(),
            text: Some(text),
        }
    }

    pub(super) fn new(
        snapshot: &ClusterSnapshot,
        code: Code,
        node: NodeId,
        text: Option<String>,
    ) -> Self {
        Self {
            code: code.number(),
            title: code.title(),
            node: node.number(),
            address: snapshot.address(node),
            text,
        }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            code,
            title,
            node,
            address,
            text,
        } = self;
        match node {
            0 => write!(formatter, "warning: M{code} endpoint {address}: {title}")?,
            _ => write!(
                formatter,
                "warning: M{code} node {node} ({address}): {title}"
            )?,
        }
        text.iter()
            .try_for_each(|text| write!(formatter, "; {text}"))
    }
}
