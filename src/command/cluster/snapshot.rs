//! Collects the state of a cluster by asking all its nodes in parallel. The result is a `ClusterSnapshot`, which has
//! nothing to do with Raft's snapshots.
//!
//! The *map* lists the nodes, keyspaces and groups of the cluster. The *endpoints* are the addresses that the user has
//! named. The steps are:
//!
//! * Fetch the map from any endpoint.
//! * Ask each node in the map for its state, and for its own copy of the map. These requests get half of the remaining
//!   time, so that an unresponsive node leaves time for later requests.
//! * Keep the newest map, and ask the nodes that are new in it. A node's map is only as recent as its replica of group
//!   0 (the metadata group), and an old map could hide a new group that has no leader.
//!
//! A node may answer at an endpoint but not at its own address, for example because its port is forwarded. Such a node
//! is contacted at the endpoint.

use super::history_conflicts::{HistoryConflict, compare_histories, history_at};
use super::operator_failure::{AddressSource, endpoint_failure, operator_failure};
use super::parallel::in_parallel;
use super::usage::Usage;
use crate::terminal::Globals;
use margay_client::operator::{Deadline, Line, OperatorError, Question, ask, ask_cluster, locate};
use margay_engine::admin::recovery::newest_table;
use margay_engine::codes::{Code, Failure};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::ServiceStateRequest;
use margay_wire::admin::{
    Formation, HealthReason, KnownNodes, KnownNodesRequest, Map, MapNode, MapRequest, MemberType,
    NodeInfoRequest, NodeRow, NodeTable, QuorumsReport, QuorumsRequest, ServiceState, Status,
    StatusRequest, is_elsewhere,
};
use std::collections::BTreeMap;

/// The maximum number of groups in one page of a node's state.
const PAGE_GROUPS: u32 = 1024;

/// The state of a cluster.
#[derive(Clone, Debug)]
pub(crate) struct ClusterSnapshot {
    /// The newest map, with the nodes and groups of the cluster.
    pub(crate) map: Map,
    /// The state of each node in the map.
    pub(crate) answers: BTreeMap<NodeId, NodeAnswer>,
    /// For each node that does not answer at its own address, the endpoint at which it answers.
    pub(super) alternate_addresses: BTreeMap<NodeId, String>,
    /// Messages about endpoints whose nodes belong to this cluster, but know a different list of forced recoveries. See
    /// `find_history_conflicts`.
    pub(super) history_conflicts: Vec<HistoryConflict>,
    /// Each answering node's report on its connections and on pending changes of voters.
    pub(super) quorums: BTreeMap<NodeId, QuorumsReport>,
    /// Each answering node's report on its services (cluster founding, etcd proxy, JSON gateway). A node that is too
    /// old to report this has no entry.
    pub(crate) services: BTreeMap<NodeId, ServiceState>,
    /// The newest node table that any answering node has. It holds the state of each node, such as joining, draining or
    /// gone.
    pub(super) table: Option<NodeTable>,
}

/// The result of asking a node for its state.
#[derive(Clone, Debug)]
pub(crate) enum NodeAnswer {
    /// The node answered with this state.
    Up(Box<Status>),
    /// The node counts as down, for example because it does not answer, or another node answers at its address. The
    /// failure gives the reason.
    Down(Failure),
}

impl ClusterSnapshot {
    /// Asks the nodes that are up for their memory and disk usage.
    pub(crate) fn usage(&self) -> Usage {
        Usage::ask(
            &self
                .up()
                .map(|(it, _)| (it.node, self.contact_address(it)))
                .collect::<Vec<_>>(),
        )
    }

    /// Takes a snapshot like [`Self::of`], using the endpoints and the timeout from the command's global options.
    pub(crate) fn ask(globals: &Globals) -> Result<Self, Failure> {
        Self::of(&globals.addresses(), globals.deadline())
    }

    /// Asks the endpoints for the map, and then each node in the map for its state.
    ///
    /// # Errors
    /// Fails if no endpoint supplies the map, or if the nodes deny access. An unreachable node is not an error, but
    /// counts as down.
    pub(crate) fn of(endpoints: &[String], deadline: Deadline) -> Result<Self, Failure> {
        let mut snapshot = Self::collect_with(endpoints, deadline, fetch_status)?;
        // An old copy knows none of the nodes that have joined since, so the other endpoints know better.
        let copy = snapshot.up().find(|(_, it)| is_stopped_old_copy(it));
        if let Some((copy, _)) = copy {
            let mut others = endpoints.to_vec();
            others.retain(|it| snapshot.map.nodes.iter().all(|node| node.address != *it));
            others.retain(|it| it != snapshot.contact_address(copy));
            if !others.is_empty() {
                snapshot = Self::collect_with(&others, deadline.share(2), fetch_status)
                    .unwrap_or(snapshot);
            }
        }
        snapshot.fetch_node_reports(deadline.share(2));
        snapshot.history_conflicts = snapshot.find_history_conflicts(endpoints, deadline.share(4));
        Ok(snapshot)
    }

