//! What a client has sent on a stream, and the door has not served yet.
//!
//! The HTTP/2 library ends a connection that has about 2,000 small frames unread, long before its window is full. So a
//! task takes each frame at once, and keeps only the bytes. That opens the window again, so a long backlog of watches
//! slows the client through `pacing` instead.
//!
//! Renewals are never slowed: a pause also delays the client's windows for the answers, and a client without answers
//! sends all its renewals again. Their stream ends when it is too far ahead, and the next one begins without a backlog.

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

/// Well below the largest message of any stream, because a piece is appended to an incomplete one.
const PIECE_BYTES: usize = SMALL_BYTES_MAX / 2;

/// A client that has sent nothing for this long knows that its stream has ended.
const LINGER: Duration = Duration::from_secs(2);

/// The end at which the bytes are taken.
pub(super) struct Backlog {
    shared: Arc<Shared>,
    _wanted: oneshot::Sender<()>,
}

struct Shared {
    queue: Mutex<Queue>,
    changed: Notify,
}

struct Queue {
    pieces: VecDeque<Vec<u8>>,
    /// Has the size of all pieces.
    reservation: Reservation,
    /// When the first piece became the first.
    moved_ns: u64,
    end: Option<Result<()>>,
}

impl Backlog {
    /// Must be called on the thread of the connection, whose turns the task shares.
    pub(super) fn start(mut body: Incoming, pool: MemoryPool, throttle: Option<Throttle>) -> Self {
        let shared = Arc::new(Shared {
            queue: Mutex::new(Queue::new(pool.reserve())),
            changed: Notify::new(),
        });
        let filled = Arc::clone(&shared);
        let (wanted, dropped) = oneshot::channel();
        tokio::spawn(async move {
            let failure = tokio::select! {
                biased;
                _ = dropped => GONE,
                Err(failure) = filled.fill(&mut body, throttle.as_ref()) => failure,
                () = filled.await_eviction(&pool) => TOO_FAR_AHEAD,
            };
            filled.queue().fail(failure);
            filled.changed.notify_one();
            // Frames that are on their way to a dropped body would count as unread for ever.
            let discard =
                async { while let Ok(Some(Ok(_))) = timeout(LINGER, body.frame()).await {} };
            let _ = timeout(STALL_TIMEOUT, discard).await;
        });
        Self {
            shared,
            _wanted: wanted,
        }
    }

    /// The next bytes, or `None` when the client sends no more. Dropping the future loses none.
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

    /// Waits until another stream lacks the room that this one holds without moving.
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
            moved_ns: 0,
            end: None,
        }
    }

    /// Returns the size of the backlog.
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
                self.moved_ns = now_ns();
                self.pieces.push_back(data.to_vec());
            }
        }
        Ok(self.reservation.bytes())
    }

    fn pop(&mut self) -> Option<Result<Option<Bytes>>> {
        let Some(piece) = self.pieces.pop_front() else {
            return self.end.clone().map(|end| end.map(|()| None));
        };
        self.moved_ns = now_ns();
        self.reservation
            .force(self.reservation.bytes() - piece.len());
        Some(Ok(Some(piece.into())))
    }

    fn is_stalled(&self) -> bool {
        self.reservation.bytes() > SMALL_BYTES_MAX
            && Duration::from_nanos(now_ns() - self.moved_ns) > CONTENDED_STALL_TIMEOUT
    }

    /// The room is free at once, because a client that reads nothing never lets the call end.
    fn fail(&mut self, failure: Failure) {
        self.pieces = VecDeque::new();
        self.reservation.force(0);
        self.end = Some(Err(failure));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_backlog_ends_its_stream_and_frees_its_room() {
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
