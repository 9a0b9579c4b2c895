//! The report that `margay upgrade` prints about the versions of a cluster, as JSON or as text.
//!
//! * The *rules* are the cluster-wide version, which determines what nodes may write and send.
//! * A *machine* is a state machine. Each has its own version.
//! * A node *offers* the versions that its binary supports.
//! * A version is *in force* if the cluster uses it. `margay upgrade finalize` puts newer versions in force.
//! * *Kept entries* are log entries that a machine keeps as part of its state. The output also calls them "live".

use crate::terminal::table;
use margay_types::GroupId;
use serde::Serialize;

/// The versions of the cluster's nodes and state machines.
#[derive(Serialize)]
pub(super) struct Report {
    /// Whether all nodes offer the same versions, those versions are in force, and all groups have been upgraded to
    /// them. Nodes that `--without` excludes are ignored.
    pub(super) is_current: bool,
    pub(super) rules_in_force: u16,
    pub(super) rules_offered: u16,
    pub(super) nodes: Vec<ReportNode>,
    pub(super) machines: Vec<ReportMachine>,
}

/// The versions of a node.
#[derive(Serialize)]
pub(super) struct ReportNode {
    pub(super) node: u16,
    pub(super) address: String,
    /// The node's version of Margay. Null if the node does not answer, or is excluded by
    /// `--without`.
    pub(super) binary: Option<String>,
    pub(super) rules_newest: Option<u16>,
    /// The number of the node's replicas whose groups have not been upgraded to the versions in force yet.
    pub(super) groups_behind: Option<u32>,
    /// Why the node's versions are missing, if they are.
    pub(super) reason: Option<String>,
}

/// The versions of a machine.
#[derive(Serialize)]
pub(super) struct ReportMachine {
    pub(super) name: String,
    /// The newest version that all nodes offer, ignoring the nodes that `--without` excludes. Null if a node that is
    /// not excluded lacks the machine, or has not reported its versions.
    pub(super) offered: Option<u32>,
    pub(super) in_force: Option<u32>,
    /// The newest version that any of the reporting nodes offers.
    pub(super) newest: Option<u32>,
    /// The addresses of the nodes that have reported their versions, and lack the version `newest`.
    pub(super) lacked_by: Vec<String>,
    /// Each kept entry was applied by some version of the machine. This is the oldest such version on the nodes that
    /// answer.
    pub(super) oldest_live: Option<u32>,
    /// A group with a kept entry that was applied by the version `oldest_live`.
    pub(super) oldest_live_group: Option<GroupId>,
    /// The nodes of `lacked_by`, as names for the text output.
    #[serde(skip)]
    pub(super) lacking: Vec<String>,
    /// Whether all nodes that report their types offer the same data types for the machine, and these types are not in
    /// force yet.
    pub(super) has_new_types: bool,
    /// A description of the nodes whose data types for the machine differ, if there are any.
    pub(super) types_differ: Option<String>,
    /// Descriptions of the machine's data types that have values which Margay's encoding cannot represent.
    pub(super) flaws: Vec<String>,
}

impl Report {
    pub(super) fn has_new_types(&self) -> bool {
        self.machines.iter().any(|it| it.has_new_types)
    }
}

impl ReportMachine {
    /// Describes the nodes that lack the machine's newest version, or else the nodes whose types differ. Returns `None`
    /// if all nodes agree.
    pub(super) fn mismatch_text(&self) -> Option<String> {
        let Some(version) = self.newest.filter(|_| !self.lacked_by.is_empty()) else {
            return self.types_differ.clone();
        };
        Some(format!(
            "version {version} is missing on {}",
            self.lacking.join(", ")
        ))
    }
}

/// Describes which versions `margay upgrade finalize` would put in force.
pub(super) fn pending_upgrades_text(report: &Report) -> String {
    let rules = (report.rules_in_force < report.rules_offered).then(|| {
        format!(
            "rules {} to {}",
            report.rules_in_force, report.rules_offered
        )
    });
    let machines = report.machines.iter().filter_map(|machine| {
        let offered = machine.offered.filter(|it| machine.in_force < Some(*it))?;
        Some(format!("machine {} to version {offered}", machine.name))
    });
    let types = report.machines.iter().filter(|it| it.has_new_types);
    rules
        .into_iter()
        .chain(machines)
        .chain(types.map(|it| format!("the types of machine {}", it.name)))
        .collect::<Vec<_>>()
        .join(", ")
}

pub(super) fn text(report: &Report) -> String {
    let or_dash = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    let header = [
        "NODE",
        "ADDRESS",
        "MARGAY",
        "OFFERS RULES",
        "IN FORCE",
        "GROUPS BEHIND",
        "",
    ];
    let nodes = report.nodes.iter().map(|node| {
        vec![
            node.node.to_string(),
            node.address.clone(),
            or_dash(node.binary.clone()),
            or_dash(node.rules_newest.map(|it| it.to_string())),
            report.rules_in_force.to_string(),
            or_dash(node.groups_behind.map(|it| it.to_string())),
            node.reason.clone().unwrap_or_default(),
        ]
    });
    let mut parts = vec![table(&header, nodes)];
    let machines = report.machines.iter().map(|machine| {
        let oldest = machine.oldest_live.zip(machine.oldest_live_group);
        vec![
            machine.name.clone(),
            or_dash(machine.offered.map(|it| it.to_string())),
            or_dash(machine.in_force.map(|it| it.to_string())),
            or_dash(oldest.map(|(version, group)| format!("{version} (group {group})"))),
            machine
                .mismatch_text()
                .or(machine
                    .has_new_types
                    .then(|| "its types are not in force yet".to_owned()))
                .unwrap_or_default(),
        ]
    });
    if !report.machines.is_empty() {
        let header = ["MACHINE", "OFFERED BY ALL", "IN FORCE", "OLDEST LIVE", ""];
        parts.push(table(&header, machines));
    }
    for machine in &report.machines {
        parts.extend(
            machine
                .flaws
                .iter()
                .map(|it| format!("warning: machine {}: {it}", machine.name)),
        );
    }
    parts.join("\n\n")
}
