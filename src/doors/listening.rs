//! Accepts client connections for the etcd proxy and the JSON gateway, and creates threads for these two proxies.
//!
//! The number of connections is limited: each connection holds one *slot*. Unused connections could take all slots and
//! lock out new clients. So when no slot is free, a *silent* connection (one that has not sent a byte yet) is closed.
//! If no connection is silent, the idle connections are closed. The search for those runs at most once a second.

use crate::disconnects::Disconnects;
use margay_client::clock::now_ns;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use std::{io, thread};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{self, Handle, Runtime};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

/// A short wait, with three uses:
///
/// * the interval at which a proxy checks whether to shut down,
/// * the pause after a failed accept,
/// * the longest time that a new connection waits for a slot.
pub(crate) const SHORT_WAIT: Duration = Duration::from_millis(100);

/// The minimum time between two warnings about failed accepts.
const WARNING_INTERVAL_NS: u64 = 10_000_000_000;
/// A connection counts as idle if it has no call in progress and has started none for this long.
const IDLE_NS: u64 = 5_000_000_000;
/// The minimum time between two searches for idle connections.
const IDLE_SEARCH_INTERVAL_NS: u64 = 1_000_000_000;

/// Creates a single-threaded Tokio runtime.
pub(crate) fn new_runtime() -> io::Result<Runtime> {
    let mut builder = runtime::Builder::new_current_thread();
    builder.enable_all().max_blocking_threads(2).build()
}

/// Starts a thread with its own Tokio runtime. The thread ends when the returned sender is dropped.
pub(crate) fn new_thread(name: &str) -> io::Result<(Handle, oneshot::Sender<()>)> {
    let (runtime, (keep_alive, stop_signal)) = (new_runtime()?, oneshot::channel());
    let handle = runtime.handle().clone();
    let builder = thread::Builder::new().name(name.to_owned());
    builder.spawn(move || runtime.block_on(stop_signal))?;
    Ok((handle, keep_alive))
}

/// Tracks whether a connection is in use.
#[derive(Debug)]
pub(crate) struct Activity {
    /// The reference count of this `Arc` tracks the calls in progress: each `CallGuard` holds a clone.
    calls: Arc<()>,
    last_call_ns: AtomicU64,
}

/// Marks a call as in progress until the guard is dropped.
#[derive(Debug)]
pub(crate) struct CallGuard {
    _calls: Arc<()>,
}

impl Default for Activity {
    fn default() -> Self {
        Self {
            calls: Arc::default(),
            last_call_ns: AtomicU64::new(now_ns()),
        }
    }
}

impl Activity {
    pub(crate) fn begin_call(&self) -> CallGuard {
        self.last_call_ns.store(now_ns(), Relaxed);
        CallGuard {
            _calls: Arc::clone(&self.calls),
        }
    }

    fn is_idle(&self) -> bool {
        Arc::strong_count(&self.calls) == 1
            && now_ns().saturating_sub(self.last_call_ns.load(Relaxed)) > IDLE_NS
    }
}

/// Limits the number of open connections, and evicts unused connections when the limit is reached.
#[derive(Debug)]
pub(crate) struct ConnectionSlots {
    /// The total number of slots.
    count: usize,
    free: Arc<Semaphore>,
    /// Each silent connection subscribes to this channel. A send closes all silent connections.
    silent: watch::Sender<()>,
    /// A notification closes the oldest silent connection.
    evict_silent: Notify,
    /// A notification wakes the connections that wait in `await_eviction`. The idle ones then close.
    evict_idle: Notify,
    /// The time at which `evict_idle` was last notified.
    last_idle_search_ns: AtomicU64,
    disconnects: Disconnects,
}

impl ConnectionSlots {
    pub(crate) fn new(count: usize) -> Arc<Self> {
        Arc::new(Self {
            count,
            free: Arc::new(Semaphore::new(count)),
            silent: watch::Sender::new(()),
            evict_silent: Notify::new(),
            evict_idle: Notify::new(),
            last_idle_search_ns: AtomicU64::new(0),
            disconnects: Disconnects::default(),
        })
    }

    /// Returns the name, the description and the value of each connection metric.
    pub(crate) fn metrics(&self) -> [(&'static str, &'static str, usize); 2] {
        [
            (
                "connections",
                "Open connections",
                self.count - self.free.available_permits(),
            ),
            (
                "connections_limit",
                "Connections that the budget and the descriptors allow",
                self.count,
            ),
        ]
    }

