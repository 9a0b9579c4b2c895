//! Lets the door itself wait for a change.

use super::hub::Hub;
use super::pull::{Pulled, pull};
use super::ring::{Due, Watcher};
use crate::etcd::failure::{Result, TOO_MANY};
use crate::etcd::protocol::messages::WatchCreateRequest;
use crate::etcd::store::Store;
use crate::room::Room;
use bytes::Bytes;
use margay_resources::kv::Keys;
use margay_resources::kv::{Changes, Position};
use tokio::task::consume_budget;

/// A stream of the ring, until this is dropped.
struct Opened<'a>(&'a Hub, u64);

impl Drop for Opened<'_> {
    fn drop(&mut self) {
        self.0.ring().close(self.1);
    }
}

/// Waits until one of these ranges changes after a revision. Returns a later revision, before which that range is as it
/// was. If the store cannot tell, it may return without a change.
pub(in crate::etcd) async fn next_change(
    store: &Store,
    hub: &Hub,
    ranges: Vec<(Bytes, Bytes)>,
    after: u64,
) -> Result<u64> {
    let (number, wake) = hub.ring().open();
    let _opened = Opened(hub, number);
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
        if !hub.ring().add((number, id), watcher, after) {
            return Err(TOO_MANY);
        }
    }
    hub.wake();
    // The events are dropped at once, so they need no room.
    let mut share = Room::new(usize::MAX).share();
    loop {
        let due = hub.ring().take_due(number, 0, &mut share);
        match due {
            None => wake.notified().await,
            Some((_, _, Due::Events(events, _))) => match events.first() {
                Some(first) => return Ok(first.revision),
                None => consume_budget().await,
            },
            Some((id, watcher, Due::Behind(from))) => {
                let request = &watcher.request;
                let mut query = Changes::new(
                    Keys::of_range(&request.key, &request.range_end),
                    Position::new(from, 0),
                );
                (query.through, query.value_bytes_max) = (hub.ring().head(), 0);
                let (_turn, sessions) = (hub.catch_ups.acquire().await, store.sessions());
                match pull(store, &sessions.reads, query, &mut share, |_| false).await {
                    Ok(Pulled::Events {
                        events, through, ..
                    }) => match events.first() {
                        Some(first) => return Ok(first.revision),
                        None => hub.ring().hand_over((number, id), through),
                    },
                    Ok(Pulled::Compacted(_)) | Err(_) => return Ok(from),
                }
            }
            Some((_, _, Due::NoRoom(_))) => return Ok(after + 1),
        }
    }
}
