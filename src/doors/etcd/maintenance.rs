//! What a door says of itself and its cluster. Its members are the doors, because clients switch to their URLs.

use super::failure::{Code, Failure, NO_AUTHENTICATION, NO_LEADER, Result};
use super::protocol::messages::{
    AlarmRequest, Empty, HeaderResponse, HealthResponse, Member, MemberListResponse, StatusResponse,
};
use super::store::{Store, member_id};
use crate::room::Share;
use margay_client::QueryLevel;
use margay_resources::kv::Status;
use std::net::SocketAddr;

/// Clients choose what they ask for by it. Kubernetes asks for progress only from 3.5.13 on.
pub(super) const VERSION: &str = "3.7.0";

pub(super) async fn status(store: &Store, _: Empty, _: &mut Share) -> Result<StatusResponse> {
    let mut response = StatusResponse {
        header: store.header(0),
        version: VERSION.to_owned(),
        storage_version: VERSION.to_owned(),
        raft_term: 1,
        // etcdctl divides by the size.
        db_size: 1,
        db_size_in_use: 1,
        ..StatusResponse::default()
    };
    if store.standing().is_none() {
        response.errors.push(NO_LEADER.message.into_owned());
        return Ok(response);
    }
    let answer = store
        .sessions()
        .reads
        .ask(&Status, QueryLevel::Linearizable)
        .await?;
    let (standing, index) = (answer.value()?, answer.index().number());
    Ok(StatusResponse {
        header: store.header(standing.revision),
        leader: store.member_id,
        raft_index: index,
        raft_applied_index: index,
        db_size: standing.bytes.max(1).cast_signed(),
        db_size_in_use: standing.bytes.max(1).cast_signed(),
        db_size_quota: standing.bytes_max.cast_signed(),
        ..response
    })
}

/// `own_address` is where the client has reached this door.
pub(super) fn members(store: &Store, own_address: SocketAddr) -> MemberListResponse {
    let member = |id: u64, url: &String| Member {
        id,
        name: format!("door-{id:x}"),
        peer_urls: Vec::new(),
        client_urls: vec![url.clone()],
    };
    let scheme = store.settings.tls.as_ref().map_or("http", |_| "https");
    let members = match store.settings.advertise.as_slice() {
        [] => vec![member(
            store.member_id,
            &format!("{scheme}://{own_address}"),
        )],
        urls => urls.iter().map(|url| member(member_id(url), url)).collect(),
    };
    let header = store.header(0);
    MemberListResponse { header, members }
}

/// There are no alarms to list or clear: a full store works again as soon as it has room.
pub(super) async fn alarm(
    store: &Store,
    request: AlarmRequest,
    share: &mut Share,
) -> Result<HeaderResponse> {
    const ACTIVATE: i32 = 1;
    if request.action == ACTIVATE {
        return Err(not_offered("Alarm"));
    }
    nothing(store, Empty {}, share).await
}

/// The answer to what has nothing to do or to tell here.
pub(super) async fn nothing(store: &Store, _: Empty, _: &mut Share) -> Result<HeaderResponse> {
    let header = store.header(store.status().await?.revision);
    Ok(HeaderResponse { header })
}

/// The answer of gRPC's own health service. As from etcd, it speaks of the process alone.
pub(super) const SERVING: HealthResponse = HealthResponse { status: 1 };

pub(super) async fn check(_: &Store, _: Empty, _: &mut Share) -> Result<HealthResponse> {
    Ok(SERVING)
}

/// The failure for a path that the door does not serve.
pub(super) fn not_offered(path: &str) -> Failure {
    let path = path.to_ascii_lowercase();
    if path.ends_with("/authenticate") {
        // Clients that were given a password go on without it after this answer.
        return NO_AUTHENTICATION;
    }
    let hints = [
        ("auth", "the door has no users or roles"),
        ("member", "use `margay node`"),
        ("snapshot", "use `margay backup create`"),
        ("hash", "`margay group show` compares the replicas"),
        ("leader", "use `margay group transfer`"),
        ("downgrade", "use `margay upgrade`"),
    ];
    let hint = hints.iter().find(|(word, _)| path.contains(word));
    let hint = hint.map_or("see \"Coming from etcd\" in its manual", |(_, hint)| hint);
    Failure::new(
        Code::Unimplemented,
        format!("Margay does not offer this: {hint}"),
    )
}
