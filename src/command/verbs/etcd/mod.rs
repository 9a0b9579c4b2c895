//! `margay etcd`: runs a *door*, a proxy that serves etcd's API from a keyspace of the cluster. It runs in the
//! foreground until it is asked to stop.
//!
//! ```text
//!   bind addresses ──> reach the cluster ──> find the keyspace ──> connect ──> report ready ──> serve
//! ```
//!
//! The addresses are bound first, so that a door that cannot listen creates no keyspace.

pub(super) mod options;
mod quota;
pub(super) mod store;

use super::door_start::connect_when_ready;
use crate::cluster::{client_failure, follow_roles};
use crate::local::parent_node::ParentNodeOption;
use crate::local::{door, heartbeat, logging};
use crate::terminal::{Console, Globals, Outcome, version};
use clap::Args;
use margay_client::operator::PAUSE;
use margay_client::{ClientError, Refusal};
use margay_doors::etcd::{Door, Settings};
use margay_engine::codes::{Code, Exit, Failure, program};
use margay_json::Catalog;
use margay_node::runtime::host::systemd;
use margay_tls::Store;
use margay_types::NodeId;
use options::DoorOptions;
use std::io;
use std::sync::Arc;

/// Dividing the door's memory budget by this number gives the size of the largest write that fits. It is 2 × 4: large
/// requests may use half of the budget, and a JSON request needs four times its size in memory.
const WRITE_DIVISOR: usize = 8;

/// Serve the API of etcd from a keyspace, until told to stop
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
This door stores nothing: run several, and give clients the addresses of all.
It acts as the principal of --tls-cert. Clients with a certificate of the cluster get only their own
roles, and `etcdctl auth enable` confines them to keys.

Examples:
  margay etcd -e n1,n2,n3
  margay etcd --listen 10.0.0.1:2379 --cert-file d.crt --key-file d.key --trusted-ca-file ca.crt"))]
pub(crate) struct Etcd {
    #[command(flatten)]
    options: DoorOptions,

    #[command(flatten)]
    node: ParentNodeOption,
}

impl Etcd {
    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
    ) -> Outcome {
        let should_stop = door::block_stop_signals()?;
        self.options.retention()?;
        let [mut listeners, for_metrics] = self.options.bind()?;
        self.options
            .admission
            .require_known_callers(margay_client::tls::default_store().is_some())?;
        let (listener, address) = listeners.remove(0);
        let _log_guard = logging::start(globals)?;
        warn_of_etcd_variables();
        let tls = self.options.admission.watched_certificates(
            self.options
                .advertised()
                .into_iter()
                .chain([address.to_string()])
                .collect(),
        )?;
        let parent = self.node.parent_node.as_ref();
        let connect = |globals: &Globals| open(&self.options, tls.as_ref(), globals);
        let Some((mut door, globals)) =
            connect_when_ready(console, globals, parent, &should_stop, connect)?
        else {
            return Ok(Exit::Done);
        };
        let keyspace = self.options.keyspace();
        listeners
            .into_iter()
            .for_each(|(it, _)| door.listen_also(it));
        for_metrics
            .into_iter()
            .for_each(|(it, _)| door.listen_for_metrics(it));
        // As in etcd, the value 0 means that the option is not set.
        if let Some(bytes) = self.options.quota_backend_bytes.filter(|it| *it > 0) {
            quota::apply(console, &globals, catalog, (&door, keyspace), bytes)?;
        }
        tracing::info!(%address, keyspace, version = %version(), "serving the API of etcd");
        systemd::notify_ready(&format!("serving keyspace {keyspace} at {address}"));
        let should_stop =
            heartbeat::with_heartbeat(globals.parent, door.outage(), tls, should_stop);
        door.serve(listener, should_stop).map_err(serve_failure)?;
        tracing::info!("stopped");
        Ok(Exit::Done)
    }
}

/// Logs a warning if `ETCD_*` environment variables are set, because the door ignores them. An operator who migrates
/// from etcd might otherwise believe that the door uses the certificates that these variables name.
fn warn_of_etcd_variables() {
    // `ETCD_PORT*` and `ETCD_SERVICE_*` are not settings: Kubernetes sets them for a service that is called etcd.
    let is_setting = |it: &String| {
        it.strip_prefix("ETCD_")
            .is_some_and(|it| !it.starts_with("PORT") && !it.starts_with("SERVICE_"))
    };
    let names = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    let names = Vec::from_iter(names.filter(is_setting)).join(" ");
    if !names.is_empty() {
        let advice =
            program::rename_commands("`margay generate config --from-etcd FILE` translates them");
        tracing::warn!(code = %Code::DoubtfulValue, "these variables of etcd are ignored: {names}; {advice}");
    }
}

