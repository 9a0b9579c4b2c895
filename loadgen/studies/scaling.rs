//! Evaluates the runs of `loadgen scale`: how far the throughput grows with the shards, and what ends that growth.
//!
//! Each *step* is one run with a certain number of shards (per-core threads) on each node. The *ideal* throughput of a
//! step is that of the first step, multiplied by the ratio of their shards. A step's *efficiency* is its throughput
//! divided by the ideal one.

use crate::plan::condition::Metric;
use crate::reports::report::{BUSY_MAX, Report, SCHEMA};
use crate::reports::report_text::{count, percent, rounded, time};
use crate::servers::shard_usage::ShardUsage;
use crate::studies::picture::{ChartKind, Line, Picture};
use serde::{Deserialize, Serialize};

/// The name of the file with the [`Scaling`], which is written next to the directories of the steps.
pub(crate) const SUMMARY_FILE: &str = "scale.json";

/// The scaling has ended at the first step whose efficiency is below this fraction.
const EFFICIENCY_MIN: f64 = 0.75;

/// A conclusion needs this many steps, such as those with 1, 2 and 4 shards. Two points always lie on a line.
pub(crate) const STEPS_MIN: usize = 3;

/// A full shard counts as the only bottleneck if the mean utilisation is below this fraction of its own.
const EVEN_SHARE_MIN: f64 = 0.8;

/// A step is distorted if a hypervisor or a suspension took more than this fraction of the measured time.
const LOST_SHARE_MAX: f64 = 0.05;

/// What limited the throughput of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Bottleneck {
    Generator,
    Disk,
    Network,
    /// One shard was full, and many others were not.
    OneShard,
    /// All shards were about equally full. More cores should then give more throughput.
    AllShards,
    /// The nodes did not report their utilisation.
    Unknown,
}

/// The result of one step.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Step {
    shards: u16,
    per_s: f64,
    p99_us: Option<f64>,
    efficiency: f64,
    bottleneck: Bottleneck,
    /// Whether each shard and each thread of the generator had a physical core of its own.
    has_own_cores: bool,
    shard_usage: Option<ShardUsage>,
    /// What has distorted the step, if anything.
    disturbance: Option<String>,
}

/// The result of `loadgen scale`. Scripts rely on its JSON keys.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Scaling {
    schema: u32,
    steps: Vec<Step>,
    /// Whether there were enough steps on cores of their own, undisturbed and with optimised programs.
    conclusive: bool,
    /// The highest number of shards up to which each step was efficient. `None` without a conclusion.
    scales_to: Option<u16>,
    /// The bottleneck of the first step that was not efficient, if there was one.
    ended_by: Option<Bottleneck>,
    /// The result as text for people.
    text: String,
}

impl Bottleneck {
    /// Finds the bottleneck of a run in a closed loop.
    ///
    /// If neither the generator nor a shard was full, the operations were mostly waiting. The longer of the two waits
    /// is then the bottleneck. The network's wait is the time for the followers, plus the time outside of the leader.
    fn of(report: &Report) -> Self {
        let runnable = report.client_busy.unwrap_or(0.0) + report.client_waiting.unwrap_or(0.0);
        if runnable > BUSY_MAX {
            return Self::Generator;
        }
        match (report.shard_usage, &report.write_time) {
            (None, _) => Self::Unknown,
            (Some(usage), _) if usage.busiest > BUSY_MAX => {
                match usage.mean < usage.busiest * EVEN_SHARE_MIN {
                    true => Self::OneShard,
                    false => Self::AllShards,
                }
            }
            (Some(_), Some(write)) => {
                let [batch_us, disk_us, quorum_us, apply_us] = write.stages().map(|(_, us)| us);
                let latency_us = report
                    .operations
                    .write
                    .and_then(|it| it.latency_us)
                    .map_or(0.0, |it| it.p50);
                let network_us = quorum_us.max(latency_us - batch_us - disk_us - apply_us);
                if batch_us + disk_us >= network_us {
                    Self::Disk
                } else {
                    Self::Network
                }
            }
            (Some(_), None) => Self::Network,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Generator => "the generator",
            Self::Disk => "the disk",
            Self::Network => "the network",
            Self::OneShard => "one shard",
            Self::AllShards => "the shards' cores",
            Self::Unknown => "something unknown",
        }
    }

    /// Returns the evidence for the bottleneck, and what to do about it.
    const fn explanation(self) -> &'static str {
        match self {
            Self::Generator => {
                "its threads were full. Load a node of this size from other hosts, with `run --part`"
            }
            Self::Disk => {
                "writes mostly waited for it. Try more --in-flight, a faster disk, or several as RAID 0"
            }
            Self::Network => "operations mostly waited for followers, or in sockets and queues",
            Self::OneShard => {
                "it was full while many others were not. Check --groups, its core and its NUMA node"
            }
            Self::AllShards => {
                "all were full, but each did less. They share caches, memory, power or a hypervisor"
            }
            Self::Unknown => "the nodes reported no utilisation. Give a --duration of 2s or more",
        }
    }
}

