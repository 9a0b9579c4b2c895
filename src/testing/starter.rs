//! Threads that start the processes of all tests, and never end.
//!
//! The kernel ties a process that was given `--parent` to the *thread* that started it. The thread of a test ends with
//! the test, while a cluster may serve several of them.

use super::process::Process;
use margay_node::runtime::Signals;
use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::LazyLock;
use std::sync::mpsc::{Sender, channel};
use std::thread;

/// Starts processes that take signals as they do from a shell.
pub(super) static PLAIN: LazyLock<Starter> = LazyLock::new(|| Starter::after(|| ()));
/// Starts processes in which SIGTERM and SIGINT are blocked. A test that becomes a server is not the first thread of
/// its process, and could not block them for the others.
pub(super) static BLOCKING: LazyLock<Starter> = LazyLock::new(|| Starter::after(Signals::block));

/// The way to one such thread.
pub(super) struct Starter(Sender<(Command, Sender<io::Result<Child>>)>);

impl Starter {
    /// Processes inherit what `prepare` does to the thread.
    fn after<T: 'static>(prepare: fn() -> T) -> Self {
        let (orders, taken) = channel::<(Command, Sender<_>)>();
        thread::spawn(move || {
            let _prepared = prepare();
            for (mut command, started) in taken {
                // Whoever gave the order waits for it.
                let _ = started.send(command.spawn());
            }
        });
        Self(orders)
    }

    /// As [`Process::start`].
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
        let (started, child) = channel();
        let gone = || io::Error::other("the thread that starts processes has ended");
        self.0.send((command, started)).map_err(|_| gone())?;
        child.recv().map_err(|_| gone())?
    }
}

impl Process {
    /// Starts a command. Its standard error is appended to the file `log`; its other streams are as it says.
    ///
    /// # Panics
    /// If the log cannot be opened, or the program cannot be run.
    #[must_use]
    #[track_caller]
    pub fn start(command: Command, log: impl AsRef<Path>) -> Self {
        PLAIN.start(command, log.as_ref())
    }
}
