//! `margay dev`: runs a whole cluster on this host, in the foreground, until Ctrl-C.
//!
//! 1. It opens the cluster's folder, checks the ports, and starts the nodes.
//! 2. It runs the startup *stages*: wait for the nodes to answer, bootstrap the cluster, create keyspaces, start the
//!    doors, and wait until the cluster is healthy.
//! 3. It watches the nodes until a signal such as Ctrl-C asks it to stop, or no node is left.
//! 4. It stops the doors and the nodes. A temporary folder is deleted, unless `--keep` is given.
//!
//! Each stage is safe to repeat, so starting with the same folder continues the same cluster. If a node exits before
//! the cluster is healthy, `dev` stops. If a node exits later, `dev` reports it and keeps the others running, because
//! people use `dev` to see how a cluster behaves without one of its nodes.
//!
//! A *keyspace* is a named set of Raft groups that run the same state machine (*machine* for short). A *door* is a
//! proxy in front of the cluster: the etcd proxy or the JSON gateway.

mod door;
mod folder;
mod http_ports;
mod nodes;
mod own_machines;
mod report;
mod tls;

use super::bootstrap::Bootstrap;
use crate::cluster::{ClusterSnapshot, Overview, endpoint_failure};
use crate::local::runtime_failure;
use crate::terminal::{Console, Globals, Outcome, counted, refused, shell_word, version};
use clap::Args;
use door::{Api, DevDoor};
use folder::{DevFolder, DevNodeSpec, FolderOptions, TempFolderPolicy};
use margay_client::operator::{Deadline, PAUSE, ask, keyspace_create, try_version_of_all};
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_json::Catalog;
use margay_node::runtime::Signals;
use margay_wire::admin::{KeyspaceCreate, KeyspaceCreated, KeyspaceRefusal, NodeInfoRequest};
use margay_wire::genesis::NODES_MAX;
use nodes::DevNodes;
use report::{Report, ReportNode, text};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use tls::DevTls;

/// Name of the cluster.
const CLUSTER_NAME: &str = "dev";
/// The general key-value keyspace. It is named `kv`, but runs the built-in machine `map`. It is created without
/// `--spread`, so `margay kv` keeps all keys in its first group, and can list them in order.
const KEY_VALUE: Keyspace = Keyspace {
    groups: 4,
    ..Keyspace::new("kv", "map")
};
/// The keyspace for `margay lock`.
const LOCKS: Keyspace = Keyspace::new("locks", "lock");
/// The keyspace for `margay queue`.
const QUEUES: Keyspace = Keyspace::new("queues", "queue");
/// The keyspace for the `margay kv` examples that `dev` prints. It runs the machine `kv`, which supports `--ttl`.
const DEMO: Keyspace = Keyspace::new("demo", "kv");
/// The note that is printed if the binary was built without optimisations.
const UNOPTIMISED: &str = "this build is not optimised: fine for trying things out, not for benchmarks; \
                           `cargo build --release` makes the fast one";
/// The timeout that `retry_stage` passes to each attempt. Signals and exited nodes are noticed between attempts.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for all stages together. A longer `--timeout` overrides it.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval at which `watch` checks for exited nodes.
const WATCH_INTERVAL: Duration = Duration::from_millis(200);
/// The upper limit of `--port` and `--http-port`. It leaves enough higher ports for the other nodes.
const PORT_MAX: i64 = u16::MAX as i64 - NODES_MAX as i64;

/// Start a cluster on this host, and run it until Ctrl-C
#[derive(Args, Debug)]
#[command(
    after_help = "With --tls, it makes certificates in its folder, and the nodes require them."
)]
pub(crate) struct Dev {
    /// Number of nodes [default: 3]
    #[arg(short = 'n', long = "nodes", value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=NODES_MAX as i64))]
    nodes: Option<u16>,

    /// Keep the cluster in this folder, for later [default: a temporary one]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,

    /// Do not delete the temporary folder
    #[arg(long)]
    keep: bool,

