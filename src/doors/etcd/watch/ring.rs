//! Buffers the most recent watch events, and tracks which of them each watcher still has to receive.
//!
//! All watchers share this buffer, the *ring*, so a slow watcher needs no queue of its own. The *head* is the newest
//! revision that the ring has. A watcher that needs older events than the ring has must read them from the store (the
//! `kv` keyspace).
//!
//! Watchers are grouped into *streams*, such as one watch call of a client. An event is *pending* for a watcher until
//! it is delivered. A watcher without pending events is up to date as of the head, and only such a watcher may get a
//! progress notification.

use super::event::{Event, OMITTED};
use super::index::{Index, WatcherId};
use crate::etcd::limits::{RING_BYTES_MAX, SMALL_BYTES_MAX, WATCHED_BYTES_MAX, WATCHERS_MAX};
use crate::etcd::protocol::messages::WatchCreateRequest;
use crate::memory_pool::{Reservation, ReserveError};
use margay_resources::kv::Keys;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use tokio::sync::Notify;

/// A search for a watcher's events stops at the next revision boundary once it has examined this many events.
const SCANNED_MAX: usize = 8_192;

/// The maximum number of pending events whose sequence numbers are recorded for a watcher. A watcher with more must
/// search the ring.
///
/// The numbers save that search in the common case. Otherwise a revision that concerns thousands of watchers would be
/// scanned once for each of them.
const RECORDED_MAX: usize = 8;

pub(super) struct Watcher {
    pub(super) request: WatchCreateRequest,
    /// The first revision whose events the watcher wants.
    pub(super) start: u64,
    /// The store's compacted revision when the watcher was created. Events of that revision are sent without previous
    /// values, from which Kubernetes concludes that its watch started too late.
    pub(super) compacted: u64,
}

impl Watcher {
    pub(super) fn wants(&self, event: &Event) -> bool {
        // etcd's filters `NOPUT` and `NODELETE` have the same numeric values as the event kinds that they exclude.
        !self.request.filters.contains(&event.kind)
            && event.revision >= self.start
            && Keys::of_range(&self.request.key, &self.request.range_end).contains(&event.key)
    }

    /// Returns the size of the watcher's key and range end.
    fn bytes(&self) -> usize {
        self.request.key.len() + self.request.range_end.len()
    }
}

/// The events that a watcher has not received yet.
struct PendingEvents {
    /// The first revision that may contain a pending event.
    from: u64,
    /// The sequence numbers of all pending events, or `None` if the ring must be searched for them.
    recorded: Option<Vec<usize>>,
}

impl PendingEvents {
    /// Creates an entry without sequence numbers, so that the ring is searched from revision `from` on.
    const fn unrecorded(from: u64) -> Self {
        Self {
            from,
            recorded: None,
        }
    }

    /// Records the sequence number of another pending event. Beyond `RECORDED_MAX` numbers, discards them all. Returns
    /// whether the numbers are still recorded.
    fn record(&mut self, number: usize) -> bool {
        self.recorded.take_if(|it| it.len() == RECORDED_MAX);
        self.recorded.as_mut().map(|it| it.push(number)).is_some()
    }
}

/// The watchers of one stream and their pending events, both by watcher id.
#[derive(Default)]
struct Stream {
    watchers: BTreeMap<i64, Arc<Watcher>>,
    pending: BTreeMap<i64, PendingEvents>,
    wake: Arc<Notify>,
}

/// The next step for a watcher with pending events.
pub(super) enum Delivery {
    /// The watcher's events up to the given revision. The list may be empty.
    Events(Vec<Event>, u64),
    /// The watcher must read from the store, starting at this revision. There are three possible causes: the ring lacks
    /// the revision, an event is a placeholder without values, or the events exceed the whole memory pool.
    Behind(u64),
    /// The events need this many bytes, which the memory pool currently lacks.
    NoMemory(usize),
}