    /// Takes a partial snapshot, which asks each node only about one group. A node that has no replica of `group` may
    /// report another group instead. The fields `quorums`, `services`, `table` and `history_conflicts` stay empty.
    ///
    /// # Errors
    /// See [`Self::of`].
    pub(crate) fn of_group(
        endpoints: &[String],
        group: GroupId,
        deadline: Deadline,
    ) -> Result<Self, Failure> {
        Self::collect_with(endpoints, deadline, |address, page_deadline| {
            fetch_page(address, group, 1, page_deadline)
        })
    }

    /// Fetches the newest map and the state of each node in it. The function `status` fetches the state from one
    /// address.
    fn collect_with(
        endpoints: &[String],
        deadline: Deadline,
        status: impl Fn(&str, Deadline) -> Result<Status, OperatorError> + Sync,
    ) -> Result<Self, Failure> {
        let mut map = ask_cluster(endpoints, &MapRequest, deadline).map_err(endpoint_failure)?;
        let (mut answers, mut alternate_addresses) = (BTreeMap::new(), BTreeMap::new());
        loop {
            let is_unasked = |node: &&MapNode| !answers.contains_key(&node.node);
            let nodes: Vec<MapNode> = map.nodes.iter().filter(is_unasked).cloned().collect();
            if nodes.is_empty() {
                break;
            }
            let asked_map = map.clone();
            let mut addresses = locate(endpoints, &map.nodes, deadline);
            let node_deadline = deadline.share(2);
            let ask_node = |node: &MapNode| -> Result<_, OperatorError> {
                let address = &addresses[&node.node];
                let status = status(address, node_deadline)?;
                // The node's state is used even if the request for its map fails.
                Ok((status, ask(address, &MapRequest, node_deadline).ok()))
            };
            for (node, answer) in nodes.iter().zip(in_parallel(&nodes, ask_node)) {
                let (status, own) = match answer {
                    Ok((status, own)) => (Ok(status), own),
                    Err(error) => (Err(error), None),
                };
                let classified = classify_answer(&map, node, status);
                let is_trusted =
                    matches!(&classified, NodeAnswer::Up(it) if !is_stopped_old_copy(it));
                if let Some(own) = own.filter(|own| is_trusted && own.version > map.version) {
                    map = own;
                }
                answers.insert(node.node, classified);
            }
            addresses.retain(|node, at| asked_map.node(*node).is_some_and(|it| it.address != *at));
            alternate_addresses = addresses;
            // If the newer map has another address for a node, as after a replacement, ask the node again there.
            let address = |map: &Map, node| map.node(node).map(|node| node.address.clone());
            answers.retain(|node, _| address(&asked_map, *node) == address(&map, *node));
        }
        let mut snapshot = Self {
            map,
            answers,
            alternate_addresses,
            history_conflicts: Vec::new(),
            quorums: BTreeMap::new(),
            services: BTreeMap::new(),
            table: None,
        };
        snapshot.require_access()?;
        snapshot.mark_wrong_incarnations();
        snapshot.check_alternate_addresses(deadline);
        Ok(snapshot)
    }

    /// Fills in `quorums`, `services` and `table`. A node that fails to answer is marked as down. Otherwise it would
    /// appear to have no broken connections.
    fn fetch_node_reports(&mut self, deadline: Deadline) {
        let nodes: Vec<(NodeId, String)> = self
            .up()
            .map(|(it, _)| (it.node, self.contact_address(it).to_owned()))
            .collect();
        let replies = in_parallel(&nodes, |(_, address)| {
            let mut line = Line::to(address.clone());
            Ok((
                line.ask(&KnownNodesRequest, deadline)?,
                line.ask(&QuorumsRequest, deadline)?,
                line.ask(&ServiceStateRequest::default(), deadline)?,
            ))
        });
        let mut tables: Vec<KnownNodes> = Vec::new();
        for ((node, _), reply) in nodes.iter().zip(replies) {
            match reply {
                Ok((known, quorums, services)) => {
                    self.services.insert(*node, services);
                    tables.push(known);
                    self.quorums.insert(*node, quorums);
                }
                Err(error) => drop(
                    self.answers
                        .insert(*node, NodeAnswer::Down(endpoint_failure(error))),
                ),
            }
        }
        self.table = (!tables.is_empty()).then(|| newest_table(&tables));
    }

