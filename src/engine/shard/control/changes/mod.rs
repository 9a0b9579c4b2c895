//! The driver: the leader of group 0 chooses the members of all groups, and moves each group to those members.
//!
//! ```text
//!   keyspaces ─> first_members ─┐
//!   operators ─> orders ────────┼─> wanted members ──> step_queue ──> leader of each group
//!   rows of nodes ─> needs ─────┘     in group 0                             │
//!                                   actual members <── reports <─────────────┘
//! ```
//!
//! `layout`, `automatic`, `growth`, `orders`, `leaders` and `listing` are pure. All that lasts is in group 0, so the
//! next leader goes on from there. While wanted equals actual, the driver only watches which nodes answer.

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
#[cfg(test)]
mod samples;
mod step_queue;

use crate::limits::TICK_NS;
use crate::shard::control::{NOT_READY, SystemGroup};
use crate::shard::parts::Environment;
use crate::shard::replica::{Group, ShardContext};
use crate::storage::SpaceLevel;
use layout::{Layout, Liveness};
use margay_types::{GroupId, Incarnation, Index, NodeId, Rules, Term};
use margay_wire::admin::placement::{Edit, PlacementsEdit, Wanted};
use margay_wire::admin::{Change, ClusterSetting, MachineOffer, NodeChange, NodeRow, NodeState};
use margay_wire::refusal::Refusal;
use mirror::PlacementMirror;
use std::collections::BTreeMap;
use step_queue::StepQueue;

pub(crate) use first_members::check_consecutive_placement;

/// A node without a beat for this long is down.
const DOWN_TICKS: u64 = 100;
/// After this long, a move that the cluster began by itself gives up a target that is down.
const AWAY_TICKS: u64 = 3_000;
/// A plan looks at all groups, so while they change, plans are at least this far apart.
const PLAN_TICKS: u64 = 100;
/// Most edits in one entry, so that it stays far below the size of a command.
const EDITS_PER_ENTRY: usize = 256;

/// The driver of this shard. Only the leader of group 0 has one.
#[derive(Default)]
pub(crate) struct Changes {
    driver: Option<Box<PlacementDriver>>,
    /// The machines that each peer has named last.
    offers: Offers,
}

/// The machines of each node's binary.
type Offers = BTreeMap<NodeId, Vec<MachineOffer>>;

/// What the leader of group 0 knows in one term.
#[derive(Default)]
struct PlacementDriver {
    term: Term,
    since_tick: u64,
    mirror: PlacementMirror,
    /// For each data directory, when it was last heard, and what follows from that. Each leader counts anew.
    liveness_by_node: BTreeMap<Incarnation, (u64, Liveness)>,
    steps: StepQueue,
    /// What the next entry says about the reports.
    noted: BTreeMap<GroupId, Vec<Edit>>,
    /// The groups for which a fork with a lower ballot than the known one has sent a report.
    fork_probes: BTreeMap<GroupId, reports::ForkProbe>,
    /// The nodes that have no slot for a group, and until when that is believed.
    slotless: BTreeMap<(GroupId, NodeId), u64>,
    /// The last entry that an operator caused, or that lets groups grow. Requests wait until it is applied.
    ordered: Index,
    order_lock: order_lock::OrderLock,
    /// The first members of groups whose creation is not applied yet, with its entry.
    placed: Vec<(Index, Vec<Vec<NodeId>>)>,
    /// The tick of the last plan. `None` if the next one must not wait.
    planned_tick: Option<u64>,
    /// The changes that could not go on at the last plan.
    stuck: Vec<Change>,
    /// The groups that lacked a voter then.
    short: Vec<GroupId>,
}

impl Changes {
    /// Periodic: notes reports, plans if anything has changed, and hands out steps.
    pub(crate) fn drive<S: Environment>(&mut self, system: &mut SystemGroup<'_, S>) {
        if !system.replica().is_some_and(Group::is_leading) {
            self.driver = None;
        } else if system.context.rules() >= Rules::MEMBERS
            && let Ok(driver) = PlacementDriver::current(&mut self.driver, system)
        {
            // What cannot be done now is still to do at the next visit.
            let _ = driver.advance(system, &self.offers);
        }
    }
}

