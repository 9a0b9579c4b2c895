//! Answers the etcd proxy's HTTP probes: `/health`, `/livez`, `/readyz` and `/version`.
//!
//! This module is also the fallback for requests that cannot be etcd calls, because they do not use POST or arrive at
//! the metrics port. Unknown paths get an error. `/metrics` is served elsewhere.

use super::maintenance::VERSION;
use super::protocol::{Body, plain};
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
    let (situation, trouble) = (store.situation(), store.health_problem());
    let status = |is_well: bool| match is_well {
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
            let has = |option| {
                uri.query()
                    .unwrap_or_default()
                    .split('&')
                    .any(|it| it == option)
            };
            let reason = match situation {
                None if !has("serializable=true") => "RAFT NO LEADER",
                Some(now) if now.is_full && !has("exclude=NOSPACE") => "ALARM NOSPACE",
                _ if has("serializable=true") => "",
                None | Some(_) => trouble.as_deref().unwrap_or_default(),
            };
            let is_well = reason.is_empty();
            (
                status(is_well),
                json!({"health": is_well.to_string(), "reason": reason}),
            )
        }
        "livez" => return plain(StatusCode::OK, "text/plain", "ok\n"),
        "readyz" => {
            let trouble = situation.map_or(Some("no leader"), |_| trouble.as_deref());
            let text = format!("{}\n", trouble.unwrap_or("ok"));
            return plain(status(trouble.is_none()), "text/plain", text);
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
    plain(status, "application/json", json.to_string())
}
