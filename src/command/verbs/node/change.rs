//! Provides the steps shared by the subcommands that change one row of the node table: finding the row, checking the
//! node, requesting the change, and reporting the result.
//!
//! The *node table* lists the cluster's nodes, each with its address and membership state. A row identifies its node by
//! the *incarnation*, which is the id of the node's data directory. When a node leaves or is removed, its row stays in
//! the state *gone*. Such a row may be dropped when the table is full.

use crate::cluster::changes::ReportMove;
use crate::cluster::node_tables::{
    POLL_PAUSE, change_table, fetch_table, leader_table, refusal_failure, row_name,
};
use crate::cluster::{
    AddressSource, ClusterSnapshot, GroupOverview, LossPolicy, NamedNode, Outage, attempts,
    find_outages, node_name, operator_failure, retry,
};
use crate::terminal::{Globals, counted, refused};
use clap::Args;
use margay_client::operator::{self, Deadline, OperatorError, node_info};
use margay_engine::codes::{Code, Failure};
use margay_types::{Incarnation, NodeId};
use margay_wire::admin::{
    Formation, MapNode, Move, NodeChange, NodeChangeRequest, NodeChanged, NodeInfo,
    NodeInfoRequest, NodeRefusal, NodeRow, NodeState, NodeTable,
};
use serde::Serialize;
use std::fmt::Display;
use std::time::Duration;

/// The timeout of a request to a single node that may be down.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The node that a verb is about.
#[derive(Args, Debug)]
pub(super) struct Target {
    /// The node: its number or its address, from `margay node list`
    #[arg(value_name = "NODE")]
    pub(super) node: NamedNode,

    /// Only show what would be done
    #[arg(long)]
    pub(super) dry_run: bool,
}

/// The JSON output, which describes a node after a change.
#[derive(Serialize)]
pub(super) struct Report {
    dry_run: bool,
    node: u16,
    address: String,
    zone: String,
    /// The node's membership state: `joining`, `active`, `draining`, `leaving` or `gone`.
    life: String,
    /// In a dry run of `node leave`, the planned moves of replicas.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    moves: Vec<ReportMove>,
}

impl Report {
    pub(super) fn new(row: &NodeRow, dry_run: bool) -> Self {
        Self {
            dry_run,
            node: row.node.number(),
            address: row.address.clone(),
            zone: row.zone.clone(),
            life: row.state.to_string(),
            moves: Vec::new(),
        }
    }

    pub(super) fn with_moves(self, moves: &[Move]) -> Self {
        let moves = moves.iter().map(ReportMove::from).collect();
        Self { moves, ..self }
    }
}

impl Target {
    /// Fetches the row of the named node. The node may already be gone.
    pub(super) fn row(&self, globals: &Globals) -> Result<NodeRow, Failure> {
        find_row(&table(&globals.addresses(), globals)?, &self.node)
    }

    /// Applies a change to the named node, or only plans it with `--dry-run`. The closure builds the change from the
    /// node's incarnation. Returns the node's row after the change, and the cluster's answer.
    pub(super) fn change(
        &self,
        globals: &Globals,
        change: impl FnOnce(Incarnation) -> NodeChange,
    ) -> Result<(NodeRow, NodeChanged), Failure> {
        let node = self.row(globals)?.incarnation;
        let changed = request_change(&globals.addresses(), globals, change(node), self.dry_run)?;
        Ok((row_of(&changed.table, node)?, changed))
    }

    /// Calls [`state_text`] with this command's `--dry-run` flag.
    pub(super) fn state_text(&self, row: &NodeRow, what: impl Display) -> String {
        state_text(row, self.dry_run, what)
    }
}

/// Formats a sentence such as `node 2 (10.0.0.2:7400) is draining`. In a dry run, "is" becomes "would be".
pub(super) fn state_text(row: &NodeRow, dry_run: bool, what: impl Display) -> String {
    let verb = if dry_run { "would be" } else { "is" };
    format!("{} {verb} {what}", row_name(row))
}

/// Waits until a node is no longer in the state `transient`, for example `Joining`, and returns the node's new row.
/// Fails if the node is still in that state at the timeout.
pub(super) fn wait_for_row(
    globals: &Globals,
    row: &NodeRow,
    transient: NodeState,
) -> Result<NodeRow, Failure> {
    for () in attempts(globals.deadline(), POLL_PAUSE) {
        let current = row_of(&table(&globals.addresses(), globals)?, row.incarnation)?;
        if current.state != transient {
            return Ok(current);
        }
    }
    let reason = match fetch_table(&row.address, Deadline::after(PROBE_TIMEOUT)) {
        Err(_) => format!("it is still {transient}, and does not answer"),
        Ok(known) => match known.held_count {
            Some(count @ 1..) => {
                format!("it still holds {}", counted(count as usize, "replica"))
            }
            Some(0) | None => format!("it is still {transient}"),
        },
    };
    Err(Failure::new(Code::NodeNotDone)
        .with("node", row_name(row))
        .with("reason", reason)
        .remedy("margay health   shows what it waits for"))
}

/// Fetches the node table from the leader of the cluster's metadata group.
pub(super) fn table(endpoints: &[String], globals: &Globals) -> Result<NodeTable, Failure> {
    leader_table(endpoints, globals.deadline())
}

