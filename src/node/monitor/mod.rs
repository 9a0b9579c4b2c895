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
mod routes;
mod server;
mod shared;
mod snapshot;
pub mod table;
mod tls;

use crate::runtime::host::usage::Usage;
use crate::runtime::{
    BootClock, Executor, RuntimeError, ShardCore, ShardPlacement, bind, keep_off,
};
use margay_engine::codes::Code;
use margay_engine::limits::monitor::USAGE_PAUSE;
use margay_engine::shard::Clock;
use margay_tls::HostRule;
use node::{Attached, Node};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::task::{LocalSet, spawn_local};

pub use routes::{Describe, Description};
pub use tls::Protection;

/// What the port needs to know of its node.
pub struct Setup {
    pub listen: SocketAddr,
    pub data: PathBuf,
    pub shards: Vec<ShardPlacement>,
    /// Of each shard.
    pub clients_max: usize,
    pub describe: Describe,
    pub protection: Option<Protection>,
    pub refuses_other_hosts: bool,
}

/// The open port. It is closed when this is dropped.
pub struct Monitor {
    attached: Arc<OnceLock<Attached>>,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Monitor {
    /// Opens the port. All shards count as recovering until they are attached, and answer.
    ///
    /// # Errors
    /// If the address cannot be listened on, or the kernel refuses a thread.
    pub fn start(setup: Setup) -> Result<Self, RuntimeError> {
        let address = setup.listen;
        let socket = bind(address).map_err(|error| refused(address, &error))?;
        let started = Self::spawn(socket.into(), setup).map_err(|source| RuntimeError::Kernel {
            what: "start the HTTP thread",
            source,
        })?;
        tracing::info!(%address, "serving metrics, probes and the page");
        Ok(started)
    }

    fn spawn(socket: std::net::TcpListener, setup: Setup) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .build()?;
        socket.set_nonblocking(true)?;
        let listener = {
            let _context = runtime.enter();
            TcpListener::from_std(socket)?
        };
        let usage = watch_usage(&setup)?;
        let attached = Arc::new(OnceLock::new());
        let (theirs, (stop, stopped)) = (Arc::clone(&attached), oneshot::channel());
        let thread = thread::Builder::new().name("http".to_owned());
        let thread = thread.spawn(move || {
            keep_off(&setup.shards);
            let node = Node::new(theirs, usage, setup.shards.len(), setup.clients_max);
            LocalSet::new().block_on(&runtime, async {
                let node = Rc::new(node);
                node.begin();
                let hosts = HostRule::new(
                    setup.listen,
                    setup.protection.is_some(),
                    setup.refuses_other_hosts,
                );
                let routes = routes::Routes::begin(node, setup.describe, hosts);
                spawn_local(server::serve(listener, routes, setup.protection));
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
        self.attached.get_or_init(|| Attached {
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

fn refused(address: SocketAddr, error: &RuntimeError) -> RuntimeError {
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
fn watch_usage(setup: &Setup) -> io::Result<watch::Receiver<(u64, Usage)>> {
    let (sender, receiver) = watch::channel((0, Usage::default()));
    let (data, shards) = (setup.data.clone(), setup.shards.clone());
    let thread = thread::Builder::new().name("http-usage".to_owned());
    thread.spawn(move || {
        keep_off(&shards);
        while sender
            .send((BootClock.now_ns(), Usage::read(&data)))
            .is_ok()
        {
            thread::sleep(USAGE_PAUSE);
        }
    })?;
    Ok(receiver)
}