#[derive(Default)]
pub(super) struct Ring {
    events: VecDeque<Event>,
    /// The sequence number of the first event in `events`. Events are numbered consecutively.
    oldest_number: usize,
    bytes: usize,
    /// The oldest revision that the ring has completely. The ring has all events from this revision through `head`.
    first_revision: u64,
    head: u64,
    streams: BTreeMap<u64, Stream>,
    /// The number of streams opened so far, which is also the number of the newest stream.
    streams_opened: u64,
    /// All watchers, indexed by their keys.
    all: Index,
    /// The watchers against which new events are matched. A watcher is removed when a new event finds it without
    /// recorded sequence numbers, or exceeds `RECORDED_MAX`. It must search the ring anyway, so further matching would
    /// be wasted. `mark_delivered` adds it back once it has caught up.
    match_index: Index,
    watcher_count: usize,
    /// The total size of the keys and range ends of all watchers.
    watched_bytes: usize,
    /// A limit derived from the etcd proxy's memory budget. It caps both `RING_BYTES_MAX` and `WATCHED_BYTES_MAX`.
    bytes_max: Option<usize>,
}

impl Ring {
    pub(super) fn with_limit(bytes_max: usize) -> Self {
        Self {
            bytes_max: Some(bytes_max),
            ..Self::default()
        }
    }

    /// Returns `default_max`, capped by `bytes_max`.
    fn limit(&self, default_max: usize) -> usize {
        self.bytes_max.map_or(default_max, |it| it.min(default_max))
    }

    pub(super) const fn head(&self) -> u64 {
        self.head
    }

    pub(super) const fn watcher_count(&self) -> usize {
        self.watcher_count
    }

    /// Returns whether a new watcher that starts at `revision` would have to read from the store. Returns `false` while
    /// there are no watchers, because the ring is not kept up to date then.
    pub(super) const fn is_behind(&self, revision: u64) -> bool {
        self.watcher_count > 0 && revision < self.first_revision
    }

    /// Returns whether some watcher may want the events of this key.
    pub(super) fn is_watched(&self, key: &[u8]) -> bool {
        self.all.candidates(key).next().is_some()
    }

    /// Registers a new stream. Returns its number, and a `Notify` that is signalled when the stream may have work, such
    /// as pending events.
    pub(super) fn open(&mut self) -> (u64, Arc<Notify>) {
        self.streams_opened += 1;
        (
            self.streams_opened,
            Arc::clone(&self.streams.entry(self.streams_opened).or_default().wake),
        )
    }

    /// Removes a stream and all its watchers.
    pub(super) fn close(&mut self, stream: u64) {
        let ids: Vec<i64> = self.watchers(stream).map(|(id, _)| id).collect();
        for id in ids {
            self.remove((stream, id));
        }
        self.streams.remove(&stream);
    }

    pub(super) fn watchers(&self, stream: u64) -> impl Iterator<Item = (i64, &Watcher)> {
        let all = self
            .streams
            .get(&stream)
            .into_iter()
            .flat_map(|it| &it.watchers);
        all.map(|(id, watcher)| (*id, &**watcher))
    }

    pub(super) fn has(&self, (stream, id): WatcherId) -> bool {
        self.streams
            .get(&stream)
            .is_some_and(|it| it.watchers.contains_key(&id))
    }

    pub(super) fn has_pending(&self, (stream, id): WatcherId) -> bool {
        self.streams
            .get(&stream)
            .is_some_and(|it| it.pending.contains_key(&id))
    }

