//! Limits concurrent calls: when there is no room, calls wait instead of being refused.
//!
//! The limits are those for the waiting commands of one session, in number and in bytes. Further calls get their turn
//! in order of arrival.

use crate::calls::answer::Room;
use crate::calls::limits::{WAITING_BYTES_MAX, WAITING_COMMANDS_MAX};
use crate::calls::turn_until_ns;
use crate::clock::now_ns;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// A command takes one place for each started block of this size, and at least one. So neither the limit in bytes nor
/// the limit in commands is exceeded.
const PLACE_BYTES: usize = WAITING_BYTES_MAX / WAITING_COMMANDS_MAX;

/// The free places of one session.
#[derive(Clone, Debug)]
pub(super) struct Turns(Arc<Semaphore>);

impl Turns {
    /// Starts with all places free.
    pub(super) fn new() -> Self {
        Self::of(WAITING_COMMANDS_MAX)
    }

    pub(super) fn of(places: usize) -> Self {
        Self(Arc::new(Semaphore::new(places)))
    }

    /// Waits for the places of a command; `None` when there was no room in time. They travel with its request.
    pub(super) async fn wait(&self, bytes: usize, deadline_ns: u64) -> Option<Room> {
        let places = bytes.div_ceil(PLACE_BYTES).clamp(1, WAITING_COMMANDS_MAX);
        let places = u32::try_from(places).expect("a small limit");
        if let Ok(permit) = Arc::clone(&self.0).try_acquire_many_owned(places) {
            return Some(Some(Arc::new(permit)));
        }
        let now_ns = now_ns();
        let left_ns = turn_until_ns(now_ns, deadline_ns).saturating_sub(now_ns);
        let left = Duration::from_nanos(left_ns);
        let permit = Box::pin(timeout(
            left,
            Arc::clone(&self.0).acquire_many_owned(places),
        ))
        .await
        .ok()?
        .ok()?;
        Some(Some(Arc::new(permit)))
    }

    /// Takes one place if it is free.
    pub(super) fn try_take(&self) -> Option<Room> {
        Some(Some(Arc::new(
            Arc::clone(&self.0).try_acquire_owned().ok()?,
        )))
    }
}
