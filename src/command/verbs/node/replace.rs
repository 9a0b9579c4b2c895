//! `margay node replace`: puts a blank node in the place of one whose data is lost.
//!
//! ```text
//!   look      the lost node does not run, the new one is blank, and each group can do without the lost one
//!   change    group 0: the new data directory is this node ──> the new node: it belongs to the cluster
//!   fill      each group, beginning with group 0, gets a new replica there
//! ```
//!
//! Each step can be repeated, so the command continues where it ended.

use crate::codes::{Code, Exit, Failure};
use crate::command::cluster::{Named, ReplicaPlace, operator_failure};
use crate::command::terminal::{Console, Globals, Outcome, counted};
use clap::Args;
use margay_client::input::Endpoint;
use margay_client::operator::{Deadline, ask_cluster, node_info, status};
use margay_types::{GroupId, ReplicaNumber};
use margay_wire::admin::{
    Formation, Map, MapNode, MapRequest, NodeInfo, NodeInfoRequest, NodeReplace, NodeReplaced,
    Replacement, StatusRequest,
};
use serde::Serialize;
use std::time::Duration;

/// How long a node that is said to be lost has to prove that it runs.
const SIGN_OF_LIFE: Duration = Duration::from_secs(1);

/// Put a blank node in the place of one whose data is lost
#[derive(Args, Debug)]
pub(super) struct Replace {
    /// The lost node: its number or its address, from `margay node list`
    #[arg(value_name = "OLD")]
    old: String,

    /// The blank node: formatted and running; it may have the address of the old one
    #[arg(value_name = "NEW")]
    new: Endpoint,

    /// Only show what would be done
    #[arg(long)]
    dry_run: bool,
}

/// The replacement, for programs.
#[derive(Debug, Serialize)]
struct Report {
    schema: u32,
    node: u16,
    old_address: String,
    new_address: String,
    /// Number of groups with a replica on the node.
    groups: usize,
    /// Number of these that still need a new one.
    left: usize,
}

/// A group, and the replica of it that is lost.
type Lost = (ReplicaPlace, ReplicaNumber);

