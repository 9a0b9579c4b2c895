//! Finds and signals the descendants of a process, regardless of their process group or session.
//!
//! The root process must be a subreaper, so that orphans remain its descendants.
//!
//! Process ids are read from `/proc`. They can differ from those of `getpid`, because `/proc` may belong to an outer
//! PID namespace. Signals are sent through a file descriptor of `/proc/PID`, so they never reach an unrelated process
//! that has reused an id.

use procfs::process::Stat;
use procfs::{FromRead, ProcResult};
use rustix::io::Errno;
use rustix::process::{Signal, pidfd_send_signal};
use std::fs::{self, File};
use std::io;

/// The descendants of a process.
#[derive(Debug)]
pub(super) struct ProcessTree {
    root: u64,
    /// The descendants that do not count as members. Their own descendants do not count either.
    excluded: Vec<Process>,
}

/// The state of a process at the time when `/proc/PID/stat` was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(super) id: u64,
    /// The id of the process group.
    pub(super) group: u64,
    pub(super) session: u64,
    parent: u64,
    /// The start time, which distinguishes the process from a later one with the same id.
    start_ticks: u64,
    has_ended: bool,
}

impl ProcessTree {
    pub(super) const fn descendants_of(root: u64) -> Self {
        let excluded = Vec::new();
        Self { root, excluded }
    }

    /// Excludes the processes that are descendants at this moment. They are unrelated to the user's command. For
    /// example, if a shell has started this program with `exec`, the program has inherited the shell's children.
    pub(super) fn excluding_existing(self) -> Self {
        let excluded = self.members();
        Self { excluded, ..self }
    }

    /// Returns the descendants that have not ended, parents before their children. A process that starts during the
    /// scan may be missing.
    pub(super) fn members(&self) -> Vec<Process> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u64>().ok());
        let mut others: Vec<Process> = ids.filter_map(Process::read_stat).collect();
        others.retain(|it| !self.excluded.iter().any(|other| other.is_same_process(it)));
        let mut members = Vec::new();
        let mut parents = vec![self.root];
        while let Some(parent) = parents.pop() {
            for child in others.extract_if(.., |it| it.parent == parent) {
                parents.push(child.id);
                members.push(child);
            }
        }
        members.retain(|it| !it.has_ended);
        members
    }
}

impl Process {
    pub(super) fn current() -> io::Result<Self> {
        Self::read("/proc/self/stat").map_err(io::Error::other)
    }

    /// Sends a signal to the process. Fails if the process still exists and may not be signalled.
    fn send(&self, signal: Signal) -> Result<(), Errno> {
        let directory = File::open(format!("/proc/{}", self.id)).ok();
        let directory = directory
            .filter(|_| Self::read_stat(self.id).is_some_and(|it| it.is_same_process(self)));
        match directory.map(|directory| pidfd_send_signal(directory, signal)) {
            None | Some(Err(Errno::SRCH)) => Ok(()),
            Some(sent) => sent,
        }
    }

    /// Returns whether both values describe the same process.
    fn is_same_process(&self, other: &Self) -> bool {
        (self.id, self.start_ticks) == (other.id, other.start_ticks)
    }

    fn read_stat(id: u64) -> Option<Self> {
        Self::read(&format!("/proc/{id}/stat")).ok()
    }

    fn read(path: &str) -> ProcResult<Self> {
        let stat = Stat::from_file(path)?;
        let id = |number: i32| u64::from(number.unsigned_abs());
        Ok(Self {
            id: id(stat.pid),
            parent: id(stat.ppid),
            group: id(stat.pgrp),
            session: id(stat.session),
            start_ticks: stat.starttime,
            // If only the main thread has ended, the state is also that of a zombie.
            has_ended: matches!(stat.state, 'Z' | 'X') && stat.num_threads <= 1,
        })
    }
}

/// Sends a signal to these processes. Returns the ids of those that this user may not signal.
pub(super) fn send(signal: Signal, processes: &[Process]) -> Vec<u64> {
    let denied = processes.iter().filter(|it| it.send(signal).is_err());
    denied.map(|it| it.id).collect()
}

/// Formats a message that lists the processes that this user may not signal.
pub(super) fn unsignalled_text(ids: &[u64]) -> String {
    let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
    format!("this user may not signal process {}", ids.join(", "))
}
