//! `margay node leave` for a node that runs, and `margay node remove` for a dead one.

use super::change::{self, Report, Target, is_running, wait_for_row};
use crate::cluster::changes::{self, moves_text};
use crate::cluster::node_tables::row_name;
use crate::cluster::{Overview, Survey, with_members};
use crate::terminal::{Console, Globals, Outcome, counted, refused};
use clap::Args;
use margay_client::operator::Deadline;
use margay_engine::codes::{Exit, Failure};
use margay_types::GroupId;
use margay_wire::admin::{Cause, NodeChange, NodeRow, NodeState};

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

    /// Return once the change has begun; the cluster goes on with it
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
}

impl Leave {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let globals = &with_members(globals)?;
        let (mut row, changed) = self.target.change(globals, NodeChange::Leave)?;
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
            [] => self.target.says(&row, row.state),
            moves => format!(
                "{}\n{}",
                moves_text(moves),
                self.target.says(&row, row.state)
            ),
        });
        Ok(Exit::Done)
    }
}

impl Remove {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let globals = &with_members(globals)?;
        let (row, dry_run) = (self.target.row(globals)?, self.target.dry_run);
        if !row.is_gone() {
            demand_dispensable(globals, &row)?;
        }
        let remove = NodeChange::Remove(row.incarnation);
        let changed = change::ask(&globals.addresses(), globals, remove, dry_run || !self.yes)?;
        if !dry_run && !self.yes && row.has_number() {
            let then = "it can never return with its data";
            return Err(refused::without_yes("would remove", row_name(&row), then));
        }
        if !dry_run && !self.no_wait {
            changes::wait(console, globals, &[Cause::Remove(row.node)])?;
        }
        let row = change::row_of(&changed.table, row.incarnation)?;
        console.result(&Report::new(&row, dry_run), |_| {
            self.target.says(&row, row.state)
        });
        Ok(Exit::Done)
    }
}

/// Checks that a node is dead, and that no group waits for it to come back.
fn demand_dispensable(globals: &Globals, row: &NodeRow) -> Result<(), Failure> {
    let failure = refused::node(row_name(row));
    if is_running(&row.into()) {
        return Err(failure
            .because("it runs, and has its data")
            .remedy(format!("margay node leave {}", row.node)));
    }
    let survey = Survey::of(&globals.addresses(), Deadline::after(globals.timeout()))?;
    let mut waiting = Overview::new(&survey).groups.without_quorum;
    waiting.retain(|group| {
        let group = survey.map.group(GroupId::new(*group));
        group.is_some_and(|group| group.members.contains(&row.node))
    });
    let Some(first) = waiting.first() else {
        return Ok(());
    };
    let groups = counted(waiting.len(), "group");
    Err(failure
        .because(format!(
            "{groups} would have no quorum without it, such as group {first}"
        ))
        .remedy("start the other nodes of these groups, or this one")
        .remedy("if they are lost for good: margay recover plan"))
}