    /// Adds a watcher. If it is the only one, the head moves to `revision`, which must be a revision that the store has
    /// reached. Returns `false` if the limit on watchers or on the size of their keys is reached.
    pub(super) fn add(&mut self, (stream, id): WatcherId, watcher: Watcher, revision: u64) -> bool {
        if self.watcher_count == WATCHERS_MAX
            || self.watched_bytes + watcher.bytes() > self.limit(WATCHED_BYTES_MAX)
        {
            return false;
        }
        // While there were no watchers, the ring was not kept up to date.
        if self.watcher_count == 0 && self.head != revision {
            self.skip_to(revision);
        }
        self.watcher_count += 1;
        self.watched_bytes += watcher.bytes();
        for match_index in [&mut self.all, &mut self.match_index] {
            match_index.insert(
                &watcher.request.key,
                &watcher.request.range_end,
                (stream, id),
            );
        }
        let stream = self.streams.entry(stream).or_default();
        if watcher.start <= self.head {
            stream
                .pending
                .insert(id, PendingEvents::unrecorded(watcher.start));
        }
        stream.watchers.insert(id, Arc::new(watcher));
        true
    }

    /// Removes a watcher, and returns whether it existed.
    pub(super) fn remove(&mut self, (stream, id): WatcherId) -> bool {
        let found = self.streams.get_mut(&stream).and_then(|it| {
            it.pending.remove(&id);
            it.watchers.remove(&id)
        });
        let Some(watcher) = found else { return false };
        for match_index in [&mut self.all, &mut self.match_index] {
            match_index.remove(
                &watcher.request.key,
                &watcher.request.range_end,
                (stream, id),
            );
        }
        self.watcher_count -= 1;
        self.watched_bytes -= watcher.bytes();
        true
    }

    /// Appends `events`, which must be all events after the head and up to the revision `through`. Wakes the streams
    /// that want them, and evicts the oldest events if the ring is too large.
    pub(super) fn extend(&mut self, events: Vec<Event>, through: u64) {
        for event in events {
            let candidate_ids: Vec<WatcherId> = self.match_index.candidates(&event.key).collect();
            for (number, id) in candidate_ids {
                if let Some(stream) = self.streams.get_mut(&number)
                    && let Some(watcher) = stream.watchers.get(&id).filter(|it| it.wants(&event))
                {
                    let pending = stream.pending.entry(id).or_insert(PendingEvents {
                        from: event.revision,
                        recorded: Some(Vec::new()),
                    });
                    if !pending.record(self.oldest_number + self.events.len()) {
                        let request = &watcher.request;
                        self.match_index
                            .remove(&request.key, &request.range_end, (number, id));
                    }
                    stream.wake.notify_one();
                }
            }
            self.bytes += event.bytes();
            self.events.push_back(event);
        }
        self.head = through;
        while self.bytes > self.limit(RING_BYTES_MAX)
            && let Some(oldest) = self.events.pop_front()
        {
            self.bytes -= oldest.bytes();
            self.oldest_number += 1;
            self.first_revision = oldest.revision + 1;
        }
    }

    pub(super) fn wake_all(&self) {
        self.streams.values().for_each(|it| it.wake.notify_one());
    }

    /// Empties the ring, and moves the head to `revision`. The watchers must read the skipped events from the store.
    pub(super) fn skip_to(&mut self, revision: u64) {
        for stream in self.streams.values_mut() {
            for (id, watcher) in stream
                .watchers
                .iter()
                .filter(|(_, it)| it.start <= revision)
            {
                stream
                    .pending
                    .entry(*id)
                    .or_insert(PendingEvents::unrecorded(watcher.start.max(self.head + 1)));
            }
            stream
                .pending
                .values_mut()
                .for_each(|it| it.recorded = None);
            stream.wake.notify_one();
        }
        (self.events, self.bytes) = (VecDeque::new(), 0);
        (self.first_revision, self.head) = (revision + 1, revision);
    }

