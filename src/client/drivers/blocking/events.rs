//! Defines `Events`, with which a blocking thread reads the events that a state machine publishes to a session.

use crate::calls::answer::block_on;
use crate::calls::mailbox::EventReader;
use crate::error::EventError;
use core::marker::PhantomData;
use core::task::Poll;
use core::time::Duration;
use margay_machine::DecodeOwned;
use margay_types::SessionId;

/// An iterator over the events of one session. Events arrive in order and without duplicates, even when connections
/// break and leaders change. A reader that falls too far behind can lose events, which is reported as an error. `next`
/// blocks without a timeout.
///
/// The iterator ends after [`EventError::SessionEnded`]. It does not keep its session or its client alive.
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

    /// Waits for the next event, for at most `timeout`.
    ///
    /// # Errors
    /// Returns `TimedOut` if no event arrives in time. See [`EventError`] for the other errors.
    pub fn next_within(&mut self, timeout: Duration) -> Result<E, EventError> {
        self.until(timeout, |_| true)
    }

    /// Returns an iterator that yields events until `timeout` has passed, counted from this call.
    pub fn within(&mut self, timeout: Duration) -> impl Iterator<Item = Result<E, EventError>> {
        let start_ns = crate::clock::now_ns();
        core::iter::from_fn(move || {
            let remaining =
                timeout.checked_sub(Duration::from_nanos(crate::clock::now_ns() - start_ns))?;
            match block_on(remaining, |context| self.reader.poll_next(context)) {
                Poll::Ready(next) => next,
                Poll::Pending => None,
            }
        })
    }

    /// Waits for an event that `is_wanted` accepts, for at most `timeout`. Discards the events before it.
    ///
    /// # Errors
    /// Returns `TimedOut` if no such event arrives in time. See [`EventError`] for the other errors.
    pub fn until(
        &mut self,
        timeout: Duration,
        mut is_wanted: impl FnMut(&E) -> bool,
    ) -> Result<E, EventError> {
        match block_on(timeout, |context| {
            self.reader.poll_until(context, &mut is_wanted)
        }) {
            Poll::Ready(next) => next,
            Poll::Pending => Err(EventError::TimedOut),
        }
    }
}

impl<E: DecodeOwned> Iterator for Events<E> {
    type Item = Result<E, EventError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.within(Duration::MAX).next()
    }
}
