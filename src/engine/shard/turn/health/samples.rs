//! Copies of a shard's numbers, for the thread that serves metrics and probes.
//!
//! A [`ShardSample`] costs the same however many groups there are. An [`Inventory`] visits them all.

use crate::limits::MemoryUse;
use crate::limits::monitor::PEER_SILENT_TICKS;
use crate::shard::control::{SystemGroup, keyspaces};
use crate::shard::parts::Environment;
use crate::shard::parts::meters::Counts;
use crate::shard::replica::{Group, ShardContext};
use crate::shard::turn::shard::Shard;
use margay_machine::Gauges;
use margay_types::{GroupId, NodeId, ReplicaNumber, Rules, ShardId};
use margay_wire::admin::backup_times::LastBackup;
use margay_wire::admin::{Formation, IoReport, NodeState};
use std::collections::{BTreeMap, BTreeSet};

/// The state of a shard, apart from its groups.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct ShardSample {
    pub formation: Formation,
    /// `None` while the cluster has no table of nodes.
    pub state: Option<NodeState>,
    pub is_stopping: bool,
    pub is_disk_hung: bool,
    /// Are damaged or deleted segments being written again?
    pub is_rewriting: bool,
    /// Replicas whose machines are still being built, or replay, since the start.
    pub unbuilt: usize,
    /// The other nodes, each with its address and whether it is heard. Only the first shard tells them.
    pub peers: BTreeMap<NodeId, (String, bool)>,
    pub counts: Counts,
    pub turns: u64,
    pub requests: u64,
    pub forwarded_requests: u64,
    pub connections: u64,
    pub log_bytes: u64,
    pub written_bytes: u64,
    pub memory: Option<MemoryUse>,
    /// When the first certificate of the node expires, in seconds since 1970. Only the first shard tells it.
    pub expiry_seconds: Option<u64>,
    /// Whether principals must wait, because the node does not know their roles yet.
    pub lacks_grants: bool,
    /// For how long this node has missed each other one. Only the first shard tells it.
    pub silent_ms: BTreeMap<NodeId, u64>,
    /// The address by which the cluster knows this node.
    pub address: Option<String>,
    pub driver: IoReport,
}

/// Sums over the replicas of a shard, or of a node.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct Inventory {
    pub replicas: u64,
    pub leaders: u64,
    pub without_leader: u64,
    pub stopped: u64,
    /// Of the groups that are led here.
    pub sessions: u64,
    pub waiting_commands: u64,
    pub apply_lag: u64,
    /// The most entries that a member lacks in a group that is led here.
    pub member_lag_max: u64,
    /// The number of reasons of `health`, by code.
    pub reasons: BTreeMap<u16, u64>,
    pub keyspaces: BTreeMap<String, KeyspaceInventory>,
    /// Of all keyspaces of the cluster. Only the first shard tells them.
    pub backups: Vec<LastBackup>,
    /// The groups that have a replica here, or a tombstone with this number.
    pub known: Vec<(GroupId, Option<ReplicaNumber>)>,
}

/// Sums over the replicas of one keyspace.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct KeyspaceInventory {
    pub replicas: u64,
    pub sessions: u64,
    /// `None` if the machine does not tell.
    pub state_bytes: Option<u64>,
    /// Of the fullest replica.
    pub ratio: Option<f64>,
    /// Of the groups that are led here.
    pub gauges: Gauges,
}

impl KeyspaceInventory {
    fn add(&mut self, other: Self) {
        self.replicas += other.replicas;
        self.sessions += other.sessions;
        let sizes = self.state_bytes.into_iter().chain(other.state_bytes);
        self.state_bytes = sizes.reduce(u64::saturating_add);
        self.ratio = self.ratio.into_iter().chain(other.ratio).reduce(f64::max);
        self.gauges.merge(&other.gauges);
    }
}

impl Inventory {
    /// Adds that of another shard.
    pub fn add(&mut self, other: Self) {
        self.replicas += other.replicas;
        self.leaders += other.leaders;
        self.without_leader += other.without_leader;
        self.stopped += other.stopped;
        self.sessions += other.sessions;
        self.waiting_commands += other.waiting_commands;
        self.apply_lag += other.apply_lag;
        self.member_lag_max = self.member_lag_max.max(other.member_lag_max);
        for (code, count) in other.reasons {
            *self.reasons.entry(code).or_default() += count;
        }
        for (name, keyspace) in other.keyspaces {
            self.keyspaces.entry(name).or_default().add(keyspace);
        }
        self.known.extend(other.known);
        self.backups.extend(other.backups);
    }

