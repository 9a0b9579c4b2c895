//! Starts the threads of the etcd proxy, and distributes connections among them.
//!
//! A connection stays on one thread, and each thread has its own clients for the Margay cluster. A small read or write
//! is therefore handled on a single thread. One additional thread serves the watches, and the calls that wait for a
//! lock or an election.

use super::limits::{THREADS_DEFAULT_MAX, THREADS_MAX};
use crate::listening::new_thread;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use std::cell::Cell;
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

thread_local! {
    /// The index of the current thread, which selects the cluster clients that it uses. Threads that are not part of
    /// `Threads` keep the default 0, and so use the clients of the first thread.
    static THREAD_INDEX: Cell<usize> = const { Cell::new(0) };
}

/// A metric that counts calls, labelled by thread index.
pub(super) type CallsByThread = Family<[(&'static str, usize); 1], Counter>;

/// Returns the default number of threads for connections: half of the processors, up to `THREADS_DEFAULT_MAX`. The
/// other half is left for a Margay node, which often runs on the same host.
///
/// As an exception, a host with two or three processors gets two threads instead of one, because a call takes more time
/// in the proxy than in the node.
pub(super) fn default_count() -> usize {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    (processors / 2).clamp(processors.min(2), THREADS_DEFAULT_MAX)
}

/// Returns the index of the current thread among the [`Threads`].
pub(super) fn current_index() -> usize {
    THREAD_INDEX.get()
}

pub(super) struct Threads {
    /// The threads that serve connections.
    serving: Vec<Thread>,
    /// The thread for watches. One change may have to be sent to thousands of watchers, which must not delay requests
    /// or lease renewals.
    watch_runtime: Handle,
    calls: CallsByThread,
}

struct Thread {
    handle: Handle,
    /// Counts the thread's connections: each connection holds a clone.
    connections: Arc<()>,
    calls: Counter,
}

impl Threads {
    /// Starts the thread for watches, and enough threads to have `count` for connections (at most `THREADS_MAX`).
    /// `first` is the runtime of an existing thread, which becomes thread 0. The new threads end when the returned
    /// senders are dropped.
    pub(super) fn start(
        first: Handle,
        count: usize,
    ) -> io::Result<(Self, Vec<oneshot::Sender<()>>)> {
        let (mut handles, mut stop_senders) = (vec![first], Vec::new());
        for index in 1..count.min(THREADS_MAX) {
            let (handle, sender) = new_thread(&format!("calls-{index}"))?;
            // Tasks start in the order in which they are spawned, so the index is set before any call runs.
            handle.spawn(async move { THREAD_INDEX.set(index) });
            handles.push(handle);
            stop_senders.push(sender);
        }
        let ((watch_runtime, sender), index) = (new_thread("watches")?, handles.len());
        watch_runtime.spawn(async move { THREAD_INDEX.set(index) });
        stop_senders.push(sender);
        let calls = CallsByThread::default();
        let thread = |(index, handle)| Thread {
            handle,
            connections: Arc::default(),
            calls: calls.get_or_create(&[("thread", index)]).clone(),
        };
        let serving = handles.into_iter().enumerate().map(thread).collect();
        Ok((
            Self {
                serving,
                watch_runtime,
                calls,
            },
            stop_senders,
        ))
    }

    /// Returns the runtimes of all threads, in the order of their indexes. The thread for watches comes last.
    pub(super) fn handles(&self) -> impl Iterator<Item = &Handle> {
        self.serving
            .iter()
            .map(|it| &it.handle)
            .chain([&self.watch_runtime])
    }

    /// Returns the runtime of the thread for watches.
    pub(super) const fn watch_runtime(&self) -> &Handle {
        &self.watch_runtime
    }

    /// Moves a connection to the thread with the fewest connections, runs `serve` there, and returns its result.
    /// Returns `None` if the socket cannot be moved or the task fails.
    pub(super) async fn serve<F: Future<Output = Option<()>> + Send>(
        &self,
        socket: TcpStream,
        serve: impl FnOnce(TcpStream) -> F + Send + 'static,
    ) -> Option<()> {
        let thread = self
            .serving
            .iter()
            .min_by_key(|it| Arc::strong_count(&it.connections))?;
        let (_count_guard, socket) = (Arc::clone(&thread.connections), socket.into_std().ok()?);
        let served = async move { serve(TcpStream::from_std(socket).ok()?).await };
        thread.handle.spawn(served).await.ok()?
    }

    /// Counts a call in the current thread's metric. Must not be called on the thread for watches, which has no
    /// counter.
    pub(super) fn note_call(&self) {
        self.serving[current_index()].calls.inc();
    }

    /// Returns the metric that counts the calls of each thread.
    pub(super) fn calls(&self) -> CallsByThread {
        self.calls.clone()
    }
}
