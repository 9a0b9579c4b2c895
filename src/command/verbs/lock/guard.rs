//! A second process that kills the command if `margay lock` cannot, because it was killed or stopped itself.
//!
//! It reads deadlines from a pipe. It kills when the last one has passed, or when the pipe is closed.

use margay_client::clock::now_ns;
use rustix::process::{Pid, Signal, kill_process_group};
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// The pause between two looks at the clock, which also runs while the machine is suspended.
const LOOK: Duration = Duration::from_millis(20);

/// The guard of a process group. Dropping it ends the guard, and leaves the group alone.
pub(super) struct Guard {
    process: Child,
    until_ns: u64,
}

impl Guard {
    pub(super) fn start(group: Pid) -> io::Result<Self> {
        let mut command = Command::new("/proc/self/exe");
        let group = group.as_raw_nonzero().to_string();
        command
            .arg0("guard")
            .args(["lock", "-", "--guard", &group, "--", "-"]);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .process_group(0);
        Ok(Self {
            process: command.spawn()?,
            until_ns: 0,
        })
    }

    /// The group may run until this time.
    pub(super) fn allow(&mut self, until_ns: u64) {
        if let Some(pipe) = self
            .process
            .stdin
            .as_mut()
            .filter(|_| until_ns > self.until_ns)
        {
            self.until_ns = until_ns;
            // Without its guard, the command is still watched by this process.
            let _ = pipe.write_all(&until_ns.to_le_bytes());
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// What the guard's process does.
pub(super) fn run(group: Pid) {
    let (sender, deadlines) = channel();
    std::thread::spawn(move || {
        let mut bytes = [0; 8];
        while io::stdin().read_exact(&mut bytes).is_ok()
            && sender.send(u64::from_le_bytes(bytes)).is_ok()
        {}
    });
    let mut until_ns = u64::MAX;
    loop {
        match deadlines.recv_timeout(LOOK) {
            Ok(later_ns) => until_ns = later_ns,
            Err(RecvTimeoutError::Timeout) if now_ns() < until_ns => {}
            Err(_) => break,
        }
    }
    // It may have ended already.
    let _ = kill_process_group(group, Signal::KILL);
}
