//! The threads of a door, and the loop that accepts its connections.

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

/// The pause between two looks at whether to stop, and after an accept that failed.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

/// The pause between two warnings that connections are not taken.
const WARNING_PAUSE_NS: u64 = 10_000_000_000;
/// A connection that has begun no call for this long makes way when all places are taken.
const IDLE_NS: u64 = 5_000_000_000;
/// The pause between two searches for such connections.
const SEARCH_PAUSE_NS: u64 = 1_000_000_000;

pub(crate) fn new_runtime() -> io::Result<Runtime> {
    let mut builder = runtime::Builder::new_current_thread();
    builder.enable_all().max_blocking_threads(2).build()
}

/// A thread for tasks. It ends when the sender is dropped.
pub(crate) fn new_thread(name: &str) -> io::Result<(Handle, oneshot::Sender<()>)> {
    let (runtime, (running, ended)) = (new_runtime()?, oneshot::channel());
    let handle = runtime.handle().clone();
    let builder = thread::Builder::new().name(name.to_owned());
    builder.spawn(move || runtime.block_on(ended))?;
    Ok((handle, running))
}

/// Whether a connection is in use.
#[derive(Debug)]
pub(crate) struct Activity {
    calls: Arc<()>,
    last_call_ns: AtomicU64,
}

/// A call that is under way.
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

/// The places for connections.
#[derive(Debug)]
pub(crate) struct ConnectionSlots {
    count: usize,
    free: Arc<Semaphore>,
    /// The connections that have not sent a byte yet. The oldest makes way for a new one.
    silent: watch::Sender<()>,
    crowded: Notify,
    /// Wakes all connections, so that the idle ones end.
    search: Notify,
    searched_ns: AtomicU64,
    disconnects: Disconnects,
}

impl ConnectionSlots {
    pub(crate) fn new(count: usize) -> Arc<Self> {
        Arc::new(Self {
            count,
            free: Arc::new(Semaphore::new(count)),
            silent: watch::Sender::new(()),
            crowded: Notify::new(),
            search: Notify::new(),
            searched_ns: AtomicU64::new(0),
            disconnects: Disconnects::default(),
        })
    }

    /// The name, the description and the value of each of their metrics.
    pub(crate) fn counts(&self) -> [(&'static str, &'static str, usize); 2] {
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

    /// Closes the silent connections, and waits for the end of the others.
    pub(crate) async fn drain(&self) {
        self.silent.send_replace(());
        let _ = self
            .free
            .acquire_many(u32::try_from(self.count).unwrap_or(u32::MAX))
            .await;
    }

    /// Waits until this connection is idle while a new one lacks a place.
    pub(crate) async fn await_eviction(&self, activity: &Activity) {
        self.search.notified().await;
        while !activity.is_idle() {
            self.search.notified().await;
        }
    }

    async fn take(&self) -> Option<OwnedSemaphorePermit> {
        if let Ok(slot) = Arc::clone(&self.free).try_acquire_owned() {
            return Some(slot);
        }
        // Those that were accepted just before may have their first bytes by now.
        yield_now().await;
        if self.silent.receiver_count() > 0 {
            self.crowded.notify_one();
        } else if now_ns() - self.searched_ns.load(Relaxed) > SEARCH_PAUSE_NS {
            self.searched_ns.store(now_ns(), Relaxed);
            self.search.notify_waiters();
        } else {
            return Arc::clone(&self.free).try_acquire_owned().ok();
        }
        timeout(PAUSE, Arc::clone(&self.free).acquire_owned())
            .await
            .ok()?
            .ok()
    }

    /// Waits for the first byte of a connection. No protocol times a connection before that.
    async fn await_first_byte(
        &self,
        socket: &TcpStream,
        client: SocketAddr,
        first_byte_timeout: Duration,
    ) -> bool {
        let (mut silent, mut first) = (self.silent.subscribe(), [0]);
        let (cause, reason) = tokio::select! {
            biased;
            heard = timeout(first_byte_timeout, socket.peek(&mut first)) => match heard {
                Ok(heard) => return matches!(heard, Ok(1)),
                Err(_) => ("timeout", "it has sent nothing"),
            },
            () = self.crowded.notified() => ("displaced", "it has sent nothing, and another needs its place"),
            _ = silent.changed() => return false,
        };
        self.disconnects.note(client, cause, reason);
        false
    }
}

/// Gives each connection a task, which holds one of the places. One that finds no place is closed at once, and one that
/// says nothing after `first_byte_timeout`.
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
                if warned_ns.is_none_or(|it| now_ns() - it > WARNING_PAUSE_NS) {
                    warned_ns = Some(now_ns());
                    tracing::warn!("cannot take a connection: {error}");
                }
                sleep(PAUSE).await;
                continue;
            }
        };
        let Some(slot) = slots.take().await else {
            let reason = format!(
                "all {} places are taken; see --memory-budget and ulimit -n",
                slots.count
            );
            slots.disconnects.note(client, "full", reason);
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
