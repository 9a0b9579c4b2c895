//! A group whose machines have all stopped, because no member has some entries that they keep.

use super::nodes::Nodes;
use super::steps::{Runner, insist};
use crate::cluster::{Named, at_once, entries_in_words, operator_failure};
use margay_engine::codes::Failure;
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::{KeptReport, KeptRequest, RemainsState, Survivor};
use std::collections::BTreeMap;

/// What the replicas of a group say about their kept entries. Empty unless one has stopped for lack of some.
#[derive(Debug, Default)]
pub(super) struct LostEntries(pub(super) BTreeMap<NodeId, Told>);

/// What one replica says.
#[derive(Debug, Default)]
pub(super) struct Told {
    /// The entries for lack of which its machine has stopped.
    pub(super) lost: Vec<Index>,
    /// Whether it may lack more than it lists.
    pub(super) may_lack_more: bool,
    /// How far its machine has come, unless it has stopped.
    pub(super) runs_at: Option<Index>,
    /// What it has of the entries that others have lost. `None` if it cannot say, because it is damaged.
    pub(super) held: Option<Vec<Index>>,
}

impl LostEntries {
    /// Asks these replicas what they have lost, and then what they have of that.
    ///
    /// # Errors
    /// If a node that ran a moment ago does not answer.
    pub(super) fn ask(
        group: GroupId,
        replicas: &[&Survivor],
        runner: &Runner<'_>,
    ) -> Result<Self, Failure> {
        let mut sought = Vec::new();
        // What is lost may change between the two rounds. Then it is asked again.
        loop {
            let asked = KeptRequest::new(group, sought.clone());
            let told = at_once(replicas, |it| ask_replica(it, &asked, runner));
            let told = told.into_iter().collect::<Result<BTreeMap<_, _>, _>>()?;
            let lost = told.values().flat_map(|it| &it.lost);
            if lost.clone().next().is_none() {
                return Ok(Self::default());
            }
            if lost.clone().all(|it| sought.binary_search(it).is_ok()) {
                return Ok(Self(told));
            }
            sought.extend(lost);
            sought.sort_unstable();
            sought.dedup();
        }
    }

    /// The entries for lack of which the machine of this node has stopped.
    pub(super) fn of(&self, node: NodeId) -> &[Index] {
        self.0.get(&node).map_or(&[], |it| &it.lost)
    }

    /// The first entry that a machine lacks.
    pub(super) fn first(&self) -> Option<Index> {
        self.0
            .values()
            .filter_map(|it| it.lost.first())
            .min()
            .copied()
    }

    /// The nodes whose machines have not stopped, and have come as far as the lost entries.
    pub(super) fn running(&self) -> Vec<NodeId> {
        let running = self
            .0
            .iter()
            .filter(|(_, it)| it.runs_at.is_some() && it.runs_at >= self.first());
        running.map(|(node, _)| *node).collect()
    }

    /// The other nodes that have, or may have, an entry that this one has lost.
    pub(super) fn holders(&self, node: NodeId) -> Vec<NodeId> {
        let is_lost = |index: &Index| self.of(node).binary_search(index).is_ok();
        let holds = |it: &Told| it.held.as_ref().is_none_or(|held| held.iter().any(is_lost));
        let holders = self
            .0
            .iter()
            .filter(|(other, it)| **other != node && holds(it));
        holders.map(|(node, _)| *node).collect()
    }

    /// Why the entries that this node has lost must not be given up yet.
    pub(super) fn objection(&self, node: NodeId, nodes: &Nodes) -> Option<String> {
        let holders = Some(self.holders(node)).filter(|it| !it.is_empty())?;
        Some(format!(
            "{} may still have entries that {} lacks: let the nodes reach each other, and damaged replicas be \
             repaired or replaced",
            nodes.names(&holders),
            nodes.name(node)
        ))
    }

    /// Names the entries that this node has lost.
    pub(super) fn in_words(&self, node: NodeId) -> String {
        let more = match self.0.get(&node).is_some_and(|it| it.may_lack_more) {
            true => ", and later ones that no member has sent either",
            false => "",
        };
        format!("kept {}{more}", entries_in_words(self.of(node)))
    }
}

fn ask_replica(
    replica: &Survivor,
    asked: &KeptRequest,
    runner: &Runner<'_>,
) -> Result<(NodeId, Told), Failure> {
    let remains = &replica.remains;
    if remains.state == RemainsState::Damaged {
        return Ok((remains.node, Told::default()));
    }
    let address = runner
        .nodes
        .up
        .get(&remains.node)
        .map_or("", String::as_str);
    let told = match insist(address, asked, runner.deadline()) {
        Ok(report) => Told::from(report),
        // It is too old to keep entries, or its replica has just ended.
        Err(error) if error.refusal().is_some() => Told::default(),
        Err(error) => {
            return Err(operator_failure(error, Named::WithEndpoints).with("group", asked.group));
        }
    };
    Ok((remains.node, told))
}

impl From<KeptReport> for Told {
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
