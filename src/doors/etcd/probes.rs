//! What a door answers to GET, but for its metrics.

use super::maintenance::VERSION;
use super::protocol::{Body, plain};
use hyper::{Response, StatusCode, Uri};
use margay_resources::kv::Situation;
use serde_json::json;

/// The status of a probe. `None` for any other path.
pub(super) fn status(uri: &Uri, situation: Option<Situation>) -> Option<StatusCode> {
    let is_probe = matches!(
        uri.path().split('/').nth(1),
        Some("health" | "livez" | "readyz")
    );
    is_probe.then(|| answer(uri, situation).status())
}

pub(super) fn answer(uri: &Uri, situation: Option<Situation>) -> Response<Body> {
    let has_leader = situation.is_some();
    let status = |is_well: bool| match is_well {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    // Below `/livez` and `/readyz`, etcd has its single checks.
    let (status, json) = match uri.path().split('/').nth(1).unwrap_or_default() {
        "version" => (
            StatusCode::OK,
            json!({"etcdserver": VERSION, "etcdcluster": VERSION, "storage": VERSION}),
        ),
        "health" => {
            // Probes ask this way whether to restart the process, which never brings a quorum back.
            let has = |option| {
                uri.query()
                    .unwrap_or_default()
                    .split('&')
                    .any(|it| it == option)
            };
            let reason = match situation {
                None if !has("serializable=true") => "RAFT NO LEADER",
                Some(now) if now.is_full && !has("exclude=NOSPACE") => "ALARM NOSPACE",
                None | Some(_) => "",
            };
            let is_well = reason.is_empty();
            (
                status(is_well),
                json!({"health": is_well.to_string(), "reason": reason}),
            )
        }
        "livez" => return plain(StatusCode::OK, "text/plain", "ok\n"),
        "readyz" => {
            let text = if has_leader { "ok\n" } else { "no leader\n" };
            return plain(status(has_leader), "text/plain", text);
        }
        "v3" => (
            StatusCode::METHOD_NOT_ALLOWED,
            json!({"code": 12, "message": "use POST; WebSocket is not offered"}),
        ),
        _ => (
            StatusCode::NOT_FOUND,
            json!({"code": 5, "message": "Not Found"}),
        ),
    };
    plain(status, "application/json", json.to_string())
}
