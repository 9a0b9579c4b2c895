//! Injects the faults of `--fault`, by killing or pausing nodes that were started for the run.
//!
//! When a fault ends, its node is restarted or resumed. Unless the run fails, that happens at the end of the
//! measurement at the latest, so that all replicas can be compared after the run.

use crate::failure::{Exit, Failure};
use crate::plan::fault::{Fault, FaultKind, Victim};
use crate::servers::cluster::Cluster;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

/// The message of the `expect` calls that rely on the nodes having been started for the run.
const ONLY_SPAWNED_NODES: &str = "the options allow faults only for started nodes";

/// Injects and ends the faults of one run. All times count from the start of the measurement, after the warm-up.
#[derive(Debug)]
pub(crate) struct FaultInjector {
    planned: VecDeque<Fault>,
    active: Vec<ActiveFault>,
    /// The end of the measurement.
    end: Duration,
    injected: Vec<InjectedFault>,
}

/// A fault in progress, whose node is currently killed or paused.
#[derive(Debug)]
struct ActiveFault {
    /// The index of the node in the cluster's endpoints.
    node: usize,
    kind: FaultKind,
    until: Duration,
    /// The index of this fault in `FaultInjector::injected`.
    number: usize,
}

/// A fault with its actual times and node, for the report.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct InjectedFault {
    /// The action as the user wrote it, such as `kill-leader`.
    pub(crate) action: String,
    pub(crate) at_s: f64,
    pub(crate) until_s: f64,
    /// The name of the node, such as `n1`.
    pub(crate) node: String,
    /// How many of the Raft groups under load the node led just before the fault.
    pub(crate) led_count: usize,
}

impl FaultInjector {
    pub(crate) fn new(planned: &[Fault], end: Duration) -> Self {
        let mut planned = planned.to_vec();
        planned.sort_by_key(|fault| fault.at);
        Self {
            planned: planned.into(),
            active: Vec::new(),
            end,
            injected: Vec::new(),
        }
    }

    /// Returns the next time at which a fault begins or ends. The time may be in the past, because a fault is delayed
    /// until some node has the role (leader or follower) that it targets.
    pub(crate) fn next_due(&self) -> Option<Duration> {
        let next = self.planned.front().map(|fault| fault.at);
        self.active
            .iter()
            .map(|active| active.until)
            .chain(next)
            .min()
    }

    /// Ends the faults that have expired, and injects those that are due. Fails if no node is found for a fault before
    /// the measurement ends.
    ///
    /// `now` is a function because asking the nodes for their roles takes time, so the clock must be read again
    /// afterwards.
    pub(crate) fn advance(
        &mut self,
        cluster: &mut Cluster,
        now: impl Fn() -> Duration,
    ) -> Result<(), Failure> {
        for active in self.active.extract_if(.., |active| active.until <= now()) {
            self.injected[active.number].until_s = now().as_secs_f64();
            let processes = cluster.processes_mut().expect(ONLY_SPAWNED_NODES);
            match active.kind {
                FaultKind::Kill => processes.start_node(active.node)?,
                FaultKind::Pause => processes.signal_node(active.node, Signal::CONT),
            }
        }
        while let Some(fault) = self.planned.front().copied().filter(|it| it.at <= now()) {
            cluster.check_alive()?;
            let victim = self.victim(cluster, fault.victim);
            let at = now();
            if at >= self.end {
                return Err(Failure::new(Exit::NotReached, "a fault did not happen")
                    .with("fault", fault)
                    .with(
                        "reason",
                        "no running node was found in that role before the measured time ended",
                    ));
            }
            // Perhaps no node has the role yet, for example during an election. The fault is then retried at the next
            // call.
            let Some((led_count, node)) = victim else {
                break;
            };
            let processes = cluster.processes_mut().expect(ONLY_SPAWNED_NODES);
            match fault.kind {
                FaultKind::Kill => processes.kill_node(node),
                FaultKind::Pause => processes.signal_node(node, Signal::STOP),
            }
            let until = fault.duration.map_or(self.end, |it| self.end.min(at + it));
            self.planned.pop_front();
            self.active.push(ActiveFault {
                node,
                kind: fault.kind,
                until,
                number: self.injected.len(),
            });
            self.injected.push(InjectedFault {
                action: fault.name.to_owned(),
                at_s: at.as_secs_f64(),
                until_s: until.as_secs_f64(),
                node: format!("n{}", node + 1),
                led_count,
            });
        }
        Ok(())
    }

    /// Returns the injected faults of a run that ended after `end_s` seconds. If the run ended early, faults that were
    /// still in progress are reported as ending then.
    pub(crate) fn into_injected(mut self, end_s: f64) -> Vec<InjectedFault> {
        for active in &self.active {
            let fault = &mut self.injected[active.number];
            fault.until_s = fault.until_s.min(end_s);
        }
        self.injected
    }

    /// Selects the node for a fault, and returns `(number of groups that it leads, index of the node)`. Returns `None`
    /// if no running node has the required role. Nodes with a fault in progress are not asked, because a paused node
    /// would never answer.
    fn victim(&self, cluster: &Cluster, victim: Victim) -> Option<(usize, usize)> {
        let nodes = cluster
            .endpoints()
            .iter()
            .enumerate()
            .filter(|(node, _)| self.active.iter().all(|active| active.node != *node))
            .filter_map(|(node, address)| Some((cluster.led_count(address)?, node)));
        match victim {
            Victim::Leader => nodes.max().filter(|(led, _)| *led > 0),
            Victim::Follower => nodes.min().filter(|(led, _)| *led < cluster.groups().len()),
        }
    }
}

impl fmt::Display for InjectedFault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} at {:.1} s: {}, which led {} of the groups, was away until {:.1} s",
            self.action, self.at_s, self.node, self.led_count, self.until_s
        )
    }
}
