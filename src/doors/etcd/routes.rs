//! Routes each HTTP request of the etcd proxy to the handler for its path.

use super::call::{Call, ResponseFuture, StreamKind};
use super::door_state::{Connection, DoorState, Port};
use super::election::{ELECTION, LOCK};
use super::failure::Failure;
use super::metrics::{self, Method};
use super::protocol::messages::{CampaignResponse, LockResponse};
use super::protocol::{self, Body, Encoding};
use super::{auth, election, lease, maintenance, probes, range, txn};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue, ORIGIN};
use hyper::{Request, Response, StatusCode};
use std::future::ready;
use std::sync::Arc;

/// Starts to handle an HTTP request, and returns the future of its response. Thousands of these futures can exist at
/// once, so this is not an `async fn`, whose future would keep the request's headers.
pub(super) fn respond(
    state: Arc<DoorState>,
    request: Request<Incoming>,
    connection: Connection,
) -> impl Future<Output = Response<Body>> {
    let is_grpc = |it: &HeaderValue| it.as_bytes().starts_with(b"application/grpc");
    let encoding = match request.headers().get(CONTENT_TYPE).is_some_and(is_grpc) {
        true => Encoding::Grpc,
        false => Encoding::Json,
    };
    let pending = start_request(&state, request, connection, encoding);
    async move {
        let failure = match pending.await {
            Ok(response) => return response,
            Err(failure) => failure,
        };
        Box::pin(respond_with_failure(&state, encoding, &failure)).await
    }
}

/// Answers a probe or a request for metrics, or starts an etcd call.
fn start_request(
    state: &Arc<DoorState>,
    request: Request<Incoming>,
    connection: Connection,
    encoding: Encoding,
) -> ResponseFuture {
    let (head, body) = request.into_parts();
    let host = head.headers.get(HOST).map(HeaderValue::as_bytes);
    if connection.hosts.refuses(host) {
        return forbidden(crate::FOREIGN_HOST);
    }
    if head.method != hyper::Method::POST || connection.port == Port::Metrics {
        return Box::pin(ready(Ok(match head.uri.path() {
            "/metrics" => protocol::plain_response(
                StatusCode::OK,
                metrics::CONTENT_TYPE,
                state.metrics_text(),
            ),
            _ => probes::answer(&head.uri, &state.store),
        })));
    }
    // Refuse requests from browsers, which set `Origin`. Otherwise any web page that is open on this host could write
    // to a proxy that listens on loopback.
    if head.headers.contains_key(ORIGIN) {
        return forbidden("requests of browsers are refused");
    }
    state.store.threads.note_call();
    route(
        Call::new(Arc::clone(state), connection, encoding, &head.headers, body),
        head.uri.path(),
    )
}

/// Refuses a request before it becomes an etcd call.
fn forbidden(reason: &str) -> ResponseFuture {
    let text = format!("{reason}\n");
    let response = protocol::plain_response(StatusCode::FORBIDDEN, "text/plain", text);
    Box::pin(ready(Ok(response)))
}

/// Builds the response for a failed call. If the call failed for lack of space, adds the header `margay-full`, which
/// says what is full. That detail cannot go into the error message, because clients compare the message with etcd's
/// exact text.
async fn respond_with_failure(
    state: &DoorState,
    encoding: Encoding,
    failure: &Failure,
) -> Response<Body> {
    state.metrics.note_failure(failure.code);
    let mut response = protocol::failure_response(encoding, failure);
    if let Some(text) = state.store.describe_lack_of_space(failure).await
        && let Ok(value) = text.parse()
    {
        response.headers_mut().insert("margay-full", value);
    }
    response
}

const KV: &str = "etcdserverpb.KV";
const LEASE: &str = "etcdserverpb.Lease";
const AUTH: &str = "etcdserverpb.Auth";
const MAINTENANCE: &str = "etcdserverpb.Maintenance";
const HEALTH: &str = "grpc.health.v1.Health";

// Values of the metric label `grpc_type`.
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
        Box::pin($call.unary(method($service, $name, "unary"), $serve))
    };
}

/// Dispatches a call by its path. In each arm, the first pattern is the gRPC path, and any others are JSON paths. The
/// patterns omit the path's prefix.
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

/// Continues `route` for locks, elections, health checks, the member list and maintenance. `name` is `path` without its
/// prefix.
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
        "Health/Check" => unary!(call, HEALTH, "Check", maintenance::check_health),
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

/// Continues `route_services` for the `Auth` service, and refuses any other path.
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