    /// Picks a watcher of the stream that has pending events, and returns its id, the watcher, and its next step.
    /// Returns `None` if there is no such watcher. Watchers are picked round-robin, starting after the id
    /// `last_served`.
    ///
    /// If the step is `Delivery::Events`, the events are marked as delivered, and `reservation` is resized to cover
    /// them. To keep a delivery small, it may stop at a revision before the head.
    pub(super) fn take_delivery(
        &mut self,
        stream: u64,
        last_served: i64,
        reservation: &mut Reservation,
    ) -> Option<(i64, Arc<Watcher>, Delivery)> {
        let found = self.streams.get(&stream)?;
        let (&id, pending) = found
            .pending
            .range((Excluded(last_served), Unbounded))
            .chain(&found.pending)
            .next()?;
        let (watcher, from) = (Arc::clone(found.watchers.get(&id)?), pending.from);
        if from < self.first_revision {
            return Some((id, watcher, Delivery::Behind(from)));
        }

        let (mut events, mut bytes, mut through) = (Vec::new(), 0, self.head);
        let mut revision = from;
        for (scanned, event) in self.candidates(pending).enumerate() {
            if event.revision > revision && (bytes > SMALL_BYTES_MAX / 2 || scanned > SCANNED_MAX) {
                through = event.revision - 1;
                break;
            }
            revision = event.revision;
            if watcher.wants(event) {
                bytes += event.bytes();
                events.push(event);
            }
        }
        if events.iter().any(|it| it.kind == OMITTED) {
            return Some((id, watcher, Delivery::Behind(from)));
        }
        match reservation.resize(bytes) {
            Ok(()) => {}
            Err(ReserveError::Exhausted) => return Some((id, watcher, Delivery::NoMemory(bytes))),
            Err(ReserveError::TooLarge) => return Some((id, watcher, Delivery::Behind(from))),
        }
        let events = events.into_iter().cloned().collect();
        self.mark_delivered((stream, id), through);
        Some((id, watcher, Delivery::Events(events, through)))
    }

