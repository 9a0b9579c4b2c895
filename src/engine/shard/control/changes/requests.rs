//! Handles the requests to the placement driver. The driver runs on the leader of group 0 (the metadata group), and
//! decides on which nodes each group has its replicas. The requests come from operators, and from other parts of the
//! shard, such as the health report. An *order* is an operator's request to move replicas or to change their number, or
//! to cancel such a change.
//!
//! If a request changes something, the driver proposes a log entry and answers `NOT_READY`. The operator's client
//! repeats the request, and gets the final answer once the entry has been applied.

use super::mirror::PlacementMirror;
use super::order_lock::OperatorChange;
use super::{Offers, PlacementDriver, growth, leaders, listing, orders, require_live_quorum};
use crate::codes::Code;
use crate::shard::control::changes::Changes;
use crate::shard::control::{NOT_READY, SystemGroup};
use crate::shard::parts::Environment;
use crate::shard::parts::reason::reason;
use crate::shard::replica::journal::note_proposed;
use margay_types::{GroupId, NodeId, ShardId};
use margay_wire::admin::placement::{Edit, SettingPut, Wanted};
use margay_wire::admin::system::Directory;
use margay_wire::admin::{
    Cause, Change, ChangeListRequest, ChangeRefusal, ChangeRequest, ClusterSetting, HealthReason,
    Intent, Move, NodeChange, NodeState, Order, SettingsRequest,
};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;

/// The result of a request. The outer error means that this node cannot answer at present, for example because it is
/// not the leader. The inner error rejects the change itself.
type Answer<T> = Result<Result<T, ChangeRefusal>, Refusal>;

/// The edits that carry out an operator's order, each with the group whose record in group 0 it changes.
type Edits = Vec<(GroupId, Edit)>;

fn edits_of(plan: Vec<(GroupId, Wanted)>) -> Edits {
    plan.into_iter()
        .map(|(id, it)| (id, Edit::Want(it)))
        .collect()
}

/// Converts edits into the list of moves that an operator sees. A group that only gets a new preferred leader appears
/// as a move with the same members before and after.
fn moves(mirror: &PlacementMirror, edits: Edits) -> Vec<Move> {
    let mut moves = BTreeMap::new();
    for (group, edit) in edits {
        let Some(before) = mirror.get(group).map(|it| &it.wanted.members) else {
            continue;
        };
        if let Edit::Want(wanted) = edit {
            moves.insert(group, Move::new(group, before.clone(), wanted.members));
        } else if let Edit::PreferredLeader(_) = edit {
            moves
                .entry(group)
                .or_insert_with(|| Move::new(group, before.clone(), before.clone()));
        }
    }
    moves.into_values().collect()
}

impl Changes {
    /// Records that the entry just proposed changes the cluster's list of nodes. Until that entry is applied, requests
    /// fail with `NOT_READY`.
    pub(crate) fn on_node_change_proposed<S: Environment>(&mut self, system: &SystemGroup<'_, S>) {
        let index = system.last_index();
        if let Some(driver) = &mut self.driver {
            driver.barrier_index = index;
        }
    }

