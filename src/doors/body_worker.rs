//! A worker thread that decodes and encodes large message bodies. On a thread that serves connections, this work would
//! delay the renewals of leases and sessions.

use crate::listening::new_thread;
use std::io;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// A handle to the worker thread. The thread processes one body at a time, which limits the temporary memory that
/// decoding and encoding need.
#[derive(Debug)]
pub(crate) struct BodyWorker {
    thread: Handle,
    /// Dropping this sender ends the thread.
    _running: oneshot::Sender<()>,
}

impl BodyWorker {
    pub(crate) fn start() -> io::Result<Self> {
        let (thread, running) = new_thread("decoding")?;
        Ok(Self {
            thread,
            _running: running,
        })
    }

    /// Runs `work` on the worker thread if `is_large`, and otherwise on the current thread. The worker skips work whose
    /// caller has stopped waiting. Returns `None` if the work panicked on the worker thread.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        is_large: bool,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        if !is_large {
            return Some(work());
        }
        let (sender, done) = oneshot::channel();
        self.thread.spawn(async move {
            if !sender.is_closed() {
                let _ = sender.send(work());
            }
        });
        done.await.ok()
    }
}