    /// Port of the first node; the others use the next ones [default: 7400]
    #[arg(long, value_name = "PORT")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=PORT_MAX))]
    port: Option<u16>,

    /// Its HTTP port [default: the first free one from --port + 80]
    #[arg(long, value_name = "PORT")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=PORT_MAX))]
    http_port: Option<u16>,

    /// 0.0.0.0 or :: opens all its ports to the network, as a container needs
    #[arg(long, value_name = "IP", value_parser = parse_wildcard_ip)]
    listen: Option<IpAddr>,

    /// Serve the API of etcd, too [default: 127.0.0.1:2379, or at --listen]
    #[cfg(feature = "etcd")]
    #[arg(long, value_name = "IP:PORT", value_parser = crate::local::door::address)]
    etcd: Option<Option<std::net::SocketAddr>>,

    /// Serve JSON over HTTP, too [default: 127.0.0.1:7580, or at --listen]
    #[arg(long, value_name = "IP:PORT", value_parser = crate::local::door::address)]
    gateway: Option<Option<std::net::SocketAddr>>,
}

/// A keyspace that `dev` creates.
#[derive(Clone, Copy)]
struct Keyspace {
    name: &'static str,
    machine: &'static str,
    groups: u32,
}

/// The reason why the startup was aborted.
enum StartAbort {
    /// A signal has asked `dev` to stop.
    Interrupted,
    /// A stage failed.
    Failed(Failure),
}

/// The state that the stages of the startup share.
struct Startup<'a> {
    console: &'a Console,
    signals: &'a Signals,
    nodes: &'a mut DevNodes,
    doors: &'a mut [DevDoor],
    tls: Option<DevTls>,
    endpoints: Vec<String>,
    deadline: Deadline,
}

impl Dev {
    /// Formats the options `--listen`, `--etcd` and `--gateway`, if given, for the printed command that restarts the
    /// cluster. That command must repeat them, because the folder does not store them. Each option is preceded by a
    /// space.
    fn unstored_options(&self) -> String {
        let listen = self
            .listen
            .map(|ip| format!(" --listen {ip}"))
            .unwrap_or_default();
        self.doors().fold(listen, |all, (api, address)| {
            let address = shell_word::quoted(&address.to_string());
            format!("{all} {} {address}", api.option_and_defaults().0)
        })
    }

