//! Holds the state of a node's founding and of its child processes, for the whole process.
//!
//! Threads outside of the shards found the cluster and supervise the door and the gateway, but only shards answer
//! requests. Those threads write their state here, and a shard reads it when an operator or another node asks.

use margay_engine::codes::Code;
use margay_types::ClusterId;
use margay_wire::admin::ServiceState;
use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

static SHARED: LazyLock<Mutex<Shared>> = LazyLock::new(Mutex::default);

#[derive(Default)]
struct Shared {
    state: ServiceState,
    /// The last report of each child process, by its verb.
    children: BTreeMap<String, ChildReport>,
}

/// The state of a door or a gateway that this node runs.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ChildReport {
    /// What the child does instead of serving, such as "hangs". `None` while it serves.
    pub outage: Option<String>,
    /// The problems of its certificates.
    pub certificate_problems: Vec<(Code, String)>,
    /// When its first certificate expires, in seconds since 1970.
    pub expiry_seconds: Option<u64>,
}

fn shared() -> MutexGuard<'static, Shared> {
    SHARED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns a copy of the current state.
#[must_use]
pub fn current() -> ServiceState {
    let shared = shared();
    let mut state = shared.state.clone();
    let serving = shared.children.iter().filter(|(_, it)| it.outage.is_none());
    state.serving_children = serving.map(|(verb, _)| verb.clone()).collect();
    let expiries = shared.children.values().filter_map(|it| it.expiry_seconds);
    state.child_expiry_seconds = expiries.min();
    state
}

/// Changes the state. A shard may wait for the lock, so `change` must not block.
pub fn update(change: impl FnOnce(&mut ServiceState)) {
    change(&mut shared().state);
}

/// Records that a member of `cluster` has contacted this node while it is blank.
pub(crate) fn note_member_contact(cluster: ClusterId) {
    update(|it| {
        it.contacted_by.get_or_insert_with(|| cluster.to_string());
    });
}

/// Replaces the report of the child process that runs this verb.
pub fn report_child(verb: &str, report: ChildReport) {
    shared().children.insert(verb.to_owned(), report);
}

/// Returns the problems of all child processes, each with the name of its child.
pub(crate) fn child_problems() -> Vec<(Code, String)> {
    let mut problems: Vec<(Code, String)> = Vec::new();
    for (verb, report) in &shared().children {
        if let Some(outage) = &report.outage {
            problems.push((Code::DoorDown, format!("`margay {verb}` {outage}")));
        }
        for (code, text) in &report.certificate_problems {
            problems.push((*code, format!("in `margay {verb}`: {text}")));
        }
    }
    problems
}
