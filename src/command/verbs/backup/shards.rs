//! Sends one step of the hold protocol (see `consistent_cut`) to many Raft groups at once.
//!
//! During a *hold*, a leader delays its clients' commands, so that all groups can be checkpointed at the same instant.
//! To keep the holds short, all nodes are contacted in parallel. Each node divides its groups among *shards* (threads).
//! Every shard gets its own request, and these requests run in parallel too.

use super::nodes::{NodeConnections, NodeEndpoint, TIMEOUT_BACKOFF};
use crate::cluster::in_parallel;
use margay_client::operator::{Deadline, Line, OperatorError};
use margay_types::{GroupId, NodeId, ShardId};
use margay_wire::admin::backup::{HoldAction, HoldAnswer, HoldStep};
use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

/// The groups that each node is asked about.
pub(super) type GroupsByNode = BTreeMap<NodeId, Vec<GroupId>>;

/// One shard's answer about `groups`, or the error that prevented an answer. If a node cannot be reached at all, a
/// single reply covers the groups of all its shards.
pub(super) struct Reply {
    pub(super) node: NodeId,
    pub(super) groups: Vec<GroupId>,
    pub(super) answer: Result<HoldAnswer, OperatorError>,
}

/// The connections over which the steps of the hold protocol are sent.
#[derive(Default)]
pub(super) struct ShardConnections(BTreeMap<NodeId, NodeContact>);

/// The address of one node, and the connections to it.
struct NodeContact {
    endpoint: NodeEndpoint,
    /// The idle connections to the node. Each connection carries one request at a time, for any shard.
    connections: Mutex<Vec<Line>>,
    /// The number of shards of the node, as it reported on connecting. It is 0 before the first connection.
    shard_count: u16,
    /// Set after a request has timed out. The node is skipped until this deadline.
    skipped_until: Option<Deadline>,
}

impl ShardConnections {
    /// Copies the nodes' addresses from `nodes`. Closes the connections to a node whose address or identity has
    /// changed.
    pub(super) fn update_endpoints(&mut self, nodes: &NodeConnections) {
        for node in nodes.map.nodes.iter().map(|it| it.node) {
            let has_changed = |endpoint: &NodeEndpoint| {
                self.0.get(&node).is_none_or(|it| it.endpoint != *endpoint)
            };
            if let Some(endpoint) = nodes.endpoint(node).filter(has_changed) {
                self.0.insert(
                    node,
                    NodeContact {
                        endpoint,
                        connections: Mutex::default(),
                        shard_count: 0,
                        skipped_until: None,
                    },
                );
            }
        }
    }

    /// Sends `action` for the given groups to their nodes, in parallel and without retries. `attempt_id` is the id of
    /// the backup attempt.
    pub(super) fn ask(
        &mut self,
        attempt_id: u64,
        action: HoldAction,
        groups_by_node: &GroupsByNode,
    ) -> Vec<Reply> {
        let unknown = groups_by_node
            .iter()
            .filter(|(node, _)| !self.0.contains_key(node));
        let unknown = unknown.map(|(node, groups)| Reply {
            node: *node,
            groups: groups.clone(),
            answer: Err(OperatorError::NoAddress),
        });
        let mut replies: Vec<Reply> = unknown.collect();
        thread::scope(|scope| {
            let spawned = self.0.iter_mut().filter_map(|(node, contact)| {
                let groups = groups_by_node.get(node)?;
                Some(scope.spawn(move || contact.ask(*node, attempt_id, action, groups)))
            });
            for spawned in spawned.collect::<Vec<_>>() {
                replies.extend(spawned.join().unwrap_or_else(|panic| resume_unwind(panic)));
            }
        });
        replies
    }
}

impl NodeContact {
    /// Sends `action` to each shard that has any of `groups`, in parallel. Returns one reply per shard, or a single
    /// error if the node is skipped or cannot be connected to.
    fn ask(
        &mut self,
        node: NodeId,
        attempt_id: u64,
        action: HoldAction,
        groups: &[GroupId],
    ) -> Vec<Reply> {
        let shard_count = match self.shard_count() {
            Ok(count) => count,
            Err(error) => return vec![self.record_reply(node, groups.to_vec(), Err(error))],
        };
        let mut by_shard: BTreeMap<ShardId, Vec<GroupId>> = BTreeMap::new();
        for group in groups {
            by_shard
                .entry(group.shard(shard_count))
                .or_default()
                .push(*group);
        }
        let steps: Vec<_> = by_shard
            .into_values()
            .map(|it| HoldStep::new(attempt_id, action, it))
            .collect();
        let answers = in_parallel(&steps, |step| self.ask_shard(step));
        let pairs = steps.into_iter().zip(answers);
        pairs
            .map(|(step, answer)| self.record_reply(node, step.groups, answer))
            .collect()
    }

    /// Sends `step` over an idle connection, or a new one. The connection is kept for reuse if the node has answered,
    /// even with a refusal.
    fn ask_shard(&self, step: &HoldStep) -> Result<HoldAnswer, OperatorError> {
        let idle = self.idle_connections().pop();
        let mut connection = idle.map_or_else(
            || {
                self.endpoint
                    .connect(ShardId::ANY)
                    .map(|(connection, _)| connection)
            },
            Ok,
        )?;
        let answer = connection.ask(step, Deadline::after(self.endpoint.timeout));
        if !answer.as_ref().is_err_and(|it| it.refusal().is_none()) {
            self.idle_connections().push(connection);
        }
        answer
    }

    fn idle_connections(&self) -> MutexGuard<'_, Vec<Line>> {
        self.connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the node's number of shards. If there is no idle connection, first connects and asks the node. Fails
    /// while the node is skipped.
    fn shard_count(&mut self) -> Result<u16, OperatorError> {
        if self
            .skipped_until
            .is_some_and(|until| until.left().is_some())
        {
            let address = self.endpoint.address.clone();
            return Err(OperatorError::TimedOut { address });
        }
        self.skipped_until = None;
        if self.idle_connections().is_empty() {
            let (connection, info) = self.endpoint.connect(ShardId::ANY)?;
            self.idle_connections().push(connection);
            self.shard_count = info.shards;
        }
        Ok(self.shard_count)
    }

    /// Builds a reply from `answer`. If the request has timed out, also marks the node to be skipped for a while.
    fn record_reply(
        &mut self,
        node: NodeId,
        groups: Vec<GroupId>,
        answer: Result<HoldAnswer, OperatorError>,
    ) -> Reply {
        if let Err(OperatorError::TimedOut { .. }) = answer {
            self.skipped_until
                .get_or_insert(Deadline::after(TIMEOUT_BACKOFF));
        }
        Reply {
            node,
            groups,
            answer,
        }
    }
}
