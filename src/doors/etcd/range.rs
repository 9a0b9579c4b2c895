//! Implements etcd's `Range` and `RangeStream` calls.
//!
//! The *store* is the replicated keyspace that holds the data. It returns a range in pages, ordered by key. This file
//! reads all pages from the same state of the store, and applies the request's filters, sort order and limit. A *pair*
//! is a key with its value and metadata.
//!
//! A page is read at one of two consistency levels. `Linearizable` sees all acknowledged writes. `Sequential` may be
//! stale, but is never older than what its session has already seen.

use super::failure::Result;
use super::protocol::messages::{KeyValue, RangeRequest, RangeResponse, RangeStreamResponse};
use super::protocol::{Encoding, ResponseWriter};
use super::remaining_counts::RemainingCounts;
use super::sessions::Sessions;
use super::store::Store;
use super::store_access::{QueryAnswer, ReadSource, StoreAccess};
use super::validation::Operation;
use crate::memory_pool::{Reservation, ReserveError};
use bytes::Bytes;
use futures_util::future::OptionFuture;
use margay_client::QueryLevel;
use margay_resources::kv::Keys;
use margay_resources::kv::{At, Caller, Page, Pair, Position, Range, Refused, Value};
use std::cmp::Ordering;
use std::sync::atomic::Ordering::Relaxed;

// The values of `sort_target` in a request. The remaining value, 3, sorts by the revision of the last modification.
const BY_KEY: i32 = 0;
const BY_VERSION: i32 = 1;
pub(super) const BY_CREATION: i32 = 2;
const BY_VALUE: i32 = 4;
/// The value of `sort_order` for a descending order.
const DESCENDING: i32 = 2;

/// The key that `etcdctl endpoint health` reads. A `Range` call for this key also checks the health of the replicas.
const HEALTH_KEY: &[u8] = b"health";

/// The approximate size of the largest page that the store returns.
const PAGE_BYTES_MAX: usize = 640 << 10;

/// Returns the approximate memory that a pair uses.
pub(super) fn memory_bytes(pair: &KeyValue) -> usize {
    size_of::<KeyValue>() + pair.key.len() + pair.value.len()
}

/// Converts a pair to etcd's `KeyValue`. A page may hold only the beginning of a long value, and the rest is then
/// fetched from `source`.
///
/// That fetch is a sequential read, so it finds the pair only if `source` has already seen a state that contains it.
pub(super) async fn with_full_value(
    store: &Store,
    source: ReadSource<'_>,
    pair: &Pair<'_>,
) -> Result<KeyValue> {
    let mut value = Vec::with_capacity(usize::try_from(pair.value_bytes).unwrap_or(0));
    value.extend_from_slice(pair.value);
    while (value.len() as u64) < pair.value_bytes {
        let rest = Value::of(pair, value.len() as u64);
        // Few values need this query. Boxing its future keeps the futures of all other reads small.
        let answer =
            Box::pin(StoreAccess::as_owner(store).ask(source, rest, QueryLevel::Sequential))
                .await?;
        let piece = Some(answer.value()??).filter(|it| !it.is_empty());
        value.extend_from_slice(piece.ok_or(Refused::Compacted(0))?);
    }
    Ok(key_value(pair, value.into()))
}

pub(super) fn key_value(pair: &Pair<'_>, value: Bytes) -> KeyValue {
    key_value_from_parts(pair, Bytes::copy_from_slice(pair.key), value)
}

pub(super) const fn key_value_from_parts(pair: &Pair<'_>, key: Bytes, value: Bytes) -> KeyValue {
    KeyValue {
        key,
        create_revision: pair.created.cast_signed(),
        mod_revision: pair.position.revision.cast_signed(),
        version: pair.version.cast_signed(),
        value,
        lease: pair.lease,
    }
}

pub(super) async fn range(
    access: StoreAccess<'_>,
    request: RangeRequest,
    reservation: &mut Reservation,
) -> Result<RangeResponse> {
    Operation::Range(&request).check(0)?;
    if *request.key == *HEALTH_KEY && request.range_end.is_empty() {
        access.store.require_health()?;
    }
    match request.serializable {
        true => Box::pin(range_at_any_replica(access, &request, reservation)).await,
        false => Scan::new(access, &request).read_all(reservation).await,
    }
}

