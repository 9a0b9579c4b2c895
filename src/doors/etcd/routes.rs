//! Which path leads to which call, and how many calls there may be.

use super::election::Candidate;
use super::failure::{Failure, GONE, NO_LEADER, REPLACED, Result, TIMED_OUT, TOO_MANY};
use super::lease::{self, Renewal};
use super::limits::UNREAD_SHARE;
use super::limits::{CALLS_MAX, CONNECTIONS_MAX, SMALL_BYTES_MAX, STALL};
use super::maintenance::{self, SERVING};
use super::metrics::{self, Metrics};
use super::protocol::Unread;
use super::protocol::messages::{CampaignResponse, Empty, LockResponse};
use super::protocol::{self, Body, Dialect, Inlet, Message, Outlet};
use super::store::Store;
use super::watch::{self, Hub};
use super::{election, probes, range, txn};
use crate::decoding::Decoder;
use crate::listening::Places;
use crate::room::Share;
use futures_util::FutureExt;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, ORIGIN};
use hyper::{Method, Request, Response, StatusCode};
use margay_client::clock::now_ns;
use std::future::ready;
use std::net::SocketAddr;
use std::pin::Pin;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

type Answer = Pin<Box<dyn Future<Output = Result<Response<Body>>> + Send>>;

/// The calls whose answer is a stream.
#[derive(Clone, Copy)]
enum Streamed {
    Range,
    Watch,
    KeepAlive,
    Observe,
    Health,
}

/// Everything that serves calls.
pub(super) struct Routes {
    pub(super) store: Store,
    pub(super) hub: Hub,
    /// The thread of the hub and of all watch streams.
    watching: Handle,
    renewals: mpsc::Sender<Renewal>,
    metrics: Metrics,
    decoder: Decoder,
    pub(super) places: Arc<Places>,
    pub(super) unread: Unread,
    calls_max: usize,
    requests: Arc<Semaphore>,
    watch_streams: Arc<Semaphore>,
    lease_streams: Arc<Semaphore>,
}

/// What a call knows of its connection.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) own_address: SocketAddr,
    /// Closes it.
    pub(super) hang_up: Arc<Notify>,
    pub(super) unread: Unread,
}

/// A call that has just come.
struct Call {
    routes: Arc<Routes>,
    connection: Connection,
    dialect: Dialect,
    inlet: Inlet,
    /// The client would rather fail than wait for a leader.
    needs_leader: bool,
}

impl Routes {
    pub(super) fn new(
        store: Store,
        renewals: mpsc::Sender<Renewal>,
        watching: Handle,
        decoder: Decoder,
    ) -> Self {
        let budget = store.settings.budget;
        let calls_max = budget.calls(CALLS_MAX);
        let places =
            Places::new(budget.connections(CONNECTIONS_MAX, store.threads.handles().count()));
        let calls = || Arc::new(Semaphore::new(calls_max));
        Self {
            store,
            decoder,
            calls_max,
            places,
            hub: Hub::new(budget),
            unread: Unread::default(),
            watching,
            renewals,
            metrics: Metrics::new(),
            requests: calls(),
            watch_streams: calls(),
            lease_streams: calls(),
        }
    }

    /// Begins a call. Its future is small and has nothing of the request's head, because thousands are under way.
    pub(super) fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
        connection: Connection,
    ) -> impl Future<Output = Response<Body>> {
        let is_grpc = |it: &HeaderValue| it.as_bytes().starts_with(b"application/grpc");
        let dialect = match request.headers().get(CONTENT_TYPE).is_some_and(is_grpc) {
            true => Dialect::Grpc,
            false => Dialect::Json,
        };
        let answer = self.begin(request, connection, dialect);
        async move {
            let failure = match answer.await {
                Ok(response) => return response,
                Err(failure) => failure,
            };
            Box::pin(self.refuse(dialect, &failure)).await
        }
    }

    fn begin(
        self: &Arc<Self>,
        request: Request<Incoming>,
        connection: Connection,
        dialect: Dialect,
    ) -> Answer {
        let (head, body) = request.into_parts();
        if head.method != Method::POST {
            return Box::pin(ready(Ok(match head.uri.path() {
                "/metrics" => {
                    protocol::plain(StatusCode::OK, metrics::CONTENT_TYPE, self.metrics_text())
                }
                _ => probes::answer(&head.uri, self.store.standing().is_some()),
            })));
        }
        // Else any page that is open in a browser on this host could write to a door on loopback.
        if head.headers.contains_key(ORIGIN) {
            let text = "requests of browsers are refused\n";
            return Box::pin(ready(Ok(protocol::plain(
                StatusCode::FORBIDDEN,
                "text/plain",
                text,
            ))));
        }
        self.store.threads.note_call();
        let wish = head
            .headers
            .iter()
            .find(|(name, _)| matches!(name.as_str(), "hasleader" | "grpc-metadata-hasleader"));
        let needs_leader = wish.is_some_and(|(_, value)| value == "true");
        if needs_leader && self.store.standing().is_none() {
            return Box::pin(ready(Err(NO_LEADER)));
        }
        let share = self.store.room.share_of_copies(dialect.copies());
        let call = Call {
            routes: Arc::clone(self),
            connection,
            dialect,
            inlet: Inlet::new(body, dialect, share),
            needs_leader,
        };
        call.route(head.uri.path())
    }

    /// Clients match the words of a failure, so the cause of a lack of space has a header of its own.
    async fn refuse(&self, dialect: Dialect, failure: &Failure) -> Response<Body> {
        self.metrics.note_failure(failure.code);
        let mut response = protocol::refusal(dialect, failure);
        if let Some(text) = self.store.describe_lack_of_space(failure).await
            && let Ok(value) = text.parse()
        {
            response.headers_mut().insert("margay-full", value);
        }
        response
    }

    fn metrics_text(&self) -> String {
        let used = |calls: &Semaphore| self.calls_max - calls.available_permits();
        let buffered =
            self.store.room.used_bytes() + self.hub.room.used_bytes() + self.unread.all_bytes();
        let counts = [
            (
                "requests",
                "Single requests under way",
                used(&self.requests),
            ),
            (
                "watch_streams",
                "Open watch streams, and calls that wait for a lock or an election",
                used(&self.watch_streams),
            ),
            (
                "lease_streams",
                "Open streams of renewals",
                used(&self.lease_streams),
            ),
            (
                "watchers",
                "Watchers in all streams",
                self.hub.watcher_count(),
            ),
            (
                "buffered_bytes",
                "Memory of large requests, answers and events",
                buffered,
            ),
        ];
        let budget = (
            "budget_bytes",
            "The memory that callers may use",
            self.store.settings.budget.bytes(),
        );
        self.metrics.text(
            &self.store,
            &[&counts[..], &self.places.counts(), &[budget]].concat(),
        )
    }
}

