//! Evaluates the replicas' reports about lost *kept entries*. A kept entry is a log entry that a state machine retains
//! as part of its state.
//!
//! If no member of a group has a readable copy of such an entry, the state machines cannot be rebuilt, and they stop.
//! An operator can then force a recovery, which gives the entry up. Before that, the recovery must check that no other
//! replica still has the entry.

use super::nodes::Nodes;
use margay_types::{Index, NodeId};
use margay_wire::admin::KeptReport;
use std::collections::BTreeMap;

/// The maximum number of entries that a message lists by index. Further entries are only counted.
const ENTRIES_LISTED_MAX: usize = 8;

/// The reports of a group's replicas about their kept entries (log entries that the machine retains as state), by node.
/// The map is empty unless a machine has stopped because such entries are lost.
#[derive(Debug, Default)]
pub struct LostEntries(pub BTreeMap<NodeId, KeptEntryStatus>);

/// The report of one replica about its kept entries (log entries that the machine retains as state).
#[derive(Debug, Default)]
pub struct KeptEntryStatus {
    /// The indexes of the lost entries that have stopped the replica's machine.
    pub lost: Vec<Index>,
    /// Whether the replica may lack more entries than `lost` lists.
    pub may_lack_more: bool,
    /// The last index that the replica's machine has applied, or `None` if the machine has stopped.
    pub applied_if_running: Option<Index>,
    /// Of the entries that other replicas have lost, those that this replica still has in its log or has applied to its
    /// state. `None` if that is unknown, because the replica is damaged or its node refused the request.
    pub held: Option<Vec<Index>>,
}

impl LostEntries {
    /// Returns the indexes of the lost entries that have stopped the machine on `node`.
    pub fn lost_on(&self, node: NodeId) -> &[Index] {
        self.0.get(&node).map_or(&[], |it| &it.lost)
    }

    /// Returns the lowest index that any replica reports as lost.
    pub fn first_lost(&self) -> Option<Index> {
        self.0
            .values()
            .filter_map(|it| it.lost.first())
            .min()
            .copied()
    }

    /// Returns the nodes whose machines are still running, and have applied the log at least up to the first lost
    /// entry.
    pub fn running_nodes(&self) -> Vec<NodeId> {
        let running = self.0.iter().filter(|(_, it)| {
            it.applied_if_running.is_some() && it.applied_if_running >= self.first_lost()
        });
        running.map(|(node, _)| *node).collect()
    }

    /// Returns the other nodes that have, or may have, an entry that `node` has lost.
    pub(super) fn holders(&self, node: NodeId) -> Vec<NodeId> {
        let is_lost = |index: &Index| self.lost_on(node).binary_search(index).is_ok();
        let holds =
            |it: &KeptEntryStatus| it.held.as_ref().is_none_or(|held| held.iter().any(is_lost));
        let holders = self
            .0
            .iter()
            .filter(|(other, it)| **other != node && holds(it));
        holders.map(|(node, _)| *node).collect()
    }

    /// Returns a message for the operator if another node may still have an entry that `node` has lost. The recovery
    /// must not give up the entries in that case.
    pub fn objection(&self, node: NodeId, nodes: &Nodes) -> Option<String> {
        let holders = Some(self.holders(node)).filter(|it| !it.is_empty())?;
        Some(format!(
            "{} may still have entries that {} lacks: let the nodes reach each other, and damaged replicas be \
             repaired or replaced",
            nodes.labels(&holders),
            nodes.name(node)
        ))
    }

    /// Returns a phrase that lists the entries that `node` has lost, such as `kept entries 5, 9`.
    pub fn describe(&self, node: NodeId) -> String {
        let more = match self.0.get(&node).is_some_and(|it| it.may_lack_more) {
            true => ", and later ones that no member has sent either",
            false => "",
        };
        format!("kept {}{more}", format_entries(self.lost_on(node)))
    }
}

impl From<KeptReport> for KeptEntryStatus {
    /// Converts a node's report. Its lost entries count only if the machine stopped while it was being rebuilt from its
    /// kept entries.
    fn from(report: KeptReport) -> Self {
        let stopped_in_rebuild = report.is_stopped && report.rebuilding_at.is_some();
        Self {
            lost: if stopped_in_rebuild {
                report.lost
            } else {
                Vec::new()
            },
            may_lack_more: report.may_lack_more,
            applied_if_running: (!report.is_stopped).then_some(report.applied),
            held: Some(report.held),
        }
    }
}

/// Formats entry indexes for a message, as in `entry 5` or `entries 5, 9`. A long list is cut short, and ends like
/// `and 20 more`.
pub fn format_entries(entries: &[Index]) -> String {
    let listed = entries
        .iter()
        .take(ENTRIES_LISTED_MAX)
        .map(Index::to_string);
    let listed = listed.collect::<Vec<_>>().join(", ");
    match entries.len() {
        1 => format!("entry {listed}"),
        ..=ENTRIES_LISTED_MAX => format!("entries {listed}"),
        count => format!("entries {listed} and {} more", count - ENTRIES_LISTED_MAX),
    }
}
