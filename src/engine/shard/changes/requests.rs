//! Answers what operators and other subjects ask the driver.

use super::mirror::Mirror;
use super::orders::{self, Plan};
use super::{Driver, NOT_READY, listing};
use crate::codes::Code;
use crate::shard::health::reason;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use margay_types::{GroupId, NodeId, Rules, ShardId};
use margay_wire::admin::placement::{Edit, SettingPut, Wanted};
use margay_wire::admin::system::Directory;
use margay_wire::admin::{
    Cause, Change, ChangeListRequest, ChangeRefusal, ChangeRequest, ClusterSetting, HealthReason,
    Intent, Move, NodeChange, NodeState, Order, SettingsRequest,
};
use margay_wire::refusal::Refusal;

/// An answer of the driver. The outer error is for a node that cannot answer now.
type Answer<T> = Result<Result<T, ChangeRefusal>, Refusal>;

fn moves(mirror: &Mirror, plan: Vec<(GroupId, Wanted)>) -> Vec<Move> {
    let moves = plan.into_iter().filter_map(|(group, wanted)| {
        let before = mirror.get(group)?.wanted.members.clone();
        Some(Move::new(group, before, wanted.members))
    });
    moves.collect()
}

impl<S: Seams> Shard<S> {
    fn ask_driver<T>(
        &mut self,
        work: impl FnOnce(&mut Self, &mut Driver) -> Answer<T>,
    ) -> Answer<T> {
        if self.rules() < Rules::MEMBERS {
            self.demand_system_leader()?;
            return Ok(Err(ChangeRefusal::RulesNeeded));
        }
        self.with_driver(|shard, driver| {
            shard.demand_live_quorum()?;
            shard.watch_nodes(driver);
            // The answer must take the last order into account.
            if driver.mirror.applied() < driver.ordered {
                return Err(NOT_READY);
            }
            work(shard, driver)
        })
    }

    /// The last entry is an operator's, who repeats the request until it is in force.
    fn on_ordered<T>(&self, driver: &mut Driver) -> Answer<T> {
        driver.ordered = self.last_of_system();
        driver.mirror.on_written(driver.ordered, []);
        driver.planned_tick = None;
        Err(NOT_READY)
    }

    /// The last entry changes the table of nodes. No other change is checked before it is applied.
    pub(crate) fn on_node_change_proposed(&mut self) {
        let index = self.last_of_system();
        if let Some(driver) = &mut self.changes.driver {
            driver.ordered = index;
        }
    }

    /// An operator plans or begins a change.
    pub(crate) fn order_change(&mut self, asked: ChangeRequest) -> Answer<Vec<Move>> {
        self.ask_driver(|shard, driver| {
            let plan = match shard.plan_order(driver, &asked.order)? {
                Ok(plan) if asked.intent == Intent::Begin => plan,
                plan => return Ok(plan.map(|plan| moves(&driver.mirror, plan))),
            };
            let leaving = driver.mirror.rows().iter().find(|row| {
                row.state == NodeState::Leaving
                    && asked.order == Order::Cancel(Cause::Leave(row.node))
            });
            if let Some(row) = leaving {
                shard.propose_to_system(None, &NodeChange::Undrain(row.incarnation))?;
            } else if plan.is_empty() {
                return Ok(Ok(Vec::new()));
            }
            let edits = plan.into_iter().map(|(id, it)| (id, Edit::Want(it)));
            shard.write_edits(driver, edits.collect())?;
            shard.on_ordered(driver)
        })
    }

    fn plan_order(&mut self, driver: &Driver, order: &Order) -> Result<Plan, Refusal> {
        let (mirror, mut layout) = (&driver.mirror, self.layout_of(driver));
        Ok(match order {
            Order::Move { group, from, to } => {
                orders::move_replica((mirror, &layout), *group, (*from, *to))
            }
            Order::Alter {
                keyspace,
                replicas,
                passive,
            } => {
                let all = self.ask_system(&Directory)?.keyspaces;
                let Some(known) = all.iter().find(|it| it.name == *keyspace) else {
                    return Ok(Err(ChangeRefusal::NoSuchKeyspace(keyspace.clone())));
                };
                let counts = (*replicas, *passive);
                orders::alter((mirror, &mut layout), (keyspace, &known.groups), counts)
            }
            Order::Rebalance => Ok(orders::rebalance(mirror, &mut layout)),
            Order::Cancel(cause) => orders::cancel(mirror, cause),
            _ => return Err(Refusal::BadRequest),
        })
    }

