//! A handle to a child process that writes to a log file. Dropping the handle kills the process.
//!
//! The load generator includes this file with `#[path]`, so the file must also compile in that crate.

use margay_client::operator::Deadline;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::time::Duration;

/// How long to wait for a process. A healthy node needs at most a second for each awaited step, but the host may be
/// busy with other tests.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two polls of a process.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The bit of a wait status that indicates a core dump.
const CORE_DUMPED: i32 = 0x80;

/// A child process that is killed when this value is dropped. The child may be a Margay node, or any other program that
/// a test runs.
///
/// The process is reaped only when this value is dropped. Until then its process id cannot be reused, even if the
/// process has exited. So a signal never reaches an unrelated process.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Takes ownership of a child process that writes to the file `log`.
    pub(super) fn of(child: Child, log: &Path) -> Self {
        let log = log.to_owned();
        Self { child, log }
    }

    /// Returns the process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal to the process, such as `libc::SIGTERM`.
    ///
    /// # Panics
    /// Panics if there is no signal with this number, or if it is a real-time signal.
    #[track_caller]
    pub fn signal(&self, number: i32) {
        self.send(Signal::from_named_raw(number).expect("there is a signal of this number"));
    }

    /// Returns the exit status if the process has exited, or `None` while it is running or paused. Does not block, and
    /// does not reap the process.
    #[must_use]
    pub fn ended(&self) -> Option<ExitStatus> {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let ended = waitid(WaitId::Pid(Pid::from_child(&self.child)), options).ok()??;
        let status = match ended.exit_status() {
            Some(code) => code << 8,
            None if ended.dumped() => ended.terminating_signal()? | CORE_DUMPED,
            None => ended.terminating_signal()?,
        };
        Some(ExitStatus::from_raw(status))
    }

    /// Waits until the process has exited, and returns its exit status.
    ///
    /// # Panics
    /// Panics if the process has not exited after a minute.
    #[track_caller]
    pub fn wait(&self) -> ExitStatus {
        let deadline = Deadline::after(WAIT_TIMEOUT);
        loop {
            if let Some(status) = self.ended() {
                return status;
            }
            let log = self.log.display();
            assert!(
                deadline.pause(POLL_INTERVAL),
                "the process of {log} does not end"
            );
        }
    }

    /// Returns the current content of the process's log file.
    #[must_use]
    pub fn log(&self) -> String {
        read(&self.log)
    }

    /// Returns whether the process has a thread that has neither stopped nor exited.
    pub(super) fn has_running_thread(&self) -> bool {
        let threads = fs::read_dir(format!("/proc/{}/task", self.id()))
            .into_iter()
            .flatten()
            .flatten();
        let mut thread_stats =
            threads.filter_map(|it| fs::read_to_string(it.path().join("stat")).ok());
        // Ignore the worker threads of io_uring, named `iou-*`. Signals do not stop them, and they run none of the
        // program's code. For other threads, check the state letter that follows the name: `T` and `t` mean stopped,
        // and `Z` and `X` mean exited.
        thread_stats.any(|it| {
            !it.contains("(iou-")
                && it
                    .rsplit_once(") ")
                    .is_some_and(|(_, state)| !state.starts_with(['T', 't', 'Z', 'X']))
        })
    }

    pub(super) fn send(&self, signal: Signal) {
        // Sending cannot fail, because a child process accepts signals until it is reaped, even after it has exited.
        let _ = kill_process(Pid::from_child(&self.child), signal);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.send(Signal::KILL);
        // Reap the process. Its exit status is no longer of interest.
        let _ = self.child.wait();
    }
}

/// Returns the content of a log file. Returns an empty string if the file cannot be read, for example because the
/// process has not been started yet.
pub(super) fn read(log: &Path) -> String {
    String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).into_owned()
}

/// Returns the last `count` lines of `log`.
pub(super) fn last_lines(log: &str, count: usize) -> String {
    let lines: Vec<&str> = log.lines().collect();
    let from = lines.len().saturating_sub(count);
    lines.get(from..).unwrap_or_default().join("\n")
}
