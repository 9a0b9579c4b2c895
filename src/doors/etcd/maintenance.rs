//! Implements the calls with which clients inspect and maintain an etcd cluster: status, member list, alarms,
//! leadership transfer, defragmentation and health checks.
//!
//! A *door* is Margay's etcd proxy. Its *store* is the keyspace that holds the keys of etcd's clients.
//!
//! The member list has the URLs of doors and not of Margay's nodes, because some clients connect to the listed URLs.

use super::failure::{Code, Failure, NO_LEADER, Result, TIMED_OUT};
use super::members::member_id;
use super::protocol::messages::{
    AlarmMember, AlarmRequest, AlarmResponse, Empty, HeaderResponse, HealthRequest, HealthResponse,
    Member, MemberListResponse, MoveLeaderRequest, StatusResponse,
};
use super::store::Store;
use super::store_access::StoreAccess;
use super::{auth, sessions};
use crate::memory_pool::Reservation;
use margay_resources::kv::{Authorize, Manage};
use std::net::SocketAddr;
use tokio::task::spawn_blocking;

/// The etcd version that the door reports. Clients choose features by it. For example, Kubernetes requests watch
/// progress only from 3.5.13 on.
pub(super) const VERSION: &str = "3.7.0";

/// etcd's number for the alarm that the store is full.
const NOSPACE: i32 = 1;

/// Answers `Status`. If the last poll of the store found no leader, the response reports that error and has
/// placeholders for the sizes. Otherwise the store is queried for its *standing*, which includes its revision and size.
///
/// A door that runs in a node first polls that node's replica, so the answer is delayed if the node hangs.
pub(super) async fn status(
    access @ StoreAccess { store, .. }: StoreAccess<'_>,
    _: Empty,
    _: &mut Reservation,
) -> Result<StatusResponse> {
    access.require_login().await?;
    let members = store.members.as_ref();
    if let Some(members) = members {
        members.refresh_replica().await;
    }
    let mut response = StatusResponse {
        header: store.header(0),
        version: VERSION.to_owned(),
        storage_version: VERSION.to_owned(),
        raft_term: 1,
        // `etcdctl` divides by the size, so it must not be 0.
        db_size: 1,
        db_size_in_use: 1,
        is_learner: members.is_some_and(|it| it.is_learner()),
        errors: Vec::from_iter(store.health_problem()),
        downgrade_info: Some(Empty {}),
        ..StatusResponse::default()
    };
    if store.situation().is_none() {
        response.errors.push(NO_LEADER.message.into_owned());
        return Ok(response);
    }
    let (store_status, index) = sessions::read_situation(&store.sessions().reads).await?;
    let (standing, index) = (store_status.standing, index.number());
    response.errors.extend(
        store_status
            .is_full
            .then(|| format!("memberID:{} alarm:NOSPACE ", store.member_id)),
    );
    let replica = members.and_then(|it| it.replica().status);
    Ok(StatusResponse {
        header: store.header(standing.revision),
        leader: members.map_or(store.member_id, |it| it.leader().unwrap_or(0)),
        raft_index: index,
        raft_applied_index: replica.map_or(index, |it| it.applied.number().min(index)),
        db_size: standing.bytes.max(1).cast_signed(),
        db_size_in_use: standing.bytes.max(1).cast_signed(),
        db_size_quota: standing.bytes_max.cast_signed(),
        ..response
    })
}

/// Returns the member list. A door that is run by a node lists the nodes that run a door. A standalone door lists its
/// advertised URLs, or `own_address` if it advertises none. `own_address` is the address at which the client has
/// reached this door.
pub(super) fn members(store: &Store, own_address: SocketAddr) -> MemberListResponse {
    let member = |id: u64, url: &String| Member {
        id,
        name: format!("door-{id:x}"),
        peer_urls: Vec::new(),
        client_urls: vec![url.clone()],
        is_learner: false,
    };
    let scheme = store.settings.tls.as_ref().map_or("http", |_| "https");
    let members = match (&store.members, store.settings.advertise.as_slice()) {
        (Some(members), _) => members.member_list(),
        (None, []) => vec![member(
            store.member_id,
            &format!("{scheme}://{own_address}"),
        )],
        (None, urls) => urls.iter().map(|url| member(member_id(url), url)).collect(),
    };
    let header = store.header(0);
    MemberListResponse { header, members }
}

