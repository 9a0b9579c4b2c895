//! Follows the store for all watchers of a door.

use super::pull::{Pulled, pull};
use super::ring::Ring;
use crate::Budget;
use crate::etcd::failure::{NO_LEADER, Result, TOO_LARGE};
use crate::etcd::limits::{CATCH_UPS_MAX, PULL_SHARE, RING_SHARE, WATCH_ROOM_SHARE};
use crate::etcd::store::Store;
use crate::room::Room;
use margay_client::{EventError, Session};
use margay_resources::kv::{Changes, Keys, Kv, Listen, Moved, Position};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, Semaphore};
use tokio::time::sleep;

/// The hub asks this often even if it hears of no change.
const POLL: Duration = Duration::from_secs(1);

/// The pause after a failure.
pub(in crate::etcd) const RETRY: Duration = Duration::from_millis(100);

/// The hub gets this much of every value, and asks for the rest only if the key is watched. Otherwise it could not keep
/// up with writers of long values.
const VALUE_HEAD_BYTES: u32 = 512;

pub(in crate::etcd) struct Hub {
    /// Pays for the events that streams have taken.
    pub(in crate::etcd) room: Room,
    pub(super) catch_ups: Semaphore,
    pull_bytes_max: usize,
    ring: Mutex<Ring>,
    bell: Notify,
    moved: Notify,
}

impl Hub {
    pub(in crate::etcd) fn new(budget: Budget) -> Self {
        Self {
            room: Room::new(budget.bytes() / WATCH_ROOM_SHARE),
            pull_bytes_max: budget.bytes() / PULL_SHARE,
            catch_ups: Semaphore::new(CATCH_UPS_MAX),
            ring: Mutex::new(Ring::within(budget.bytes() / RING_SHARE)),
            bell: Notify::new(),
            moved: Notify::new(),
        }
    }

    pub(super) fn ring(&self) -> MutexGuard<'_, Ring> {
        self.ring.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::etcd) fn watcher_count(&self) -> usize {
        self.ring().watcher_count()
    }

    /// Makes the hub ask the store at once.
    pub(super) fn hurry(&self) {
        self.bell.notify_one();
    }

    /// Is ready when the head has moved after this call.
    pub(super) fn moved(&self) -> Notified<'_> {
        self.moved.notified()
    }

    /// Runs for ever. Without watchers, it has no session and costs the store nothing.
    pub(in crate::etcd) async fn follow(&self, store: &Store) {
        loop {
            tokio::select! {
                biased;
                // All streams end with it, and no later one may get events of the store before.
                () = store.replaced() => self.ring().skip_to(0),
                () = Box::pin(self.follow_one(store)) => {}
            }
        }
    }

    async fn follow_one(&self, store: &Store) {
        loop {
            while self.watcher_count() == 0 {
                self.bell.notified().await;
            }
            if self.listen(store).await.is_err() {
                sleep(RETRY).await;
            }
        }
    }

    /// Follows the store in one session, until there are no watchers.
    async fn listen(&self, store: &Store) -> Result<()> {
        let session = store.sessions().reads.open().await?;
        let (_, mut events) = session.call_and_listen(&Listen(true)).await?;
        self.catch_up(&session).await?;
        loop {
            tokio::select! {
                biased;
                event = events.next() => match event {
                    Some(Ok(Moved(revision))) if revision <= self.ring().head() => continue,
                    None | Some(Err(EventError::SessionEnded(_))) => return Err(NO_LEADER),
                    Some(_) => {}
                },
                () = self.bell.notified() => {}
                () = sleep(POLL) => {}
            }
            if self.watcher_count() == 0 {
                self.ring().skip_to(0);
                return Ok(());
            }
            self.catch_up(&session).await?;
        }
    }

    async fn catch_up(&self, session: &Session<Kv>) -> Result<()> {
        // No watcher that holds room can stop the hub.
        let room = Room::new(self.pull_bytes_max);
        loop {
            let head = self.ring().head();
            let mut query = Changes::new(Keys::From(&[]), Position::after(head));
            (query.has_previous, query.value_bytes_max) = (true, VALUE_HEAD_BYTES);
            let is_wanted = |key: &[u8]| self.ring().is_watched(key);
            let pulled = pull(session, query, &mut room.share(), is_wanted).await;
            let mut ring = self.ring();
            // A first watcher has set the head meanwhile.
            if ring.head() != head {
                continue;
            }
            self.moved.notify_waiters();
            match pulled {
                Ok(Pulled::Events {
                    events,
                    through,
                    revision,
                }) => {
                    ring.extend(events, through);
                    if through >= revision {
                        return Ok(());
                    }
                }
                Ok(Pulled::Compacted(revision)) => ring.skip_to(revision - 1),
                // Most watchers want little of that revision, and can get it by themselves.
                Err(failure) if failure == TOO_LARGE => ring.skip_to(head + 1),
                Err(failure) => return Err(failure),
            }
        }
    }
}
