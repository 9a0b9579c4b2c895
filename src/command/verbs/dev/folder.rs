//! Manages the folder of a `margay dev` cluster. The folder holds the data of all nodes, so that the same cluster can
//! be started again.
//!
//! ```text
//!   <folder>/dev.json      the *plan*: the main port of each node
//!   <folder>/lock          locked by the `dev` process that uses the folder
//!   <folder>/n1/ n2/ ...   the data directories of the nodes
//!   <folder>/n1.log ...    the output of the nodes
//!   <folder>/certs/        the certificates for `--tls`
//! ```
//!
//! The ports must be the same at each start, because the cluster stores the addresses of its nodes.
//!
//! `dev` refuses a folder that has files but no `dev.json`, because that folder belongs to something else.

use super::super::format::format;
use crate::local::data_directory::{io_failure, require_empty, require_formatted};
use crate::local::identity::random_incarnation;
use crate::local::{identity, runtime_failure};
use crate::terminal::counted;
use margay_client::input::{TEXT_BYTES_MAX, read_file};
use margay_engine::codes::{Code, Failure};
use margay_node::runtime::{DirectoryLock, listen};
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::fs;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The file whose presence marks a folder as belonging to `dev`.
const PLAN_FILE: &str = "dev.json";
/// The version of the format of `dev.json`.
const PLAN_SCHEMA: u32 = 1;
/// Number of nodes when the user sets none.
const NODES_DEFAULT: u16 = 3;
/// The first node's port when the user sets none. Other subcommands connect to this port by default.
const PORT_DEFAULT: u16 = 7400;

/// The command-line options that determine the folder and its cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct FolderOptions<'a> {
    /// The path of the folder, or `None` to create a temporary folder.
    pub(super) data: Option<&'a Path>,
    /// The number of nodes.
    pub(super) nodes: Option<u16>,
    /// The port of the first node.
    pub(super) port: Option<u16>,
    /// The value of `--listen`: the IP address that the nodes bind instead of 127.0.0.1.
    pub(super) listen: Option<IpAddr>,
    /// Whether a temporary folder is deleted when `dev` exits.
    pub(super) temporary: TempFolderPolicy,
}

/// Whether a temporary folder is deleted when `dev` exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TempFolderPolicy {
    /// The folder is deleted.
    Removed,
    /// The folder is kept.
    Kept,
}

/// A folder that belongs to `dev`, and is locked.
#[derive(Debug)]
pub(super) struct DevFolder {
    path: PathBuf,
    plan: Plan,
    state: FolderState,
    listen: Option<IpAddr>,
    _lock: DirectoryLock,
    /// Dropping this guard deletes the temporary folder, unless the user gave `--keep`. `None` if the folder is not
    /// temporary.
    _temporary: Option<TempDir>,
    /// Whether the folder will be deleted when `dev` exits.
    will_be_removed: bool,
}

/// Whether the folder had a `dev.json` when it was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FolderState {
    /// There was no `dev.json`, so the user is still free to choose other ports.
    New,
    /// There was a `dev.json`, so the ports are fixed.
    Existing,
}

/// The content of `dev.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Plan {
    schema: u32,
    ports: Vec<u16>,
}

/// The settings with which one node is started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DevNodeSpec {
    /// The name: `n1`, `n2`, ...
    pub(super) name: String,
    pub(super) address: SocketAddr,
    /// The address of the node's HTTP port. It is chosen anew at each start, by `http_ports::assign`.
    pub(super) http: Option<SocketAddr>,
    /// The value of `--listen`: the IP address that the node binds instead of 127.0.0.1.
    pub(super) listen: Option<IpAddr>,
    pub(super) data: PathBuf,
    pub(super) log: PathBuf,
    /// Further settings, as `KEY=VALUE`.
    pub(super) settings: Vec<String>,
}