/// Reads a range for a request with `serializable`, which allows stale results. Asks the leader while there is one, so
/// that the result is as recent as possible. If the leader is lost, starts again with any replica.
async fn range_at_any_replica(
    access: StoreAccess<'_>,
    request: &RangeRequest,
    reservation: &mut Reservation,
) -> Result<RangeResponse> {
    tokio::select! {
        biased;
        () = access.store.leader_lost() => {}
        read = Scan::new(access, request).read_all(reservation) => return read,
    }
    reservation.resize(0)?;
    let mut scan = Scan::new(access, request);
    scan.is_leaderless = true;
    scan.read_all(reservation).await
}

/// Reads a range on behalf of a transaction, from the state just before the change at `position` in the store's
/// history. Does not check the caller's rights, because the transaction has already been authorised.
/// `is_leaderless` says that the transaction was answered by any replica, so that this read must be too.
pub(super) async fn range_before(
    store: &Store,
    request: &RangeRequest,
    position: Position,
    is_leaderless: bool,
    reservation: &mut Reservation,
) -> Result<RangeResponse> {
    let mut scan = Scan::new(StoreAccess::as_owner(store), request);
    (scan.at, scan.level) = (At::Before(position), QueryLevel::Sequential);
    scan.is_leaderless = is_leaderless;
    scan.read_all(reservation).await
}

/// Streams a range to the client page by page. A range that needs sorting is sent in one message. The last message has
/// the header, the count and the flag `more`.
///
/// Kubernetes stops reading at the message that fills the limit. The pairs of that message therefore wait until the
/// rest of the range is counted, and go into the last message.
pub(super) async fn range_stream(
    access: StoreAccess<'_>,
    request: RangeRequest,
    writer: &mut ResponseWriter,
) -> Result<()> {
    Operation::Range(&request).check(0)?;
    let (mut scan, mut reservation) = (
        Scan::new(access, &request),
        access
            .store
            .pool
            .reserve_with_copies(Encoding::Json.copies()),
    );
    scan.is_leaderless = request.serializable && access.store.situation().is_none();
    let message = |response| RangeStreamResponse {
        range_response: Some(response),
    };
    let mut has_more = scan.read_page(&mut reservation).await?;
    while has_more {
        if scan.needs_sorting() || scan.pairs.is_empty() || scan.matched >= scan.limit() {
            has_more = scan.read_page(&mut reservation).await?;
            continue;
        }
        let page = RangeResponse {
            kvs: std::mem::take(&mut scan.pairs),
            ..RangeResponse::default()
        };
        let may_read_ahead = reservation.grow(PAGE_BYTES_MAX).is_ok();
        let next_page = OptionFuture::from(may_read_ahead.then(|| scan.query_page()));
        // Read the next page while sending this one. `try_join!` would cancel the send if the read fails, and could
        // leave half a message in the stream.
        let (next_page, sent) = tokio::join!(next_page, writer.send(message(page)));
        sent?;
        reservation.resize(0)?;
        has_more = match next_page {
            Some(answer) => scan.add_page(&answer?, &mut reservation).await?,
            None => scan.read_page(&mut reservation).await?,
        };
    }
    writer.send(message(scan.finish())).await
}

/// The state of a range that is being read page by page.
struct Scan<'a> {
    store: &'a Store,
    /// The identity under which the next page is read. For the first page it is the client's, and the store checks the
    /// client's right to the whole range. For later pages it is `Caller::Owner`, who has all rights.
    caller: Caller<'a>,
    /// Whether any replica may answer, instead of only the leader.
    is_leaderless: bool,
    request: &'a RangeRequest,
    /// The state of the store to read. After the first page, it is the exact state from which that page was read.
    at: At,
    level: QueryLevel,
    /// The key at which the next page starts. It is empty for the first page.
    next_key: Vec<u8>,
    /// The revision of the store when the first page was read.
    revision: Option<u64>,
    pairs: Vec<KeyValue>,
    /// The number of keys in the range that the store has counted so far, including those that it did not return.
    count: u64,
    /// The number of pairs that the store has returned and that passed the filters.
    matched: u64,
    /// Whether the result has stopped short of the request's limit, because more pairs would not fit into a response.
    is_truncated: bool,
}

impl<'a> Scan<'a> {
    fn new(StoreAccess { store, caller }: StoreAccess<'a>, request: &'a RangeRequest) -> Self {
        Self {
            store,
            caller,
            is_leaderless: false,
            is_truncated: false,
            request,
            at: positive(request.revision).map_or(At::Now, At::Revision),
            level: match request.serializable {
                true => QueryLevel::Sequential,
                false => QueryLevel::Linearizable,
            },
            next_key: Vec::new(),
            revision: None,
            pairs: Vec::new(),
            count: 0,
            matched: 0,
        }
    }

