//! Runs the nodes of a cluster that the load generator starts for itself. The nodes are child processes, and keep their
//! data in one temporary directory.
//!
//! A run must leave neither nodes nor their data behind. Dropping `Processes` kills and reaps the processes, and
//! removes the directory. If the generator itself is killed, the kernel terminates the nodes, and a later run removes
//! the abandoned directory.

use super::left_over::{own, remove_left_over};
use super::port::Port;
use super::process::{Process, last_lines};
use crate::failure::{Exit, Failure};
use crate::plan::nodes::Nodes;
use crate::servers::usage;
use crate::tls::tls_failure;
use margay_client::tls::{self, Choice, Tls};
use rustix::process::{Signal, getpid};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// The prefix of the temporary directory's name, if it is created in the default location, such as `/tmp`.
const PREFIX: &str = "margay-";
/// The prefix of the temporary directory's name, if the user chose the location. It differs from `PREFIX`, because the
/// names of the user's own folders may begin with "margay-".
const USER_DIRECTORY_PREFIX: &str = "loadgen-trial-";

/// The number of lines of a node's output that are shown if the node has exited.
const LINES_SHOWN: usize = 8;

/// The default setting that gives each node one shard (worker thread). The shard is not pinned to a core, because the
/// nodes share this host. `--set` can override the setting.
const CORES_SETTING: &str = "--set=shards.cores=anywhere:1";

/// The identity in the generator's client certificate.
const PRINCIPAL: &str = "loadgen";

/// One node and its process.
#[derive(Debug)]
struct Node {
    /// The data directory.
    data: PathBuf,
    /// The file that receives the process's standard output and standard error.
    output: PathBuf,
    port: Port,
    /// The argument that pins the node's shards, if the node has cores of its own.
    cores_argument: Option<String>,
    process: Option<Process>,
}

/// All nodes, and the directory with their data.
#[derive(Debug)]
pub(crate) struct Processes {
    nodes: Vec<Node>,
    program: PathBuf,
    /// The command-line arguments that give the nodes their settings.
    settings: Vec<String>,
    /// The environment variables that configure TLS for the nodes and for `margay` commands. Empty without TLS.
    tls_env: Vec<(&'static str, OsString)>,
    // Fields are dropped in declaration order, so the directory is removed after the processes have exited.
    directory: TempDir,
    /// A locked file that marks the directory as in use, so that other runs do not remove it as abandoned.
    _owner: File,
}

impl Processes {
    /// Creates the temporary directory and chooses free ports for `count` nodes, but starts no node yet. Fails if the
    /// server rejects the settings.
    ///
    /// `server` is the path of the server program, if the user gave one. `nodes` holds the user's options for the
    /// nodes.
    pub(crate) fn prepare(
        count: u16,
        server: Option<&Path>,
        nodes: &Nodes,
    ) -> Result<Self, Failure> {
        let program = server.map_or_else(find_server_program, resolve_program)?;
        let (parent, prefix) = match &nodes.parent {
            Some(parent) => (parent.clone(), USER_DIRECTORY_PREFIX),
            None => (std::env::temp_dir(), PREFIX),
        };
        remove_left_over(&parent, prefix);
        let create_owned = || {
            let directory = tempfile::Builder::new()
                .prefix(prefix)
                .tempdir_in(&parent)?;
            let owner = own(directory.path())?;
            Ok((directory, owner))
        };
        let (directory, owner) = create_owned()
            .map_err(|error| Failure::of_path("make a directory", &parent, &error))?;
        let ports = Port::draw(count).map_err(|error| Failure::of_io("find free ports", &error))?;
        let node = |(number, port): (u16, Port)| Node {
            data: directory.path().join(format!("n{number}")),
            output: directory.path().join(format!("n{number}.log")),
            port,
            cores_argument: nodes.cores_argument(usize::from(number) - 1),
            process: None,
        };
        let processes = Self {
            settings: settings(nodes),
            nodes: (1..).zip(ports).map(node).collect(),
            program,
            tls_env: Vec::new(),
            directory,
            _owner: owner,
        };
        if !nodes.arguments().is_empty() {
            let check_output = processes.run_check(&["config"])?;
            if !check_output.status.success() {
                let printed = [check_output.stdout, check_output.stderr].concat();
                return Err(
                    Failure::new(Exit::Usage, "the server refuses these settings")
                        .with("program", processes.program.display())
                        .with("it said", String::from_utf8_lossy(&printed).trim()),
                );
            }
        }
        Ok(processes)
    }

