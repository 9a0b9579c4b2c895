//! Follows the store for all watchers of a door.

use super::event::Event;
use super::history_cache::HistoryCache;
use super::pull::{PullResult, VALUE_HEAD_BYTES, pull};
use super::ring::Ring;
use super::shared_read::SharedRead;
use crate::Budget;
use crate::etcd::failure::{Result, TOO_LARGE};
use crate::etcd::limits::{CATCH_UPS_MAX, PULL_DIVISOR, RING_DIVISOR, WATCH_POOL_DIVISOR};
use crate::etcd::protocol::messages::WatchCreateRequest;
use margay_client::clock::now_ns;

use crate::etcd::store::Store;
use crate::memory_pool::{MemoryPool, Reservation};
use margay_client::Session;
use margay_resources::kv::{Changes, Keys, Kv, Position, Situation};
use margay_types::Index;
use std::convert::Infallible;
use std::future::pending;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, Semaphore};
use tokio::time::sleep;

/// Nodes of an older version do not let a query wait. They are asked this often while nothing changes.
const POLL: Duration = Duration::from_millis(5);

/// The pause after a failure.
pub(in crate::etcd) const RETRY: Duration = Duration::from_millis(100);

/// What the hub gets of every value while most long ones are watched, as in Kubernetes. Their rest would cost two more
/// round trips.
const WATCHED_HEAD_BYTES: u32 = 32 << 10;

/// The hub gives up on a revision that is larger than this, and so much more for each watcher. It is then cheaper that
/// each watcher asks for its own part, and those of other keys need not wait for a huge deletion to be read.
const PULL_BYTES_MIN: usize = 8 << 20;
const PULL_BYTES_BY_WATCHER: usize = 16 << 10;

pub(in crate::etcd) struct Hub {
    /// Pays for the events that streams have taken.
    pub(in crate::etcd) pool: MemoryPool,
    pub(super) catch_ups: Semaphore,
    pull_bytes_max: usize,
    ring: Mutex<Ring>,
    history_cache: Mutex<HistoryCache>,
    situation_reads: SharedRead<Situation>,
    watcher_added: Notify,
    head_moved: Notify,
}

impl Hub {
    pub(in crate::etcd) fn new(budget: Budget) -> Self {
        Self {
            pool: MemoryPool::new(budget.bytes() / WATCH_POOL_DIVISOR),
            pull_bytes_max: budget.bytes() / PULL_DIVISOR,
            catch_ups: Semaphore::new(CATCH_UPS_MAX),
            ring: Mutex::new(Ring::within(budget.bytes() / RING_DIVISOR)),
            history_cache: Mutex::default(),
            situation_reads: SharedRead::new(),
            watcher_added: Notify::new(),
            head_moved: Notify::new(),
        }
    }

