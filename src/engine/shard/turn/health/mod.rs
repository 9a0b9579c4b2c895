//! Collects what operators see about a shard: its status, its problems, its metrics, and warnings in the node's text
//! log.
//!
//! The code calls a problem a *reason* (`HealthReason`), and `margay health` lists these. Some problems only show over
//! time, so periodic checks watch for them. The other information is computed on request.
//!
//! | module | runs | subject |
//! | --- | --- | --- |
//! | `hung_disk` | periodically | a disk that completes no writes |
//! | `write_delays` | periodically | writes that the disk or its budget delays |
//! | `space_forecast` | periodically | a log that will run out of space |
//! | `laggards` | periodically | members that are behind |
//! | `status` | on request | the state of the shard and its replicas |
//! | `usage` | on request | memory and disk use |
//! | `quorums` | mostly on request | connections to other nodes, and joint configurations |
//! | `kept` | on request | log entries that state machines retain as part of their state |
//! | `samples` | on request | the numbers behind the node's metrics |
//! | `scatter_gather` | on request | asks all shards of the node, and merges their answers |

mod hung_disk;
pub(crate) mod kept;
mod laggards;
mod quorums;
mod samples;
mod scatter_gather;
mod space_forecast;
mod status;
mod usage;
mod write_delays;

use crate::codes::Code;
use crate::limits::FULL_RATIO;
use crate::shard::parts::reason::reason;
use crate::shard::parts::{Environment, Notice};
use crate::shard::repair::Repairs;
use crate::shard::replica::floor;
use crate::shard::replica::journal::{self, FlushMode};
use crate::shard::replica::members::sealing;
use crate::shard::replica::pressure::headroom::Headroom;
use crate::shard::replica::pressure::space::little_space_reason;
use crate::shard::replica::{Group, Groups, ShardContext};
use crate::shard::turn::shard::Shard;
use crate::storage::{Disk, Log};
use hung_disk::DiskWatch;
use laggards::Laggards;
use margay_types::{GroupId, ReplicaNumber, ShardId};
use margay_wire::admin::HealthReason;
use quorums::LinkWatch;
use scatter_gather::ScatterGathers;
use space_forecast::SpaceForecast;
use write_delays::WriteDelays;

pub(crate) use kept::report_kept;
pub use samples::{Inventory, KeyspaceInventory, ShardSample};

/// The state of a shard's health checks, and of its pending queries to the other shards of the node.
#[derive(Debug, Default)]
pub(crate) struct Health {
    started_ns: u64,
    disk_watch: DiskWatch,
    write_delays: WriteDelays,
    forecast: SpaceForecast,
    /// Tracks whether the log has enough free space for checkpoints.
    headroom: Headroom,
    laggards: Laggards,
    links: LinkWatch,
    gathers: ScatterGathers,
    /// Whether a query for the free disk space is running for a usage report.
    is_disk_query_pending: bool,
    /// The result of the last completed query for the free disk space that was made for a usage report.
    disk_free_bytes: Option<u64>,
}

impl Health {
    pub(crate) fn new(started_ns: u64) -> Self {
        Self {
            started_ns,
            ..Self::default()
        }
    }

    pub(crate) fn headroom(&self) -> &Headroom {
        &self.headroom
    }

    /// Records a new measurement of the free disk space: the log can grow by `bytes`.
    pub(crate) fn on_free_bytes<D: Disk>(&mut self, log: &mut Log<D>, bytes: u64) {
        log.on_free_bytes(bytes);
        self.forecast.free_bytes = Some(bytes);
        self.headroom.on_free_bytes(bytes);
    }

    /// Runs the health checks that are due. Called periodically.
    pub(crate) fn run_checks<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        repairs: &Repairs,
    ) {
        self.headroom.update(groups, context);
        self.disk_watch.check(groups, context);
        if context.log.disk().budget().is_some()
            && let Some(text) = self.write_delays.check(&mut context.meters, context.now_ns)
        {
            context.record(
                Code::WritesDelayed,
                &format!("shard {}: {text}", context.facts.shard),
            );
        }
        self.forecast.update(groups, context, repairs);
        self.check_lasting_problems(groups, context);
        self.links.refresh(context);
    }
}

