//! `margay node replace`: replaces a node whose data is lost (the *old* node) with a *blank* node, which is a running
//! node that belongs to no cluster. This *new* node gets the old node's number, and new replicas of its Raft groups. A
//! node's *incarnation* is the id of its data directory, and so tells the two nodes apart.
//!
//! 1. Check that the old node is not running, and that the new node is blank. Group 0 (the metadata group) must be able
//!    to work without the old node.
//! 2. Group 0 assigns the node number to the new incarnation, and the new node stores its membership.
//! 3. Refill: each group, beginning with group 0, gets a new replica on the new node. From cluster version 6 on, the
//!    cluster drives this step itself. This command drives it through the module `refill` in older clusters, and also
//!    if some group cannot be refilled.
//!
//! Each step can be repeated, so a repeated command continues where the previous run stopped.

use super::change::{PROBE_TIMEOUT, is_running, reject_stray_copy, require_no_loss};
use super::join::require_compatible_binary;
use super::newcomer::Newcomer;
use super::refill::Refill;
use crate::cluster::changes::{self, ChangeOptions};
use crate::cluster::node_tables::{fetch_table, refusal_failure};
use crate::cluster::{
    AddressSource, Cluster, ClusterSnapshot, LossPolicy, NamedNode, node_label, operator_failure,
    read_map, reject_wildcard_address, retry, with_fallback_nodes,
};
use crate::terminal::{Console, Globals, Outcome, counted, refused};
use clap::Args;
use margay_client::input::Endpoint;
use margay_client::operator::{ask_cluster, node_info};
use margay_engine::codes::{Code, Exit, Failure};
use margay_types::Index;
use margay_wire::admin::{
    Cause, Change, Formation, Map, MapNode, NodeInfo, NodeRefusal, NodeReplace, NodeReplaced,
    NodeTable,
};
use serde::Serialize;
use std::time::Duration;

/// The pause before asking again whether the cluster has noticed that the node is lost.
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// Put a blank node in the place of one whose data is lost
#[derive(Args, Debug)]
pub(super) struct Replace {
    /// The lost node: its number or its address, from `margay node list`
    #[arg(value_name = "OLD")]
    old: NamedNode,

    /// The blank node: formatted and running; it may have the address of the old one
    #[arg(value_name = "NEW")]
    new: Endpoint,

    /// Do it even if groups have no quorum without the old node, which never returns
    #[arg(short, long)]
    yes: bool,
    /// Do it even if the old node may have the only copy of some writes
    #[arg(long)]
    lose_writes: bool,

    #[command(flatten)]
    change_options: ChangeOptions,
}

/// The JSON output.
#[derive(Debug, Serialize)]
struct Report {
    node: u16,
    old_address: String,
    new_address: String,
    /// The number of groups that have the node as a member.
    groups: usize,
    /// The number of the node's groups that still need a new replica.
    left: usize,
    /// How many of those get it only when their restore goes on.
    being_restored: usize,
}

