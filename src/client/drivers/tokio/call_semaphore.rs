//! Limits the number of concurrent calls, so that excess calls wait instead of failing with `QueueFull`.
//!
//! The client limits the number and the total size of the commands that wait to be sent in a session. A session stays
//! within both limits if all its calls first acquire permits from its `CallSemaphore`. Calls get their permits in order
//! of arrival. Other instances of `CallSemaphore` limit the queries and the sessions of a client.

use crate::calls::answer::Permit;
use crate::calls::limits::{WAITING_BYTES_MAX, WAITING_COMMANDS_MAX};
use crate::calls::send_deadline_ns;
use crate::clock::now_ns;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The number of bytes that one permit covers. A command takes its size divided by this number, rounded up, and at
/// least one permit. So one semaphore limits both the number of commands and their total size.
const PERMIT_BYTES: usize = WAITING_BYTES_MAX / WAITING_COMMANDS_MAX;

/// A semaphore for calls. Clones share the same permits.
#[derive(Clone, Debug)]
pub(super) struct CallSemaphore(Arc<Semaphore>);

impl CallSemaphore {
    /// Creates a semaphore with `WAITING_COMMANDS_MAX` permits, one for each command that may wait in a session.
    pub(super) fn new() -> Self {
        Self::with_permits(WAITING_COMMANDS_MAX)
    }

    pub(super) fn with_permits(permits: usize) -> Self {
        Self(Arc::new(Semaphore::new(permits)))
    }

    /// Waits for the permits that a request of size `bytes` needs. Returns `None` if they are not free early enough to
    /// leave time for a response before `deadline_ns`.
    ///
    /// The result is a `Permit` that holds all of them, and that the caller attaches to its request. `Permit` is itself
    /// an `Option`, hence the `Some(Some(..))`.
    pub(super) async fn acquire(&self, bytes: usize, deadline_ns: u64) -> Option<Permit> {
        let permits = bytes.div_ceil(PERMIT_BYTES).clamp(1, WAITING_COMMANDS_MAX);
        let permits = u32::try_from(permits).expect("a small limit");
        if let Ok(permit) = Arc::clone(&self.0).try_acquire_many_owned(permits) {
            return Some(Some(Arc::new(permit)));
        }
        let now_ns = now_ns();
        let remaining_ns = send_deadline_ns(now_ns, deadline_ns).saturating_sub(now_ns);
        let remaining = Duration::from_nanos(remaining_ns);
        let permit = Box::pin(timeout(
            remaining,
            Arc::clone(&self.0).acquire_many_owned(permits),
        ))
        .await
        .ok()?
        .ok()?;
        Some(Some(Arc::new(permit)))
    }

    /// Takes one permit without waiting. Returns `None` if no permit is free.
    pub(super) fn try_acquire(&self) -> Option<Permit> {
        Some(Some(Arc::new(
            Arc::clone(&self.0).try_acquire_owned().ok()?,
        )))
    }
}
