//! Runs a node: starts one shard (a thread with its own log and replicas) per core, and waits until the shards have
//! stopped.
//!
//! ```text
//!   probe the disk ──> start the threads ──> shard 0: update the manifest ──> each shard: recover its log ──> serve
//! ```
//!
//! The *manifest* is the file with the node's identity and the list of its logs. The other shards wait for shard 0 to
//! update it, as `preparation` describes.

mod disk;
mod preparation;

use self::preparation::{Preparation, Publisher};
use margay_command::{PreparedNode, describe_cluster};
use margay_engine::codes::Code;
use margay_engine::limits;
use margay_engine::shard::{
    BootError, BootTarget, NodeFacts, Process, Shard, boot, prepare, timeout_ticks,
};
use margay_engine::storage::manifest::ManifestError;
use margay_engine::storage::node_manifest::NodeManifest;
use margay_engine::storage::recovery::RecoveryError;
use margay_engine::storage::{Disk, DiskBudget, LogOptions, StorageError};
use margay_machine::Registry;
use margay_node::config::{Config, HttpTls, SecurityMode};
use margay_node::monitor::{HttpTlsPolicy, Monitor, MonitorConfig};
use margay_node::runtime::disk_probe::{self, DiskFacts, Hazard};
use margay_node::runtime::host::certificates;
use margay_node::runtime::host::memory;
use margay_node::runtime::host::systemd::Notifier;
use margay_node::runtime::resource_limits;
use margay_node::runtime::{
    CoreEnvironment, DirectoryLock, DirectoryWatch, Executor, ExecutorConfig, HelperCores,
    HostCores, RuntimeError, Security, ShardCore, ShardPlacement, Shards, avoid_shard_cores,
};
use margay_raft::Options;
use margay_raft::options::Window;
use margay_types::{BootId, Incarnation, ShardId, Ticks};
use margay_wire::admin::{Durability, IoReport, IoSettings, Services};
use rustix::rand::{GetRandomFlags, getrandom};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// The data that every shard of a node needs in order to start.
#[derive(Clone)]
struct BootPlan {
    /// The data directory.
    data: PathBuf,
    log: LogOptions,
    /// The description of the node, which each shard completes with its own number.
    facts: NodeFacts,
    machines: Registry,
    /// The random number from which the ids of new logs are derived.
    secret: u64,
    security: Option<Arc<Security>>,
}

/// Runs the shards of a node until they stop. Returns `Some` with an error code if a shard stopped by itself, for
/// example because its disk failed or the node left its cluster. Returns `None` if the node was asked to stop.
///
/// # Errors
/// Fails if the operating system refuses a resource, if a shard cannot start, or if the data directory disappears.
pub(crate) fn run(machines: &Registry, start: PreparedNode) -> Result<Option<Code>, RuntimeError> {
    let PreparedNode {
        mut config,
        node,
        shards,
        signals,
        lock,
        security,
        services,
    } = start;
    let machines = &machines.clone().inspect();
    warn_of_flaws(machines);
    security
        .as_deref()
        .map_or(Ok(()), |it| start_tls_threads(it, &shards))?;
    disable_unsuitable_polling(&mut config, &shards);
    watch_memory(&config, &shards)?;
    let (limits, reserved) = (resource_limits::raise_limits(), config.http_descriptors());
    let shares = resource_limits::descriptor_shares_reserving(limits, shards.len(), reserved)?;
    // Open the HTTP port before the first disk write, so that it answers probes even if the disk hangs.
    let monitor = monitor(&config, security.as_deref(), &shards, shares.clients_max)?;
    let (disk, driver) = disk::prepare(&config)?;
    let [boot_id, seed, secret] = random_numbers()?;
    let boot_id = BootId::new(boot_id);
    let plan = BootPlan {
        log: LogOptions {
            segments_max: shares.segments_max,
            ..config.log.options()
        },
        facts: NodeFacts {
            services,
            ..facts(&config, node.incarnation, &disk, driver, boot_id, seed)
        },
        machines: machines.clone(),
        data: config.data.clone(),
        secret,
        security: security.clone(),
    };
    let preparation = Preparation::new();
    let executor = Executor::start(
        ExecutorConfig {
            access: disk.access(),
            writes_in_flight: plan.log.writes_in_flight,
            directory_lock: Some(lock.share()),
            clients_max: shares.clients_max,
            reserved_sockets_max: shares.reserved_sockets,
            security,
            ..executor_config(&config, shards)
        },
        Some(&signals),
        move |environment| plan.clone().create_shard(&preparation, environment),
    )?;
    tracing::info!(address = %executor.address(), "listening");
    let shards = executor.shards();
    let notifier = Notifier::start(shards.ids().map(|it| shards.counters_of(it)).collect());
    if let Some(monitor) = &monitor {
        monitor.attach(&executor);
    }
    let watch = watch(&config.data, &lock, executor.shards());
    let ended = executor.wait();
    drop(notifier);
    let missing = watch.and_then(DirectoryWatch::finish);
    drop(lock);
    match missing {
        Some(missing) => Err(RuntimeError::DirectoryGone {
            directory: config.data,
            missing,
        }),
        None => ended.map(|exit| exit.failure),
    }
}