impl Replace {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        reject_wildcard_address(&self.new)?;
        let (address, globals) = (self.new.to_string(), &with_fallback_nodes(globals)?);
        let map = read_map(globals)?;
        let table = fetch_any_table(globals, &map);
        let full_map = with_lost_nodes(map.clone(), table.as_ref());
        let newcomer = Newcomer::fetch(globals, &address, table.as_ref())?;
        let new = newcomer.info();
        let old = self.find_old_node(&full_map, new)?;
        self.require_replaceable(&map, old, new)?;
        self.reject_moved_node(table.as_ref(), old, new)?;
        let mut refill = Refill::plan(globals, &map, old.node, &address)?;
        // A cluster that can list its changes is new enough to drive the refill itself.
        let is_cluster_driven = changes::list(globals).is_ok();
        if is_cluster_driven {
            require_compatible_binary(globals, &map, &address)?;
        }
        // If the old node is still a member, it may only be unreachable for a while. Check that its groups do not need
        // its data or its votes.
        let is_member = map.node(old.node).is_some() && old.incarnation != new.incarnation;
        if is_member && self.change_options.dry_run {
            self.require_disconnected(globals, old)?;
        }
        if is_member {
            let is_accepted = self.lose_writes;
            require_no_loss(
                globals,
                old.node,
                LossPolicy {
                    console,
                    is_accepted,
                },
            )?;
        }
        if is_member && !self.yes && !self.lose_writes {
            refill.require_no_failures(true).map_err(|failure| {
                failure.remedy("if the data of this node is lost for good, add --yes")
            })?;
        }
        if !self.change_options.dry_run {
            newcomer.renew_if_copy(console, globals)?;
            self.hand_over_number(globals, old, new)?;
        }
        let should_wait =
            !(self.change_options.dry_run || is_cluster_driven && self.change_options.no_wait);
        // If the cluster drives the refill, it never finishes while one of the groups has no leader. In that case,
        // `refill.run` below refills the groups that can be refilled.
        let can_finish = refill.require_no_failures(false).is_ok() && refill.restoring_count() == 0;
        if should_wait && is_cluster_driven && can_finish {
            changes::wait(console, globals, &[Cause::Replace(old.node), Cause::Refill])?;
            refill = Refill::plan(globals, &read_map(globals)?, old.node, &address)?;
        }
        if should_wait {
            refill
                .run(console)
                .map_err(|it| with_stuck_reason(globals, old, it))?;
        }
        refill.require_no_failures(self.change_options.dry_run)?;
        let report = Report {
            node: old.node.number(),
            old_address: old.address.clone(),
            new_address: address.clone(),
            groups: refill.group_count(),
            left: refill.pending_count() + refill.restoring_count(),
            being_restored: refill.restoring_count(),
        };
        console.result(&report, |report| text(report, self.change_options.dry_run));
        Ok(Exit::Done)
    }

    /// Finds the old node in `map`. If the command is repeated with the old node's address, the map may no longer have
    /// that address. The new node has then taken over the node number, and its entry is returned.
    fn find_old_node<'a>(&self, map: &'a Map, new: &NodeInfo) -> Result<&'a MapNode, Failure> {
        let is_address = matches!(self.old, NamedNode::Address(_));
        let is_new = |node: &&MapNode| is_address && node.incarnation == new.incarnation;
        let named = self.old.resolve(map);
        named.or_else(|unknown| map.nodes.iter().find(is_new).ok_or(unknown))
    }

    /// Checks that the old node is not running, and that the new node is blank. Also succeeds if the new node has
    /// already replaced the old node.
    fn require_replaceable(&self, map: &Map, old: &MapNode, new: &NodeInfo) -> Result<(), Failure> {
        let is_replaced = old.incarnation == new.incarnation;
        match &new.formation {
            Formation::Member {
                cluster,
                node,
                name,
            } if !is_replaced || (*cluster, *node) != (map.cluster, old.node) => {
                return Err(Failure::new(Code::NodeNotBlank)
                    .with("node", &self.new)
                    .with(
                        "reason",
                        format!("it is node {node} of cluster {name} {cluster}"),
                    )
                    .remedy("leave it as it is, and name a node that belongs to no cluster"));
            }
            Formation::Member { .. } | Formation::Blank => {}
        }
        if !is_replaced && runs_as_member(old) {
            return Err(refused::node(node_label(old.node, &old.address))
                .because("it runs, and has its data")
                .remedy("stop it for good, if it shall be replaced")
                .remedy("to replace one damaged replica: margay group replace"));
        }
        Ok(())
    }

    /// Refuses a new node that has left this cluster or was removed from it. Also refuses one that is simply the old
    /// node at another address, which needs `node move` instead.
    ///
    /// Another address is accepted for a node that was admitted after the cluster was formed (`since` is not zero). An
    /// earlier run of this command may have admitted that node with a wrong address, which this run then corrects.
    fn reject_moved_node(
        &self,
        table: Option<&NodeTable>,
        old: &MapNode,
        new: &NodeInfo,
    ) -> Result<(), Failure> {
        let row = table.and_then(|table| table.row_of(new.incarnation));
        if let Some(row) = row.filter(|row| row.is_gone()) {
            return Err(refusal_failure(&NodeRefusal::State(row.clone())));
        }
        let was_admitted = row.is_some_and(|row| row.since > Index::ZERO);
        if let Some(row) = row.filter(|_| was_admitted) {
            reject_stray_copy(row, &self.new.to_string(), new)?;
        }
        if old.incarnation != new.incarnation || was_admitted || is_running(old) {
            return Ok(());
        }
        Err(refused::node(node_label(old.node, &old.address))
            .because(format!("it runs at {}, and has its data", self.new))
            .remedy(format!("margay node move {} {}", old.node, self.new)))
    }

    /// Checks that no other node still hears from the old node, which may be running but unreachable from this host.
    /// Only a dry run calls this function. In a real run, the cluster makes the check.
    fn require_disconnected(&self, globals: &Globals, old: &MapNode) -> Result<(), Failure> {
        let poll = || ClusterSnapshot::ask(globals).map(|it| it.is_heard(old.node));
        match retry(globals.deadline(), POLL_PAUSE, poll, |it| {
            matches!(it, Ok(true))
        })? {
            true => Err(self.refused(old, &NodeReplaced::Connected)),
            false => Ok(()),
        }
    }

    /// Assigns the old node's number to the new node in group 0, and then makes the new node join the cluster.
    fn hand_over_number(
        &self,
        globals: &Globals,
        old: &MapNode,
        new: &NodeInfo,
    ) -> Result<(), Failure> {
        // If the stored address already leads to the new node, keep that address, even if the operator has spelled it
        // differently.
        let is_reachable = old.incarnation == new.incarnation && is_running(old);
        let address = match is_reachable {
            true => old.address.clone(),
            false => self.new.to_string(),
        };
        let replace = NodeReplace::Replace {
            lost: old.incarnation,
            new: MapNode {
                node: old.node,
                incarnation: new.incarnation,
                address: address.clone(),
                shards: new.shards,
                shard_ports: Vec::new(),
            },
        };
        let attempt = || Cluster::of(globals).ask(&replace);
        // Retry while the cluster is still connected to the old node. Connections to a host that has just failed take
        // some seconds to close.
        let replaced = retry(globals.deadline(), POLL_PAUSE, attempt, |it| {
            matches!(it, Ok(NodeReplaced::Connected))
        })?;
        if is_reachable && matches!(replaced, NodeReplaced::OtherCluster { .. }) {
            // The "new" node is one of the cluster's initial nodes, which has lost its logs but kept its incarnation.
            // It is still a member, so it needs only the refill.
            return Ok(());
        }
        let NodeReplaced::InForce(welcome) = replaced else {
            return Err(self.refused(old, &replaced));
        };
        let join = NodeReplace::Join(welcome);
        let joined = ask_cluster(&[address], &join, globals.deadline());
        let failure = match joined {
            Ok(NodeReplaced::Joined) => return Ok(()),
            Ok(answer) => self.refused(old, &answer),
            Err(error) => operator_failure(error, AddressSource::Positional),
        };
        Err(failure
            .with(
                "done",
                format!("the old directory of node {} is given up", old.node),
            )
            .remedy("repeat this command, with this node or another blank one"))
    }

    /// Converts the answer to a `NodeReplace` request that did not succeed into a failure for the user.
    fn refused(&self, old: &MapNode, answer: &NodeReplaced) -> Failure {
        let failure = refused::node(&self.new);
        let old = node_label(old.node, &old.address);
        match answer {
            NodeReplaced::RulesNeeded(rules) => failure
                .because(format!("this needs the rules of version {rules}"))
                .remedy("put them in force: margay upgrade finalize"),
            NodeReplaced::OtherCluster { name, .. } => {
                failure.because(format!("it belongs to cluster {name}"))
            }
            NodeReplaced::Connected => failure
                .because(format!("{old} is not lost: the cluster is connected to it"))
                .remedy("stop it for good, if it shall be replaced")
                .remedy("if its host has just failed, repeat this command in some seconds"),
            NodeReplaced::NoSuchNode
            | NodeReplaced::InForce(_)
            | NodeReplaced::Joined
            | NodeReplaced::Renewed => failure
                .because("the nodes of the cluster changed meanwhile")
                .remedy("repeat this command"),
        }
    }
}

