//! Holds process-wide state: the progress of forming a cluster, and the state of the node's child processes.
//!
//! The child processes are `margay etcd` (an etcd proxy) and `margay gateway` (a JSON proxy). Separate threads form the
//! cluster and supervise the children. However, questions about them from operators and other nodes are answered by the
//! shards (the node's event loop threads). This module passes the state from those threads to the shards.
//!
//! Shards also write a few facts here, for example that a member of an existing cluster has contacted this node.

use margay_engine::codes::Code;
use margay_types::ClusterId;
use margay_wire::admin::ServiceState;
use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

static SHARED: LazyLock<Mutex<Shared>> = LazyLock::new(Mutex::default);

#[derive(Default)]
struct Shared {
    state: ServiceState,
    /// The latest report about each child process. The key is the subcommand that the child runs.
    children: BTreeMap<String, ChildReport>,
}

/// The state of a child process of this node, which runs either `margay etcd` or `margay gateway`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ChildReport {
    /// The reason why the child is not serving, as a phrase such as "hangs". `None` while it serves.
    pub outage: Option<String>,
    /// The problems with the child's certificates, each as a code and a description.
    pub certificate_problems: Vec<(Code, String)>,
    /// The earliest expiry time of the child's certificates, in seconds since 1970.
    pub expiry_seconds: Option<u64>,
}

fn shared() -> MutexGuard<'static, Shared> {
    SHARED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns a copy of the current state. Its fields about child processes are filled in from their latest reports.
#[must_use]
pub fn current() -> ServiceState {
    let shared = shared();
    let mut state = shared.state.clone();
    let serving = shared.children.iter().filter(|(_, it)| it.outage.is_none());
    state.serving_children = serving.map(|(subcommand, _)| subcommand.clone()).collect();
    let expiries = shared.children.values().filter_map(|it| it.expiry_seconds);
    state.child_expiry_seconds = expiries.min();
    state
}

/// Applies `change` to the state under a lock. A shard may be waiting for that lock, so `change` must not block.
pub fn update(change: impl FnOnce(&mut ServiceState)) {
    change(&mut shared().state);
}

/// Records that a member of `cluster` has contacted this node while the node belongs to no cluster. Only the first
/// contact is kept.
pub(crate) fn note_member_contact(cluster: ClusterId) {
    update(|it| {
        it.contacted_by.get_or_insert_with(|| cluster.to_string());
    });
}

/// Replaces the report about the child process that runs the subcommand `subcommand`.
pub fn report_child(subcommand: &str, report: ChildReport) {
    shared().children.insert(subcommand.to_owned(), report);
}

/// Returns the problems of all child processes, each with the name of its child.
pub(crate) fn child_problems() -> Vec<(Code, String)> {
    let mut problems: Vec<(Code, String)> = Vec::new();
    for (subcommand, report) in &shared().children {
        if let Some(outage) = &report.outage {
            problems.push((Code::DoorDown, format!("`margay {subcommand}` {outage}")));
        }
        for (code, text) in &report.certificate_problems {
            problems.push((*code, format!("in `margay {subcommand}`: {text}")));
        }
    }
    problems
}
