//! Tracks why a node cannot take a replica of a particular group, although the node is reachable and has disk space.
//! The leader of group 0 (the metadata group) needs this when it chooses the members of groups. There are two reasons:
//!
//! * The node's binary lacks the group's state machine, or the required version of it. When a node connects, it sends
//!   its *offers*: the machines and versions that it supports.
//! * The node's shard has no free *slot*: its log can hold no more groups. Group 0 cannot count the free slots itself,
//!   because the tombstones of removed replicas occupy slots too. Instead, the shard reports that it has no slot when a
//!   group's leader *invites* it to create a replica.

use super::layout::{Constraint, Layout};
use super::{Offers, PlacementDriver, is_live};
use crate::shard::control::changes::Changes;
use crate::shard::parts::Environment;
use crate::shard::replica::ShardContext;
use margay_types::{GroupId, NodeId, Rules};
use margay_wire::admin::MachineOffer;
use margay_wire::peer::{RoomReport, StepMessage};
use std::collections::BTreeMap;

/// How long a shard's report that it has no slot stays valid. The shard repeats the report at each invitation.
const NO_SLOT_TICKS: u64 = 1_000;

impl Changes {
    /// Records the offers of a peer, and makes the leader of group 0 plan the members of the groups again.
    pub(crate) fn on_machine_offers(&mut self, node: NodeId, offers: Vec<MachineOffer>) {
        self.offers.insert(node, offers);
        if let Some(driver) = &mut self.driver {
            driver.survey.on_connected(node);
            driver.planned_tick = None;
        }
    }

    /// Records how much room a shard of `node` has.
    pub(crate) fn on_room_report(&mut self, node: NodeId, report: RoomReport) {
        if let Some(driver) = &mut self.driver {
            driver.survey.on_report(node, report);
        }
    }

    /// Records that `node` was invited to create a replica of `group`, but has no free slot. A new report causes a new
    /// plan.
    pub(crate) fn on_no_slot<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        node: NodeId,
        group: GroupId,
    ) {
        let until_tick = context.alarms.tick() + NO_SLOT_TICKS;
        if let Some(driver) = &mut self.driver
            && driver
                .no_slot_until
                .insert((group, node), until_tick)
                .is_none()
        {
            driver.planned_tick = None;
        }
    }
}

/// Marks in `layout` that `groups` cannot be placed on nodes whose binary lacks the state machine `name`.
///
/// The required version is the higher of `version` and the version of that machine that the cluster currently uses. If
/// both are 0, any version will do.
pub(super) fn exclude_without_machine<S: Environment>(
    context: &ShardContext<S>,
    offers: &Offers,
    layout: &mut Layout,
    name: &str,
    version: u32,
    groups: &[GroupId],
) {
    let version = version.max(context.versions.version_of(name).unwrap_or(0));
    let is_suitable = |it: &MachineOffer| {
        it.name == name && (version == 0 || (it.oldest..=it.newest).contains(&version))
    };
    let own_offers = context.machine_offers();
    let all = offers.iter();
    let all = all.chain([(&context.node, &own_offers)]);
    for (node, _) in all.filter(|(_, offers)| !offers.iter().any(is_suitable)) {
        for group in groups {
            layout.exclude(*group, *node, Constraint::Machine(name.to_owned(), version));
        }
    }
}

impl PlacementDriver {
    /// Drops the expired reports of missing slots, because those shards may have a free slot again.
    pub(super) fn expire_no_slot_reports(&mut self, tick: u64) {
        let count = self.no_slot_until.len();
        self.no_slot_until
            .retain(|_, until_tick| tick < *until_tick);
        if self.no_slot_until.len() < count {
            self.planned_tick = None;
        }
    }

    /// Begins and ends the surveys of the nodes' room. The end of a survey causes a new plan.
    pub(super) fn advance_survey<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let tick = context.alarms.tick();
        if self.survey.end_if_due(tick) {
            self.planned_tick = None;
        }
        if context.rules() >= Rules::ROOM {
            let rows = self.mirror.rows().iter();
            let rows = rows.filter(|it| !it.is_gone() && is_live(context, it.node));
            for node in self.survey.begin_if_due(&self.mirror, rows, tick) {
                context
                    .steps
                    .queue_message(Some(node), StepMessage::RoomWanted);
            }
        }
    }

    /// Returns whether the room of the nodes is known well enough to place new replicas. If not, asks for a survey.
    pub(super) fn knows_room<S: Environment>(&mut self, context: &ShardContext<S>) -> bool {
        context.rules() < Rules::ROOM || self.survey.require_recent(context.alarms.tick())
    }

    /// Returns `constrained_layout` with the room of the nodes, as far as it is known.
    pub(super) fn layout_with_room<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        offers: &Offers,
    ) -> Layout {
        let room = self.survey.room(&self.mirror);
        self.constrained_layout(context, offers).with_room(room)
    }

    /// Returns a `Layout` of the nodes and their replicas that includes all known constraints.
    pub(super) fn constrained_layout<S: Environment>(
        &self,
        context: &ShardContext<S>,
        offers: &Offers,
    ) -> Layout {
        let mut layout = self.layout(context.log.groups_max());
        for (group, node) in self.no_slot_until.keys() {
            layout.exclude(*group, *node, Constraint::Slot);
        }
        let mut by_machine: BTreeMap<_, Vec<GroupId>> = BTreeMap::new();
        for placement in self.mirror.user_groups() {
            if let Some((name, version)) = &placement.machine {
                let groups = by_machine.entry((name.as_str(), *version));
                groups.or_default().push(placement.group);
            }
        }
        for ((name, version), groups) in by_machine {
            exclude_without_machine(context, offers, &mut layout, name, version, &groups);
        }
        layout
    }
}
