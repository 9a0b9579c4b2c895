//! Carries out the faults of a run on the nodes that were started for it.
//!
//! Every node is brought back by the end of the measured time, so that the check can compare all replicas.

use crate::failure::{Exit, Failure};
use crate::plan::fault::{Fault, FaultKind, Victim};
use crate::servers::cluster::Cluster;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

const ONLY_SPAWNED_NODES: &str = "the options allow faults only for started nodes";

/// The faults of one run. All times count from the start of the measured time.
#[derive(Debug)]
pub(crate) struct FaultInjector {
    planned: VecDeque<Fault>,
    active: Vec<ActiveFault>,
    end: Duration,
    injected: Vec<InjectedFault>,
}

/// A node that is killed or paused.
#[derive(Debug)]
struct ActiveFault {
    node: usize,
    kind: FaultKind,
    until: Duration,
    /// Its place among the faults that were inflicted.
    number: usize,
}

/// A fault as it happened, for the report.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct InjectedFault {
    pub(crate) action: String,
    pub(crate) at_s: f64,
    pub(crate) until_s: f64,
    pub(crate) node: String,
    /// How many groups of the keyspace the node led.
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

    /// When there is something to do next. It is in the past while a fault waits for its victim.
    pub(crate) fn due(&self) -> Option<Duration> {
        let next = self.planned.front().map(|fault| fault.at);
        self.active
            .iter()
            .map(|active| active.until)
            .chain(next)
            .min()
    }

    /// Does what is due. Asking the nodes for their roles takes time, so the clock is read again after it.
    pub(crate) fn on_time(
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
            // During an election there is no leader: the fault waits for one.
            let Some((led_count, node)) = victim else {
                break;
            };
            let processes = cluster.processes_mut().expect(ONLY_SPAWNED_NODES);
            match fault.kind {
                FaultKind::Kill => processes.kill_node(node),
                FaultKind::Pause => processes.signal_node(node, Signal::STOP),
            }
            let until = fault.length.map_or(self.end, |it| self.end.min(at + it));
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

    /// The faults as they happened in a run that ended after so many seconds, perhaps early.
    pub(crate) fn injected_until(mut self, end_s: f64) -> Vec<InjectedFault> {
        for active in &self.active {
            let fault = &mut self.injected[active.number];
            fault.until_s = fault.until_s.min(end_s);
        }
        self.injected
    }

    /// How many groups the victim leads, and which node it is. A paused node is not asked: it would never answer.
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
