//! The nodes of a cluster that is started for one run: real processes in one temporary directory.
//!
//! Nothing is left after the run, however it ends. Dropping this struct kills and reaps the processes, and removes the
//! directory. If the generator itself is killed, the kernel ends the nodes.

use super::left_over::{own, remove_left_over};
use super::port::Port;
use super::process::{Process, last_lines};
use crate::failure::{Exit, Failure};
use crate::plan::nodes::Nodes;
use crate::servers::usage;
use crate::tls::tls_failure;
use margay_client::tls::{self, Choice, Tls};
use rustix::process::{Signal, getpid};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// The first part of the names of temporary directories.
const PREFIX: &str = "margay-";
/// The same in a directory of the user, whose own folders may well begin with the name of the server.
const USER_DIRECTORY_PREFIX: &str = "loadgen-trial-";

/// How many lines of a node's output are shown if it has ended.
const LINES_SHOWN: usize = 8;

/// The nodes share this machine, so none is pinned unless `--set` says so. Each has one shard.
const CORES: &str = "--set=shards.cores=anywhere:1";

/// The name in the certificate of the load.
const PRINCIPAL: &str = "loadgen";

/// One node and its process.
#[derive(Debug)]
struct Node {
    data: PathBuf,
    output: PathBuf,
    port: Port,
    process: Option<Process>,
}

/// All nodes, and the directory with their data.
#[derive(Debug)]
pub(crate) struct Processes {
    nodes: Vec<Node>,
    program: PathBuf,
    /// The options that give the nodes their settings.
    settings: Vec<String>,
    /// The variables that give the nodes and their commands TLS. Empty without it.
    variables: Vec<(&'static str, OsString)>,
    // Removed after the processes have ended, because fields are dropped in this order.
    directory: TempDir,
    /// Marks the directory as in use while this process lives.
    _owner: File,
}

impl Processes {
    /// Makes a directory and chooses free ports. Fails if the server refuses the settings. Starts no node yet.
    pub(crate) fn prepare(
        count: u16,
        server: Option<&Path>,
        nodes: &Nodes,
    ) -> Result<Self, Failure> {
        let program = server.map_or_else(server_program, named_program)?;
        let (parent, prefix) = match &nodes.parent {
            Some(parent) => (parent.clone(), USER_DIRECTORY_PREFIX),
            None => (std::env::temp_dir(), PREFIX),
        };
        remove_left_over(&parent, prefix);
        let owned = || {
            let directory = tempfile::Builder::new()
                .prefix(prefix)
                .tempdir_in(&parent)?;
            let owner = own(directory.path())?;
            Ok((directory, owner))
        };
        let (directory, owner) =
            owned().map_err(|error| Failure::of_path("make a directory", &parent, &error))?;
        let ports = Port::draw(count).map_err(|error| Failure::of_io("find free ports", &error))?;
        let node = |(number, port): (u16, Port)| Node {
            data: directory.path().join(format!("n{number}")),
            output: directory.path().join(format!("n{number}.log")),
            port,
            process: None,
        };
        let processes = Self {
            settings: settings(nodes),
            nodes: (1..).zip(ports).map(node).collect(),
            program,
            variables: Vec::new(),
            directory,
            _owner: owner,
        };
        if !nodes.arguments().is_empty() {
            let checked = processes.check(&["config"])?;
            if !checked.status.success() {
                let printed = [checked.stdout, checked.stderr].concat();
                return Err(
                    Failure::new(Exit::Usage, "the server refuses these settings")
                        .with("program", processes.program.display())
                        .with("it said", String::from_utf8_lossy(&printed).trim()),
                );
            }
        }
        Ok(processes)
    }

    /// Runs `margay check` with the settings of the nodes, on their disk.
    pub(crate) fn check(&self, arguments: &[&str]) -> Result<Output, Failure> {
        let mut command = server_command(&self.program, &self.variables);
        command.arg("check").args(arguments).args(&self.settings);
        let output = command.arg("--data").arg(self.directory()).output();
        output.map_err(|error| Failure::of_path("run this server", &self.program, &error))
    }

    /// The program that the nodes run.
    pub(crate) fn program(&self) -> &Path {
        &self.program
    }

    /// The directory with the data of all nodes.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The addresses of the nodes.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let address = |node: &Node| format!("127.0.0.1:{}", node.port.number());
        self.nodes.iter().map(address).collect()
    }