    /// Returns the events to examine for a watcher: the recorded ones if there is a record, and otherwise all events
    /// from `pending.from` on. The ring must still contain that revision.
    fn candidates(&self, pending: &PendingEvents) -> impl Iterator<Item = &Event> + use<'_> {
        let start = match pending.recorded {
            Some(_) => self.events.len(),
            None => self.events.partition_point(|it| it.revision < pending.from),
        };
        let recorded = pending.recorded.clone().into_iter().flatten();
        let recorded = recorded.map(|number| &self.events[number - self.oldest_number]);
        recorded.chain(self.events.range(start..))
    }

    /// Records that a watcher has received its events up to the revision `through`, which must not be after the head.
    pub(super) fn mark_delivered(&mut self, (number, id): WatcherId, through: u64) {
        let Some(stream) = self.streams.get_mut(&number) else {
            return;
        };
        if through < self.head {
            stream
                .pending
                .insert(id, PendingEvents::unrecorded(through + 1));
        } else if let Some(watcher) = stream.watchers.get(&id) {
            stream.pending.remove(&id);
            self.match_index.insert(
                &watcher.request.key,
                &watcher.request.range_end,
                (number, id),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::memory_pool::MemoryPool;
    use bytes::Bytes;

    fn watcher(key: &'static str, start: u64) -> Watcher {
        let request = WatchCreateRequest {
            key: key.into(),
            ..WatchCreateRequest::default()
        };
        Watcher {
            request,
            start,
            compacted: 0,
        }
    }

    fn take(ring: &mut Ring, stream: u64) -> Option<(i64, Arc<Watcher>, Delivery)> {
        ring.take_delivery(stream, 0, &mut MemoryPool::new(usize::MAX).reserve())
    }

    fn put(ring: &mut Ring, key: &'static str, value: &Bytes) {
        let revision = ring.head() + 1;
        ring.extend(vec![Event::put(key, value.clone(), revision)], revision);
    }

    #[test]
    fn a_watcher_that_is_never_served_costs_nothing_and_falls_behind_the_ring() {
        let (mut ring, value) = (Ring::default(), Bytes::from(vec![0; 1 << 20]));
        let [stalled, reader, other] = [(); 3].map(|()| ring.open().0);
        for (stream, key) in [(stalled, "a"), (reader, "a"), (other, "b")] {
            assert!(ring.add((stream, 0), watcher(key, 2), 1));
        }
        for revision in 2..100 {
            put(&mut ring, "a", &value);
            let delivery = take(&mut ring, reader);
            let Some((0, _, Delivery::Events(all, through))) = delivery else {
                panic!("no events are due")
            };
            assert_eq!((all.len(), through), (1, revision));
            assert!(ring.bytes <= RING_BYTES_MAX && !ring.has_pending((reader, 0)));
        }
        assert!(matches!(
            take(&mut ring, stalled),
            Some((0, _, Delivery::Behind(2)))
        ));
        assert!(take(&mut ring, other).is_none());
        ring.skip_to(200);
        assert!(matches!(
            take(&mut ring, other),
            Some((0, _, Delivery::Behind(100)))
        ));
    }

    #[test]
    fn a_watcher_with_many_pending_events_is_not_matched_until_served() {
        let (mut ring, value) = (Ring::default(), Bytes::new());
        let stream = ring.open().0;
        assert!(ring.add((stream, 0), watcher("a", 2), 1));
        for count in [RECORDED_MAX + 2, RECORDED_MAX, 1, RECORDED_MAX + 1] {
            for _ in 0..count {
                put(&mut ring, "a", &value);
                put(&mut ring, "b", &value);
            }
            assert_eq!(
                ring.match_index.candidates(b"a").count(),
                usize::from(count <= RECORDED_MAX)
            );
            let delivery = take(&mut ring, stream);
            assert!(
                matches!(delivery, Some((0, _, Delivery::Events(all, _))) if all.len() == count)
            );
        }
    }

    #[test]
    fn only_recorded_events_are_examined_even_after_evictions() {
        let (mut ring, value) = (Ring::with_limit(10_000), Bytes::from(vec![0; 100]));
        let stream = ring.open().0;
        assert!(ring.add((stream, 0), watcher("a", 2), 1));
        for (key, count) in [("b", 500), ("a", 1), ("b", 10), ("a", 1), ("b", 10)] {
            (0..count).for_each(|_| put(&mut ring, key, &value));
        }
        assert!(ring.oldest_number > 0);
        let scanned = ring.candidates(&ring.streams[&stream].pending[&0]);
        assert!(scanned.map(|it| it.revision).eq([502, 513]));
        assert!(
            matches!(take(&mut ring, stream), Some((0, _, Delivery::Events(all, 523)))
                if all.len() == 2)
        );
    }

    #[test]
    fn events_stay_pending_while_memory_or_values_are_missing() {
        let mut ring = Ring::default();
        let stream = ring.open().0;
        assert!(ring.add((stream, 0), watcher("a", 2), 1));
        put(&mut ring, "a", &vec![0; 1 << 20].into());
        assert!(ring.is_watched(b"a") && !ring.is_watched(b"b"));
        let mut other = MemoryPool::new(2 << 20).reserve();
        other.grow(2 << 20).unwrap();
        let delivery = ring.take_delivery(stream, 0, &mut other.pool().reserve());
        assert!(matches!(delivery, Some((0, _, Delivery::NoMemory(bytes))) if bytes > 1 << 20));
        ring.events[0].kind = OMITTED;
        assert!(matches!(
            take(&mut ring, stream),
            Some((0, _, Delivery::Behind(2)))
        ));
    }

    #[test]
    fn watchers_beyond_the_limit_are_refused_until_a_stream_closes() {
        let mut ring = Ring::default();
        let stream = ring.open().0;
        let added = (0..).take_while(|id| ring.add((stream, *id), watcher("a", 2), 1));
        assert_eq!(added.count(), WATCHERS_MAX);
        ring.close(stream);
        assert_eq!((ring.watcher_count(), ring.watched_bytes), (0, 0));
    }
}
