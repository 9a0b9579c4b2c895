//! Splits the mean latency of a write at its leader into stages, and suggests which server setting could shorten the
//! longest stage.

use margay_wire::admin::CommandTimes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The server settings that delay disk writes on purpose.
const PACING_SETTINGS: [&str; 3] = ["disk.iops", "disk.bandwidth", "log.write_interval_us"];

/// The mean time of each stage, over a sample of the commands in the measurement. The stages follow each other:
///
/// 1. `batch`: from the append to the log until the disk write begins.
/// 2. `disk`: until the write is durable, or until the followers have committed the command without the leader.
/// 3. `quorum`: until the command is committed.
/// 4. `apply`: until the command is applied.
///
/// The times come from [`CommandTimes`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WriteTime {
    /// The number of commands in the sample.
    commands: u64,
    batch_us: f64,
    /// The part of `batch_us` that the settings in `PACING_SETTINGS` caused.
    paced_us: f64,
    disk_us: f64,
    quorum_us: f64,
    apply_us: f64,
    /// A line for the user that names the longest stage and the settings that affect it.
    pub(crate) advice: String,
}

/// The processors of the nodes that were busy nearly all the time.
///
/// A stage ends only when a shard notices that it has ended. So a shard that is busy, or that waits for a core, makes
/// the disk and the network look slow.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Saturation {
    /// The cores of the host that the nodes share with the generator.
    Host,
    /// At least one shard.
    Shard,
}

impl Saturation {
    const fn advice(self) -> &'static str {
        match self {
            Self::Host => {
                "the host's cores were full, which lengthens every stage; give the nodes their own"
            }
            Self::Shard => {
                "a shard was full, which lengthens every stage; use more groups and shards.cores"
            }
        }
    }
}

impl WriteTime {
    /// Computes the means from the sums in `times`. Returns `None` if the sample is empty.
    pub(crate) fn new(
        times: CommandTimes,
        settings: &BTreeMap<String, String>,
        saturation: Option<Saturation>,
    ) -> Option<Self> {
        let mean_us = |sum_ns: u64| sum_ns as f64 / 1e3 / times.commands as f64;
        (times.commands > 0).then(|| Self {
            commands: times.commands,
            batch_us: mean_us(times.batch_ns),
            paced_us: mean_us(times.paced_ns),
            disk_us: mean_us(times.disk_ns),
            quorum_us: mean_us(times.quorum_ns),
            apply_us: mean_us(times.apply_ns),
            advice: advice(times, settings, saturation),
        })
    }

    /// Returns the name and the mean time of each stage, in microseconds.
    pub(crate) const fn stages(&self) -> [(&'static str, f64); 4] {
        [
            ("batch", self.batch_us),
            ("disk", self.disk_us),
            ("quorum", self.quorum_us),
            ("applying", self.apply_us),
        ]
    }
}

/// Returns the name of the longest stage, and the advice for it. `settings` are the server's settings.
fn advice(
    times: CommandTimes,
    settings: &BTreeMap<String, String>,
    saturation: Option<Saturation>,
) -> String {
    let is_set = |key: &&str| {
        settings
            .get(*key)
            .is_some_and(|it| it != "none" && it != "0")
    };
    let pacing = Vec::from_iter(PACING_SETTINGS.into_iter().filter(is_set)).join(" or ");
    let unless_saturated = |text| saturation.map_or(text, |it| it.advice());
    let batch = match times.paced_ns > times.batch_ns / 2 {
        // The nodes measure this delay themselves, so it is the cause even if their processors are saturated.
        true => &format!("{pacing} held the writes back"),
        false if is_set(&"disk.iops") => {
            unless_saturated("the disk was busy; disk.iops may be too high")
        }
        false => unless_saturated(
            "the disk was busy; try disk.iops, or log.in_flight_writes for large ones",
        ),
    };
    let quorum = match pacing.is_empty() {
        true => "network and followers; try shards.poll_us, or disk.iops if they throttle",
        false => &format!("network and followers, which wait for their disks or {pacing}"),
    };
    let disk = "if it throttles, set disk.iops and disk.bandwidth below its limits";
    let apply = "spread the load over more groups and more shards.cores";
    let stages = [
        (times.batch_ns, "batch", batch),
        (times.disk_ns, "disk", unless_saturated(disk)),
        (times.quorum_ns, "quorum", unless_saturated(quorum)),
        (times.apply_ns, "applying", unless_saturated(apply)),
    ];
    let (_, stage, text) = stages.into_iter().max().unwrap_or_default();
    format!("{stage}: {text}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_names_the_setting_for_the_longest_stage() {
        let settings = [("disk.iops", "500"), ("log.write_interval_us", "0")];
        let settings = settings
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into();
        let mut times = CommandTimes::default();
        assert!(WriteTime::new(times, &settings, None).is_none());
        (times.commands, times.batch_ns, times.disk_ns) = (2, 8_000, 3_000);
        let told = |times| WriteTime::new(times, &settings, None).unwrap();
        assert_eq!(told(times).stages()[..2], [("batch", 4.0), ("disk", 1.5)]);
        assert!(told(times).advice.contains("may be too high"));
        times.paced_ns = 7_000;
        assert_eq!(told(times).advice, "batch: disk.iops held the writes back");
        times.apply_ns = 9_000;
        assert!(told(times).advice.contains("shards.cores"));
    }

    #[test]
    fn saturated_processors_are_not_mistaken_for_a_slow_disk() {
        let settings = [("disk.iops".to_owned(), "500".to_owned())].into();
        let mut times = CommandTimes::default();
        (times.commands, times.disk_ns) = (1, 3_000);
        let told = |times, saturation| advice(times, &settings, saturation);
        assert!(told(times, None).starts_with("disk: if it throttles"));
        assert!(told(times, Some(Saturation::Host)).starts_with("disk: the host's cores"));
        assert!(told(times, Some(Saturation::Shard)).starts_with("disk: a shard was full"));
        (times.batch_ns, times.paced_ns) = (8_000, 7_000);
        assert!(told(times, Some(Saturation::Host)).ends_with("held the writes back"));
    }
}