    /// Returns the API and the listen address of each door that the command line asks for.
    fn doors(&self) -> impl Iterator<Item = (Api, std::net::SocketAddr)> {
        let wanted = [
            #[cfg(feature = "etcd")]
            (Api::Etcd, self.etcd),
            (Api::Gateway, self.gateway),
        ];
        wanted.into_iter().filter_map(|(api, address)| {
            Some((
                api,
                address?.unwrap_or(folder::listen_address(
                    api.option_and_defaults().1,
                    self.listen,
                )),
            ))
        })
    }

    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
    ) -> Outcome {
        let has_tls = tls::is_wanted(globals)?;
        let signals = Signals::block_with_hangup().map_err(runtime_failure)?;
        let doors = self
            .doors()
            .map(|it| DevDoor::bind(it, self.listen, globals));
        let mut doors = doors.collect::<Result<Vec<DevDoor>, Failure>>()?;
        let folder = DevFolder::open(FolderOptions {
            data: self.data.as_deref(),
            nodes: self.nodes,
            port: self.port,
            listen: self.listen,
            temporary: if self.keep {
                TempFolderPolicy::Kept
            } else {
                TempFolderPolicy::Removed
            },
        })?;
        folder.require_free_ports()?;
        folder.write_plan()?;
        folder.format_nodes()?;
        let mut specs = folder.node_specs();
        http_ports::assign(&mut specs, self.http_port);
        let tls = has_tls.then(|| DevTls::provide(folder.path(), CLUSTER_NAME, &mut specs));
        let tls = tls.transpose()?;
        self.greet(console, &folder, &specs, tls.as_ref());
        let endpoints = specs.iter().map(|spec| spec.address.to_string());
        let endpoints: Vec<String> = endpoints.collect();
        let mut nodes = DevNodes::start(specs, globals)?;
        let startup = Startup {
            console,
            signals: &signals,
            nodes: &mut nodes,
            doors: &mut doors,
            tls,
            endpoints,
            deadline: Deadline::after(START_TIMEOUT.max(globals.timeout())),
        };
        let outcome =
            match startup.run_stages(&folder, catalog) {
                Ok(report) => {
                    console.result(&report, |report| text(report, &folder, catalog));
                    watch(console, &signals, &mut nodes)
                }
                Err(StartAbort::Interrupted) => Ok(Exit::Done),
                Err(StartAbort::Failed(failure)) if folder.will_be_removed() => Err(failure
                    .remedy("margay dev --keep   keeps the folder with the logs of all nodes")),
                Err(StartAbort::Failed(failure)) => Err(failure),
            };
        let outcome = doors
            .into_iter()
            .fold(outcome, |all, it| it.stop().and(all));
        let stopped = nodes.stop(&signals);
        let exit = outcome?;
        stopped?;
        console.note(&farewell(
            &folder,
            &(self.unstored_options() + if has_tls { " --tls" } else { "" }),
        ));
        Ok(exit)
    }

    /// Prints the first line of output, followed by any warnings about an unoptimised build or exposed ports.
    fn greet(
        &self,
        console: &Console,
        folder: &DevFolder,
        specs: &[DevNodeSpec],
        tls: Option<&DevTls>,
    ) {
        console.note(&greeting(folder, specs));
        if !margay_node::IS_OPTIMISED {
            console.note(UNOPTIMISED);
        }
        if let Some(ip) = self.listen {
            let what = tls.map_or("do everything", |_| "read the page and the metrics");
            console.note(&format!(
                "listening on {ip}: whoever reaches this host can {what}"
            ));
        }
    }
}

