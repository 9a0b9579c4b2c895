//! Decides when an HTTP/2 connection may continue to read from its socket.
//!
//! The HTTP/2 library would read all available data before any call could consume its frames. So the connection yields
//! to other tasks after a number of frames.
//!
//! The connection also pauses while one of its watch streams has a long backlog of unprocessed requests. The stream
//! *charges* the bytes that it adds to that backlog, and the pause is proportional to them. The connection does not
//! wait until the backlog is processed. That could deadlock, because the stream may need a window update that the
//! client has sent after the requests.

use crate::etcd::limits::{BACKLOG_BYTE_TIME, FRAMES_PER_TURN};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use tokio::task::yield_now;
use tokio::time::sleep;

/// The minimum number of charged bytes that cause a pause. Fewer are not worth a timer, which takes at least a
/// millisecond.
const PAUSE_BYTES_MIN: usize = 1 << 10;

/// A handle with which the streams of a connection slow down its reads.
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

    /// Returns `Ready` when the connection may read again. `frames` counts the data frames that were read since the
    /// last yield and did not end their stream.
    pub(super) fn poll_ready(&mut self, frames: &mut usize, context: &mut Context<'_>) -> Poll<()> {
        if self.pause.is_none() && self.throttle.0.load(Relaxed) >= PAUSE_BYTES_MIN {
            let bytes = u32::try_from(self.throttle.0.swap(0, Relaxed)).unwrap_or(u32::MAX);
            self.pause = Some(Box::pin(sleep(BACKLOG_BYTE_TIME * bytes)));
        } else if self.pause.is_none() && *frames >= FRAMES_PER_TURN {
            *frames = 0;
            let spawned = tokio::spawn(yield_now());
            // Wait for a separate task. A plain yield would end too early if the library polled again before it returns
            // to the scheduler.
            self.pause = Some(Box::pin(async { drop(spawned.await) }));
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(context));
            self.pause = None;
        }
        Poll::Ready(())
    }
}