    fn count<S: Environment>(&mut self, group: &Group, context: &ShardContext<S>) {
        let (replica, host) = (&group.replica, &group.machine.host);
        let mut sessions = 0;
        self.replicas += 1;
        self.stopped += u64::from(group.machine.state.needs_attention());
        let commit = replica.commit_index().number();
        self.apply_lag += commit.saturating_sub(host.applied_index().number());
        if let Some(state) = group.leader_state() {
            sessions = host.session_count() as u64;
            self.leaders += 1;
            self.sessions += sessions;
            self.waiting_commands += state.waiters_count() as u64;
            for member in replica.progress() {
                let lag = commit.saturating_sub(member.match_index.number());
                self.member_lag_max = self.member_lag_max.max(lag);
            }
        } else if replica.leader().is_none() && !group.awaits_backup() {
            self.without_leader += 1;
        }
        if group.id() == GroupId::SYSTEM {
            return;
        }
        // A machine that is being rebuilt has a part of its state.
        let fullness = (!group.is_rebuilding()).then(|| host.fullness()).flatten();
        let now = group
            .log_time_now(context)
            .filter(|_| !group.is_rebuilding());
        let own = KeyspaceInventory {
            gauges: now.map(|it| host.gauges(it)).unwrap_or_default(),
            replicas: 1,
            sessions,
            state_bytes: fullness.map(|it| it.state_bytes),
            ratio: fullness.and_then(|it| it.ratio),
        };
        let name = group.identity.description().keyspace();
        match self.keyspaces.get_mut(name) {
            Some(keyspace) => keyspace.add(own),
            None => _ = self.keyspaces.insert(name.to_owned(), own),
        }
    }
}

impl<S: Environment> Shard<S> {
    #[doc(hidden)]
    pub fn sample(&self) -> ShardSample {
        let context = &self.context;
        let peers = context.peers.addresses().iter();
        let peers = peers
            .filter(|it| self.context.facts.shard == ShardId::FIRST && it.peer.node != context.node)
            .map(|it| {
                (
                    it.peer.node,
                    (
                        it.address.clone(),
                        is_responsive(&self.context, it.peer.node),
                    ),
                )
            });
        ShardSample {
            formation: self.manifest.formation(),
            driver: context.facts.driver.clone(),
            state: context.nodes.state_of(context.node),
            is_stopping: self.is_stopping(),
            is_disk_hung: self.health.disk_watch.reason(&self.context).is_some(),
            is_rewriting: self.repairs.is_rewriting(context),
            unbuilt: self.builds.starting_count(&self.groups),
            peers: peers.collect(),
            counts: context.meters.counts().clone(),
            turns: self.turns,
            requests: self.requests,
            forwarded_requests: self.siblings.forwarded_requests(),
            connections: context.attachments.connection_count() as u64,
            log_bytes: context.log.used_bytes(),
            written_bytes: context.log.written_bytes(),
            memory: context.memory.usage(),
            expiry_seconds: self.access.report().expiry_seconds,
            lacks_grants: !context.cluster.is_zero() && self.access.lacks_grants(),
            silent_ms: self.health.links.silences(context),
            address: self.known_address().map(str::to_owned),
        }
    }

    #[doc(hidden)]
    pub fn inventory(&mut self) -> Inventory {
        let mut inventory = Inventory {
            known: self.known_groups(),
            backups: keyspaces::last_backups(&self.groups),
            ..Inventory::default()
        };
        for group in self.groups.values().filter(|group| !group.is_set_aside()) {
            inventory.count(group, &self.context);
        }
        for reason in self.health_reasons() {
            *inventory.reasons.entry(reason.code).or_default() += 1;
        }
        inventory
    }

    /// For the first shard: how many replicas the shards that have `answered` should know, and do not.
    pub fn lost_count(
        &mut self,
        known: &BTreeMap<GroupId, Option<ReplicaNumber>>,
        answered: &BTreeSet<ShardId>,
    ) -> u64 {
        self.membership
            .lost_replicas(
                &mut SystemGroup::of(&mut self.groups, &mut self.context),
                known,
                answered,
            )
            .len() as u64
    }
}

/// Is a node connected, and does it beat? Under the first rules nobody does.
fn is_responsive<S: Environment>(context: &ShardContext<S>, node: NodeId) -> bool {
    let election = u64::from(context.timing.options().election_ticks_max.number());
    context.peers.node_heard_tick(node).is_some_and(|tick| {
        context.versions.rules() == Rules::FIRST
            || context.alarms.tick() <= tick + PEER_SILENT_TICKS.max(election)
    })
}
