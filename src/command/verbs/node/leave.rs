//! `margay node leave` and `margay node remove`: take a node out of its cluster. `leave` is for a running node, whose
//! replicas are moved away first. `remove` is for a dead node.

use super::change::{self, Report, Target, is_running, require_no_loss, wait_for_row};
use crate::cluster::changes::{self, moves_text};
use crate::cluster::node_tables::row_name;
use crate::cluster::services::{last_child_warning, last_serving_children};
use crate::cluster::{ClusterSnapshot, LossPolicy, read_map, with_fallback_nodes};
use crate::terminal::{Console, Globals, Outcome, counted, refused};
use clap::Args;

use margay_engine::codes::{Exit, Failure};

use margay_wire::admin::{Cause, NodeChange, NodeRow, NodeState};
use std::time::Duration;

/// The timeout for the cluster status that `leave` fetches first. The status is only used to warn if the node runs the
/// cluster's last etcd proxy or JSON gateway, which are child processes of a node.
const STATUS_TIMEOUT: Duration = Duration::from_secs(4);

/// Move all replicas off a node, and take it out of the cluster; its process then ends
#[derive(Args, Debug)]
pub(super) struct Leave {
    #[command(flatten)]
    target: Target,

    /// Return once the change has begun; the cluster goes on with it
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
}

/// Take a dead node out of the cluster for good; other nodes get new replicas
#[derive(Args, Debug)]
pub(super) struct Remove {
    #[command(flatten)]
    target: Target,

    /// Really do it: the node can never return with its data
    #[arg(long)]
    yes: bool,
    /// Do it even if the node may have the only copy of acknowledged writes
    #[arg(long)]
    lose_writes: bool,

    /// Return once the change has begun; the cluster goes on with it
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
}

impl Leave {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let globals = &with_fallback_nodes(globals)?;
        // Fetch the status before the change, because the node's process may exit as soon as it has left.
        let snapshot = ClusterSnapshot::of(
            &globals.addresses(),
            globals.deadline().at_most(STATUS_TIMEOUT),
        );
        let (mut row, changed) = self.target.change(globals, NodeChange::Leave)?;
        for service in snapshot
            .iter()
            .flat_map(|it| last_serving_children(it, &[row.node], &[]))
        {
            console.warn(&last_child_warning(&service));
        }
        if !self.target.dry_run && !self.no_wait {
            changes::wait(console, globals, &[Cause::Leave(row.node)])?;
            row = wait_for_row(globals, &row, NodeState::Leaving)?;
            if !row.is_gone() {
                return Err(refused::node(row_name(&row))
                    .because("its leave was cancelled")
                    .remedy("margay node list   shows all nodes"));
            }
        }
        let report = Report::new(&row, self.target.dry_run).with_moves(&changed.moves);
        console.result(&report, |_| match changed.moves.as_slice() {
            [] => self.target.state_text(&row, row.state),
            moves => format!(
                "{}\n{}",
                moves_text(moves),
                self.target.state_text(&row, row.state)
            ),
        });
        Ok(Exit::Done)
    }
}

impl Remove {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let globals = &with_fallback_nodes(globals)?;
        let (row, dry_run) = (self.target.row(globals)?, self.target.dry_run);
        if !row.is_gone() {
            self.require_removable(console, globals, &row)?;
            if dry_run || !self.yes {
                let groups = read_map(globals)?.groups.into_iter();
                let groups = counted(
                    groups.filter(|it| it.members.contains(&row.node)).count(),
                    "group",
                );
                console.note(&format!(
                    "{groups} would lack a member until another node takes its replica"
                ));
            }
        }
        let remove = NodeChange::Remove(row.incarnation);
        // Without `--yes`, only plan the removal, so that the cluster can still report a refusal.
        let changed =
            change::request_change(&globals.addresses(), globals, remove, dry_run || !self.yes)?;
        if !dry_run && !self.yes && row.has_number() {
            let consequence = "it can never return with its data";
            return Err(refused::without_yes(
                "would remove",
                row_name(&row),
                consequence,
            ));
        }
        if !dry_run && !self.no_wait {
            changes::wait(console, globals, &[Cause::Remove(row.node)])?;
        }
        let row = change::row_of(&changed.table, row.incarnation)?;
        console.result(&Report::new(&row, dry_run), |_| {
            self.target.state_text(&row, row.state)
        });
        Ok(Exit::Done)
    }

    /// Checks that a node is dead, and that no Raft group needs it for a quorum or for acknowledged writes. With
    /// `--lose-writes`, a group that needs the node is not an error.
    fn require_removable(
        &self,
        console: &Console,
        globals: &Globals,
        row: &NodeRow,
    ) -> Result<(), Failure> {
        let failure = refused::node(row_name(row));
        // A joining node may be removed although it runs, because a node that is stuck in its join cannot use `leave`.
        // The cluster still refuses the removal as long as it hears from the node.
        if row.state != NodeState::Joining && is_running(&row.into()) {
            return Err(failure
                .because("it runs, and has its data")
                .remedy(format!("margay node leave {}", row.node)));
        }
        let is_accepted = self.lose_writes;
        let outages = require_no_loss(
            globals,
            row.node,
            LossPolicy {
                console,
                is_accepted,
            },
        )?;
        let Some(first) = outages.first().filter(|_| !is_accepted) else {
            return Ok(());
        };
        let groups = counted(outages.len(), "group");
        Err(failure
            .because(format!(
                "{groups} would have no quorum without it, such as group {}",
                first.group
            ))
            .remedy("start the other nodes of these groups, or this one")
            .remedy("if they are lost for good: margay recover plan"))
    }
}
