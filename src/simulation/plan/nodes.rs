//! Draws the changes to the cluster's nodes during a simulated run. A node may join, be drained of its replicas, get a
//! new address, leave in an orderly way, or be removed.
//!
//! The draw uses its own random generator, so it does not shift the run's other random choices.

use crate::faults::trials::Trial;
use crate::network::NetworkSlot;
use crate::plan::options::RunOptions;
use crate::users::job::Job;
use crate::users::node_change_job::{NodeChangeJob, Step};
use crate::users::operator::Operator;
use margay_types::{NodeId, Random};
use margay_wire::admin::{AddressesSet, MapNode, NodeAddress, NodeChange, NodeRow, NodeState};
use margay_wire::genesis::GenesisNode;

/// Returns the number of *spare* nodes, which join the cluster later. The cluster's initial nodes are its *founders*.
pub(crate) fn spare_count(options: &RunOptions) -> usize {
    2 * usize::from(options.trials.has(Trial::Nodes))
}

/// Plans one job that changes the cluster's nodes, if the run has spare nodes. `nodes` lists the founders and then the
/// spare nodes. A node's index in it is its *slot*, its address in the simulated network.
///
/// First the spare nodes join. Then a node is drained, addresses change, the drain is undone, and a node leaves. In
/// some runs, another node is removed at the end.
pub(crate) fn plan_nodes(operator: &mut Operator, options: &RunOptions, nodes: &[GenesisNode]) {
    let founder_count = nodes.len() - spare_count(options);
    if founder_count == nodes.len() {
        return;
    }
    operator.set_node_count(nodes.len());
    operator.do_nodes_change = true;
    let mut random = Random::new(options.seed ^ 0x6E6F_6465);
    let mut steps = Vec::new();
    for (slot, node) in nodes.iter().enumerate().skip(founder_count) {
        let join = NodeChange::Join {
            incarnation: node.incarnation,
            address: node.address.clone(),
            shards: node.shards,
            zone: (*random.pick(&["", "a", "b"])).to_owned(),
        };
        steps.push(Step::Join(slot, join));
    }
    let spares = nodes[founder_count..].iter();
    steps.extend(spares.map(|node| Step::Await(node.incarnation, NodeState::Joining)));
    let drained = random.pick(nodes).incarnation;
    steps.push(Step::Change(NodeChange::Drain(drained)));
    steps.extend(new_addresses(&mut random, nodes));
    steps.push(Step::Change(NodeChange::Undrain(drained)));
    let leaving = random.pick(nodes);
    steps.push(Step::Change(NodeChange::Leave(leaving.incarnation)));
    steps.push(Step::Await(leaving.incarnation, NodeState::Leaving));
    // Remove a node only if there are at least three founders. With fewer, a group may have a single replica, which
    // would be lost with its node.
    let (slot, removed) = draw_node(&mut random, nodes);
    if founder_count >= 3 && removed.incarnation != leaving.incarnation {
        steps.push(Step::Remove(slot, removed.incarnation));
    }
    let at_ns = random.below(options.faulty_ns / 2 + 1);
    let job = NodeChangeJob::new(steps).expect("nodes join");
    operator.add(at_ns, Job::ChangeNodes(job));
}

/// Returns the steps that give a new address either to one random node or to all nodes.
fn new_addresses(random: &mut Random, nodes: &[GenesisNode]) -> Vec<Step> {
    let new_address = |(slot, node): (NetworkSlot, &GenesisNode)| {
        let row = NodeRow::from(&MapNode {
            node: NodeId::new(0),
            incarnation: node.incarnation,
            address: node.address.clone(),
            shards: node.shards,
            shard_ports: Vec::new(),
        });
        NodeAddress::next(&row, format!("node-{slot}:7500"))
    };
    if random.chance(1, 2) {
        let one = vec![new_address(draw_node(random, nodes))];
        return vec![Step::Change(NodeChange::Move(one))];
    }
    let all: Vec<NodeAddress> = nodes.iter().enumerate().map(new_address).collect();
    let notify = |slot: NetworkSlot| Step::Addresses(slot, AddressesSet(all.clone()));
    let commit = Step::Change(NodeChange::Move(all.clone()));
    (0..nodes.len()).map(notify).chain([commit]).collect()
}

fn draw_node<'a>(random: &mut Random, nodes: &'a [GenesisNode]) -> (NetworkSlot, &'a GenesisNode) {
    let slot = usize::try_from(random.below(nodes.len() as u64)).expect("few nodes");
    (slot, &nodes[slot])
}
