//! Locates the nodes of a cluster for a backup or restore, and keeps connections to them open for many requests.
//!
//! A request for a group goes directly to the shard (event loop) that runs the group. Otherwise the shard that accepted
//! the connection would have to forward all the data.
//!
//! The nodes are taken from the *cluster map*, which lists the cluster's nodes and the members of each Raft group.

use super::request_limit::RequestLimit;
use super::workers::WORKERS_MAX;
use crate::cluster::ask_pooled;
use crate::cluster::node_tables::fetch_table;
use crate::cluster::{in_parallel, read_map, with_fallback_nodes};
use crate::terminal::Globals;
use margay_client::operator::{
    Deadline, Line, OperatorError, Question, ask, keyspace_list, locate,
};
use margay_engine::codes::{Code, Failure};
use margay_types::{GroupId, History, Incarnation, NodeId, ShardId};
use margay_wire::admin::{Keyspace, Map, MapRequest, NodeInfo, NodeInfoRequest};
use margay_wire::admin::{MemberStatus, MemberType, StatusRequest};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The least time that a node gets to identify itself.
const IDENTITY_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// How long a node is skipped after a request to it has timed out. Without this backoff, the command would wait for the
/// full timeout again for every group on that node.
pub(super) const TIMEOUT_BACKOFF: Duration = Duration::from_secs(2);

/// The maximum number of idle connections. Beyond it, the least recently used connection is closed. The connections in
/// use, the connections of the module `shards`, and the workers' files need further file descriptors.
/// Test: `the_least_recently_used_connection_is_closed`.
const IDLE_CONNECTIONS_MAX: usize = 256;

/// The maximum number of the workers' connections to one shard. A shard that has its maximum of clients admits only a
/// few operators more, and the workers must leave room for other commands.
const CONNECTIONS_PER_SHARD_MAX: usize = 4;

/// Returns whether the cluster confirms that `keyspace` was deleted, even if a new keyspace has taken its name. Returns
/// `false` if the cluster does not answer, or answers with a list of keyspaces that is older than `keyspace`.
pub(super) fn is_deleted(globals: &Globals, keyspace: &Keyspace) -> bool {
    let is_same = |it: &Keyspace| it.name == keyspace.name && it.created == keyspace.created;
    keyspace_list(&globals.addresses(), globals.timeout())
        .is_ok_and(|list| list.index >= keyspace.created && !list.keyspaces.iter().any(is_same))
}

/// What the command has last observed of a node.
#[derive(Clone, Copy)]
enum NodeStatus {
    Answering,
    /// A request has timed out, and the node is skipped until this time.
    SkippedUntil(Deadline),
}

/// The connections that the threads of a command share.
#[derive(Default)]
struct ConnectionPool {
    /// The idle connections, from the least to the most recently used.
    idle: VecDeque<(NodeId, ShardId, Line)>,
    /// The status of each node that has answered or timed out.
    statuses: BTreeMap<NodeId, NodeStatus>,
    /// Limits the connections in use. A connection is opened only if none is idle, so this limits the total too.
    shard_limits: BTreeMap<(NodeId, ShardId), Arc<RequestLimit>>,
    /// See `NodeConnections::fetch_limit`.
    fetch_limits: BTreeMap<NodeId, Arc<RequestLimit>>,
    /// See `NodeConnections::retry_lock`.
    retry_locks: BTreeMap<NodeId, Arc<Mutex<()>>>,
}

impl ConnectionPool {
    /// Returns how long a new connection to `node` may take, or `None` while the node is skipped.
    ///
    /// A node that has answered gets the full `timeout`. Connections also open in the middle of a transfer, where a
    /// short pause of the node must not end the attempt. Any other node may be down, and gets only `identity_timeout`.
    fn connect_timeout(
        &self,
        node: NodeId,
        identity_timeout: Duration,
        timeout: Duration,
    ) -> Option<Duration> {
        match self.statuses.get(&node) {
            Some(NodeStatus::Answering) => Some(timeout.max(identity_timeout)),
            Some(NodeStatus::SkippedUntil(until)) if until.left().is_some() => None,
            Some(NodeStatus::SkippedUntil(_)) | None => Some(identity_timeout),
        }
    }

