//! Copies a shard's counters and state for the thread that serves metrics and health probes.
//!
//! That thread cannot read a shard's state directly, so it requests copies. A [`ShardSample`] is cheap, because it has
//! no details of the groups. An [`Inventory`] is more expensive, because it visits all groups.

use crate::limits::MemoryUse;
use crate::limits::monitor::PEER_SILENT_TICKS;
use crate::shard::control::{SystemGroup, keyspaces};
use crate::shard::parts::Environment;
use crate::shard::parts::background_report::background_report;
use crate::shard::parts::load_meter::BusyTime;
use crate::shard::parts::meters::Counts;
use crate::shard::replica::{Group, ShardContext};
use crate::shard::turn::shard::Shard;
use margay_machine::Gauges;
use margay_types::{GroupId, NodeId, ReplicaNumber, ShardId};
use margay_wire::admin::backup_times::LastBackup;
use margay_wire::admin::{BackgroundReport, Formation, GroupLoad, IoReport, NodeState, ShardLoad};
use std::collections::{BTreeMap, BTreeSet};

/// A copy of a shard's state and counters, without details of its groups.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct ShardSample {
    /// Whether the node belongs to a cluster yet.
    pub formation: Formation,
    /// This node's state in the cluster's table of nodes, or `None` while the cluster has no such table.
    pub state: Option<NodeState>,
    pub is_stopping: bool,
    pub is_disk_hung: bool,
    /// Whether damaged or deleted log segments are being rewritten.
    pub is_rewriting: bool,
    /// The number of replicas that were found on disk at startup and are still starting. Such a replica is loading its
    /// state machine or replaying its log.
    pub starting_replicas: usize,
    /// The number of replicas that restarted as the only voters of their groups, and listen for other members before
    /// they serve.
    pub listening_replicas: usize,
    /// The other nodes, each with its address and whether it is responsive. Only shard 0 fills this in.
    pub peers: BTreeMap<NodeId, (String, bool)>,
    /// The shard's event counters.
    pub counts: Counts,
    pub load: ShardLoad,
    /// The number of iterations of the shard's event loop.
    pub turns: u64,
    pub requests: u64,
    /// The number of requests that other shards have forwarded to this one.
    pub forwarded_requests: u64,
    pub connections: u64,
    /// The total size of the log's segment files, not counting spare ones.
    pub log_bytes: u64,
    pub written_bytes: u64,
    pub memory: Option<MemoryUse>,
    /// The earliest expiry time of the node's certificates, in seconds since 1970. Only shard 0 fills this in.
    pub expiry_seconds: Option<u64>,
    /// Whether the node uses TLS, but does not know yet which roles are granted to its clients. Only shard 0 fills this
    /// in.
    pub lacks_grants: bool,
    /// The nodes that have stopped sending heartbeats, each with the length of its silence. Only shard 0 fills this in.
    pub silent_ms: BTreeMap<NodeId, u64>,
    /// The address by which the cluster knows this node.
    pub address: Option<String>,
    /// A description of the I/O driver.
    pub driver: IoReport,
    /// The allowance and the users of the node's background I/O. Only shard 0 fills this in.
    pub background: Option<BackgroundReport>,
}

/// Totals over the replicas of a shard, or of a whole node. "Here" in the comments of the fields means that shard or
/// node.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct Inventory {
    pub replicas: u64,
    pub leaders: u64,
    pub without_leader: u64,
    /// The number of replicas whose state machines are stopped by a problem.
    pub stopped: u64,
    /// The number of client sessions in the groups that are led here.
    pub sessions: u64,
    /// The number of requests that wait for an entry to be applied, in the groups that are led here.
    pub waiting_commands: u64,
    /// The total number of entries that are committed but not applied yet.
    pub apply_lag: u64,
    /// The largest number of committed entries that any member lacks, in the groups that are led here.
    pub member_lag_max: u64,
    /// The number of problems that `margay health` would list, by message code.
    pub reasons: BTreeMap<u16, u64>,
    pub keyspaces: BTreeMap<String, KeyspaceInventory>,
    /// The time of the last backup of each keyspace in the cluster. Only shard 0 fills this in.
    pub backups: Vec<LastBackup>,
    /// The groups that have a replica here, or a record of its removal. A present replica is paired with `None`. A
    /// removed replica is paired with the greatest replica number that its group had issued at the removal.
    pub known: Vec<(GroupId, Option<ReplicaNumber>)>,
}

