//! Asks all nodes of a cluster in parallel for their state.
//!
//! ```text
//!   any endpoint ──> map ──> each node in the map: its whole state in pages, and its own map
//!                             └─ or the reason why there is none: the node is down
//! ```
//!
//! A map is as new as the replica of group 0 that it comes from. The newest of all maps is used. An older one may lack
//! a group that was just created, and then nobody would notice that it has no leader.
//!
//! A silent node uses up at most half of the remaining time, and does not delay the other nodes.

use super::operator_failure::{Named, operator_failure};
use crate::codes::{Code, Failure};
use margay_client::operator::{Deadline, OperatorError, ask, ask_cluster};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{
    Formation, Map, MapNode, MapRequest, NodeInfo, NodeInfoRequest, Status, StatusRequest,
};
use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::thread;

/// Number of groups in one answer.
const PAGE_GROUPS: u32 = 1024;

/// The state of a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Survey {
    /// The newest map, with the nodes and groups of the cluster.
    pub(crate) map: Map,
    /// The state of each node in the map.
    pub(crate) seen: BTreeMap<NodeId, Seen>,
}

/// The state of a node.
#[derive(Clone, Debug)]
pub(crate) enum Seen {
    /// The node answers.
    Up(Box<Status>),
    /// The node does not answer, or another one answers at its address. This is the reason.
    Down(Failure),
}

impl Survey {
    /// Asks the endpoints for the map, and then each node in it for its state.
    ///
    /// # Errors
    /// Why no endpoint knows the cluster. A node that cannot be reached is not an error, but counts as down.
    pub(crate) fn of(endpoints: &[String], deadline: Deadline) -> Result<Self, Failure> {
        Self::with(endpoints, deadline, all_pages)
    }

    /// The same, but asks only for the replicas of one group.
    ///
    /// # Errors
    /// See [`Self::of`].
    pub(crate) fn of_group(
        endpoints: &[String],
        group: GroupId,
        deadline: Deadline,
    ) -> Result<Self, Failure> {
        Self::with(endpoints, deadline, |address, share| {
            page(address, group, 1, share)
        })
    }

    fn with(
        endpoints: &[String],
        deadline: Deadline,
        status: impl Fn(&str, Deadline) -> Result<Status, OperatorError> + Sync,
    ) -> Result<Self, Failure> {
        let mut map = ask_cluster(endpoints, &MapRequest, deadline)
            .map_err(|error| operator_failure(error, Named::WithEndpoints))?;
        let mut seen = BTreeMap::new();
        loop {
            let unseen = |node: &&MapNode| !seen.contains_key(&node.node);
            let nodes: Vec<MapNode> = map.nodes.iter().filter(unseen).cloned().collect();
            if nodes.is_empty() {
                break;
            }
            let asked = map.clone();
            let reach = deadline.share(2);
            let ask_node = |node: &MapNode| -> Result<_, OperatorError> {
                let status = status(&node.address, reach)?;
                // The node's state is used even without its map.
                Ok((status, ask(&node.address, &MapRequest, reach).ok()))
            };
            for (node, answer) in nodes.iter().zip(at_once(&nodes, ask_node)) {
                let (status, own) = match answer {
                    Ok((status, own)) => (Ok(status), own),
                    Err(error) => (Err(error), None),
                };
                let found = see(&map, node, status);
                let is_up = matches!(found, Seen::Up(_));
                if let Some(own) = own.filter(|own| is_up && own.version > map.version) {
                    map = own;
                }
                seen.insert(node.node, found);
            }
            // A node that was replaced is asked again where it is now.
            let address = |map: &Map, node| map.node(node).map(|node| node.address.clone());
            seen.retain(|node, _| address(&asked, *node) == address(&map, *node));
        }
        let mut survey = Self { map, seen };
        check_endpoints(&mut survey, endpoints, deadline)?;
        Ok(survey)
    }