    /// Handles an operator's order.
    ///
    /// * For a dry run, returns the moves that the order would cause.
    /// * With `Intent::Begin`, proposes the order's edits, and fails with `NOT_READY`. If nothing is left to propose,
    ///   as when the request is repeated, returns an empty list.
    pub(crate) fn handle_order<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        request: ChangeRequest,
    ) -> Answer<Vec<Move>> {
        let driver = PlacementDriver::for_request(&mut self.driver, system)?;
        let change = OperatorChange::Order(request.order.clone());
        if request.intent == Intent::Begin {
            driver.order_lock.admit(&change, system.context.now_ns)?;
        }
        let plan = match driver.plan_order(system, &self.offers, &request.order)? {
            Ok(plan) if request.intent == Intent::Begin => plan,
            plan => return Ok(plan.map(|plan| moves(&driver.mirror, plan))),
        };
        let leaving = driver.mirror.rows().iter().find(|row| {
            row.state == NodeState::Leaving
                && request.order == Order::Cancel(Cause::Leave(row.node))
        });
        if let Some(row) = leaving {
            system.propose(None, &NodeChange::Undrain(row.incarnation))?;
        } else if plan.is_empty() {
            return Ok(Ok(Vec::new()));
        }
        driver.write_edits(system, plan)?;
        driver.on_change_proposed(system, change)
    }

    /// Returns the moves that are needed for `node` to leave, or the reason why it cannot. Nothing is changed.
    pub(crate) fn plan_leave<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        node: NodeId,
    ) -> Answer<Vec<Move>> {
        let driver = PlacementDriver::for_request(&mut self.driver, system)?;
        // Wait for keyspaces that are being created, because their groups may be placed on the node.
        let applied = driver.mirror.applied_index();
        if driver
            .new_keyspaces
            .iter()
            .any(|(index, _)| *index > applied)
        {
            return Err(NOT_READY);
        }
        let has_replicas = driver
            .mirror
            .user_groups()
            .any(|it| it.wanted.members.has(node));
        if has_replicas && !driver.knows_room(system.context) {
            return Err(NOT_READY);
        }
        let mut layout = driver.layout_with_room(system.context, &self.offers);
        let plan = orders::leave(&driver.mirror, &mut layout, node);
        Ok(plan.map(|plan| moves(&driver.mirror, edits_of(plan))))
    }

    /// Returns whether `node` can be released from the cluster: no group has a replica on it, or is meant to get one. A
    /// non-voting replica of group 0 is ignored.
    ///
    /// Returns `false` if this shard has no driver, or if the driver's cached state is not up to date.
    pub(crate) fn is_vacated<S: Environment>(
        &self,
        system: &SystemGroup<'_, S>,
        node: NodeId,
    ) -> bool {
        let (Some(driver), Some(group)) = (&self.driver, system.replica()) else {
            return false;
        };
        let mirror = &driver.mirror;
        let is_current = !mirror.has_unapplied()
            && driver.term == group.replica.term()
            && mirror.applied_index() == group.machine.host.applied_index();
        let is_system_voter = mirror.get(GroupId::SYSTEM).is_none_or(|placement| {
            let actual = placement.actual.members();
            placement.wanted.members.voters.contains(&node) || actual.voters.contains(&node)
        });
        is_current
            && !is_system_voter
            && !super::automatic::busy_nodes(mirror, &driver.steps).contains(&node)
    }

    /// Returns the membership changes that are in progress.
    pub(crate) fn list<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        _: ChangeListRequest,
    ) -> Answer<Vec<Change>> {
        let driver = PlacementDriver::for_request(&mut self.driver, system)?;
        let layout = driver.layout_with_room(system.context, &self.offers);
        Ok(Ok(listing::changes(&driver.mirror, &layout, &driver.steps)))
    }

    /// Returns the cluster-wide settings that have been set explicitly. If the request changes a setting, the answer
    /// comes only once that change is applied.
    pub(crate) fn settings<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        request: SettingsRequest,
    ) -> Answer<Vec<(String, u64)>> {
        let driver = PlacementDriver::for_request(&mut self.driver, system)?;
        let explicit = driver.mirror.settings().to_vec();
        let Some((name, value)) = request.put else {
            return Ok(Ok(explicit));
        };
        let Some(setting) = ClusterSetting::named(&name) else {
            let text = "the cluster has no such setting".to_owned();
            return Ok(Err(ChangeRefusal::Invalid(text)));
        };
        let change = OperatorChange::Setting(name.clone(), value);
        driver.order_lock.admit(&change, system.context.now_ns)?;
        if setting.among(&explicit) == value || setting.check(value).is_err() {
            return Ok(setting.check(value).map(|()| explicit));
        }
        system.propose(None, &SettingPut(name, value))?;
        driver.on_change_proposed(system, change)
    }

    /// Returns a health warning if groups are waiting for new voters. Returns `None` while a change is stuck, because
    /// `stuck_warnings` then gives a more specific warning.
    pub(crate) fn lacking_voter_warning(&self) -> Option<HealthReason> {
        let driver = self.driver.as_ref();
        let PlacementDriver {
            mirror,
            short_groups,
            ..
        } = &**driver.filter(|it| it.stuck.is_empty())?;
        let short = short_groups.iter().filter_map(|group| mirror.get(*group));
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

    /// Returns a health warning for each change that was stuck when the driver last planned.
    pub(crate) fn stuck_warnings(&self) -> impl Iterator<Item = HealthReason> {
        let stuck = self.driver.iter().flat_map(|driver| &driver.stuck);
        stuck.filter_map(|change| {
            let text = format!("{}: {}", change.cause, change.stuck_text()?);
            Some(reason(ShardId::FIRST, Code::ChangeStuck, None, text))
        })
    }

    /// Returns the groups whose voters are being changed, each with the voters that it should get. The list is empty
    /// except on the leader of group 0.
    pub(crate) fn wanted_voters(&self) -> Vec<(GroupId, Vec<NodeId>)> {
        let all = self.driver.iter().flat_map(|driver| driver.mirror.all());
        let open = all.filter(|it| {
            it.wanted.is_open && it.wanted.members.voters != it.actual.members().voters
        });
        open.map(|it| (it.group, it.wanted.members.voters.clone()))
            .collect()
    }
}

