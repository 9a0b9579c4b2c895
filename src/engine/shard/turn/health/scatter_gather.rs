//! Answers the requests of operators and clients that need information from every shard of the node.
//!
//! Shards share no state, so shard 0 sends a query to its *siblings*, the other shards of the node. Each sibling
//! returns its *part* of the answer, and shard 0 merges these parts with its own. This exchange is a *gather*.
//!
//! A sibling may hang or still be recovering its log, so after a timeout the gather ends with the parts that have
//! arrived. A sibling with too many unanswered queries is not asked.

use super::kept::{logs_part, merge_logs};
use super::quorums::{merge_quorums, quorums_part};
use super::usage::{merge_usage, usage_part};
use crate::codes::Code;
use crate::limits::{GATHER_TIMEOUT_TICKS, OVERLOADED_RETRY_MS, SCATTER_GATHERS_MAX};
use crate::shard::control::{cluster_map, upgrade};
use crate::shard::parts::links::gather_query::{GatherPart, GatherQuery};
use crate::shard::parts::links::sibling_window::SiblingWindow;
use crate::shard::parts::reason::reason;
use crate::shard::parts::versions::Versions;
use crate::shard::parts::{Environment, Requester, SiblingMessage, SiblingPayload};
use crate::shard::replica::ShardContext;
use crate::shard::turn::shard::Shard;
use margay_types::ShardId;
use margay_wire::admin::{
    CommandTimes, HealthReason, LoadReport, LoadRequest, LogsRequest, QuorumsRequest,
    StatusRequest, TuningReport, TuningRequest, UsageRequest,
};
use margay_wire::client::ResponseHead;
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;
use std::rc::Rc;

/// A gather in progress: its requesters, its query, and the parts that have arrived.
#[derive(Debug)]
pub(super) struct ScatterGather {
    /// The requesters that wait for the answer. Only a `GatherQuery::Leaders` gather has more than one.
    to: Vec<Requester>,
    pub(super) query: GatherQuery,
    pub(super) parts: BTreeMap<ShardId, GatherPart>,
    /// The versions of the cluster protocol and of the state machines that were active when the gather began. The
    /// siblings are informed of these versions before they receive the query.
    versions: Rc<Versions>,
    /// The tick at which the gather times out.
    deadline_tick: u64,
}

impl ScatterGather {
    /// Returns a problem for `margay health` for each of `siblings` that has not answered.
    pub(super) fn silent_shards(
        &self,
        siblings: impl Iterator<Item = ShardId>,
    ) -> Vec<HealthReason> {
        let silent = siblings.filter(|shard| !self.parts.contains_key(shard));
        silent
            .map(|shard| reason(shard, Code::ShardSilent, None, SILENT_TEXT.to_owned()))
            .collect()
    }
}

/// All gathers in progress, by id.
#[derive(Debug)]
pub(super) struct ScatterGathers {
    /// The id of the next gather.
    next_id: u64,
    open: BTreeMap<u64, ScatterGather>,
    /// The number of queries that each sibling has not answered, including the queries of gathers that have timed out.
    pub(super) unanswered: SiblingWindow,
}

impl Default for ScatterGathers {
    fn default() -> Self {
        Self {
            next_id: 0,
            open: BTreeMap::new(),
            unanswered: SiblingWindow::new(SCATTER_GATHERS_MAX),
        }
    }
}

impl ScatterGathers {
    /// Registers a gather and returns its id. Fails with `Overloaded` if too many gathers are in progress.
    pub(crate) fn begin(&mut self, gather: ScatterGather) -> Result<u64, Refusal> {
        if self.open.len() >= SCATTER_GATHERS_MAX {
            return Err(Refusal::Overloaded {
                retry_after_ms: OVERLOADED_RETRY_MS,
            });
        }
        let gather_id = self.next_id;
        self.next_id += 1;
        self.open.insert(gather_id, gather);
        Ok(gather_id)
    }
}

/// The text with which `margay health` reports a shard that does not answer.
const SILENT_TEXT: &str = "no answer for a second: it hangs, or is still recovering its log";

impl<S: Environment> Shard<S> {
    /// Starts a gather whose response goes to `to`.
    ///
    /// # Errors
    /// Returns `Overloaded` if too many gathers are in progress.
    pub(crate) fn gather(&mut self, to: Requester, query: GatherQuery) -> Result<(), Refusal> {
        self.begin_gather(vec![to], query)
    }