    #[cfg(feature = "etcd")]
    pub(crate) const fn disconnects(&self) -> &Disconnects {
        &self.disconnects
    }

    /// Closes the silent connections, and waits until all other connections have ended.
    pub(crate) async fn drain(&self) {
        self.silent.send_replace(());
        let _ = self
            .free
            .acquire_many(u32::try_from(self.count).unwrap_or(u32::MAX))
            .await;
    }

    /// Completes when the connection that `activity` tracks should close, because it is idle and a new connection needs
    /// a slot.
    pub(crate) async fn await_eviction(&self, activity: &Activity) {
        self.evict_idle.notified().await;
        while !activity.is_idle() {
            self.evict_idle.notified().await;
        }
    }

    /// Takes a slot for a new connection, and evicts unused connections if necessary. Returns `None` if no slot becomes
    /// free in time.
    async fn acquire(&self) -> Option<OwnedSemaphorePermit> {
        if let Ok(slot) = Arc::clone(&self.free).try_acquire_owned() {
            return Some(slot);
        }
        // Yield, so that the tasks of recently accepted connections can notice their first bytes. Otherwise those
        // connections would still count as silent.
        yield_now().await;
        if self.silent.receiver_count() > 0 {
            self.evict_silent.notify_one();
        } else if now_ns() - self.last_idle_search_ns.load(Relaxed) > IDLE_SEARCH_INTERVAL_NS {
            self.last_idle_search_ns.store(now_ns(), Relaxed);
            self.evict_idle.notify_waiters();
        } else {
            return Arc::clone(&self.free).try_acquire_owned().ok();
        }
        timeout(SHORT_WAIT, Arc::clone(&self.free).acquire_owned())
            .await
            .ok()?
            .ok()
    }

    /// Waits for the first byte of a connection, and returns whether it arrived. This wait needs its own timeout,
    /// because the timeouts of TLS and HTTP start only after the first byte.
    async fn await_first_byte(
        &self,
        socket: &TcpStream,
        client: SocketAddr,
        first_byte_timeout: Duration,
    ) -> bool {
        let (mut silent, mut first_byte) = (self.silent.subscribe(), [0]);
        let (cause, reason) = tokio::select! {
            biased;
            peeked = timeout(first_byte_timeout, socket.peek(&mut first_byte)) => match peeked {
                Ok(peeked) => return matches!(peeked, Ok(1)),
                Err(_) => ("timeout", "it has sent nothing"),
            },
            () = self.evict_silent.notified() => ("displaced", "it has sent nothing, and another needs its place"),
            _ = silent.changed() => return false,
        };
        self.disconnects.record(client, cause, reason);
        false
    }
}

/// Accepts connections forever, and runs `serve` for each in a task that holds a slot. A connection is closed if it
/// gets no slot, or if it sends nothing within `first_byte_timeout`.
pub(crate) async fn accept<F: Future<Output: Send> + Send + 'static>(
    listener: TcpListener,
    slots: Arc<ConnectionSlots>,
    first_byte_timeout: Duration,
    serve: impl Fn(TcpStream) -> F + Send + Sync + 'static,
) {
    let (serve, mut warned_ns) = (Arc::new(serve), None::<u64>);
    loop {
        let (socket, client) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                if warned_ns.is_none_or(|it| now_ns() - it > WARNING_INTERVAL_NS) {
                    warned_ns = Some(now_ns());
                    tracing::warn!("cannot take a connection: {error}");
                }
                sleep(SHORT_WAIT).await;
                continue;
            }
        };
        let Some(slot) = slots.acquire().await else {
            let reason = format!(
                "all {} places are taken; see --memory-budget and ulimit -n",
                slots.count
            );
            slots.disconnects.record(client, "full", reason);
            continue;
        };
        let _ = socket.set_nodelay(true);
        let (slots, serve) = (Arc::clone(&slots), Arc::clone(&serve));
        tokio::spawn(async move {
            if slots
                .await_first_byte(&socket, client, first_byte_timeout)
                .await
            {
                Box::pin(serve(socket)).await;
            }
            drop(slot);
        });
    }
}
