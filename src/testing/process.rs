//! A child process with a log, which does not outlive its owner.
//!
//! The load generator compiles this file, too.

use margay_client::operator::Deadline;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::time::Duration;

/// How long anything may take that a healthy node does within a second: the machine may be busy with other tests.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two looks at a process.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The bit of a wait status that says that a core was dumped.
const CORE_DUMPED: i32 = 0x80;

/// A process that is killed when this is dropped: that of a node, or a program that a test runs beside its cluster.
///
/// It is not reaped before that. So its id stays its own after it has ended, and no signal reaches another process.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Takes a child that prints into this file.
    pub(super) fn of(child: Child, log: &Path) -> Self {
        let log = log.to_owned();
        Self { child, log }
    }

    /// Its id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends it the signal of this number, such as `libc::SIGTERM`.
    ///
    /// # Panics
    /// If there is no such signal.
    #[track_caller]
    pub fn signal(&self, number: i32) {
        self.send(Signal::from_named_raw(number).expect("there is a signal of this number"));
    }

    /// How it has ended; `None` while it runs or is paused.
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

    /// Waits until it has ended.
    ///
    /// # Panics
    /// If it has not after a minute.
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

    /// All that its log has so far.
    #[must_use]
    pub fn log(&self) -> String {
        read(&self.log)
    }

    /// Has it a thread that is neither stopped nor ended?
    pub(super) fn has_running_thread(&self) -> bool {
        let threads = fs::read_dir(format!("/proc/{}/task", self.id()))
            .into_iter()
            .flatten()
            .flatten();
        let mut states = threads.filter_map(|it| fs::read_to_string(it.path().join("stat")).ok());
        // The workers of io_uring stop for no signal, and run none of the program's code.
        states.any(|it| {
            !it.contains("(iou-")
                && it
                    .rsplit_once(") ")
                    .is_some_and(|(_, state)| !state.starts_with(['T', 't', 'Z', 'X']))
        })
    }

    pub(super) fn send(&self, signal: Signal) {
        // Nothing can fail: the process is ours, and one that has ended takes signals until it is reaped.
        let _ = kill_process(Pid::from_child(&self.child), signal);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.send(Signal::KILL);
        // Nobody is left who could ask how it ended.
        let _ = self.child.wait();
    }
}

/// The text of a log; none if nothing has run yet.
pub(super) fn read(log: &Path) -> String {
    String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).into_owned()
}

/// The end of a log.
pub(super) fn last_lines(log: &str, count: usize) -> String {
    let lines: Vec<&str> = log.lines().collect();
    let from = lines.len().saturating_sub(count);
    lines.get(from..).unwrap_or_default().join("\n")
}
