//! Holds a node's election timeout, the intervals that are derived from it, and whether leaders serve reads by lease.
//!
//! Operators can change the timeout while the cluster runs. This needs care, because leases depend on it. A follower
//! promises its leader not to vote or campaign for a certain time (`sticky_ticks_max`). The leader relies on that
//! promise to serve reads without a quorum. The promised time must not exceed either of two election timeouts:
//!
//! * the current one;
//! * the one that applies after a restart, which is stored in the node's *manifest* file.
//!
//! A change of the timeout has a transition period, which gives all nodes time to learn of it. During this period,
//! replicas use the longer of the old and the new timeout, and the shorter heartbeat interval. Shard 0 directs the
//! change for all shards of the node: see `control::timeouts`.

use crate::limits::TICK_NS;
use crate::shard::parts::facts::NodeFacts;
use margay_raft::Options;
use margay_types::Ticks;
use margay_wire::admin::{ClusterSetting, Leases, NodeTiming};
use std::sync::Arc;

const TICK_MS: u64 = TICK_NS / 1_000_000;
/// The longest heartbeat interval. The interval is normally a fifth of the election timeout. It is capped so that
/// followers, which learn of commits from heartbeats, do not lag far behind.
const HEARTBEAT_TICKS_MAX: u32 = 50;
/// The minimum length of a transition period. If the old election timeout is longer, the period lasts as long as that
/// timeout.
const TIMEOUT_CHANGE_TICKS_MIN: u64 = 100;

/// The timing settings that shard 0 decides for all shards of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimingSettings {
    /// The number of times that `timeout` has changed.
    pub(crate) change_count: u64,
    /// The election timeout.
    pub(crate) timeout: Ticks,
    /// A lower bound for the election timeout that the node would read from its manifest after a restart.
    pub(crate) restart_timeout: Ticks,
    pub(crate) leases: Leases,
}

/// The timeouts of a shard.
#[derive(Debug)]
pub(crate) struct Timing {
    /// The latest settings from shard 0.
    settings: TimingSettings,
    /// The Raft options, which all replicas of the shard share.
    options: Arc<Options>,
    /// The default election timeout, which applies if the cluster sets none and the node sets no higher minimum. The
    /// constant timeouts in the module `limits` assume this value.
    default_timeout: Ticks,
    /// The tick at which the transition period of the current change ends.
    change_end: Option<u64>,
}

fn heartbeat_for(timeout: Ticks) -> Ticks {
    Ticks::new((timeout.number() / 5).clamp(1, HEARTBEAT_TICKS_MAX))
}

/// Returns how long a sole voter listens for other members after a restart. An election timeout above the default means
/// a slower network, on which members take longer to connect. A period of zero stays zero.
fn listen_ticks_for(defaults: Options, timeout: Ticks) -> Ticks {
    let default_timeout = defaults.election_ticks_min.number();
    match defaults.listen_ticks.number() {
        0 => Ticks::new(0),
        ticks => Ticks::new(ticks + timeout.number().saturating_sub(default_timeout)),
    }
}

fn with_timeout(options: Options, timeout: Ticks, heartbeat_ticks: Ticks) -> Options {
    Options {
        election_ticks_min: timeout,
        election_ticks_max: Ticks::new(2 * timeout.number()),
        // Voters get staggered election timeouts, this far apart, if the range of timeouts is wide enough. One
        // candidate's vote request should arrive before the next voter campaigns.
        election_slot_ticks: Ticks::new((timeout.number() / 15).max(2)),
        heartbeat_ticks,
        ..options
    }
}

/// Converts an election timeout from milliseconds to ticks, rounding up. A value outside of the allowed range is
/// clamped to that range.
pub fn timeout_ticks(time_ms: u64) -> Ticks {
    let setting = ClusterSetting::ELECTION_TIMEOUT;
    let ticks = time_ms.clamp(setting.least_ms, setting.greatest_ms);
    Ticks::new(u32::try_from(ticks.div_ceil(TICK_MS)).expect("a minute has few ticks"))
}

impl Timing {
    /// Returns the timeouts at the start of the process. `manifest_timeout` is the election timeout from the manifest,
    /// where 0 stands for the default.
    pub(crate) fn new(facts: &NodeFacts, manifest_timeout: Ticks) -> Self {
        let default_timeout = facts.raft.election_ticks_min;
        let restart_timeout = if manifest_timeout.number() == 0 {
            default_timeout
        } else {
            manifest_timeout
        };
        let timeout = timeout_ticks(u64::from(restart_timeout.number()) * TICK_MS);
        let timeout = timeout.max(facts.election_timeout_min);
        Self {
            settings: TimingSettings {
                change_count: 0,
                timeout,
                restart_timeout,
                leases: Leases::NotYet,
            },
            options: Arc::new(Options {
                sticky_ticks_max: timeout.min(restart_timeout),
                listen_ticks: listen_ticks_for(facts.raft, timeout),
                ..with_timeout(facts.raft, timeout, heartbeat_for(timeout))
            }),
            default_timeout,
            change_end: None,
        }
    }

