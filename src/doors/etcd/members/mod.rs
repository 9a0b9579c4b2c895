//! Presents Margay's nodes as the members of an etcd cluster.
//!
//! A *door* is an etcd proxy, and its *store* is the replicated keyspace that it serves. This module is used if the
//! door runs inside a node. The members are then the nodes that run a door for the same store.
//!
//! Scripts for etcd restart one member after the other, and wait in between until all members are healthy. But a door
//! can serve while the replica on its own node is down or behind. If the door then claimed to be healthy, such a script
//! could destroy the quorum. So a door reports the health of that replica as its own, if its node is assigned one.

mod door_list;
mod poll_trigger;
mod replica_monitor;

use super::failure::{Code, Failure, NO_LEADER, Result, TIMED_OUT};
use super::protocol::messages::Member;
use door_list::DoorList;
use margay_client::clock::now_ns;
use margay_client::operator::{Deadline, OperatorError, ask_leader};
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::{GroupTransfer, Intent, MemberType, Transferred};
use poll_trigger::PollTrigger;
use replica_monitor::{ReplicaMonitor, ReplicaView};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// The pause between two polls of a replica's health.
const REPLICA_PAUSE: Duration = Duration::from_millis(250);
/// The part of a pause that cannot be ended early. Each poll involves all shards of the node, so frequent `Status`
/// calls must not cause polls without a break.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// The pause between two refreshes of the member list.
const LIST_PAUSE: Duration = Duration::from_secs(2);

/// The door's view of its own node and of the other members.
pub(super) struct Members {
    own: NodeId,
    state: Mutex<MembersState>,
    replica_polls: PollTrigger,
}

struct MembersState {
    list: DoorList,
    /// The result of the last poll of the replica on this door's node.
    replica: ReplicaView,
    /// A health problem of the *unlisted* replicas, which are those on nodes outside the member list. It is `None` if
    /// they are all healthy.
    unlisted_problem: Option<String>,
    /// The Raft group of the store, and a log index that the group's leader has recently applied. The index is `None`
    /// until `note_index` is called.
    group_and_index: (GroupId, Option<Index>),
}

impl Members {
    /// Reads the member list, and starts the threads that keep the list and the health of the replicas up to date.
    /// Blocks until each node has reported its door, or the request to it has failed.
    pub(super) fn start(
        own: NodeId,
        endpoints: Vec<String>,
        keyspace: &str,
        group: GroupId,
    ) -> std::result::Result<Arc<Self>, String> {
        let mut list = DoorList::read(own, &endpoints, keyspace)?;
        let members = Arc::new(Self {
            own,
            state: Mutex::new(MembersState {
                list: list.clone(),
                replica: ReplicaView::default(),
                unlisted_problem: Some("the replicas were not asked yet".to_owned()),
                group_and_index: (group, None),
            }),
            replica_polls: PollTrigger::default(),
        });
        let mut replica = ReplicaMonitor::default();
        let poller = members.spawn_poller("replica", REPLICA_PAUSE, move |it| {
            let began_ns = now_ns();
            let state = it.state();
            let (location, group_and_index) = (
                state.list.location_of(own, state.group_and_index.0),
                state.group_and_index,
            );
            drop(state);
            let view = replica.poll(location, group_and_index);
            it.state().replica = view;
            it.replica_polls.on_polled(began_ns);
        })?;
        members.replica_polls.set_poller(poller);
        let mut monitors: BTreeMap<NodeId, ReplicaMonitor> = BTreeMap::new();
        members.spawn_poller("unlisted", REPLICA_PAUSE, move |it| {
            let state = it.state();
            let (locations, group_and_index) = (
                state.list.unlisted(own, state.group_and_index.0),
                state.group_and_index,
            );
            drop(state);
            let health_problem = locations.into_iter().find_map(|location| {
                let node = location.node;
                let why = monitors
                    .entry(node)
                    .or_default()
                    .poll(Some(location), group_and_index)
                    .problem?;
                Some(format!(
                    "the replica on node {node} is no listed member, and not healthy: {why}"
                ))
            });
            it.state().unlisted_problem = health_problem;
        })?;
        members.spawn_poller("members", LIST_PAUSE, move |it| {
            list.refresh(own, &endpoints);
            it.state().list.clone_from(&list);
        })?;
        Ok(members)
    }

    /// Starts a thread that runs `step` repeatedly, with `pause` in between, until `self` is dropped. Unparking the
    /// returned thread shortens its pause to no less than `PAUSE_MIN`.
    fn spawn_poller(
        self: &Arc<Self>,
        name: &str,
        pause: Duration,
        mut step: impl FnMut(&Self) + Send + 'static,
    ) -> std::result::Result<Thread, String> {
        let members = Arc::downgrade(self);
        let started = thread::Builder::new().name(name.to_owned()).spawn(move || {
            while members.upgrade().map(|it| step(&it)).is_some() {
                thread::sleep(PAUSE_MIN);
                thread::park_timeout(pause.saturating_sub(PAUSE_MIN));
            }
        });
        let handle = started.map_err(|error| error.to_string())?;
        Ok(handle.thread().clone())
    }