/// Returns whether the node answers at its address. A blank copy of its directory does not count.
fn runs_as_member(node: &MapNode) -> bool {
    let info = node_info(&node.address, PROBE_TIMEOUT);
    info.is_ok_and(|it| it.incarnation == node.incarnation && it.formation != Formation::Blank)
}

/// Adds to `failure` the reason why the replacement is stuck, if the cluster reports one.
fn with_stuck_reason(globals: &Globals, old: &MapNode, failure: Failure) -> Failure {
    let changes = changes::list(globals).unwrap_or_default();
    let replacement = changes
        .iter()
        .find(|it| it.cause == Cause::Replace(old.node));
    match replacement.and_then(Change::stuck_text) {
        Some(text) => failure.with("stuck", text),
        None => failure,
    }
}

/// Fetches the node table from the first endpoint of this cluster that has a copy. Unlike reading the table from the
/// leader, this needs no quorum.
fn fetch_any_table(globals: &Globals, map: &Map) -> Option<NodeTable> {
    let endpoints = globals.addresses();
    let mut known = endpoints
        .iter()
        .filter_map(|address| fetch_table(address, globals.deadline().share(endpoints.len())).ok());
    Some(known.find(|known| known.cluster == map.cluster)?.table)
}

/// Adds to `map` the nodes that a forced recovery (`margay recover`) has declared lost. The map omits these nodes, but
/// they can still be replaced.
fn with_lost_nodes(mut map: Map, table: Option<&NodeTable>) -> Map {
    let rows = table.iter().flat_map(|table| &table.rows);
    for row in rows.filter(|row| row.has_number()) {
        if let Err(at) = map.nodes.binary_search_by_key(&row.node, |it| it.node) {
            map.nodes.insert(at, row.into());
        }
    }
    map
}

