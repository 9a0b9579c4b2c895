//! Which path leads to which call, and what all calls share.

use super::call::{Call, ResponseFuture, StreamKind};
use super::failure::Failure;
use super::lease::{self, Renewal};
use super::limits::{BACKLOG_BYTES_MAX, BACKLOG_DIVISOR, CALLS_MAX, CONNECTIONS_MAX};
use super::metrics::{self, Method, Metrics};
use super::protocol::messages::{CampaignResponse, LockResponse};
use super::protocol::{self, Body, Dialect, Throttle, UnreadCounter};
use super::store::Store;
use super::store_access::Credential;
use super::watch::Hub;
use super::{auth, election, maintenance, probes, range, txn};
use crate::body_worker::BodyWorker;
use crate::listening::ConnectionSlots;
use crate::memory_pool::MemoryPool;
use crate::roles::Principal;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, ORIGIN};
use hyper::{Request, Response, StatusCode};
use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::{Mutex, Notify, Semaphore, mpsc, watch};

/// Everything that serves calls.
pub(super) struct Routes {
    pub(super) store: Store,
    pub(super) hub: Hub,
    pub(super) renewals: mpsc::Sender<Renewal>,
    pub(super) metrics: Metrics,
    pub(super) worker: BodyWorker,
    pub(super) slots: Arc<ConnectionSlots>,
    pub(super) unread: UnreadCounter,
    /// These pay for the requests that wait in streams. Nothing else can take the room of renewals.
    pub(super) watch_backlogs: MemoryPool,
    pub(super) lease_backlogs: MemoryPool,
    calls_max: usize,
    /// Becomes true when the door stops.
    pub(super) stopping: watch::Sender<bool>,
    pub(super) requests: Arc<Semaphore>,
    pub(super) watch_streams: Arc<Semaphore>,
    pub(super) lease_streams: Arc<Semaphore>,
}

/// What an address of a door serves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Port {
    Calls,
    /// Only metrics and probes, and without TLS.
    Metrics,
}

/// What a call knows of its connection.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) own_address: SocketAddr,
    port: Port,
    /// Closes it.
    pub(super) hang_up: Arc<Notify>,
    pub(super) unread: UnreadCounter,
    pub(super) throttle: Throttle,
    /// Its logins take turns, so that many of them hold up no other connection.
    pub(super) login: Arc<Mutex<()>>,
    /// The name in its certificate.
    pub(super) credential: Credential,
    /// The same name, if the roles of the cluster hold for callers.
    pub(super) principal: Option<Arc<Principal>>,
}

impl Connection {
    pub(super) fn new(
        (own_address, port): (SocketAddr, Port),
        credential: Credential,
        principal: Option<Arc<Principal>>,
        routes: &Routes,
    ) -> Self {
        Self {
            own_address,
            port,
            credential,
            principal,
            hang_up: Arc::default(),
            throttle: Throttle::default(),
            login: Arc::default(),
            unread: routes.unread.for_new_connection(),
        }
    }
}

