//! `margay node join`: adds a *blank* node (a running node that belongs to no cluster) to a cluster.
//!
//! 1. The command checks that the node is blank, and that its binary can run the cluster's state machines.
//! 2. Group 0, the cluster's metadata Raft group, admits the node and assigns it the next node number. Its answer
//!    contains a *welcome* message. The command forwards that message to the node, which stores its membership.
//! 3. Without `--no-wait`, the command waits until the node has a replica of group 0. It also waits while other groups
//!    add replicas that they lacked, on this node or on others.
//!
//! A node is identified by its *incarnation*, which is the id of its data directory.

use super::change::{self, Report, wait_for_row};
use super::newcomer::Newcomer;
use crate::cluster::changes::{self, ChangeOptions};
use crate::cluster::node_tables::{fetch_table, row_name};
use crate::cluster::{
    AddressSource, Warning, endpoint_failure, operator_failure, read_map, reject_wildcard_address,
    with_fallback_nodes,
};
use crate::terminal::{Console, Globals, Outcome, refused};
use clap::Args;
use margay_client::input::Endpoint;
use margay_client::operator::{Question, ask_cluster};
use margay_engine::codes::{Code, Exit, Failure};
use margay_types::Index;
use margay_types::Rules;
use margay_wire::admin::{
    Cause, Formation, MachineOffer, Map, NodeChange, NodeInfo, NodeReplace, NodeReplaced,
    NodeState, NodeTable, Upgrade, UpgradeRequest,
};

/// Add a blank node to the cluster
#[derive(Args, Debug)]
pub(super) struct Join {
    /// The blank node: formatted and running; the others will know it by this address
    #[arg(value_name = "ADDRESS")]
    address: Endpoint,

    /// Its zone, such as a rack: a group's replicas are spread over the zones
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,

    #[command(flatten)]
    change_options: ChangeOptions,
}

impl Join {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        reject_wildcard_address(&self.address)?;
        let globals = &with_fallback_nodes(globals)?;
        let (endpoints, address) = (globals.addresses(), self.address.to_string());
        let (map, table) = (read_map(globals)?, change::table(&endpoints, globals)?);
        let newcomer = Newcomer::fetch(globals, &address, Some(&table))?;
        let new = newcomer.info();
        self.require_blank_or_admitted(&map, &table, new)?;
        if let Some(row) = table.row_of(new.incarnation) {
            change::reject_stray_copy(row, &address, new)?;
        }
        require_compatible_binary(globals, &map, &address)?;
        if !self.change_options.dry_run {
            newcomer.renew_if_copy(console, globals)?;
        }
        let known_zone = table.row_of(new.incarnation).map(|row| row.zone.clone());
        let join = NodeChange::Join {
            incarnation: new.incarnation,
            address,
            shards: new.shards,
            zone: self.zone.clone().or(known_zone).unwrap_or_default(),
        };
        let changed =
            change::request_change(&endpoints, globals, join, self.change_options.dry_run)?;
        let mut row = change::row_of(&changed.table, new.incarnation)?;
        if let Some(welcome) = changed.welcome.filter(|_| !self.change_options.dry_run)
            && self.ask_new_node(globals, &NodeReplace::Join(welcome))? != NodeReplaced::Joined
        {
            return Err(Failure::new(Code::NodeNotBlank)
                .with("node", row_name(&row))
                .with("reason", "another cluster has taken it meanwhile")
                .remedy(format!("margay node remove {} --yes", row.node)));
        }
        if !self.change_options.dry_run && !self.change_options.no_wait {
            changes::wait(console, globals, &[Cause::Join(row.node), Cause::Refill])?;
            row = wait_for_row(globals, &row, NodeState::Joining)?;
        }
        console.result(&Report::new(&row, self.change_options.dry_run), |_| {
            let text = change::state_text(&row, self.change_options.dry_run, row.state);
            match row.state {
                NodeState::Active => text + "\nTo move replicas to it: margay group rebalance",
                NodeState::Joining
                | NodeState::Draining
                | NodeState::Leaving
                | NodeState::Gone
                | _ => text,
            }
        });
        if !self.change_options.dry_run {
            Warning::print_shortages(console, globals);
        }
        Ok(Exit::Done)
    }

    /// Sends a request to the joining node.
    fn ask_new_node<Q: Question>(
        &self,
        globals: &Globals,
        question: &Q,
    ) -> Result<Q::Answer, Failure> {
        ask_cluster(&[self.address.to_string()], question, globals.deadline())
            .map_err(|error| operator_failure(error, AddressSource::Positional))
    }

    /// Checks that the node is blank, or that this cluster has already admitted it. The second case lets the operator
    /// repeat the command.
    fn require_blank_or_admitted(
        &self,
        map: &Map,
        table: &NodeTable,
        new: &NodeInfo,
    ) -> Result<(), Failure> {
        let Formation::Member {
            cluster,
            name,
            node,
        } = &new.formation
        else {
            return Ok(());
        };
        let row = table
            .row_of(new.incarnation)
            .filter(|_| *cluster == map.cluster);
        let reason = match row {
            Some(row) if row.state == NodeState::Joining => return Ok(()),
            // `since` is the log index of the node's admission. It is zero for the cluster's initial nodes.
            Some(row) if row.since > Index::ZERO && row.address == self.address.to_string() => {
                return Ok(());
            }
            Some(row) => format!("it is {} of this cluster already", row_name(row)),
            None => format!("it is node {node} of cluster {name} {cluster}"),
        };
        Err(Failure::new(Code::NodeNotBlank)
            .with("node", &self.address)
            .with("reason", reason)
            .remedy("leave it as it is, and name a node that belongs to no cluster"))
    }
}