fn executor_config(config: &Config, shards: Vec<ShardPlacement>) -> ExecutorConfig {
    ExecutorConfig {
        driver: config.driver,
        disk_budget: DiskBudget::new(config.disk_iops, config.disk_bytes_per_second).map(Arc::new),
        background_bytes_per_second: config.background_bytes_per_second,
        poll: Duration::from_micros(config.poll_us),
        ..ExecutorConfig::new(shards, config.listen)
    }
}

/// Turns busy-polling off, with a warning, if it is configured but unsuitable for the shards' cores.
fn disable_unsuitable_polling(config: &mut Config, shards: &[ShardPlacement]) {
    if config.poll_us > 0
        && let Some(reason) = HostCores::detect().reason_not_to_poll(shards)
    {
        tracing::warn!(code = %Code::PollingOff, "the shards do not poll: {reason}");
        config.turn_polling_off();
    }
}

/// Starts the thread that measures the node's use of memory, away from the shards' cores.
fn watch_memory(config: &Config, shards: &[ShardPlacement]) -> Result<(), RuntimeError> {
    let shards = shards.to_vec();
    memory::watch(config.memory_limit_bytes, shards.len(), move || {
        avoid_shard_cores(&shards)
    })
    .map_err(|source| RuntimeError::Kernel {
        what: "start the thread that measures memory",
        source,
    })
}

/// Logs a warning for each flaw that `Registry::inspect` has found in the types of a state machine. A flaw does not
/// prevent the start, because existing groups continue to run with the flawed type.
fn warn_of_flaws(machines: &Registry) {
    for machine in machines.names() {
        for flaw in machines
            .types(machine)
            .into_iter()
            .flat_map(|it| it.flaws())
        {
            tracing::warn!(code = %Code::TypeFlawed, machine, "{flaw}");
        }
    }
}

/// Starts a thread for TLS handshakes for each core that is left to helpers, and the thread that reloads renewed
/// certificates.
fn start_tls_threads(security: &Security, shards: &[ShardPlacement]) -> Result<(), RuntimeError> {
    let free_count = HostCores::detect().count_without_shard(shards);
    let helper_count = HelperCores::beside(shards).count().unwrap_or(free_count);
    for _ in 0..free_count.min(helper_count).max(1) {
        let started = thread::Builder::new()
            .name("handshakes".to_owned())
            .spawn(security.handshakes.worker());
        started.map_err(|source| RuntimeError::Kernel {
            what: "start a thread for handshakes",
            source,
        })?;
    }
    certificates::watch(&security.store)
}

/// Returns the TLS policy of the HTTP port, or `None` if the port has no TLS.
fn http_tls_policy(config: &Config, security: &Security) -> Option<HttpTlsPolicy> {
    let http = config.security.as_ref()?.http;
    Some(HttpTlsPolicy {
        store: Arc::clone(&security.store),
        clients: http.client_certificates()?,
        allows_plain: http != HttpTls::Server && security.mode == SecurityMode::Mixed,
        allows_plain_probes: http == HttpTls::OpenProbes,
    })
}

/// Opens the HTTP port for metrics and probes, if `http.listen` is set.
fn monitor(
    config: &Config,
    security: Option<&Security>,
    shards: &[ShardPlacement],
    clients_max: usize,
) -> Result<Option<Monitor>, RuntimeError> {
    let start = |listen| {
        Monitor::start(MonitorConfig {
            listen,
            data: config.data.clone(),
            shards: shards.to_vec(),
            clients_max,
            describe: describe_cluster,
            hosts: config.http_hosts,
            tls: security.and_then(|it| http_tls_policy(config, it)),
        })
    };
    config.http_listen.map(start).transpose()
}

