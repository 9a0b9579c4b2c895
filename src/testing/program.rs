//! What the nodes run, and its command lines.

use super::starter::{self, Starter};
use crate::Server;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The test that [`server!`](super::server) writes.
const TEST: &str = "margay_server";
/// Holds the command line of the server that this test is to become. It must not look like a setting.
const VARIABLE: &str = "BECOME_MARGAY";
/// Stands between the words of that command line.
const SEPARATOR: u8 = 0x1f;
/// Ends what the harness of the tests prints before the server begins.
const START_MARKER: &str = "\u{2}";
/// What the variables begin with that a server reads.
const SETTINGS: &[u8] = b"MARGAY_";
/// What is wrong when the program of the tests did not become a server.
const NO_SERVER: &str = "no test of this program is a server for the nodes; write this beside your tests:\n\n    \
    margay::testing::server!(margay::Server::new().ready_machines());\n";

/// A program with the command line of a server.
#[derive(Clone, Debug)]
pub(super) enum Program {
    /// The program of these tests, by the test that [`server!`](super::server) wrote.
    OfTests,
    /// A server that was built.
    Built(PathBuf),
}

impl Program {
    /// This command line behind the words of a wrapper, without variables of whoever runs the tests that would change
    /// what it does.
    pub(super) fn command(&self, wrapper: &[String], arguments: &[impl AsRef<OsStr>]) -> Command {
        let path = self.path();
        let mut words = wrapper.iter().map(OsStr::new).chain([path.as_os_str()]);
        let mut command = Command::new(words.next().expect("the path is among them"));
        command.args(words);
        match self {
            Self::Built(_) => command.args(arguments),
            Self::OfTests => command
                .args([TEST, "--nocapture", "--test-threads=1"])
                .env(VARIABLE, joined(arguments)),
        };
        for (name, _) in std::env::vars_os() {
            if name.as_bytes().starts_with(SETTINGS) {
                command.env_remove(name);
            }
        }
        command
    }

    /// Runs a command line to its end, demands that it succeeds, and gives what it printed.
    #[track_caller]
    pub(super) fn run(&self, arguments: &[impl AsRef<OsStr>]) -> String {
        let output = match self.command(&[], arguments).stdin(Stdio::null()).output() {
            Ok(output) => output,
            Err(error) => panic!("cannot run {}: {error}", self.path().display()),
        };
        let all = String::from_utf8_lossy(&output.stdout);
        let Some(printed) = self.printed(&all) else {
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

    /// What starts its nodes.
    pub(super) fn starter(&self) -> &'static Starter {
        match self {
            Self::Built(_) => &starter::PLAIN,
            Self::OfTests => &starter::BLOCKING,
        }
    }

    fn path(&self) -> PathBuf {
        match self {
            Self::Built(path) => path.clone(),
            Self::OfTests => std::env::current_exe().expect("the kernel knows what runs here"),
        }
    }

    /// What the server itself has printed; `None` when the program has not become one.
    fn printed<'a>(&self, all: &'a str) -> Option<&'a str> {
        match self {
            Self::Built(_) => Some(all),
            Self::OfTests => all.split_once(START_MARKER).map(|(_, own)| own),
        }
    }
}

/// Becomes the server if this process was started for that, and never returns then.
pub fn become_server(server: impl FnOnce() -> Server) {
    let Some(arguments) = std::env::var_os(VARIABLE) else {
        return;
    };
    let mut output = io::stdout();
    // Whoever started this process sees that it is not there.
    let _ = write!(output, "{START_MARKER}").and_then(|()| output.flush());
    let words = arguments.as_bytes().split(|byte| *byte == SEPARATOR);
    let words = words.map(|word| OsString::from_vec(word.to_vec()));
    let exit = server().execute(std::iter::once("margay".into()).chain(words));
    std::process::exit(exit.number().into());
}

fn joined(arguments: &[impl AsRef<OsStr>]) -> OsString {
    let words = arguments.iter().map(|word| word.as_ref().as_bytes());
    let words: Vec<&[u8]> = words.collect();
    OsString::from_vec(words.join(&SEPARATOR))
}
