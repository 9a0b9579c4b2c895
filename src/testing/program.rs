//! Builds and runs the command lines that start Margay's server program in tests.
//!
//! The server program is either a separate binary or the test executable itself. The test executable cannot take the
//! server's arguments on its command line, which the test harness parses. So it is told to run the test
//! `margay_server`, and gets the arguments in an environment variable. That test calls `become_server`, which runs the
//! server.

use super::starter::{self, Starter};
use crate::Server;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The name of the test that [`server!`](super::server) generates.
const SERVER_TEST: &str = "margay_server";
/// The environment variable that passes the server's arguments to the test executable. Its name must not begin with
/// `MARGAY_`, because the server reads such variables as settings.
const ARGUMENTS_VARIABLE: &str = "BECOME_MARGAY";
/// The byte that separates the arguments in `ARGUMENTS_VARIABLE`.
const SEPARATOR: u8 = 0x1f;
/// The marker that `become_server` prints before it runs the server. Any output before the marker comes from the test
/// harness.
const START_MARKER: &str = "\u{2}";
/// The prefix of the environment variables that the server reads as settings.
const SETTING_PREFIX: &[u8] = b"MARGAY_";
/// The panic message for a test executable that did not run a server when it was asked to.
const NO_SERVER: &str = "no test of this program is a server for the nodes; write this beside your tests:\n\n    \
    margay::testing::server!(margay::Server::new().ready_machines());\n";

/// The executable that runs the server. Both kinds accept the arguments of the `margay` command.
#[derive(Clone, Debug)]
pub(super) enum Program {
    /// The test executable itself, which runs the server in the test that [`server!`](super::server) generates.
    TestExecutable,
    /// The server binary at this path.
    Binary(PathBuf),
}

impl Program {
    /// Returns a command that runs the program with `arguments`. If `wrapper` is not empty, its words come first on the
    /// command line, before the program's path.
    ///
    /// All `MARGAY_*` variables are removed, so that the environment of the user who runs the tests cannot change the
    /// server's behaviour.
    pub(super) fn command(&self, wrapper: &[String], arguments: &[impl AsRef<OsStr>]) -> Command {
        let path = self.path();
        let mut words = wrapper.iter().map(OsStr::new).chain([path.as_os_str()]);
        let mut command = Command::new(words.next().expect("the path is among them"));
        command.args(words);
        match self {
            Self::Binary(_) => command.args(arguments),
            Self::TestExecutable => command
                .args([SERVER_TEST, "--nocapture", "--test-threads=1"])
                .env(ARGUMENTS_VARIABLE, join_arguments(arguments)),
        };
        for (name, _) in std::env::vars_os() {
            if name.as_bytes().starts_with(SETTING_PREFIX) {
                command.env_remove(name);
            }
        }
        command
    }

    /// Runs the program to completion, and returns its standard output. Panics if the program fails.
    #[track_caller]
    pub(super) fn run(&self, arguments: &[impl AsRef<OsStr>]) -> String {
        let output = match self.command(&[], arguments).stdin(Stdio::null()).output() {
            Ok(output) => output,
            Err(error) => panic!("cannot run {}: {error}", self.path().display()),
        };
        let stdout = String::from_utf8_lossy(&output.stdout);
        let Some(printed) = self.server_output(&stdout) else {
            panic!("{NO_SERVER}");
        };
        if output.status.success() {
            return printed.to_owned();
        }
        let words = arguments.iter().map(|word| word.as_ref().to_string_lossy());
        let words = words.collect::<Vec<_>>().join(" ");
        let stderr = String::from_utf8_lossy(&output.stderr);
        panic!("margay {words}\n{}\n{printed}{stderr}", output.status)
    }

    /// Returns the spawning thread to use for this program. The test executable must be spawned with SIGTERM and SIGINT
    /// blocked.
    pub(super) fn starter(&self) -> &'static Starter {
        match self {
            Self::Binary(_) => &starter::DEFAULT_SIGNALS,
            Self::TestExecutable => &starter::BLOCKED_SIGNALS,
        }
    }

    fn path(&self) -> PathBuf {
        match self {
            Self::Binary(path) => path.clone(),
            Self::TestExecutable => {
                std::env::current_exe().expect("the kernel knows what runs here")
            }
        }
    }

    /// Returns the part of the standard output `stdout` that the server printed, without the output of the test
    /// harness. Returns `None` if the test executable did not run a server.
    fn server_output<'a>(&self, stdout: &'a str) -> Option<&'a str> {
        match self {
            Self::Binary(_) => Some(stdout),
            Self::TestExecutable => stdout.split_once(START_MARKER).map(|(_, rest)| rest),
        }
    }
}

/// If this test executable was started to act as a server, runs `server` and then exits the process. In an ordinary
/// test run, returns immediately.
pub fn become_server(server: impl FnOnce() -> Server) {
    let Some(arguments) = std::env::var_os(ARGUMENTS_VARIABLE) else {
        return;
    };
    let mut output = io::stdout();
    // A failure to write is ignored here, because the parent process notices that the marker is missing.
    let _ = write!(output, "{START_MARKER}").and_then(|()| output.flush());
    let words = arguments.as_bytes().split(|byte| *byte == SEPARATOR);
    let words = words.map(|word| OsString::from_vec(word.to_vec()));
    let exit = server().execute(std::iter::once("margay".into()).chain(words));
    std::process::exit(exit.number().into());
}

fn join_arguments(arguments: &[impl AsRef<OsStr>]) -> OsString {
    let words = arguments.iter().map(|word| word.as_ref().as_bytes());
    let words: Vec<&[u8]> = words.collect();
    OsString::from_vec(words.join(&SEPARATOR))
}