/// Starts a thread that stops all shards if the data directory disappears. The checks begin only once shard 0 is
/// running, because the log files may not exist before that.
///
/// Returns `None` if the thread cannot be started. The node then runs without these checks.
fn watch(data: &Path, lock: &DirectoryLock, shards: Shards<ShardCore>) -> Option<DirectoryWatch> {
    let code = Code::DirectoryGone;
    let all_shards = shards.clone();
    let stop_shards = move |missing: &Path| {
        tracing::error!(%code, missing = %missing.display(), "the data directory is gone: the node stops");
        for shard in all_shards.ids() {
            all_shards.force_visit(shard, Box::new(move |core| core.mark_failed(code)));
        }
    };
    let lock = lock.file().ok()?;
    let log_count = u32::try_from(shards.ids().count()).ok()?;
    let watch = DirectoryWatch::start(data, lock, log_count, stop_shards).ok()?;
    let begin = watch.begin_callback();
    // `visit` fails if the mailbox is full, but the mailbox of a shard that has just been started is empty.
    let _ = shards.visit(ShardId::FIRST, Box::new(move |_| begin()));
    Some(watch)
}

impl BootPlan {
    /// Returns the future that boots a shard. Shards other than shard 0 first block here until the manifest is
    /// published. That is harmless, because this is called on the shard's own thread, before its event loop runs.
    fn create_shard(
        self,
        preparation: &Preparation,
        environment: CoreEnvironment,
    ) -> impl Future<Output = Result<ShardCore, RuntimeError>> + use<> {
        let role = match environment.shard {
            ShardId::FIRST => ShardRole::First(preparation.publisher()),
            _ => ShardRole::Other(preparation.wait()),
        };
        self.boot(role, environment)
    }

    /// Recovers the shard's log and builds the shard. Shard 0 first updates the manifest and publishes it.
    async fn boot(
        self,
        role: ShardRole,
        environment: CoreEnvironment,
    ) -> Result<ShardCore, RuntimeError> {
        let (manifest, files) = match role {
            ShardRole::First(publisher) => {
                let process = Process {
                    boot_id: self.facts.boot_id,
                    shard_count: environment.shard_count,
                    secret: self.secret,
                };
                let node = prepare(&environment.disk, &self.data, process, self.log)
                    .await
                    .map_err(|error| boot_failure(&error))?;
                publisher.publish(&node.manifest);
                (node.manifest, Some(node.files))
            }
            ShardRole::Other(Some(manifest)) => (manifest, None),
            ShardRole::Other(None) => {
                // Shard 0 has failed. Give it time to report its own error first. It then asks this shard to stop,
                // which ends the pause early.
                let _ = environment.disk.pause(STOP_REQUEST_TIMEOUT).await;
                return Err(RuntimeError::Component {
                    message: "the first shard of this node did not start".to_owned(),
                    code: Code::ShardFailed,
                });
            }
        };
        let target = BootTarget {
            data: &self.data,
            shard: environment.shard,
        };
        let restored = boot(&environment.disk, target, (manifest, files), self.log)
            .await
            .map_err(|error| boot_failure(&error))?;
        require_descriptors(
            restored.log.listed_segments(),
            self.log.segments_max,
            environment.shard_count,
        )?;
        let mut facts = NodeFacts {
            address: environment.address.to_string(),
            shard: environment.shard,
            shard_count: environment.shard_count,
            ..self.facts
        };
        facts.driver.epoll_because = environment.epoll_reason;
        let shard = Shard::new(
            facts.clone(),
            self.machines,
            restored,
            environment.outbox,
            environment.clock,
        );
        Ok(ShardCore::new(facts, shard).with_security(self.security))
    }
}

/// Fails if a log has more segment files than `segments_max`, the number of file descriptors that each log may use.
/// Without this check, the node would run out of descriptors later, while it is serving.
fn require_descriptors(
    segments: usize,
    segments_max: usize,
    shards: u16,
) -> Result<(), RuntimeError> {
    let missing = segments.saturating_sub(segments_max) as u64;
    if missing == 0 {
        return Ok(());
    }
    let available = resource_limits::raise_limits().descriptors;
    Err(RuntimeError::TooFewDescriptors {
        available,
        // Up to an eighth of any additional descriptors goes to the reserved sockets. The rest is divided among the
        // shards, and each shard uses only half of its part for segments.
        needed: available + (2 * missing * u64::from(shards) * 8).div_ceil(7),
    })
}

/// How a shard obtains the node's manifest.
enum ShardRole {
    /// Shard 0, which reads and updates the manifest, and publishes it to the other shards.
    First(Publisher),
    /// Another shard, with the manifest that shard 0 has published. `None` if shard 0 failed to start.
    Other(Option<NodeManifest>),
}

/// How long a shard waits for the request to stop after shard 0 has failed to start.
const STOP_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Converts the error of a shard that could not start to the error that the node reports.
fn boot_failure(error: &BootError) -> RuntimeError {
    let code = match error {
        BootError::Storage(error) | BootError::Recovery(RecoveryError::Storage(error)) => {
            match access_error(error) {
                Some(refused) => return refused,
                None => storage_code(error),
            }
        }
        BootError::ShardCount { .. } => Code::OtherShardCount,
        BootError::Recovery(
            RecoveryError::AloneAndDamaged { .. } | RecoveryError::NoSpare { .. },
        )
        | BootError::Restore(_) => Code::DirectoryFailed,
    };
    RuntimeError::Component {
        message: error.to_string(),
        code,
    }
}