    /// Runs `margay check` with the settings of the nodes, on their temporary directory.
    pub(crate) fn run_check(&self, arguments: &[&str]) -> Result<Output, Failure> {
        let mut command = server_command(&self.program, &self.tls_env);
        command.arg("check").args(arguments).args(&self.settings);
        let output = command.arg("--data").arg(self.directory()).output();
        output.map_err(|error| Failure::of_path("run this server", &self.program, &error))
    }

    /// Returns the path of the server program.
    pub(crate) fn program(&self) -> &Path {
        &self.program
    }

    /// Returns the directory with the data of all nodes.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the listen addresses of the nodes.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let address = |node: &Node| format!("127.0.0.1:{}", node.port.number());
        self.nodes.iter().map(address).collect()
    }

    /// Creates certificates, and configures the nodes to require them. The generator gets an ordinary client
    /// certificate, and `Self::bootstrap` later grants it a role. The generator's requests thus pass the same access
    /// checks as those of any application.
    pub(crate) fn enable_tls(&mut self, cluster: &str) -> Result<(), Failure> {
        let folder = self.directory.path().join("certs");
        for (action, extra_args) in [
            ("init", ["--cluster", cluster].as_slice()),
            ("node", &["node", "--hosts", "127.0.0.1"]),
            ("client", &[PRINCIPAL]),
        ] {
            self.command("make certificates", |command| {
                command
                    .args(["certs", action])
                    .arg(&folder)
                    .args(extra_args);
            })?;
        }
        let [ca, cert, key] =
            ["ca.crt", "node.crt", "node.key"].map(|it| folder.join(it).into_os_string());
        let own_path =
            ["crt", "key"].map(|extension| folder.join(format!("{PRINCIPAL}.{extension}")));
        tls::set_default(Some(
            Tls::new(&ca, &own_path[0], &own_path[1]).map_err(tls_failure)?,
        ));
        self.tls_env = vec![
            ("MARGAY_SECURITY_MODE", "required".into()),
            ("MARGAY_SECURITY_ADMIN", "node".into()),
            ("MARGAY_SECURITY_CA", ca.clone()),
            ("MARGAY_SECURITY_CERT", cert.clone()),
            ("MARGAY_SECURITY_KEY", key.clone()),
            ("MARGAY_TLS_CA", ca),
            ("MARGAY_TLS_CERT", cert),
            ("MARGAY_TLS_KEY", key),
        ];
        Ok(())
    }

    /// Formats all data directories and starts all nodes.
    pub(crate) fn start(&mut self) -> Result<(), Failure> {
        for index in 0..self.nodes.len() {
            let data = self.nodes[index].data.clone();
            self.command("format a data directory", |command| {
                command.arg("format").arg("--data").arg(&data);
            })?;
            self.start_node(index)?;
        }
        Ok(())
    }

    /// Starts the node with the index `index` on its existing data directory. The node must not be running.
    pub(crate) fn start_node(&mut self, index: usize) -> Result<(), Failure> {
        let program = self.program.clone();
        let node = &mut self.nodes[index];
        let start = || -> io::Result<Child> {
            let output = File::create(&node.output)?;
            server_command(&program, &self.tls_env)
                .arg("run")
                .args(&self.settings)
                .args(&node.cores_argument)
                .arg("--set")
                .arg(format!("listen=127.0.0.1:{}", node.port.number()))
                .arg("--data")
                .arg(&node.data)
                .stdin(Stdio::null())
                .stdout(output.try_clone()?)
                .stderr(output)
                .spawn()
        };
        let child = start().map_err(|error| Failure::of_path("start a node", &program, &error))?;
        node.process = Some(Process::of(child, &node.output));
        Ok(())
    }

    /// Kills and restarts all nodes with the settings of `nodes`. They keep their data.
    pub(crate) fn restart(&mut self, nodes: &Nodes) -> Result<(), Failure> {
        self.settings = settings(nodes);
        (0..self.nodes.len()).try_for_each(|index| {
            self.kill_node(index);
            self.start_node(index)
        })
    }

    /// Kills a node and waits until its process has exited. Dropping the `Process` does both.
    pub(crate) fn kill_node(&mut self, index: usize) {
        self.nodes[index].process = None;
    }

    /// Sends a signal to a node.
    pub(crate) fn signal_node(&self, index: usize, signal: Signal) {
        let process = self.nodes[index].process.as_ref();
        process
            .expect("only nodes that were started get signals")
            .send(signal);
    }

