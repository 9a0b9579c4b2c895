//! Shares the disk reads of old entries among the groups of a log.
//!
//! The entries of all groups are interleaved in the same segments (log files), so a read for one group also fetches
//! entries of the others. If eight groups each read for themselves, replaying them after a restart would read the log
//! eight times. Likewise, a batch (disk write) that is sent to a follower in thirty pieces would be read thirty times.
//!
//! So the cache holds the most recent reads, including those still in flight. A request reads only the ranges that the
//! cache lacks, and waits for the others. Groups that replay together tend to stay together, because the group that is
//! ahead waits for the disk while the others do not.
//!
//! A cached read cannot become stale. Only durable batches are read, and those change only when their file is reused.
//! Each use of a file has its own key in the cache.

use crate::limits::{LOAD_CACHE_BYTES_MAX, LOAD_CACHE_IDLE_NS, LOAD_READS_MAX};
use crate::storage::device::block::Slice;
use crate::storage::device::disk::Disk;
use crate::storage::device::read_queue::ReadQueue;
use crate::storage::log::span::SegmentSpan;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::ops::Range;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

/// Identifies one use of a segment's file, by the segment's number and the sequence of its first batch.
type SegmentKey = (u32, u64);

enum ReadState {
    /// The read has not finished. The wakers belong to the requests that wait for it.
    Pending(Vec<Waker>),
    Done(Slice),
    /// The disk reported an error, or the request that had to perform the read was dropped.
    Failed,
}

/// One disk read of an aligned range of a segment.
struct SharedRead {
    range: Range<u32>,
    state: RefCell<ReadState>,
}

impl SharedRead {
    async fn wait(&self) {
        poll_fn(|context| match &mut *self.state.borrow_mut() {
            ReadState::Pending(wakers) => {
                wakers.push(context.waker().clone());
                Poll::Pending
            }
            ReadState::Done(_) | ReadState::Failed => Poll::Ready(()),
        })
        .await;
    }
}

/// The duty of one request to perform a `SharedRead`. Dropping it publishes the outcome, so that the other requests do
/// not wait forever if this request is cancelled.
struct ReadClaim<F> {
    span: SegmentSpan<F>,
    read: Rc<SharedRead>,
    bytes: Option<Slice>,
    cache: ReadCache,
}

impl<F: Clone> ReadClaim<F> {
    async fn perform<D: Disk<File = F>>(mut self, disk: &D) {
        let result = self.span.read(disk).await;
        self.bytes = result.ok().map(|(block, _)| block.as_slice());
    }
}

impl<F> Drop for ReadClaim<F> {
    fn drop(&mut self) {
        if self.bytes.is_none() {
            self.cache.clear();
        }
        let outcome = self.bytes.take().map_or(ReadState::Failed, ReadState::Done);
        if let ReadState::Pending(wakers) = self.read.state.replace(outcome) {
            wakers.into_iter().for_each(Waker::wake);
        }
    }
}

/// The finished reads that cover one span, in the order of their offsets.
pub(super) struct FetchedSpan(Vec<Rc<SharedRead>>);

impl FetchedSpan {
    /// Returns the bytes in `range` of the segment, as consecutive parts. The range must lie within the span. Returns
    /// `None` if a read that overlaps the range has failed.
    pub(super) fn parts(&self, range: Range<u32>) -> Option<Vec<Slice>> {
        let overlaps =
            |it: &&Rc<SharedRead>| it.range.start < range.end && range.start < it.range.end;
        let part = |read: &Rc<SharedRead>| {
            let ReadState::Done(bytes) = &*read.state.borrow() else {
                return None;
            };
            let start = range.start.saturating_sub(read.range.start);
            let end = range.end.min(read.range.end) - read.range.start;
            Some(bytes.part(start as usize..end as usize))
        };
        self.0.iter().filter(overlaps).map(part).collect()
    }
}

#[derive(Default)]
struct CachedReads {
    /// The reads, by their segment and the offset at which they end. They do not overlap.
    by_end: BTreeMap<(SegmentKey, u32), Rc<SharedRead>>,
    /// The keys of `by_end`, oldest first.
    order: VecDeque<(SegmentKey, u32)>,
    /// The total size of the reads.
    bytes: usize,
    /// The time since the last request.
    idle: Duration,
}

