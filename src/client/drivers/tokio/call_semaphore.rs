//! Limits concurrent calls: when there is no room, calls wait instead of being refused.
//!
//! The limits are those for the waiting commands of one session, in number and in bytes. Further calls get their turn
//! in order of arrival.

use crate::calls::answer::Permit;
use crate::calls::limits::{WAITING_BYTES_MAX, WAITING_COMMANDS_MAX};
use crate::calls::send_deadline_ns;
use crate::clock::now_ns;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// A command takes one place for each started block of this size, and at least one. So neither the limit in bytes nor
/// the limit in commands is exceeded.
const PERMIT_BYTES: usize = WAITING_BYTES_MAX / WAITING_COMMANDS_MAX;

/// The free places of one session.
#[derive(Clone, Debug)]
pub(super) struct CallSemaphore(Arc<Semaphore>);

impl CallSemaphore {
    /// Starts with all places free.
    pub(super) fn new() -> Self {
        Self::with_permits(WAITING_COMMANDS_MAX)
    }

    pub(super) fn with_permits(permits: usize) -> Self {
        Self(Arc::new(Semaphore::new(permits)))
    }

    /// Waits for the places of a command; `None` when there was no room in time. They travel with its request.
    pub(super) async fn acquire(&self, bytes: usize, deadline_ns: u64) -> Option<Permit> {
        let permits = bytes.div_ceil(PERMIT_BYTES).clamp(1, WAITING_COMMANDS_MAX);
        let permits = u32::try_from(permits).expect("a small limit");
        if let Ok(permit) = Arc::clone(&self.0).try_acquire_many_owned(permits) {
            return Some(Some(Arc::new(permit)));
        }
        let now_ns = now_ns();
        let left_ns = send_deadline_ns(now_ns, deadline_ns).saturating_sub(now_ns);
        let left = Duration::from_nanos(left_ns);
        let permit = Box::pin(timeout(
            left,
            Arc::clone(&self.0).acquire_many_owned(permits),
        ))
        .await
        .ok()?
        .ok()?;
        Some(Some(Arc::new(permit)))
    }

    /// Takes one place if it is free.
    pub(super) fn try_acquire(&self) -> Option<Permit> {
        Some(Some(Arc::new(
            Arc::clone(&self.0).try_acquire_owned().ok()?,
        )))
    }
}
