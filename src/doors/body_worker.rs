//! A thread for the work on large bodies. On the thread of the connections, it would hold up the renewals of leases and
//! sessions.

use crate::listening::new_thread;
use std::io;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// One body is worked on at a time, so only one is ever in its largest form.
#[derive(Debug)]
pub(crate) struct BodyWorker {
    thread: Handle,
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

    /// Does the work here, or on the thread if it `is_large`. There it is dropped if its caller has gone before its
    /// turn. `None` if it has panicked.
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