/// Checks that the binary of the node at `address` supports the cluster's current version, which the code calls the
/// *rules in force*. Also checks that the binary has each keyspace's state machine, in the version that the keyspace
/// needs.
pub(super) fn require_compatible_binary(
    globals: &Globals,
    map: &Map,
    address: &str,
) -> Result<(), Failure> {
    let deadline = globals.deadline();
    let request = UpgradeRequest { raise: None };
    let cluster =
        ask_cluster(&globals.addresses(), &request, deadline).map_err(endpoint_failure)?;
    let new = fetch_table(address, deadline)?;
    // The new node would raise the groups that it leads to the floor, without `finalize`.
    if cluster.rules_in_force < Rules::FLOOR && new.rules_newest > Rules::FLOOR {
        return Err(refused::node(address)
            .because(format!(
                "its binary needs rules {}, but older ones are in force",
                Rules::FLOOR
            ))
            .remedy(
                "finalize the cluster's upgrade to 0.1.3 first, or start the node with 0.1.3",
            ));
    }
    let missing = match new.rules_newest >= cluster.rules_in_force {
        true => missing_machine(map, &cluster, &new.machines),
        false => Some(format!("the rules of version {}", cluster.rules_in_force)),
    };
    let Some(missing) = missing else {
        return Ok(());
    };
    Err(refused::node(address)
        .because(format!("its binary lacks {missing}"))
        .remedy("start it with the binary of the other nodes, and repeat this command"))
}

/// Describes the first state machine version that a keyspace needs, and that is missing from `offers` (the machines in
/// the new node's binary). Returns `None` if nothing is missing.
fn missing_machine(map: &Map, cluster: &Upgrade, offers: &[MachineOffer]) -> Option<String> {
    map.keyspaces.iter().find_map(|keyspace| {
        let is_same_machine = |offer: &&MachineOffer| offer.name == keyspace.machine;
        // The first release recorded neither the keyspace's version nor one in force.
        let known = cluster.machines.iter().find(is_same_machine);
        let in_force = known.map_or_default(|it| it.in_force.unwrap_or(it.oldest));
        let version = keyspace.machine_version.max(in_force);
        let offer = offers.iter().find(is_same_machine);
        let lacks = offer.is_none_or(|offer| !(offer.oldest..=offer.newest).contains(&version));
        let (machine, name) = (&keyspace.machine, &keyspace.name);
        lacks.then(|| format!("version {version} of machine {machine}, which keyspace {name} uses"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::samples::{ONE, keyspace, map};

    #[test]
    fn a_binary_needs_the_version_in_force_of_each_machine_in_use() {
        let mut map = map(&[0, 1]);
        map.keyspaces = vec![keyspace("users", &[1])];
        let offer = |newest| MachineOffer {
            name: map.keyspaces[0].machine.clone(),
            oldest: 1,
            newest,
            in_force: Some(3),
        };
        let cluster = Upgrade {
            node: ONE,
            binary: String::new(),
            rules_newest: Rules::NEWEST,
            rules_in_force: Rules::NEWEST,
            machines: vec![offer(3)],
            groups_behind: 0,
            lacking: Vec::new(),
        };
        assert_eq!(missing_machine(&map, &cluster, &[offer(4)]), None);
        for offers in [vec![offer(2)], Vec::new()] {
            let missing = missing_machine(&map, &cluster, &offers).expect("it lacks one");
            assert!(
                missing.contains("version 3") && missing.contains("users"),
                "{missing}"
            );
        }
    }
}
