//! Buffers the *backlog* of a gRPC stream: the requests that a client has sent and that the etcd proxy has not
//! processed yet. Watch streams and lease renewal streams have a backlog.
//!
//! The HTTP/2 library closes a connection that has about 2,000 small unread frames, long before its flow control window
//! is full. To prevent that, a task reads each frame immediately, and appends its payload to the backlog.
//!
//! Reading a frame reopens the window, so flow control does not slow the client down. Two other mechanisms limit a
//! backlog:
//!
//! * A long backlog of watch requests makes the connection pause its reads (see `pacing`).
//! * A stream of either kind is ended if its backlog exceeds `BACKLOG_BYTES_MAX`. It can also be ended when the memory
//!   pool for backlogs is exhausted.
//!
//! A backlog of lease renewals causes no pause, because that would make it worse. A pause delays the client's window
//! updates, and thus the responses. A client that gets no responses sends all its renewals again.

use super::pacing::Throttle;
use crate::etcd::failure::{Failure, GONE, Result, TOO_FAR_AHEAD};
use crate::etcd::limits::{
    BACKLOG_BYTES_MAX, BACKLOG_UNPACED_BYTES, CONTENDED_STALL_TIMEOUT, SMALL_BYTES_MAX,
    STALL_TIMEOUT,
};
use crate::memory_pool::{MemoryPool, Reservation};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use margay_client::clock::now_ns;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

/// Small frames are merged into *pieces* of up to this size. The consumer appends a whole piece to its buffer, which
/// may already hold an incomplete message. This size is therefore well below the limit of that buffer.
const PIECE_BYTES: usize = SMALL_BYTES_MAX / 2;

/// After a backlog has failed or was dropped, further frames are discarded until the client has been silent for this
/// long. The client is then assumed to have noticed the end of the stream. Discarding ends after `STALL_TIMEOUT` in any
/// case.
const LINGER: Duration = Duration::from_secs(2);

/// The consumer's handle to a backlog. Dropping it stops the task from buffering more frames.
pub(super) struct Backlog {
    shared: Arc<Shared>,
    /// Never used to send. Dropping it notifies the task.
    _drop_signal: oneshot::Sender<()>,
}

struct Shared {
    queue: Mutex<Queue>,
    changed: Notify,
}

struct Queue {
    pieces: VecDeque<Vec<u8>>,
    /// The memory reserved for `pieces`. Its size is the total length of the pieces.
    reservation: Reservation,
    /// The time since which the oldest piece has been at the front of the queue.
    front_since_ns: u64,
    /// How the stream has ended, or `None` while it is open.
    end: Option<Result<()>>,
}

impl Backlog {
    /// Spawns the task that moves the frames of `body` into a new backlog. With a `throttle`, a long backlog pauses the
    /// connection.
    ///
    /// Must be called on the connection's thread, so that the task runs whenever the connection yields.
    pub(super) fn start(mut body: Incoming, pool: MemoryPool, throttle: Option<Throttle>) -> Self {
        let shared = Arc::new(Shared {
            queue: Mutex::new(Queue::new(pool.reserve())),
            changed: Notify::new(),
        });
        let producer = Arc::clone(&shared);
        let (drop_signal, dropped) = oneshot::channel();
        tokio::spawn(async move {
            let failure = tokio::select! {
                biased;
                _ = dropped => GONE,
                Err(failure) = producer.fill(&mut body, throttle.as_ref()) => failure,
                () = producer.await_eviction(&pool) => TOO_FAR_AHEAD,
            };
            producer.queue().fail(failure);
            producer.changed.notify_one();
            // Keep reading for a while. If `body` were dropped now, frames that still arrive would count toward the
            // library's limit of unread frames forever.
            let discard =
                async { while let Ok(Some(Ok(_))) = timeout(LINGER, body.frame()).await {} };
            let _ = timeout(STALL_TIMEOUT, discard).await;
        });
        Self {
            shared,
            _drop_signal: drop_signal,
        }
    }

