//! `margay run`: runs a node in the foreground, until it is asked to stop.
//!
//! ```text
//!   read settings ──> check data directory ──> lock it ──> read identity ──> wait for addresses ──> start shards
//! ```
//!
//! The shards are the node's per-core threads. `margay::Server` starts them, because it knows the application's state
//! machines.
//!
//! A node that belongs to no cluster is *blank*. It waits for `margay bootstrap`, `node join` or `node replace`, unless
//! its settings let it *found* (form) a cluster automatically.
//!
//! The node's data is changed only after the checks in the diagram have passed. The exception is a node that may found
//! a cluster: it formats an empty directory first.

mod child;
mod child_command;
pub(super) mod cluster_name;
mod departed_founders;
mod founding;
pub(super) mod services;
#[cfg_attr(
    not(feature = "etcd"),
    expect(dead_code, reason = "only a door creates a store")
)]
mod store_permit;
mod wait_logger;

use crate::local::capacity::ShardPlan;
use crate::local::checkpoint_reserve;
use crate::local::data_directory::require_formatted;
use crate::local::identity::{self, fixed_shard_count};
use crate::local::placement::contention_warning;
use crate::local::settings::{self, SettingOptions};
use crate::local::startup_wait::StartupTimeouts;
use crate::local::{certificates, exposure, logging, old_format, ownership, runtime_failure};
use crate::terminal::{Console, Globals, Outcome, file_failure, version};
use clap::Args;
use margay_client::tls::{self, FileError, Tls};
use margay_engine::codes::{Code, Exit, Failure};
use margay_engine::storage::node_manifest::NodeManifest;
use margay_node::config::{Config, SecurityConfig, SecurityMode};
use margay_node::config::{SETTINGS, Setting};
use margay_node::runtime::host::diagnosis;
use margay_node::runtime::{DirectoryLock, HostCores, RuntimeError, ShardPlacement, Signals};
use margay_node::runtime::{HelperCores, Security, huge_pages};
use services::Services;
use std::path::Path;
use std::sync::Arc;

const UNOPTIMISED: &str = "this build is not optimised: do not deploy or measure it; \
                           `cargo build --release` makes the fast one";

/// Run a node, until it is told to stop
#[derive(Args, Debug)]
pub(crate) struct Run {
    #[command(flatten)]
    settings: SettingOptions,

    /// For `margay dev`: serve at once after a restart, even as the only voter of a group
    #[arg(long, hide = true)]
    skip_listening: bool,
}

/// A function that runs the shards of a node until the node stops. If a shard has stopped the node, the function
/// returns a `Code` for the reason.
pub(crate) type ServeFn<'a> = dyn Fn(PreparedNode) -> Result<Option<Code>, RuntimeError> + 'a;

/// A node that is ready to start. Its data directory has been checked, and is locked by this process.
#[derive(Debug)]
pub struct PreparedNode {
    /// The configuration of the node.
    pub config: Config,
    /// The identity of the node, as stored in its data directory.
    pub node: NodeManifest,
    /// The placement of each shard (each of the node's per-core threads) on the host's processors.
    pub shards: Vec<ShardPlacement>,
    /// The receiver of the signals that stop the node in an orderly way. These signals are blocked when `margay run`
    /// starts, so that an early signal stays pending.
    pub signals: Signals,
    /// The lock on the data directory. It keeps other processes from using the directory until it is dropped.
    pub lock: DirectoryLock,
    /// The node's certificates and security settings, or `None` if the node does not use TLS.
    pub security: Option<Arc<Security>>,
    /// The information that the node reports to other nodes, such as its settings for founding a cluster and the URL of
    /// its etcd proxy.
    pub services: margay_wire::admin::Services,
}

