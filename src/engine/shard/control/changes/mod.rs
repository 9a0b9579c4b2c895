//! The placement driver, which decides on which nodes the replicas of each group live. It runs on the leader of group 0
//! (the metadata group).
//!
//! The members of groups must change when nodes join, leave or die, and when operators order moves. For each group,
//! group 0 stores a *placement*. It holds the *wanted* members, and the *actual* members that the group's leader last
//! reported. A change has three stages:
//!
//! 1. The driver *plans*: it chooses the wanted members, and writes them to group 0. The modules `first_members` (for
//!    new keyspaces), `orders` (for operators), `automatic` and `growth` make the choice. *Growth* raises a group's
//!    number of voters as nodes join.
//! 2. `step_queue` sends the group's leader a *step*: a message that asks it to move towards the wanted members.
//! 3. That leader reports back, and `reports` records the actual members in group 0.
//!
//! `requests` is the entry point for operators. `mirror` caches the state of group 0, `layout` models the load of the
//! nodes, and `constraints` tracks which nodes cannot take a group. `room_survey` asks the nodes for their free
//! memory and disk space, and `room` models it. `leaders` chooses preferred leaders, and `listing` lists the changes in
//! progress.
//!
//! `layout`, `automatic`, `growth`, `orders`, `leaders` and `listing` only compute, and send nothing.
//!
//! Invariants:
//! * All durable state is in group 0, so the next leader continues where this one stopped.
//! * A *forced recovery* restarts a group that has lost its quorum, and may leave the wanted members stale. The driver
//!   then asks each affected group for its actual members. It moves or removes no replica of that group until it has
//!   the answer.

mod automatic;
mod constraints;
mod first_members;
mod growth;
mod layout;
mod leaders;
mod listing;
mod mirror;
mod order_lock;
mod orders;
mod reports;
mod requests;
mod room;
mod room_survey;
#[cfg(test)]
mod samples;
mod step_queue;

use crate::codes::Code;
use crate::limits::TICK_NS;
use crate::shard::control::{NOT_READY, SystemGroup};
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::{Group, ShardContext};
use crate::storage::SpaceLevel;
use layout::{Layout, Liveness};
use margay_types::{GroupId, Incarnation, Index, NodeId, Term};
use margay_wire::admin::placement::{Edit, PlacementsEdit, Wanted};
use margay_wire::admin::{
    Cause, Change, ClusterSetting, MachineOffer, NodeChange, NodeRow, NodeState,
};
use margay_wire::refusal::Refusal;
use mirror::PlacementMirror;
use std::collections::BTreeMap;
use step_queue::StepQueue;

/// A connected node counts as down after this many ticks (of 10 ms) without a heartbeat from it. The time is extended
/// if the cluster's election timeout is longer than the default. A disconnected node counts as down at once.
const DOWN_TICKS: u64 = 100;
/// A node counts as `Liveness::Away` after it has been down for this many ticks. A replica that was to move to such a
/// node goes to another node instead, unless an operator chose the target.
const AWAY_TICKS: u64 = 3_000;
/// The minimum interval between two plans while groups are changing their members. A plan is expensive, because it
/// visits all groups. Some events, such as a node going down, bypass this interval.
const PLAN_TICKS: u64 = 100;
/// The maximum number of placement edits in one log entry. It keeps the entry far below the size limit of a command.
const EDITS_PER_ENTRY: usize = 256;

/// A shard's state for membership changes. It has a placement driver only while the shard leads group 0.
#[derive(Default)]
pub(crate) struct Changes {
    driver: Option<Box<PlacementDriver>>,
    /// The state machines that each peer last announced.
    offers: Offers,
}

/// The state machines, with their versions, that each node's binary supports.
type Offers = BTreeMap<NodeId, Vec<MachineOffer>>;