    /// Starts one gather for several requesters. Refuses all of them if too many gathers are in progress.
    pub(crate) fn gather_or_refuse(&mut self, to: Vec<Requester>, query: GatherQuery) {
        let all = to.clone();
        if let Err(refusal) = self.begin_gather(to, query) {
            refuse_all(&mut self.context, &all, &refusal);
        }
    }

    fn begin_gather(&mut self, to: Vec<Requester>, query: GatherQuery) -> Result<(), Refusal> {
        let gather_id = self.health.gathers.begin(ScatterGather {
            to,
            query,
            parts: BTreeMap::new(),
            versions: Rc::clone(&self.context.versions),
            deadline_tick: self.context.alarms.tick() + GATHER_TIMEOUT_TICKS,
        })?;
        for shard in self.context.siblings() {
            if self.health.gathers.unanswered.try_reserve(shard, 1) {
                let message = SiblingPayload::GatherRequest { gather_id, query };
                self.context.send_sibling(shard, SiblingMessage(message));
            }
        }
        let own_part = self.local_part(&query);
        self.on_part(gather_id, self.context.facts.shard, own_part);
        Ok(())
    }

    /// Returns this shard's part of the response to `query`.
    pub(crate) fn local_part(&mut self, query: &GatherQuery) -> GatherPart {
        match query {
            GatherQuery::Status(request) => GatherPart::Status(self.status_part(request)),
            GatherQuery::Usage(_) => {
                GatherPart::Usage(Box::new(usage_part(&self.groups, &self.context)))
            }
            GatherQuery::Times => GatherPart::Times(self.context.meters.stages().times()),
            GatherQuery::Load => {
                GatherPart::Load(self.context.meters.load().latest(self.context.facts.shard))
            }
            GatherQuery::Leaders => GatherPart::Leaders(cluster_map::leader_hints(&self.groups)),
            GatherQuery::OutdatedReplicas => {
                GatherPart::OutdatedReplicas(upgrade::count_behind(&self.groups, &self.context))
            }
            GatherQuery::Quorums => GatherPart::Quorums(quorums_part(
                &mut self.health.links,
                &self.groups,
                &self.context,
            )),
            GatherQuery::Logs => GatherPart::Logs(Box::new(logs_part(
                &self.groups,
                &self.context,
                &self.space,
            ))),
        }
    }

    /// Handles a sibling's part of a gather.
    pub(crate) fn on_gather_response(&mut self, gather_id: u64, from: ShardId, part: GatherPart) {
        self.health.gathers.unanswered.release(from, 1);
        self.on_part(gather_id, from, part);
    }

    fn on_part(&mut self, gather_id: u64, from: ShardId, part: GatherPart) {
        if let Some(open) = self.health.gathers.open.get_mut(&gather_id) {
            open.parts.insert(from, part);
            self.end_if_complete(gather_id);
        }
    }

    /// Ends the gathers that have timed out, and responds with the parts that have arrived.
    pub(crate) fn expire_gathers(&mut self) {
        let now = self.context.alarms.tick();
        let late = self.health.gathers.open.iter();
        let late: Vec<u64> = late
            .filter(|(_, gather)| gather.deadline_tick <= now)
            .map(|(gather_id, _)| *gather_id)
            .collect();
        late.into_iter()
            .for_each(|gather_id| self.end_gather(gather_id));
    }

    fn end_if_complete(&mut self, gather_id: u64) {
        let count = usize::from(self.context.facts.shard_count);
        let gather = self.health.gathers.open.get(&gather_id);
        if gather.is_some_and(|gather| gather.parts.len() == count) {
            self.end_gather(gather_id);
        }
    }