impl Run {
    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        serve: &ServeFn<'_>,
    ) -> Outcome {
        // Block the signals first, so that a signal right after the start also stops the node in an orderly way.
        let signals = Signals::block_for_node().map_err(runtime_failure)?;
        let layers = self.settings.layers(globals);
        let data = settings::resolve(console, &layers)?.data;
        let _log_guard = logging::start(globals)?;
        let setting_line = |it: &Setting| Some(format!("{} = {}\n", it.key, layers.get(it.key)?.0));
        diagnosis::record_settings(SETTINGS.into_iter().filter_map(setting_line).collect());
        let timeouts = StartupTimeouts::new(globals);
        if timeouts.wait_for_directory(&data, &signals)?.is_break() {
            return Ok(Exit::Done);
        }
        // Parse the settings again, because a disk that was mounted meanwhile may hold the node's certificates.
        let mut config = Config::new(&layers)?;
        exposure::require_protected(&config)?;
        let services = Services::plan(&config)?;
        config.skips_listening = self.skip_listening;
        config.memory_limit_bytes = services.node_memory_bytes();
        services.format_if_new()?;
        services.check_certificates_at_start()?;
        let cores = HostCores::detect();
        let mut prepared = PreparedNode::prepare(console, config, &cores, signals)?;
        prepared.services = services.report(&prepared.config, &layers);
        console.note_with_timeout(prepared.startup_line());
        if !margay_node::IS_OPTIMISED {
            console.note_with_timeout(UNOPTIMISED.to_owned());
        }
        let contention = contention_warning(&prepared.config.cores, &cores, prepared.shards.len());
        let warnings = settings::warnings(&layers)
            .chain(ownership::warning(&prepared.config.data))
            .chain(cluster_name::warning(
                &prepared.config.data,
                cluster_name::configured(&layers),
            ))
            .chain(certificates::warnings(&prepared.config))
            .chain(contention.map(|text| (Code::CoresCrowded, text)));
        for (code, text) in warnings {
            tracing::warn!(%code, "{text}");
        }
        for address in prepared
            .config
            .http_listen
            .into_iter()
            .chain([prepared.config.listen])
        {
            if timeouts
                .wait_for_address(address, &prepared.signals)?
                .is_break()
            {
                return Ok(Exit::Done);
            }
        }
        huge_pages::disable();
        HelperCores::beside(&prepared.shards).restrict_helpers();
        let (_children, signals) = services.start(
            globals,
            &prepared.config,
            prepared.node.cluster.is_zero(),
            prepared.signals,
        )?;
        exit_outcome(
            serve(PreparedNode {
                signals,
                ..prepared
            }),
            &data,
        )
    }
}

/// Converts the shards' reason for stopping into the outcome of the process. A node that has left its cluster
/// (`NodeLeft`) exits successfully.
fn exit_outcome(ended: Result<Option<Code>, RuntimeError>, data: &Path) -> Outcome {
    match ended.map_err(runtime_failure)? {
        None | Some(Code::NodeLeft) => Ok(Exit::Done),
        Some(code) => {
            if code == Code::NodeGone {
                identity::require_not_gone(data, &identity::read(data)?)?;
            }
            let failure = Failure::new(code);
            Err(failure.remedy("see the log above: it names the place and the reason"))
        }
    }
}

/// Reads the node's certificates, and makes them the default for this process's client connections. The node's status
/// page uses such connections to query the other nodes.
fn load_security(config: &SecurityConfig) -> Result<Arc<Security>, FileError> {
    let security = Security::new(config)?;
    let own = Tls::of_node(Arc::clone(&security.store));
    tls::set_default(Some(match config.mode == SecurityMode::Mixed {
        true => own.or_plain(),
        false => own,
    }));
    Ok(Arc::new(security))
}

impl PreparedNode {
    /// Checks and locks the data directory, reads the node's certificates and identity, and assigns the shards to
    /// cores.
    fn prepare(
        console: &Console,
        mut config: Config,
        cores: &HostCores,
        signals: Signals,
    ) -> Result<Self, Failure> {
        let foreign_files_note = require_formatted(&config.data)?;
        old_format::require_upgraded(&config.data)?;
        let security = config.security.as_ref().map(load_security).transpose();
        let security = security.map_err(|error| file_failure(&error))?;
        let lock = DirectoryLock::acquire(&config.data).map_err(runtime_failure)?;
        let node = identity::read(&config.data)?;
        identity::require_not_gone(&config.data, &node)?;
        let plan = ShardPlan::new(&config, cores, fixed_shard_count(&node))
            .map_err(|error| error.into_failure(&config.cores))?;
        if let Some(shortage) = plan.disk_error {
            return Err(shortage.into_failure(&config.cores));
        }
        let (setting, is_first_start) = (config.log.reserves_checkpoints, node.logs.is_empty());
        let reserves = checkpoint_reserve::decide(&config.data, setting, is_first_start);
        config.log.reserves_checkpoints = Some(reserves);
        if let Some(reason) = plan.reduction_notice {
            tracing::warn!(code = %Code::FewerShards, "{reason}");
        }
        if let Some(foreign_files_note) = foreign_files_note {
            console.note_with_timeout(foreign_files_note);
        }
        Ok(Self {
            config,
            node,
            shards: plan.shards,
            signals,
            lock,
            security,
            services: margay_wire::admin::Services::default(),
        })
    }

    /// Returns the line that announces the start. It says which node is starting, and to which cluster the node
    /// belongs.
    fn startup_line(&self) -> String {
        let node = &self.node;
        let founding = self.config.services.founding.as_ref();
        let awaited = founding.map_or("a bootstrap", |_| "the nodes of `cluster.nodes`");
        let role = if node.logs.is_empty() {
            format!("blank: creates its logs, then waits for {awaited}")
        } else if node.cluster.is_zero() {
            format!("blank: waits for {awaited}")
        } else {
            let (number, name) = (node.node, &node.cluster_name);
            format!("node {number} of cluster {name} {}", node.cluster)
        };
        format!(
            "margay {}  listen {}  shards {}  data {}  node incarnation {}  {role}",
            version(),
            self.config.listen,
            self.shards.len(),
            self.config.data.display(),
            node.incarnation,
        )
    }
}
