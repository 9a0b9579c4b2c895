//! The threads that serve connections. A connection stays on one thread, and each thread has clients of its own for
//! the cluster. So a call and its answer cross no thread.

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
    /// Threads that serve neither connections nor watches use the clients of the first one.
    static NUMBER: Cell<usize> = const { Cell::new(0) };
}

pub(super) type CallsByThread = Family<[(&'static str, usize); 1], Counter>;

/// Half of the processors: a node often runs on the same host. But calls take more time here than in the node, so of
/// two processors the door may use both.
pub(super) fn default_count() -> usize {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    (processors / 2).clamp(processors.min(2), THREADS_DEFAULT_MAX)
}

/// The place of this thread among [`Threads`].
pub(super) fn own_number() -> usize {
    NUMBER.get()
}

pub(super) struct Threads {
    all: Vec<Thread>,
    /// One change can be due to thousands of watchers. On a thread of their own, they hold up no request or renewal.
    watching: Handle,
    calls: CallsByThread,
}

struct Thread {
    handle: Handle,
    /// Each of its connections holds a clone.
    connections: Arc<()>,
    calls: Counter,
}

impl Threads {
    /// Starts all threads but the `first`. They end when the senders are dropped.
    pub(super) fn start(
        first: Handle,
        count: usize,
    ) -> io::Result<(Self, Vec<oneshot::Sender<()>>)> {
        let (mut handles, mut running) = (vec![first], Vec::new());
        for number in 1..count.min(THREADS_MAX) {
            let (handle, sender) = new_thread(&format!("calls-{number}"))?;
            // Tasks begin in the order in which they are spawned, so this one comes before any call.
            handle.spawn(async move { NUMBER.set(number) });
            handles.push(handle);
            running.push(sender);
        }
        let ((watching, sender), number) = (new_thread("watches")?, handles.len());
        watching.spawn(async move { NUMBER.set(number) });
        running.push(sender);
        let calls = CallsByThread::default();
        let thread = |(number, handle)| Thread {
            handle,
            connections: Arc::default(),
            calls: calls.get_or_create(&[("thread", number)]).clone(),
        };
        let all = handles.into_iter().enumerate().map(thread).collect();
        Ok((
            Self {
                all,
                watching,
                calls,
            },
            running,
        ))
    }

    pub(super) fn handles(&self) -> impl Iterator<Item = &Handle> {
        self.all.iter().map(|it| &it.handle).chain([&self.watching])
    }

    pub(super) const fn watching(&self) -> &Handle {
        &self.watching
    }

    /// Moves a connection to the thread that has the fewest, and waits until `serve` is done with it there.
    pub(super) async fn serve<F: Future<Output = Option<()>> + Send>(
        &self,
        socket: TcpStream,
        serve: impl FnOnce(TcpStream) -> F + Send + 'static,
    ) -> Option<()> {
        let thread = self
            .all
            .iter()
            .min_by_key(|it| Arc::strong_count(&it.connections))?;
        let (_counted, socket) = (Arc::clone(&thread.connections), socket.into_std().ok()?);
        let served = async move { serve(TcpStream::from_std(socket).ok()?).await };
        thread.handle.spawn(served).await.ok()?
    }

    /// Counts a call on this thread.
    pub(super) fn note_call(&self) {
        self.all[own_number()].calls.inc();
    }

    pub(super) fn calls(&self) -> CallsByThread {
        self.calls.clone()
    }
}
