//! `margay node move`: notifies the cluster that nodes run at new addresses, with their existing data.
//!
//! The addresses are stored in the *node table*, which has a row for each node. Group 0 (the cluster's metadata Raft
//! group) maintains the table, and every node has a copy. A row identifies its node by the *incarnation*, which is the
//! id of the node's data directory.
//!
//! To move one node, the command checks that the node answers at the new address, and commits that address in group 0.
//! If all addresses have changed, the nodes cannot reach each other to commit. So `--all` first sends the new addresses
//! directly to each listed node. The nodes then reconnect, and group 0 can commit.
//!
//! A node may have been moved by copying its data directory, and the old directory must not be used again. So as the
//! last step, `move_counts::confirm` makes the cluster reject the old directories, if the cluster's version supports
//! that.

use super::change::{self, fetch_node_info, find_row, reject_stray_copy};
use super::move_counts::{confirm, require_intact_copies};
use crate::cluster::node_tables::{fetch_table, refusal_failure, row_name};
use crate::cluster::{
    AddressSource, LossPolicy, NamedNode, in_parallel, operator_failure, reject_wildcard_address,
    require_expected_cluster,
};
use crate::terminal::{Console, Globals, Outcome, refused};
use clap::Args;
use margay_client::input::Endpoint;
use margay_client::operator::ask_cluster;
use margay_engine::admin::recovery::newest_table;
use margay_engine::codes::{Exit, Failure};
use margay_wire::admin::{AddressesSet, KnownNodes, NodeAddress, NodeChange, NodeRow, NodeTable};
use serde::Serialize;

/// Tell the cluster that a node runs at another address, or that all do
#[derive(Args, Debug)]
pub(super) struct Move {
    /// The node: its number or its old address, from `margay node list`
    #[arg(value_name = "NODE", required_unless_present = "all")]
    node: Option<NamedNode>,

    /// Where it runs now
    #[arg(value_name = "ADDRESS", required_unless_present = "all")]
    address: Option<Endpoint>,

    /// Where the nodes run, in any order; needs no endpoints or prior quorum
    #[arg(long, value_name = "ADDRESS,..", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["node", "address"])]
    all: Vec<Endpoint>,

    /// Only show what would be done
    #[arg(long)]
    dry_run: bool,
    /// Do it even if the old directory may have the only copy of some writes
    #[arg(long)]
    lose_writes: bool,
}

/// The JSON output.
#[derive(Debug, Serialize)]
struct Report {
    dry_run: bool,
    nodes: Vec<AddressChange>,
}

#[derive(Debug, Serialize)]
struct AddressChange {
    node: u16,
    old_address: String,
    new_address: String,
}

/// A row of the node table, and the node's address after the move.
type LocatedNode = (NodeRow, String);

impl Move {
    /// Returns whether the command contacts the nodes of `--endpoints`. With `--all` it does not, because those
    /// addresses may be outdated.
    pub(super) const fn asks_endpoints(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let mut named = self.address.iter().chain(&self.all);
        named.try_for_each(reject_wildcard_address)?;
        let located = match (&self.node, &self.address) {
            (Some(node), Some(address)) => {
                vec![self.move_one(console, globals, node, address.to_string())?]
            }
            _ => self.move_all(console, globals)?,
        };
        let moved = |(row, new_address): LocatedNode| AddressChange {
            node: row.node.number(),
            old_address: row.address,
            new_address,
        };
        let report = Report {
            dry_run: self.dry_run,
            nodes: located.into_iter().map(moved).collect(),
        };
        console.result(&report, text);
        Ok(Exit::Done)
    }

