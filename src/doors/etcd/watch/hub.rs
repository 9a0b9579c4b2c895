//! Follows the store for all watchers of a door.

use super::pull::{Pulled, pull};
use super::ring::Ring;
use crate::etcd::failure::{NO_LEADER, Result, TOO_LARGE, TOO_MANY};
use crate::etcd::store::Store;
use margay_client::{EventError, Session};
use margay_resources::kv::{Changes, Keys, Kv, Listen, Moved, Position};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::sleep;

/// The hub asks this often even if it hears of no change.
const POLL: Duration = Duration::from_secs(1);

/// The pause after a failure.
pub(super) const RETRY: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(in crate::etcd) struct Hub {
    ring: Mutex<Ring>,
    bell: Notify,
    moved: Notify,
}

impl Hub {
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
            while self.watcher_count() == 0 {
                self.bell.notified().await;
            }
            let is_done = tokio::select! {
                result = Box::pin(self.listen(store)) => result.is_ok(),
                () = store.replaced() => false,
            };
            if !is_done {
                sleep(RETRY).await;
            }
        }
    }

    /// Follows the store in one session, until there are no watchers.
    async fn listen(&self, store: &Store) -> Result<()> {
        let session = store.sessions().reads.open().await?;
        let (_, mut events) = session.call_and_listen(&Listen(true)).await?;
        self.catch_up(store, &session).await?;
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
            self.catch_up(store, &session).await?;
        }
    }

    async fn catch_up(&self, store: &Store, session: &Session<Kv>) -> Result<()> {
        loop {
            let head = self.ring().head();
            let mut query = Changes::new(Keys::From(&[]), Position::after(head));
            query.has_previous = true;
            let pulled = pull(session, query, &mut store.room.share()).await;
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
                Err(failure) if failure == TOO_LARGE || failure == TOO_MANY => {
                    ring.skip_to(head + 1)
                }
                Err(failure) => return Err(failure),
            }
        }
    }
}
