//! `margay node drain` and `margay node undrain`. `drain` moves the leadership of Raft groups off a node, for example
//! before a reboot. `undrain` lets the node lead again.

use super::change::{Report, Target};
use crate::cluster::node_tables::{POLL_PAUSE, row_name};
use crate::cluster::{ClusterSnapshot, attempts, with_fallback_nodes};
use crate::terminal::{Console, Globals, Outcome, counted};
use clap::Args;
use margay_engine::codes::{Code, Exit, Failure};
use margay_types::NodeId;
use margay_wire::admin::{
    GroupStatus, MemberType, NodeChange, NodeRow, NodeState, NodeTable, ReplicaRole,
};

/// Move leaders off a node and avoid it for new replicas; it keeps its data and votes
#[derive(Args, Debug)]
pub(super) struct Drain {
    #[command(flatten)]
    target: Target,

    /// Do not wait until the leaders have moved
    #[arg(long)]
    no_wait: bool,
}

/// Let a draining or leaving node lead and get replicas again
#[derive(Args, Debug)]
pub(super) struct Undrain {
    #[command(flatten)]
    target: Target,
}

impl Drain {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let globals = &with_fallback_nodes(globals)?;
        let (row, changed) = self.target.change(globals, NodeChange::Drain)?;
        let mut text = self.target.state_text(&row, row.state);
        if !self.target.dry_run && !self.no_wait {
            text += &match wait_for_handover(globals, &changed.table, &row)? {
                0 => ", and leads no group".to_owned(),
                kept_count => format!(
                    ", and leads only {} that no other node can",
                    counted(kept_count, "group")
                ),
            };
        }
        console.result(&Report::new(&row, self.target.dry_run), |_| text);
        Ok(Exit::Done)
    }
}

/// Waits until the node of `row` leads no group that has a successor. A *successor* is a node that is a voter of the
/// group (`MemberType::Active`), is in the state `NodeState::Active`, and answers status requests.
///
/// Returns the number of groups that the node still leads because they have no successor, or 0 if the node does not
/// answer. Fails at the timeout.
fn wait_for_handover(
    globals: &Globals,
    table: &NodeTable,
    row: &NodeRow,
) -> Result<usize, Failure> {
    let mut movable_count = 0;
    for () in attempts(globals.deadline(), POLL_PAUSE) {
        let snapshot = ClusterSnapshot::ask(globals)?;
        let may_lead = |node: NodeId| {
            let state = table.node(node).map(|row| row.state);
            state == Some(NodeState::Active) && snapshot.status(node).is_some()
        };
        let has_successor = |group: &&GroupStatus| {
            let mut members = group.members.iter();
            members.any(|it| it.member_type == MemberType::Active && may_lead(it.node))
        };
        let groups = snapshot.status(row.node).map_or(&[][..], |it| &it.groups);
        let led = groups.iter().filter(|it| it.role == ReplicaRole::Leader);
        movable_count = led.clone().filter(has_successor).count();
        if movable_count == 0 {
            return Ok(led.count());
        }
    }
    let reason = format!("it still leads {}", counted(movable_count, "group"));
    Err(Failure::new(Code::NodeNotDone)
        .with("node", row_name(row))
        .with("reason", reason)
        .remedy("repeat this command to go on waiting"))
}

impl Undrain {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let (row, _) = self.target.change(globals, NodeChange::Undrain)?;
        let report = Report::new(&row, self.target.dry_run);
        console.result(&report, |_| self.target.state_text(&row, row.state));
        Ok(Exit::Done)
    }
}