/// Totals over the replicas of one keyspace (a named set of groups) on a shard or node.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct KeyspaceInventory {
    pub replicas: u64,
    pub sessions: u64,
    /// The total size of the replicas' states, or `None` if no state machine reports its size.
    pub state_bytes: Option<u64>,
    /// How full the fullest replica is, as a fraction of its state machine's limit.
    pub ratio: Option<f64>,
    /// The gauges that the state machines report, for the groups that are led here.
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
    /// Adds the totals of another shard.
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

    /// Adds the replica of `group` to the totals. The metadata group counts towards no keyspace.
    fn add_replica<S: Environment>(&mut self, group: &Group, context: &ShardContext<S>) {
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
        // A machine that is being rebuilt from its log entries has only part of its state, so its size and gauges would
        // be wrong.
        let fullness = (!group.is_rebuilding()).then(|| host.fullness()).flatten();
        let now = group
            .log_time_now(context)
            .filter(|_| !group.is_rebuilding());
        let totals = KeyspaceInventory {
            gauges: now.map(|it| host.gauges(it)).unwrap_or_default(),
            replicas: 1,
            sessions,
            state_bytes: fullness.map(|it| it.state_bytes),
            ratio: fullness.and_then(|it| it.ratio),
        };
        let name = group.identity.description().keyspace();
        match self.keyspaces.get_mut(name) {
            Some(keyspace) => keyspace.add(totals),
            None => _ = self.keyspaces.insert(name.to_owned(), totals),
        }
    }
}

impl<S: Environment> Shard<S> {
    /// Records how busy the shard's thread was in a period that has just ended, and finds the busiest groups of that
    /// period. Called about once a second.
    pub fn on_busy_time(&mut self, time: BusyTime) {
        self.context.meters.load_mut().end_period(time, |id| {
            let group = self.groups.get_mut(&id)?;
            let rate = time.rate(group.operations.take());
            Some(GroupLoad::new(
                id,
                group.identity.description().keyspace(),
                rate,
            ))
        });
    }

    /// Records, for operators, why the shard's background tasks run without the executor glommio.
    pub fn on_glommio_unavailable(&mut self, reason: String) {
        self.context.meters.load_mut().set_without_glommio(reason);
    }

    /// Returns a copy of this shard's counters and state.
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
            background: (context.facts.shard == ShardId::FIRST)
                .then(|| background_report(context.log.disk())),
            state: context.nodes.state_of(context.node),
            is_stopping: self.is_stopping(),
            is_disk_hung: self.health.disk_watch.reason(&self.context).is_some(),
            is_rewriting: self.repairs.is_rewriting(context),
            starting_replicas: self.builds.starting_count(&self.groups),
            listening_replicas: context.rollback.listening().len(),
            peers: peers.collect(),
            counts: context.meters.counts().clone(),
            load: context.meters.load().latest(context.facts.shard),
            turns: self.turns,
            requests: self.requests,
            forwarded_requests: self.siblings.forwarded_requests(),
            connections: context.attachments.connection_count() as u64,
            log_bytes: context.log.used_bytes(),
            written_bytes: context.log.written_bytes(),
            memory: context.memory.usage(),
            expiry_seconds: self.access.report().expiry_seconds,
            lacks_grants: !context.cluster.is_zero() && self.access.lacks_grants(),
            silent_ms: self.health.links.silent_nodes(context),
            address: self.known_address().map(str::to_owned),
        }
    }

    /// Visits this shard's replicas, and returns their totals. Damaged and quarantined replicas count only in `known`
    /// and `reasons`.
    #[doc(hidden)]
    pub fn inventory(&mut self) -> Inventory {
        let mut inventory = Inventory {
            known: self.known_groups(),
            backups: keyspaces::last_backups(&self.groups),
            ..Inventory::default()
        };
        for group in self.groups.values().filter(|group| !group.is_set_aside()) {
            inventory.add_replica(group, &self.context);
        }
        for reason in self.health_reasons() {
            *inventory.reasons.entry(reason.code).or_default() += 1;
        }
        inventory
    }

    /// Returns the number of replicas that this node should have, but has lost. Only the shards in `answered` are
    /// checked. `known` is the union of their `Inventory::known` lists.
    ///
    /// Must be called on shard 0, which has the cluster's metadata.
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

/// Returns whether a node is connected, and was heard recently.
fn is_responsive<S: Environment>(context: &ShardContext<S>, node: NodeId) -> bool {
    let election = u64::from(context.timing.options().election_ticks_max.number());
    context
        .peers
        .node_heard_tick(node)
        .is_some_and(|tick| context.alarms.tick() <= tick + PEER_SILENT_TICKS.max(election))
}
