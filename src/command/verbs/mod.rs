//! Dispatches the subcommands of `margay`, which the code calls *verbs*. The modules below implement them.
//!
//! ```text
//!   format run dev check      work on this host: its data directory, settings and server
//!   inspect                   reads the files of a stopped node, and writes nothing
//!   explain generate certs    need no cluster
//!   config machine backup     work locally or with a cluster, depending on their arguments
//!   gateway etcd              serve other protocols, as clients of a cluster
//!   all others                send requests to the nodes of a cluster, and print the answers
//! ```

mod access;
mod audit;
mod backup;
mod bootstrap;
mod call;
mod certs;
mod change;
mod check;
mod config;
mod debug;
mod dev;
mod door_start;
#[cfg(feature = "etcd")]
mod etcd;
mod explain;
mod format;
mod gateway;
mod generate;
mod group;
mod health;
mod inspect;
mod keyspace;
mod kv;
mod lock;
mod machine;
mod node;
mod queue;
mod recover;
mod run;
mod session;
mod status;
mod upgrade;

use crate::terminal::{Console, Globals, Outcome};
use clap::Subcommand;

pub(crate) use inspect::GroupValidator;
pub use run::PreparedNode;
pub(crate) use run::ServeFn;

/// The parts of the program that depend on the state machines that are built into the binary.
#[derive(Clone, Copy)]
pub struct Program<'a> {
    /// Runs the shards of a node until the node stops.
    pub serve: &'a ServeFn<'a>,
    /// Checks whether this binary can run the state machine of a Raft group that is stored on disk.
    pub validate_group: &'a GroupValidator<'a>,
    /// The registry of the binary's state machines. The backup of a stopped node needs it, for example.
    pub machines: &'a margay_machine::Registry,
    /// The descriptions of the state machines, used to convert their operations to and from JSON.
    pub catalog: &'a margay_json::Catalog,
    /// The version of the application, if it has one.
    pub version: Option<&'static str>,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    // The manual page lists the subcommands in this order. `help.rs` defines their order in `--help`.
    Dev(dev::Dev),
    Kv(kv::Kv),
    Lock(lock::Lock),
    Queue(queue::Queue),
    Call(call::Call),
    Query(call::Query),
    Listen(call::Listen),
    Machine(machine::Machine),
    Gateway(gateway::Gateway),
    #[cfg(feature = "etcd")]
    Etcd(etcd::Etcd),
    Keyspace(keyspace::Keyspace),
    Status(status::Status),
    Health(health::Health),
    Node(node::Node),
    Group(group::Group),
    Session(session::Session),
    Change(change::Change),
    Backup(backup::Backup),
    Restore(backup::Restore),
    Recover(recover::Recover),
    Format(format::Format),
    Run(run::Run),
    Bootstrap(bootstrap::Bootstrap),
    Certs(certs::Certs),
    Access(access::Access),
    Audit(audit::Audit),
    Check(check::Check),
    Config(config::Config),
    Upgrade(upgrade::Upgrade),
    Inspect(inspect::Inspect),
    Debug(debug::Diagnose),
    Generate(generate::Generate),
    Explain(explain::Explain),
}

impl Verb {
    pub(crate) fn execute(
        self,
        console: &Console,
        globals: &Globals,
        program: Program<'_>,
        clap_definition: fn() -> clap::Command,
    ) -> Outcome {
        let catalog = program.catalog;
        match self {
            Self::Format(format) => format.execute(console, globals),
            Self::Run(run) => run.execute(console, globals, program.serve),
            Self::Dev(dev) => dev.execute(console, globals, catalog),
            Self::Bootstrap(bootstrap) => bootstrap.execute(console, globals),
            Self::Keyspace(keyspace) => keyspace.execute(console, globals, catalog),
            Self::Kv(kv) => kv.execute(console, globals),
            Self::Lock(lock) => lock.execute(console, globals),
            Self::Queue(queue) => queue.execute(console, globals),
            Self::Call(call) => call.execute(console, globals, catalog),
            Self::Query(query) => query.execute(console, globals, catalog),
            Self::Listen(listen) => listen.execute(console, globals, catalog),
            Self::Machine(machine) => machine.execute(console, globals, catalog, program.machines),
            Self::Gateway(gateway) => gateway.execute(console, globals, catalog),
            #[cfg(feature = "etcd")]
            Self::Etcd(etcd) => etcd.execute(console, globals, catalog),
            Self::Status(status) => status.execute(console, globals),
            Self::Health(health) => health.execute(console, globals),
            Self::Upgrade(upgrade) => upgrade.execute(console, globals),
            Self::Node(node) => node.execute(console, globals),
            Self::Group(group) => group.execute(console, globals),
            Self::Session(session) => session.execute(console, globals),
            Self::Change(change) => change.execute(console, globals),
            Self::Backup(backup) => backup.execute(console, globals, program.machines),
            Self::Restore(restore) => restore.execute(console, globals, catalog, program.machines),
            Self::Recover(recover) => recover.execute(console, globals),
            Self::Certs(certs) => certs.execute(console, globals),
            Self::Access(access) => access.execute(console, globals),
            Self::Audit(audit) => audit.execute(console, globals),
            Self::Config(config) => config.execute(console, globals),
            Self::Check(check) => check.execute(console, globals),
            Self::Generate(generate) => generate.execute(console, globals, clap_definition),
            Self::Debug(debug) => debug.execute(console, globals),
            Self::Explain(explain) => explain.execute(console),
            Self::Inspect(inspect) => inspect.execute(console, globals, program.validate_group),
        }
    }

