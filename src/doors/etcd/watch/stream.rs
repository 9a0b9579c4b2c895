//! Serves one watch stream of an etcd client. Creates and cancels the stream's watchers, and sends their events and
//! progress notifications.
//!
//! Events come from the *ring*, the shared buffer of recent events, whose newest revision is its *head*. The *hub*
//! fills the ring from the store (the `kv` keyspace). A watcher that lags behind the ring reads from the store instead.
//!
//! A progress notification is a response without events. A client that reconnects resumes after the revision in the
//! last notification, so it would miss an earlier event that was still unsent. A notification is therefore sent only
//! when the watchers that it covers have no pending events. The same task sends events and notifications, which keeps
//! them in order.

use super::event::Event;
use super::hub::{Hub, RETRY_PAUSE};
use super::rights::{authorize, find_denied};
use super::ring::{Delivery, Watcher};
use crate::etcd::credential::Credential;
use crate::etcd::failure::{COMPACTED, Code, Failure, Result, TOO_LARGE, TOO_MANY};
use crate::etcd::limits::EVENT_COPIES;
use crate::etcd::protocol::messages::{WatchCreateRequest, WatchRequest, WatchResponse};
use crate::etcd::protocol::{Encoding, RequestReader, ResponseWriter};
use crate::etcd::range::positive;
use crate::etcd::store::Store;
use crate::etcd::store_access::StoreAccess;
use crate::memory_pool::Reservation;
use bytes::Bytes;
use margay_resources::kv::{Caller, Situation};
use prost::Message;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{MissedTickBehavior, interval, sleep};

/// The watch id in a response that does not belong to a single watcher.
const NO_WATCHER: i64 = -1;

/// The maximum number of client requests that are handled as one batch. A batch needs only one query for the store's
/// status.
const REQUESTS_AT_ONCE: usize = 256;

pub(in crate::etcd) async fn serve(
    StoreAccess { store, caller }: StoreAccess<'_>,
    hub: &Hub,
    reader: &mut RequestReader,
    writer: &mut ResponseWriter,
) -> Result<()> {
    let (number, wake) = hub.ring().open();
    let mut stream = Stream {
        store,
        caller,
        user: None,
        rights_epoch: 0,
        rights_changes: store.rights_changes(),
        hub,
        writer,
        expects_requests: true,
        number,
        next_id: 0,
        last_served: 0,
        revision: 0,
        progress_requests: VecDeque::new(),
        recently_served: BTreeSet::new(),
    };
    stream.run(reader, &wake).await
}

struct Stream<'a> {
    store: &'a Store,
    caller: Caller<'a>,
    /// The caller's user name, once it is known. Rights are rechecked with this name, because the caller's token may
    /// expire while the watchers still run.
    user: Option<Credential>,
    /// The store's *rights epoch* when the watchers' rights were last checked. The store changes this number when a
    /// user may have lost a right.
    rights_epoch: u64,
    /// The value of `Store::rights_changes` that this stream has last handled. That counter shows without a query that
    /// the rights epoch has changed.
    rights_changes: u64,
    hub: &'a Hub,
    writer: &'a mut ResponseWriter,
    /// Whether the client may send more requests. The watchers continue after the client has finished sending.
    expects_requests: bool,
    /// The number that identifies this stream in the ring.
    number: u64,
    /// The first id to try when the client creates a watcher without choosing an id.
    next_id: i64,
    /// The id of the watcher that was served last. Watchers are served round-robin.
    last_served: i64,
    /// The store's revision when this stream last read its status. Periodic progress notifications are skipped while
    /// the ring's head is older.
    revision: u64,
    /// The client's unanswered progress requests, each as the store's revision when it arrived. A request is handled
    /// once the ring has reached that revision, and the stream has no pending events.
    ///
    /// Only the oldest and the newest request are kept. If only the newest were kept, frequent requests could delay the
    /// response forever.
    progress_requests: VecDeque<u64>,
    /// The watchers with `progress_notify` that have received events in the current period of progress notifications.
    recently_served: BTreeSet<i64>,
}

impl Drop for Stream<'_> {
    fn drop(&mut self) {
        self.hub.ring().close(self.number);
    }
}

