//! The programs of others that these tests use. One that cannot be had lets its tests be skipped aloud.

use crate::skips::skip;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

fn works(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| error.to_string())?;
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    output.status.success().ok_or(said)
}

fn needed<T>(need: &str, found: Result<T, String>) -> Option<T> {
    found.map_err(|why| skip(need, &why)).ok()
}

/// The programs of an environment of Python that has this package.
pub(crate) fn python_with(package: &str) -> Option<PathBuf> {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("python");
    let turn = File::create(folder.with_extension("lock")).unwrap();
    turn.lock().unwrap();
    let programs = folder.join("bin");
    let made = match programs.join("pip").exists() {
        true => Ok(()),
        false => works(Command::new("python3").args(["-m", "venv"]).arg(&folder)),
    };
    let install = "install --quiet --disable-pip-version-check --no-compile --only-binary :all:";
    let mut pip = Command::new(programs.join("pip"));
    let installed = made.and_then(|()| works(pip.args(install.split(' ')).arg(package)));
    needed("pip", installed.map(|()| programs))
}

pub(crate) fn python_with_websockets() -> Option<PathBuf> {
    python_with("websockets==17.4")
}

/// Returns a command that runs Node.js, if it is installed and has `WebSocket`.
pub(crate) fn node() -> Option<Command> {
    let found = works(Command::new("node").args(["-e", "WebSocket"]));
    needed("node", found.map(|()| Command::new("node")))
}

pub(crate) fn curl() -> Option<Command> {
    let found = works(Command::new("curl").arg("--version"));
    needed("curl", found.map(|()| Command::new("curl")))
}
