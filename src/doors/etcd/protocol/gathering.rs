//! All that a connection has to say in one turn of its task leaves in one write.
//!
//! The HTTP/2 library flushes after each answer above a kilobyte. So its flushes are put off until it has nothing more
//! to do.

use crate::etcd::limits::GATHERED_BYTES_MAX;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// A socket whose flushes wait. Only one task uses it, so its lock is always free.
pub(in crate::etcd) struct Gathering<S>(Arc<Mutex<BufWriter<S>>>);

/// Runs a conversation on a socket, and flushes whenever that waits or ends. `None` if the socket fails first.
pub(in crate::etcd) async fn gather<S: AsyncWrite + Unpin, F: Future>(
    socket: S,
    converse: impl FnOnce(Gathering<S>) -> F,
) -> Option<F::Output> {
    let own = Gathering(Arc::new(Mutex::new(BufWriter::with_capacity(
        GATHERED_BYTES_MAX,
        socket,
    ))));
    let mut conversation = pin!(converse(Gathering(Arc::clone(&own.0))));
    poll_fn(|context| {
        let ended = conversation.as_mut().poll(context).map(Some);
        match Pin::new(&mut *own.socket()).poll_flush(context) {
            Poll::Ready(Err(_)) if ended.is_pending() => Poll::Ready(None),
            // A client that reads nothing must not keep a connection whose conversation is over.
            Poll::Ready(_) | Poll::Pending => ended,
        }
    })
    .await
}

impl<S> Gathering<S> {
    fn socket(&self) -> MutexGuard<'_, BufWriter<S>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Gathering<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.socket()).poll_read(context, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Gathering<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.socket()).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Waits until all is written. A conversation that ends well ends with this.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.socket()).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;
    use tokio::task::yield_now;

    /// Notes the size of each write.
    struct Writes<'a>(&'a Mutex<Vec<usize>>);

    impl AsyncWrite for Writes<'_> {
        fn poll_write(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.0.lock().unwrap().push(bytes.len());
            Poll::Ready(Ok(bytes.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn the_answers_of_one_turn_leave_in_one_write() {
        let writes = Mutex::default();
        gather(Writes(&writes), async |mut socket| {
            for count in [3, 1] {
                yield_now().await;
                for _ in 0..count {
                    socket.write_all(&[0; 4_000]).await.unwrap();
                    socket.flush().await.unwrap();
                }
            }
        })
        .await;
        assert_eq!(*writes.lock().unwrap(), [12_000, 4_000]);
    }
}