    fn shard_limit(&mut self, node: NodeId, shard: ShardId) -> Arc<RequestLimit> {
        let new = || RequestLimit::new(CONNECTIONS_PER_SHARD_MAX, CONNECTIONS_PER_SHARD_MAX).into();
        Arc::clone(self.shard_limits.entry((node, shard)).or_insert_with(new))
    }

    fn take(&mut self, node: NodeId, shard: ShardId) -> Option<Line> {
        let position = self
            .idle
            .iter()
            .rposition(|it| (it.0, it.1) == (node, shard))?;
        self.idle
            .remove(position)
            .map(|(.., connection)| connection)
    }

    fn put_back(&mut self, node: NodeId, shard: ShardId, connection: Line) {
        if self.idle.len() == IDLE_CONNECTIONS_MAX {
            self.idle.pop_front();
        }
        self.idle.push_back((node, shard, connection));
    }
}

/// The cluster map, and the connections to the cluster's nodes. Each worker thread has a clone. Clones share the
/// connections, but each refreshes its map by itself.
#[derive(Clone)]
pub(super) struct NodeConnections {
    /// The global command-line options. Their endpoints are extended by the cluster's other nodes, and exclude stale
    /// nodes (see `without_stale_nodes`).
    pub(super) globals: Globals,
    pub(super) map: Arc<Map>,
    addresses: BTreeMap<NodeId, String>,
    pool: Arc<Mutex<ConnectionPool>>,
}

impl NodeConnections {
    /// Reads the cluster map through the endpoints in `globals`, and finds the addresses of the nodes in it.
    pub(super) fn discover(globals: &Globals) -> Result<Self, Failure> {
        let (globals, map) = without_stale_nodes(&with_fallback_nodes(globals)?)?;
        let map = map.map_or_else(|| read_map(&globals), Ok)?;
        let addresses = locate(&globals.addresses(), &map.nodes, globals.deadline());
        Ok(Self {
            globals,
            map: Arc::new(map),
            addresses,
            pool: Arc::default(),
        })
    }

    /// Reads the cluster map again. The current map is retained if the read fails or returns an older map.
    pub(super) fn refresh(&mut self) {
        if let Ok(map) = read_map(&self.globals) {
            self.update_map(map);
        }
    }

    /// Adopts `map`, unless it is older than the current map or belongs to another cluster.
    pub(super) fn update_map(&mut self, map: Map) {
        if map.cluster == self.map.cluster && map.version >= self.map.version {
            if map.nodes != self.map.nodes {
                let deadline = self.globals.deadline();
                self.addresses = locate(&self.globals.addresses(), &map.nodes, deadline);
            }
            self.map = Arc::new(map);
        }
    }

    /// Returns the address of a node, and the identity that the server at that address must have.
    pub(super) fn endpoint(&self, node: NodeId) -> Option<NodeEndpoint> {
        Some(NodeEndpoint {
            address: self.addresses.get(&node)?.clone(),
            incarnation: self.map.node(node)?.incarnation,
            timeout: identity_timeout(&self.globals),
        })
    }

    /// Returns the members of a group, beginning with the leader that the map names. The list is empty if the map does
    /// not have the group.
    pub(super) fn members(&self, group: GroupId) -> Vec<NodeId> {
        let Some(group) = self.map.group(group) else {
            return Vec::new();
        };
        let mut members = group.members.clone();
        members.sort_by_key(|node| group.leader.is_none_or(|leader| leader.node != *node));
        members
    }

    /// Returns the numbers of voters and of passive members of a group. The map does not tell them apart, so a member
    /// is asked. Learners are not in the map, and do not count.
    pub(super) fn member_counts(&self, group: GroupId) -> (usize, usize) {
        let (members, deadline) = (self.members(group), self.globals.deadline());
        let request = StatusRequest {
            from_group: group,
            groups_max: 1,
        };
        let status_at = |node| {
            let status = ask_pooled(
                self.addresses.get(node)?,
                &request,
                deadline.share(members.len()),
            );
            status.ok()?.groups.into_iter().find(|it| it.group == group)
        };
        let known = members
            .iter()
            .find_map(status_at)
            .into_iter()
            .flat_map(|it| it.members);
        let is_passive =
            |it: &MemberStatus| it.member_type == MemberType::Passive && members.contains(&it.node);
        let (passive, voters): (Vec<_>, Vec<_>) = known.partition(is_passive);
        // A learner that replaces a voter shares its node.
        let passive = passive
            .iter()
            .filter(|it| voters.iter().all(|voter| voter.node != it.node));
        let passive_count = passive.count();
        (members.len() - passive_count, passive_count)
    }

