//! What an operator should know although everything serves. It is no reason of `health`: a cluster for tests may live
//! in memory, and a drain may be intended.

use super::groups::GroupOverview;
use super::outage::outage;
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

/// A verb that has done its work spends at most this long on finding its warnings.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(4);

/// A risk on one node, or in the zone of that node.
#[derive(Debug, Serialize)]
pub(crate) struct Warning {
    code: u16,
    title: &'static str,
    /// 0 for an endpoint that is no node of the cluster.
    node: u16,
    address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
}

impl Warning {
    pub(super) fn all(snapshot: &ClusterSnapshot, groups: &[GroupOverview<'_>]) -> Vec<Self> {
        let disks = snapshot.up().filter_map(|(node, status)| {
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
            let text = program::commands(&format!(
                "when its host is ready: `margay node undrain {}`",
                row.node
            ));
            Self::new(snapshot, Code::DrainForgotten, row.node, Some(text))
        });
        disks
            .chain(drained)
            .chain(Self::of_shortages(snapshot, groups))
            .chain(Self::of_zones(snapshot, groups))
            .collect()
    }

    /// Prints a warning for each keyspace that has too few replicas. The verb that calls this has succeeded already, so
    /// a cluster that does not answer is no error.
    pub(crate) fn print_shortages(console: &Console, globals: &Globals) {
        let deadline = Deadline::after(globals.timeout().min(SNAPSHOT_TIMEOUT));
        if let Ok(snapshot) = ClusterSnapshot::of(&globals.addresses(), deadline) {
            for warning in Self::of_shortages(&snapshot, &GroupOverview::all(&snapshot)) {
                console.warn(&warning.to_string());
            }
        }
    }

    fn of_shortages(snapshot: &ClusterSnapshot, groups: &[GroupOverview<'_>]) -> Vec<Self> {
        let warning = |(node, text)| Self::new(snapshot, Code::NodeStopsGroups, node, Some(text));
        shortages(snapshot, groups)
            .into_iter()
            .map(warning)
            .collect()
    }

    fn of_zones(snapshot: &ClusterSnapshot, groups: &[GroupOverview<'_>]) -> Vec<Self> {
        let mut zones: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
        for NodeRow { zone, node, .. } in snapshot.member_rows().filter(|it| !it.zone.is_empty()) {
            zones.entry(zone).or_default().push(*node);
        }
        // Is there a placement in which no zone has more than a minority?
        let is_avoidable = |group| {
            let at = groups.binary_search_by_key(&group, |it| it.group);
            let voters = at.map_or(0, |at| groups[at].voters().count());
            let minority = voters.saturating_sub(1) / 2;
            minority > 0
                && zones
                    .values()
                    .map(|it| it.len().min(minority))
                    .sum::<usize>()
                    >= voters
        };
        let warning = |(zone, nodes): (&&str, &Vec<NodeId>)| {
            // The others stop because a voter is unwell, which has a reason of its own.
            let outages = outage(snapshot, groups, nodes, |_, _| true).into_iter();
            let misplaced = outages.filter(|it| {
                it.left.len() + it.lacking.len() < it.needed && is_avoidable(it.group)
            });
            let count = misplaced.count();
            let text = format!(
                "{} would stop without zone {zone}: `margay group rebalance --apply`",
                counted(count, "group")
            );
            (count > 0).then(|| {
                Self::new(
                    snapshot,
                    Code::ZoneStopsGroups,
                    nodes[0],
                    Some(program::commands(&text)),
                )
            })
        };
        zones.iter().filter_map(warning).collect()
    }

    /// Returns a warning about an endpoint that is no node of the cluster.
    pub(super) fn of_endpoint(code: Code, endpoint: &str, text: String) -> Self {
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