/// The in-memory state of the placement driver. It lasts for one term of the leader of group 0.
#[derive(Default)]
struct PlacementDriver {
    term: Term,
    /// The tick at which this driver was created.
    created_tick: u64,
    mirror: PlacementMirror,
    /// For each node: the tick at which it was last reachable, and its liveness. The key identifies the node's data
    /// directory. A new leader does not inherit these ticks, and starts from the current tick.
    liveness_by_node: BTreeMap<Incarnation, (u64, Liveness)>,
    steps: StepQueue,
    survey: room_survey::RoomSurvey,
    /// The edits that result from the groups' reports, and that wait for the next log entry.
    pending_report_edits: BTreeMap<GroupId, Vec<Edit>>,
    /// The groups that have split into two forks, because two of their replicas were each recovered by force. Group 0
    /// follows one fork, and probes whether that fork still has a leader. See `reports`.
    fork_probes: BTreeMap<GroupId, reports::ForkProbe>,
    /// The replicas that a node has refused to create because its shard can hold no more groups. The value is the tick
    /// at which the refusal expires.
    no_slot_until: BTreeMap<(GroupId, NodeId), u64>,
    /// The index of the last entry that carries out an operator's request, or that raises the number of voters of
    /// groups. Until that entry is applied, requests are refused with `NOT_READY`.
    barrier_index: Index,
    order_lock: order_lock::OrderLock,
    /// For each keyspace that is being created: the index of the entry that creates it, and the nodes chosen for each
    /// of its groups. Until the entry is applied, these replicas are added to the load of their nodes.
    new_keyspaces: Vec<(Index, Vec<Vec<NodeId>>)>,
    /// The tick of the last plan. `None` requests a new plan without delay.
    planned_tick: Option<u64>,
    /// The changes that were stuck at the last plan.
    stuck: Vec<Change>,
    /// The groups that lacked a voter at the last plan.
    short_groups: Vec<GroupId>,
}

impl Changes {
    /// Runs one round of the driver: sends steps, plans if that is due, and writes the plan and the groups' reports to
    /// the log. Called periodically. Acts only if this shard leads group 0.
    pub(crate) fn drive<S: Environment>(&mut self, system: &mut SystemGroup<'_, S>) {
        if !system.replica().is_some_and(Group::is_leading) {
            self.driver = None;
        } else if let Ok(driver) = PlacementDriver::current(&mut self.driver, system) {
            // Ignore a refusal, because the next call retries the remaining work.
            let _ = driver.advance(system, &self.offers);
        }
    }
}

