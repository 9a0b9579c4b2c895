//! The events of a session, for a thread that blocks.

use crate::calls::answer::block_on;
use crate::calls::mailbox::EventReader;
use crate::error::EventError;
use core::marker::PhantomData;
use core::task::Poll;
use core::time::Duration;
use margay_machine::DecodeOwned;
use margay_types::SessionId;

/// The events of one session, each once and in order, whatever connections break and leaders change. As an
/// iterator, it waits for each without a limit.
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

    /// Waits for the next event, for at most `timeout`.
    ///
    /// # Errors
    /// See [`EventError`].
    pub fn next_within(&mut self, timeout: Duration) -> Result<E, EventError> {
        self.until(timeout, |_| true)
    }

    /// The events that come within `timeout` from now.
    pub fn within(&mut self, timeout: Duration) -> impl Iterator<Item = Result<E, EventError>> {
        let begun_ns = crate::clock::now_ns();
        core::iter::from_fn(move || {
            let left =
                timeout.checked_sub(Duration::from_nanos(crate::clock::now_ns() - begun_ns))?;
            match block_on(left, |context| self.reader.poll_next(context)) {
                Poll::Ready(next) => next,
                Poll::Pending => None,
            }
        })
    }

    /// Passes over events until `is_wanted` accepts one, for at most `timeout`.
    ///
    /// # Errors
    /// See [`EventError`].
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
