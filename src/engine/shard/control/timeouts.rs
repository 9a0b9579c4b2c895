//! Changes the election timeout of a node, and whether its leaders use leases.
//!
//! Shard 0 reads the settings from group 0 and tells the other shards. A leader's lease relies on the timeout that its
//! followers have promised, so a change takes steps:
//!
//! ```text
//!   raised    replicas wait longer ──> the manifest has it ──> they promise it
//!   lowered   they promise less ──> the old timeout passes ──> they wait less, on all shards ──> the manifest has it
//! ```
//!
//! A node starts with the timeout in its manifest, so its silent start outlasts all that it has promised. Heartbeats
//! keep the faster of both paces during a change, because nodes learn of it at different times.

use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::parts::timing::{Timing, TimingOrder, timeout_ticks};
use crate::shard::parts::{Environment, SiblingMessage, SiblingPayload};
use crate::shard::replica::{Groups, ShardContext};
use margay_raft::Options;
use margay_types::{Index, Rules, ShardId};
use margay_wire::admin::placement::PlacementsRead;
use margay_wire::admin::{ClusterSetting, Leases};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What shard 0 knows of the last change.
#[derive(Debug, Default)]
pub(crate) struct Timeouts {
    /// The shards on which it has ended.
    changed: BTreeSet<ShardId>,
    /// How far group 0 was when its settings were read.
    read: Option<Index>,
}

impl Timeouts {
    /// A shard keeps no longer timeout than that of this change.
    pub(crate) fn on_changed(&mut self, timing: &Timing, shard: ShardId, change: u64) {
        if change == timing.order().change {
            self.changed.insert(shard);
        }
    }

    /// Periodic: takes the next step of a change, or begins one.
    pub(crate) fn follow<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        manifest: &mut Manifest<S::Disk>,
    ) {
        if let Some(options) = context.timing.end_change(context.alarms.tick()) {
            let change = context.timing.order().change;
            if context.facts.shard == ShardId::FIRST {
                self.changed.insert(ShardId::FIRST);
            } else {
                let message = SiblingMessage(SiblingPayload::TimingChanged(change));
                context.send_sibling(ShardId::FIRST, message);
            }
            set_options(groups, context, options);
        }
        if context.facts.shard != ShardId::FIRST {
            return;
        }
        let mut order = context.timing.order();
        self.read_timing(&mut SystemGroup::of(groups, context), &mut order);
        self.persist_timeout(&SystemGroup::of(groups, context), manifest, &mut order);
        if order != context.timing.order() {
            context.notify_siblings(|| SiblingPayload::Timing(order));
            on_order(groups, context, order);
        }
    }

    /// Reads the settings, if group 0 has applied something since the last time.
    fn read_timing<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        order: &mut TimingOrder,
    ) {
        let Some(group) = system.replica() else {
            return;
        };
        let (replica, host) = (&group.replica, &group.machine.host);
        let applied = host.applied_index();
        // After a start or a refill, group 0 passes through old settings, with which it may never find a leader.
        let is_new = match self.read {
            Some(read) if read <= applied => read < applied,
            Some(_) | None => {
                replica.leader().is_some()
                    && applied >= replica.last_index().max(group.leader_commit())
            }
        };
        if !is_new || host.rules() < Rules::READERS {
            return;
        }
        let Ok(list) = system.ask(&PlacementsRead::of(Vec::new())) else {
            return;
        };
        self.read = Some(applied);
        let set = ClusterSetting::ELECTION_TIMEOUT.among(&list.settings);
        let timeout = set.map_or(system.context.timing.usual(), timeout_ticks);
        let timeout = timeout.max(system.context.facts.election_timeout_min);
        if timeout != order.timeout {
            (order.timeout, order.change) = (timeout, order.change + 1);
            self.changed.clear();
        }
        let leases = ClusterSetting::LEASES.among(&list.settings);
        order.leases = match ClusterSetting::LEASES.word(leases.unwrap_or_default()) {
            Some("auto") if !system.context.facts.is_bare_metal => Leases::Virtual,
            Some("auto" | "on") => Leases::On,
            Some(_) | None => Leases::Off,
        };
    }

    /// Brings the manifest to the timeout: up at once, and down when no shard keeps a longer one.
    fn persist_timeout<S: Environment>(
        &self,
        system: &SystemGroup<'_, S>,
        manifest: &mut Manifest<S::Disk>,
        order: &mut TimingOrder,
    ) {
        // Under older rules nothing relies on a promise, and nothing new is written.
        let Some(kept) = manifest.durable_timeout().filter(|_| self.read.is_some()) else {
            return;
        };
        if kept.number() > 0 {
            order.durable = kept;
        }
        let has_ended = self.changed.len() == usize::from(system.context.facts.shard_count);
        if order.timeout > order.durable || (order.timeout < order.durable && has_ended) {
            order.durable = order.durable.min(order.timeout);
            manifest.try_write(system, |it| it.sticky_election_timeout = order.timeout);
        }
    }
}

/// Shard 0 has decided anew.
pub(crate) fn on_order<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    order: TimingOrder,
) {
    let options = context.timing.begin_change(order, context.alarms.tick());
    set_options(groups, context, options);
}

fn set_options<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    options: Options,
) {
    if options == **context.timing.options() {
        return;
    }
    for group in groups.values_mut() {
        group.advance_ticks(context);
    }
    context.timing.set_options(options);
    let heartbeat_ticks = u64::from(options.heartbeat_ticks.number());
    context.alarms.set_heartbeat_ticks(heartbeat_ticks);
    for group in groups.values_mut() {
        let options = Arc::clone(context.timing.options());
        group.replica.set_options(options);
        group.set_alarm(context);
    }
}