    /// Forms one cluster from all nodes. With TLS, also grants the admin role to the generator.
    pub(crate) fn bootstrap(&self, name: &str, timeout: Duration) -> Result<(), Failure> {
        let nodes = self.addresses().join(",");
        let timeout = format!("{}s", timeout.as_secs().max(1));
        self.command("form a cluster", |command| {
            command.args(["--endpoints", &nodes, "--timeout", &timeout]);
            command.args(["bootstrap", "--name", name, "--nodes", &nodes]);
        })?;
        if self.tls_env.is_empty() {
            return Ok(());
        }
        self.command("grant a role", |command| {
            command.args(["--endpoints", &nodes, "--timeout", &timeout]);
            command.args(["access", "grant", PRINCIPAL, "admin", "*"]);
        })
    }

    /// Returns the version that the server program prints, such as `0.1.0 (4be1c02)`.
    pub(crate) fn version(&self) -> Option<String> {
        let output = Command::new(&self.program).arg("--version").output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        Some(
            text.lines()
                .next()?
                .trim()
                .trim_start_matches("margay ")
                .to_owned(),
        )
    }

    /// Runs the server program as a command-line tool, and waits until it exits. `arguments` adds the arguments to the
    /// command. `what` names the action for the error message, as in "cannot form a cluster".
    fn command(&self, what: &str, arguments: impl FnOnce(&mut Command)) -> Result<(), Failure> {
        let run = || {
            let mut command = server_command(&self.program, &self.tls_env);
            arguments(&mut command);
            command.stdin(Stdio::null()).output()
        };
        let output = run().map_err(|error| Failure::of_path(what, &self.program, &error))?;
        if output.status.success() {
            return Ok(());
        }
        let printed = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        // If a node has exited, its output is the best explanation of the failure.
        self.check_alive()?;
        let exit = match output.status.code() {
            Some(4) => Exit::NotReached,
            Some(5) => Exit::Refused,
            Some(6) => Exit::OutcomeUnknown,
            _ => Exit::Configuration,
        };
        let program = format!("{} ({})", self.program.display(), output.status);
        Err(Failure::new(exit, format!("cannot {what}"))
            .with("program", program)
            .with("server", printed))
    }

    /// Fails if a node has exited unexpectedly.
    pub(crate) fn check_alive(&self) -> Result<(), Failure> {
        for (node, name) in self.nodes.iter().zip(1..) {
            if let Some(process) = node.process.as_ref().filter(|it| it.ended().is_some()) {
                let failure = Failure::new(Exit::NotReached, format!("node n{name} has ended"));
                return Err(failure.with("it said", last_lines(&process.log(), LINES_SHOWN)));
            }
        }
        Ok(())
    }

    /// Returns the total processor time that the nodes' current processes have used so far.
    pub(crate) fn cpu_time(&self) -> Option<Duration> {
        self.pids().map(|id| usage::cpu_time(&id)).sum()
    }

    /// Returns the highest peak of resident memory among the nodes' current processes, in bytes.
    pub(crate) fn resident_bytes_max(&self) -> Option<u64> {
        self.pids()
            .filter_map(|id| usage::peak_resident_bytes(&id))
            .max()
    }

    /// Returns how many bytes the processes of the nodes have written to disk so far. A node that `kill_node` has
    /// stopped is left out. Returns `None` if the number cannot be read for one of the processes.
    pub(crate) fn written_bytes(&self) -> Option<u64> {
        self.pids().map(|id| usage::written_bytes(&id)).sum()
    }

    fn pids(&self) -> impl Iterator<Item = String> + '_ {
        self.started().map(|process| process.id().to_string())
    }

    /// Returns the processes that were started and that `kill_node` has not stopped.
    fn started(&self) -> impl Iterator<Item = &Process> {
        self.nodes.iter().filter_map(|node| node.process.as_ref())
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        // Kill all processes first, so that they exit in parallel. Dropping the fields then waits for each.
        self.started().for_each(|it| it.send(Signal::KILL));
    }
}

/// Runs `margay config` with `arguments`, and returns what it prints. `server` is the path of the server program, if
/// the user gave one. `what` names the action for the error message, as in "cannot read the profile".
pub(crate) fn read_configuration(
    server: Option<&Path>,
    what: &str,
    arguments: &[&OsStr],
) -> Result<String, Failure> {
    let program = server.map_or_else(find_server_program, resolve_program)?;
    let output = server_command(&program, &[])
        .arg("config")
        .args(arguments)
        .output();
    let output = output.map_err(|error| Failure::of_path("run this server", &program, &error))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(Failure::new(Exit::Usage, format!("cannot {what}"))
            .with("program", program.display())
            .with("it said", String::from_utf8_lossy(&output.stderr).trim())),
    }
}

/// Returns the command-line arguments that configure a node: the default `CORES_SETTING`, followed by the user's
/// settings.
fn settings(nodes: &Nodes) -> Vec<String> {
    [vec![CORES_SETTING.to_owned()], nodes.arguments()].concat()
}