impl<S: Environment> Shard<S> {
    /// Returns the current problems of this shard.
    fn health_reasons(&mut self) -> Vec<HealthReason> {
        let mut reasons: Vec<HealthReason> = Vec::new();
        let shard = self.context.facts.shard;
        let stopped = self.groups.iter().filter_map(|(id, group)| {
            sealing::notice(group)
                .or_else(|| group.unloaded_notice(&self.context))
                .or_else(|| group.restore_notice())
                .or_else(|| floor::notice(group))
                .or_else(|| group.machine.state.notice(id))
        });
        let now_ns = self.context.now_ns;
        let slow = self.groups.values();
        let slow = slow.filter_map(|group| group.machine.slow_entries.reason(now_ns).cloned());
        let damaged = self.repairs.damaged().iter().map(Notice::of_damaged);
        let damaged = damaged.chain(self.history_problems());
        let data_loss = self.groups.values();
        let data_loss = data_loss.filter_map(|group| group.quorum_exclusion_notice());
        let data_loss = data_loss.chain(self.groups.values().flat_map(|it| it.loss_notices()));
        let data_loss = data_loss.chain(self.context.rollback.notices(&self.groups));
        let kept_entries = self.groups.values().filter_map(|it| {
            it.lost_entries_notice(now_ns)
                .or_else(|| it.rebuild_notice())
                .or_else(|| it.replay_notice())
        });
        for notice in damaged
            .chain(kept_entries)
            .chain(stopped)
            .chain(slow)
            .chain(data_loss)
            .chain(self.context.memory.notice(shard))
            .chain(self.repacking.advice(self.context.memory.usage()))
            .chain(self.context.notices.transient(now_ns))
        {
            reasons.push(reason(shard, notice.code, notice.group, notice.text));
        }
        if self.is_stopping() {
            reasons.push(reason(shard, Code::NodeStopping, None, String::new()));
        }
        if self.repairs.is_rewriting(&self.context) {
            let text =
                "segments of its log are damaged or deleted; what they held is being written again"
                    .to_owned();
            reasons.push(reason(shard, Code::DamageFound, None, text));
        }
        reasons.extend(self.health.disk_watch.reason(&self.context));
        reasons.extend(
            little_space_reason(&self.groups, &self.context, self.repairs.damaged())
                .or_else(|| self.health.forecast.reason(&self.context)),
        );
        reasons.extend(self.health.headroom.reason(&self.context));
        reasons.extend(self.health.laggards.reasons(&self.groups, &self.context));
        reasons.extend(self.twins.health_reasons(&self.context));
        reasons.extend(self.changes.stuck_warnings());
        reasons.extend(self.changes.lacking_voter_warning());
        reasons.extend(
            self.groups
                .values()
                .filter_map(|it| size_limit_reason(shard, it)),
        );
        reasons.extend(
            self.groups
                .values()
                .filter_map(|it| stalled_reason(shard, it)),
        );
        reasons.extend(self.access_and_child_reasons());
        for (id, group) in self.groups.iter_mut() {
            let text = group.as_leader().and_then(|it| it.describe_replacement());
            reasons.extend(text.map(|text| reason(shard, Code::ReplicaReplaced, Some(id), text)));
        }
        reasons
    }

    /// Returns the problems with certificates and role grants. Shard 0 adds the problems of the node's child processes.
    fn access_and_child_reasons(&self) -> impl Iterator<Item = HealthReason> + use<S> {
        let shard = self.context.facts.shard;
        let mut problems = self.access.problems(!self.context.cluster.is_zero());
        if shard == ShardId::FIRST {
            // A child that uses the node's certificate reports the same problems as the node, prefixed with its own
            // name. Drop these duplicates.
            let mut of_children = S::child_problems();
            of_children.retain(|(_, text)| !problems.iter().any(|(_, it)| text.ends_with(it)));
            problems.extend(of_children);
        }
        problems
            .into_iter()
            .map(move |(code, text)| reason(shard, code, None, text))
    }

    /// Returns the groups that have or had a replica on this shard. Each group is paired with:
    ///
    /// * `None` if its replica is here, whether intact or damaged.
    /// * `Some` if its replica was removed. The value is the greatest replica number that the group had issued by then.
    ///
    /// The cluster's metadata may still place a removed replica on this node. Listing the replica here keeps it from
    /// being reported as lost.
    fn known_groups(&self) -> Vec<(GroupId, Option<ReplicaNumber>)> {
        let damaged = self.repairs.damaged().iter().map(|damaged| damaged.group);
        let intact = self.groups.keys();
        let here = intact.chain(damaged).map(|group| (group, None));
        let removed = self.tombstones.removed_groups();
        let removed = removed.map(|(group, greatest)| (group, Some(greatest)));
        removed.chain(here).collect()
    }
}

/// Returns a problem if the group's state machine is at or near one of its limits. Only the leader reports it.
fn size_limit_reason(shard: ShardId, group: &Group) -> Option<HealthReason> {
    let should_report = group.is_leading() && !group.is_rebuilding();
    let ratio = should_report.then(|| group.machine.host.fullness()?.ratio)??;
    (ratio >= FULL_RATIO).then(|| {
        let (keyspace, percent) = (group.identity.description().keyspace(), ratio * 100.0);
        let text = format!(
            "keyspace {keyspace} uses {percent:.0} % of its limit, and refuses to grow beyond it"
        );
        reason(shard, Code::KeyspaceFull, Some(group.id()), text)
    })
}

/// Returns a problem if the group has uncommitted entries but has committed nothing for seconds, whatever the cause.
/// Only the leader reports it.
fn stalled_reason(shard: ShardId, group: &Group) -> Option<HealthReason> {
    let state = group.leader_state()?;
    state.is_stalled_at(group.replica.commit_index()).then(|| {
        let text = "its entries wait for a quorum to store them".to_owned();
        reason(shard, Code::CommitsNothing, Some(group.id()), text)
    })
}

impl<S: Environment> Shard<S> {
    /// Takes the notices (events for the node's text log) that have accumulated since the last call. If the shard has
    /// failed or is ready to stop, first adds all pending lines about elections, operator commands and the like.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        if self.has_failed() || self.is_ready_to_stop() {
            self.audit
                .record_from(&mut self.context, |context, records| {
                    journal::write(&self.groups, context, records, FlushMode::Final);
                });
        }
        self.context.notices.take()
    }
}
