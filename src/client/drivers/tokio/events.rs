//! Defines `Events`, with which a Tokio task reads the events that a state machine publishes to a session.

use crate::calls::mailbox::EventReader;
use crate::error::EventError;
use core::future::poll_fn;
use core::marker::PhantomData;
use core::pin::Pin;
use core::task::{Context, Poll};
use core::time::Duration;
use futures_core::Stream;
use margay_machine::DecodeOwned;
use margay_types::{Index, SessionId};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// A [`Stream`] of the events of one session. Events are delivered in order and without duplicates, even when
/// connections break and leaders change. If the program reads too slowly, events may be dropped, which
/// [`EventError::Lost`] reports.
///
/// The stream ends after [`EventError::SessionEnded`]. It does not keep its session or its client alive.
#[derive(Debug)]
pub struct Events<E> {
    reader: EventReader,
    event: PhantomData<fn() -> E>,
}

impl<E: DecodeOwned> Events<E> {
    pub(crate) fn new(reader: EventReader) -> Self {
        Self {
            reader,
            event: PhantomData,
        }
    }

    /// Returns the underlying reader, which is not tied to an event type.
    pub(crate) fn into_reader(self) -> EventReader {
        self.reader
    }

    /// Returns the id by which the state machine knows the session.
    #[must_use]
    pub fn session(&self) -> SessionId {
        self.reader.session
    }

    /// Returns the index of the log entry that published the oldest unread event, or `None` if there is no unread
    /// event. If the reply to a call has this index or a higher one, the reply already reflects that event.
    #[must_use]
    pub fn unread_index(&self) -> Option<Index> {
        self.reader.unread_index()
    }

    /// Limits the unread events of this reader to `bytes_max` bytes. A value above the default limit has no effect.
    /// Beyond the limit, the oldest events are dropped and reported as lost.
    ///
    /// `bytes_max` is an atomic so that a program can give it to many readers, and change the limit of all of them
    /// later.
    pub fn limit_unread(&self, bytes_max: Arc<AtomicUsize>) {
        self.reader.limit_unread(bytes_max);
    }

    /// Waits for an event that `is_wanted` accepts, for at most `timeout`. Discards the events before it.
    ///
    /// # Errors
    /// Returns `TimedOut` if no such event arrives in time. See [`EventError`] for the other errors.
    pub async fn until(
        &mut self,
        timeout: Duration,
        mut is_wanted: impl FnMut(&E) -> bool,
    ) -> Result<E, EventError> {
        let event = poll_fn(|context| self.reader.poll_until(context, &mut is_wanted));
        let event = ::tokio::time::timeout(timeout, event).await;
        event.map_err(|_| EventError::TimedOut)?
    }

    /// Waits for the next event, for at most `timeout`.
    ///
    /// # Errors
    /// Returns `TimedOut` if no event arrives in time. See [`EventError`] for the other errors.
    pub async fn next_within(&mut self, timeout: Duration) -> Result<E, EventError> {
        self.until(timeout, |_| true).await
    }

    /// Waits for the next event, and returns `None` when the stream has ended. This is cancel safe: dropping the future
    /// loses no event.
    pub async fn next(&mut self) -> Option<Result<E, EventError>> {
        poll_fn(|context| self.reader.poll_next(context)).await
    }
}

impl<E: DecodeOwned> Stream for Events<E> {
    type Item = Result<E, EventError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.reader.poll_next(context)
    }
}
