//! The election timeout of a node, the times that follow from it, and whether its leaders use leases.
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

use crate::limits::TICK_NS;
use crate::shard::context::ShardContext;
use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::facts::NodeFacts;
use crate::shard::group::Groups;
use crate::shard::links::message::{SiblingMessage, Word};
use crate::shard::links::seams::Seams;
use margay_raft::Options;
use margay_types::{Index, Rules, ShardId, Ticks};
use margay_wire::admin::placement::PlacementsRead;
use margay_wire::admin::{ClusterSetting, Leases, NodeTiming};
use std::collections::BTreeSet;
use std::sync::Arc;

const TICK_MS: u64 = TICK_NS / 1_000_000;
/// A heartbeat interval is a fifth of the election timeout, but no more than this: followers learn of commits by it.
const HEARTBEAT_TICKS_MAX: u32 = 50;
/// A change of the election timeout takes the old timeout, and at least this long, so that all nodes learn of it.
const TIMEOUT_CHANGE_TICKS_MIN: u64 = 100;

/// What shard 0 decides for all shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimingOrder {
    /// Counts the changes of `timeout`.
    change: u64,
    timeout: Ticks,
    /// The next start of the node has at least this timeout.
    durable: Ticks,
    leases: Leases,
}

/// The timeouts of a shard.
#[derive(Debug)]
pub(crate) struct Timing {
    order: TimingOrder,
    /// Shared by all replicas.
    options: Arc<Options>,
    /// The timeout of a cluster without the setting. The waits in `limits` are made for it.
    usual: Ticks,
    /// The tick at which the change under way ends.
    change_end: Option<u64>,
    /// Only on shard 0: the shards on which the last change has ended.
    changed: BTreeSet<ShardId>,
    /// Only on shard 0: how far group 0 was when its settings were read.
    read: Option<Index>,
}

fn heartbeat_for(timeout: Ticks) -> Ticks {
    Ticks::new((timeout.number() / 5).clamp(1, HEARTBEAT_TICKS_MAX))
}

fn with_timeout(options: Options, timeout: Ticks, heartbeat_ticks: Ticks) -> Options {
    Options {
        election_ticks_min: timeout,
        election_ticks_max: Ticks::new(2 * timeout.number()),
        // A candidate's question should arrive before the next one asks.
        election_slot_ticks: Ticks::new((timeout.number() / 15).max(2)),
        heartbeat_ticks,
        ..options
    }
}

/// The ticks of an election timeout, rounded up. A time out of range counts as the nearest legal one.
pub fn timeout_ticks(time_ms: u64) -> Ticks {
    let setting = ClusterSetting::ELECTION_TIMEOUT;
    let ticks = time_ms.clamp(setting.least_ms, setting.greatest_ms);
    Ticks::new(u32::try_from(ticks.div_ceil(TICK_MS)).expect("a minute has few ticks"))
}

impl Timing {
    /// The timeouts at the start of a process. `kept` is from the manifest, where 0 stands for the usual timeout.
    pub(crate) fn new(facts: &NodeFacts, kept: Ticks) -> Self {
        let usual = facts.raft.election_ticks_min;
        let durable = if kept.number() == 0 { usual } else { kept };
        let timeout = timeout_ticks(u64::from(durable.number()) * TICK_MS);
        let timeout = timeout.max(facts.election_timeout_min);
        Self {
            order: TimingOrder {
                change: 0,
                timeout,
                durable,
                leases: Leases::NotYet,
            },
            options: Arc::new(Options {
                promised_ticks_max: timeout.min(durable),
                ..with_timeout(facts.raft, timeout, heartbeat_for(timeout))
            }),
            usual,
            change_end: None,
            changed: BTreeSet::new(),
            read: None,
        }
    }

    /// The timeouts and windows of replicas.
    pub(crate) fn options(&self) -> &Arc<Options> {
        &self.options
    }

    /// May leaders answer by lease?
    pub(crate) fn has_leases(&self) -> bool {
        self.order.leases == Leases::On
    }

    /// The shortest election timeout, in ticks.
    pub(crate) fn election_ticks(&self) -> u64 {
        u64::from(self.options.election_ticks_min.number())
    }

    /// By how many ticks the election timeout is longer than usual. A wait for other nodes is longer by as many.
    pub(crate) fn extra_ticks(&self) -> u64 {
        let usual = u64::from(self.usual.number());
        self.election_ticks().saturating_sub(usual)
    }

    /// A wait for other nodes that takes `usual_ms` with the usual election timeout.
    pub(crate) fn wait_ms(&self, usual_ms: u64) -> u64 {
        usual_ms + self.extra_ticks() * TICK_MS
    }

    /// When a shard was silent for this many ticks, three beats or more, the groups that rely on it wake.
    pub(crate) fn rest_silence_ticks(&self) -> u64 {
        self.election_ticks() * 3 / 5
    }

    /// For an operator.
    pub(crate) fn report(&self) -> NodeTiming {
        let mut report = NodeTiming::default();
        report.election_timeout_ms = self.election_ticks() * TICK_MS;
        report.heartbeat_ms = u64::from(self.options.heartbeat_ticks.number()) * TICK_MS;
        report.leases = self.order.leases;
        report
    }

    /// A shard keeps no longer timeout than that of this change.
    pub(crate) fn on_changed(&mut self, shard: ShardId, change: u64) {
        if change == self.order.change {
            self.changed.insert(shard);
        }
    }