    /// Ends a gather: merges the parts that have arrived, and sends the response.
    fn end_gather(&mut self, gather_id: u64) {
        let Some(gather) = self.health.gathers.open.remove(&gather_id) else {
            return;
        };
        let silent = gather.silent_shards(self.context.siblings());
        let to = gather.to[0];
        let parts = gather.parts.into_values();
        let result = match gather.query {
            GatherQuery::Status(request) => {
                let status = self.merge_status(
                    &request,
                    parts.filter_map(GatherPart::status).collect(),
                    silent,
                );
                self.context.send_answer::<StatusRequest>(to, &status)
            }
            GatherQuery::Leaders => {
                let hints = parts.filter_map(GatherPart::leaders).flatten().collect();
                self.map_cache.build_and_send(
                    &mut self.groups,
                    &mut self.context,
                    &gather.to,
                    hints,
                )
            }
            GatherQuery::OutdatedReplicas => {
                // The answer is the number of replicas that still use old versions. A silent shard may have such
                // replicas, so it adds one to the count.
                let silent = u32::try_from(silent.len()).unwrap_or(u32::MAX);
                let behind = parts
                    .filter_map(GatherPart::behind)
                    .fold(silent, u32::saturating_add);
                // If the versions were raised during the gather, the shards counted against the previous versions, but
                // the response names the new ones. A count of zero could then be wrong, so report at least one.
                let is_outdated = gather.versions != self.context.versions;
                let behind = behind.max(u32::from(is_outdated));
                upgrade::answer(&mut self.context, to, behind, Vec::new())
            }
            GatherQuery::Logs => {
                let logs = merge_logs(
                    &self.context,
                    parts.filter_map(GatherPart::logs).map(|it| *it).collect(),
                );
                self.context.send_answer::<LogsRequest>(to, &logs)
            }
            GatherQuery::Usage(disk_free_bytes) => {
                let usage = merge_usage(
                    parts.filter_map(GatherPart::usage).map(|it| *it),
                    disk_free_bytes,
                );
                self.context.send_answer::<UsageRequest>(to, &usage)
            }
            GatherQuery::Times => {
                let mut report = TuningReport::default();
                report.settings.clone_from(&self.context.facts.settings);
                report.times = parts
                    .filter_map(GatherPart::times)
                    .fold(report.times, CommandTimes::plus);
                self.context.send_answer::<TuningRequest>(to, &report)
            }
            GatherQuery::Load => {
                let report = LoadReport::new(parts.filter_map(GatherPart::load).collect());
                self.context.send_answer::<LoadRequest>(to, &report)
            }
            GatherQuery::Quorums => {
                let mut report = merge_quorums(parts.filter_map(GatherPart::quorums));
                report.wanted = self.changes.wanted_voters();
                self.context.send_answer::<QuorumsRequest>(to, &report)
            }
        };
        if let Err(refusal) = result {
            refuse_all(&mut self.context, &gather.to, &refusal);
        }
    }

    /// Answers the pending requests for the cluster map, which lists the locations and leaders of the groups. Starts
    /// one gather for all of them, unless the cached map is current.
    pub(crate) fn gather_for_maps(&mut self) {
        let due = self.context.deferred_reads.take_map_requests();
        if !due.is_empty()
            && !self
                .map_cache
                .try_send(&self.groups, &mut self.context, &due)
        {
            self.gather_or_refuse(due, GatherQuery::Leaders);
        }
    }
}

fn refuse_all<S: Environment>(context: &mut ShardContext<S>, all: &[Requester], refusal: &Refusal) {
    for to in all {
        context.refuse(*to, ResponseHead::default(), refusal);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::parts::links::address::ConnectionId;
    use crate::shard::parts::requests::requester::Purpose;
    use core::assert_matches;

    fn gather() -> ScatterGather {
        let connection = ConnectionId {
            shard: ShardId::FIRST,
            number: 1,
        };
        ScatterGather {
            to: vec![Requester {
                connection,
                request: 1,
                purpose: Purpose::Output,
            }],
            query: GatherQuery::Leaders,
            parts: BTreeMap::new(),
            versions: Rc::default(),
            deadline_tick: 1,
        }
    }

    #[test]
    fn too_many_open_gathers_are_refused() {
        let mut gathers = ScatterGathers::default();
        assert!((0..SCATTER_GATHERS_MAX).all(|_| gathers.begin(gather()).is_ok()));
        let refused = gathers.begin(gather());
        assert_matches!(refused, Err(Refusal::Overloaded { .. }));
        gathers.open.pop_first();
        assert!(gathers.begin(gather()).is_ok());
    }

    #[test]
    fn a_silent_shard_is_reported_as_a_health_problem() {
        let mut request = gather();
        let [answers, hangs] = [1, 2].map(ShardId::new);
        request
            .parts
            .insert(answers, GatherPart::OutdatedReplicas(0));
        let silent = request.silent_shards([answers, hangs].into_iter());
        let reasons: Vec<_> = silent.iter().map(|it| (it.code, it.shard)).collect();
        assert_eq!(reasons, [(Code::ShardSilent.number(), Some(hangs))]);
    }

    #[test]
    fn unanswered_queries_to_a_shard_are_limited() {
        let mut gathers = ScatterGathers::default();
        let hung = ShardId::new(1);
        assert!((0..SCATTER_GATHERS_MAX).all(|_| gathers.unanswered.try_reserve(hung, 1)));
        assert!(!gathers.unanswered.try_reserve(hung, 1));
    }
}
