//! Waits until no client relies on a session of a keyspace that is being deleted.
//!
//! A client that is cut off from the cluster does not learn of the deletion, and believes that it holds its locks until
//! its session would time out. If the name were used again before then, for example by a restore, a lock could have two
//! holders.

use crate::cluster::{ClusterSnapshot, GroupOverview, ask_pooled, in_parallel};
use crate::terminal::{Console, Globals, time};
use margay_client::operator::{Deadline, ask_leader};
use margay_types::{GroupId, SessionId};
use margay_wire::admin::{MapNode, SessionListRequest, SessionPage};
use std::time::Duration;

/// The built-in state machines that promise no session an exclusive right.
const MACHINES_WITHOUT_HOLDERS: [&str; 4] = ["map", "kv", "queue", "bench"];

/// The time for which clients may go on relying on their sessions, once their groups have stopped serving.
#[derive(Default)]
pub(super) struct Holders {
    timeout_ms: u64,
}

impl Holders {
    /// Asks the leaders of `groups` for the longest timeout of their open sessions. A group without a leader, or with a
    /// stopped state machine, has renewed no session lately, and is skipped.
    pub(super) fn ask(
        globals: &Globals,
        snapshot: &ClusterSnapshot,
        machine: &str,
        groups: &[GroupOverview<'_>],
        deadline: Deadline,
    ) -> Self {
        if MACHINES_WITHOUT_HOLDERS.contains(&machine) {
            return Self::default();
        }
        let nodes: Vec<&MapNode> = snapshot.up().map(|(node, _)| node).collect();
        let timeouts_ms = in_parallel(&nodes, |node| {
            // The leader may have changed since the snapshot.
            let ask = |request: &SessionListRequest| {
                let page = ask_pooled(snapshot.contact_address(node), request, deadline).ok();
                page.or_else(|| {
                    let group = (&snapshot.map, request.group);
                    ask_leader(&globals.addresses(), group, request, deadline).ok()?
                })
            };
            let led = groups.iter().filter(|it| it.leader == Some(node.node));
            led.map(|it| longest_timeout_ms(it.group, ask)).max()
        });
        let timeout_ms = timeouts_ms.into_iter().flatten().max().unwrap_or(0);
        Self { timeout_ms }
    }

    /// Sleeps for that time. Later calls return at once.
    pub(super) fn wait(&mut self, console: &Console) {
        let timeout_ms = std::mem::take(&mut self.timeout_ms);
        if timeout_ms > 0 {
            console.note(&format!(
                "waiting {} for its open sessions to time out, because they may hold locks; --no-wait skips this",
                time(timeout_ms)
            ));
            std::thread::sleep(Duration::from_millis(timeout_ms));
        }
    }
}

fn longest_timeout_ms(
    group: GroupId,
    ask: impl Fn(&SessionListRequest) -> Option<SessionPage>,
) -> u64 {
    let page_from = |session| ask(&SessionListRequest::new(group, session, u32::MAX));
    let pages = std::iter::successors(page_from(SessionId::new(0)), |it| page_from(it.next?));
    let timeouts_ms = pages.flat_map(|it| it.sessions).map(|it| it.timeout_ms);
    timeouts_ms.max().unwrap_or(0)
}
