//! When a connection may read on.
//!
//! The HTTP/2 library would read all that has come, before any call can take its frames. So the connection yields after
//! some frames. And it pauses for a stream with a long `backlog`. It never waits until that is served, because the
//! stream may need a window that the client has sent behind the burst.

use crate::etcd::limits::{BACKLOG_BYTE_TIME, FRAMES_PER_TURN};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use tokio::task::yield_now;
use tokio::time::sleep;

/// Fewer bytes are not worth a timer, which takes at least a millisecond.
const PAUSE_BYTES_MIN: usize = 1 << 10;

/// Lets the streams of a connection slow it down.
#[derive(Clone, Default)]
pub(in crate::etcd) struct Throttle(Arc<AtomicUsize>);

impl Throttle {
    /// So many bytes have joined a long backlog.
    pub(super) fn charge(&self, bytes: usize) {
        self.0.fetch_add(bytes, Relaxed);
    }
}

/// The pauses of one connection.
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

    /// `frames` counts those that were read since the last pause, and did not end their stream.
    pub(super) fn poll_ready(&mut self, frames: &mut usize, context: &mut Context<'_>) -> Poll<()> {
        if self.pause.is_none() && self.throttle.0.load(Relaxed) >= PAUSE_BYTES_MIN {
            let bytes = u32::try_from(self.throttle.0.swap(0, Relaxed)).unwrap_or(u32::MAX);
            self.pause = Some(Box::pin(sleep(BACKLOG_BYTE_TIME * bytes)));
        } else if self.pause.is_none() && *frames >= FRAMES_PER_TURN {
            *frames = 0;
            let spawned = tokio::spawn(yield_now());
            // The library may poll again within the same turn, which would end a plain yield.
            self.pause = Some(Box::pin(async { drop(spawned.await) }));
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(context));
            self.pause = None;
        }
        Poll::Ready(())
    }
}
