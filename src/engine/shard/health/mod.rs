//! What operators see of a shard: `status`, the reasons of `health`, and the lines in the node's log.
//!
//! ```text
//!   over time    hung_disk, space_forecast, laggards, slow_machine     warn before anything stops
//!   on request   surveys ─> status of each shard ─> one for the node
//!                kept                                                  live entries, and the versions that they need
//!                meters ─> samples                                     the numbers behind a node's metrics
//!   as it comes  news                                                  a line in the log, and a reason while it lasts
//!                losses                                                a reason until an operator acknowledges it
//! ```
//!
//! The texts name the group, the range and the member.

mod hung_disk;
mod kept;
mod laggards;
mod losses;
mod meters;
mod news;
mod quorums;
mod reason;
mod samples;
mod slow_machine;
mod space_forecast;
mod status;
mod surveys;
mod usage;

use crate::codes::Code;
use crate::limits::FULL_RATIO;
use crate::shard::context::ShardContext;
use crate::shard::group::{Group, Groups};
use crate::shard::headroom::Headroom;
use crate::shard::journal;
use crate::shard::journal::Moment;
use crate::shard::links::seams::Seams;
use crate::shard::repair::Repairs;
use crate::shard::shard::Shard;
use crate::storage::{Disk, Log, Room};
use hung_disk::DiskWatch;
use laggards::Laggards;
use margay_types::{GroupId, ReplicaNumber, ShardId};
use margay_wire::admin::HealthReason;
use quorums::LinkWatch;
use reason::{HOLDERS_NAMED_MAX, entries};
use space_forecast::SpaceForecast;
use surveys::Surveys;

pub(crate) use kept::report_kept;
pub(crate) use meters::Meters;
pub use meters::{Counts, Latencies};
pub use news::News;
pub(crate) use news::{Notices, lost_in_words};
pub(crate) use reason::reason;
pub use samples::{Inventory, KeyspaceInventory, Pulse};
pub(crate) use slow_machine::{BUDGET_NS, Overruns, SLOW_APPLY_NS, SlowEntries};

/// What a shard has observed about itself, and the questions to its siblings that are under way.
#[derive(Debug, Default)]
pub(crate) struct Health {
    started_ns: u64,
    disk_watch: DiskWatch,
    forecast: SpaceForecast,
    headroom: Headroom,
    laggards: Laggards,
    links: LinkWatch,
    surveys: Surveys,
    is_asking_disk: bool,
    /// What the disk has answered last.
    disk_room_bytes: Option<u64>,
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

    /// The log can grow by this many bytes.
    pub(crate) fn on_free_bytes<D: Disk>(&mut self, log: &mut Log<D>, bytes: u64) {
        log.on_free_bytes(bytes);
        self.forecast.free_bytes = Some(bytes);
        self.headroom.on_free_bytes(bytes);
    }

    /// Periodic: takes the observations that are due.
    pub(crate) fn watch<S: Seams>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        repairs: &Repairs,
    ) {
        self.headroom.look(groups, context);
        self.disk_watch.check(groups, context);
        self.forecast.update(groups, context, repairs);
        self.check_laggards(groups, context);
        self.links.check(context);
    }
}

impl<S: Seams> Shard<S> {
    /// All problems of this shard. Empty if there are none.
    fn health_reasons(&mut self) -> Vec<HealthReason> {
        let mut reasons: Vec<HealthReason> = Vec::new();
        let own = self.context.facts.shard;
        let stopped = self.groups.iter().filter_map(|(id, group)| {
            group
                .news_of_memory(&self.context)
                .or_else(|| group.news_of_restore())
                .or_else(|| group.machine.state.news(id))
        });
        let now_ns = self.context.now_ns;
        let slow = self.groups.values();
        let slow = slow.filter_map(|group| group.machine.slow.reason(now_ns).cloned());
        let damaged = self.repairs.damaged().iter().map(News::of_damaged);
        let damaged = damaged.chain(self.history_problems());
        let forgot = self.groups.values();
        let forgot = forgot.filter_map(|group| group.news_of_standing());
        let forgot = forgot.chain(self.groups.values().flat_map(|it| it.news_of_losses()));
        let forgot = forgot.chain(self.context.older_disk.news(&self.groups));
        let lost = self.groups.values().filter_map(|it| {
            it.news_of_lost_entries(now_ns)
                .or_else(|| it.news_of_rebuilding())
                .or_else(|| it.news_of_replay())
        });
        for news in damaged
            .chain(lost)
            .chain(stopped)
            .chain(slow)
            .chain(forgot)
            .chain(self.context.memory.news(own))
            .chain(self.repacking.advice(self.context.memory.usage()))
            .chain(self.context.news.passing(now_ns))
        {
            reasons.push(reason(own, news.code, news.group, news.text));
        }
        if self.is_stopping() {
            reasons.push(reason(own, Code::NodeStopping, None, String::new()));
        }
        if self.repairs.is_rewriting(&self.context) {
            let text =
                "segments of its log are damaged or deleted; what they held is being written again"
                    .to_owned();
            reasons.push(reason(own, Code::DamageFound, None, text));
        }
        reasons.extend(self.health.disk_watch.reason(&self.context));
        reasons.extend(
            little_space(&self.groups, &self.context, &self.repairs)
                .or_else(|| self.health.forecast.reason(&self.context)),
        );
        reasons.extend(self.health.headroom.reason(&self.context));
        reasons.extend(self.health.laggards.reasons(&self.groups, &self.context));
        reasons.extend(self.twins.reasons(&self.context));
        reasons.extend(self.changes.stuck());
        reasons.extend(self.changes.short_groups());
        reasons.extend(self.groups.values().filter_map(|it| full(own, it)));
        reasons.extend(self.groups.values().filter_map(|it| stalled(own, it)));
        for (code, text) in self.access.problems(!self.context.cluster.is_zero()) {
            reasons.push(reason(own, code, None, text));
        }
        for (id, group) in self.groups.iter_mut() {
            let text = group.as_leader().and_then(|it| it.replacement_in_words());
            reasons.extend(text.map(|text| reason(own, Code::ReplicaReplaced, Some(id), text)));
        }
        reasons
    }

