//! Fetches the changes of the store (the `kv` keyspace) once for all watchers of the etcd proxy.
//!
//! The hub polls the store, and appends the changes to the *ring*, the buffer of recent events. The ring's *head* is
//! its newest revision. A watcher is *behind the ring* if it needs events that the ring does not have. For such a
//! watcher, the hub reads the store's history.

use super::event::Event;
use super::history_cache::HistoryCache;
use super::pull::{PullResult, VALUE_PREFIX_BYTES, pull};
use super::ring::Ring;
use super::shared_read::SharedRead;
use crate::Budget;
use crate::etcd::failure::{Result, TOO_LARGE};
use crate::etcd::limits::{CATCH_UPS_MAX, FETCH_DIVISOR, RING_DIVISOR, WATCH_POOL_DIVISOR};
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

/// The pause after a poll that returned at once and found nothing new. It prevents a busy loop with nodes of an older
/// version, which do not support long polling.
const IDLE_POLL_PAUSE: Duration = Duration::from_millis(5);

/// The pause before a failed operation is retried.
pub(in crate::etcd) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The number of bytes of each value that the hub requests while at least half of the long values belong to watched
/// keys, as with Kubernetes. This avoids further round trips for the rest of such a value. With other workloads, the
/// hub requests the smaller `VALUE_PREFIX_BYTES`.
const WATCHED_PREFIX_BYTES: u32 = 32 << 10;

/// The base of the size limit for one read of changes by the hub. Each watcher adds `PULL_BYTES_PER_WATCHER`, up to a
/// total of `Hub::pull_bytes_max`.
///
/// The hub skips a revision that exceeds the limit, such as a huge deletion. Each watcher then reads only its own keys
/// of that revision from the store. That is cheaper, and does not delay the watchers of other keys.
const PULL_BASE_BYTES: usize = 8 << 20;
const PULL_BYTES_PER_WATCHER: usize = 16 << 10;

pub(in crate::etcd) struct Hub {
    /// The memory for the events that watch streams are sending to their clients.
    pub(in crate::etcd) pool: MemoryPool,
    /// Limits how many lagging watchers catch up at once.
    pub(super) catch_up_permits: Semaphore,
    /// The maximum size of one read of changes by the hub. It is a share of the proxy's memory budget.
    pull_bytes_max: usize,
    ring: Mutex<Ring>,
    history_cache: Mutex<HistoryCache>,
    /// Lets concurrent streams share one read of the store's status.
    situation_reads: SharedRead<Situation>,
    watcher_added: Notify,
    head_moved: Notify,
}

