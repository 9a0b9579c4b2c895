//! Decides when an HTTP/2 connection may continue to read from its socket. Reading is interrupted for two reasons.
//!
//! First, the HTTP/2 library would read all available frames before any call could consume them. So the connection
//! yields to other tasks after `FRAMES_PER_YIELD` data frames.
//!
//! Second, a watch stream may build up a long backlog of unprocessed requests. The stream then *charges* each further
//! byte to the connection's `Throttle`, and the connection pauses for a time that is proportional to the charged bytes.
//!
//! Pausing until the backlog is processed could deadlock. To make progress, the stream may need a window update from
//! the client, and that update may still be unread in the socket.

use crate::etcd::limits::{BACKLOG_BYTE_DELAY, FRAMES_PER_YIELD};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use tokio::task::yield_now;
use tokio::time::sleep;

/// The connection pauses only once this many bytes are charged. Fewer bytes are not worth a timer, which takes at least
/// a millisecond.
const PAUSE_BYTES_MIN: usize = 1 << 10;

/// Counts the bytes that a connection's streams have charged since its last timed pause began.
#[derive(Clone, Default)]
pub(in crate::etcd) struct Throttle(Arc<AtomicUsize>);

impl Throttle {
    /// Records that `bytes` were added to a long backlog. The connection pauses in proportion to the charged bytes.
    pub(super) fn charge(&self, bytes: usize) {
        self.0.fetch_add(bytes, Relaxed);
    }
}

/// The pacing state of one connection.
pub(super) struct Pacing {
    throttle: Throttle,
    pause: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl Pacing {
    pub(super) const fn new(throttle: Throttle) -> Self {
        Self {
            throttle,
            pause: None,
        }
    }

    /// Returns `Ready` when the connection may read again. `frames` counts the data frames since the last yield, except
    /// for the last frame of each stream. The caller increments it, and this function resets it when it yields.
    pub(super) fn poll_ready(&mut self, frames: &mut usize, context: &mut Context<'_>) -> Poll<()> {
        if self.pause.is_none() && self.throttle.0.load(Relaxed) >= PAUSE_BYTES_MIN {
            let bytes = u32::try_from(self.throttle.0.swap(0, Relaxed)).unwrap_or(u32::MAX);
            self.pause = Some(Box::pin(sleep(BACKLOG_BYTE_DELAY * bytes)));
        } else if self.pause.is_none() && *frames >= FRAMES_PER_YIELD {
            *frames = 0;
            let spawned = tokio::spawn(yield_now());
            // Yield by waiting for another task. Awaiting `yield_now` directly would not be enough: it completes at its
            // second poll, and the library may poll twice without returning to the scheduler.
            self.pause = Some(Box::pin(async { drop(spawned.await) }));
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(context));
            self.pause = None;
        }
        Poll::Ready(())
    }
}