    /// Returns the policy that says whether a loss of acknowledged writes is accepted (`--lose-writes`).
    const fn loss_policy<'a>(&self, console: &'a Console) -> LossPolicy<'a> {
        LossPolicy {
            console,
            is_accepted: self.lose_writes,
        }
    }

    /// Fails if acknowledged writes are known to exist only in the old data directory of a moved node, unless
    /// `--lose-writes` accepts that. Runs before anything is changed. Some losses become visible only after the nodes
    /// have reconnected, so `confirm` repeats the check.
    fn check_losses(
        &self,
        console: &Console,
        globals: &Globals,
        endpoints: &[String],
        located: &[LocatedNode],
    ) -> Result<(), Failure> {
        let needs_check = |(row, address): &&LocatedNode| match self.dry_run {
            true => row.address != *address || row.move_count > 0,
            false => row.address != *address && !self.lose_writes,
        };
        let moved = |(row, address): &LocatedNode| {
            let mut row = row.clone();
            row.address.clone_from(address);
            row
        };
        let copies: Vec<NodeRow> = located.iter().filter(needs_check).map(moved).collect();
        require_intact_copies(self.loss_policy(console), globals, endpoints, &copies)
    }

    fn move_one(
        &self,
        console: &Console,
        globals: &Globals,
        named: &NamedNode,
        address: String,
    ) -> Result<LocatedNode, Failure> {
        let info = fetch_node_info(globals, &address)?;
        // The identity of the node that answers at `address`, and its own copy of the table of nodes.
        let known = fetch_table(&address, globals.deadline())?;
        // Use the new address as an endpoint too. The moved node may be the leader of group 0, and the other nodes know
        // only its old address.
        let mut endpoints = globals.addresses();
        let is_in_cluster = is_same_cluster(globals, &known);
        if known.table.row_of(known.incarnation).is_some() && is_in_cluster {
            endpoints.push(address.clone());
        }
        let table = change::table(&endpoints, globals)?;
        let answering_row = table.row_of(known.incarnation);
        let row = match (find_row(&table, named), answering_row, named) {
            // The command is being repeated: the old address is no longer in the table, and the row has the new one.
            (Err(_), Some(row), NamedNode::Address(_)) if row.address == address => row.clone(),
            (located, ..) => located?,
        };
        if row.incarnation == known.incarnation {
            reject_stray_copy(&row, &address, &info)?;
        }
        if row.incarnation != known.incarnation || !is_in_cluster {
            let answering_row = answering_row.filter(|_| is_in_cluster);
            let who = answering_row
                .map_or_else(|| "a node that is not of this cluster".to_owned(), row_name);
            return Err(refused::node(row_name(&row))
                .because(format!("at {address} runs {who}"))
                .remedy("start the node there with its own data directory, and repeat this command")
                .remedy("if its data is lost: margay node replace"));
        }
        let located = (row, address);
        self.check_losses(console, globals, &endpoints, std::slice::from_ref(&located))?;
        let moved = NodeChange::Move(address_updates(std::slice::from_ref(&located)));
        let changed = change::request_change(&endpoints, globals, moved, self.dry_run)?;
        if !self.dry_run {
            confirm(
                self.loss_policy(console),
                globals,
                &changed.table,
                std::slice::from_ref(&located),
            )?;
        }
        Ok(located)
    }

    fn move_all(&self, console: &Console, globals: &Globals) -> Result<Vec<LocatedNode>, Failure> {
        let all: Vec<String> = self.all.iter().map(Endpoint::to_string).collect();
        // For each address, the identity of the node that answers there, and its own copy of the table of nodes.
        let known = in_parallel(&all, |address| {
            require_expected_cluster(globals, address, &fetch_node_info(globals, address)?)?;
            fetch_table(address, globals.deadline())
        });
        let known: Vec<KnownNodes> = known.into_iter().collect::<Result<_, _>>()?;
        let table = newest_table(&known);
        let located = match_rows(&table, &all, &known)?;
        let check =
            |(row, at): &LocatedNode| reject_stray_copy(row, at, &fetch_node_info(globals, at)?);
        in_parallel(&located, check)
            .into_iter()
            .try_for_each(|it| it)?;
        let mut unlisted = unlisted_nodes(&table, &located);
        for (row, address) in &unlisted {
            let outcome = match row.address == *address {
                true => "keeps its address".to_owned(),
                false => format!("another node runs at its address, so it gets the free {address}"),
            };
            console.note(&format!("{} is not listed, and {outcome}", row_name(row)));
        }
        // Include an unlisted node in the update only if its address changes now, or if it has ever moved. An
        // interrupted earlier run may have given the node a new address, and notified only some of the other nodes.
        unlisted.retain(|(row, address)| row.address != *address || row.move_count > 0);
        self.check_losses(console, globals, &all, &located)?;
        if self.dry_run {
            return Ok(located);
        }
        let request =
            AddressesSet([address_updates(&located), address_updates(&unlisted)].concat());
        let deadline = globals.deadline();
        let send =
            |address: &String| ask_cluster(std::slice::from_ref(address), &request, deadline);
        for answer in in_parallel(&all, send) {
            let answer =
                answer.map_err(|error| operator_failure(error, AddressSource::Positional))?;
            answer.map_err(|refusal| refusal_failure(&refusal))?;
        }
        match change::request_change(&all, globals, NodeChange::Move(request.0), false) {
            Ok(changed) => confirm(self.loss_policy(console), globals, &changed.table, &located)
                .map(|()| located),
            Err(failure) => Err(failure
                .with("done", "the listed nodes have the addresses, and keep them")
                .remedy("start the other nodes, and repeat this command with all addresses")),
        }
    }
}

