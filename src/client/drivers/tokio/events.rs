//! The events of a session, for a task.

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

/// The events of one session, each once and in order, whatever connections break and leaders change. It is a
/// [`Stream`].
///
/// It ends after [`EventError::SessionEnded`]. It does not keep its session or its client alive.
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

    pub(crate) fn into_reader(self) -> EventReader {
        self.reader
    }

    /// The id by which the machine knows the session.
    #[must_use]
    pub fn session(&self) -> SessionId {
        self.reader.session
    }

    /// The index of the entry that published the oldest unread event, if there is one. An answer with this index or a
    /// greater one reflects that event.
    #[must_use]
    pub fn unread_index(&self) -> Option<Index> {
        self.reader.unread_index()
    }

    /// Keeps fewer unread events than usual: beyond this many bytes, the oldest are reported as lost. A program with
    /// many readers can give them one limit, and change it as they come and go.
    pub fn limit_unread(&self, bytes_max: Arc<AtomicUsize>) {
        self.reader.limit_unread(bytes_max);
    }

    /// Passes over events until `is_wanted` accepts one, for at most `timeout`.
    ///
    /// # Errors
    /// See [`EventError`].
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
    /// See [`EventError`].
    pub async fn next_within(&mut self, timeout: Duration) -> Result<E, EventError> {
        self.until(timeout, |_| true).await
    }

    /// Waits for the next event. Dropping the future loses none.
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
