//! Describes the node's background I/O in the form that operators get from `margay status` and the metrics.

use crate::storage::{AllowanceLimit, Disk, IoClass};
use margay_wire::admin::{BackgroundLimit, BackgroundReport, BackgroundUse};

/// Returns the report for the whole node to which the shard's `disk` belongs.
pub(crate) fn background_report(disk: &impl Disk) -> BackgroundReport {
    let status = disk.background().status();
    let limit = match status.limit {
        AllowanceLimit::NoWork => BackgroundLimit::NoWork,
        AllowanceLimit::Device => BackgroundLimit::Device,
        AllowanceLimit::Clients => BackgroundLimit::Clients,
        AllowanceLimit::Budget => BackgroundLimit::Budget,
        AllowanceLimit::Cap => BackgroundLimit::Cap,
    };
    let uses = IoClass::ALL.map(|class| {
        let rate = status.used_bytes_per_second[class as usize];
        BackgroundUse::new(class.name(), rate, status.used_bytes[class as usize])
    });
    BackgroundReport::new(status.bytes_per_second, limit, uses.into())
}