/// Returns a `Command` for the server program. The command passes `--parent`, so that the child is terminated when this
/// process ends, even if this process is killed.
///
/// The kernel terminates the child as soon as the *thread* that spawned it ends, so spawn the command on the main
/// thread.
fn server_command(program: &Path, tls_env: &[(&str, OsString)]) -> Command {
    let mut command = Command::new(program);
    for name in Choice::VARIABLES {
        command.env_remove(name);
    }
    command
        .envs(tls_env.iter().cloned())
        .arg("--parent")
        .arg(getpid().as_raw_nonzero().to_string())
        // A separate process group keeps Ctrl-C from reaching the child. The generator handles the signal, and then
        // kills the nodes itself.
        .process_group(0);
    command
}

/// Returns the absolute path of a server program that the user named, and fails unless it is executable. The path is
/// made absolute because `Command` would look up a bare name in `PATH`, and might find a different program.
fn resolve_program(path: &Path) -> Result<PathBuf, Failure> {
    let find = || {
        let program = path.canonicalize()?;
        if program.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        rustix::fs::access(&program, rustix::fs::Access::EXEC_OK)?;
        Ok(program)
    };
    find().map_err(|error| Failure::of_path("run this server", path, &error))
}

/// Finds the server's program: in the directory of the generator, or in PATH.
fn find_server_program() -> Result<PathBuf, Failure> {
    let own_path = std::env::current_exe()
        .map_err(|error| Failure::of_io("find the directory of this program", &error))?;
    let beside = own_path.with_file_name(SERVER);
    let path = std::env::var_os("PATH").unwrap_or_default();
    let in_path = std::env::split_paths(&path).map(|folder| folder.join(SERVER));
    let mut candidates = std::iter::once(beside).chain(in_path);
    candidates
        .find(|candidate| candidate.is_file())
        .ok_or_else(|| no_server(&own_path))
}

/// The name of the server's program.
const SERVER: &str = "margay";

/// Returns the failure for a missing server program. The suggested remedy depends on whether the generator was built
/// from source or installed.
fn no_server(own_path: &Path) -> Failure {
    let title = "the server `margay` is neither beside loadgen nor in PATH";
    let failure = Failure::new(Exit::Configuration, title).with("loadgen", own_path.display());
    let is_source_build = own_path
        .ancestors()
        .any(|folder| folder.ends_with("target"));
    let failure = if is_source_build {
        failure.remedy("cargo build --release   builds both")
    } else {
        failure.remedy(
            "install it from where loadgen came from: cargo install --locked --git URL margay",
        )
    };
    failure.remedy("or drive a cluster that runs: loadgen run --endpoints HOST:PORT")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn processes(script: &str) -> Processes {
        let directory = tempfile::tempdir().expect("a directory can be made");
        let output = directory.path().join("n1.log");
        let child = Command::new("sh")
            .args(["-c", script])
            .stdout(File::create(&output).expect("a file can be made"))
            .spawn()
            .expect("a shell can be started");
        let node = Node {
            data: directory.path().join("n1"),
            process: Some(Process::of(child, &output)),
            output,
            cores_argument: None,
            port: Port::draw(1).expect("a port is free").remove(0),
        };
        Processes {
            nodes: vec![node],
            program: PathBuf::from("sh"),
            settings: Vec::new(),
            tls_env: Vec::new(),
            _owner: own(directory.path()).expect("it is new"),
            directory,
        }
    }

    #[test]
    fn nothing_is_left_when_the_run_ends() {
        let processes = processes("echo ready; exec cat /dev/zero > /dev/null");
        let directory = processes.directory().to_owned();
        let id = processes.pids().next().expect("one runs");
        assert_eq!(processes.check_alive(), Ok(()));
        assert!(processes.cpu_time().is_some());
        drop(processes);
        assert!(!directory.exists());
        assert!(!Path::new(&format!("/proc/{id}")).exists());
    }

    #[test]
    fn an_exited_node_is_reported_with_its_last_output() {
        let processes = processes("echo M114 another cluster");
        processes.started().next().expect("it was started").wait();
        let failure = processes.check_alive().expect_err("it has ended");
        assert!(failure.to_string().contains("M114 another cluster"));
    }

    #[test]
    fn cargo_build_is_suggested_only_for_a_source_build() {
        let message_for = |own_path: &str| no_server(Path::new(own_path)).to_string();
        let installed = message_for("/home/me/.cargo/bin/loadgen");
        assert!(!installed.contains("cargo build"), "{installed}");
        assert!(
            installed.contains("cargo install --locked --git URL margay"),
            "{installed}"
        );
        assert!(
            message_for("/src/margay/target/release/loadgen").contains("cargo build --release")
        );
    }
}