    /// Returns the latest settings from shard 0.
    pub(crate) const fn settings(&self) -> TimingSettings {
        self.settings
    }

    /// Returns the default election timeout.
    pub(crate) const fn default_timeout(&self) -> Ticks {
        self.default_timeout
    }

    /// Adopts new settings from shard 0, and starts a transition period if the timeout has changed. Returns the Raft
    /// options for the transition.
    pub(crate) fn begin_change(&mut self, settings: TimingSettings, tick: u64) -> Options {
        if settings.change_count != self.settings.change_count {
            self.change_end = Some(tick + self.election_ticks().max(TIMEOUT_CHANGE_TICKS_MIN));
        }
        self.settings = settings;
        let before = *self.options;
        let timeout = before.election_ticks_min.max(settings.timeout);
        let heartbeat = before.heartbeat_ticks.min(heartbeat_for(settings.timeout));
        Options {
            sticky_ticks_max: settings.timeout.min(settings.restart_timeout),
            ..with_timeout(before, timeout, heartbeat)
        }
    }

    /// If a transition period is due to end at `tick` or earlier, ends it and returns the final Raft options. Otherwise
    /// returns `None`.
    pub(crate) fn end_change(&mut self, tick: u64) -> Option<Options> {
        self.change_end.take_if(|end| *end <= tick)?;
        let timeout = self.settings.timeout;
        Some(with_timeout(*self.options, timeout, heartbeat_for(timeout)))
    }

    pub(crate) fn set_options(&mut self, options: Options) {
        self.options = Arc::new(options);
    }

    /// Returns the Raft options of the shard's replicas: their timeouts and replication windows.
    pub(crate) fn options(&self) -> &Arc<Options> {
        &self.options
    }

    /// Returns whether leaders may serve reads by lease.
    pub(crate) fn has_leases(&self) -> bool {
        self.settings.leases == Leases::On
    }

    /// Returns the lower bound of the randomised election timeout, in ticks.
    pub(crate) fn election_ticks(&self) -> u64 {
        u64::from(self.options.election_ticks_min.number())
    }

    /// Returns by how many ticks the election timeout exceeds the default. Callers add this amount to timeouts for the
    /// responses of other nodes.
    pub(crate) fn extra_ticks(&self) -> u64 {
        let default_timeout = u64::from(self.default_timeout.number());
        self.election_ticks().saturating_sub(default_timeout)
    }

    /// Returns `usual_ms` plus `extra_ticks`, in milliseconds. `usual_ms` is a timeout for the responses of other nodes
    /// that was chosen for the default election timeout.
    pub(crate) fn extended_ms(&self, usual_ms: u64) -> u64 {
        usual_ms + self.extra_ticks() * TICK_MS
    }

    /// Returns the timeout after which quiescent groups wake up.
    ///
    /// A *quiescent* group is idle, and sends no heartbeats of its own. It relies on heartbeats between the shards of
    /// different nodes, and wakes up if these stop. The timeout covers at least three of their intervals.
    pub(crate) fn quiescence_timeout_ticks(&self) -> u64 {
        self.election_ticks() * 3 / 5
    }

    /// Returns the current timing settings, for display to an operator.
    pub(crate) fn report(&self) -> NodeTiming {
        let mut report = NodeTiming::default();
        report.election_timeout_ms = self.election_ticks() * TICK_MS;
        report.heartbeat_ms = u64::from(self.options.heartbeat_ticks.number()) * TICK_MS;
        report.leases = self.settings.leases;
        report
    }

    /// Asserts that `sticky_ticks_max` does not exceed the election timeout, both now and after a restart. The leases
    /// of other nodes rely on this. `manifest_timeout` is the election timeout in the manifest, if it is known, where 0
    /// stands for the default.
    pub(crate) fn check_invariants(&self, manifest_timeout: Option<Ticks>) {
        let (sticky, election_timeout) = (
            self.options.sticky_ticks_max,
            self.options.election_ticks_min,
        );
        assert!(
            sticky <= election_timeout,
            "replicas promise to wait {sticky:?}, but wait only {election_timeout:?}"
        );
        let after_restart = manifest_timeout.map(|it| {
            if it.number() == 0 {
                self.default_timeout
            } else {
                it
            }
        });
        assert!(
            after_restart.is_none_or(|it| sticky <= it),
            "replicas promise to wait {sticky:?}, but a restart waits only {after_restart:?}"
        );
    }
}
