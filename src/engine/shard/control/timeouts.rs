//! Applies the cluster settings for the election timeout and for leader leases to this node. Shard 0 reads the settings
//! from group 0 (the metadata group), and sends them to the other shards as `TimingSettings`.
//!
//! A follower that has heard its leader *promises* not to vote or campaign for one election timeout. The leader's lease
//! relies on that promise. To keep it across a restart, the node stores the timeout in its manifest file, and waits
//! that long after starting.
//!
//! If the timeout were simply lowered, a new leader could be elected while the old one still serves reads from its
//! lease. So a change takes three steps. To raise the timeout:
//!
//! 1. The replicas start to wait for the longer timeout.
//! 2. The manifest stores it.
//! 3. The replicas start to promise it.
//!
//! To lower the timeout:
//!
//! 1. The replicas start to promise the shorter timeout.
//! 2. After the old timeout has passed, they start to wait for the shorter one.
//! 3. When all shards have done so, the manifest stores it.
//!
//! During a change, heartbeats use the shorter of the old and the new interval, because nodes learn of the change at
//! different times.

use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::parts::timing::{Timing, TimingSettings, timeout_ticks};
use crate::shard::parts::{Environment, SiblingMessage, SiblingPayload};
use crate::shard::replica::{Groups, ShardContext};
use margay_raft::Options;
use margay_types::{Index, Rules, ShardId};
use margay_wire::admin::placement::PlacementsRead;
use margay_wire::admin::{ClusterSetting, Leases};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The state with which shard 0 coordinates changes of the election timeout.
#[derive(Debug, Default)]
pub(crate) struct Timeouts {
    /// The shards that have completed the latest change.
    completed_shards: BTreeSet<ShardId>,
    /// The applied index of group 0 when its settings were last read.
    last_read_at: Option<Index>,
}

impl Timeouts {
    /// Records that `shard` has completed the timeout change whose sequence number is `change`. A report for an earlier
    /// change is ignored.
    pub(crate) fn on_completed(&mut self, timing: &Timing, shard: ShardId, change: u64) {
        if change == timing.settings().change_count {
            self.completed_shards.insert(shard);
        }
    }

    /// Completes a change on this shard when it is due. On shard 0, also starts a change if the settings differ, and
    /// updates the manifest. Called periodically.
    pub(crate) fn poll<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        manifest: &mut Manifest<S::Disk>,
    ) {
        if let Some(options) = context.timing.end_change(context.alarms.tick()) {
            let change = context.timing.settings().change_count;
            if context.facts.shard == ShardId::FIRST {
                self.completed_shards.insert(ShardId::FIRST);
            } else {
                let message = SiblingMessage(SiblingPayload::TimingChanged(change));
                context.send_sibling(ShardId::FIRST, message);
            }
            set_options(groups, context, options);
        }
        if context.facts.shard != ShardId::FIRST {
            return;
        }
        let mut settings = context.timing.settings();
        self.read_timing(&mut SystemGroup::of(groups, context), &mut settings);
        self.persist_timeout(&SystemGroup::of(groups, context), manifest, &mut settings);
        if settings != context.timing.settings() {
            context.notify_siblings(|| SiblingPayload::Timing(settings));
            apply_settings(groups, context, settings);
        }
    }

    /// Updates `settings`, the timing for all shards, from the settings in group 0. Does nothing if the applied index
    /// of the local replica is the same as at the last read.
    fn read_timing<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        settings: &mut TimingSettings,
    ) {
        let Some(group) = system.replica() else {
            return;
        };
        let (replica, host) = (&group.replica, &group.machine.host);
        let applied = host.applied_index();
        // After a restart, or if the applied index has gone back, wait until the replica has caught up. While it
        // replays its log, it shows outdated timeouts. With those, group 0 might never elect a leader.
        let should_read = match self.last_read_at {
            Some(last_read_at) if last_read_at <= applied => last_read_at < applied,
            Some(_) | None => {
                replica.leader().is_some()
                    && applied >= replica.last_index().max(group.leader_commit())
            }
        };
        if !should_read || host.rules() < Rules::FLOOR {
            return;
        }
        let Ok(list) = system.ask(&PlacementsRead::of(Vec::new())) else {
            return;
        };
        self.last_read_at = Some(applied);
        let configured = ClusterSetting::ELECTION_TIMEOUT.among(&list.settings);
        let timeout = configured.map_or(system.context.timing.default_timeout(), timeout_ticks);
        let timeout = timeout.max(system.context.facts.election_timeout_min);
        if timeout != settings.timeout {
            (settings.timeout, settings.change_count) = (timeout, settings.change_count + 1);
            self.completed_shards.clear();
        }
        let leases = ClusterSetting::LEASES.among(&list.settings);
        settings.leases = match ClusterSetting::LEASES.word(leases.unwrap_or_default()) {
            Some("auto") if !system.context.facts.is_bare_metal => Leases::Virtual,
            Some("auto" | "on") => Leases::On,
            Some(_) | None => Leases::Off,
        };
    }

    /// Writes the new timeout to the manifest. A longer timeout is written at once, and a shorter one only after all
    /// shards have completed the change.
    fn persist_timeout<S: Environment>(
        &self,
        system: &SystemGroup<'_, S>,
        manifest: &mut Manifest<S::Disk>,
        settings: &mut TimingSettings,
    ) {
        // Do nothing during a write of the manifest, or until the settings have been read.
        let Some(stored) = manifest
            .durable_timeout()
            .filter(|_| self.last_read_at.is_some())
        else {
            return;
        };
        if stored.number() > 0 {
            settings.restart_timeout = stored;
        }
        let is_complete =
            self.completed_shards.len() == usize::from(system.context.facts.shard_count);
        if settings.timeout > settings.restart_timeout
            || (settings.timeout < settings.restart_timeout && is_complete)
        {
            settings.restart_timeout = settings.restart_timeout.min(settings.timeout);
            manifest.try_write(system, |it| it.sticky_election_timeout = settings.timeout);
        }
    }
}

/// Applies the timing that shard 0 has decided to the replicas of this shard.
pub(crate) fn apply_settings<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    settings: TimingSettings,
) {
    let options = context.timing.begin_change(settings, context.alarms.tick());
    set_options(groups, context, options);
}

/// Gives new Raft options to all replicas of this shard, after bringing their timers up to date under the old options.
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