impl Scaling {
    pub(crate) fn new() -> Self {
        Self {
            schema: SCHEMA,
            ..Self::default()
        }
    }

    /// Returns the heading for the rows that `add_step` returns.
    pub(crate) fn heading() -> String {
        row([
            "shards",
            "done/s",
            "of ideal",
            "p99",
            "busiest",
            "limited by",
        ]
        .map(str::to_owned))
    }

    /// Records a step with more shards than all earlier ones, and returns its row of the table.
    pub(crate) fn add_step(&mut self, shards: u16, has_own_cores: bool, report: &Report) -> String {
        assert!(
            self.steps.iter().all(|it| it.shards < shards),
            "steps ascend"
        );
        let per_s = report
            .operations
            .value(Metric::Throughput)
            .unwrap_or_default();
        let ideal_per_s = self.ideal_per_s(shards).unwrap_or(per_s);
        let step = Step {
            shards,
            per_s,
            p99_us: report.operations.value(Metric::P99),
            efficiency: if ideal_per_s > 0.0 {
                per_s / ideal_per_s
            } else {
                0.0
            },
            bottleneck: Bottleneck::of(report),
            has_own_cores,
            shard_usage: report.shard_usage,
            disturbance: disturbance(report),
        };
        let sharing = if has_own_cores {
            ""
        } else {
            " (cores were shared)"
        };
        let row = row([
            shards.to_string(),
            count(rounded(per_s)),
            percent(step.efficiency),
            step.p99_us.map_or("-".to_owned(), time),
            step.shard_usage
                .map_or("-".to_owned(), |it| percent(it.busiest)),
            format!("{}{sharing}", step.bottleneck.name()),
        ]);
        self.steps.push(step);
        row
    }

    /// Draws the conclusion from the steps that had cores of their own. `too_few_cores` is the text for the case that
    /// fewer than `STEPS_MIN` had.
    pub(crate) fn conclude(&mut self, too_few_cores: &str) {
        let steps = Vec::from_iter(self.steps.iter().take_while(|it| it.has_own_cores));
        if steps.len() < STEPS_MIN {
            return self.give_up(too_few_cores);
        }
        if let Some((shards, what)) = steps
            .iter()
            .find_map(|it| Some((it.shards, it.disturbance.as_ref()?)))
        {
            return self.give_up(&format!("in step {shards}, {what}"));
        }
        let end = steps.iter().position(|it| it.efficiency < EFFICIENCY_MIN);
        // The first step defines the ideal, so it never ends the scaling.
        let last_good = steps[end.unwrap_or(steps.len()) - 1];
        let (first, shards) = (steps[0], last_good.shards);
        let mut text = match shards == first.shards {
            true => format!("no scaling beyond the first step of {shards}"),
            false => format!(
                "scales to {shards} shards, at {} of the ideal",
                percent(last_good.efficiency)
            ),
        };
        text += &match end.map(|index| steps[index]) {
            Some(step) => {
                let (name, explanation) = (step.bottleneck.name(), step.bottleneck.explanation());
                format!(
                    "; at {} shards, the limit is {name}: {explanation}",
                    step.shards
                )
            }
            None => "; nothing ended the scaling within these steps".to_owned(),
        };
        if first.bottleneck == Bottleneck::Generator {
            text += ". The generator limited the first step, so the ideal line may be too low";
        }
        (self.conclusive, self.scales_to) = (true, Some(shards));
        (self.ended_by, self.text) = (end.map(|index| steps[index].bottleneck), text);
    }

    /// Records that there is no conclusion, for this `reason`.
    pub(crate) fn give_up(&mut self, reason: &str) {
        self.text = format!("NO CONCLUSION: {reason}");
    }

