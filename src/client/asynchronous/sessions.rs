//! Keeps the sessions of the Tokio client.
//!
//! All handles of a client share one session per group. The first call that needs the session opens it. A program can
//! also open an `OwnSession` for its exclusive use, which is held by an `OwnSessionGuard`.

use crate::calls::status::SessionStatus;
use crate::clock::time_left;
use crate::drivers::tokio::{Client, Session};
use crate::error::ClientError;
use crate::protocol::SessionKey;
use margay_types::GroupId;
use std::collections::BTreeMap;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::timeout;

/// Holds the shared session of one group, or `None` while it is not open. A task holds the lock while it opens the
/// session.
type SessionSlot = Arc<tokio::sync::Mutex<Option<Session>>>;

/// The shared sessions of a client, by group.
#[derive(Debug, Default)]
pub(super) struct Sessions(Mutex<BTreeMap<GroupId, SessionSlot>>);

impl Sessions {
    /// Returns the shared session of a group, and opens it if there is none. Waits at most until `until_ns`.
    ///
    /// The timeout of the returned handle is the time that remains until `until_ns`.
    pub(super) async fn open(
        &self,
        client: &Client,
        group: GroupId,
        until_ns: u64,
    ) -> Result<Session, ClientError> {
        let slot = self.slot(group);
        if let Ok(guard) = slot.try_lock()
            && let Some(session) = &*guard
        {
            return Ok(session.within(time_left(until_ns)));
        }
        // The slow path is boxed, so that it does not enlarge the future of every call.
        Box::pin(Self::lock_and_open(slot, client, group, until_ns)).await
    }

    async fn lock_and_open(
        slot: SessionSlot,
        client: &Client,
        group: GroupId,
        until_ns: u64,
    ) -> Result<Session, ClientError> {
        let guard = timeout(time_left(until_ns), slot.lock()).await;
        let mut guard = guard.map_err(|_| ClientError::TimedOut)?;
        if let Some(session) = &*guard {
            return Ok(session.within(time_left(until_ns)));
        }
        let session = client
            .within(time_left(until_ns))
            .open_in_turn(group)
            .await?;
        Ok(guard.insert(session).within(time_left(until_ns)))
    }

    /// Forgets the session `ended`, so that the next call opens a new one. Gives up if the slot stays locked for
    /// `lock_timeout`. The task that holds the lock is then already opening a new session.
    pub(super) async fn forget_ended(
        &self,
        group: GroupId,
        ended: SessionKey,
        lock_timeout: Duration,
    ) {
        if let Ok(mut guard) = timeout(lock_timeout, self.slot(group).lock_owned()).await {
            guard.take_if(|session| session.key() == ended);
        }
    }

    fn slot(&self, group: GroupId) -> SessionSlot {
        let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(slots.entry(group).or_default())
    }
}

/// The state that the handles of an `OwnSession` share. Dropping it closes the session.
#[derive(Debug)]
pub(super) struct OwnSessionGuard {
    pub(super) session: Session,
    /// Whether the session is open, suspended or ended.
    pub(super) status: SessionStatus,
}

// Programs rely on handles being unwind safe. The compiler cannot infer unwind safety here, because the driver's
// session contains a closure. The closure is harmless, because it is called only when the session is dropped.
impl UnwindSafe for OwnSessionGuard {}
impl RefUnwindSafe for OwnSessionGuard {}

impl OwnSessionGuard {
    pub(super) async fn open(client: &Client, group: GroupId) -> Result<Self, ClientError> {
        let session = client.open_with_status(group).await?;
        let status = session.status().expect("it was asked for").clone();
        Ok(Self { session, status })
    }
}