impl Call {
    fn route(self, path: &str) -> Answer {
        let prefixes = [
            "/etcdserverpb.",
            "/v3lockpb.",
            "/v3electionpb.",
            "/grpc.health.v1.",
            "/v3/",
            "/v3beta/",
        ];
        let name = prefixes.iter().find_map(|it| path.strip_prefix(it));
        match name.unwrap_or_default() {
            "KV/Range" | "kv/range" => Box::pin(self.single("Range", range::range)),
            "KV/Put" | "kv/put" => Box::pin(self.single("Put", txn::put)),
            "KV/DeleteRange" | "kv/deleterange" => {
                Box::pin(self.single("DeleteRange", txn::delete))
            }
            "KV/Txn" | "kv/txn" => Box::pin(self.single("Txn", txn::txn)),
            "KV/Compact" | "kv/compaction" => Box::pin(self.single("Compact", txn::compact)),
            "KV/RangeStream" => self.stream(Streamed::Range),
            "Watch/Watch" | "watch" => self.stream(Streamed::Watch),
            "Lease/LeaseKeepAlive" | "lease/keepalive" => self.stream(Streamed::KeepAlive),
            "Lease/LeaseGrant" | "lease/grant" => Box::pin(self.single("LeaseGrant", lease::grant)),
            "Lease/LeaseRevoke" | "lease/revoke" | "kv/lease/revoke" => {
                Box::pin(self.single("LeaseRevoke", lease::revoke))
            }
            "Lease/LeaseTimeToLive" | "lease/timetolive" | "kv/lease/timetolive" => {
                Box::pin(self.single("LeaseTimeToLive", lease::time_to_live))
            }
            "Lease/LeaseLeases" | "lease/leases" | "kv/lease/leases" => {
                Box::pin(self.single("LeaseLeases", lease::leases))
            }
            "Lock/Lock" | "lock/lock" => Box::pin(self.campaign::<LockResponse>()),
            "Lock/Unlock" | "lock/unlock" => Box::pin(self.single("Unlock", election::unlock)),
            "Election/Campaign" | "election/campaign" => {
                Box::pin(self.campaign::<CampaignResponse>())
            }
            "Election/Proclaim" | "election/proclaim" => {
                Box::pin(self.single("Proclaim", election::proclaim))
            }
            "Election/Resign" | "election/resign" => {
                Box::pin(self.single("Resign", election::resign))
            }
            "Election/Leader" | "election/leader" => {
                Box::pin(self.single("Leader", election::leader))
            }
            "Election/Observe" | "election/observe" => self.stream(Streamed::Observe),
            "Health/Check" => Box::pin(self.single("Check", maintenance::check)),
            "Health/Watch" => self.stream(Streamed::Health),
            "Cluster/MemberList" | "cluster/member/list" => Box::pin(self.members()),
            "Maintenance/Status" | "maintenance/status" => {
                Box::pin(self.single("Status", maintenance::status))
            }
            "Maintenance/Alarm" | "maintenance/alarm" => {
                Box::pin(self.single("Alarm", maintenance::alarm))
            }
            "Maintenance/Defragment" | "maintenance/defragment" => {
                Box::pin(self.single("Defragment", maintenance::nothing))
            }
            "Auth/AuthStatus" | "auth/status" => {
                Box::pin(self.single("AuthStatus", maintenance::nothing))
            }
            _ => Box::pin(ready(Err(maintenance::not_offered(path)))),
        }
    }

