//! Lets the etcd proxy wait for a change of keys, in order to implement locks and elections. The wait registers
//! internal watchers in the *ring*, the buffer of recent events that also serves the clients' watches.

use super::hub::Hub;
use super::pull::{PullResult, pull};
use super::ring::{Delivery, Watcher};
use crate::etcd::failure::{Result, TOO_MANY};
use crate::etcd::protocol::messages::WatchCreateRequest;
use crate::etcd::store::Store;
use crate::memory_pool::MemoryPool;
use bytes::Bytes;
use margay_resources::kv::Keys;
use margay_resources::kv::{Changes, Position};
use tokio::task::consume_budget;

/// Removes the stream (a group of watchers) with this number from the ring when dropped.
struct StreamGuard<'a>(&'a Hub, u64);

impl Drop for StreamGuard<'_> {
    fn drop(&mut self) {
        self.0.ring().close(self.1);
    }
}

/// Waits until a key in one of the `ranges` changes after the revision `after`, and returns the revision of the change.
/// Each range is `(key, range_end)`. If several ranges have changed, the result is the first change of any one of them.
///
/// If the store's history cannot be read, returns the first revision that could not be checked. A result therefore does
/// not prove that a key has changed.
pub(in crate::etcd) async fn next_change(
    store: &Store,
    hub: &Hub,
    ranges: Vec<(Bytes, Bytes)>,
    after: u64,
) -> Result<u64> {
    let (stream, wake) = hub.ring().open();
    let _guard = StreamGuard(hub, stream);
    for (id, (key, range_end)) in (0..).zip(ranges) {
        let request = WatchCreateRequest {
            key,
            range_end,
            ..WatchCreateRequest::default()
        };
        let watcher = Watcher {
            request,
            start: after + 1,
            compacted: 0,
        };
        if !hub.ring().add((stream, id), watcher, after) {
            return Err(TOO_MANY);
        }
    }
    hub.wake();
    // The events are dropped immediately, so they need not count against the memory budget.
    let mut reservation = MemoryPool::new(usize::MAX).reserve();
    loop {
        let delivery = hub.ring().take_delivery(stream, 0, &mut reservation);
        match delivery {
            None => wake.notified().await,
            Some((_, _, Delivery::Events(events, _))) => match events.first() {
                Some(first) => return Ok(first.revision),
                None => consume_budget().await,
            },
            Some((id, watcher, Delivery::Behind(from))) => {
                let request = &watcher.request;
                let mut query = Changes::new(
                    Keys::of_range(&request.key, &request.range_end),
                    Position::new(from, 0),
                );
                (query.through, query.value_bytes_max) = (hub.ring().head(), 0);
                let (_permit, sessions) = (hub.catch_up_permits.acquire().await, store.sessions());
                match pull(store, &sessions.reads, query, &mut reservation, |_| false).await {
                    Ok(PullResult::Events {
                        events, through, ..
                    }) => match events.first() {
                        Some(first) => return Ok(first.revision),
                        None => hub.ring().mark_delivered((stream, id), through),
                    },
                    Ok(PullResult::Compacted(_)) | Err(_) => return Ok(from),
                }
            }
            Some((_, _, Delivery::NoMemory(_))) => return Ok(after + 1),
        }
    }
}
