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
type Place = Arc<tokio::sync::Mutex<Option<Session>>>;

/// The sessions of all groups.
#[derive(Debug, Default)]
pub(super) struct Sessions(Mutex<BTreeMap<GroupId, Place>>);

impl Sessions {
    /// The session of a group. Opens it if there is none. Its calls wait until `until_ns` at most.
    pub(super) async fn open(
        &self,
        client: &Client,
        group: GroupId,
        until_ns: u64,
    ) -> Result<Session, ClientError> {
        let place = self.place(group);
        if let Ok(held) = place.try_lock()
            && let Some(session) = &*held
        {
            return Ok(session.within(left(until_ns)));
        }
        // Boxed, so that the futures of all other calls need no room for it.
        Box::pin(Self::open_in(place, client, group, until_ns)).await
    }

    async fn open_in(
        place: Place,
        client: &Client,
        group: GroupId,
        until_ns: u64,
    ) -> Result<Session, ClientError> {
        let held = timeout(left(until_ns), place.lock()).await;
        let mut held = held.map_err(|_| ClientError::TimedOut)?;
        if let Some(session) = &*held {
            return Ok(session.within(left(until_ns)));
        }
        let session = client.within(left(until_ns)).open_in_turn(group).await?;
        *held = Some(session.clone());
        Ok(session)
    }

    /// Forgets a session that has ended. The next call opens a new one. Whoever keeps the place for long does that.
    pub(super) async fn forget(&self, group: GroupId, ended: SessionKey, patience: Duration) {
        if let Ok(mut held) = timeout(patience, self.place(group).lock_owned()).await {
            held.take_if(|session| session.key() == ended);
        }
    }

    fn place(&self, group: GroupId) -> Place {
        let mut places = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(places.entry(group).or_default())
    }
}

/// A session of the program's own. Dropping this closes it.
#[derive(Debug)]
pub(super) struct Own {
    pub(super) session: Session,
    pub(super) status: SessionStatus,
}

// Programs rely on handles being so. The closure in a session that prevents it is only ever called by its drop.
impl UnwindSafe for Own {}
impl RefUnwindSafe for Own {}

impl Own {
    pub(super) async fn open(client: &Client, group: GroupId) -> Result<Self, ClientError> {
        let session = client.open_own(group).await?;
        let status = session.status().expect("it was asked for").clone();
        Ok(Self { session, status })
    }
}