impl Startup<'_> {
    fn run_stages(mut self, folder: &DevFolder, catalog: &Catalog) -> Result<Report, StartAbort> {
        for endpoint in self.endpoints.clone() {
            self.retry_stage(|_, attempt| {
                ask(&endpoint, &NodeInfoRequest, attempt).map_err(endpoint_failure)
            })?;
        }
        self.print_stage(&format!(
            "started {}",
            counted(self.endpoints.len(), "node")
        ));
        let bootstrap =
            Bootstrap::new(CLUSTER_NAME, &self.endpoints).map_err(StartAbort::Failed)?;
        let formed =
            self.retry_stage(|startup, attempt| bootstrap.form(startup.console, attempt))?;
        let cluster = formed.cluster().to_string();
        self.print_stage(&format!("cluster {CLUSTER_NAME} {cluster}"));
        let (keyspace, locks) = (self.create(KEY_VALUE)?, self.create(LOCKS)?);
        let queues = self.create(QUEUES)?;
        let [etcd, gateway] = self.open_doors(catalog)?;
        let mut custom = Vec::new();
        for name in own_machines::described_names(catalog) {
            custom.extend(self.create(Keyspace::new(name, name))?);
        }
        // Create the demo keyspace last, because groups are numbered in order of creation, and scripts rely on the
        // numbers of the other keyspaces' groups. Skip it if the binary registers a custom machine named `demo` or
        // `kv`.
        let demo = match catalog.is_own(DEMO.name) || catalog.is_own(DEMO.machine) {
            true => None,
            false => self.create(DEMO)?,
        };
        self.retry_stage(|startup, attempt| require_healthy(&startup.endpoints, attempt))?;
        self.print_stage("all is well");
        Ok(Report {
            cluster,
            name: CLUSTER_NAME,
            folder: folder.path().display().to_string(),
            keyspace,
            locks,
            queues,
            own: custom,
            etcd,
            gateway,
            tls: self.tls,
            nodes: self.nodes.iter().map(ReportNode::new).collect(),
            endpoints: self.endpoints,
            elapsed_ms: self.deadline.elapsed().as_millis(),
            demo,
        })
    }

    /// Starts the requested doors. Returns the URL of the etcd door and the URL of the gateway, in that order.
    fn open_doors(&mut self, catalog: &Catalog) -> Result<[Option<String>; 2], StartAbort> {
        let [mut etcd, mut gateway] = [None, None];
        for door in std::mem::take(&mut self.doors) {
            let url = self.retry_stage(|startup, _| door.open(&startup.endpoints, catalog))?;
            let (what, slot) = match door.api() == Api::Gateway {
                true => ("gateway", &mut gateway),
                false => ("keyspace etcd: machine kv,", &mut etcd),
            };
            self.print_stage(&format!("{what} at {url}"));
            *slot = Some(url);
        }
        Ok([etcd, gateway])
    }

    /// Runs `create_keyspace` as a stage, and prints the outcome. Returns the keyspace's name, or `None` if it was
    /// skipped.
    fn create(&mut self, wanted: Keyspace) -> Result<Option<&'static str>, StartAbort> {
        let (name, machine, groups) = (wanted.name, wanted.machine, wanted.groups);
        let keyspace = self
            .retry_stage(|startup, attempt| create_keyspace(&startup.endpoints, wanted, attempt))?;
        self.print_stage(&match (keyspace, groups) {
            (Some(_), 1) => format!("keyspace {name}: machine {machine}"),
            (Some(_), _) => format!("keyspace {name}: {groups} groups, machine {machine}"),
            (None, _) => format!(
                "no new keyspace {name}: the name is in use, or there is no machine {machine}"
            ),
        });
        Ok(keyspace)
    }

    /// Retries a stage after transient failures, until it succeeds or the startup times out. Aborts if a node exits or
    /// a signal arrives.
    fn retry_stage<T>(
        &mut self,
        mut attempt: impl FnMut(&Self, Deadline) -> Result<T, Failure>,
    ) -> Result<T, StartAbort> {
        loop {
            let is_signalled = self.signals.wait_timeout(PAUSE);
            if is_signalled.map_err(|error| StartAbort::Failed(runtime_failure(error)))? {
                return Err(StartAbort::Interrupted);
            }
            if let Some(ended) = self.nodes.take_ended().into_iter().next() {
                return Err(StartAbort::Failed(ended.failure()));
            }
            let failure = match attempt(self, Deadline::after(ATTEMPT_TIMEOUT)) {
                Ok(done) => return Ok(done),
                Err(failure) => failure,
            };
            if !is_transient(&failure) || self.deadline.left().is_none() {
                return Err(StartAbort::Failed(failure));
            }
        }
    }

    /// Prints a line of progress, with the time since the startup began.
    fn print_stage(&self, text: &str) {
        let seconds = self.deadline.elapsed().as_secs_f32();
        self.console.note(&format!("{text:<60} [{seconds:.1} s]"));
    }
}

impl Keyspace {
    const fn new(name: &'static str, machine: &'static str) -> Self {
        Self {
            name,
            machine,
            groups: 1,
        }
    }
}

/// Parses `--listen`, which must be a wildcard address. The nodes always reach each other at 127.0.0.1, so that a
/// folder stays usable when the address of its container changes.
fn parse_wildcard_ip(text: &str) -> Result<IpAddr, &'static str> {
    let ip = text.trim_matches(['[', ']']).parse().ok();
    ip.filter(IpAddr::is_unspecified)
        .ok_or("write 0.0.0.0, or :: for IPv6 too; --port chooses the ports")
}

/// Returns whether another attempt may succeed after this failure.
fn is_transient(failure: &Failure) -> bool {
    matches!(failure.exit(), Exit::NotReached | Exit::OutcomeUnknown)
}