impl Replace {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let address = self.new.to_string();
        let timeout = Deadline::after(globals.timeout());
        let map = ask_cluster(&globals.addresses(), &MapRequest, timeout)
            .map_err(|error| operator_failure(error, Named::WithEndpoints))?;
        let new = ask_cluster(std::slice::from_ref(&address), &NodeInfoRequest, timeout)
            .map_err(|error| operator_failure(error, Named::Plainly))?;
        let old = self.lost_node(&map, &new)?;
        self.demand_fit(&map, old, &new)?;
        let (groups, mut left) = self.left(globals, old, &map)?;
        let mut report = Report {
            schema: 1,
            node: old.node.number(),
            old_address: old.address.clone(),
            new_address: address,
            groups,
            left: left.len(),
        };
        if !self.dry_run {
            self.change(globals, old, &new)?;
            // Groups may be created or deleted meanwhile, and the new node may lose power.
            while !left.is_empty() {
                self.fill((console, globals), &left)?;
                let timeout = Deadline::after(globals.timeout());
                let map = ask_cluster(&globals.addresses(), &MapRequest, timeout)
                    .map_err(|error| operator_failure(error, Named::WithEndpoints))?;
                (report.groups, left) = self.left(globals, old, &map)?;
            }
            report.left = 0;
        }
        console.result(&report, text);
        Ok(Exit::Done)
    }

    /// When the command is repeated with the old address, the new node has its place already.
    fn lost_node<'a>(&self, map: &'a Map, new: &NodeInfo) -> Result<&'a MapNode, Failure> {
        let endpoint: Result<Endpoint, _> = self.old.parse();
        let address = endpoint.map_or_else(|_| self.old.clone(), |it| it.to_string());
        let is_meant =
            |node: &&MapNode| node.node.to_string() == self.old || node.address == address;
        let named = map.nodes.iter().find(is_meant);
        let is_number = self.old.parse::<u16>().is_ok();
        let is_new = |node: &&MapNode| !is_number && node.incarnation == new.incarnation;
        named
            .or_else(|| map.nodes.iter().find(is_new))
            .ok_or_else(|| {
                Failure::new(Code::ValueRefused)
                    .with("OLD", &self.old)
                    .with("reason", "the cluster has no such node")
                    .remedy("name it as `margay node list` does")
            })
    }

    /// Checks that the lost node does not run, and that the new one is blank or has its place already.
    fn demand_fit(&self, map: &Map, old: &MapNode, new: &NodeInfo) -> Result<(), Failure> {
        let is_placed = old.incarnation == new.incarnation;
        match &new.formation {
            Formation::Member { cluster, node, .. }
                if !is_placed || (*cluster, *node) != (map.cluster, old.node) =>
            {
                return Err(Failure::new(Code::NodeNotBlank)
                    .with("node", &self.new)
                    .with("reason", "it belongs to a cluster already")
                    .remedy("format a new directory on its machine: margay format --data DIR"));
            }
            Formation::Member { .. } | Formation::Blank => {}
        }
        let alive = node_info(&old.address, SIGN_OF_LIFE);
        if !is_placed && alive.is_ok_and(|info| info.incarnation == old.incarnation) {
            return Err(Failure::new(Code::Refused)
                .with("node", &old.address)
                .with("reason", "it runs, and has its data")
                .remedy("stop it for good, if it shall be replaced")
                .remedy("to replace one damaged replica: margay group replace"));
        }
        Ok(())
    }

    /// The number of groups on the node, and the replicas that the new one does not have yet.
    fn left(
        &self,
        globals: &Globals,
        old: &MapNode,
        map: &Map,
    ) -> Result<(usize, Vec<Lost>), Failure> {
        let groups = map.groups.iter();
        let groups = groups.filter(|group| group.members.contains(&old.node));
        let groups: Vec<GroupId> = groups.map(|group| group.group).collect();
        let mut left = Vec::new();
        for group in groups.iter().copied() {
            let node = old.node;
            let place = ReplicaPlace { group, node };
            // No replica has the number 0, so this only asks which one votes.
            let seen = place.plan(globals, Some(ReplicaNumber::default()))?;
            let seen = match seen {
                Replacement::Done { replica } if !self.has(globals, group, replica)? => {
                    place.plan(globals, Some(replica))?
                }
                Replacement::Done { .. }
                | Replacement::Possible { .. }
                | Replacement::UnderWay { .. }
                | Replacement::Refused(_) => seen,
            };
            match seen {
                Replacement::Possible { old, .. } | Replacement::UnderWay { old, .. } => {
                    left.push((place, old));
                }
                Replacement::Done { .. } | Replacement::Refused(_) => {}
            }
        }
        Ok((groups.len(), left))
    }

    /// Does the new node have this replica of a group?
    fn has(
        &self,
        globals: &Globals,
        group: GroupId,
        replica: ReplicaNumber,
    ) -> Result<bool, Failure> {
        let asked = StatusRequest {
            from_group: group,
            groups_max: 1,
        };
        let told = status(&self.new.to_string(), &asked, globals.timeout());
        let told = told.map_err(|error| operator_failure(error, Named::Plainly))?;
        let mut groups = told.groups.iter();
        Ok(groups.any(|known| (known.group, known.replica) == (group, replica)))
    }

    /// Gives the new node its place in the cluster.
    fn change(&self, globals: &Globals, old: &MapNode, new: &NodeInfo) -> Result<(), Failure> {
        let address = self.new.to_string();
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
        let endpoints = globals.addresses();
        let replaced = ask_cluster(&endpoints, &replace, Deadline::after(globals.timeout()))
            .map_err(|error| operator_failure(error, Named::WithEndpoints))?;
        let NodeReplaced::InForce(welcome) = replaced else {
            return Err(self.refused(&replaced));
        };
        let join = NodeReplace::Join(welcome);
        let joined = ask_cluster(&[address], &join, Deadline::after(globals.timeout()))
            .map_err(|error| operator_failure(error, Named::Plainly))?;
        if joined == NodeReplaced::Joined {
            Ok(())
        } else {
            Err(self.refused(&joined))
        }
    }

    fn refused(&self, answer: &NodeReplaced) -> Failure {
        let failure = Failure::new(Code::Refused).with("node", &self.new);
        match answer {
            NodeReplaced::RulesNeeded(rules) => failure
                .with("reason", format!("this needs the rules of version {rules}"))
                .remedy("put them in force: margay upgrade finalize"),
            NodeReplaced::OtherCluster { name, .. } => {
                failure.with("reason", format!("it belongs to cluster {name}"))
            }
            NodeReplaced::Connected => failure
                .with(
                    "reason",
                    format!("{} is not lost: the cluster is connected to it", self.old),
                )
                .remedy("stop it for good, if it shall be replaced")
                .remedy("if its machine has just failed, repeat this command in some seconds"),
            NodeReplaced::NoSuchNode | NodeReplaced::InForce(_) | NodeReplaced::Joined => failure
                .with("reason", "the nodes of the cluster changed meanwhile")
                .remedy("repeat this command"),
        }
    }

    /// Replaces one replica after the other. The first is that of group 0, from which the node learns the rest.
    fn fill(&self, (console, globals): (&Console, &Globals), left: &[Lost]) -> Result<(), Failure> {
        let whole = Deadline::after(globals.timeout.unwrap_or(Duration::MAX));
        for (at, (place, old)) in left.iter().enumerate() {
            place.replace((console, globals), *old, whole)?;
            console.note(&format!(
                "{} of {} done",
                at + 1,
                counted(left.len(), "group")
            ));
        }
        Ok(())
    }
}

fn text(report: &Report) -> String {
    let Report {
        node,
        old_address,
        new_address,
        groups,
        left,
        ..
    } = report;
    let groups = counted(*groups, "group");
    match left {
        0 => format!("node {node} is {new_address} now, with replicas of {groups}"),
        _ => format!(
            "node {node} would be {new_address} instead of {old_address}, and get new replicas of {left} of {groups}"
        ),
    }
}
