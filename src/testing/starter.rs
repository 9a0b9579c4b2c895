//! Spawns the long-running child processes of tests from dedicated threads that never exit.
//!
//! With the option `--parent`, a server asks the kernel to end it when its parent exits. For the kernel, the parent is
//! the *thread* that spawned the server. A test's own thread exits when the test ends. If that thread had spawned the
//! servers, they would end too, although other tests may still be using them.

use super::process::Process;
use margay_node::runtime::Signals;
use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::LazyLock;
use std::sync::mpsc::{Sender, channel};
use std::thread;

/// Spawns processes that receive signals normally, as if they were started from a shell.
pub(super) static DEFAULT_SIGNALS: LazyLock<Starter> =
    LazyLock::new(|| Starter::spawn_thread(|| ()));
/// Spawns processes in which SIGTERM and SIGINT are blocked from the start.
///
/// A server needs these signals blocked in all of its threads. In a test executable, the test harness has started
/// threads before the server runs, and the server cannot change their signal masks.
pub(super) static BLOCKED_SIGNALS: LazyLock<Starter> =
    LazyLock::new(|| Starter::spawn_thread(Signals::block));

/// A handle to a thread that spawns processes on request.
pub(super) struct Starter(Sender<(Command, Sender<io::Result<Child>>)>);

impl Starter {
    /// Starts a thread that runs `prepare`, and then spawns the requested processes. The processes inherit the changes
    /// that `prepare` makes to the thread, such as its signal mask.
    fn spawn_thread<T: 'static>(prepare: fn() -> T) -> Self {
        let (sender, requests) = channel::<(Command, Sender<_>)>();
        thread::spawn(move || {
            let _prepared = prepare();
            for (mut command, reply) in requests {
                // Sending cannot fail, because the requester waits for the result.
                let _ = reply.send(command.spawn());
            }
        });
        Self(sender)
    }

    /// Spawns `command` from this starter's thread. Otherwise behaves like [`Process::start`].
    #[track_caller]
    pub(super) fn start(&self, command: Command, log: &Path) -> Process {
        let program = command.get_program().to_owned();
        match self.spawn(command, log) {
            Ok(child) => Process::of(child, log),
            Err(error) => panic!(
                "cannot start {} with the log {}: {error}",
                program.display(),
                log.display()
            ),
        }
    }

    fn spawn(&self, mut command: Command, log: &Path) -> io::Result<Child> {
        command.stderr(OpenOptions::new().create(true).append(true).open(log)?);
        let (reply, child) = channel();
        let thread_gone = || io::Error::other("the thread that starts processes has ended");
        self.0.send((command, reply)).map_err(|_| thread_gone())?;
        child.recv().map_err(|_| thread_gone())?
    }
}

impl Process {
    /// Spawns `command`. Its standard error is appended to the file `log`. Its standard input and output remain as
    /// configured in `command`.
    ///
    /// # Panics
    /// Panics if the log file cannot be opened, or if the program cannot be run.
    #[must_use]
    #[track_caller]
    pub fn start(command: Command, log: impl AsRef<Path>) -> Self {
        DEFAULT_SIGNALS.start(command, log.as_ref())
    }
}