pub(super) async fn move_leader(
    access @ StoreAccess { store, .. }: StoreAccess<'_>,
    request: MoveLeaderRequest,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    let members = store.members.clone();
    let members = members.ok_or_else(|| not_offered("MoveLeader"))?;
    access.authorize(Authorize::Root).await?;
    let timeout = store.settings.timeout;
    let moved = spawn_blocking(move || members.move_leader(request.target_id, timeout));
    moved.await.map_err(|_| TIMED_OUT)??;
    let header = store.header(0);
    Ok(HeaderResponse { header })
}

/// Lists or disarms alarms. The only alarm is `NOSPACE`, which ends by itself when the store has free space again.
///
/// Disarming needs version 3 of the store's state machine (`takes_callers`). With an older version, the call only lists
/// the alarms.
pub(super) async fn alarm(
    access: StoreAccess<'_>,
    request: AlarmRequest,
    _: &mut Reservation,
) -> Result<AlarmResponse> {
    const ACTIVATE: i32 = 1;
    const DEACTIVATE: i32 = 2;
    access.require_login().await?;
    if request.action == ACTIVATE {
        return Err(not_offered("Alarm"));
    }
    let (store, store_status) = (access.store, access.store.read_situation().await?);
    if request.action == DEACTIVATE && store_status.takes_callers {
        auth::manage(access, Manage::Disarm).await?;
    }
    let alarms = store_status.is_full.then_some(AlarmMember {
        member_id: store.member_id,
        alarm: NOSPACE,
    });
    Ok(AlarmResponse {
        header: store.header(store_status.standing.revision),
        alarms: alarms.into_iter().collect(),
    })
}

/// Succeeds without doing anything, because the store needs no defragmentation.
pub(super) async fn defragment(
    access: StoreAccess<'_>,
    _: Empty,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    access.authorize(Authorize::Root).await?;
    let header = access
        .store
        .header(access.store.read_situation().await?.standing.revision);
    Ok(HeaderResponse { header })
}

/// The response of gRPC's standard health service for the empty service name, which stands for the whole server. As in
/// etcd, the response only says that the process is running.
pub(super) const SERVING: HealthResponse = HealthResponse { status: 1 };
/// The response of the health service's `Watch` call for a service name that is not empty.
pub(super) const SERVICE_UNKNOWN: HealthResponse = HealthResponse { status: 3 };

/// Answers `Check` of gRPC's standard health service.
pub(super) async fn check_health(
    _: StoreAccess<'_>,
    request: HealthRequest,
    _: &mut Reservation,
) -> Result<HealthResponse> {
    match request.service.is_empty() {
        true => Ok(SERVING),
        false => Err(Failure::new(Code::NotFound, "unknown service")),
    }
}

/// Returns the failure for a call that the door does not serve, with a hint at the alternative in Margay. `path` is the
/// HTTP path or the name of the call.
pub(super) fn not_offered(path: &str) -> Failure {
    let path = path.to_ascii_lowercase();

    let hints = [
        ("member", "use `margay node`"),
        ("hash", "`margay group show` compares the replicas"),
        ("leader", "use `margay group transfer`"),
        ("downgrade", "use `margay upgrade`"),
    ];
    let hint = hints.iter().find(|(keyword, _)| path.contains(keyword));
    let hint = hint.map_or("see \"Coming from etcd\" in its manual", |(_, hint)| hint);
    Failure::new(
        Code::Unimplemented,
        format!("Margay does not offer this: {hint}"),
    )
}