    /// Fetches the state of `node` again from `address`, which may differ from its address in the map.
    ///
    /// # Errors
    /// Fails if no node answers at `address`.
    pub(crate) fn refresh_node_at(
        &mut self,
        node: NodeId,
        address: &str,
        deadline: Deadline,
    ) -> Result<(), Failure> {
        let status = fetch_status(address, deadline)
            .map_err(|error| operator_failure(error, AddressSource::Positional))?;
        self.answers.insert(node, NodeAnswer::Up(Box::new(status)));
        Ok(())
    }

    /// Returns the rows of the node table, except those of nodes that are gone from the cluster.
    pub(crate) fn member_rows(&self) -> impl Iterator<Item = &NodeRow> {
        self.table.iter().flat_map(NodeTable::members)
    }

    /// Returns whether any answering node has recently heard from `node`.
    pub(crate) fn is_heard(&self, node: NodeId) -> bool {
        self.quorums.values().any(|it| it.heard.contains(&node))
    }

    /// Fails if no node is up and some node has denied access. A user whose certificate grants no role can read the
    /// map, but not the state of the nodes. That user must see the denial, and not a report that all nodes are down.
    fn require_access(&self) -> Result<(), Failure> {
        let is_up = |it: &NodeAnswer| matches!(it, NodeAnswer::Up(_));
        if self.answers.values().any(is_up) {
            return Ok(());
        }
        let mut failures = self.map.nodes.iter().filter_map(|it| self.failure(it.node));
        let denial = failures.find(|it| it.code() == Code::AccessDenied);
        denial.cloned().map_or(Ok(()), Err)
    }

    /// Marks a node as down if its incarnation (the id of its data directory) differs from the one in the map.
    ///
    /// Two data directories can have the same node number, for example after a node was replaced. Only the newest map
    /// says which of them is the member.
    fn mark_wrong_incarnations(&mut self) {
        for node in &self.map.nodes {
            let answering = self.status(node.node).map(|it| it.incarnation);
            if answering.is_some_and(|it| it != node.incarnation) {
                let reason = "another data directory with its number answers at its address";
                let failure = Failure::new(Code::DuplicateNode).with("node", &node.address);
                let failure = failure.with("reason", reason);
                self.answers.insert(node.node, NodeAnswer::Down(failure));
            }
        }
    }

    /// Handles the nodes that answer only at an endpoint, and not at their address in the map. There are two cases:
    ///
    /// * The node listens on the wrong address. It is marked as down.
    /// * The node's port is forwarded. This host may then be unable to reach the other nodes' addresses too, so the
    ///   nodes that did not answer are marked as out of reach.
    fn check_alternate_addresses(&mut self, deadline: Deadline) {
        let mut has_forwarded_port = false;
        for (node, endpoint) in &self.alternate_addresses {
            let info = ask(endpoint, &NodeInfoRequest, deadline.share(2));
            let (Some(known), Ok(info)) = (self.map.node(*node), info) else {
                continue;
            };
            if is_elsewhere(&info.address, &known.address) {
                let failure = wrong_address_failure(known, &info.address);
                self.answers.insert(*node, NodeAnswer::Down(failure));
            } else {
                has_forwarded_port = true;
            }
        }
        let no_answer_codes = [Code::Unreachable, Code::TimedOut, Code::NameNotResolved];
        for node in self.map.nodes.iter().filter(|_| has_forwarded_port) {
            let code = self.failure(node.node).map(Failure::code);
            let is_silent = code.is_some_and(|code| no_answer_codes.contains(&code));
            if is_silent && !self.alternate_addresses.contains_key(&node.node) {
                self.answers
                    .insert(node.node, NodeAnswer::Down(out_of_reach_failure(node)));
            }
        }
    }