impl DevFolder {
    /// Opens and locks the folder, and creates it if necessary. The caller should then call `require_free_ports`,
    /// followed by [`Self::write_plan`].
    ///
    /// # Errors
    /// Fails if the folder has files but no valid `dev.json`, if another `dev` process uses it, or if its cluster does
    /// not match the options.
    pub(super) fn open(options: FolderOptions<'_>) -> Result<Self, Failure> {
        let temporary = match options.data {
            Some(_) => None,
            None => Some(temporary(options.temporary)?),
        };
        let given = temporary.as_ref().map(TempDir::path).or(options.data);
        let path = given.expect("a folder is given or was made").to_owned();
        let stored_plan = read_plan(&path)?;
        if stored_plan.is_none() {
            require_empty(&path)?;
        }
        let lock = DirectoryLock::acquire(&path).map_err(runtime_failure)?;
        let (plan, state) = match stored_plan {
            Some(plan) => (plan.require_match(&path, options)?, FolderState::Existing),
            None => (Plan::new(options), FolderState::New),
        };
        Ok(Self {
            // Make the path absolute, so that the nodes' command lines work from any working directory.
            path: path
                .canonicalize()
                .map_err(|error| io_failure(&path, &error))?,
            plan,
            state,
            listen: options.listen,
            _lock: lock,
            will_be_removed: temporary.is_some() && options.temporary == TempFolderPolicy::Removed,
            _temporary: temporary,
        })
    }

    /// Returns the path of the folder.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether the folder will be deleted when `dev` exits.
    pub(super) fn will_be_removed(&self) -> bool {
        self.will_be_removed
    }

    /// Returns a spec for each node. `http` and `settings` are left empty for the caller to fill in.
    pub(super) fn node_specs(&self) -> Vec<DevNodeSpec> {
        let ports = self.plan.ports.iter().zip(1..);
        let spec = |(port, number): (&u16, usize)| DevNodeSpec {
            name: format!("n{number}"),
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, *port)),
            http: None,
            listen: self.listen,
            settings: Vec::new(),
            data: self.path.join(format!("n{number}")),
            log: self.path.join(format!("n{number}.log")),
        };
        ports.map(spec).collect()
    }

    /// Checks that the ports of the nodes are free.
    ///
    /// # Errors
    /// Returns `ListenRefused` or `PermissionDenied` for the first port that is not available.
    pub(super) fn require_free_ports(&self) -> Result<(), Failure> {
        for spec in self.node_specs() {
            if let Err(error) = listen(listen_address(spec.address, self.listen)) {
                return Err(bind_failure(&spec, self.state, &error));
            }
        }
        Ok(())
    }

    /// Writes `dev.json` if the folder is new.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub(super) fn write_plan(&self) -> Result<(), Failure> {
        match self.state {
            FolderState::New => self.plan.write(&self.path),
            FolderState::Existing => Ok(()),
        }
    }

    /// Formats the data directories that are not formatted yet.
    ///
    /// # Errors
    /// Fails if a directory cannot be used. Also fails if one directory is missing or unformatted while another already
    /// belongs to a cluster.
    pub(super) fn format_nodes(&self) -> Result<(), Failure> {
        let (mut missing, mut is_formed) = (Vec::new(), false);
        for spec in self.node_specs() {
            match require_formatted(&spec.data) {
                Ok(_) => is_formed |= !identity::read(&spec.data)?.cluster.is_zero(),
                Err(failure) if failure.code() == Code::NotFormatted => missing.push(spec.data),
                Err(failure) => return Err(failure),
            }
        }
        if is_formed && let Some(data) = missing.first() {
            return Err(Failure::new(Code::NotFormatted)
                .with("directory", data.display())
                .with("reason", "the cluster was formed with a node there")
                .remedy("put the directory back, or start over in another folder"));
        }
        for data in &missing {
            let incarnation = random_incarnation().map_err(|error| {
                Failure::new(Code::KernelRefused)
                    .with("call", "draw the name of a node")
                    .with("reason", error)
            })?;
            format(data, incarnation)?;
        }
        Ok(())
    }
}

impl Plan {
    fn new(options: FolderOptions<'_>) -> Self {
        let first = options.port.unwrap_or(PORT_DEFAULT);
        let count = options.nodes.unwrap_or(NODES_DEFAULT);
        Self {
            schema: PLAN_SCHEMA,
            ports: (first..).take(usize::from(count)).collect(),
        }
    }

