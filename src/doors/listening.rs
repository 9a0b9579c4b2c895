//! The threads of a door, and the loop that accepts its connections.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{self, Handle, Runtime};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::sleep;

/// The pause between two looks at whether to stop, and after an accept that failed.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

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

/// Gives each connection a task, which holds one of the places. Further connections wait in the kernel's queue.
pub(crate) async fn accept<F: Future<Output: Send> + Send + 'static>(
    listener: TcpListener,
    places: Arc<Semaphore>,
    greet: impl Fn(TcpStream) -> F,
) {
    let mut has_failed = false;
    while let Ok(place) = Arc::clone(&places).acquire_owned().await {
        match listener.accept().await {
            Ok((socket, _)) => {
                has_failed = false;
                let _ = socket.set_nodelay(true);
                let conversation = Box::pin(greet(socket));
                tokio::spawn(async move {
                    conversation.await;
                    drop(place);
                });
            }
            Err(error) => {
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::warn!(%error, "cannot accept a connection");
                }
                sleep(PAUSE).await;
            }
        }
    }
}