    pub(super) fn ring(&self) -> MutexGuard<'_, Ring> {
        self.ring.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::etcd) fn watcher_count(&self) -> usize {
        self.ring().watcher_count()
    }

    fn history_cache(&self) -> MutexGuard<'_, HistoryCache> {
        self.history_cache
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for an answer of the store: an error would end all watchers of a stream for good.
    pub(super) async fn read_situation(&self, store: &Store) -> Situation {
        let read = async {
            loop {
                match store.read_situation().await {
                    Ok(now) => break now,
                    Err(_) => sleep(RETRY).await,
                }
            }
        };
        self.situation_reads.get(read).await
    }

    /// The next events of a watcher that is behind the ring, with the revision through which they are complete; or the
    /// revision before which the history is gone.
    pub(super) async fn history(
        &self,
        store: &Store,
        request: &WatchCreateRequest,
        from: u64,
        reservation: &mut Reservation,
    ) -> Result<std::result::Result<(Vec<Event>, u64), u64>> {
        // Who waits for a turn may find that those before have done the work.
        let _permit = self.catch_ups.acquire().await;
        let wanted = from..=self.ring().head();
        if let Some(found) = self.history_cache().find(request, &wanted) {
            return Ok(Ok(found));
        }
        let mut query = Changes::new(
            Keys::of_range(&request.key, &request.range_end),
            Position::new(from, 0),
        );
        (query.through, query.has_previous) = (*wanted.end(), request.prev_kv);
        Ok(
            match pull(store, &store.sessions().reads, query, reservation, |_| true).await? {
                PullResult::Events {
                    events, through, ..
                } => {
                    self.history_cache().note(request, from..=through, &events);
                    Ok((events, through))
                }
                PullResult::Compacted(revision) => Err(revision),
            },
        )
    }

    /// Makes the first pass for a watcher that will be behind the ring, and then waits for ever.
    pub(super) async fn read_ahead(
        &self,
        store: &Store,
        request: &WatchCreateRequest,
    ) -> Infallible {
        let from = request.start_revision.cast_unsigned();
        if self.ring().is_behind(from) && !request.key.is_empty() {
            // In no room at all, so that it ends at once if the pass is too large to be noted.
            let mut reservation = MemoryPool::new(0).reserve();
            // The watcher meets any failure again.
            let _ = self.history(store, request, from, &mut reservation).await;
        }
        pending().await
    }

    /// There is a watcher.
    pub(super) fn wake(&self) {
        self.watcher_added.notify_one();
    }

    /// Is ready when the head has moved after this call.
    pub(super) fn head_moved(&self) -> Notified<'_> {
        self.head_moved.notified()
    }

    /// Runs for ever. Without watchers, it has no session and costs the store nothing.
    pub(in crate::etcd) async fn follow(&self, store: &Store) {
        loop {
            tokio::select! {
                biased;
                // All streams end with it, and no later one may get events of the store before.
                () = store.replaced() => {
                    self.ring().skip_to(0);
                    *self.history_cache() = HistoryCache::default();
                }
                () = Box::pin(self.follow_one(store)) => {}
            }
        }
    }

    async fn follow_one(&self, store: &Store) {
        loop {
            while self.watcher_count() == 0 {
                self.watcher_added.notified().await;
            }
            if self.listen(store).await.is_err() {
                sleep(RETRY).await;
            }
        }
    }

    /// Follows the store in one session, until there are no watchers.
    async fn listen(&self, store: &Store) -> Result<()> {
        let session = store.sessions().reads.open().await?;
        let (mut head_bytes, mut seen, mut rights_changes) = (VALUE_HEAD_BYTES, None, 0);
        loop {
            let began_ns = now_ns();
            let index = self
                .catch_up(store, &session, seen, &mut head_bytes)
                .await?;
            if seen.replace(index) == Some(index)
                && Duration::from_nanos(now_ns() - began_ns) < POLL
            {
                sleep(POLL).await;
            }
            let mut ring = self.ring();
            let newest = store.rights_changes();
            if std::mem::replace(&mut rights_changes, newest) != newest {
                ring.wake_all();
            }
            if ring.watcher_count() == 0 {
                ring.skip_to(0);
                return Ok(());
            }
        }
    }

    /// Waits briefly for an entry after `seen`, and takes all changes. Returns the index up to which the ring has them.
    async fn catch_up(
        &self,
        store: &Store,
        session: &Session<Kv>,
        mut seen: Option<Index>,
        head_bytes: &mut u32,
    ) -> Result<Index> {
        // No watcher that holds room can stop the hub.
        let pool = MemoryPool::new(
            self.pull_bytes_max
                .min(PULL_BYTES_MIN + self.watcher_count() * PULL_BYTES_BY_WATCHER),
        );
        loop {
            let head = self.ring().head();
            let mut query = Changes::new(Keys::From(&[]), Position::after(head));
            (query.has_previous, query.value_bytes_max) = (true, *head_bytes);
            let is_wanted = |key: &[u8]| self.ring().is_watched(key);
            let waiting = seen.take().map(|it| session.after(it));
            let pulled = pull(
                store,
                waiting.as_ref().unwrap_or(session),
                query,
                &mut pool.reserve(),
                is_wanted,
            )
            .await;
            let mut ring = self.ring();
            // A first watcher has set the head meanwhile.
            if ring.head() != head {
                continue;
            }
            self.head_moved.notify_waiters();
            match pulled {
                Ok(PullResult::Events {
                    events,
                    through,
                    revision,
                    index,
                }) => {
                    *head_bytes = head_bytes_after(&events, |key| ring.is_watched(key))
                        .unwrap_or(*head_bytes);
                    ring.extend(events, through);
                    if through >= revision {
                        return Ok(index);
                    }
                }
                Ok(PullResult::Compacted(revision)) => ring.skip_to(revision - 1),
                // Most watchers want little of that revision, and can get it by themselves.
                Err(failure) if failure == TOO_LARGE => ring.skip_to(head + 1),
                Err(failure) => return Err(failure),
            }
        }
    }
}

/// How much of each value to get after these events. `None` if none of them is long.
fn head_bytes_after(events: &[Event], is_watched: impl Fn(&[u8]) -> bool) -> Option<u32> {
    let is_long = |event: &&Event| event.value_bytes > VALUE_HEAD_BYTES as usize;
    let votes = events
        .iter()
        .filter(is_long)
        .map(|it| if is_watched(&it.key) { 1 } else { -1 });
    let balance: i64 = votes.reduce(|sum, vote| sum + vote)?;
    Some(if balance >= 0 {
        WATCHED_HEAD_BYTES
    } else {
        VALUE_HEAD_BYTES
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_come_whole_while_most_are_watched() {
        let after = |puts: &[(&'static str, usize)]| {
            let event =
                |(key, bytes): &(&'static str, usize)| Event::put(key, vec![0; *bytes].into(), 2);
            head_bytes_after(&puts.iter().map(event).collect::<Vec<_>>(), |key| {
                key == b"watched"
            })
        };
        assert_eq!(after(&[("watched", 512), ("other", 512)]), None);
        assert_eq!(
            after(&[("watched", 4_096), ("other", 9), ("other", 9)]),
            Some(WATCHED_HEAD_BYTES)
        );
        assert_eq!(
            after(&[("watched", 4_096), ("other", 513), ("other", 513)]),
            Some(VALUE_HEAD_BYTES)
        );
    }
}