    /// Returns the greatest number of shards that a node has.
    pub(super) fn shards_max(&self) -> u16 {
        self.map.nodes.iter().map(|it| it.shards).max().unwrap_or(0)
    }

    /// Sends a request to the shard of `node` that runs `group`, without retries.
    pub(super) fn ask<Q: Question>(
        &self,
        node: NodeId,
        group: GroupId,
        question: &Q,
    ) -> Result<Q::Answer, OperatorError> {
        let mut answers = self.ask_batch(node, group, std::slice::from_ref(question))?;
        answers.pop().expect("each request has an answer")
    }

    /// Sends requests to the shard of `node` that runs `group`, in one round trip and without retries. Returns the
    /// answer or the refusal for each request. Fails immediately if a request to that node has recently timed out.
    /// Waits first if other workers use all connections to that shard.
    pub(super) fn ask_batch<Q: Question>(
        &self,
        node: NodeId,
        group: GroupId,
        questions: &[Q],
    ) -> Result<Vec<Result<Q::Answer, OperatorError>>, OperatorError> {
        let mut endpoint = self.endpoint(node).ok_or(OperatorError::NoAddress)?;
        let shard_count = self.map.node(node).map(|it| it.shards).filter(|it| *it > 0);
        let shard = shard_count.map_or(ShardId::ANY, |count| group.shard(count));
        let shard_limit = self.pool().shard_limit(node, shard);
        let (_permit, timeout) = (shard_limit.acquire(), self.globals.timeout());
        let connect_timeout = self.pool().connect_timeout(node, endpoint.timeout, timeout);
        endpoint.timeout = connect_timeout.ok_or_else(|| OperatorError::TimedOut {
            address: endpoint.address.clone(),
        })?;
        let idle = self.pool().take(node, shard);
        let connection = idle.map_or_else(|| endpoint.connect(shard).map(|it| it.0), Ok);
        let deadline = self.globals.deadline();
        let answers = connection.and_then(|mut connection| {
            let answers = connection.ask_batch(questions, timeout)?;
            self.pool().put_back(node, shard, connection);
            self.mark_answering(node);
            Ok(answers)
        });
        if let Err(error) = &answers
            && error.refusal().is_none()
        {
            let mut pool = self.pool();
            // If the node has restarted, its other connections are broken too. Each of them would cost a retry.
            pool.idle.retain(|it| it.0 != node);
            if matches!(error, OperatorError::TimedOut { .. }) || deadline.left().is_none() {
                let until = Deadline::after(TIMEOUT_BACKOFF);
                pool.statuses.insert(node, NodeStatus::SkippedUntil(until));
            }
        }
        answers
    }

    /// Records that `node` has just answered a request. The node is no longer skipped, and gets the full timeout for
    /// new connections.
    pub(super) fn mark_answering(&self, node: NodeId) {
        self.pool().statuses.insert(node, NodeStatus::Answering);
    }

    /// Returns the limit on the workers of a backup that wait for pieces from `node` at the same time.
    pub(super) fn fetch_limit(&self, node: NodeId) -> Arc<RequestLimit> {
        let new = || RequestLimit::new(1, WORKERS_MAX).into();
        Arc::clone(self.pool().fetch_limits.entry(node).or_insert_with(new))
    }

    /// Returns the lock with which the workers of a restore take turns to repeat data that `node` has refused.
    pub(super) fn retry_lock(&self, node: NodeId) -> Arc<Mutex<()>> {
        Arc::clone(self.pool().retry_locks.entry(node).or_default())
    }

