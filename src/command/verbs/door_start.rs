//! Connects a proxy to its cluster when the proxy's process starts. Both the etcd proxy (the *door*) and the JSON
//! gateway use this.
//!
//! A service manager or Docker Compose may start the proxy at the same time as the nodes. The nodes may not be
//! listening yet, may still be forming the cluster, or may have no leader. So the proxy waits for a limited time,
//! instead of exiting at once.

use crate::cluster::{read_map, select_cluster};
use crate::local::parent_node::ParentNode;
use crate::terminal::{Console, Globals};
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Failure};
use margay_node::runtime::host::systemd;
use std::time::Duration;

/// How long to wait for the cluster if `--timeout` is not given. This stays below systemd's default start timeout of 90
/// seconds.
const CLUSTER_TIMEOUT: Duration = Duration::from_mins(1);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The failures that are expected to end once the nodes have started.
const TRANSIENT: [Code; 5] = [
    Code::NameNotResolved,
    Code::Unreachable,
    Code::TimedOut,
    Code::NotFormed,
    Code::OutcomeUnknown,
];

/// Calls `connect` once a node of the cluster answers, and retries after transient failures. `parent` is the node that
/// started this process, if any.
///
/// Returns the result of `connect`, and a copy of `globals` with the endpoints of the cluster that was reached. Returns
/// `None` if `should_stop` returns true.
///
/// # Errors
/// Fails at once if a failure is not transient. When the timeout expires, returns the last transient failure.
pub(super) fn connect_when_ready<T>(
    console: &Console,
    globals: &Globals,
    parent: Option<&ParentNode>,
    should_stop: impl Fn() -> bool,
    connect: impl Fn(&Globals) -> Result<T, Failure>,
) -> Result<Option<(T, Globals)>, Failure> {
    parent.inspect(|it| it.route_locally());
    let attempt = || {
        let mut globals = globals.clone();
        select_cluster(console, &mut globals)?;
        let map = read_map(&globals)?;
        parent.map_or(Ok(()), |it| it.require_cluster(map.cluster))?;
        Ok((connect(&globals)?, globals))
    };
    let deadline = Deadline::after(globals.timeout.unwrap_or(CLUSTER_TIMEOUT));
    let mut last_logged: Option<Code> = None;
    loop {
        let connected: Result<(T, Globals), Failure> = attempt();
        if should_stop() {
            return Ok(None);
        }
        let failure = match connected {
            Err(failure) if TRANSIENT.contains(&failure.code()) => failure,
            connected => return connected.map(Some),
        };
        let code = failure.code();
        if last_logged.replace(code) != Some(code) {
            let text = format!(
                "waiting for the cluster: {}: {}",
                code.title(),
                failure.facts_line()
            );
            tracing::warn!(%code, "{text}");
            systemd::notify_status(&text);
        }
        if !deadline.pause(RETRY_PAUSE) {
            return Err(failure);
        }
    }
}