/// Returns whether the node that sent `known` is in the cluster of `--endpoints`. That cluster's id is taken from the
/// first endpoint that answers with one.
fn is_same_cluster(globals: &Globals, known: &KnownNodes) -> bool {
    let endpoints = globals.addresses();
    let mut answers = endpoints
        .iter()
        .filter_map(|it| fetch_table(it, globals.deadline()).ok());
    let first = answers.find(|it| !it.cluster.is_zero());
    first.is_some_and(|it| it.cluster == known.cluster)
}

/// Pairs each address in `all` with the row of the node that answered there. `known` holds the answers, in the order of
/// `all`. Returns the pairs sorted by node number. Fails unless the nodes are distinct members of one cluster.
fn match_rows(
    table: &NodeTable,
    all: &[String],
    known: &[KnownNodes],
) -> Result<Vec<LocatedNode>, Failure> {
    let mut located: Vec<LocatedNode> = Vec::new();
    for (address, node) in all.iter().zip(known) {
        let refused = |reason: String| {
            let failure = refused::node(address).because(reason);
            failure.remedy("list the running nodes of one cluster, each once")
        };
        if node.cluster.is_zero() {
            return Err(refused("it belongs to no cluster".to_owned()));
        }
        if node.cluster != known[0].cluster {
            return Err(refused(format!(
                "it belongs to another cluster than {}",
                all[0]
            )));
        }
        let row = change::row_of(table, node.incarnation)?;
        if let Some(end) = row.end {
            return Err(refused(format!("it is gone: {end}")));
        }
        if let Some((_, other)) = located.iter().find(|(it, _)| it.node == row.node) {
            return Err(refused(format!(
                "it is node {}, and so is {other}",
                row.node
            )));
        }
        located.push((row, address.clone()));
    }
    located.sort_by_key(|(row, _)| row.node);
    Ok(located)
}

/// Returns the members that `--all` does not list, each with the address that it has after the move.
///
/// An unlisted member normally keeps its address. But a listed node may have taken that address, and no two members may
/// share one. The unlisted member then gets an address that a listed node has vacated. There are enough of those,
/// because the listed nodes vacate as many addresses as they take.
fn unlisted_nodes(table: &NodeTable, located: &[LocatedNode]) -> Vec<LocatedNode> {
    let is_taken = |address: &String| located.iter().any(|(_, new)| new == address);
    let old_addresses = located.iter().map(|(row, _)| &row.address);
    let mut free = old_addresses.filter(|address| !is_taken(address));
    let with_address = |row: &NodeRow| {
        let other = is_taken(&row.address).then(|| free.next()).flatten();
        (row.clone(), other.unwrap_or(&row.address).clone())
    };
    let is_unlisted = |row: &&NodeRow| located.iter().all(|(it, _)| it.node != row.node);
    let rows = table.members().filter(is_unlisted);
    rows.map(with_address).collect()
}

/// Builds an address update for each node in `located`, even if the node's row already has the address. Other copies of
/// the node table may still lack it.
fn address_updates(located: &[LocatedNode]) -> Vec<NodeAddress> {
    let address = |(row, address): &LocatedNode| match row.address == *address {
        true => NodeAddress::of(row),
        false => NodeAddress::next(row, address.clone()),
    };
    located.iter().map(address).collect()
}

fn text(report: &Report) -> String {
    let verb = if report.dry_run { "would be" } else { "is" };
    let line = |it: &AddressChange| match it.old_address == it.new_address {
        true => format!("node {} is at {}, as before", it.node, it.new_address),
        false => format!(
            "node {} {verb} at {} instead of {}",
            it.node, it.new_address, it.old_address
        ),
    };
    let lines: Vec<String> = report.nodes.iter().map(line).collect();
    lines.join("\n")
}
