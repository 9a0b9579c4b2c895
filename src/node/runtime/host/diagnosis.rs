//! Collects information about this process and its host. The command `margay debug bundle` requests it from a node, as
//! a list of named text files.
//!
//! The request is answered on a thread that also serves clients, so nothing here may wait for a disk. All data comes
//! from memory or from `/proc`. The environment and the command line are left out, because a custom server built on
//! Margay may have secrets there.

use std::collections::VecDeque;
use std::fs;
use std::sync::{Mutex, OnceLock, PoisonError};

/// The maximum size of the recent log output that is kept. It is chosen so that all files of the response fit into one
/// network frame.
const LOG_BYTES_MAX: usize = 384 << 10;
/// The size to which each file other than the log is truncated.
const FILE_BYTES_MAX: usize = 32 << 10;

/// The kernel files to collect, each with its name in the bundle.
const KERNEL_FILES: [(&str, &str); 9] = [
    ("kernel", "/proc/version"),
    ("load", "/proc/loadavg"),
    ("memory", "/proc/meminfo"),
    ("disks", "/proc/diskstats"),
    ("pressure-cpu", "/proc/pressure/cpu"),
    ("pressure-io", "/proc/pressure/io"),
    ("pressure-memory", "/proc/pressure/memory"),
    ("process", "/proc/self/status"),
    ("limits", "/proc/self/limits"),
];

/// The most recent log output of this process.
static LOG: Mutex<VecDeque<u8>> = Mutex::new(VecDeque::new());
static SETTINGS: OnceLock<String> = OnceLock::new();

/// Appends log output to the in-memory copy for `margay debug bundle`, and drops the oldest lines if the copy is full.
/// Only the logging thread calls this function.
pub fn record_log(bytes: &[u8]) {
    let mut log = LOG.lock().unwrap_or_else(PoisonError::into_inner);
    log.extend(bytes);
    if let Some(excess) = log.len().checked_sub(LOG_BYTES_MAX) {
        let rest_of_line = log.range(excess..).position(|it| *it == b'\n');
        log.drain(..excess + rest_of_line.map_or(0, |at| at + 1));
    }
}

/// Records the settings with which the node has started, for `margay debug bundle`. Later calls have no effect.
pub fn record_settings(text: String) {
    SETTINGS.get_or_init(|| text);
}

/// Returns the name and the contents of each file that this node contributes to the bundle.
pub(crate) fn files() -> Vec<(String, String)> {
    let kernel = KERNEL_FILES
        .iter()
        .filter_map(|(name, path)| Some((*name, fs::read_to_string(path).ok()?)));
    let generated = [
        ("settings", SETTINGS.get().cloned().unwrap_or_default()),
        ("threads", thread_table()),
    ];
    let truncate = |(name, mut text): (&str, String)| {
        text.truncate(text.floor_char_boundary(FILE_BYTES_MAX));
        (name.to_owned(), text)
    };
    let mut files: Vec<(String, String)> =
        generated.into_iter().chain(kernel).map(truncate).collect();
    let mut log = LOG.lock().unwrap_or_else(PoisonError::into_inner);
    files.push((
        "log".to_owned(),
        String::from_utf8_lossy(log.make_contiguous()).into_owned(),
    ));
    files
}

/// Returns a table with the current system call of each thread, and the kernel function in which the thread waits. The
/// table helps to find out why a thread hangs.
fn thread_table() -> String {
    let mut text = "name\tsystem call\twaits in\n".to_owned();
    for thread in fs::read_dir("/proc/self/task")
        .into_iter()
        .flatten()
        .flatten()
    {
        let [name, call, wait] = ["comm", "syscall", "wchan"]
            .map(|it| fs::read_to_string(thread.path().join(it)).unwrap_or_default());
        // Keep only the number of the system call, and drop the arguments that follow it.
        let call = call.split_whitespace().next().unwrap_or("?");
        text += &format!("{}\t{call}\t{wait}\n", name.trim());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_keeps_its_newest_whole_lines() {
        (0..50_000).for_each(|number| record_log(format!("line {number}\n").as_bytes()));
        let (name, log) = files().pop().unwrap();
        assert!(name == "log" && log.len() <= LOG_BYTES_MAX && log.len() > LOG_BYTES_MAX - 20);
        assert!(log.starts_with("line 1") && log.ends_with("line 49999\n"));
    }
}