impl Hub {
    pub(in crate::etcd) fn new(budget: Budget) -> Self {
        Self {
            pool: MemoryPool::new(budget.bytes() / WATCH_POOL_DIVISOR),
            pull_bytes_max: budget.bytes() / FETCH_DIVISOR,
            catch_up_permits: Semaphore::new(CATCH_UPS_MAX),
            ring: Mutex::new(Ring::with_limit(budget.bytes() / RING_DIVISOR)),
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

    /// Returns the store's current status. Retries until the store responds, because passing an error to a client's
    /// watch stream would permanently end all its watchers.
    pub(super) async fn read_situation(&self, store: &Store) -> Situation {
        let read = async {
            loop {
                match store.read_situation().await {
                    Ok(status) => break status,
                    Err(_) => sleep(RETRY_PAUSE).await,
                }
            }
        };
        self.situation_reads.get(read).await
    }

    /// Reads events from revision `from` on, for a watcher that is behind the ring. Returns the events, and the last
    /// revision that the read covered. Returns `Ok(Err(revision))` if the history was compacted at that revision.
    pub(super) async fn read_history(
        &self,
        store: &Store,
        request: &WatchCreateRequest,
        from: u64,
        reservation: &mut Reservation,
    ) -> Result<std::result::Result<(Vec<Event>, u64), u64>> {
        // Acquire the permit before checking the cache. Another watcher may cache the same events during the wait.
        let _permit = self.catch_up_permits.acquire().await;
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
                    self.history_cache()
                        .insert(request, from..=through, &events);
                    Ok((events, through))
                }
                PullResult::Compacted(revision) => Err(revision),
            },
        )
    }

    /// Fills the history cache for a watcher that is about to be created, if it will start behind the ring. Never
    /// returns, so the caller must drop the future.
    pub(super) async fn read_ahead(
        &self,
        store: &Store,
        request: &WatchCreateRequest,
    ) -> Infallible {
        let from = request.start_revision.cast_unsigned();
        if self.ring().is_behind(from) && !request.key.is_empty() {
            // With an empty pool, only a small result fits into the reservation. A larger read fails early, which is
            // fine because its result would not be cached.
            let mut reservation = MemoryPool::new(0).reserve();
            // A failure can be ignored, because the watcher repeats the read.
            let _ = self
                .read_history(store, request, from, &mut reservation)
                .await;
        }
        pending().await
    }

    /// Wakes the hub after a watcher was added. The hub sleeps while there are no watchers.
    pub(super) fn wake(&self) {
        self.watcher_added.notify_one();
    }

    /// Returns a future that completes after the hub's next read of changes, which may have moved the ring's head.
    pub(super) fn head_moved(&self) -> Notified<'_> {
        self.head_moved.notified()
    }

    /// Keeps the ring up to date, and never returns. Without watchers, this task has no session and sends no queries.
    pub(in crate::etcd) async fn follow(&self, store: &Store) {
        loop {
            tokio::select! {
                biased;
                // The proxy has reconnected, possibly to a different store. That ends all watch streams. Forget the old
                // events, so that new streams do not get them.
                () = store.replaced() => {
                    self.ring().skip_to(0);
                    *self.history_cache() = HistoryCache::default();
                }
                () = Box::pin(self.follow_store(store)) => {}
            }
        }
    }

    /// Polls the store whenever there are watchers, and retries after failures. Never returns.
    async fn follow_store(&self, store: &Store) {
        loop {
            while self.watcher_count() == 0 {
                self.watcher_added.notified().await;
            }
            if self.poll_while_watched(store).await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Opens a session, and polls the store in it until no watchers are left. Wakes all streams when a user may have
    /// lost a permission (`rights_changes`), so that they check their watchers again.
    async fn poll_while_watched(&self, store: &Store) -> Result<()> {
        let session = store.sessions().reads.open().await?;
        let (mut value_prefix_bytes, mut seen_index, mut rights_changes) =
            (VALUE_PREFIX_BYTES, None, 0);
        loop {
            let began_ns = now_ns();
            let index = self
                .fill_ring(store, &session, seen_index, &mut value_prefix_bytes)
                .await?;
            if seen_index.replace(index) == Some(index)
                && Duration::from_nanos(now_ns() - began_ns) < IDLE_POLL_PAUSE
            {
                sleep(IDLE_POLL_PAUSE).await;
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

    /// Adds all new changes to the ring, and returns the log index up to which the ring is complete.
    ///
    /// If `seen_index` is set, the first query is a long poll: it waits briefly for a log entry after that index.
    /// `value_prefix_bytes` is the number of bytes to request of each value. This function adjusts it to the workload.
    async fn fill_ring(
        &self,
        store: &Store,
        session: &Session<Kv>,
        mut seen_index: Option<Index>,
        value_prefix_bytes: &mut u32,
    ) -> Result<Index> {
        // Use a private pool, so that watchers that hold memory cannot block the hub.
        let pool = MemoryPool::new(
            self.pull_bytes_max
                .min(PULL_BASE_BYTES + self.watcher_count() * PULL_BYTES_PER_WATCHER),
        );
        loop {
            let head = self.ring().head();
            let mut query = Changes::new(Keys::From(&[]), Position::after(head));
            (query.has_previous, query.value_bytes_max) = (true, *value_prefix_bytes);
            let is_wanted = |key: &[u8]| self.ring().is_watched(key);
            let long_poll = seen_index.take().map(|it| session.after(it));
            let pulled = pull(
                store,
                long_poll.as_ref().unwrap_or(session),
                query,
                &mut pool.reserve(),
                is_wanted,
            )
            .await;
            let mut ring = self.ring();
            // Adding a watcher to a ring without watchers can move the head. If that happened during the read, the
            // result does not start right after the head, so read again.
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
                    *value_prefix_bytes = next_prefix_bytes(&events, |key| ring.is_watched(key))
                        .unwrap_or(*value_prefix_bytes);
                    ring.extend(events, through);
                    if through >= revision {
                        return Ok(index);
                    }
                }
                Ok(PullResult::Compacted(revision)) => ring.skip_to(revision - 1),
                // Skip the oversized revision. The watchers read their own keys of it from the store, which is usually
                // little.
                Err(failure) if failure == TOO_LARGE => ring.skip_to(head + 1),
                Err(failure) => return Err(failure),
            }
        }
    }
}

/// Chooses how many bytes of each value to request next: `WATCHED_PREFIX_BYTES` if at least half of the long values in
/// `events` belong to watched keys, and otherwise `VALUE_PREFIX_BYTES`. Returns `None` if no value is long, that is,
/// longer than `VALUE_PREFIX_BYTES`.
fn next_prefix_bytes(events: &[Event], is_watched: impl Fn(&[u8]) -> bool) -> Option<u32> {
    let is_long = |event: &&Event| event.value_bytes > VALUE_PREFIX_BYTES as usize;
    let votes = events
        .iter()
        .filter(is_long)
        .map(|it| if is_watched(&it.key) { 1 } else { -1 });
    let balance: i64 = votes.reduce(|sum, vote| sum + vote)?;
    Some(if balance >= 0 {
        WATCHED_PREFIX_BYTES
    } else {
        VALUE_PREFIX_BYTES
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_grows_while_most_long_values_are_watched() {
        let prefix_after = |puts: &[(&'static str, usize)]| {
            let event =
                |(key, bytes): &(&'static str, usize)| Event::put(key, vec![0; *bytes].into(), 2);
            next_prefix_bytes(&puts.iter().map(event).collect::<Vec<_>>(), |key| {
                key == b"watched"
            })
        };
        assert_eq!(prefix_after(&[("watched", 512), ("other", 512)]), None);
        assert_eq!(
            prefix_after(&[("watched", 4_096), ("other", 9), ("other", 9)]),
            Some(WATCHED_PREFIX_BYTES)
        );
        assert_eq!(
            prefix_after(&[("watched", 4_096), ("other", 513), ("other", 513)]),
            Some(VALUE_PREFIX_BYTES)
        );
    }
}
