//! Probes and prepares the disk of a starting node, and warns the operator about risky properties of the disk.

use margay_engine::codes::Code;
use margay_engine::limits::WRITE_UNIT_BYTES;
use margay_node::config::{Config, DirectIo};
use margay_node::runtime::RuntimeError;
use margay_node::runtime::disk_probe::{self, DiskFacts};
use margay_node::runtime::host::copy_on_write;
use margay_wire::admin::IoReport;

/// Probes the disk, tries to turn off copy-on-write for the data directory, and logs warnings for the operator. Returns
/// the results of the probe, and the I/O report that the node shows in its status.
pub(super) fn prepare(config: &Config) -> Result<(DiskFacts, IoReport), RuntimeError> {
    let disk = disk_probe::probe_each(&config.data, |it| disk_probe::probe(it, config.direct_io))?;
    if let Some(hazard) = disk.hazard {
        hazard.warn(&disk.directory);
    }
    let mut risks = Vec::new();
    risks.extend(copy_on_write::make_overwritable(&config.data).map(|it| (Code::CopyOnWrite, it)));
    if let Some(reason) = &disk.buffered_reason {
        if config.direct_io == DirectIo::Auto {
            tracing::warn!(code = %Code::DirectIoUnavailable, reason, "no direct I/O: syncing buffered files");
        }
        let page_bytes = rustix::param::page_size();
        if page_bytes > WRITE_UNIT_BYTES {
            risks.push((
                Code::LargePages,
                format!("a page has {} KiB", page_bytes >> 10),
            ));
        }
    }
    let mut report = IoReport::default();
    report.buffered_because.clone_from(&disk.buffered_reason);
    for (code, reason) in risks {
        tracing::warn!(%code, reason, "{}", code.title());
        report.warnings.push((code.number(), reason));
    }
    Ok((disk, report))
}