impl PlacementDriver {
    /// Returns the driver, or fails if it cannot answer a request at present.
    fn for_request<'a, S: Environment>(
        slot: &'a mut Option<Box<Self>>,
        system: &mut SystemGroup<'_, S>,
    ) -> Result<&'a mut Self, Refusal> {
        let driver = Self::current(slot, system)?;
        driver.require_up_to_date(system)?;
        Ok(driver)
    }

    /// Refreshes the liveness of the nodes, so that a request can be checked. Fails with `NOT_READY` if no quorum of
    /// group 0 is reachable, or if the entry at `barrier_index` is not applied yet. That entry could affect the check,
    /// for example by marking a node as leaving.
    pub(super) fn require_up_to_date<S: Environment>(
        &mut self,
        system: &SystemGroup<'_, S>,
    ) -> Result<(), Refusal> {
        require_live_quorum(system)?;
        self.update_liveness(system.context);
        (self.mirror.applied_index() >= self.barrier_index).ok_or(NOT_READY)
    }

    /// Records that the entry just proposed carries out an operator's request. Always returns `NOT_READY`, so that the
    /// client repeats the request until the entry is applied.
    fn on_change_proposed<T, S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        change: OperatorChange,
    ) -> Answer<T> {
        self.order_lock.acquire(change, system.context.now_ns);
        note_proposed(system.context);
        self.barrier_index = system.last_index();
        self.mirror.on_proposed(self.barrier_index, []);
        self.planned_tick = None;
        Err(NOT_READY)
    }

    fn plan_order<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        offers: &Offers,
        order: &Order,
    ) -> Answer<Edits> {
        // A rebalance leaves out the moves that do not fit. For the other orders, the operator's command checks the
        // room.
        let mut layout = match order == &Order::Rebalance {
            true if !self.knows_room(system.context) => return Err(NOT_READY),
            true => self.layout_with_room(system.context, offers),
            false => self.constrained_layout(system.context, offers),
        };
        let mirror = &self.mirror;
        Ok(match order {
            Order::Move { group, from, to } => {
                orders::move_replica(mirror, &layout, *group, *from, *to).map(edits_of)
            }
            Order::Alter {
                keyspace,
                replicas,
                passive,
            } => groups_of(system, keyspace)?.and_then(|groups| {
                let plan =
                    orders::alter(mirror, &mut layout, keyspace, &groups, *replicas, *passive)?;
                // Put the edits that stop automatic growth first. The edits may span several log entries, of which only
                // the first may commit. A group that was resized but kept its growth target would grow again.
                let mut edits =
                    replicas.map_or_else(Vec::new, |_| growth::remove_targets(mirror, &groups));
                edits.extend(edits_of(plan));
                Ok(edits)
            }),
            Order::Grow { keyspace, replicas } => groups_of(system, keyspace)?
                .and_then(|groups| growth::raise_targets(mirror, &groups, *replicas)),
            Order::Rebalance => {
                let plan = orders::rebalance(mirror, &mut layout);
                let leaders = leaders::even_out(mirror, &mut layout, &plan).into_iter();
                let mut edits = edits_of(plan);
                edits.extend(leaders.map(|(id, node)| (id, Edit::PreferredLeader(node))));
                Ok(edits)
            }
            Order::Cancel(cause) => orders::cancel(mirror, cause).map(edits_of),
            _ => return Err(Refusal::BadRequest),
        })
    }
}

fn groups_of<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    keyspace: &str,
) -> Answer<Vec<GroupId>> {
    let mut all = system.ask(&Directory)?.keyspaces.into_iter();
    let groups = all.find(|it| it.name == keyspace).map(|it| it.groups);
    Ok(groups.ok_or_else(|| ChangeRefusal::NoSuchKeyspace(keyspace.to_owned())))
}
