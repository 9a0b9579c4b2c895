//! Answers the etcd proxy's HTTP probes (`/health`, `/livez`, `/readyz` and `/version`). It also answers any other
//! request that is not a POST or that arrives at the metrics address, except for `/metrics`.

use super::maintenance::VERSION;
use super::protocol::{Body, plain};
use super::store::Store;
use hyper::{Response, StatusCode, Uri};
use serde_json::json;

/// Returns the HTTP status of a health probe, or `None` if the path is not a health probe.
pub(super) fn status(uri: &Uri, store: &Store) -> Option<StatusCode> {
    let is_probe = matches!(
        uri.path().split('/').nth(1),
        Some("health" | "livez" | "readyz")
    );
    is_probe.then(|| answer(uri, store).status())
}

pub(super) fn answer(uri: &Uri, store: &Store) -> Response<Body> {
    let (situation, trouble) = (store.situation(), store.health_problem());
    let status = |is_well: bool| match is_well {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    // Only the first path segment counts, because etcd has individual checks below `/livez` and `/readyz`.
    let (status, json) = match uri.path().split('/').nth(1).unwrap_or_default() {
        "version" => (
            StatusCode::OK,
            json!({"etcdserver": VERSION, "etcdcluster": VERSION, "storage": VERSION}),
        ),
        "health" => {
            // Liveness probes add `serializable=true` to decide whether to restart the process. A restart does not
            // bring a quorum back, so those probes succeed without a leader.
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
