//! Measures the memory and CPU time that this process uses, and the free space on the file system that holds its data
//! directory.

use super::memory::resident_bytes;
use std::fs;
use std::path::Path;

/// The number of clock ticks per second (`USER_HZ`). `/proc` reports CPU time in these ticks. The value is the same on
/// all architectures that Margay runs on.
const TICKS_PER_SECOND: f64 = 100.0;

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
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The program's name is in parentheses and may contain spaces, so count words from the last `)`. The 12th word is
    // the user time, and the 13th is the system time.
    let (_, rest) = stat.rsplit_once(')')?;
    let times = rest.split_whitespace().skip(11).take(2);
    let ticks: Option<f64> = times.map(|field| field.parse::<f64>().ok()).sum();
    Some(ticks? / TICKS_PER_SECOND)
}
