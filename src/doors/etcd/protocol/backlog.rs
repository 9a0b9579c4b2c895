//! What a client has sent on a stream, and the door has not served yet.
//!
//! The HTTP/2 library ends a connection that has about 2,000 small frames unread, long before its window is full. So a
//! task takes each frame at once, and keeps only the bytes. That opens the window again, so a long backlog slows the
//! client through `pacing` instead.

use super::pacing::Brake;
use crate::etcd::failure::{GONE, Result, TOO_MANY};
use crate::etcd::limits::{
    BACKLOG_BYTES_MAX, BACKLOG_UNPACED_BYTES, CROWDED_BACKLOG_UNPACED_BYTES, SMALL_BYTES_MAX, STALL,
};
use crate::room::Share;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;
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
    share: Share,
    end: Option<Result<()>>,
}

impl Backlog {
    /// Must be called on the thread of the connection, whose turns the task shares.
    pub(super) fn start(mut body: Incoming, share: Share, brake: Brake) -> Self {
        let queue = Mutex::new(Queue {
            pieces: VecDeque::new(),
            share,
            end: None,
        });
        let shared = Arc::new(Shared {
            queue,
            changed: Notify::new(),
        });
        let filled = Arc::clone(&shared);
        let (wanted, dropped) = oneshot::channel();
        tokio::spawn(async move {
            let end = tokio::select! {
                biased;
                _ = dropped => Err(GONE),
                end = filled.fill(&mut body, &brake) => end,
            };
            filled.queue().finish(end);
            filled.changed.notify_one();
            // Frames that are on their way to a dropped body would count as unread for ever.
            let discard =
                async { while let Ok(Some(Ok(_))) = timeout(LINGER, body.frame()).await {} };
            let _ = timeout(STALL, discard).await;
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

    async fn fill(&self, body: &mut Incoming, brake: &Brake) -> Result<()> {
        while let Some(frame) = body.frame().await {
            let data = frame.map_err(|_| GONE)?.into_data().unwrap_or_default();
            if self.queue().push(&data)? {
                brake.charge(data.len());
            }
            self.changed.notify_one();
        }
        Ok(())
    }
}

impl Queue {
    /// Returns whether the client must be slowed down.
    fn push(&mut self, data: &[u8]) -> Result<bool> {
        if self.share.bytes() + data.len() > BACKLOG_BYTES_MAX {
            return Err(TOO_MANY);
        }
        self.share.grow(data.len())?;
        match self.pieces.back_mut() {
            Some(last) if last.len() + data.len() <= PIECE_BYTES => last.extend_from_slice(data),
            _ => self.pieces.push_back(data.to_vec()),
        }
        let unpaced_bytes = match self.share.room().is_half_used() {
            true => CROWDED_BACKLOG_UNPACED_BYTES,
            false => BACKLOG_UNPACED_BYTES,
        };
        Ok(self.share.bytes() > unpaced_bytes)
    }

    fn pop(&mut self) -> Option<Result<Option<Bytes>>> {
        let Some(piece) = self.pieces.pop_front() else {
            return self.end.clone().map(|end| end.map(|()| None));
        };
        self.share.force(self.share.bytes() - piece.len());
        Some(Ok(Some(piece.into())))
    }

    /// After a failure the room is free at once, because a client that reads nothing never lets the call end.
    fn finish(&mut self, end: Result<()>) {
        if end.is_err() {
            self.pieces = VecDeque::new();
            self.share.force(0);
        }
        self.end = Some(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::room::Room;

    #[test]
    fn two_rounds_of_many_renewals_are_slowed_only_if_room_is_short() {
        for (room_bytes, is_slowed) in [(128 << 20, false), (2 << 20, true)] {
            let mut queue = Queue {
                pieces: VecDeque::new(),
                share: Room::new(room_bytes).share(),
                end: None,
            };
            let mut renewals = (0..2 * 50_000).map(|_| queue.push(&[0; 15]).unwrap());
            assert_eq!(renewals.any(|it| it), is_slowed);
        }
    }

    #[test]
    fn a_full_backlog_ends_its_stream_and_frees_its_room() {
        let room = Room::new(2 * BACKLOG_BYTES_MAX);
        let mut queue = Queue {
            pieces: VecDeque::new(),
            share: room.share(),
            end: None,
        };
        for _ in 0..BACKLOG_BYTES_MAX / 64 {
            queue.push(&[0; 64]).unwrap();
        }
        assert_eq!(queue.pieces.len(), BACKLOG_BYTES_MAX / PIECE_BYTES);
        let end = queue.push(&[0]).map(drop);
        queue.finish(end);
        assert_eq!((queue.pop(), room.used_bytes()), (Some(Err(TOO_MANY)), 0));
    }
}