    /// Leases of other nodes rest on what this node promises. `kept` is the timeout in the manifest, if that is known.
    pub(crate) fn check_invariants(&self, kept: Option<Ticks>) {
        let (promised, waited) = (
            self.options.promised_ticks_max,
            self.options.election_ticks_min,
        );
        assert!(
            promised <= waited,
            "replicas promise to wait {promised:?}, but wait only {waited:?}"
        );
        let at_start = kept.map(|it| if it.number() == 0 { self.usual } else { it });
        assert!(
            at_start.is_none_or(|it| promised <= it),
            "replicas promise to wait {promised:?}, but a restart waits only {at_start:?}"
        );
    }
}

/// Periodic: takes the next step of a change, or begins one.
pub(crate) fn follow<S: Seams>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    manifest: &mut Manifest<S::Disk>,
) {
    let (tick, timing) = (context.alarms.tick(), &mut context.timing);
    if timing.change_end.take_if(|end| *end <= tick).is_some() {
        let TimingOrder {
            change, timeout, ..
        } = timing.order;
        let options = with_timeout(*timing.options, timeout, heartbeat_for(timeout));
        if context.facts.shard == ShardId::FIRST {
            timing.on_changed(ShardId::FIRST, change);
        } else {
            let word = SiblingMessage(Word::TimingChanged(change));
            context.send_sibling(ShardId::FIRST, word);
        }
        set_options(groups, context, options);
    }
    if context.facts.shard != ShardId::FIRST {
        return;
    }
    let mut order = context.timing.order;
    read_timing(&mut SystemGroup::of(groups, context), &mut order);
    keep_timeout(&SystemGroup::of(groups, context), manifest, &mut order);
    if order != context.timing.order {
        context.tell_siblings(|| Word::Timing(order));
        on_order(groups, context, order);
    }
}

/// Reads the settings, if group 0 has applied something since the last time.
fn read_timing<S: Seams>(system: &mut SystemGroup<'_, S>, order: &mut TimingOrder) {
    let Some(group) = system.replica() else {
        return;
    };
    let (replica, host) = (&group.replica, &group.machine.host);
    let applied = host.applied_index();
    // After a start or a refill, group 0 passes through old settings, with which it may never find a leader.
    let is_new = match system.context.timing.read {
        Some(read) if read <= applied => read < applied,
        Some(_) | None => {
            replica.leader().is_some() && applied >= replica.last_index().max(group.leader_commit())
        }
    };
    if !is_new || host.rules() < Rules::READERS {
        return;
    }
    let Ok(list) = system.ask(&PlacementsRead::of(Vec::new())) else {
        return;
    };
    system.context.timing.read = Some(applied);
    let set = ClusterSetting::ELECTION_TIMEOUT.among(&list.settings);
    let timeout = set.map_or(system.context.timing.usual, timeout_ticks);
    let timeout = timeout.max(system.context.facts.election_timeout_min);
    if timeout != order.timeout {
        (order.timeout, order.change) = (timeout, order.change + 1);
        system.context.timing.changed.clear();
    }
    let leases = ClusterSetting::LEASES.among(&list.settings);
    order.leases = match ClusterSetting::LEASES.word(leases.unwrap_or_default()) {
        Some("auto") if !system.context.facts.is_bare_metal => Leases::Virtual,
        Some("auto" | "on") => Leases::On,
        Some(_) | None => Leases::Off,
    };
}

/// Brings the manifest to the timeout: up at once, and down when no shard keeps a longer one.
fn keep_timeout<S: Seams>(
    system: &SystemGroup<'_, S>,
    manifest: &mut Manifest<S::Disk>,
    order: &mut TimingOrder,
) {
    let timing = &system.context.timing;
    // Under older rules nothing relies on a promise, and nothing new is written.
    let Some(kept) = manifest.kept_timeout().filter(|_| timing.read.is_some()) else {
        return;
    };
    if kept.number() > 0 {
        order.durable = kept;
    }
    let has_ended = timing.changed.len() == usize::from(system.context.facts.shard_count);
    if order.timeout > order.durable || (order.timeout < order.durable && has_ended) {
        order.durable = order.durable.min(order.timeout);
        manifest.try_write(system, |it| it.honoured_election = order.timeout);
    }
}

/// Shard 0 has decided anew.
pub(crate) fn on_order<S: Seams>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    order: TimingOrder,
) {
    let (tick, timing) = (context.alarms.tick(), &mut context.timing);
    if order.change != timing.order.change {
        let ticks = timing.election_ticks().max(TIMEOUT_CHANGE_TICKS_MIN);
        timing.change_end = Some(tick + ticks);
    }
    timing.order = order;
    let before = *timing.options;
    let timeout = before.election_ticks_min.max(order.timeout);
    let heartbeat = before.heartbeat_ticks.min(heartbeat_for(order.timeout));
    set_options(
        groups,
        context,
        Options {
            promised_ticks_max: order.timeout.min(order.durable),
            ..with_timeout(before, timeout, heartbeat)
        },
    );
}

fn set_options<S: Seams>(groups: &mut Groups, context: &mut ShardContext<S>, options: Options) {
    if options == *context.timing.options {
        return;
    }
    for group in groups.values_mut() {
        group.advance_ticks(context);
    }
    context.timing.options = Arc::new(options);
    let beat_ticks = u64::from(options.heartbeat_ticks.number());
    context.alarms.set_beat(beat_ticks);
    for group in groups.values_mut() {
        let options = Arc::clone(&context.timing.options);
        group.replica.set_options(options);
        group.set_alarm(context);
    }
}
