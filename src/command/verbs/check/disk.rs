//! `margay check disk`: times writes in the data directory, with the same probe that a node runs at startup. It
//! compares the results with a *tuning profile*, a named set of settings and of expectations about the host.

use super::report::{EXIT_CODES, Report};
use super::this_host::{profile_or_base, this_host};
use crate::local::data_directory::io_failure;
use crate::local::runtime_failure;
use crate::local::settings::{self, SettingOptions};
use crate::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_engine::codes::{Code, Failure};
use margay_node::config::{DirectIo, Fact};
use margay_node::runtime::DirectoryLock;
use margay_node::runtime::disk_probe::{self, DiskFacts};
use margay_node::runtime::host::copy_on_write;
use margay_node::runtime::host::disk_limits::DiskBenchmark;
use serde::Serialize;
use std::path::Path;
use tempfile::TempDir;

/// Time durable writes to a temporary file in the data directory, and check its disk
#[derive(Args, Debug)]
#[command(after_help = EXIT_CODES)]
pub(super) struct CheckDisk {
    #[command(flatten)]
    settings: SettingOptions,

    /// Also find disk.iops and disk.bandwidth; loads the disk for 9 to 30 s
    #[arg(long)]
    measure: bool,
}

/// The JSON output of `margay check disk`. `probe` is null if the disk was too full for the probe's writes.
#[derive(Serialize)]
struct DiskReport {
    #[serde(flatten)]
    report: Report,
    probe: Option<ProbeReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    measured: Option<Throughput>,
}

/// The highest operations and bytes per second that `--measure` has seen. A rate is a limit of the disk only if more
/// writers did not raise it.
#[derive(Serialize)]
struct Throughput {
    iops: u64,
    bandwidth_bytes: u64,
    iops_is_limit: bool,
    bandwidth_is_limit: bool,
}

/// The probed device and its median write latencies.
#[derive(Serialize)]
struct ProbeReport {
    device: Option<String>,
    #[serde(rename = "virtual")]
    is_virtual: bool,
    write_unit_bytes: u64,
    write_us_p50: u64,
    sync_write_us_p50: u64,
}

impl CheckDisk {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let mut layers = self.settings.layers(globals);
        let config = settings::resolve(console, &layers)?;
        let mut host = this_host(&config, Some(&config.data))?;
        let disk = disk_probe::probe_each(&config.data, |it| probe(it, config.direct_io))?;
        if disk.directory != config.data {
            console.note(&format!(
                "{} is on another file system than the data directory; its results are the worst, so they are shown",
                disk.directory.display()
            ));
        }
        let disk = host.disk_probe.insert(disk);
        let measured = self
            .measure
            .then(|| Throughput::measure(&config.data, disk))
            .transpose()?;
        let report = Report::new(&host, profile_or_base(&mut layers), Fact::concerns_disk);
        let exit = report.exit_code();
        let probe = host.probe_results().ok().map(ProbeReport::new);
        console.result(
            &DiskReport {
                report,
                probe,
                measured,
            },
            |it| {
                let parts = [
                    it.probe.as_ref().map(ProbeReport::text),
                    Some(it.report.text()),
                    it.measured.as_ref().map(Throughput::text),
                ];
                parts.into_iter().flatten().collect::<Vec<_>>().join("\n\n")
            },
        );
        Ok(exit)
    }
}

/// Creates a temporary folder in `directory` for test writes.
fn temporary_folder(directory: &Path) -> Result<TempDir, Failure> {
    if !directory.exists() {
        return Err(Failure::new(Code::DirectoryFailed)
            .with("directory", directory.display())
            .with("reason", "it does not exist")
            .remedy("create it, or name another directory on the same disk"));
    }
    // The probe overwrites and removes a file with a fixed name. Another process, such as a running node, may be using
    // that name in `directory`, because this command takes no lock.
    let folder = tempfile::Builder::new()
        .prefix("margay-check-")
        .tempdir_in(directory);
    let folder = folder.map_err(|error| io_failure(directory, &error))?;
    copy_on_write::turn_off(folder.path());
    Ok(folder)
}

/// Probes the disk in a temporary folder. If the disk does not support direct I/O, falls back to buffered I/O even
/// though the settings may forbid that. The report can then show a failed check, instead of the command ending with an
/// error.
fn probe(directory: &Path, direct_io: DirectIo) -> Result<DiskFacts, Failure> {
    let folder = temporary_folder(directory)?;
    let direct_io = if direct_io == DirectIo::On {
        DirectIo::Auto
    } else {
        direct_io
    };
    disk_probe::probe(folder.path(), direct_io).map_err(runtime_failure)
}

impl ProbeReport {
    fn new(facts: &DiskFacts) -> Self {
        Self {
            device: (!facts.device.is_empty()).then(|| facts.device.clone()),
            is_virtual: facts.is_virtual,
            write_unit_bytes: facts.write_unit_bytes,
            write_us_p50: facts.write_ns.div_ceil(1_000),
            sync_write_us_p50: facts.synchronous_write_ns.div_ceil(1_000),
        }
    }

    fn text(&self) -> String {
        format!(
            "device {}{}: a write of {} bytes takes {} µs, a synchronous one {} µs (medians)",
            self.device.as_deref().unwrap_or("unknown"),
            if self.is_virtual { " (virtual)" } else { "" },
            self.write_unit_bytes,
            self.write_us_p50,
            self.sync_write_us_p50,
        )
    }
}

impl Throughput {
    fn measure(directory: &Path, disk: &DiskFacts) -> Result<Self, Failure> {
        // Refuse while a node is running. The measurement would stall the node, and the node's own I/O would make the
        // result too low.
        if let Ok(Some(process)) = DirectoryLock::holder_of(directory) {
            return Err(Failure::new(Code::DirectoryLocked)
                .with("directory", directory.display())
                .with("process", process)
                .remedy("stop the node first, or leave out --measure"));
        }
        let prepared = DiskBenchmark::prepare(temporary_folder(directory)?.path(), disk);
        let limits = prepared
            .and_then(DiskBenchmark::run)
            .map_err(|error| io_failure(directory, &error))?;
        Ok(Self {
            iops: limits.iops,
            bandwidth_bytes: limits.bytes_per_second,
            iops_is_limit: limits.iops_is_limit,
            bandwidth_is_limit: limits.bandwidth_is_limit,
        })
    }

    /// Returns lines for the configuration file. A rate that is not a limit appears only in a comment.
    fn text(&self) -> String {
        let line = |key: &str, value: String, is_limit: bool| match is_limit {
            true => format!("\n  {key} = {value}"),
            false => format!("\n  # {key}: no limit was found up to {value}, so set none"),
        };
        let bandwidth = format!("\"{}MiB\"", self.bandwidth_bytes >> 20);
        format!(
            "measured, for margay.toml:{}{}\n\
             a volume with burst credit looks faster than it is: set no more than its provider promises",
            line("disk.iops", self.iops.to_string(), self.iops_is_limit),
            line("disk.bandwidth", bandwidth, self.bandwidth_is_limit),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rate_that_is_a_limit_is_advised() {
        let measured = Throughput {
            iops: 12_800,
            bandwidth_bytes: 119 << 20,
            iops_is_limit: false,
            bandwidth_is_limit: true,
        };
        let text = measured.text();
        assert!(text.contains("\n  disk.bandwidth = \"119MiB\"\n"), "{text}");
        assert!(
            !text.contains("disk.iops =") && text.contains("12800"),
            "{text}"
        );
    }
}
