//! What a node lacks for a replica of a certain group, although it answers and has space.
//!
//! Each node names its machines when it connects. Group 0 does not know the tombstones of a shard, so a shard says that
//! it has no slot when it is invited.

use super::layout::{Constraint, Layout};
use super::{Offers, PlacementDriver};
use crate::shard::control::changes::Changes;
use crate::shard::parts::Environment;
use crate::shard::replica::ShardContext;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::MachineOffer;
use std::collections::BTreeMap;

/// How long a shard's report that it has no slot stays valid. The shard repeats the report at each invitation.
const NO_SLOT_TICKS: u64 = 1_000;

impl Changes {
    /// A peer names the machines of its binary.
    pub(crate) fn on_machine_offers(&mut self, node: NodeId, offers: Vec<MachineOffer>) {
        self.offers.insert(node, offers);
        if let Some(driver) = &mut self.driver {
            driver.planned_tick = None;
        }
    }

    /// A node has no slot for a group that has invited it.
    pub(crate) fn on_no_slot<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        node: NodeId,
        group: GroupId,
    ) {
        let until_tick = context.alarms.tick() + NO_SLOT_TICKS;
        if let Some(driver) = &mut self.driver
            && driver.slotless.insert((group, node), until_tick).is_none()
        {
            driver.planned_tick = None;
        }
    }
}

/// Keeps these groups from the nodes that lack their machine, or the version that they have or will be raised to.
/// Version 0 stands for any.
pub(super) fn exclude_without_machine<S: Environment>(
    context: &ShardContext<S>,
    offers: &Offers,
    layout: &mut Layout,
    name: &str,
    version: u32,
    groups: &[GroupId],
) {
    let version = version.max(context.versions.of(name).unwrap_or(0));
    let is_it = |it: &MachineOffer| {
        it.name == name && (version == 0 || (it.oldest..=it.newest).contains(&version))
    };
    let own = context.machine_offers();
    let all = offers.iter();
    let all = all.chain([(&context.node, &own)]);
    for (node, _) in all.filter(|(_, offers)| !offers.iter().any(is_it)) {
        for group in groups {
            layout.exclude(*group, *node, Constraint::Machine(name.to_owned(), version));
        }
    }
}

impl PlacementDriver {
    /// A shard that has been quiet about its slots may have one again.
    pub(super) fn forget_slotless(&mut self, tick: u64) {
        let count = self.slotless.len();
        self.slotless.retain(|_, until_tick| tick < *until_tick);
        if self.slotless.len() < count {
            self.planned_tick = None;
        }
    }

    /// The nodes with their wanted replicas, and with all that they are known to lack.
    pub(super) fn constrained_layout<S: Environment>(
        &self,
        context: &ShardContext<S>,
        offers: &Offers,
    ) -> Layout {
        let mut layout = self.layout(context.log.groups_max(), context.rules());
        for (group, node) in self.slotless.keys() {
            layout.exclude(*group, *node, Constraint::Slot);
        }
        let mut by_machine: BTreeMap<_, Vec<GroupId>> = BTreeMap::new();
        for placement in self.mirror.ordinary() {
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