    async fn request<Q: Message>(&mut self) -> Result<Q> {
        let mut request = pin!(self.inlet.only(&self.routes.decoder));
        // Nearly every request has come with its head, and needs no timer.
        if let Some(request) = request.as_mut().now_or_never() {
            return request;
        }
        Box::pin(timeout(STALL, request))
            .await
            .map_err(|_| TIMED_OUT)?
    }

    async fn single<Q: Message, A: Message>(
        mut self,
        method: &'static str,
        serve: impl AsyncFnOnce(&Store, Q, &mut Share) -> Result<A>,
    ) -> Result<Response<Body>> {
        let (routes, began_ns) = (Arc::clone(&self.routes), now_ns());
        let _place = routes.requests.try_acquire().map_err(|_| TOO_MANY)?;
        if !self
            .connection
            .unread
            .allows_call(routes.store.settings.budget.bytes() / UNREAD_SHARE)
        {
            return Err(TOO_MANY);
        }
        let mut share = routes.store.room.share_of_copies(self.dialect.copies());
        let request = self.request().await?;
        let answer = serve(&routes.store, request, &mut share).await;

        routes
            .metrics
            .note_request(method, Duration::from_nanos(now_ns() - began_ns));
        Ok(protocol::answer(self.dialect, answer?, share))
    }

    async fn members(mut self) -> Result<Response<Body>> {
        self.request::<Empty>().await?;
        let store = &self.routes.store;
        Ok(protocol::answer(
            self.dialect,
            maintenance::members(store, self.connection.own_address),
            store.room.share(),
        ))
    }

    /// It may wait for long, so it counts as a watch. Its task outlives the call, to tidy up after a client that goes.
    async fn campaign<A: Message + From<CampaignResponse>>(mut self) -> Result<Response<Body>> {
        let routes = Arc::clone(&self.routes);
        let place = Arc::clone(&routes.watch_streams).try_acquire_owned();
        let (place, request) = (place.map_err(|_| TOO_MANY)?, self.request().await?);
        let ((mut sender, answer), inlet) = (oneshot::channel(), self.inlet);
        self.routes.watching.spawn(async move {
            let store = &routes.store;
            let campaign = async {
                let entered = Candidate::enter(store, request).await;
                // It has paid for the request.
                drop(inlet);
                entered?.campaign(store, &routes.hub, sender.closed()).await
            };
            let led = tokio::select! {
                biased;
                () = store.replaced() => Err(REPLACED),
                led = Box::pin(campaign) => led,
            };
            let _ = sender.send(led);
            drop(place);
        });
        let answer = A::from(answer.await.unwrap_or(Err(GONE))?);
        Ok(protocol::answer(
            self.dialect,
            answer,
            self.routes.store.room.share(),
        ))
    }

    fn stream(mut self, kind: Streamed) -> Answer {
        Box::pin(async move {
            let routes = Arc::clone(&self.routes);
            let (calls, room, thread) = match kind {
                Streamed::Range => (&routes.requests, &routes.store.room, Handle::current()),
                Streamed::Watch | Streamed::Observe | Streamed::Health => (
                    &routes.watch_streams,
                    &routes.hub.room,
                    routes.watching.clone(),
                ),
                Streamed::KeepAlive => {
                    (&routes.lease_streams, &routes.store.room, Handle::current())
                }
            };
            let place = Arc::clone(calls)
                .try_acquire_owned()
                .map_err(|_| TOO_MANY)?;
            let hang_up = Arc::clone(&self.connection.hang_up);
            let (mut outlet, response) = protocol::stream(self.dialect, room, hang_up);
            thread.spawn(async move {
                let (closed, needs_leader) = (outlet.closed(), self.needs_leader);
                let result: Result<()> = tokio::select! {
                    biased;
                    () = routes.store.replaced() => Err(REPLACED),
                    result = Box::pin(self.serve(kind, &mut outlet)) => result,
                    () = closed => return,
                    () = routes.store.leader_lost(), if needs_leader => Err(NO_LEADER),
                };
                if let Err(Failure { code, .. }) = result {
                    routes.metrics.note_failure(code);
                }
                outlet.end(result).await;
                drop(place);
            });
            Ok(response)
        })
    }

    async fn serve(&mut self, kind: Streamed, outlet: &mut Outlet) -> Result<()> {
        let routes = Arc::clone(&self.routes);
        let store = &routes.store;
        match kind {
            Streamed::Range => range::range_stream(store, self.request().await?, outlet).await,
            Streamed::KeepAlive => {
                self.inlet.limit(SMALL_BYTES_MAX);
                lease::keep_alive(store, &routes.renewals, &mut self.inlet, outlet).await
            }
            Streamed::Watch => watch::serve(store, &routes.hub, &mut self.inlet, outlet).await,
            Streamed::Observe => {
                election::observe(store, &routes.hub, self.request().await?, outlet).await
            }
            Streamed::Health => {
                self.request::<Empty>().await?;
                outlet.send(SERVING).await?;
                std::future::pending().await
            }
        }
    }
}
