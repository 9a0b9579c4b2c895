//! Answers the etcd proxy's HTTP probes: `/health`, `/livez`, `/readyz` and `/version`.
//!
//! This module is also the fallback for requests that cannot be etcd calls, because they do not use POST or arrive at
//! the metrics port. Unknown paths get an error. `/metrics` is served elsewhere.

use super::maintenance::VERSION;
use super::protocol::{Body, plain_response};
use super::store::Store;
use hyper::{Response, StatusCode, Uri};
use serde_json::json;

const LINEARIZABLE_READ: &str = "linearizable_read";
const SERIALIZABLE_READ: &str = "serializable_read";
/// The checks of etcd's `/readyz`. A door has no data of its own, and serves all calls even on a node that does not
/// vote. So only the first check can fail.
const READINESS_CHECKS: [&str; 4] = [
    LINEARIZABLE_READ,
    SERIALIZABLE_READ,
    "data_corruption",
    "non_learner",
];

/// Returns the HTTP status for `/health`, `/livez` or `/readyz`. Returns `None` for other paths.
pub(super) fn status(uri: &Uri, store: &Store) -> Option<StatusCode> {
    let is_probe = matches!(
        uri.path().split('/').nth(1),
        Some("health" | "livez" | "readyz")
    );
    is_probe.then(|| answer(uri, store).status())
}

/// Returns the response to a probe, or an error response for any other path. The `code` in an error is a gRPC status
/// code: 12 is `Unimplemented`, and 5 is `NotFound`.
pub(super) fn answer(uri: &Uri, store: &Store) -> Response<Body> {
    let (store_status, problem) = (store.situation(), store.health_problem());
    let status = |is_healthy: bool| match is_healthy {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    let has_option = |option: &str| {
        let mut options = uri.query().unwrap_or_default().split('&');
        options.any(|it| it == option)
    };
    // The second segment of a path names a single check of a probe.
    let mut segments = uri.path().split('/').skip(1);
    let (probe, check) = (segments.next().unwrap_or_default(), segments.next());
    let is_among = |checks: &[&str]| check.is_none_or(|it| it.is_empty() || checks.contains(&it));
    let (status, json) = match probe {
        "version" => (
            StatusCode::OK,
            json!({"etcdserver": VERSION, "etcdcluster": VERSION, "storage": VERSION}),
        ),
        "health" => {
            // A liveness probe adds `serializable=true`, and its failure makes a supervisor restart the process. A
            // restart does not bring a quorum back, so such a probe succeeds even without a leader.
            let reason = match store_status {
                None if !has_option("serializable=true") => "RAFT NO LEADER",
                Some(current) if current.is_full && !has_option("exclude=NOSPACE") => {
                    "ALARM NOSPACE"
                }
                _ if has_option("serializable=true") => "",
                None | Some(_) => problem.as_deref().unwrap_or_default(),
            };
            let is_healthy = reason.is_empty();
            (
                status(is_healthy),
                json!({"health": is_healthy.to_string(), "reason": reason}),
            )
        }
        "livez" if is_among(&[SERIALIZABLE_READ]) => {
            return plain_response(StatusCode::OK, "text/plain", "ok\n");
        }
        "readyz" if is_among(&READINESS_CHECKS) => {
            let needs_leader = match check {
                None | Some("") => !has_option("exclude=linearizable_read"),
                Some(check) => check == LINEARIZABLE_READ,
            };
            let problem = store_status.map_or(Some("no leader"), |_| problem.as_deref());
            let problem = problem.filter(|_| needs_leader);
            let text = format!("{}\n", problem.unwrap_or("ok"));
            return plain_response(status(problem.is_none()), "text/plain", text);
        }
        "v3" => (
            StatusCode::METHOD_NOT_ALLOWED,
            json!({"code": 12, "message": "use POST, at an address for clients; WebSocket is not offered"}),
        ),
        _ => (
            StatusCode::NOT_FOUND,
            json!({"code": 5, "message": "Not Found"}),
        ),
    };
    plain_response(status, "application/json", json.to_string())
}