    /// Makes certificates, and lets the nodes require them. The load has a granted role, so its requests are checked
    /// as those of any program are.
    pub(crate) fn enable_tls(&mut self, cluster: &str) -> Result<(), Failure> {
        let folder = self.directory.path().join("certs");
        for (action, more) in [
            ("init", ["--cluster", cluster].as_slice()),
            ("node", &["node", "--hosts", "127.0.0.1"]),
            ("client", &[PRINCIPAL]),
        ] {
            self.command("make certificates", |command| {
                command.args(["certs", action]).arg(&folder).args(more);
            })?;
        }
        let [ca, cert, key] =
            ["ca.crt", "node.crt", "node.key"].map(|it| folder.join(it).into_os_string());
        let own = ["crt", "key"].map(|end| folder.join(format!("{PRINCIPAL}.{end}")));
        tls::set_default(Some(Tls::new(&ca, &own[0], &own[1]).map_err(tls_failure)?));
        self.variables = vec![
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
        for at in 0..self.nodes.len() {
            let data = self.nodes[at].data.clone();
            self.command("format a data directory", |command| {
                command.arg("format").arg("--data").arg(&data);
            })?;
            self.start_node(at)?;
        }
        Ok(())
    }

    /// Starts a node that does not run, with the data that it has.
    pub(crate) fn start_node(&mut self, at: usize) -> Result<(), Failure> {
        let program = self.program.clone();
        let node = &mut self.nodes[at];
        let start = || -> io::Result<Child> {
            let output = File::create(&node.output)?;
            server_command(&program, &self.variables)
                .arg("run")
                .args(&self.settings)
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

    /// Starts all nodes again, with their data and these settings.
    pub(crate) fn restart(&mut self, nodes: &Nodes) -> Result<(), Failure> {
        self.settings = settings(nodes);
        (0..self.nodes.len()).try_for_each(|at| {
            self.kill_node(at);
            self.start_node(at)
        })
    }

    /// Kills a node and waits until it is gone.
    pub(crate) fn kill_node(&mut self, at: usize) {
        self.nodes[at].process = None;
    }

    /// Sends a signal to a node.
    pub(crate) fn signal_node(&self, at: usize, signal: Signal) {
        let process = self.nodes[at].process.as_ref();
        process
            .expect("only nodes that were started get signals")
            .send(signal);
    }

    /// Forms one cluster of all nodes.
    pub(crate) fn bootstrap(&self, name: &str, timeout: Duration) -> Result<(), Failure> {
        let nodes = self.addresses().join(",");
        let timeout = format!("{}s", timeout.as_secs().max(1));
        self.command("form a cluster", |command| {
            command.args(["--endpoints", &nodes, "--timeout", &timeout]);
            command.args(["bootstrap", "--name", name, "--nodes", &nodes]);
        })?;
        if self.variables.is_empty() {
            return Ok(());
        }
        self.command("grant a role", |command| {
            command.args(["--endpoints", &nodes, "--timeout", &timeout]);
            command.args(["access", "grant", PRINCIPAL, "admin", "*"]);
        })
    }

    /// The version that the server reports, such as `0.1.0 (4be1c02)`.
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

    fn command(&self, what: &str, arguments: impl FnOnce(&mut Command)) -> Result<(), Failure> {
        let run = || {
            let mut command = server_command(&self.program, &self.variables);
            arguments(&mut command);
            command.stdin(Stdio::null()).output()
        };
        let output = run().map_err(|error| Failure::of_path(what, &self.program, &error))?;
        if output.status.success() {
            return Ok(());
        }
        let printed = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        // If a node has ended, its output explains the failure best.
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

    /// Fails if a node has ended by itself.
    pub(crate) fn check_alive(&self) -> Result<(), Failure> {
        for (node, name) in self.nodes.iter().zip(1..) {
            if let Some(process) = node.process.as_ref().filter(|it| it.ended().is_some()) {
                let failure = Failure::new(Exit::NotReached, format!("node n{name} has ended"));
                return Err(failure.with("it said", last_lines(&process.log(), LINES_SHOWN)));
            }
        }
        Ok(())
    }

    /// The processor time that all nodes have used so far.
    pub(crate) fn cpu_time(&self) -> Option<Duration> {
        self.ids().map(|id| usage::cpu_time(&id)).sum()
    }

    /// Highest resident memory of any node, in bytes.
    pub(crate) fn resident_bytes_max(&self) -> Option<u64> {
        self.ids()
            .filter_map(|id| usage::resident_bytes_max(&id))
            .max()
    }

    /// How many bytes all nodes have written to disks so far. `None` if the kernel does not report it, or a node has
    /// ended.
    pub(crate) fn written_bytes(&self) -> Option<u64> {
        self.ids().map(|id| usage::written_bytes(&id)).sum()
    }

    fn ids(&self) -> impl Iterator<Item = String> + '_ {
        self.started().map(|process| process.id().to_string())
    }

    fn started(&self) -> impl Iterator<Item = &Process> {
        self.nodes.iter().filter_map(|node| node.process.as_ref())
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        // All processes are killed before the first is waited for.
        self.started().for_each(|it| it.send(Signal::KILL));
    }
}

fn settings(nodes: &Nodes) -> Vec<String> {
    [vec![CORES.to_owned()], nodes.arguments()].concat()
}

/// A command that runs the server. The server ends with this process, even if this process is killed.
///
/// The kernel ties the child to the *thread* that starts it, so start it on the main thread.
fn server_command(program: &Path, variables: &[(&str, OsString)]) -> Command {
    let mut command = Command::new(program);
    for name in Choice::VARIABLES {
        command.env_remove(name);
    }
    command
        .envs(variables.iter().cloned())
        .arg("--parent")
        .arg(getpid().as_raw_nonzero().to_string())
        // Ctrl-C is meant for the generator, which then ends its children in the right order.
        .process_group(0);
    command
}

/// The whole path of a server that the user named. A bare name would be looked up in PATH, and might find another.
fn named_program(path: &Path) -> Result<PathBuf, Failure> {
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
fn server_program() -> Result<PathBuf, Failure> {
    let own = std::env::current_exe()
        .map_err(|error| Failure::of_io("find the directory of this program", &error))?;
    let beside = own.with_file_name(SERVER);
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|folder| folder.join(SERVER));
    let mut candidates = std::iter::once(beside).chain(found);
    candidates
        .find(|candidate| candidate.is_file())
        .ok_or_else(|| no_server(&own))
}

/// The name of the server's program.
const SERVER: &str = "margay";

/// The remedy depends on whether the generator was built from source or installed.
fn no_server(own: &Path) -> Failure {
    let title = "the server `margay` is neither beside loadgen nor in PATH";
    let failure = Failure::new(Exit::Configuration, title).with("loadgen", own.display());
    let is_built_here = own.ancestors().any(|folder| folder.ends_with("target"));
    let failure = if is_built_here {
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
            port: Port::draw(1).expect("a port is free").remove(0),
        };
        Processes {
            nodes: vec![node],
            program: PathBuf::from("sh"),
            settings: Vec::new(),
            variables: Vec::new(),
            _owner: own(directory.path()).expect("it is new"),
            directory,
        }
    }

    #[test]
    fn nothing_is_left_when_the_run_ends() {
        let processes = processes("echo ready; exec cat /dev/zero > /dev/null");
        let directory = processes.directory().to_owned();
        let id = processes.ids().next().expect("one runs");
        assert_eq!(processes.check_alive(), Ok(()));
        assert!(processes.cpu_time().is_some());
        drop(processes);
        assert!(!directory.exists());
        assert!(!Path::new(&format!("/proc/{id}")).exists());
    }

    #[test]
    fn a_node_that_ended_is_named_with_its_last_words() {
        let processes = processes("echo M114 another cluster");
        processes.started().next().expect("it was started").wait();
        let failure = processes.check_alive().expect_err("it has ended");
        assert!(failure.to_string().contains("M114 another cluster"));
    }

    #[test]
    fn whoever_installed_the_generator_alone_is_not_told_to_build() {
        let told = |own: &str| no_server(Path::new(own)).to_string();
        let installed = told("/home/me/.cargo/bin/loadgen");
        assert!(!installed.contains("cargo build"), "{installed}");
        assert!(
            installed.contains("cargo install --locked --git URL margay"),
            "{installed}"
        );
        assert!(told("/src/margay/target/release/loadgen").contains("cargo build --release"));
    }
}
