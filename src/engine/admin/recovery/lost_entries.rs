//! A group whose machines have all stopped, because no member has some entries that they keep.

use super::nodes::Nodes;
use margay_types::{Index, NodeId};
use margay_wire::admin::KeptReport;
use std::collections::BTreeMap;

/// Most entries that a text names. The others are counted.
const ENTRIES_NAMED_MAX: usize = 8;

/// What the replicas of a group say about their kept entries. Empty unless one has stopped for lack of some.
#[derive(Debug, Default)]
pub struct LostEntries(pub BTreeMap<NodeId, KeptEntryStatus>);

/// What one replica says.
#[derive(Debug, Default)]
pub struct KeptEntryStatus {
    /// The entries for lack of which its machine has stopped.
    pub lost: Vec<Index>,
    /// Whether it may lack more than it lists.
    pub may_lack_more: bool,
    /// How far its machine has come, unless it has stopped.
    pub runs_at: Option<Index>,
    /// What it has of the entries that others have lost. `None` if it cannot say, because it is damaged.
    pub held: Option<Vec<Index>>,
}

impl LostEntries {
    /// The entries for lack of which the machine of this node has stopped.
    pub fn of(&self, node: NodeId) -> &[Index] {
        self.0.get(&node).map_or(&[], |it| &it.lost)
    }

    /// The first entry that a machine lacks.
    pub fn first(&self) -> Option<Index> {
        self.0
            .values()
            .filter_map(|it| it.lost.first())
            .min()
            .copied()
    }

    /// The nodes whose machines have not stopped, and have come as far as the lost entries.
    pub fn running(&self) -> Vec<NodeId> {
        let running = self
            .0
            .iter()
            .filter(|(_, it)| it.runs_at.is_some() && it.runs_at >= self.first());
        running.map(|(node, _)| *node).collect()
    }

    /// The other nodes that have, or may have, an entry that this one has lost.
    pub(super) fn holders(&self, node: NodeId) -> Vec<NodeId> {
        let is_lost = |index: &Index| self.of(node).binary_search(index).is_ok();
        let holds =
            |it: &KeptEntryStatus| it.held.as_ref().is_none_or(|held| held.iter().any(is_lost));
        let holders = self
            .0
            .iter()
            .filter(|(other, it)| **other != node && holds(it));
        holders.map(|(node, _)| *node).collect()
    }

    /// Why the entries that this node has lost must not be given up yet.
    pub fn objection(&self, node: NodeId, nodes: &Nodes) -> Option<String> {
        let holders = Some(self.holders(node)).filter(|it| !it.is_empty())?;
        Some(format!(
            "{} may still have entries that {} lacks: let the nodes reach each other, and damaged replicas be \
             repaired or replaced",
            nodes.names(&holders),
            nodes.name(node)
        ))
    }

    /// Names the entries that this node has lost.
    pub fn describe(&self, node: NodeId) -> String {
        let more = match self.0.get(&node).is_some_and(|it| it.may_lack_more) {
            true => ", and later ones that no member has sent either",
            false => "",
        };
        format!("kept {}{more}", format_entries(self.of(node)))
    }
}

impl From<KeptReport> for KeptEntryStatus {
    fn from(report: KeptReport) -> Self {
        let waits = report.is_stopped && report.rebuilding_at.is_some();
        Self {
            lost: if waits { report.lost } else { Vec::new() },
            may_lack_more: report.may_lack_more,
            runs_at: (!report.is_stopped).then_some(report.applied),
            held: Some(report.held),
        }
    }
}

/// `entry 5`, or `entries 5, 9 and 20 more`.
pub fn format_entries(entries: &[Index]) -> String {
    let named = entries.iter().take(ENTRIES_NAMED_MAX).map(Index::to_string);
    let named = named.collect::<Vec<_>>().join(", ");
    match entries.len() {
        1 => format!("entry {named}"),
        ..=ENTRIES_NAMED_MAX => format!("entries {named}"),
        count => format!("entries {named} and {} more", count - ENTRIES_NAMED_MAX),
    }
}