    /// The nodes that answer, with their states.
    pub(crate) fn up(&self) -> impl Iterator<Item = (&MapNode, &Status)> {
        let status = |node: &MapNode| self.status(node.node);
        self.map
            .nodes
            .iter()
            .filter_map(move |node| Some((node, status(node)?)))
    }

    /// The state of a node; `None` when it does not answer.
    pub(crate) fn status(&self, node: NodeId) -> Option<&Status> {
        match self.seen.get(&node)? {
            Seen::Up(status) => Some(status),
            Seen::Down(_) => None,
        }
    }

    /// Why a node does not answer; `None` when it does.
    pub(crate) fn failure(&self, node: NodeId) -> Option<&Failure> {
        match self.seen.get(&node)? {
            Seen::Up(_) => None,
            Seen::Down(failure) => Some(failure),
        }
    }

    /// The address of a node, or its id if the map does not contain it.
    pub(crate) fn address(&self, node: NodeId) -> String {
        match self.map.node(node) {
            Some(known) => known.address.clone(),
            None => format!("node {node}"),
        }
    }
}

/// Asks all nodes in parallel, each in its own thread. The answers are in the order of the nodes.
pub(crate) fn at_once<N: Sync, T: Send>(nodes: &[N], ask_node: impl Fn(&N) -> T + Sync) -> Vec<T> {
    let ask_node = &ask_node;
    thread::scope(|scope| {
        let asked: Vec<_> = nodes
            .iter()
            .map(|node| scope.spawn(move || ask_node(node)))
            .collect();
        let answers = asked.into_iter().map(|asked| match asked.join() {
            Ok(answer) => answer,
            Err(panic) => resume_unwind(panic),
        });
        answers.collect()
    })
}

/// Asks each endpoint that is not in the map for its identity. It may be another name for a node in the map, a node
/// that was started with another `listen`, or a node of another cluster. If a node is down at its known address but
/// answers at another one, that becomes the reason.
///
/// # Errors
/// `Refused` when the endpoints belong to different clusters.
fn check_endpoints(
    survey: &mut Survey,
    endpoints: &[String],
    deadline: Deadline,
) -> Result<(), Failure> {
    let nodes = &survey.map.nodes;
    let is_on_map = |endpoint: &&String| nodes.iter().any(|node| node.address == **endpoint);
    let others: Vec<&String> = endpoints.iter().filter(|it| !is_on_map(it)).collect();
    let reach = deadline.share(2);
    let answers = at_once(&others, |address| ask(address, &NodeInfoRequest, reach));
    let answers = others.into_iter().zip(answers);
    let told: Vec<(&str, NodeInfo)> = answers
        .filter_map(|(address, answer)| Some((address.as_str(), answer.ok()?)))
        .collect();
    demand_one_cluster(survey, endpoints, &told)?;
    for (_, info) in told {
        let Formation::Member { node, .. } = info.formation else {
            continue;
        };
        // One that was replaced does not get its place back by another address.
        let is_this = |known: &&MapNode| known.incarnation == info.incarnation;
        let known = survey.map.node(node).filter(is_this);
        if let Some(known) = known.filter(|known| survey.failure(known.node).is_some()) {
            let failure = other_address(known, &info);
            survey.seen.insert(node, Seen::Down(failure));
        }
    }
    Ok(())
}

fn demand_one_cluster(
    survey: &Survey,
    endpoints: &[String],
    told: &[(&str, NodeInfo)],
) -> Result<(), Failure> {
    let is_foreign = |(_, info): &(&str, NodeInfo)| match info.formation {
        Formation::Member { cluster, .. } => cluster != survey.map.cluster,
        Formation::Blank => false,
    };
    if !told.iter().any(is_foreign) {
        return Ok(());
    }
    let surveyed = survey.up();
    let surveyed = surveyed.map(|(node, status)| (node.address.as_str(), &status.formation));
    let told = told
        .iter()
        .map(|(address, info)| (*address, &info.formation));
    let known: Vec<(&str, &Formation)> = surveyed.chain(told).collect();
    let reason = "the nodes that were named belong to different clusters";
    let mut failure = Failure::new(Code::Refused).with("reason", reason);
    for endpoint in endpoints {
        let found = known.iter().find(|(address, _)| address == endpoint);
        if let Some((_, Formation::Member { cluster, name, .. })) = found {
            failure = failure.with("node", format!("{endpoint} of cluster {name} {cluster}"));
        }
    }
    Err(failure.remedy("name nodes of one cluster with --endpoints or MARGAY_ENDPOINTS"))
}