fn text(report: &Report, dry_run: bool) -> String {
    let Report {
        node,
        old_address,
        new_address,
        groups,
        left,
        ..
    } = report;
    let groups = counted(*groups, "group");
    let restoring = match report.being_restored {
        0 => String::new(),
        count => format!("\n{count} of them only when `margay restore` goes on"),
    };
    let line = match left {
        0 if !dry_run || old_address == new_address => {
            format!("node {node} is {new_address} now, with replicas of {groups}")
        }
        _ if !dry_run => {
            format!("node {node} is {new_address} now, and gets new replicas of {left} of {groups}")
        }
        _ => format!(
            "node {node} would be {new_address} instead of {old_address}, and get new replicas of {left} of {groups}"
        ),
    };
    line + &restoring
}

#[cfg(test)]
mod tests {
    use crate::arguments::Arguments;
    use clap::Parser;

    #[test]
    fn swapped_arguments_are_refused_before_anything_is_dialled() {
        let parse = |old, new| Arguments::try_parse_from(["margay", "node", "replace", old, new]);
        assert!(parse("2", "n4:7400").is_ok() && parse("n2", "n4").is_ok());
        let refused = parse("n4:7400", "2").expect_err("2 is no address");
        assert_eq!(refused.exit_code(), 2);
        assert!(refused.to_string().contains("a number is no address"));
    }
}