    /// Reads all pages, and returns the response.
    ///
    /// If the limit has cut off an unsorted and unfiltered range, caches the number of the remaining keys. The client
    /// will probably request those keys next, and they then need not be counted again.
    async fn read_all(mut self, reservation: &mut Reservation) -> Result<RangeResponse> {
        while self.read_page(reservation).await? {}
        if self.count > self.pairs.len() as u64
            && !self.needs_sorting()
            && !self.is_filtered()
            && let (At::Before(position), Some(last)) = (self.at, self.pairs.last())
        {
            let count = self.count - self.pairs.len() as u64;
            self.store.sessions().remaining_counts.insert(
                position,
                &last.key,
                &self.request.range_end,
                count,
            );
        }
        Ok(self.finish())
    }

    /// Reads and processes the next page. Returns whether another page must be read.
    async fn read_page(&mut self, reservation: &mut Reservation) -> Result<bool> {
        let answer = self.query_page().await?;
        self.add_page(&answer, reservation).await
    }

    const fn source<'s>(&self, sessions: &'s Sessions) -> ReadSource<'s> {
        match self.is_leaderless {
            true => ReadSource::Replica(&sessions.replica),
            false => ReadSource::Session(&sessions.reads),
        }
    }

    /// Queries the store for the next page.
    async fn query_page(&mut self) -> Result<QueryAnswer<Range<'static>>> {
        let (request, sessions) = (self.request, self.store.sessions());
        let next_key = std::mem::take(&mut self.next_key);
        let mut query = Range::new(Keys::of_range(&request.key, &request.range_end));
        (query.at, query.from, query.pairs_max) = (self.at, &next_key, self.pairs_wanted());
        query.has_values = !request.keys_only || request.sort_target == BY_VALUE;
        let _permit = match self.revision {
            Some(_) => Box::pin(self.store.scan_permits.acquire()).await.ok(),
            None => None,
        };
        let (mut level, revision_min) = (self.level, self.store.newest_read_revision.load(Relaxed));
        let source = self.source(&sessions);
        let access = StoreAccess {
            store: self.store,
            caller: std::mem::replace(&mut self.caller, Caller::Owner),
        };
        loop {
            let answer = access.ask(source, query, level).await?;
            // A sequential read may be stale. This thread's read session may not have seen recent writes, which use
            // another session, or what other threads have read. So repeat the read as linearizable if the store refuses
            // it, or if it returns an older revision than an earlier read has seen.
            let is_fresh = |page: Page<'_>| self.at != At::Now || page.revision >= revision_min;
            if level == QueryLevel::Linearizable
                || self.is_leaderless
                || answer.value()?.is_ok_and(is_fresh)
            {
                return Ok(answer.detach());
            }
            level = QueryLevel::Linearizable;
        }
    }

    /// Adds the pairs of a page to the result. Returns whether another page must be read.
    async fn add_page(
        &mut self,
        answer: &QueryAnswer<Range<'static>>,
        reservation: &mut Reservation,
    ) -> Result<bool> {
        let (request, sessions) = (self.request, self.store.sessions());
        let source = self.source(&sessions);
        let page = answer.value()??;
        if page.revision > self.store.newest_read_revision.load(Relaxed) {
            self.store
                .newest_read_revision
                .fetch_max(page.revision, Relaxed);
        }
        // Decide whether the result may borrow the page's buffer instead of copying from it. Borrowing keeps the whole
        // page in memory, while the reservation covers only the pairs in the result. So do not borrow if sorting or
        // filtering may drop pairs. Do not borrow either if the page has only part of a value.
        let can_borrow = !self.needs_sorting()
            && !self.is_filtered()
            && page
                .pairs
                .iter()
                .all(|it| it.value.len() as u64 == it.value_bytes);
        for pair in page.pairs.iter().filter(|it| passes_filters(request, it)) {
            self.matched += 1;
            if (self.needs_sorting() || self.matched <= self.limit())
                && self.reserve_for(pair, reservation)?
            {
                self.pairs.push(match can_borrow {
                    true => {
                        key_value_from_parts(pair, answer.slice(pair.key), answer.slice(pair.value))
                    }
                    false => Box::pin(with_full_value(self.store, source, pair)).await?,
                });
            }
        }
        if self.pairs.len() as u64 / 2 > self.limit() {
            let dropped: usize = self.sort_and_truncate().iter().map(memory_bytes).sum();
            reservation.resize(reservation.bytes() - dropped)?;
        }
        Ok(self.advance(&page, &sessions.remaining_counts))
    }

    /// Advances the scan past `page`. Returns whether another page must be read. If only counting is left to do, takes
    /// the count from `remaining_counts` where possible.
    fn advance(&mut self, page: &Page<'_>, remaining_counts: &RemainingCounts) -> bool {
        self.count += page.count;
        self.revision.get_or_insert(page.revision);
        (self.at, self.level) = (At::Before(page.before), QueryLevel::Sequential);
        self.next_key = page.next.unwrap_or_default().to_vec();
        if page.next.is_some()
            && self.pairs_wanted() == 0
            && let Some(count) =
                remaining_counts.find(page.before, &self.request.key, &self.request.range_end)
        {
            self.count = count;
            return false;
        }
        page.next.is_some()
    }

    /// Reserves memory for a pair, and returns whether the pair goes into the response.
    ///
    /// A response that becomes too large normally fails. But if the request has a limit and needs no sorting, the
    /// response is truncated. Such a client is paging through the range, and asks for the rest when it sees `more`.
    fn reserve_for(&mut self, pair: &Pair<'_>, reservation: &mut Reservation) -> Result<bool> {
        let bytes =
            size_of::<KeyValue>() + pair.key.len() + usize::try_from(pair.value_bytes).unwrap_or(0);
        if !self.is_truncated {
            match reservation.grow(bytes) {
                Err(ReserveError::TooLarge)
                    if self.request.limit > 0
                        && !self.needs_sorting()
                        && !self.pairs.is_empty() =>
                {
                    self.is_truncated = true;
                }
                grown => grown?,
            }
        }
        Ok(!self.is_truncated)
    }

    fn finish(mut self) -> RangeResponse {
        self.sort_and_truncate();
        if self.request.keys_only {
            for pair in &mut self.pairs {
                pair.value = Bytes::new();
            }
        }
        let matched = if self.is_filtered() {
            self.matched
        } else {
            self.count
        };
        RangeResponse {
            header: self.store.header(self.revision.unwrap_or_default()),
            more: self.is_truncated || (!self.request.count_only && matched > self.limit()),
            count: self.count.cast_signed(),
            kvs: self.pairs,
        }
    }

    fn limit(&self) -> u64 {
        positive(self.request.limit).unwrap_or(u64::MAX)
    }

    /// Returns the maximum number of pairs to request in the next query. The store counts any further keys, but does
    /// not return them.
    fn pairs_wanted(&self) -> u64 {
        if self.request.count_only || self.is_truncated {
            0
        } else if self.needs_sorting() || (self.is_filtered() && self.matched <= self.limit()) {
            u64::MAX
        } else {
            self.limit().saturating_sub(self.matched)
        }
    }

    /// Returns whether the request needs a different order from the store's, which is ascending by key.
    const fn needs_sorting(&self) -> bool {
        self.request.sort_target != BY_KEY || self.request.sort_order == DESCENDING
    }

    fn is_filtered(&self) -> bool {
        let it = self.request;
        [
            it.min_mod_revision,
            it.max_mod_revision,
            it.min_create_revision,
            it.max_create_revision,
        ] != [0; 4]
    }

    /// Sorts the pairs if necessary. Removes and returns the pairs beyond the limit.
    fn sort_and_truncate(&mut self) -> Vec<KeyValue> {
        let request = self.request;
        if self.needs_sorting() {
            self.pairs.sort_by(|a, b| order(request, a, b));
        }
        let limit = usize::try_from(self.limit()).unwrap_or(usize::MAX);
        self.pairs.split_off(limit.min(self.pairs.len()))
    }
}

/// Returns `number` if it is positive. For a request's limit, or the revision to read at, other values mean that the
/// field is not set.
pub(super) fn positive(number: i64) -> Option<u64> {
    u64::try_from(number).ok().filter(|it| *it > 0)
}

fn passes_filters(request: &RangeRequest, pair: &Pair<'_>) -> bool {
    let is_within = |revision: u64, min: i64, max: i64| {
        revision.cast_signed() >= min && (max == 0 || revision.cast_signed() <= max)
    };
    is_within(
        pair.position.revision,
        request.min_mod_revision,
        request.max_mod_revision,
    ) && is_within(
        pair.created,
        request.min_create_revision,
        request.max_create_revision,
    )
}

fn order(request: &RangeRequest, a: &KeyValue, b: &KeyValue) -> Ordering {
    let order = match request.sort_target {
        BY_KEY => a.key.cmp(&b.key),
        BY_VERSION => a.version.cmp(&b.version),
        BY_CREATION => a.create_revision.cmp(&b.create_revision),
        BY_VALUE => a.value.cmp(&b.value),
        _ => a.mod_revision.cmp(&b.mod_revision),
    };
    if request.sort_order == DESCENDING {
        order.reverse()
    } else {
        order
    }
}
