//! The election timeout of a node, the times that follow from it, and whether its leaders use leases.

use crate::limits::TICK_NS;
use crate::shard::parts::facts::NodeFacts;
use margay_raft::Options;
use margay_types::Ticks;
use margay_wire::admin::{ClusterSetting, Leases, NodeTiming};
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
    pub(crate) change: u64,
    pub(crate) timeout: Ticks,
    /// The next start of the node has at least this timeout.
    pub(crate) durable: Ticks,
    pub(crate) leases: Leases,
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
                sticky_ticks_max: timeout.min(durable),
                ..with_timeout(facts.raft, timeout, heartbeat_for(timeout))
            }),
            usual,
            change_end: None,
        }
    }

    /// What shard 0 has decided last.
    pub(crate) const fn order(&self) -> TimingOrder {
        self.order
    }

    /// The timeout of a cluster without the setting.
    pub(crate) const fn usual(&self) -> Ticks {
        self.usual
    }

    /// Takes a new order. Returns the options of replicas for the time of the change.
    pub(crate) fn begin_change(&mut self, order: TimingOrder, tick: u64) -> Options {
        if order.change != self.order.change {
            self.change_end = Some(tick + self.election_ticks().max(TIMEOUT_CHANGE_TICKS_MIN));
        }
        self.order = order;
        let before = *self.options;
        let timeout = before.election_ticks_min.max(order.timeout);
        let heartbeat = before.heartbeat_ticks.min(heartbeat_for(order.timeout));
        Options {
            sticky_ticks_max: order.timeout.min(order.durable),
            ..with_timeout(before, timeout, heartbeat)
        }
    }

    /// Returns the final options of replicas, once, when the time of the change is over.
    pub(crate) fn end_change(&mut self, tick: u64) -> Option<Options> {
        self.change_end.take_if(|end| *end <= tick)?;
        let timeout = self.order.timeout;
        Some(with_timeout(*self.options, timeout, heartbeat_for(timeout)))
    }

    pub(crate) fn set_options(&mut self, options: Options) {
        self.options = Arc::new(options);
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
    pub(crate) fn quiescence_timeout_ticks(&self) -> u64 {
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

    /// Leases of other nodes rest on what this node promises. `kept` is the timeout in the manifest, if that is known.
    pub(crate) fn check_invariants(&self, kept: Option<Ticks>) {
        let (sticky, waited) = (
            self.options.sticky_ticks_max,
            self.options.election_ticks_min,
        );
        assert!(
            sticky <= waited,
            "replicas promise to wait {sticky:?}, but wait only {waited:?}"
        );
        let at_start = kept.map(|it| if it.number() == 0 { self.usual } else { it });
        assert!(
            at_start.is_none_or(|it| sticky <= it),
            "replicas promise to wait {sticky:?}, but a restart waits only {at_start:?}"
        );
    }
}