/// Returns the error code under which a storage error during the start is reported.
fn storage_code(error: &StorageError) -> Code {
    match error {
        StorageError::Manifest {
            cause: ManifestError::Newer { .. },
            ..
        } => Code::NewerFormat,
        StorageError::Manifest { .. } => Code::DirectoryFailed,
        StorageError::Write { .. }
        | StorageError::Io { .. }
        | StorageError::Unreadable { .. }
        | StorageError::OutOfSpace
        | StorageError::Segment { .. }
        | StorageError::Record { .. }
        | StorageError::Misplaced { .. }
        | StorageError::Absent { .. } => Code::LogDeviceFailed,
    }
}

/// Returns a directory error if `error` is caused by missing permissions or a read-only file system. Such errors must
/// not be reported as failures of the device.
fn access_error(error: &StorageError) -> Option<RuntimeError> {
    let StorageError::Io { path, cause, .. } = error else {
        return None;
    };
    let is_refused = matches!(
        cause.kind(),
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem
    );
    is_refused.then(|| RuntimeError::Directory {
        path: path.clone(),
        source: cause.kind().into(),
    })
}

/// Builds the description of the node that each shard gets. The services, the address, the shard number and the shard
/// count are placeholders, which `run` and `boot` replace.
fn facts(
    config: &Config,
    incarnation: Incarnation,
    disk: &DiskFacts,
    driver: IoReport,
    boot_id: BootId,
    seed: u64,
) -> NodeFacts {
    NodeFacts {
        incarnation,
        boot_id,
        address: config.listen.to_string(),
        version: margay_node::VERSION.to_owned(),
        durability: match disk.durability {
            _ if disk.hazard == Some(Hazard::InMemory) => Durability::Memory,
            disk_probe::Durability::Proven => Durability::Proven,
            disk_probe::Durability::Reported | disk_probe::Durability::Unproven => {
                Durability::Unproven
            }
        },
        driver,
        settings: config.tuning.clone(),
        services: Services::default(),
        io: IoSettings {
            write_unit_bytes: u32::try_from(disk.write_unit_bytes).unwrap_or(u32::MAX),
            in_flight_writes_max: u16::try_from(config.log.in_flight_writes).unwrap_or(u16::MAX),
            registered_buffers: false,
            sync: match disk.durability {
                _ if disk.hazard == Some(Hazard::NoFlushes) => IoSettings::WITHOUT_FLUSHES,
                disk_probe::Durability::Reported => IoSettings::WRITES_THROUGH,
                _ if disk.buffered_reason.is_some() => "fdatasync",
                disk_probe::Durability::Proven | disk_probe::Durability::Unproven => {
                    "O_DIRECT RWF_DSYNC"
                }
            }
            .to_owned(),
            device: disk.device.clone(),
        },
        raft: Options {
            window: Window {
                messages_max: limits::FOLLOWER_WINDOW_MESSAGES,
                bytes_max: limits::FOLLOWER_WINDOW_BYTES as u64,
                fast_bytes_max: limits::FOLLOWER_FAST_WINDOW_BYTES as u64,
            },
            listen_ticks: match config.skips_listening {
                true => Ticks::new(0),
                false => Options::default().listen_ticks,
            },
            ..Options::default()
        },
        election_timeout_min: timeout_ticks(config.election_timeout_min_ms),
        is_bare_metal: disk_probe::is_bare_metal(),
        rebalance_delay_ticks: limits::REBALANCE_DELAY_TICKS,
        seed,
        shard: ShardId::FIRST,
        shard_count: 1,
    }
}

/// Returns three random numbers from the kernel:
///
/// * the boot id, which identifies this run of the process;
/// * a seed, mainly for election timeouts;
/// * the secret from which the ids of new logs are derived.
fn random_numbers() -> Result<[u64; 3], RuntimeError> {
    let mut bytes = [[0; 8]; 3];
    let buffer = bytes.as_flattened_mut();
    getrandom(buffer, GetRandomFlags::empty()).map_err(|error| RuntimeError::Kernel {
        what: "draw a random number",
        source: error.into(),
    })?;
    Ok(bytes.map(u64::from_le_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_segments_report_the_descriptors_needed() {
        assert!(require_descriptors(128, 128, 3).is_ok());
        let refused = require_descriptors(140, 128, 3);
        let Err(RuntimeError::TooFewDescriptors { available, needed }) = refused else {
            panic!("{refused:?}");
        };
        assert_eq!(needed - available, 83);
    }
}