impl CachedReads {
    /// Returns the read that contains the start of `range`, and whether that read is new. A new read ends with `range`,
    /// or where the next cached read begins.
    fn find_or_add(&mut self, segment: SegmentKey, range: Range<u32>) -> (Rc<SharedRead>, bool) {
        let mut later = self
            .by_end
            .range((segment, range.start + 1)..=(segment, u32::MAX));
        let end = match later.next() {
            Some((_, read)) if read.range.start <= range.start => return (Rc::clone(read), false),
            Some((_, read)) => read.range.start.min(range.end),
            None => range.end,
        };
        let read = Rc::new(SharedRead {
            range: range.start..end,
            state: RefCell::new(ReadState::Pending(Vec::new())),
        });
        self.by_end.insert((segment, end), Rc::clone(&read));
        self.order.push_back((segment, end));
        self.bytes += read.range.len();
        (read, true)
    }

    fn evict_oldest(&mut self) {
        while self.bytes > LOAD_CACHE_BYTES_MAX
            && let Some(key) = self.order.pop_front()
        {
            self.bytes -= self.by_end.remove(&key).map_or(0, |it| it.range.len());
        }
    }
}

/// The recent reads of entries from one log. Clones share the same cache.
#[derive(Clone, Default)]
pub(in crate::storage) struct ReadCache(Rc<RefCell<CachedReads>>);

impl ReadCache {
    /// Returns the bytes of each of `spans`, and reads those ranges from disk that no other request has read recently
    /// or is reading now. The spans must lie within durable batches.
    pub(super) async fn fetch<'a, D: Disk>(
        &self,
        disk: &D,
        spans: impl Iterator<Item = &'a SegmentSpan<D::File>>,
    ) -> Vec<FetchedSpan> {
        let mut claims = Vec::new();
        let fetched: Vec<_> = spans.map(|span| self.cover(span, &mut claims)).collect();
        // A request finishes its own reads before it waits for others, so two requests never wait for each other.
        let (mut claims, mut reads) = (claims.into_iter(), ReadQueue::default());
        loop {
            for claim in claims.by_ref().take(LOAD_READS_MAX - reads.len()) {
                reads.push(claim.perform(disk));
            }
            if reads.next().await.is_none() {
                break;
            }
        }
        for read in fetched.iter().flat_map(|span| &span.0) {
            read.wait().await;
        }
        fetched
    }

    /// Returns reads that cover `span`. Adds a claim to `claims` for each of them that is new.
    fn cover<F: Clone>(
        &self,
        span: &SegmentSpan<F>,
        claims: &mut Vec<ReadClaim<F>>,
    ) -> FetchedSpan {
        let mut cached = self.0.borrow_mut();
        let (mut rest, mut reads) = (span.aligned(), Vec::new());
        while !rest.is_empty() {
            let (read, is_new) =
                cached.find_or_add((span.segment, span.first_sequence), rest.clone());
            if is_new {
                claims.push(ReadClaim {
                    span: span.part(read.range.start, read.range.end - read.range.start),
                    read: Rc::clone(&read),
                    bytes: None,
                    cache: self.clone(),
                });
            }
            rest.start = read.range.end;
            reads.push(read);
        }
        cached.evict_oldest();
        cached.idle = Duration::ZERO;
        FetchedSpan(reads)
    }

    /// Forgets all reads. Called when a read has failed or has returned a bad record, so that a retry goes to the disk.
    pub(super) fn clear(&self) {
        self.0.take();
    }

    /// Frees the cache's memory once there has been no request for `LOAD_CACHE_IDLE_NS`.
    pub(super) fn on_time(&self, elapsed: Duration) {
        let mut cached = self.0.borrow_mut();
        cached.idle += elapsed;
        if cached.idle >= Duration::from_nanos(LOAD_CACHE_IDLE_NS) {
            *cached = CachedReads::default();
        }
    }
}