/// Creates a keyspace if it does not exist, and returns its name.
///
/// Returns `None` if the cluster refuses because the machine is unknown, or because a different keyspace has the name.
/// Any other refusal also yields `None`, except for the keyspace `KEY_VALUE`, where it is an error.
fn create_keyspace(
    endpoints: &[String],
    wanted: Keyspace,
    attempt: Deadline,
) -> Result<Option<&'static str>, Failure> {
    let (name, machine, groups) = (wanted.name, wanted.machine, wanted.groups);
    // Ask which version of the machine to create. After a transient failure, let the caller retry: the fallback,
    // version 1, lacks commands that the printed examples use.
    let version = try_version_of_all(endpoints, machine, attempt);
    let machine_version = match version.map_err(endpoint_failure) {
        Err(failure) if is_transient(&failure) => return Err(failure),
        version => version.unwrap_or(1),
    };
    let request = KeyspaceCreate {
        name: name.to_owned(),
        machine: machine.to_owned(),
        machine_version,
        options: Vec::new(),
        groups,
        replicas: 0,
    };
    let time = attempt.left().unwrap_or_default();
    let answer = keyspace_create(endpoints, &request, time).map_err(endpoint_failure)?;
    match answer {
        KeyspaceCreated::Created(_) | KeyspaceCreated::Existed(_) => Ok(Some(name)),
        // `Exists` can mean that the user has recreated the keyspace with other settings.
        KeyspaceCreated::Refused(KeyspaceRefusal::UnknownMachine | KeyspaceRefusal::Exists) => {
            Ok(None)
        }
        // Keyspaces other than `KEY_VALUE` are optional. They may be refused in a folder from an older release, or if
        // the binary has a custom machine named `lock` or `queue`.
        KeyspaceCreated::Refused(_) if name != KEY_VALUE.name => Ok(None),
        KeyspaceCreated::Refused(_) => Err(refused::keyspace(name)
            .because(format!(
                "it cannot be created with {}",
                counted(groups as usize, "group")
            ))
            .remedy(format!(
                "margay keyspace create {name} --machine {machine} --groups {groups}   says why"
            ))),
    }
}

fn require_healthy(endpoints: &[String], attempt: Deadline) -> Result<(), Failure> {
    let overview = Overview::new(&ClusterSnapshot::of(endpoints, attempt)?);
    match overview.health.first() {
        None => Ok(()),
        Some(reason) => Err(Failure::new(Code::TimedOut)
            .with("reason", format!("M{} {}", reason.code, reason.text))
            .remedy("margay health   shows all that is wrong")),
    }
}

/// Waits until a signal arrives or no node is left, and reports each node that exits in the meantime. Returns the exit
/// code of the last failure that it reported, or `Exit::Done` if there was none.
fn watch(console: &Console, signals: &Signals, nodes: &mut DevNodes) -> Outcome {
    let mut exit = Exit::Done;
    while !signals
        .wait_timeout(WATCH_INTERVAL)
        .map_err(runtime_failure)?
    {
        for ended in nodes.take_ended() {
            let failure = ended.failure_with_restart_hint();
            console.print_failure(&failure);
            exit = failure.exit();
        }
        if !nodes.is_any_running() {
            console.note("no node is running any more");
            break;
        }
    }
    Ok(exit)
}

fn greeting(folder: &DevFolder, specs: &[DevNodeSpec]) -> String {
    let retention = if folder.will_be_removed() {
        "removed at the end, unless --keep"
    } else {
        "kept"
    };
    format!(
        "margay {}   {} on this host   folder {} ({retention})",
        version(),
        counted(specs.len(), "node"),
        folder.path().display()
    )
}

/// Returns the last line of output. `extra_options` holds the options to append to the command that restarts the
/// cluster.
fn farewell(folder: &DevFolder, extra_options: &str) -> String {
    let path = shell_word::quoted(&folder.path().to_string_lossy());
    if folder.will_be_removed() {
        format!("all nodes stopped; {path} removed")
    } else {
        program::rename_commands(&format!(
            "all nodes stopped; margay dev --data {path}{extra_options}   starts the same cluster again"
        ))
    }
}