    /// Returns a conflict for each endpoint whose *history* (its list of forced recoveries) differs from the cluster's.
    /// For example, a node that a forced recovery has removed may still be running there.
    ///
    /// Skips the endpoints that are the contact address of a node in the map. Addresses are compared as strings.
    fn find_history_conflicts(
        &self,
        endpoints: &[String],
        deadline: Deadline,
    ) -> Vec<HistoryConflict> {
        let (nodes, cluster) = (&self.map.nodes, self.map.cluster);
        let is_answering = |it: &&MapNode| {
            self.status(it.node).is_some() || self.alternate_addresses.contains_key(&it.node)
        };
        let is_extra_endpoint = |at: &&str| nodes.iter().all(|it| self.contact_address(it) != *at);
        let extra_endpoints: Vec<&str> = endpoints
            .iter()
            .map(String::as_str)
            .filter(is_extra_endpoint)
            .collect();
        let mut members = nodes
            .iter()
            .filter(|it| !extra_endpoints.is_empty() && is_answering(it));
        let Some(own) =
            members.find_map(|it| history_at(self.contact_address(it), cluster, deadline))
        else {
            return Vec::new();
        };
        let history_conflicts = in_parallel(&extra_endpoints, |at| {
            compare_histories(&own, at, &history_at(at, cluster, deadline)?)
        });
        history_conflicts.into_iter().flatten().collect()
    }

    /// Returns the address at which to contact a node: its own address, or the endpoint that leads to it.
    pub(crate) fn contact_address<'a>(&'a self, node: &'a MapNode) -> &'a str {
        self.alternate_addresses
            .get(&node.node)
            .unwrap_or(&node.address)
    }

    /// Returns whether the node is out of reach: this host reaches other nodes through forwarded ports, but no endpoint
    /// leads to this node. The node may well be healthy.
    pub(crate) fn is_out_of_reach(&self, node: NodeId) -> bool {
        self.failure(node).map(Failure::code) == Some(Code::OutOfReach)
    }

    /// Returns the nodes that count as up, with their states.
    pub(crate) fn up(&self) -> impl Iterator<Item = (&MapNode, &Status)> {
        let status = |node: &MapNode| self.status(node.node);
        self.map
            .nodes
            .iter()
            .filter_map(move |node| Some((node, status(node)?)))
    }

    /// Sends `question` to all nodes that are up, in parallel, and returns the answers in the order of the nodes. Nodes
    /// that fail to answer are omitted.
    pub(crate) fn ask_all<Q: Question<Answer: Send> + Sync>(
        &self,
        question: &Q,
        deadline: Deadline,
    ) -> Vec<(NodeId, Q::Answer)> {
        let nodes: Vec<&MapNode> = self.up().map(|(node, _)| node).collect();
        let answers = in_parallel(&nodes, |node| {
            let answer = ask(self.contact_address(node), question, deadline).ok()?;
            Some((node.node, answer))
        });
        answers.into_iter().flatten().collect()
    }

    /// Returns the state of a node, or `None` if it is down.
    pub(crate) fn status(&self, node: NodeId) -> Option<&Status> {
        match self.answers.get(&node)? {
            NodeAnswer::Up(status) => Some(status),
            NodeAnswer::Down(_) => None,
        }
    }

    /// Returns why a node counts as down, or `None` if it is up.
    pub(crate) fn failure(&self, node: NodeId) -> Option<&Failure> {
        match self.answers.get(&node)? {
            NodeAnswer::Up(_) => None,
            NodeAnswer::Down(failure) => Some(failure),
        }
    }

    /// Returns the address of a node, or the text `node N` if the map does not contain it.
    pub(crate) fn address(&self, node: NodeId) -> String {
        match self.map.node(node) {
            Some(known) => known.address.clone(),
            None => format!("node {node}"),
        }
    }
}

/// Returns whether a node has led group 0 alone from an old copy of its disk, and has stopped because it met the
/// group's other members. Its map is outdated, whatever the map's version.
fn is_stopped_old_copy(status: &Status) -> bool {
    let is_split = |it: &HealthReason| {
        it.group == Some(GroupId::SYSTEM) && it.code == Code::GroupSplit.number()
    };
    let system = status.groups.iter().find(|it| it.group == GroupId::SYSTEM);
    let members = system.iter().flat_map(|it| &it.members);
    let voters = members.filter(|it| it.member_type == MemberType::Active);
    status.health.iter().any(is_split) && voters.count() == 1
}

fn out_of_reach_failure(node: &MapNode) -> Failure {
    let reason = "other nodes answer only through forwarded ports, and no endpoint leads to this one: it is down, \
                  or its port is missing in --endpoints";
    Failure::new(Code::OutOfReach)
        .with("node", &node.address)
        .with("reason", reason)
}

