//! Answers the etcd proxy's HTTP probes: `/health`, `/livez`, `/readyz` and `/version`.
//!
//! This module is also the fallback for requests that cannot be etcd calls, because they do not use POST or arrive at
//! the metrics port. Unknown paths get an error. `/metrics` is served elsewhere.

use super::maintenance::VERSION;
use super::protocol::{Body, plain_response};
use super::store::Store;
use hyper::{Response, StatusCode, Uri};
use serde_json::json;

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
    // Match only the first path segment. etcd also has probes for single checks, at paths below `/livez/` and
    // `/readyz/`. They get the same response as their parent.
    let (status, json) = match uri.path().split('/').nth(1).unwrap_or_default() {
        "version" => (
            StatusCode::OK,
            json!({"etcdserver": VERSION, "etcdcluster": VERSION, "storage": VERSION}),
        ),
        "health" => {
            // A liveness probe adds `serializable=true`, and its failure makes a supervisor restart the process. A
            // restart does not bring a quorum back, so such a probe succeeds even without a leader.
            let has_option = |option| {
                uri.query()
                    .unwrap_or_default()
                    .split('&')
                    .any(|it| it == option)
            };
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
        "livez" => return plain_response(StatusCode::OK, "text/plain", "ok\n"),
        "readyz" => {
            let problem = store_status.map_or(Some("no leader"), |_| problem.as_deref());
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