    /// Returns whether the shards or the generator's threads have shared a physical core in some step.
    pub(crate) fn has_shared_cores(&self) -> bool {
        self.steps.iter().any(|it| !it.has_own_cores)
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Returns the charts of throughput and of p99 against shards. Ideally, the p99 stays that of the first step.
    pub(crate) fn pictures(&self) -> [Picture; 2] {
        let first_p99_us = self.steps.first().and_then(|it| it.p99_us);
        [
            self.picture(
                ChartKind::ShardThroughput,
                |it| Some(it.per_s),
                |it| self.ideal_per_s(it.shards),
            ),
            self.picture(ChartKind::ShardLatency, |it| it.p99_us, |_| first_p99_us),
        ]
    }

    fn picture(
        &self,
        kind: ChartKind,
        measured: impl Fn(&Step) -> Option<f64>,
        ideal: impl Fn(&Step) -> Option<f64>,
    ) -> Picture {
        let point = |step: &Step, value: Option<f64>| Some((f64::from(step.shards), value?));
        let line = |name: &str, value: &dyn Fn(&Step) -> Option<f64>| Line {
            name: name.to_owned(),
            is_valid: true,
            points: self
                .steps
                .iter()
                .filter_map(|it| point(it, value(it)))
                .collect(),
        };
        let shared = self.steps.iter().filter(|it| !it.has_own_cores);
        Picture {
            crosses: shared.filter_map(|it| point(it, measured(it))).collect(),
            ..Picture::new(
                kind,
                vec![line("measured", &measured), line("ideal", &ideal)],
                Vec::new(),
            )
        }
    }

    fn ideal_per_s(&self, shards: u16) -> Option<f64> {
        let first = self.steps.first()?;
        Some(first.per_s * f64::from(shards) / f64::from(first.shards))
    }
}

/// Describes what has distorted a run so much that its throughput says nothing about scaling, if anything.
fn disturbance(report: &Report) -> Option<String> {
    let value = |metric| report.operations.value(metric).unwrap_or_default();
    if value(Metric::Errors) > 0.0 || value(Metric::Throughput) == 0.0 {
        return Some("operations failed or were not answered".to_owned());
    }
    let stalled_s = report.client_stalled_s.unwrap_or_default();
    let lost_share =
        report.host_stolen.unwrap_or_default() + stalled_s / report.workload.duration_s;
    (lost_share > LOST_SHARE_MAX).then(|| {
        format!(
            "the generator's cores were taken away for {} of the time",
            percent(lost_share)
        )
    })
}

fn row(cells: [String; 6]) -> String {
    let [shards, per_s, efficiency, p99, busiest, bottleneck] = cells;
    format!(" {shards:<7} {per_s:<11} {efficiency:<9} {p99:<8} {busiest:<8} {bottleneck}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::report::tests::report;
    use crate::reports::write_time::WriteTime;
    use margay_wire::admin::CommandTimes;
    use std::collections::BTreeMap;

    /// Returns a report with these utilisations, and with these waits for the disk and for the followers.
    fn run(generator: f64, (busiest, mean): (f64, f64), waits_ms: (u64, u64)) -> Report {
        let mut times = CommandTimes::default();
        (times.commands, times.disk_ns, times.quorum_ns) =
            (1, waits_ms.0 * 1_000_000, waits_ms.1 * 1_000_000);
        Report {
            client_busy: Some(generator),
            shard_usage: Some(ShardUsage {
                busiest_node: 1,
                busiest_shard: 0,
                busiest,
                mean,
            }),
            write_time: WriteTime::new(times, &BTreeMap::new(), None),
            ..report()
        }
    }

    /// Returns the conclusion from steps of 1, 2, 4 and more shards. Only the first `own_count` have their own cores.
    fn conclusion(rates: &[f64], own_count: usize) -> Scaling {
        let mut scaling = Scaling::new();
        for (index, rate) in rates.iter().enumerate() {
            let mut report = run(0.5, (0.5, 0.5), (9, 0));
            report.operations.write.as_mut().unwrap().per_s = *rate;
            scaling.add_step(1 << index, index < own_count, &report);
        }
        scaling.conclude("too few cores");
        scaling
    }

    #[test]
    fn each_bottleneck_is_recognised() {
        for (report, expected) in [
            (run(0.95, (0.95, 0.95), (9, 0)), Bottleneck::Generator),
            (run(0.5, (0.95, 0.93), (9, 0)), Bottleneck::AllShards),
            (run(0.5, (0.95, 0.4), (9, 0)), Bottleneck::OneShard),
            (run(0.5, (0.6, 0.4), (9, 1)), Bottleneck::Disk),
            (run(0.5, (0.6, 0.4), (1, 9)), Bottleneck::Network),
            (run(0.5, (0.6, 0.4), (0, 0)), Bottleneck::Network),
            (report(), Bottleneck::Unknown),
        ] {
            assert_eq!(Bottleneck::of(&report), expected);
        }
    }

    #[test]
    fn the_first_inefficient_step_ends_the_scaling() {
        let ended = conclusion(&[100.0, 195.0, 360.0, 420.0, 1_500.0], 5);
        assert_eq!(
            (ended.scales_to, ended.ended_by),
            (Some(4), Some(Bottleneck::Disk))
        );
        assert!(
            ended
                .text
                .contains("at 90 % of the ideal; at 8 shards, the limit is the disk"),
            "{}",
            ended.text
        );
        let open = conclusion(&[100.0, 195.0, 360.0, 420.0], 3);
        assert_eq!((open.scales_to, open.ended_by), (Some(4), None));
    }

    #[test]
    fn a_disturbed_step_gives_no_conclusion() {
        assert!(
            conclusion(&[0.0, 5.0, 9.0], 3)
                .text
                .contains("in step 1, operations failed")
        );
        assert_eq!(disturbance(&report()), None);
        assert!(
            disturbance(&Report {
                host_stolen: Some(0.2),
                ..report()
            })
            .is_some()
        );
        assert!(
            disturbance(&Report {
                client_stalled_s: Some(1.0),
                ..report()
            })
            .is_some()
        );
    }

    #[test]
    fn steps_on_shared_cores_give_no_conclusion() {
        let scaling = conclusion(&[100.0, 200.0, 400.0], 2);
        assert_eq!(
            (scaling.conclusive, scaling.text()),
            (false, "NO CONCLUSION: too few cores")
        );
        assert_eq!(scaling.pictures()[0].crosses, [(4.0, 400.0)]);
    }
}
