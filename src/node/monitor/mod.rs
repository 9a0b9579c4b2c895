//! Serves a node's HTTP port: Prometheus metrics, health probes and a status page.
//!
//! The port must answer even while the disk or a *shard* (one of the node's per-core threads) hangs. It therefore has
//! its own thread, which never waits for a shard or the disk without a deadline.
//!
//! `server` accepts the connections, and `routes` answers the requests. The data comes from four places:
//!
//! * Twice a second, `node` polls each shard for a *sample*, a cheap copy of its counters. `probes` and `chart` use the
//!   samples.
//! * A separate thread periodically measures the disk space, and the CPU time and memory of the process.
//! * For `/metrics`, `node` also asks each shard for an *inventory*, which has totals over the shard's replicas and
//!   costs more. `table` defines the metrics, and `exposition` renders them.
//! * For the status page, another thread asks the nodes of the cluster for their state.
//!
//! The last two are expensive, so their responses are cached. The load on the shards thus stays bounded, however many
//! requests arrive.

mod chart;
mod exposition;
mod node;
mod probes;
mod response_cache;
mod routes;
mod server;
mod snapshot;
pub mod table;
mod tls;

use crate::runtime::host::usage::Usage;
use crate::runtime::{
    BootClock, Executor, RuntimeError, ShardCore, ShardPlacement, avoid_shard_cores, bind,
};
use margay_engine::codes::Code;
use margay_engine::limits::monitor::USAGE_PAUSE;
use margay_engine::shard::Clock;
use margay_tls::{HostPolicy, HostRule};
use node::{AttachedShards, Node};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::task::{LocalSet, spawn_local};

pub use routes::{ClusterDescription, DescribeFn};
pub use tls::HttpTlsPolicy;

/// The information about a node that its HTTP port needs.
pub struct MonitorConfig {
    pub listen: SocketAddr,
    /// The data directory, whose free disk space is reported.
    pub data: PathBuf,
    pub shards: Vec<ShardPlacement>,
    /// The maximum number of client connections per shard.
    pub clients_max: usize,
    /// The function that collects the state of the cluster for the status page.
    pub describe: DescribeFn,
    pub tls: Option<HttpTlsPolicy>,
    /// The names in the `Host` header for which requests are served.
    pub hosts: HostPolicy,
}

/// A handle to the running HTTP server. Dropping it closes the port.
pub struct Monitor {
    /// The handles to the shards. `attach` sets them, and the HTTP thread reads them.
    attached: Arc<OnceLock<AttachedShards>>,
    /// A sender whose drop stops the HTTP thread, and the handle of that thread.
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Monitor {
    /// Opens the HTTP port and starts its thread.
    ///
    /// At first, the port reports each shard as recovering its log. After `attach`, the shards are polled. A shard that
    /// has finished its recovery but leaves several polls unanswered is reported as hanging.
    ///
    /// # Errors
    /// Fails if the address cannot be listened on, or if a thread cannot be started.
    pub fn start(config: MonitorConfig) -> Result<Self, RuntimeError> {
        let address = config.listen;
        let socket = bind(address).map_err(|error| listen_error(address, &error))?;
        let monitor =
            Self::spawn(socket.into(), config).map_err(|source| RuntimeError::Kernel {
                what: "start the HTTP thread",
                source,
            })?;
        tracing::info!(%address, "serving metrics, probes and the page");
        Ok(monitor)
    }

    fn spawn(socket: std::net::TcpListener, config: MonitorConfig) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .build()?;
        socket.set_nonblocking(true)?;
        let listener = {
            let _context = runtime.enter();
            TcpListener::from_std(socket)?
        };
        let usage = spawn_usage_thread(&config)?;
        let attached = Arc::new(OnceLock::new());
        let (thread_attached, (stop, stopped)) = (Arc::clone(&attached), oneshot::channel());
        let thread = thread::Builder::new().name("http".to_owned());
        let thread = thread.spawn(move || {
            avoid_shard_cores(&config.shards);
            let node = Node::new(
                thread_attached,
                usage,
                config.shards.len(),
                config.clients_max,
            );
            LocalSet::new().block_on(&runtime, async {
                let node = Rc::new(node);
                node.spawn_tasks();
                let hosts = HostRule::new(config.listen, config.tls.is_some(), config.hosts);
                let routes = routes::Routes::start(node, config.describe, hosts);
                spawn_local(server::serve(listener, routes, config.tls));
                let _ = stopped.await;
            });
        })?;
        Ok(Self {
            attached,
            running: Some((stop, thread)),
        })
    }

    /// Connects the monitor to the shards, so that it can poll them. Call this once the shards' threads have started.
    pub fn attach(&self, executor: &Executor<ShardCore>) {
        let mut address = executor.address();
        if address.ip().is_unspecified() {
            // The node listens on all addresses, so reach it through loopback. Use IPv4, because `[::]` accepts IPv4
            // too, and many containers have no `::1`.
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        self.attached.get_or_init(|| AttachedShards {
            shards: executor.shards(),
            address: address.to_string(),
        });
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            // If the thread panicked, the panic has already been printed.
            let _ = thread.join();
        }
    }
}

fn listen_error(address: SocketAddr, error: &RuntimeError) -> RuntimeError {
    let reason = match std::error::Error::source(error) {
        Some(source) => source.to_string(),
        None => "the port is in use".to_owned(),
    };
    RuntimeError::Component {
        message: format!("{address}: {reason}"),
        code: Code::HttpRefused,
    }
}

/// Starts a thread that periodically measures the disk space and the process's resource use. Returns a channel with the
/// latest measurement, and the time in nanoseconds at which that measurement began.
///
/// The thread hangs if the disk hangs, so it is never joined. It exits after the receiver has been dropped.
fn spawn_usage_thread(config: &MonitorConfig) -> io::Result<watch::Receiver<(u64, Usage)>> {
    let (sender, receiver) = watch::channel((0, Usage::default()));
    let (data, shards) = (config.data.clone(), config.shards.clone());
    let thread = thread::Builder::new().name("http-usage".to_owned());
    thread.spawn(move || {
        avoid_shard_cores(&shards);
        while sender
            .send((BootClock.now_ns(), Usage::read(&data)))
            .is_ok()
        {
            thread::sleep(USAGE_PAUSE);
        }
    })?;
    Ok(receiver)
}