    /// Returns the next bytes, or `None` when the client has finished sending. Cancelling the future loses no bytes.
    pub(super) async fn next(&self) -> Result<Option<Bytes>> {
        loop {
            if let Some(next) = self.shared.queue().pop() {
                return next;
            }
            self.shared.changed.notified().await;
        }
    }
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Moves the frames of `body` into the queue until the client has finished sending.
    async fn fill(&self, body: &mut Incoming, throttle: Option<&Throttle>) -> Result<()> {
        while let Some(frame) = body.frame().await {
            let data = frame.map_err(|_| GONE)?.into_data().unwrap_or_default();
            let bytes = self.queue().push(&data)?;
            if let Some(throttle) = throttle.filter(|_| bytes > BACKLOG_UNPACED_BYTES) {
                throttle.charge(data.len());
            }
            self.changed.notify_one();
        }
        self.queue().end = Some(Ok(()));
        self.changed.notify_one();
        Ok(())
    }

    /// Completes when this backlog must give up its memory: another stream lacks memory in `pool`, and this backlog is
    /// stalled.
    async fn await_eviction(&self, pool: &MemoryPool) {
        loop {
            pool.await_contention().await;
            if self.queue().is_stalled() {
                return;
            }
        }
    }
}

impl Queue {
    const fn new(reservation: Reservation) -> Self {
        Self {
            pieces: VecDeque::new(),
            reservation,
            front_since_ns: 0,
            end: None,
        }
    }

    /// Appends `data`, and returns the new size of the backlog. Fails if the backlog gets too long, or if its pool is
    /// exhausted.
    fn push(&mut self, data: &[u8]) -> Result<usize> {
        if self.reservation.bytes() + data.len() > BACKLOG_BYTES_MAX
            || self.reservation.grow(data.len()).is_err()
        {
            return Err(TOO_FAR_AHEAD);
        }
        match self.pieces.back_mut() {
            Some(last) if last.len() + data.len() <= PIECE_BYTES => last.extend_from_slice(data),
            Some(last) => {
                last.shrink_to_fit();
                self.pieces.push_back(data.to_vec());
            }
            None => {
                self.front_since_ns = now_ns();
                self.pieces.push_back(data.to_vec());
            }
        }
        Ok(self.reservation.bytes())
    }

    /// Returns the next result for `Backlog::next`, or `None` if the queue is empty and the stream is still open.
    fn pop(&mut self) -> Option<Result<Option<Bytes>>> {
        let Some(piece) = self.pieces.pop_front() else {
            return self.end.clone().map(|end| end.map(|()| None));
        };
        self.front_since_ns = now_ns();
        self.reservation
            .force_resize(self.reservation.bytes() - piece.len());
        Some(Ok(Some(piece.into())))
    }

    /// Returns whether the backlog is large and its oldest piece has not been consumed for some time.
    fn is_stalled(&self) -> bool {
        self.reservation.bytes() > SMALL_BYTES_MAX
            && Duration::from_nanos(now_ns() - self.front_since_ns) > CONTENDED_STALL_TIMEOUT
    }

    /// Ends the backlog with a failure, and frees its memory. Freeing cannot wait for the end of the call, because the
    /// call may never end if the client reads no responses.
    fn fail(&mut self, failure: Failure) {
        self.pieces = VecDeque::new();
        self.reservation.force_resize(0);
        self.end = Some(Err(failure));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_backlog_ends_its_stream_and_frees_its_memory() {
        let pool = MemoryPool::new(2 * BACKLOG_BYTES_MAX);
        let mut queue = Queue::new(pool.reserve());
        for _ in 0..BACKLOG_BYTES_MAX / 64 {
            queue.push(&[0; 64]).unwrap();
        }
        assert_eq!(queue.pieces.len(), BACKLOG_BYTES_MAX / PIECE_BYTES);
        let failure = queue.push(&[0]).unwrap_err();
        queue.fail(failure);
        assert_eq!(
            (queue.pop(), pool.used_bytes()),
            (Some(Err(TOO_FAR_AHEAD)), 0)
        );
    }
}
