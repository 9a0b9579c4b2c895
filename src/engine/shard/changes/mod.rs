//! The driver: the leader of group 0 chooses the members of all groups, and brings the groups there.
//!
//! ```text
//!   keyspaces ─> creation ─┐
//!   operators ─> orders ───┼─> wanted members ──> steps ──> leader of each group
//!   rows of nodes ─> needs ┘     in group 0                        │
//!                              actual members <── reports <────────┘
//! ```
//!
//! `layout`, `needs`, `orders` and `listing` are pure. All that lasts is in group 0, so the next leader goes on from
//! there. While wanted equals actual, the driver only watches which nodes answer.

mod creation;
mod lacks;
mod layout;
mod listing;
mod mirror;
mod needs;
mod orders;
mod reports;
mod requests;
#[cfg(test)]
mod samples;
mod steps;

use crate::limits::{NOT_READY_RETRY_MS, TICK_NS};
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use layout::{Layout, Liveness};
use margay_types::{GroupId, Incarnation, Index, NodeId, Rules, Term};
use margay_wire::admin::placement::{Edit, PlacementsEdit};
use margay_wire::admin::{Change, ClusterSetting, MachineOffer, NodeChange, NodeRow, NodeState};
use margay_wire::refusal::Refusal;
use mirror::Mirror;
use std::collections::BTreeMap;
use steps::Steps;

const NOT_READY: Refusal = Refusal::NotReady {
    retry_after_ms: NOT_READY_RETRY_MS,
};

/// A node without a beat for this long is down.
const DOWN_TICKS: u64 = 100;
/// After this long, a move that the cluster began by itself gives up a target that is down.
const AWAY_TICKS: u64 = 3_000;
/// A plan looks at all groups. While they change, there is one in this time.
const PLAN_TICKS: u64 = 100;
/// Most edits in one entry, so that it stays far below the size of a command.
const EDITS_PER_ENTRY: usize = 256;

/// The driver of this shard. Only the leader of group 0 has one.
#[derive(Default)]
pub(crate) struct Changes {
    driver: Option<Box<Driver>>,
    /// The machines that each peer has named last.
    offers: BTreeMap<NodeId, Vec<MachineOffer>>,
}

/// What the leader of group 0 knows in one term.
#[derive(Default)]
struct Driver {
    term: Term,
    since_tick: u64,
    mirror: Mirror,
    /// For each data directory, when it was last heard, and what follows from that. Each leader counts anew.
    heard: BTreeMap<Incarnation, (u64, Liveness)>,
    steps: Steps,
    /// What the next entry says about the reports.
    noted: BTreeMap<GroupId, Vec<Edit>>,
    /// The groups of which a lesser fork reports.
    doubts: BTreeMap<GroupId, reports::Doubt>,
    /// The nodes that have no slot for a group, and until when that is believed.
    slotless: BTreeMap<(GroupId, NodeId), u64>,
    /// The last entry that an operator caused.
    ordered: Index,
    /// The first members of groups whose creation is not applied yet, with its entry.
    placed: Vec<(Index, Vec<Vec<NodeId>>)>,
    /// The tick of the last plan. `None` if the next one must not wait.
    planned_tick: Option<u64>,
    /// The changes that could not go on at the last plan.
    stuck: Vec<Change>,
    /// The groups that lacked a voter then.
    short: Vec<GroupId>,
}

impl Driver {
    fn layout(&self, shard_groups_max: usize) -> Layout {
        let liveness = |node| {
            let mut rows = self.mirror.rows().iter();
            let row = rows.find(|row| row.node == node && !row.is_gone());
            let heard = row.and_then(|row| self.heard.get(&row.incarnation));
            heard.map_or(Liveness::Down, |it| it.1)
        };
        Layout::new(&self.mirror, liveness, shard_groups_max)
    }
}

impl<S: Seams> Shard<S> {
    /// Periodic: notes reports, plans if anything has changed, and hands out steps.
    pub(crate) fn drive_changes(&mut self) {
        let system = self.groups.get(&GroupId::SYSTEM);
        if !system.is_some_and(|system| system.is_leading()) {
            self.changes.driver = None;
        } else if self.rules() >= Rules::MEMBERS {
            // What cannot be done now is still to do at the next visit.
            let _ = self.with_driver(Self::drive);
        }
    }

    /// Lends the driver, which is up to date with all that group 0 has applied.
    fn with_driver<T>(
        &mut self,
        work: impl FnOnce(&mut Self, &mut Driver) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let Some(system) = self.groups.get(&GroupId::SYSTEM) else {
            return Err(self.enter_system().err().unwrap_or(NOT_READY));
        };
        let term = system.replica.term();
        let known = self.changes.driver.take();
        let mut driver = match known.filter(|it| it.term == term && system.is_leading()) {
            Some(driver) => driver,
            None => {
                self.demand_system_leader()?;
                Box::new(Driver {
                    term,
                    since_tick: self.context.alarms.tick(),
                    ..Driver::default()
                })
            }
        };
        let done = self.refresh_mirror(&mut driver);
        let done = done.and_then(|()| work(self, &mut driver));
        self.changes.driver = Some(driver);
        done
    }