/// Asks the cluster to make a change to the node table, or only to plan the change if `dry_run` is set.
pub(super) fn request_change(
    endpoints: &[String],
    globals: &Globals,
    change: NodeChange,
    dry_run: bool,
) -> Result<NodeChanged, Failure> {
    let request = match dry_run {
        true => NodeChangeRequest::Plan(change),
        false => NodeChangeRequest::Make(change),
    };
    change_table(endpoints, &request, globals.deadline())
}

pub(super) fn row_of(table: &NodeTable, node: Incarnation) -> Result<NodeRow, Failure> {
    let row = table.row_of(node).cloned();
    row.ok_or_else(|| refusal_failure(&NodeRefusal::NoSuchNode))
}

/// Finds the row of the node that the operator has named. If no row has the named address, asks the node at that
/// address for its incarnation. Also finds nodes that are gone, so that a subcommand such as `node leave` can be
/// repeated.
pub(super) fn find_row(table: &NodeTable, named: &NamedNode) -> Result<NodeRow, Failure> {
    let found = match named {
        NamedNode::Number(node) => table.node(*node),
        NamedNode::Address(address) => {
            let address = address.to_string();
            let matching = table.rows.iter().filter(|row| row.address == address);
            let matching = matching.max_by_key(|row| (!row.is_gone(), row.has_number()));
            matching.or_else(|| table.row_of(node_info(&address, PROBE_TIMEOUT).ok()?.incarnation))
        }
    };
    found.cloned().ok_or_else(|| {
        let nodes: Vec<String> = table.members().map(row_name).collect();
        Failure::new(Code::ValueRefused)
            .with("node", named)
            .with("reason", "the cluster has no such node")
            .with("nodes", nodes.join(", "))
            .remedy("name one of these, by its number or its address")
    })
}

/// Returns whether a process with this node's incarnation answers at the node's address, blank or not.
pub(super) fn is_running(node: &MapNode) -> bool {
    node_info(&node.address, PROBE_TIMEOUT).is_ok_and(|info| info.incarnation == node.incarnation)
}

/// Checks that the process at `address` does not run on a stray copy of the data directory of the node in `row`. Fails
/// in two cases:
///
/// * The directory is *blank* (it belongs to no cluster), although the node is neither joining nor gone.
/// * A second process with the same incarnation runs at the address in `row`, and is not blank.
///
/// `info` is the identity that the process at `address` has reported. The caller must have checked that it has the
/// incarnation of `row`.
pub(super) fn reject_stray_copy(
    row: &NodeRow,
    address: &str,
    info: &NodeInfo,
) -> Result<(), Failure> {
    let failure = refused::node(row_name(row));
    let may_be_blank = matches!(row.state, NodeState::Joining | NodeState::Gone);
    if info.formation == Formation::Blank && !may_be_blank {
        let reason = format!("at {address} runs a blank copy of its data directory");
        return Err(failure
            .because(reason)
            .remedy("start the node with its own data directory")
            .remedy("to use that machine as another node, format a new directory there"));
    }
    // Two different addresses may lead to the same process. So compare the boot id, which is new at each process start.
    let is_duplicate = |other: NodeInfo| {
        other.incarnation == info.incarnation
            && other.boot_id != info.boot_id
            && other.formation != Formation::Blank
    };
    if row.address != address && node_info(&row.address, PROBE_TIMEOUT).is_ok_and(is_duplicate) {
        let reason = format!("it runs there, and a copy of its data directory runs at {address}");
        return Err(failure
            .because(reason)
            .remedy("stop the one with the older data, and never start it again"));
    }
    Ok(())
}

/// Checks that the cluster loses no acknowledged writes if `node` never returns. Returns the Raft groups that would
/// then lack a quorum for good, and so need a forced recovery.
///
/// # Errors
/// Fails if no endpoint answers. Also fails if the node may have the only copy of acknowledged writes, unless `policy`
/// accepts that loss.
pub(super) fn require_no_loss(
    globals: &Globals,
    node: NodeId,
    policy: LossPolicy<'_>,
) -> Result<Vec<Outage>, Failure> {
    let snapshot = ClusterSnapshot::ask(globals)?;
    let mut outages = find_outages(
        &snapshot,
        &GroupOverview::all(&snapshot),
        &[node],
        |_, _| true,
    );
    outages.retain(|it| it.needs_recovery);
    let at_risk = outages.iter().filter(|it| it.may_lose_writes);
    policy
        .check(
            &node_name(&snapshot.map, node),
            at_risk.map(|it| (it.group, it.keyspace.as_str())),
        )
        .map_err(|it| match snapshot.is_heard(node) {
            true => it.with(
                "but",
                "other nodes hear it: it runs, or has failed only just now",
            ),
            false => it,
        })?;
    Ok(outages)
}

/// Fetches the identity of the node at `address`.
pub(super) fn fetch_node_info(globals: &Globals, address: &str) -> Result<NodeInfo, Failure> {
    let (deadline, addresses) = (globals.deadline(), [address.to_owned()]);
    let attempt = || operator::ask_cluster(&addresses, &NodeInfoRequest, deadline);
    // The DNS name of a new host or pod may become resolvable only after its node has started.
    let info = retry(deadline, POLL_PAUSE, attempt, |it| {
        matches!(it, Err(OperatorError::NameNotResolved { .. }))
    });
    info.map_err(|error| operator_failure(error, AddressSource::Positional))
}