impl PlacementDriver {
    /// The driver of this term, up to date with all that group 0 has applied. A new leader gets a new one.
    fn current<'a, S: Environment>(
        slot: &'a mut Option<Box<Self>>,
        system: &mut SystemGroup<'_, S>,
    ) -> Result<&'a mut Self, Refusal> {
        let Some(group) = system.replica() else {
            return Err(system.enter().err().unwrap_or(NOT_READY));
        };
        let term = group.replica.term();
        let is_current = |it: &Self| it.term == term && group.is_leading();
        let driver = match slot.take().filter(|it| is_current(it)) {
            Some(driver) => driver,
            None => {
                system.require_leader()?;
                Box::new(Self {
                    term,
                    since_tick: system.context.alarms.tick(),
                    ..Self::default()
                })
            }
        };
        let driver = slot.insert(driver);
        driver.refresh_mirror(system)?;
        Ok(driver)
    }

    fn layout(&self, shard_groups_max: usize, rules: Rules) -> Layout {
        let liveness = |node| {
            let mut rows = self.mirror.rows().iter();
            let row = rows.find(|row| row.node == node && !row.is_gone());
            let liveness_by_node = row.and_then(|row| self.liveness_by_node.get(&row.incarnation));
            liveness_by_node.map_or(Liveness::Down, |it| it.1)
        };
        Layout::new(&self.mirror, liveness, shard_groups_max, rules)
    }

    fn advance<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        offers: &Offers,
    ) -> Result<(), Refusal> {
        let tick = system.context.alarms.tick();
        self.watch_nodes(system.context);
        self.forget_slotless(tick);
        self.hand_out_steps(system.context);
        // One entry at a time: what comes meanwhile shares the next one.
        if self.mirror.is_behind() {
            return Ok(());
        }
        self.activate_joined(system)?;
        let is_changed = self.mirror.is_changed() || self.steps.is_changed();
        let is_idle = self.steps.is_idle() && self.noted.is_empty();
        let is_due = |planned| is_changed && (is_idle || tick >= planned + PLAN_TICKS);
        let mut edits = Vec::new();
        if self.planned_tick.is_none_or(is_due) {
            edits = self.plan(system.context, offers);
            self.hand_out_steps(system.context);
        }
        let noted = std::mem::take(&mut self.noted).into_iter();
        let noted = noted.flat_map(|(group, edits)| edits.into_iter().map(move |it| (group, it)));
        let has_plan = !edits.is_empty();
        let is_growth = edits
            .iter()
            .any(|(group, edit)| growth::raises_count(&self.mirror, *group, edit));
        let written = self.write_edits(system, noted.chain(edits).collect());
        if is_growth {
            // For the reason given at `plan_growth`, no leave is checked before the new numbers are applied.
            self.ordered = system.last_index();
        }
        if has_plan || written.is_err() {
            self.planned_tick = None;
        }
        written
    }

    /// Finds the members that groups need, and the groups that need steps.
    fn plan<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        offers: &Offers,
    ) -> Vec<(GroupId, Edit)> {
        self.planned_tick = Some(context.alarms.tick());
        self.mirror.on_planned();
        let mut layout = self.constrained_layout(context, offers);
        self.steps.rebuild_queues(&self.mirror, &layout);
        self.stuck = listing::changes(&self.mirror, &layout, &self.steps);
        self.stuck.retain(|change| change.stuck.is_some());
        let short = self.mirror.ordinary();
        let short = short.filter(|it| listing::lacks_voter(&self.mirror, it));
        self.short = short.map(|it| it.group).collect();
        let mut needs = automatic::plan_all(&self.mirror, &mut layout, &self.steps);
        // Lost replicas get the free nodes first. Writing their edits causes the next plan.
        if needs.is_empty() {
            needs = self.plan_growth(&mut layout);
        }
        // A report that is not written yet outdates the plan for its group. Writing it causes the next plan.
        let edits = needs
            .into_iter()
            .filter(|(id, _)| !self.noted.contains_key(id));
        edits.map(|(id, it)| (id, Edit::Want(it))).collect()
    }

    /// Plans the growth of groups, unless a node may be about to leave. That leave was checked against the present
    /// numbers of replicas. With higher numbers, no node might be left to take its replicas, and it would never end.
    fn plan_growth(&mut self, layout: &mut Layout) -> Vec<(GroupId, Wanted)> {
        let plan = growth::plan(&self.mirror, layout);
        if !plan.is_empty() && self.mirror.applied() < self.ordered {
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
            self.mirror.on_written(system.last_index(), groups);
        }
        Ok(())
    }

    fn watch_nodes<S: Environment>(&mut self, context: &ShardContext<S>) {
        let tick = context.alarms.tick();
        let dead_ticks = self.mirror.setting(ClusterSetting::DEAD_AFTER) / (TICK_NS / 1_000_000);
        for row in self.mirror.rows().iter().filter(|row| !row.is_gone()) {
            let known = self.liveness_by_node.entry(row.incarnation);
            let (heard_tick, liveness) = known.or_insert((tick, Liveness::Down));
            let has_space = if row.node == context.node {
                context.log.space_level() == SpaceLevel::Free && !context.memory.is_full()
            } else {
                context.peers.has_space(row.node, GroupId::SYSTEM) != Some(false)
            };
            let now = match tick - *heard_tick {
                _ if is_live(context, row.node) && has_space => Liveness::Live,
                _ if is_live(context, row.node) => Liveness::Full,
                silent if silent >= dead_ticks => Liveness::Dead,
                silent if silent >= AWAY_TICKS => Liveness::Away,
                _ => Liveness::Down,
            };
            if now.answers() {
                *heard_tick = tick;
            }
            if std::mem::replace(liveness, now) != now {
                self.planned_tick = None;
            }
        }
    }

    /// A joining node is active once its replica of group 0 has the entry that admitted it.
    fn activate_joined<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
    ) -> Result<(), Refusal> {
        let Some(group) = system.replica() else {
            return Ok(());
        };
        let has_system = |row: &NodeRow| {
            let mut progress = group.replica.progress();
            row.node == system.context.node
                || progress.any(|member| {
                    group.routing().node_of(member.number) == Some(row.node)
                        && member.match_index >= row.since
                })
        };
        let rows = self.mirror.rows().iter();
        let joined = rows.filter(|row| row.state == NodeState::Joining && has_system(row));
        let joined: Vec<_> = joined.map(|row| row.incarnation).collect();
        for node in joined {
            system.propose(None, &NodeChange::Activate(node))?;
            self.mirror.on_written(system.last_index(), []);
        }
        Ok(())
    }
}

/// Is this node connected, and does it beat?
fn is_live<S: Environment>(context: &ShardContext<S>, node: NodeId) -> bool {
    let (peers, tick) = (&context.peers, context.alarms.tick());
    let heartbeat = peers.last_shard_heartbeat(node, GroupId::SYSTEM);
    let down_ticks = DOWN_TICKS + context.timing.extra_ticks();
    node == context.node
        || (peers.is_up(node, GroupId::SYSTEM) && heartbeat.is_none_or(|it| tick - it < down_ticks))
}

/// A leader that is cut off takes all nodes for dead, and must not refuse anything for that reason.
fn require_live_quorum<S: Environment>(system: &SystemGroup<'_, S>) -> Result<(), Refusal> {
    let is_heard = system.replica().is_some_and(|group| {
        let is_live = |it| {
            group
                .routing()
                .node_of(it)
                .is_some_and(|node| is_live(system.context, node))
        };
        group.replica.is_true_of_quorum(is_live)
    });
    is_heard.then_some(()).ok_or(NOT_READY)
}