    /// Returns whether the subcommand reads a node's configuration file, and so accepts `--config`.
    pub(crate) const fn reads_config_file(&self) -> bool {
        match self {
            Self::Format(_) | Self::Run(_) | Self::Dev(_) | Self::Check(_) | Self::Inspect(_) => {
                true
            }
            #[cfg(feature = "etcd")]
            Self::Etcd(_) => false,
            Self::Config(config) => config.reads_node_config(),
            Self::Generate(generate) => generate.reads_file(),
            Self::Bootstrap(_)
            | Self::Keyspace(_)
            | Self::Kv(_)
            | Self::Queue(_)
            | Self::Call(_)
            | Self::Query(_)
            | Self::Listen(_)
            | Self::Gateway(_)
            | Self::Lock(_)
            | Self::Status(_)
            | Self::Health(_)
            | Self::Node(_)
            | Self::Group(_)
            | Self::Session(_)
            | Self::Change(_)
            | Self::Backup(_)
            | Self::Restore(_)
            | Self::Recover(_)
            | Self::Upgrade(_)
            | Self::Certs(_)
            | Self::Access(_)
            | Self::Audit(_)
            | Self::Machine(_)
            | Self::Debug(_)
            | Self::Explain(_) => false,
        }
    }

    /// Returns whether the subcommand is `run`, `gateway` or `etcd`, which serve until they are stopped.
    pub(crate) const fn is_server(&self) -> bool {
        #[cfg(feature = "etcd")]
        if matches!(self, Self::Etcd(_)) {
            return true;
        }
        matches!(self, Self::Run(_) | Self::Gateway(_))
    }

    /// Returns whether the subcommand is a client of nodes that it has not started itself. Unlike `asks_cluster`, this
    /// includes the subcommands that take the nodes' addresses as arguments instead of from `--endpoints`.
    pub(crate) const fn is_client(&self) -> bool {
        self.asks_cluster() || matches!(self, Self::Node(_) | Self::Bootstrap(_))
    }

    /// Returns whether the subcommand sends requests to the nodes of `--endpoints`.
    pub(crate) const fn asks_cluster(&self) -> bool {
        match self {
            Self::Node(node) => node.asks_endpoints(),
            #[cfg(feature = "etcd")]
            Self::Etcd(_) => true,
            Self::Lock(lock) => lock.asks_cluster(),
            Self::Keyspace(_)
            | Self::Kv(_)
            | Self::Queue(_)
            | Self::Call(_)
            | Self::Query(_)
            | Self::Listen(_)
            | Self::Gateway(_)
            | Self::Status(_)
            | Self::Health(_)
            | Self::Group(_)
            | Self::Session(_)
            | Self::Change(_)
            | Self::Restore(_)
            | Self::Access(_)
            | Self::Audit(_)
            | Self::Debug(_)
            | Self::Recover(_) => true,
            Self::Backup(backup) => backup.asks_cluster(),
            Self::Upgrade(upgrade) => upgrade.asks_cluster(),
            Self::Config(config) => config.asks_cluster(),
            Self::Machine(machine) => machine.asks_cluster(),
            Self::Format(_)
            | Self::Run(_)
            | Self::Dev(_)
            | Self::Bootstrap(_)
            | Self::Certs(_)
            | Self::Check(_)
            | Self::Generate(_)
            | Self::Explain(_)
            | Self::Inspect(_) => false,
        }
    }
}
