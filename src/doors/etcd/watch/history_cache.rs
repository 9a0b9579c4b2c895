//! Caches the events that lagging watchers have recently read from the keyspace's history, so that other watchers of
//! the same keys need not scan the history again.
//!
//! Past revisions never change, so a cached scan is also valid for a watcher that was created later.

use super::event::Event;
use crate::etcd::limits::SMALL_BYTES_MAX;
use crate::etcd::protocol::messages::WatchCreateRequest;
use bytes::Bytes;
use std::collections::VecDeque;
use std::ops::RangeInclusive;

/// The maximum size of the cache. Beyond it, the oldest scans are dropped.
const BYTES_MAX: usize = 1 << 20;
/// A fixed charge that is added to the size of each scan. It limits the number of cached scans, because lookups go
/// through all of them.
const SCAN_OVERHEAD_BYTES: usize = 2 << 10;

#[derive(Default)]
pub(super) struct HistoryCache {
    scans: VecDeque<CachedScan>,
    bytes: usize,
}

/// The result of one read of the history: all events of one key range in a range of revisions. No watcher's filters
/// have been applied.
struct CachedScan {
    request: WatchCreateRequest,
    revisions: RangeInclusive<u64>,
    events: Vec<Event>,
    /// The size that is charged to the cache for this scan. It is at most `SMALL_BYTES_MAX`, the amount that a watcher
    /// may hold without drawing on the shared memory pool.
    bytes: usize,
}

impl CachedScan {
    /// Returns whether `request` has the same key range and the same `prev_kv` option as this scan.
    fn matches(&self, request: &WatchCreateRequest) -> bool {
        let cached = &self.request;
        cached.key == request.key
            && cached.range_end == request.range_end
            && cached.prev_kv == request.prev_kv
    }
}

impl HistoryCache {
    /// Looks for a scan that matches `request` and contains the first revision of `wanted`. Returns the scan's events
    /// within `wanted`, and the last revision of `wanted` that the scan covers.
    pub(super) fn find(
        &self,
        request: &WatchCreateRequest,
        wanted: &RangeInclusive<u64>,
    ) -> Option<(Vec<Event>, u64)> {
        let covering = self
            .scans
            .iter()
            .filter(|it| it.revisions.contains(wanted.start()) && it.matches(request));
        let scan = covering
            .max_by_key(|it| it.revisions.end())
            .filter(|_| !wanted.is_empty())?;
        let events = scan
            .events
            .iter()
            .filter(|it| wanted.contains(&it.revision));
        Some((
            events.cloned().collect(),
            *scan.revisions.end().min(wanted.end()),
        ))
    }

    /// Caches the result of a scan. Appends it to a matching scan that ends just before `revisions`, if there is room.
    ///
    /// A large result is not cached. That would gain little, because delivering many events costs as much as reading
    /// them again.
    pub(super) fn insert(
        &mut self,
        request: &WatchCreateRequest,
        revisions: RangeInclusive<u64>,
        events: &[Event],
    ) {
        let event_bytes: usize = events.iter().map(Event::bytes).sum();
        let bytes = event_bytes + SCAN_OVERHEAD_BYTES + request.key.len() + request.range_end.len();
        let can_extend = |it: &&mut CachedScan| {
            it.revisions.end() + 1 == *revisions.start()
                && it.bytes + event_bytes <= SMALL_BYTES_MAX
                && it.matches(request)
        };
        if let Some(scan) = self.scans.iter_mut().find(can_extend) {
            scan.revisions = *scan.revisions.start()..=*revisions.end();
            scan.events.extend_from_slice(events);
            scan.bytes += event_bytes;
            self.bytes += event_bytes;
        } else if bytes <= SMALL_BYTES_MAX {
            self.scans.push_back(CachedScan {
                // Copy the keys, so that the scan does not keep the whole request message in memory.
                request: WatchCreateRequest {
                    key: Bytes::copy_from_slice(&request.key),
                    range_end: Bytes::copy_from_slice(&request.range_end),
                    prev_kv: request.prev_kv,
                    ..WatchCreateRequest::default()
                },
                revisions,
                events: events.to_vec(),
                bytes,
            });
            self.bytes += bytes;
        }
        while self.bytes > BYTES_MAX
            && let Some(oldest) = self.scans.pop_front()
        {
            self.bytes -= oldest.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::Random;

    #[test]
    fn cached_events_match_the_history() {
        let (mut cache, mut random, mut hits) = (HistoryCache::default(), Random::new(1), 0);
        for _ in 0..5_000 {
            let (key, period) = [("a", 3), ("b", 50)][random.between(0, 1) as usize];
            let request = WatchCreateRequest {
                key: key.into(),
                ..WatchCreateRequest::default()
            };
            let history =
                |revisions: RangeInclusive<u64>| revisions.filter(move |it| it % period == 0);
            let from = u64::from(random.between(1, 9_000));
            let wanted = from..=from + u64::from(random.between(0, 99));
            let mut to_cache = wanted.clone();
            if let Some((events, through)) = cache.find(&request, &wanted) {
                assert!(wanted.contains(&through));
                assert!(
                    events
                        .iter()
                        .map(|it| it.revision)
                        .eq(history(from..=through))
                );
                (hits, to_cache) = (hits + 1, through + 1..=through + 40);
            }
            let events =
                history(to_cache.clone()).map(|it| Event::put(key, vec![0; 1_000].into(), it));
            cache.insert(&request, to_cache, &Vec::from_iter(events));
            assert!(cache.scans.iter().map(|it| it.bytes).sum::<usize>() <= BYTES_MAX);
        }
        assert!(hits > 500, "{hits}");
    }
}