    /// Returns this plan, or fails if `-n` or `--port` contradicts it.
    fn require_match(self, path: &Path, options: FolderOptions<'_>) -> Result<Self, Failure> {
        let refused = |option: &'static str, value: u16, reason: String| {
            Failure::new(Code::ValueRefused)
                .with("option", format!("{option} {value}"))
                .with("folder", path.display())
                .with("reason", reason)
                .remedy(format!(
                    "leave {option} out, or start over in another folder"
                ))
        };
        let count = self.ports.len();
        if let Some(nodes) = options.nodes.filter(|nodes| usize::from(*nodes) != count) {
            return Err(refused(
                "-n",
                nodes,
                format!("its cluster has {}", counted(count, "node")),
            ));
        }
        let first = self.ports.first().copied();
        if let Some(port) = options.port.filter(|port| Some(*port) != first) {
            let ports: Vec<String> = self.ports.iter().map(u16::to_string).collect();
            let reason = format!("its nodes keep their ports {}", ports.join(" "));
            return Err(refused("--port", port, reason));
        }
        Ok(self)
    }

    fn write(&self, path: &Path) -> Result<(), Failure> {
        let file = path.join(PLAN_FILE);
        let text = serde_json::to_string(self).expect("a plan has keys of text");
        fs::write(&file, text).map_err(|error| io_failure(&file, &error))
    }
}

/// Returns the address to bind: `address`, with its IP replaced by `listen` (the value of `--listen`) if that is given.
pub(super) fn listen_address(address: SocketAddr, listen: Option<IpAddr>) -> SocketAddr {
    SocketAddr::new(listen.unwrap_or(address.ip()), address.port())
}

/// Reads the `dev.json` of a folder. Returns `None` if there is no such file.
fn read_plan(path: &Path) -> Result<Option<Plan>, Failure> {
    let file = path.join(PLAN_FILE);
    let text = match read_file(&file, TEXT_BYTES_MAX) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io_failure(&file, &error)),
    };
    let malformed = |reason: &dyn Display| {
        Failure::new(Code::FileMalformed)
            .with("file", file.display())
            .with("reason", reason)
            .remedy("start over in another folder")
    };
    let plan: Plan = serde_json::from_slice(&text).map_err(|error| malformed(&error))?;
    if plan.schema > PLAN_SCHEMA {
        return Err(Failure::new(Code::NewerFormat)
            .with("file", file.display())
            .with("format", plan.schema)
            .with("known", format!("up to {PLAN_SCHEMA} by this binary"))
            .remedy("use the version that wrote it, or a later one"));
    }
    if plan.ports.is_empty() {
        return Err(malformed(&"it names no port"));
    }
    Ok(Some(plan))
}

fn temporary(policy: TempFolderPolicy) -> Result<TempDir, Failure> {
    tempfile::Builder::new()
        .prefix("margay-dev-")
        .disable_cleanup(policy == TempFolderPolicy::Kept)
        .tempdir()
        .map_err(|error| io_failure(&std::env::temp_dir(), &error))
}

/// Builds the failure for a node whose port could not be bound.
fn bind_failure(spec: &DevNodeSpec, state: FolderState, error: &io::Error) -> Failure {
    let failure = |code| {
        Failure::new(code)
            .with("node", &spec.name)
            .with("listen", listen_address(spec.address, spec.listen))
    };
    if error.kind() == ErrorKind::AddrInUse {
        failure(Code::ListenRefused)
            .with("reason", "the port is in use")
            .remedy("stop what listens there (ss -ltnp shows it),")
            .remedy(match state {
                FolderState::New => "or use other ports: margay dev --port 7500",
                FolderState::Existing => {
                    "or start over in another folder: a cluster keeps its ports"
                }
            })
    } else if error.kind() == ErrorKind::PermissionDenied {
        failure(Code::PermissionDenied).remedy("use ports above 1023: --port")
    } else {
        failure(Code::ListenRefused).with("reason", error)
    }
}

#[cfg(test)]
#[path = "folder_tests.rs"]
mod tests;