impl Stream<'_> {
    async fn run(&mut self, reader: &mut RequestReader, wake: &Arc<Notify>) -> Result<()> {
        let mut period = interval(
            self.store
                .settings
                .progress_interval
                .max(Duration::from_millis(10)),
        );
        period.set_missed_tick_behavior(MissedTickBehavior::Delay);
        period.reset();
        loop {
            self.recheck_rights().await?;
            let head_moved = self.hub.head_moved();
            let has_served = self.serve_next().await?;
            if !has_served {
                self.send_progress().await?;
                self.writer.flush().await?;
            }
            let awaits_progress = !self.progress_requests.is_empty();
            tokio::select! {
                biased;
                requests = reader.next_batch::<WatchRequest>(REQUESTS_AT_ONCE),
                    if self.expects_requests =>
                {
                    let requests = requests?;
                    self.expects_requests = !requests.is_empty();
                    self.on_requests(requests).await?;
                }
                _ = period.tick() => self.notify_quiet_watchers().await?,
                () = tokio::task::consume_budget(), if has_served => {}
                () = head_moved, if awaits_progress => {}
                () = wake.notified() => {}
            }
        }
    }

    async fn on_requests(&mut self, requests: Vec<WatchRequest>) -> Result<()> {
        let (hub, store) = (self.hub, self.store);
        let status = match &requests[..] {
            [] => return Ok(()),
            // After a reconnect, etcd's client recreates its watchers one at a time. Read this watcher's old events
            // into the cache while the status is being read. That saves a round trip for each watcher.
            [
                WatchRequest {
                    create_request: Some(create),
                    ..
                },
            ] if create.start_revision > 0 => {
                tokio::select! {
                    biased;
                    status = self.refresh_situation() => status?,
                    never = Box::pin(hub.read_ahead(store, create)) => match never {},
                }
            }
            _ => self.refresh_situation().await?,
        };
        for request in requests {
            if let Some(create) = request.create_request {
                self.create(create, status).await?;
            } else if let Some(cancel) = request.cancel_request {
                self.cancel(
                    cancel.watch_id,
                    self.response(cancel.watch_id, status.standing.revision),
                )
                .await?;
            } else if request.progress_request.is_some() {
                self.progress_requests.truncate(1);
                self.progress_requests.push_back(status.standing.revision);
            }
        }

        Ok(())
    }

    /// Reads the store's current status, and cancels the watchers whose user has lost the right to read their keys.
    async fn refresh_situation(&mut self) -> Result<Situation> {
        self.writer.flush().await?;
        let status = self.hub.read_situation(self.store).await;
        self.revision = status.standing.revision;
        if std::mem::replace(&mut self.rights_epoch, status.rights_epoch) != status.rights_epoch
            && status.has_users
        {
            Box::pin(self.cancel_denied()).await?;
        }
        Ok(status)
    }

    /// Checks the watchers' rights again if the rights epoch has changed since the last call.
    async fn recheck_rights(&mut self) -> Result<()> {
        while self.rights_changes < self.store.rights_changes() {
            self.rights_changes = self.store.rights_changes();
            Box::pin(self.refresh_situation()).await?;
        }
        Ok(())
    }

    /// Cancels the watchers whose keys the caller may no longer read.
    ///
    /// etcd's Go client would end such a watch without an error. A gRPC stream therefore ends as `Unavailable` instead.
    /// The client then creates its watchers again, and reports the refusal of this one.
    async fn cancel_denied(&mut self) -> Result<()> {
        let access = StoreAccess {
            store: self.store,
            caller: self.user.as_ref().map_or(self.caller, Credential::caller),
        };
        let watched =
            |(id, it): (i64, &Watcher)| (id, it.request.key.clone(), it.request.range_end.clone());
        let all: Vec<(i64, Bytes, Bytes)> =
            self.hub.ring().watchers(self.number).map(watched).collect();
        for (id, reason) in find_denied(access, all).await {
            if self.writer.encoding() == Encoding::Grpc {
                return Err(Failure::new(Code::Unavailable, reason));
            }
            let mut response = self.response(id, self.revision);
            response.cancel_reason.clone_from(&reason);
            self.cancel(id, response).await?;
            // Some clients of the JSON API ignore a cancellation, and would wait forever. So end the stream with an
            // error if it has no watchers left and can get no more requests.
            if !self.expects_requests && self.hub.ring().watchers(self.number).next().is_none() {
                return Err(Failure::new(Code::PermissionDenied, reason));
            }
        }
        Ok(())
    }

    /// Handles a request to create a watcher, and sends the response. An empty key stands for `[0]`, the smallest key.
    /// Filters other than 0 (`NOPUT`) and 1 (`NODELETE`) are dropped.
    async fn create(&mut self, mut request: WatchCreateRequest, status: Situation) -> Result<()> {
        // Copy the keys, so that the watcher does not keep the whole request message in memory.
        request.key = Bytes::copy_from_slice(if request.key.is_empty() {
            &[0]
        } else {
            &request.key
        });
        request.range_end = Bytes::copy_from_slice(&request.range_end);
        request.filters = [0, 1]
            .into_iter()
            .filter(|it| request.filters.contains(it))
            .collect();
        let mut allowed = Ok(());
        if status.has_users {
            let access = StoreAccess {
                store: self.store,
                caller: self.caller,
            };
            allowed = Box::pin(authorize(access, &request.key, &request.range_end))
                .await
                .map(|it| self.user = it);
        }
        let status = status.standing;
        let (start, compacted) = (
            positive(request.start_revision).unwrap_or(status.revision + 1),
            status.compacted,
        );
        let added = allowed.and_then(|()| {
            self.add(
                Watcher {
                    request,
                    start,
                    compacted,
                },
                status.revision,
            )
        });
        let mut response =
            self.response(added.as_ref().map_or(NO_WATCHER, |id| *id), status.revision);
        response.created = true;
        if let Err(reason) = &added {
            (response.canceled, response.cancel_reason) = (true, reason.clone());
        }
        self.writer.send(response).await?;
        match added {
            Ok(id) if start < status.compacted => {
                self.cancel_as_compacted(id, status.compacted).await
            }
            _ => Ok(()),
        }
    }

    /// Validates a watcher, and adds it to the ring. `revision` is the store's current revision. Returns the watcher's
    /// id, or the reason why it was refused.
    fn add(&mut self, watcher: Watcher, revision: u64) -> std::result::Result<i64, String> {
        let (request, mut ring) = (&watcher.request, self.hub.ring());
        if request.start_revision < 0 {
            return Err(COMPACTED.message.into_owned());
        }
        if !matches!(*request.range_end, [] | [0]) && request.key >= request.range_end {
            return Err("mvcc: watcher range is empty".to_owned());
        }
        let mut id = request.watch_id;
        if id == 0 {
            id = (self.next_id..)
                .find(|id| !ring.has((self.number, *id)))
                .unwrap_or(0);
            self.next_id = id + 1;
        } else if ring.has((self.number, id)) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned());
        }
        if !ring.add((self.number, id), watcher, revision) {
            return Err(TOO_MANY.message.into_owned());
        }
        if ring.watcher_count() == 1 {
            self.hub.wake();
        }
        Ok(id)
    }

    fn response(&self, watch_id: i64, revision: u64) -> WatchResponse {
        WatchResponse {
            header: self.store.header(revision),
            watch_id,
            ..WatchResponse::default()
        }
    }

    /// Removes a watcher, and queues `response`, marked as cancelled. Does nothing if the watcher does not exist.
    async fn cancel(&mut self, id: i64, mut response: WatchResponse) -> Result<()> {
        if !self.hub.ring().remove((self.number, id)) {
            return Ok(());
        }
        self.recently_served.remove(&id);
        response.canceled = true;
        self.writer.queue(response).await
    }

    async fn cancel_as_compacted(&mut self, id: i64, compacted: u64) -> Result<()> {
        let mut response = self.response(id, 0);
        response.compact_revision = compacted.cast_signed();
        self.cancel(id, response).await
    }

    /// Serves the next watcher that has pending events. Returns `false` if there is none.
    ///
    /// A search of the ring may stop before the head without finding an event. The stream then waits for a catch-up
    /// permit and yields, so that long searches do not monopolize the thread.
    async fn serve_next(&mut self) -> Result<bool> {
        let (hub, mut reservation) = (self.hub, self.hub.pool.reserve_with_copies(EVENT_COPIES));
        loop {
            let delivery =
                hub.ring()
                    .take_delivery(self.number, self.last_served, &mut reservation);
            let Some((id, watcher, delivery)) = delivery else {
                return Ok(false);
            };
            match delivery {
                Delivery::NoMemory(bytes) => {
                    reservation.resize(0)?;
                    self.writer.flush().await?;
                    while reservation.resize(bytes).is_err() {
                        sleep(RETRY_PAUSE).await;
                    }
                    continue;
                }
                Delivery::Events(events, through) => {
                    let is_still_searching = events.is_empty() && through < hub.ring().head();
                    self.deliver(id, &watcher, events, through).await?;
                    if is_still_searching {
                        self.writer.flush().await?;
                        let _permit = hub.catch_up_permits.acquire().await;
                        yield_now().await;
                    }
                }
                Delivery::Behind(from) => {
                    Box::pin(self.deliver_from_history(id, &watcher, from, reservation)).await?
                }
            }
            self.last_served = id;
            return Ok(true);
        }
    }

    /// Reads a watcher's events from the store's history, starting at revision `from`, and sends them.
    async fn deliver_from_history(
        &mut self,
        id: i64,
        watcher: &Watcher,
        from: u64,
        mut reservation: Reservation,
    ) -> Result<()> {
        reservation.resize(0)?;
        self.writer.flush().await?;
        match self
            .hub
            .read_history(self.store, &watcher.request, from, &mut reservation)
            .await
        {
            Ok(Ok((mut events, through))) => {
                events.retain(|it| watcher.wants(it));
                self.hub.ring().mark_delivered((self.number, id), through);
                self.deliver(id, watcher, events, through).await
            }
            Ok(Err(revision)) => self.cancel_as_compacted(id, revision).await,
            Err(failure) if failure == TOO_LARGE => {
                // etcd's Go client reports a cancellation as an error only if it names a compaction. That error also
                // makes a program list its keys again, instead of resuming at the same revision.
                let mut response = self.response(id, 0);
                response.compact_revision = (from + 1).cast_signed();
                response.cancel_reason =
                    format!("the events of revision {from} are too large for one response");
                self.cancel(id, response).await
            }
            Err(_) => {
                drop(reservation);
                sleep(RETRY_PAUSE).await;
                Ok(())
            }
        }
    }

    /// Sends `events`, the watcher's events up to the revision `through`, unless the watcher has lost its right to read
    /// them. Splits a large response into fragments if the client has asked for that.
    async fn deliver(
        &mut self,
        id: i64,
        watcher: &Watcher,
        events: Vec<Event>,
        through: u64,
    ) -> Result<()> {
        self.recheck_rights().await?;
        if !self.hub.ring().has((self.number, id)) {
            return Ok(());
        }
        let (mut response, mut bytes) = (self.response(id, through), 0);
        for event in events {
            let has_previous = watcher.request.prev_kv && event.revision > watcher.compacted;
            let event = event.into_encoded(has_previous);
            bytes += event.encoded_len();
            if watcher.request.fragment
                && bytes > self.store.settings.request_bytes_max
                && !response.events.is_empty()
            {
                response.fragment = true;
                let next = self.response(id, through);
                self.writer
                    .send(std::mem::replace(&mut response, next))
                    .await?;
                bytes = event.encoded_len();
            }
            response.events.push(event);
        }
        if response.events.is_empty() {
            return Ok(());
        }
        if watcher.request.progress_notify {
            self.recently_served.insert(id);
        }
        self.writer.queue(response).await
    }

    /// Answers the progress requests whose revisions the ring has reached, with one notification for the whole stream.
    /// The requests are dropped without a response if the stream has no watchers or, as in etcd, if one of its watchers
    /// starts at a future revision.
    async fn send_progress(&mut self) -> Result<()> {
        let head = {
            let ring = self.hub.ring();
            let (head, count_before) = (ring.head(), self.progress_requests.len());
            self.progress_requests.retain(|revision| *revision > head);
            if self.progress_requests.len() == count_before {
                return Ok(());
            }
            let latest_start = ring.watchers(self.number).map(|(_, it)| it.start).max();
            latest_start
                .filter(|start| *start <= head + 1)
                .map(|_| head)
        };
        match head {
            Some(head) => self.writer.send(self.response(NO_WATCHER, head)).await,
            None => Ok(()),
        }
    }

    /// Sends the periodic progress notification to each watcher that has asked for it, is up to date, and has received
    /// no events in this period.
    async fn notify_quiet_watchers(&mut self) -> Result<()> {
        let recently_served = std::mem::take(&mut self.recently_served);
        let (head, quiet): (u64, Vec<i64>) = {
            let ring = self.hub.ring();
            let quiet = ring.watchers(self.number).filter(|(id, it)| {
                let is_current =
                    it.start <= ring.head() + 1 && !ring.has_pending((self.number, *id));
                it.request.progress_notify && is_current && !recently_served.contains(id)
            });
            (ring.head(), quiet.map(|(id, _)| id).collect())
        };
        for id in quiet
            .into_iter()
            .filter(|_| head >= self.revision)
            .collect::<Vec<_>>()
        {
            self.writer.send(self.response(id, head)).await?;
        }
        Ok(())
    }
}