/// Creates a door that is connected to its keyspace but does not serve yet. With `--create`, creates the keyspace
/// if it is missing.
///
/// # Errors
/// Fails if the cluster does not answer, or if the keyspace is missing or unsuitable for a door.
pub(super) fn open(
    options: &DoorOptions,
    tls: Option<&Arc<Store>>,
    globals: &Globals,
) -> Result<Door, Failure> {
    let (keyspace, budget) = (options.keyspace(), options.admission.set_up_limits());
    if store::ensure(globals, keyspace, options.create)? {
        tracing::info!(keyspace, machine = store::MACHINE, "created the keyspace");
    }
    let write_bytes = budget.bytes() / WRITE_DIVISOR;
    if options
        .max_request_bytes
        .is_some_and(|it| it as usize > write_bytes)
    {
        tracing::warn!(
            write_bytes,
            "--memory-budget allows smaller writes than --max-request-bytes: raise it"
        );
    }
    let roles = options
        .admission
        .checks_roles(tls)
        .then(|| follow_roles(globals))
        .transpose()?;
    let (cluster, endpoints) = globals.addresses_for_client();
    let deadline = globals.deadline();
    loop {
        let mut settings = Settings::new(&endpoints.join(","), keyspace);
        settings.cluster = cluster.map(str::to_owned);
        settings.tls = tls.cloned();
        settings.roles.clone_from(&roles);
        settings.has_open_probes = options.admission.open_probes;
        settings.hosts = options.admission.host_policy();
        settings.budget = budget;
        settings.node = options.node.map(NodeId::new);
        settings.retention = options.retention()?;
        settings.token_ttl_seconds = options.auth_token_ttl;
        settings.requires_login = !options.open_status;
        settings.allows_stale_snapshot = options.allow_stale_snapshot;
        settings.takes_tls12 = options.allows_tls12();
        settings.takes_common_names = options.client_cert_auth.is_some();
        settings.txn_operations_max = options
            .max_txn_ops
            .map_or(settings.txn_operations_max, |it| it as usize);
        settings.request_bytes_max = options
            .max_request_bytes
            .map_or(settings.request_bytes_max, |it| it as usize);
        settings.threads = options.threads.map_or(settings.threads, usize::from);
        settings.advertise.clone_from(&options.advertise);
        settings.progress_interval = options
            .progress_interval
            .unwrap_or(settings.progress_interval);
        settings.timeout = globals.timeout.unwrap_or(settings.timeout);
        match Door::connect(settings) {
            // Retry, because the node that answered may not have learned of the new keyspace yet.
            Err(ClientError::NoKeyspace(_)) if deadline.pause(PAUSE) => {}
            Err(error) if is_unusable(&error) => return Err(unusable_failure(keyspace, &error)),
            Err(ClientError::Refused(Refusal::DENIED)) => {
                return Err(Failure::new(Code::AccessDenied)
                    .with("keyspace", keyspace)
                    .with(
                        "reason",
                        "a door needs the role write, or admin if its store has users",
                    )
                    .remedy(format!("margay access grant PRINCIPAL admin {keyspace}")));
            }
            door => return door.map_err(|error| client_failure(&endpoints, error)),
        }
    }
}

/// Returns whether `error` means that a door cannot serve the keyspace. For example, a custom server binary may have
/// replaced the built-in state machine `kv` with its own.
const fn is_unusable(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::NoKeyspace(_)
            | ClientError::OtherMachine { .. }
            | ClientError::Spread(_)
            | ClientError::BadAnswer(_)
    )
}

fn unusable_failure(keyspace: &str, error: &ClientError) -> Failure {
    Failure::new(Code::DoorWithoutStore)
        .with("keyspace", keyspace)
        .with("reason", error)
        .remedy("a server of your own must leave the name `kv` to the ready machine")
}

/// Converts the I/O error that ended a door's serving loop into a failure.
pub(super) fn serve_failure(error: io::Error) -> Failure {
    Failure::new(Code::KernelRefused)
        .with("call", "serve the clients of etcd")
        .with("reason", error)
}