impl Routes {
    pub(super) fn new(store: Store, renewals: mpsc::Sender<Renewal>, worker: BodyWorker) -> Self {
        let budget = store.settings.budget;
        let calls_max = budget.calls(CALLS_MAX);
        let slots = ConnectionSlots::new(
            budget.connections(CONNECTIONS_MAX, store.threads.handles().count()),
        );
        let calls = || Arc::new(Semaphore::new(calls_max));
        let backlogs =
            || MemoryPool::new((budget.bytes() / BACKLOG_DIVISOR).max(2 * BACKLOG_BYTES_MAX));
        Self {
            store,
            worker,
            calls_max,
            slots,
            hub: Hub::new(budget),
            unread: UnreadCounter::default(),
            watch_backlogs: backlogs(),
            lease_backlogs: backlogs(),
            stopping: watch::Sender::new(false),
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
    ) -> ResponseFuture {
        let (head, body) = request.into_parts();
        if head.method != hyper::Method::POST || connection.port == Port::Metrics {
            return Box::pin(ready(Ok(match head.uri.path() {
                "/metrics" => {
                    protocol::plain(StatusCode::OK, metrics::CONTENT_TYPE, self.metrics_text())
                }
                _ => probes::answer(&head.uri, &self.store),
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
        route(
            Call::new(Arc::clone(self), connection, dialect, &head.headers, body),
            head.uri.path(),
        )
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
        let pools = [
            &self.store.pool,
            &self.hub.pool,
            &self.watch_backlogs,
            &self.lease_backlogs,
        ];
        let buffered =
            pools.map(MemoryPool::used_bytes).iter().sum::<usize>() + self.unread.all_bytes();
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
            self.slots.disconnects(),
            &[
                &counts[..],
                &self.slots.counts(),
                &[budget],
                &crate::tls::counts(self.store.settings.tls.as_deref()),
            ]
            .concat(),
        )
    }
}

const KV: &str = "etcdserverpb.KV";
const LEASE: &str = "etcdserverpb.Lease";
const AUTH: &str = "etcdserverpb.Auth";
const MAINTENANCE: &str = "etcdserverpb.Maintenance";
const LOCK: &str = "v3lockpb.Lock";
const ELECTION: &str = "v3electionpb.Election";
const HEALTH: &str = "grpc.health.v1.Health";

const SERVER_STREAM: &str = "server_stream";
const BIDI_STREAM: &str = "bidi_stream";

const fn method(service: &'static str, name: &'static str, kind: &'static str) -> Method {
    Method {
        service,
        name,
        kind,
    }
}

macro_rules! unary {
    ($call:ident, $service:expr, $name:expr, $serve:expr) => {
        Box::pin($call.single(method($service, $name, "unary"), $serve))
    };
}

/// Each method has its path in gRPC, and those in JSON.
fn route(call: Call, path: &str) -> ResponseFuture {
    let prefixes = [
        "/etcdserverpb.",
        "/v3lockpb.",
        "/v3electionpb.",
        "/grpc.health.v1.",
        "/v3/",
        "/v3beta/",
    ];
    match prefixes
        .iter()
        .find_map(|it| path.strip_prefix(it))
        .unwrap_or_default()
    {
        "KV/Range" | "kv/range" => unary!(call, KV, "Range", range::range),
        "KV/Put" | "kv/put" => unary!(call, KV, "Put", txn::put),
        "KV/DeleteRange" | "kv/deleterange" => unary!(call, KV, "DeleteRange", txn::delete),
        "KV/Txn" | "kv/txn" => Box::pin(call.txn(method(KV, "Txn", "unary"))),
        "KV/Compact" | "kv/compaction" => unary!(call, KV, "Compact", txn::compact),
        "KV/RangeStream" => {
            call.stream(method(KV, "RangeStream", SERVER_STREAM), StreamKind::Range)
        }
        "Watch/Watch" | "watch" => call.stream(
            method("etcdserverpb.Watch", "Watch", BIDI_STREAM),
            StreamKind::Watch,
        ),
        "Lease/LeaseKeepAlive" | "lease/keepalive" => call.stream(
            method(LEASE, "LeaseKeepAlive", BIDI_STREAM),
            StreamKind::KeepAlive,
        ),
        "Lease/LeaseGrant" | "lease/grant" => unary!(call, LEASE, "LeaseGrant", lease::grant),
        "Lease/LeaseRevoke" | "lease/revoke" | "kv/lease/revoke" => {
            unary!(call, LEASE, "LeaseRevoke", lease::revoke)
        }
        "Lease/LeaseTimeToLive" | "lease/timetolive" | "kv/lease/timetolive" => {
            unary!(call, LEASE, "LeaseTimeToLive", lease::time_to_live)
        }
        "Lease/LeaseLeases" | "lease/leases" | "kv/lease/leases" => {
            unary!(call, LEASE, "LeaseLeases", lease::leases)
        }
        name => route_services(call, name, path),
    }
}

fn route_services(call: Call, name: &str, path: &str) -> ResponseFuture {
    match name {
        "Lock/Lock" | "lock/lock" => {
            Box::pin(call.campaign::<LockResponse>(method(LOCK, "Lock", "unary")))
        }
        "Lock/Unlock" | "lock/unlock" => unary!(call, LOCK, "Unlock", election::unlock),
        "Election/Campaign" | "election/campaign" => {
            Box::pin(call.campaign::<CampaignResponse>(method(ELECTION, "Campaign", "unary")))
        }
        "Election/Proclaim" | "election/proclaim" => {
            unary!(call, ELECTION, "Proclaim", election::proclaim)
        }
        "Election/Resign" | "election/resign" => unary!(call, ELECTION, "Resign", election::resign),
        "Election/Leader" | "election/leader" => unary!(call, ELECTION, "Leader", election::leader),
        "Election/Observe" | "election/observe" => call.stream(
            method(ELECTION, "Observe", SERVER_STREAM),
            StreamKind::Observe,
        ),
        "Health/Check" => unary!(call, HEALTH, "Check", maintenance::check),
        "Health/Watch" => call.stream(method(HEALTH, "Watch", SERVER_STREAM), StreamKind::Health),
        "Cluster/MemberList" | "cluster/member/list" => {
            Box::pin(call.members(method("etcdserverpb.Cluster", "MemberList", "unary")))
        }
        "Maintenance/Status" | "maintenance/status" => {
            unary!(call, MAINTENANCE, "Status", maintenance::status)
        }
        "Maintenance/Alarm" | "maintenance/alarm" => {
            unary!(call, MAINTENANCE, "Alarm", maintenance::alarm)
        }
        "Maintenance/Defragment" | "maintenance/defragment" => {
            unary!(call, MAINTENANCE, "Defragment", maintenance::defragment)
        }
        "Maintenance/MoveLeader" | "maintenance/transfer-leadership" => {
            unary!(call, MAINTENANCE, "MoveLeader", maintenance::move_leader)
        }
        "Maintenance/Snapshot" | "maintenance/snapshot" => call.stream(
            method(MAINTENANCE, "Snapshot", SERVER_STREAM),
            StreamKind::Snapshot,
        ),
        name => route_auth(call, name, path),
    }
}

fn route_auth(call: Call, name: &str, path: &str) -> ResponseFuture {
    match name {
        "Auth/Authenticate" | "auth/authenticate" => {
            Box::pin(call.log_in(method(AUTH, "Authenticate", "unary")))
        }
        "Auth/AuthStatus" | "auth/status" => unary!(call, AUTH, "AuthStatus", auth::status),
        "Auth/AuthEnable" | "auth/enable" => unary!(call, AUTH, "AuthEnable", auth::enable),
        "Auth/AuthDisable" | "auth/disable" => unary!(call, AUTH, "AuthDisable", auth::disable),
        "Auth/UserAdd" | "auth/user/add" => unary!(call, AUTH, "UserAdd", auth::add_user),
        "Auth/UserGet" | "auth/user/get" => unary!(call, AUTH, "UserGet", auth::user),
        "Auth/UserList" | "auth/user/list" => unary!(call, AUTH, "UserList", auth::users),
        "Auth/UserDelete" | "auth/user/delete" => {
            unary!(call, AUTH, "UserDelete", auth::delete_user)
        }
        "Auth/UserChangePassword" | "auth/user/changepw" => {
            unary!(call, AUTH, "UserChangePassword", auth::set_password)
        }
        "Auth/UserGrantRole" | "auth/user/grant" => {
            unary!(call, AUTH, "UserGrantRole", auth::grant_role)
        }
        "Auth/UserRevokeRole" | "auth/user/revoke" => {
            unary!(call, AUTH, "UserRevokeRole", auth::revoke_role)
        }
        "Auth/RoleAdd" | "auth/role/add" => unary!(call, AUTH, "RoleAdd", auth::add_role),
        "Auth/RoleGet" | "auth/role/get" => unary!(call, AUTH, "RoleGet", auth::role),
        "Auth/RoleList" | "auth/role/list" => unary!(call, AUTH, "RoleList", auth::roles),
        "Auth/RoleDelete" | "auth/role/delete" => {
            unary!(call, AUTH, "RoleDelete", auth::delete_role)
        }
        "Auth/RoleGrantPermission" | "auth/role/grant" => {
            unary!(call, AUTH, "RoleGrantPermission", auth::grant_permission)
        }
        "Auth/RoleRevokePermission" | "auth/role/revoke" => {
            unary!(call, AUTH, "RoleRevokePermission", auth::revoke_permission)
        }
        _ => Box::pin(ready(Err(maintenance::not_offered(path)))),
    }
}