    /// The moves that it takes for a node to leave, or why it cannot. Nothing is changed.
    pub(crate) fn plan_leave(&mut self, node: NodeId) -> Answer<Vec<Move>> {
        self.ask_driver(|shard, driver| {
            // A group that is being created may need the node.
            let applied = driver.mirror.applied();
            if driver.placed.iter().any(|(index, _)| *index > applied) {
                return Err(NOT_READY);
            }
            let mut layout = shard.layout_of(driver);
            let plan = orders::leave(&driver.mirror, &mut layout, node);
            Ok(plan.map(|plan| moves(&driver.mirror, plan)))
        })
    }

    /// Does no group have or want a replica on this node, but for a passive one of group 0? Only the leader of group 0
    /// ever says so.
    pub(crate) fn is_vacated(&self, node: NodeId) -> bool {
        let system = self.groups.get(&GroupId::SYSTEM);
        let (Some(driver), Some(system)) = (&self.changes.driver, system) else {
            return false;
        };
        let mirror = &driver.mirror;
        let is_current = !mirror.is_behind()
            && driver.term == system.replica.term()
            && mirror.applied() == system.machine.host.applied_index();
        let votes = mirror.get(GroupId::SYSTEM).is_none_or(|system| {
            let actual = system.actual.members();
            system.wanted.members.voters.contains(&node) || actual.voters.contains(&node)
        });
        is_current && !votes && !super::needs::busy_nodes(mirror, &driver.steps).contains(&node)
    }

    /// The changes that are under way.
    pub(crate) fn list_changes(&mut self, _: ChangeListRequest) -> Answer<Vec<Change>> {
        self.ask_driver(|shard, driver| {
            let layout = shard.layout_of(driver);
            Ok(Ok(listing::changes(&driver.mirror, &layout, &driver.steps)))
        })
    }

    /// The settings of the cluster that are set, after an operator has changed one.
    pub(crate) fn cluster_settings(
        &mut self,
        asked: SettingsRequest,
    ) -> Answer<Vec<(String, u64)>> {
        self.ask_driver(|shard, driver| {
            let set = driver.mirror.settings().to_vec();
            let Some((name, value)) = asked.put else {
                return Ok(Ok(set));
            };
            let Some(setting) = ClusterSetting::named(&name) else {
                let text = "the cluster has no such setting".to_owned();
                return Ok(Err(ChangeRefusal::Invalid(text)));
            };
            if shard.rules() < setting.since {
                return Ok(Err(ChangeRefusal::RulesNeeded));
            }
            if setting.among(&set) == value || setting.check(value).is_err() {
                return Ok(setting.check(value).map(|()| set));
            }
            shard.propose_to_system(None, &SettingPut(name, value))?;
            shard.on_ordered(driver)
        })
    }

    /// That groups lack voters while the cluster makes them, for `health`. A change that cannot go on says more.
    pub(crate) fn short_groups(&self) -> Option<HealthReason> {
        let driver = self.changes.driver.as_ref();
        let Driver { mirror, short, .. } = &**driver.filter(|it| it.stuck.is_empty())?;
        let short = short.iter().filter_map(|group| mirror.get(*group));
        let mut short = short.filter(|it| listing::lacks_voter(mirror, it));
        let text = match (short.next()?.group, short.count()) {
            (group, 0) => format!("group {group} waits for a new voter"),
            (group, more) => format!(
                "{} groups wait for new voters, such as group {group}",
                more + 1
            ),
        };
        Some(reason(ShardId::FIRST, Code::TooFewReplicas, None, text))
    }

    /// The changes that cannot go on, for `health`.
    pub(crate) fn stuck_changes(&self) -> impl Iterator<Item = HealthReason> {
        let stuck = self.changes.driver.iter().flat_map(|driver| &driver.stuck);
        stuck.filter_map(|change| {
            let text = format!("{}: {}", change.cause, change.stuck_text()?);
            Some(reason(ShardId::FIRST, Code::ChangeStuck, None, text))
        })
    }
}