    /// Every group that has a replica on this shard: intact, damaged or being created. Or one that it has removed:
    /// group 0 learns of that a little later. Those come with the number of their tombstone.
    fn known_groups(&self) -> Vec<(GroupId, Option<ReplicaNumber>)> {
        let damaged = self.repairs.damaged().iter().map(|damaged| damaged.group);
        let intact = self.groups.keys();
        let here = intact.chain(damaged).map(|group| (group, None));
        let left = self.tombstones.left_groups();
        let left = left.map(|(group, greatest)| (group, Some(greatest)));
        left.chain(here).collect()
    }
}

/// Why the log has no space: the groups that hold its oldest segment, and the member that each of them waits for.
/// While a group is damaged, no segment is freed, whatever the other groups need.
pub(crate) fn little_space<S: Seams>(
    groups: &Groups,
    context: &ShardContext<S>,
    repairs: &Repairs,
) -> Option<HealthReason> {
    let mark = match context.log.room() {
        Room::Free => return None,
        Room::Soft => "ordinary commands are refused",
        Room::Hard => "appends are refused",
        Room::Reserve => "only the reserve is left",
    };
    let mut holders = context.log.oldest_holders();
    holders.extend(context.log.oldest_keepers());
    holders.sort_unstable();
    holders.dedup();
    let damaged = repairs.damaged().iter().map(|damaged| damaged.group);
    let damaged = damaged
        .take(HOLDERS_NAMED_MAX)
        .map(|id| format!("group {id}, which is damaged"));
    let holding = holders.iter().take(HOLDERS_NAMED_MAX).map(|id| {
        let group = groups.get(id);
        let keyspace = group
            .map(|it| it.identity.description().keyspace())
            .filter(|it| !it.is_empty());
        let keyspace = keyspace
            .map(|it| format!(" of keyspace {it}"))
            .unwrap_or_default();
        match group.and_then(|group| laggard(group)) {
            Some(member) => format!("group {id} ({member}){keyspace}"),
            None => format!("group {id}{keyspace}"),
        }
    });
    let holding: Vec<String> = damaged.chain(holding).collect();
    let used = context.log.used_bytes() >> 20;
    let mut text = format!("{mark}; the log uses {used} MiB");
    let reserved = context.log.checkpoint_reserve_bytes() >> 20;
    if reserved > 0 {
        text += &format!(", and keeps {reserved} MiB for the next checkpoints");
    }
    if !holding.is_empty() {
        text += &format!(
            "; its oldest segment is still needed by {}",
            holding.join(", ")
        );
    }
    Some(reason(context.facts.shard, Code::LittleSpace, None, text))
}

/// That a machine is at its limit. Only the leader says so.
fn full(shard: ShardId, group: &Group) -> Option<HealthReason> {
    let is_known = group.is_leading() && !group.is_rebuilding();
    let ratio = is_known.then(|| group.machine.host.fullness()?.ratio)??;
    (ratio >= FULL_RATIO).then(|| {
        let (keyspace, percent) = (group.identity.description().keyspace(), ratio * 100.0);
        let text = format!(
            "keyspace {keyspace} uses {percent:.0} % of its limit, and refuses to grow beyond it"
        );
        reason(shard, Code::KeyspaceFull, Some(group.id()), text)
    })
}

/// That a group commits nothing, whatever the cause. Only the leader says so.
fn stalled(shard: ShardId, group: &Group) -> Option<HealthReason> {
    let state = group.leader_state()?;
    state.is_stalled_at(group.replica.commit_index()).then(|| {
        let text = "its entries wait for a quorum to store them".to_owned();
        reason(shard, Code::CommitsNothing, Some(group.id()), text)
    })
}

/// The member that is furthest behind. Known only if this replica leads.
fn laggard(group: &Group) -> Option<String> {
    let least = group
        .replica
        .progress()
        .filter(|member| !group.replica.configuration().is_passive(member.number))
        .min_by_key(|member| member.match_index)?;
    let node = group.routing().node_of(least.number)?;
    let behind = group.replica.last_index().since(least.match_index);
    (behind > 0).then(|| format!("node {node} is {} behind", entries(behind)))
}

impl<S: Seams> Shard<S> {
    /// Takes the events since the last call, for the node's log.
    pub fn take_news(&mut self) -> Vec<News> {
        if self.has_failed() || self.is_ready_to_stop() {
            journal::write(
                &self.groups,
                &mut self.context,
                &mut self.audit,
                Moment::Last,
            );
        }
        std::mem::take(&mut self.context.news.lines)
    }
}

impl Group {
    /// What operators should know if others do not count on this replica.
    pub(crate) fn news_of_standing(&self) -> Option<News> {
        let by = self
            .replica
            .evidence()
            .and_then(|it| self.routing().node_of(it.by));
        News::of_standing(self.id(), &self.replica, by)
    }
}
