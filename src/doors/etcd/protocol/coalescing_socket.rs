//! Combines a connection's output into as few socket writes as possible.
//!
//! The HTTP/2 library flushes after each response that is larger than a kilobyte, and each flush costs a system call.
//! `CoalescingSocket` buffers the output and ignores those flushes. Instead, `coalesce_writes` flushes once after each
//! poll of the future that serves the connection.

use crate::etcd::limits::{LARGE_WRITE_BUFFER_BYTES, LARGE_WRITE_BUFFERS_MAX, WRITE_BUFFER_BYTES};
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Semaphore, SemaphorePermit};

/// A socket that buffers writes and defers flushes. Only one task uses it, so its lock is never contended.
pub(in crate::etcd) struct CoalescingSocket<S>(Arc<Mutex<WriteBuffer<S>>>);

/// Limits how many connections of this process have a large write buffer at the same time.
static LARGE_BUFFERS: Semaphore = Semaphore::const_new(LARGE_WRITE_BUFFERS_MAX);

struct WriteBuffer<S> {
    socket: S,
    bytes: Vec<u8>,
    /// The number of bytes at the start of `bytes` that were already written to the socket.
    written: usize,
    /// A permit from `LARGE_BUFFERS`. While it is held, `bytes` may grow to `LARGE_WRITE_BUFFER_BYTES`.
    large_permit: Option<SemaphorePermit<'static>>,
}

impl<S: AsyncWrite + Unpin> WriteBuffer<S> {
    fn poll_write(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.large_permit.is_none() && self.bytes.len() + bytes.len() > WRITE_BUFFER_BYTES {
            self.large_permit = LARGE_BUFFERS.try_acquire().ok();
        }
        let limit = self
            .large_permit
            .as_ref()
            .map_or(WRITE_BUFFER_BYTES, |_| LARGE_WRITE_BUFFER_BYTES);
        if self.bytes.len() == limit {
            ready!(self.poll_drain(context))?;
        }
        let space = limit - self.bytes.len();
        self.bytes.reserve_exact(space);
        self.bytes
            .extend_from_slice(&bytes[..bytes.len().min(space)]);
        Poll::Ready(Ok(bytes.len().min(space)))
    }

    /// Writes all buffered bytes to the socket.
    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.bytes.len() {
            match ready!(
                Pin::new(&mut self.socket).poll_write(context, &self.bytes[self.written..])
            )? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        self.bytes.clear();
        self.written = 0;
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(context))?;
        if self.large_permit.take().is_some() {
            self.bytes = Vec::new();
        }
        Pin::new(&mut self.socket).poll_flush(context)
    }
}

/// Calls `serve` with a buffered socket, and runs the future that it returns. Flushes the buffer after each poll of
/// that future. Returns the future's output, or `None` if a flush fails before the future has finished.
pub(in crate::etcd) async fn coalesce_writes<S: AsyncWrite + Unpin, F: Future>(
    socket: S,
    serve: impl FnOnce(CoalescingSocket<S>) -> F,
) -> Option<F::Output> {
    let flusher = CoalescingSocket(Arc::new(Mutex::new(WriteBuffer {
        socket,
        bytes: Vec::new(),
        written: 0,
        large_permit: None,
    })));
    let mut serving = pin!(serve(CoalescingSocket(Arc::clone(&flusher.0))));
    poll_fn(|context| {
        let output = serving.as_mut().poll(context).map(Some);
        match flusher.socket().poll_flush(context) {
            Poll::Ready(Err(_)) if output.is_pending() => Poll::Ready(None),
            // Do not wait for the flush. A client that reads nothing must not keep a finished connection open.
            Poll::Ready(_) | Poll::Pending => output,
        }
    })
    .await
}

impl<S> CoalescingSocket<S> {
    /// Locks the write buffer, which owns the underlying socket.
    fn socket(&self) -> MutexGuard<'_, WriteBuffer<S>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for CoalescingSocket<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket().socket).poll_read(context, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CoalescingSocket<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.socket().poll_write(context, bytes)
    }

    /// Does nothing, because `coalesce_writes` does the flushing.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Writes all buffered bytes, and then shuts the socket down. The library calls this when a connection ends
    /// normally, so the last responses are not lost.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.socket().poll_drain(context))?;
        Pin::new(&mut self.socket().socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;
    use tokio::task::yield_now;

    /// A socket that records the size of each write.
    struct WriteRecorder<'a>(&'a Mutex<Vec<usize>>);

    impl AsyncWrite for WriteRecorder<'_> {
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
    async fn writes_within_one_poll_are_combined() {
        let writes = Mutex::default();
        coalesce_writes(WriteRecorder(&writes), async |mut socket| {
            for count in [3, 1, 40] {
                yield_now().await;
                for _ in 0..count {
                    socket.write_all(&[0; 4_000]).await.unwrap();
                    socket.flush().await.unwrap();
                }
            }
        })
        .await;
        assert_eq!(*writes.lock().unwrap(), [12_000, 4_000, 131_072, 28_928]);
    }
}
