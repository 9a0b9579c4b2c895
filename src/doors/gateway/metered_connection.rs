//! Wraps the connection of a WebSocket, and reserves memory from the gateway's pool before the WebSocket's read buffer
//! grows.
//!
//! The read buffer never shrinks, so the size of the largest message stays reserved until the connection ends.
//!
//! If the pool is exhausted, reading a large message pauses. The message is not refused, because that would end the
//! client's session and release its locks.

use super::limits::{BODY_BYTES_MAX, SMALL_BYTES_MAX};
use crate::memory_pool::Reservation;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

/// The pause between two attempts to reserve memory.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct MeteredConnection {
    connection: TokioIo<Upgraded>,
    reservation: Reservation,
    /// The size of the largest message so far.
    largest_bytes: usize,
    /// The number of bytes read since the last complete message.
    read_bytes: usize,
    /// The timer for the next attempt to reserve memory, while reading is paused.
    retry_timer: Option<Pin<Box<Sleep>>>,
}

impl MeteredConnection {
    pub(super) fn new(connection: Upgraded, reservation: Reservation) -> Self {
        Self {
            connection: TokioIo::new(connection),
            reservation,
            largest_bytes: 0,
            read_bytes: 0,
            retry_timer: None,
        }
    }

    /// Records that a complete message of this size has arrived, and sets the reservation to the size of the largest
    /// message so far.
    pub(super) fn on_message(&mut self, bytes: usize) {
        self.largest_bytes = self.largest_bytes.max(bytes);
        self.read_bytes = 0;
        self.reservation.force_resize(self.largest_bytes);
    }

    /// Returns whether reading is paused for lack of memory. In that case, silence on the connection is not the
    /// client's fault.
    pub(super) const fn is_waiting(&self) -> bool {
        self.retry_timer.is_some()
    }
}

impl AsyncRead for MeteredConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // Once a large message outgrows the buffer, reserve the maximum message size in one step. With smaller steps,
        // partly read messages could deadlock, each waiting for memory that the others hold.
        while self.read_bytes > SMALL_BYTES_MAX.max(self.largest_bytes)
            && self.reservation.resize(BODY_BYTES_MAX).is_err()
        {
            ready!(
                self.retry_timer
                    .get_or_insert_with(|| Box::pin(sleep(RETRY_PAUSE)))
                    .as_mut()
                    .poll(context)
            );
            self.retry_timer = None;
        }
        self.retry_timer = None;
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.connection).poll_read(context, buffer))?;
        self.read_bytes += buffer.filled().len() - before;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MeteredConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(context)
    }
}