impl PlacementDriver {
    /// Returns the driver of the current term, with its mirror refreshed from group 0. Fails if this replica is not the
    /// leader.
    ///
    /// If `slot` holds no driver for this term, creates one there. That fails until the leader is ready to serve.
    fn current<'a, S: Environment>(
        slot: &'a mut Option<Box<Self>>,
        system: &mut SystemGroup<'_, S>,
    ) -> Result<&'a mut Self, Refusal> {
        let Some(group) = system.replica() else {
            return Err(system.advance_and_get().err().unwrap_or(NOT_READY));
        };
        let term = group.replica.term();
        let is_current = |it: &Self| it.term == term && group.is_leading();
        let driver = match slot.take().filter(|it| is_current(it)) {
            Some(driver) => driver,
            None => {
                system.require_leader()?;
                Box::new(Self {
                    term,
                    created_tick: system.context.alarms.tick(),
                    ..Self::default()
                })
            }
        };
        let driver = slot.insert(driver);
        driver.refresh_mirror(system)?;
        Ok(driver)
    }

    /// Builds the model of the nodes' load and liveness.
    fn layout(&self, shard_groups_max: usize) -> Layout {
        let liveness = |node| {
            let mut rows = self.mirror.rows().iter();
            let row = rows.find(|row| row.node == node && !row.is_gone());
            let liveness_by_node = row.and_then(|row| self.liveness_by_node.get(&row.incarnation));
            liveness_by_node.map_or(Liveness::Down, |it| it.1)
        };
        Layout::new(&self.mirror, liveness, shard_groups_max)
    }

    fn advance<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        offers: &Offers,
    ) -> Result<(), Refusal> {
        let tick = system.context.alarms.tick();
        self.update_liveness(system.context);
        self.expire_no_slot_reports(tick);
        self.dispatch_steps(system.context);
        self.advance_survey(system.context);
        // Propose nothing until the previous entries are applied. Edits that arrive meanwhile are batched.
        if self.mirror.has_unapplied() {
            return Ok(());
        }
        self.activate_joined(system)?;
        let is_changed = self.mirror.is_changed() || self.steps.is_changed();
        let is_idle = self.steps.is_idle() && self.pending_report_edits.is_empty();
        let is_due = |planned| is_changed && (is_idle || tick >= planned + PLAN_TICKS);
        let mut edits = Vec::new();
        if self.planned_tick.is_none_or(is_due) {
            edits = self.plan(system.context, offers);
            self.dispatch_steps(system.context);
            self.advance_survey(system.context);
        }
        let pending_report_edits = std::mem::take(&mut self.pending_report_edits).into_iter();
        let pending_report_edits = pending_report_edits
            .flat_map(|(group, edits)| edits.into_iter().map(move |it| (group, it)));
        let has_plan = !edits.is_empty();
        let is_growth = edits
            .iter()
            .any(|(group, edit)| growth::raises_count(&self.mirror, *group, edit));
        let result = self.write_edits(system, pending_report_edits.chain(edits).collect());
        if is_growth {
            // Hold back requests until the higher numbers of voters are applied. Otherwise a node's request to leave
            // would be checked against the old numbers. See `plan_growth`.
            self.barrier_index = system.last_index();
        }
        if has_plan || result.is_err() {
            self.planned_tick = None;
        }
        result
    }

    /// Rebuilds the queues of the groups that need steps, and returns the edits for the groups whose wanted members
    /// must change.
    fn plan<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        offers: &Offers,
    ) -> Vec<(GroupId, Edit)> {
        self.planned_tick = Some(context.alarms.tick());
        self.mirror.on_planned();
        let mut layout = self.layout_with_room(context, offers);
        self.steps.rebuild_queues(&self.mirror, &layout);
        self.stuck = listing::changes(&self.mirror, &layout, &self.steps);
        self.stuck.retain(|change| change.stuck.is_some());
        if self.stuck.iter().any(|it| it.cause == Cause::Refill) {
            self.survey.request();
        }
        let short_groups = self.mirror.user_groups();
        let short_groups = short_groups.filter(|it| listing::lacks_voter(&self.mirror, it));
        self.short_groups = short_groups.map(|it| it.group).collect();
        let mut planned_members = self.plan_withdrawals(context);
        if planned_members.is_empty() {
            planned_members = automatic::plan_all(&self.mirror, &mut layout, &self.steps);
        }
        // Plan growth only if nothing else is planned, so that the free nodes go first to groups that have lost a
        // replica. Growth is reconsidered in the next plan, which follows once the other edits are written.
        if planned_members.is_empty() {
            planned_members = self.plan_growth(&mut layout);
        }
        // New replicas wait for a survey of the nodes' room, whose end triggers the next plan.
        let adds_replica = |mirror: &PlacementMirror, (id, wanted): &(GroupId, Wanted)| {
            let before = mirror.get(*id).filter(|_| *id != GroupId::SYSTEM);
            before.is_some_and(|it| {
                wanted
                    .members
                    .nodes()
                    .any(|node| !it.wanted.members.has(node) && !it.actual.members().has(node))
            })
        };
        if planned_members
            .iter()
            .any(|it| adds_replica(&self.mirror, it))
            && !self.knows_room(context)
        {
            planned_members.retain(|it| !adds_replica(&self.mirror, it));
        }
        // Skip groups with a report that is not written yet, because their plan is based on outdated members. Writing
        // the report triggers the next plan.
        let edits = planned_members
            .into_iter()
            .filter(|(id, _)| !self.pending_report_edits.contains_key(id));
        edits.map(|(id, it)| (id, Edit::Want(it))).collect()
    }

    /// Plans to remove the new replicas that have not fitted on their nodes, and logs each of them.
    fn plan_withdrawals<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> Vec<(GroupId, Wanted)> {
        let placements = self.mirror.user_groups().filter(|it| {
            self.mirror.is_confirmed(it) && !self.pending_report_edits.contains_key(&it.group)
        });
        let mut plan = Vec::new();
        for ((group, node, resource), wanted) in
            self.survey.withdraw(placements, context.alarms.tick())
        {
            context.notices.push(Notice {
                code: Code::ChangeStuck,
                group: Some(group),
                text: format!(
                    "its new replica is withdrawn, because node {node} lacks the {}",
                    resource.name()
                ),
            });
            plan.push((group, wanted));
        }
        plan
    }

    /// Plans more voters for the groups that can grow. Plans nothing while an operator's request is not applied yet.
    ///
    /// That request may let a node leave, and was checked against the current numbers of voters. If groups grew at the
    /// same time, no node might be free to take the leaving node's replicas, and the leave would never finish.
    fn plan_growth(&mut self, layout: &mut Layout) -> Vec<(GroupId, Wanted)> {
        let plan = growth::plan(&self.mirror, layout);
        if !plan.is_empty() && self.mirror.applied_index() < self.barrier_index {
            self.planned_tick = None;
            return Vec::new();
        }
        plan
    }

    fn write_edits<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        edits: Vec<(GroupId, Edit)>,
    ) -> Result<(), Refusal> {
        for chunk in edits.chunks(EDITS_PER_ENTRY) {
            system.propose(None, &PlacementsEdit(chunk.to_vec()))?;
            let groups = chunk.iter().map(|(group, _)| *group);
            self.mirror.on_proposed(system.last_index(), groups);
        }
        Ok(())
    }

    /// Updates the liveness of each node, and requests a new plan if any has changed.
    fn update_liveness<S: Environment>(&mut self, context: &ShardContext<S>) {
        let tick = context.alarms.tick();
        let dead_ticks = self.mirror.setting(ClusterSetting::DEAD_AFTER) / (TICK_NS / 1_000_000);
        for row in self.mirror.rows().iter().filter(|row| !row.is_gone()) {
            let entry = self.liveness_by_node.entry(row.incarnation);
            let (heard_tick, liveness) = entry.or_insert((tick, Liveness::Down));
            let has_space = if row.node == context.node {
                context.log.space_level() == SpaceLevel::Free && !context.memory.is_full()
            } else {
                context.peers.has_space(row.node, GroupId::SYSTEM) != Some(false)
            };
            let new_liveness = match tick - *heard_tick {
                _ if is_live(context, row.node) && has_space => Liveness::Live,
                _ if is_live(context, row.node) => Liveness::Full,
                silent if silent >= dead_ticks => Liveness::Dead,
                silent if silent >= AWAY_TICKS => Liveness::Away,
                _ => Liveness::Down,
            };
            if new_liveness.is_reachable() {
                *heard_tick = tick;
            }
            if std::mem::replace(liveness, new_liveness) != new_liveness {
                self.planned_tick = None;
            }
        }
    }

    /// Proposes to make each joining node active, once its replica of group 0 has received the entry that admitted it.
    fn activate_joined<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
    ) -> Result<(), Refusal> {
        let Some(group) = system.replica() else {
            return Ok(());
        };
        let has_caught_up = |row: &NodeRow| {
            let mut progress = group.replica.progress();
            row.node == system.context.node
                || progress.any(|member| {
                    group.routing().node_of(member.number) == Some(row.node)
                        && member.match_index >= row.since
                })
        };
        let rows = self.mirror.rows().iter();
        let joined = rows.filter(|row| row.state == NodeState::Joining && has_caught_up(row));
        let joined: Vec<_> = joined.map(|row| row.incarnation).collect();
        for node in joined {
            system.propose(None, &NodeChange::Activate(node))?;
            self.mirror.on_proposed(system.last_index(), []);
        }
        Ok(())
    }
}

/// Returns whether `node` is reachable: it is this node, or it is connected and its heartbeats have not timed out.
fn is_live<S: Environment>(context: &ShardContext<S>, node: NodeId) -> bool {
    let (peers, tick) = (&context.peers, context.alarms.tick());
    let heartbeat = peers.last_shard_heartbeat(node, GroupId::SYSTEM);
    let down_ticks = DOWN_TICKS + context.timing.extra_ticks();
    node == context.node
        || (peers.is_up(node, GroupId::SYSTEM) && heartbeat.is_none_or(|it| tick - it < down_ticks))
}

/// Fails with `NOT_READY`, which makes the sender retry, unless a quorum of group 0 is reachable. A leader that is cut
/// off sees the other nodes as down, and might otherwise reject a valid request.
fn require_live_quorum<S: Environment>(system: &SystemGroup<'_, S>) -> Result<(), Refusal> {
    let has_quorum = system.replica().is_some_and(|group| {
        let is_live = |it| {
            group
                .routing()
                .node_of(it)
                .is_some_and(|node| is_live(system.context, node))
        };
        group.replica.is_true_of_quorum(is_live)
    });
    has_quorum.ok_or(NOT_READY)
}