/// Builds the failure for a node that listens on another address than the map says.
fn wrong_address_failure(known: &MapNode, listen_address: &str) -> Failure {
    let reason = format!(
        "the cluster knows it as {}, but it listens on {}; correct its `listen` and restart it, or if it has \
         moved: margay node move [--all]",
        known.address, listen_address
    );
    Failure::new(Code::OtherAddress)
        .with("node", &known.address)
        .with("reason", reason)
}

/// Counts the node as up if the request succeeded and the process that answered identifies itself as that node.
/// Otherwise counts it as down.
fn classify_answer(map: &Map, node: &MapNode, answer: Result<Status, OperatorError>) -> NodeAnswer {
    match answer {
        Ok(status) => match identity_mismatch(map, node, &status) {
            Some(failure) => NodeAnswer::Down(failure),
            None => NodeAnswer::Up(Box::new(status)),
        },
        Err(error) => NodeAnswer::Down(endpoint_failure(error)),
    }
}

/// Returns a failure unless the process at the node's address calls itself that node of this cluster. For example, the
/// data directory may be blank, or another node may have taken the port.
fn identity_mismatch(map: &Map, node: &MapNode, status: &Status) -> Option<Failure> {
    let failure = |code| Failure::new(code).with("node", &node.address);
    match &status.formation {
        Formation::Blank if status.incarnation == node.incarnation => {
            let reason = "its data directory is blank: its founding or its join is unfinished, or it went back to a \
                          copy from before that, which must be emptied and formatted again before a replacement";
            Some(failure(Code::NotFormed).with("reason", reason))
        }
        Formation::Blank => Some(failure(Code::NotFormed).with(
            "reason",
            "a blank node with another data directory answers at its address",
        )),
        Formation::Member { cluster, name, .. } if *cluster != map.cluster => {
            let reason = format!("a node of cluster {name} {cluster} answers at its address");
            Some(failure(Code::NodeNotBlank).with("reason", reason))
        }
        Formation::Member { node: other, .. } if *other != node.node => {
            let reason = format!(
                "node {other} answers at its address; if nodes have moved: margay node move --all"
            );
            Some(failure(Code::DuplicateNode).with("reason", reason))
        }
        Formation::Member { .. } => None,
    }
}

/// Fetches a node's state with all its groups, page by page.
fn fetch_status(address: &str, deadline: Deadline) -> Result<Status, OperatorError> {
    let mut status = fetch_page(address, GroupId::SYSTEM, PAGE_GROUPS, deadline)?;
    while let Some(from_group) = status.more_from {
        let next = fetch_page(address, from_group, PAGE_GROUPS, deadline)?;
        status.groups.extend(next.groups);
        // Avoids an endless loop if a node always returns the same page.
        status.more_from = next.more_from.filter(|more| *more > from_group);
    }
    Ok(status)
}

fn fetch_page(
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
    use super::super::samples::{ONE, TWO, map, snapshot, up};
    use super::*;
    use margay_types::{ClusterId, Incarnation};

    fn answering(formation: Formation) -> Option<Failure> {
        let NodeAnswer::Up(mut status) = up(ONE, Vec::new()) else {
            unreachable!("it is up")
        };
        status.formation = formation;
        let map = map(&[0]);
        let node = map.node(ONE).expect("it is in the map");
        identity_mismatch(&map, node, &status)
    }

    fn member(cluster: ClusterId, node: NodeId) -> Formation {
        Formation::Member {
            cluster,
            name: "prod".to_owned(),
            node,
        }
    }

    #[test]
    fn a_different_node_at_the_same_address_is_rejected() {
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

    #[test]
    fn another_data_directory_with_the_same_node_number_is_rejected() {
        let mut snapshot = snapshot(&[0], up(ONE, Vec::new()), up(TWO, Vec::new()));
        snapshot.map.nodes[1].incarnation = Incarnation::new([2; 16]);
        snapshot.mark_wrong_incarnations();
        let codes = [ONE, TWO].map(|node| snapshot.failure(node).map(Failure::code));
        assert_eq!(codes, [None, Some(Code::DuplicateNode)]);
    }

    #[test]
    fn a_node_that_does_not_report_its_connections_counts_as_down() {
        use crate::cluster::samples::{ONE, down, snapshot, up};
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut snapshot = snapshot(&[], up(ONE, Vec::new()), down());
        snapshot.map.nodes[0].address = silent.local_addr().unwrap().to_string();
        snapshot.fetch_node_reports(Deadline::after(std::time::Duration::from_millis(50)));
        assert_eq!(
            snapshot.failure(ONE).map(Failure::code),
            Some(Code::TimedOut)
        );
    }
}