fn other_address(known: &MapNode, info: &NodeInfo) -> Failure {
    let reason = format!(
        "the cluster knows it as {}, but it listens on {}; correct its `listen` and restart it",
        known.address, info.address
    );
    Failure::new(Code::OtherAddress)
        .with("node", &known.address)
        .with("reason", reason)
}

fn see(map: &Map, node: &MapNode, answer: Result<Status, OperatorError>) -> Seen {
    match answer {
        Ok(status) => match stranger(map, node, &status) {
            Some(failure) => Seen::Down(failure),
            None => Seen::Up(Box::new(status)),
        },
        Err(error) => Seen::Down(operator_failure(error, Named::WithEndpoints)),
    }
}

/// Why the node that answers at this address is another one; `None` if it is the right one. Its directory may have been
/// formatted again, or its port may now belong to something else.
fn stranger(map: &Map, node: &MapNode, status: &Status) -> Option<Failure> {
    let failure = |code| Failure::new(code).with("node", &node.address);
    match &status.formation {
        Formation::Blank => Some(failure(Code::NotFormed).with(
            "reason",
            "a blank node with another data directory answers at its address",
        )),
        Formation::Member { cluster, name, .. } if *cluster != map.cluster => {
            let reason = format!("a node of cluster {name} {cluster} answers at its address");
            Some(failure(Code::NodeNotBlank).with("reason", reason))
        }
        Formation::Member { node: other, .. } if *other != node.node => {
            let reason = format!("node {other} answers at its address");
            Some(failure(Code::DuplicateNode).with("reason", reason))
        }
        Formation::Member { .. } => None,
    }
}

fn all_pages(address: &str, deadline: Deadline) -> Result<Status, OperatorError> {
    let mut status = page(address, GroupId::SYSTEM, PAGE_GROUPS, deadline)?;
    while let Some(from_group) = status.more_from {
        let next = page(address, from_group, PAGE_GROUPS, deadline)?;
        status.groups.extend(next.groups);
        // Avoids an endless loop if a node always returns the same page.
        status.more_from = next.more_from.filter(|more| *more > from_group);
    }
    Ok(status)
}

fn page(
    address: &str,
    from_group: GroupId,
    groups_max: u32,
    deadline: Deadline,
) -> Result<Status, OperatorError> {
    let request = StatusRequest {
        from_group,
        groups_max,
    };
    ask(address, &request, deadline)
}

#[cfg(test)]
mod tests {
    use super::super::samples::{ONE, TWO, map, up};
    use super::*;
    use margay_types::ClusterId;

    fn answering(formation: Formation) -> Option<Failure> {
        let Seen::Up(mut status) = up(ONE, Vec::new()) else {
            unreachable!("it is up")
        };
        status.formation = formation;
        let map = map(&[0]);
        let node = map.node(ONE).expect("it is in the map");
        stranger(&map, node, &status)
    }

    fn member(cluster: ClusterId, node: NodeId) -> Formation {
        Formation::Member {
            cluster,
            name: "prod".to_owned(),
            node,
        }
    }

    #[test]
    fn whoever_else_answers_at_the_address_of_a_node_is_not_taken_for_it() {
        let cluster = map(&[0]).cluster;
        assert_eq!(answering(member(cluster, ONE)), None);
        for (formation, code) in [
            (Formation::Blank, Code::NotFormed),
            (member(ClusterId::new([9; 16]), ONE), Code::NodeNotBlank),
            (member(cluster, TWO), Code::DuplicateNode),
        ] {
            let failure = answering(formation).expect("it is another one");
            assert_eq!(failure.code(), code);
        }
    }
}