    fn state(&self) -> MutexGuard<'_, MembersState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the store's leader has answered a query at this log index.
    pub(super) fn note_index(&self, group: GroupId, index: Index) {
        self.state().group_and_index = (group, Some(index));
    }

    /// Returns why this node's replica of the store is unhealthy, or `None` if it is healthy.
    pub(super) fn health_problem(&self) -> Option<String> {
        self.state().replica.problem.clone()
    }

    /// Returns the health problem of this node's replica, or else that of an unlisted replica. A client that checks all
    /// listed members would otherwise miss the unlisted replicas.
    pub(super) fn any_health_problem(&self) -> Option<String> {
        self.health_problem()
            .or_else(|| self.state().unlisted_problem.clone())
    }

    /// Waits for a new poll of this node's replica, and gives up if the node does not answer soon. Afterwards `leader`
    /// is up to date, unless the replica is absent or unhealthy: `leader` then uses the cluster map, which is older.
    pub(super) async fn refresh_replica(&self) {
        self.replica_polls.await_new_poll().await;
    }

    pub(super) fn replica(&self) -> ReplicaView {
        self.state().replica.clone()
    }

    /// Returns whether this node is reported as a learner. That is so if it is not a voter, even if it has no replica.
    pub(super) fn is_learner(&self) -> bool {
        !self.state().is_voter(self.own)
    }

    /// Returns the member id of the node that leads the store, if that node is known.
    pub(super) fn leader(&self) -> Option<u64> {
        let state = self.state();
        let leader_in_map = || {
            Some(
                state
                    .list
                    .map()
                    .group(state.group_and_index.0)?
                    .leader?
                    .node,
            )
        };
        let reported = state.replica.status.as_ref().and_then(|it| it.leader);
        reported.or_else(leader_in_map).map(node_member_id)
    }

    /// Returns etcd's member list.
    pub(super) fn member_list(&self) -> Vec<Member> {
        let state = self.state();
        let member = |(node, name, url): (NodeId, &str, String)| Member {
            id: node_member_id(node),
            name: name.to_owned(),
            peer_urls: Vec::new(),
            client_urls: vec![url],
            is_learner: !state.is_voter(node),
        };
        state.list.doors(self.own).map(member).collect()
    }

    /// Transfers the leadership of the store to the node with this member id. Blocks until the transfer ends or times
    /// out.
    pub(super) fn move_leader(&self, id: u64, timeout: Duration) -> Result<()> {
        let bad_transferee = Failure::new(
            Code::FailedPrecondition,
            "etcdserver: bad leader transferee",
        );
        let (map, group) = {
            let state = self.state();
            (state.list.map().clone(), state.group_and_index.0)
        };
        let Some(target) = map.nodes.iter().find(|it| node_member_id(it.node) == id) else {
            return Err(bad_transferee);
        };
        let request = GroupTransfer::new(group, target.node, Intent::Begin);
        let endpoints = [target.address.clone()];
        match ask_leader(
            &endpoints,
            (&map, group),
            &request,
            Deadline::after(timeout),
        ) {
            Ok(Some(Transferred::Done)) => Ok(()),
            Ok(Some(_)) => Err(bad_transferee),
            Ok(None) => Err(NO_LEADER),
            Err(error @ OperatorError::Refused { .. }) => {
                Err(Failure::new(Code::FailedPrecondition, error.to_string()))
            }
            Err(_) => Err(TIMED_OUT),
        }
    }
}

impl MembersState {
    /// Returns whether `node` is a voter of the store's group.
    ///
    /// Uses the configuration that this node's replica has reported. Without such a report, uses the cluster map
    /// (Margay's list of nodes and groups), which does not tell voters from replicas that are still catching up.
    fn is_voter(&self, node: NodeId) -> bool {
        match &self.replica.status {
            Some(own) => (own.members.iter())
                .any(|it| it.node == node && it.member_type == MemberType::Active),
            None => (self.list.location_of(node, self.group_and_index.0))
                .is_some_and(|it| it.is_assigned),
        }
    }
}

/// Returns the member id of a standalone door with this URL. All doors compute the same id.
pub(super) fn member_id(url: &str) -> u64 {
    xxh3_64(url.as_bytes()).max(1)
}

/// Returns the member id that represents a node. All doors compute the same id.
pub(super) fn node_member_id(node: NodeId) -> u64 {
    member_id(&format!("node {node}"))
}
