//! Whose programs are run: those of the released version, or today's.

use super::skips::skip;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Names the folder with the programs of the released version. `.ci/released` sets it.
const RELEASED_PROGRAMS: &str = "MARGAY_RELEASED_PROGRAMS";

/// A server of one's own, with the whole command line of `margay`.
const SERVER: &str = "released-server";

/// One of two versions of everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    Released,
    Today,
}

impl Version {
    /// Both, where there are programs of the released version; else nothing, and a line that says so.
    pub(crate) fn both() -> Option<[Self; 2]> {
        if std::env::var_os(RELEASED_PROGRAMS).is_some() {
            return Some([Self::Released, Self::Today]);
        }
        skip(
            "released",
            "it takes programs of the released version; .ci/released builds them",
        );
        None
    }

    /// A run of one of its programs, without variables that would change what it does.
    pub(crate) fn program(self, name: &str) -> Command {
        let mut command = Command::new(self.folder().join(name));
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("MARGAY_") {
                command.env_remove(name);
            }
        }
        command
    }

    /// A run of its server's command line.
    pub(crate) fn margay(self, arguments: &[&str]) -> Command {
        let mut command = self.program(SERVER);
        command.args(arguments);
        command
    }

    /// The binary of its server.
    pub(crate) fn server(self) -> PathBuf {
        self.folder().join(SERVER)
    }

    /// Runs one of its clients against these nodes, and demands that all went well.
    pub(crate) fn demand_client(self, name: &str, endpoints: &[String]) {
        let mut command = self.program(name);
        let output = command.arg(endpoints.join(",")).output();
        demand_done(
            &format!("{name} of {self:?}"),
            &output.expect("it was built"),
        );
    }

    fn folder(self) -> PathBuf {
        match self {
            Self::Released => {
                let folder = std::env::var_os(RELEASED_PROGRAMS);
                PathBuf::from(folder.expect("`both` was asked before"))
            }
            Self::Today => {
                let server = Path::new(env!("CARGO_BIN_EXE_released-server"));
                server.parent().expect("it lies in a folder").to_owned()
            }
        }
    }
}

/// Fails with everything that was printed, unless a program ended well.
pub(crate) fn demand_done(what: &str, output: &Output) {
    let said = |bytes| String::from_utf8_lossy(bytes).into_owned();
    let (stdout, stderr) = (said(&output.stdout), said(&output.stderr));
    assert!(
        output.status.success(),
        "{what} ended {}:\n{stdout}{stderr}",
        output.status
    );
}