    fn pool(&self) -> MutexGuard<'_, ConnectionPool> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The address of a node, and its incarnation (the identity of its data directory).
#[derive(Clone, PartialEq, Eq)]
pub(super) struct NodeEndpoint {
    pub(super) address: String,
    incarnation: Incarnation,
    /// The timeout for requests that the node can answer immediately.
    pub(super) timeout: Duration,
}

impl NodeEndpoint {
    /// Connects to a shard of the node, and checks the node's incarnation. A node of another cluster may have taken
    /// over the address, and could have groups with the same ids.
    pub(super) fn connect(&self, shard: ShardId) -> Result<(Line, NodeInfo), OperatorError> {
        let address = self.address.clone();
        let mut connection = Line::to_shard(address.clone(), shard);
        let info = connection.ask(&NodeInfoRequest, Deadline::after(self.timeout))?;
        (info.incarnation == self.incarnation)
            .then_some((connection, info))
            .ok_or(OperatorError::OtherCluster { address })
    }
}

/// Returns how long to wait for a node to identify itself, or to answer a similarly cheap request. The result is a
/// fifth of the command's timeout, so that an unresponsive node leaves time for the others. It is never less than
/// `IDENTITY_TIMEOUT_MIN`.
fn identity_timeout(globals: &Globals) -> Duration {
    IDENTITY_TIMEOUT_MIN.max(globals.timeout() / 5)
}

/// Returns `globals` without the endpoints of *stale* nodes, which have missed a forced recovery of group 0 (the
/// metadata group). An operator forces a recovery when a group has lost its quorum. Stale nodes may still be running,
/// and their map may even have a greater version than the valid map.
///
/// Also returns the newest map that the remaining nodes have, if any of them answers. Fails if two nodes report
/// conflicting recoveries.
fn without_stale_nodes(globals: &Globals) -> Result<(Globals, Option<Map>), Failure> {
    let (addresses, timeout) = (globals.addresses(), identity_timeout(globals));
    let history_at = |address: &String| {
        let known = fetch_table(address, Deadline::after(timeout)).ok()?;
        Some((address.clone(), known.table.revision.history))
    };
    let histories: Vec<(String, History)> = in_parallel(&addresses, history_at)
        .into_iter()
        .flatten()
        .collect();
    let Some((latest_address, latest)) =
        histories.iter().max_by_key(|(_, it)| it.recoveries().len())
    else {
        return Ok((globals.clone(), None));
    };
    if let Some((other, _)) = histories
        .iter()
        .find(|(_, it)| it.partial_cmp(latest).is_none())
    {
        return Err(Failure::new(Code::GroupForked)
            .with(
                "reason",
                format!(
                    "group 0 was recovered twice: {latest_address} and {other} have different histories"
                ),
            )
            .with("changed", "nothing")
            .remedy("name only the nodes of one of them with --endpoints, and stop the others"));
    }
    let (current, stale): (Vec<_>, Vec<_>) = histories.iter().partition(|(_, it)| it == latest);
    let maps = in_parallel(&current, |(address, _)| {
        ask(address, &MapRequest, Deadline::after(timeout))
    });
    let map = maps.into_iter().flatten().max_by_key(|it| it.version);
    Ok((
        globals.without(stale.into_iter().map(|(address, _)| address.clone())),
        map,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_connection_is_closed() {
        let (mut pool, node) = (ConnectionPool::default(), NodeId::new(1));
        for shard in (0..).map(ShardId::new).take(IDLE_CONNECTIONS_MAX + 1) {
            pool.put_back(node, shard, Line::to(String::new()));
        }
        let is_idle = [0, 1, 1].map(|shard| pool.take(node, ShardId::new(shard)).is_some());
        assert_eq!(is_idle, [false, true, false]);
    }

    #[test]
    fn only_a_node_that_has_answered_gets_the_full_timeout_to_connect() {
        let (mut pool, node) = (ConnectionPool::default(), NodeId::new(1));
        let [short, full, long] = [1, 5, 3_600].map(Duration::from_secs);
        assert_eq!(pool.connect_timeout(node, short, full), Some(short));
        let skipped_for = |time| NodeStatus::SkippedUntil(Deadline::after(time));
        let statuses = [
            skipped_for(long),
            NodeStatus::Answering,
            skipped_for(Duration::ZERO),
        ];
        let timeouts = statuses.map(|status| {
            pool.statuses.insert(node, status);
            pool.connect_timeout(node, short, full)
        });
        assert_eq!(timeouts, [None, Some(full), Some(short)]);
    }
}
