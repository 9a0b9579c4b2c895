//! Measures the memory and CPU time that this process uses, and the free space on the file system that holds its data
//! directory.

use super::memory::resident_bytes;
use procfs::FromRead;
use procfs::process::Stat;
use std::path::Path;

/// A sample of the resource usage. A field is `None` if the kernel does not provide its value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) disk_free_bytes: Option<u64>,
    pub(crate) disk_size_bytes: Option<u64>,
    pub(crate) resident_bytes: Option<u64>,
    pub(crate) cpu_seconds: Option<f64>,
}

impl Usage {
    /// Takes a sample. `data` is the data directory. The call blocks while its file system does not respond.
    pub(crate) fn read(data: &Path) -> Self {
        let disk = rustix::fs::statvfs(data).ok();
        let disk = disk.as_ref().filter(|it| it.f_blocks > 0);
        Self {
            disk_free_bytes: disk.map(|it| it.f_bavail.saturating_mul(it.f_frsize)),
            disk_size_bytes: disk.map(|it| it.f_blocks.saturating_mul(it.f_frsize)),
            resident_bytes: resident_bytes(),
            cpu_seconds: cpu_seconds(),
        }
    }
}

fn cpu_seconds() -> Option<f64> {
    let stat = Stat::from_file("/proc/self/stat").ok()?;
    Some((stat.utime + stat.stime) as f64 / procfs::ticks_per_second() as f64)
}
