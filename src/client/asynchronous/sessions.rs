//! The sessions of a client: one for each group, opened by the first call that needs it.

use crate::calls::status::SessionStatus;
use crate::clock::left;
use crate::drivers::tokio::{Client, Session};
use crate::error::ClientError;
use crate::protocol::SessionKey;
use margay_types::GroupId;
use std::collections::BTreeMap;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::timeout;

/// The place for a group's session, which is empty until the session is open. The task that opens the session holds the
/// lock.
type SessionSlot = Arc<tokio::sync::Mutex<Option<Session>>>;

/// The sessions of all groups.
#[derive(Debug, Default)]
pub(super) struct Sessions(Mutex<BTreeMap<GroupId, SessionSlot>>);

impl Sessions {
    /// The session of a group. Opens it if there is none. Its calls wait until `until_ns` at most.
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
            return Ok(session.within(left(until_ns)));
        }
        // Boxed, so that the futures of all other calls need no room for it.
        Box::pin(Self::open_in(slot, client, group, until_ns)).await
    }

    async fn open_in(
        slot: SessionSlot,
        client: &Client,
        group: GroupId,
        until_ns: u64,
    ) -> Result<Session, ClientError> {
        let guard = timeout(left(until_ns), slot.lock()).await;
        let mut guard = guard.map_err(|_| ClientError::TimedOut)?;
        if let Some(session) = &*guard {
            return Ok(session.within(left(until_ns)));
        }
        let session = client.within(left(until_ns)).open_in_turn(group).await?;
        *guard = Some(session.clone());
        Ok(session)
    }

    /// Forgets a session that has ended. The next call opens a new one. Whoever keeps the place for long does that.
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

/// A session of the program's own. Dropping this closes it.
#[derive(Debug)]
pub(super) struct OwnSessionGuard {
    pub(super) session: Session,
    pub(super) status: SessionStatus,
}

// Programs rely on handles being so. The closure in a session that prevents it is only ever called by its drop.
impl UnwindSafe for OwnSessionGuard {}
impl RefUnwindSafe for OwnSessionGuard {}

impl OwnSessionGuard {
    pub(super) async fn open(client: &Client, group: GroupId) -> Result<Self, ClientError> {
        let session = client.open_own(group).await?;
        let status = session.status().expect("it was asked for").clone();
        Ok(Self { session, status })
    }
}
