//! The HTTP port of a node: metrics, probes and a page, on a thread of its own.
//!
//! ```text
//!   shards ── a pulse, twice a second ──> node ──> probes, chart ─┐
//!          ── an inventory, on demand ──> exposition (table) ─────┼─> routes ──> server ──> sockets
//!   all nodes ── as `status`, on demand, from a further thread ───┘
//! ```
//!
//! The thread never waits for a shard or a disk without a deadline. What is costly is made once for all who ask at
//! about the same time, so the work of the shards does not depend on the number of requests.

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
use margay_tls::HostRule;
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

/// What the port needs to know of its node.
pub struct MonitorConfig {
    pub listen: SocketAddr,
    pub data: PathBuf,
    pub shards: Vec<ShardPlacement>,
    /// Of each shard.
    pub clients_max: usize,
    pub describe: DescribeFn,
    pub tls: Option<HttpTlsPolicy>,
    pub refuses_other_hosts: bool,
}

/// The open port. It is closed when this is dropped.
pub struct Monitor {
    attached: Arc<OnceLock<AttachedShards>>,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Monitor {
    /// Opens the port. All shards count as recovering until they are attached, and answer.
    ///
    /// # Errors
    /// If the address cannot be listened on, or the kernel refuses a thread.
    pub fn start(config: MonitorConfig) -> Result<Self, RuntimeError> {
        let address = config.listen;
        let socket = bind(address).map_err(|error| listen_error(address, &error))?;
        let started =
            Self::spawn(socket.into(), config).map_err(|source| RuntimeError::Kernel {
                what: "start the HTTP thread",
                source,
            })?;
        tracing::info!(%address, "serving metrics, probes and the page");
        Ok(started)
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
        let usage = watch_usage(&config)?;
        let attached = Arc::new(OnceLock::new());
        let (theirs, (stop, stopped)) = (Arc::clone(&attached), oneshot::channel());
        let thread = thread::Builder::new().name("http".to_owned());
        let thread = thread.spawn(move || {
            avoid_shard_cores(&config.shards);
            let node = Node::new(theirs, usage, config.shards.len(), config.clients_max);
            LocalSet::new().block_on(&runtime, async {
                let node = Rc::new(node);
                node.spawn_tasks();
                let hosts = HostRule::new(
                    config.listen,
                    config.tls.is_some(),
                    config.refuses_other_hosts,
                );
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

    /// The threads of the shards have started.
    pub fn attach(&self, executor: &Executor<ShardCore>) {
        let mut address = executor.address();
        if address.ip().is_unspecified() {
            // `[::]` takes IPv4 too, and many containers have no `::1`.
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
            // A panic of the thread was printed when it happened.
            let _ = thread.join();
        }
    }
}

fn listen_error(address: SocketAddr, error: &RuntimeError) -> RuntimeError {
    let reason = match std::error::Error::source(error) {
        Some(source) => source.to_string(),
        None => "the port is in use".to_owned(),
    };
    RuntimeError::Core {
        message: format!("{address}: {reason}"),
        code: Code::HttpRefused,
    }
}

/// Looks at the disk from a thread that may hang with it. So nobody joins it: it ends when nobody listens.
fn watch_usage(config: &MonitorConfig) -> io::Result<watch::Receiver<(u64, Usage)>> {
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
