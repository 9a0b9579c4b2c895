//! `margay queue work --parallel`: starts and supervises the workers. A worker runs the user's command for items of a
//! queue.
//!
//! Each worker is a process and not a thread, because it must adopt the orphaned descendants of its own commands. Linux
//! offers that (`PR_SET_CHILD_SUBREAPER`) only per process.

use super::super::lock::job::POLL_PAUSE;
use super::super::lock::signals::Signals;
use crate::local::parent::child_command;
use margay_engine::codes::{Code, Failure};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, kill_process};
use std::ffi::OsString;
use std::io;
use std::os::fd::AsRawFd;
use std::process::Child;

/// Starts up to `workers` copies of this `margay` process, forwards signals to them, and waits for them. `runs` is the
/// total number of times that the user's command may run, and is divided among the workers.
///
/// Returns 0 if all workers succeed. When the first worker fails, the others get SIGTERM. The result is then that
/// worker's exit code, or 1 if a signal has killed it.
pub(super) fn run(workers: u64, runs: u64) -> Result<i32, Failure> {
    let signals = Signals::catch();
    let shares = (0..workers).map(|number| runs / workers + u64::from(number < runs % workers));
    let lock_file =
        memfd_create("floor", MemfdFlags::CLOEXEC).map_err(|it| start_failure(it.into()))?;
    let path = format!("/proc/{}/fd/{}", std::process::id(), lock_file.as_raw_fd());
    let children: io::Result<Vec<Child>> = shares
        .filter(|it| *it > 0)
        .map(|it| start_worker(it, &path))
        .collect();
    let mut children = children.map_err(start_failure)?;
    let mut code = 0;
    while !children.is_empty() {
        std::thread::sleep(POLL_PAUSE);
        let mut to_forward = signals.take_all();
        children.retain_mut(|worker| {
            let Ok(Some(status)) = worker.try_wait() else {
                return true;
            };
            if code == 0 && !status.success() {
                code = status.code().unwrap_or(1);
                to_forward.push(Signal::TERM);
            }
            false
        });
        for (signal, worker) in to_forward
            .iter()
            .flat_map(|signal| children.iter().map(move |it| (signal, it)))
        {
            let _ = kill_process(Pid::from_child(worker), *signal);
        }
    }
    Ok(code)
}

pub(super) fn start_failure(error: io::Error) -> Failure {
    Failure::new(Code::KernelRefused)
        .with("call", "start a worker")
        .with("reason", error)
}

/// Starts one worker with this process's arguments and two hidden options. `--share` is the worker's number of runs.
/// `--floor` is the path of a file that all workers share, and that a worker locks exclusively to run a command alone.
fn start_worker(runs: u64, lock_file: &str) -> io::Result<Child> {
    let mut arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let user_command = arguments.split_off(
        arguments
            .iter()
            .position(|it| it == "--")
            .unwrap_or(arguments.len()),
    );
    // Drop the inherited `--parent`, because the worker's parent is this process.
    if let Some(at) = arguments.iter().position(|it| it == "--parent") {
        arguments.drain(at..at + 2);
    }
    child_command(&[])?
        .args(arguments)
        .args(["--share", &runs.to_string(), "--floor", lock_file])
        .args(user_command)
        .spawn()
}