    fn drive(&mut self, driver: &mut Driver) -> Result<(), Refusal> {
        let tick = self.context.alarms.tick();
        self.watch_nodes(driver);
        driver.forget_slotless(tick);
        self.hand_out_steps(driver);
        // One entry at a time: what comes meanwhile shares the next one.
        if driver.mirror.is_behind() {
            return Ok(());
        }
        self.activate_joined(driver)?;
        let is_changed = driver.mirror.is_changed() || driver.steps.has_news();
        let is_idle = driver.steps.is_idle() && driver.noted.is_empty();
        let is_due = |planned| is_changed && (is_idle || tick >= planned + PLAN_TICKS);
        let mut edits = Vec::new();
        if driver.planned_tick.is_none_or(is_due) {
            edits = self.plan_changes(driver);
            self.hand_out_steps(driver);
        }
        let noted = std::mem::take(&mut driver.noted).into_iter();
        let noted = noted.flat_map(|(group, edits)| edits.into_iter().map(move |it| (group, it)));
        let has_plan = !edits.is_empty();
        let written = self.write_edits(driver, noted.chain(edits).collect());
        if has_plan || written.is_err() {
            driver.planned_tick = None;
        }
        written
    }

    /// Finds the members that groups need, and the groups that need steps.
    fn plan_changes(&mut self, driver: &mut Driver) -> Vec<(GroupId, Edit)> {
        driver.planned_tick = Some(self.context.alarms.tick());
        driver.mirror.on_planned();
        let mut layout = self.layout_of(driver);
        driver.steps.line_up(&driver.mirror, &layout);
        driver.stuck = listing::changes(&driver.mirror, &layout, &driver.steps);
        driver.stuck.retain(|change| change.stuck.is_some());
        let short = driver.mirror.ordinary();
        let short = short.filter(|it| listing::lacks_voter(&driver.mirror, it));
        driver.short = short.map(|it| it.group).collect();
        let needs = needs::of_all(&driver.mirror, &mut layout, &driver.steps);
        // A report that is not written yet outdates the plan for its group. Writing it causes the next plan.
        let edits = needs
            .into_iter()
            .filter(|(id, _)| !driver.noted.contains_key(id));
        edits.map(|(id, it)| (id, Edit::Want(it))).collect()
    }

    fn write_edits(
        &mut self,
        driver: &mut Driver,
        edits: Vec<(GroupId, Edit)>,
    ) -> Result<(), Refusal> {
        for chunk in edits.chunks(EDITS_PER_ENTRY) {
            self.propose_to_system(None, &PlacementsEdit(chunk.to_vec()))?;
            let groups = chunk.iter().map(|(group, _)| *group);
            driver.mirror.on_written(self.last_of_system(), groups);
        }
        Ok(())
    }

    fn last_of_system(&self) -> Index {
        let system = self.groups.get(&GroupId::SYSTEM);
        system.map_or(Index::ZERO, |system| system.replica.last_index())
    }

    /// Is this node connected, and does it beat?
    fn is_live(&self, node: NodeId) -> bool {
        let (peers, tick) = (&self.context.peers, self.context.alarms.tick());
        let beat = peers.beat_of(node, GroupId::SYSTEM);
        let down_ticks = DOWN_TICKS + self.context.timing.extra_ticks();
        node == self.context.node
            || (peers.is_up(node, GroupId::SYSTEM) && beat.is_none_or(|it| tick - it < down_ticks))
    }

    /// A leader that is cut off takes all nodes for dead, and must not refuse anything for that reason.
    fn demand_live_quorum(&self) -> Result<(), Refusal> {
        let is_heard = self.groups.get(&GroupId::SYSTEM).is_some_and(|system| {
            let is_live = |it| {
                system
                    .routing()
                    .node_of(it)
                    .is_some_and(|node| self.is_live(node))
            };
            system.replica.is_true_of_quorum(is_live)
        });
        is_heard.then_some(()).ok_or(NOT_READY)
    }

    fn watch_nodes(&mut self, driver: &mut Driver) {
        let tick = self.context.alarms.tick();
        let dead_ticks = driver.mirror.setting(ClusterSetting::DEAD_AFTER) / (TICK_NS / 1_000_000);
        for row in driver.mirror.rows().iter().filter(|row| !row.is_gone()) {
            let known = driver.heard.entry(row.incarnation);
            let (heard_tick, liveness) = known.or_insert((tick, Liveness::Down));
            let has_room = if row.node == self.context.node {
                self.little_space().is_none()
            } else {
                self.context.peers.has_room(row.node, GroupId::SYSTEM) != Some(false)
            };
            let now = match tick - *heard_tick {
                _ if self.is_live(row.node) && has_room => Liveness::Live,
                _ if self.is_live(row.node) => Liveness::Full,
                silent if silent >= dead_ticks => Liveness::Dead,
                silent if silent >= AWAY_TICKS => Liveness::Away,
                _ => Liveness::Down,
            };
            if now.answers() {
                *heard_tick = tick;
            }
            if std::mem::replace(liveness, now) != now {
                driver.planned_tick = None;
            }
        }
    }

    /// A joining node is active once its replica of group 0 has the entry that admitted it.
    fn activate_joined(&mut self, driver: &mut Driver) -> Result<(), Refusal> {
        let Some(system) = self.groups.get(&GroupId::SYSTEM) else {
            return Ok(());
        };
        let has_system = |row: &NodeRow| {
            let mut progress = system.replica.progress();
            row.node == self.context.node
                || progress.any(|member| {
                    system.routing().node_of(member.number) == Some(row.node)
                        && member.match_index >= row.since
                })
        };
        let rows = driver.mirror.rows().iter();
        let joined = rows.filter(|row| row.state == NodeState::Joining && has_system(row));
        let joined: Vec<_> = joined.map(|row| row.incarnation).collect();
        for node in joined {
            self.propose_to_system(None, &NodeChange::Activate(node))?;
            driver.mirror.on_written(self.last_of_system(), []);
        }
        Ok(())
    }
}
